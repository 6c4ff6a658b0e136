//! The short routes of a queue's workers: `pull` locks records, and `ack` says what has become of them.

use crate::connect::CLIENT_ID;
use crate::pieces::Pieces;
use crate::query::Query;
use crate::read::WAIT_MS_MAX;
use crate::refusal::{Refusal, reason_of};
use crate::respond::{self, JSON};
use crate::{Request, Response, body};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use bytes::Bytes;
use mq_grpc::Services;
use mq_notation::json_record::{self, Record};
use mq_port::ResponsePermit;
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_proto::v1::{self, AckAction};
use serde::{Deserialize, Serialize};
use serde_json::json;

const ACK_EXAMPLE: &str = r#"expected lock tokens by action, such as {"accept":["TOKEN"]}"#;

#[derive(Serialize)]
struct Delivery<'a> {
    #[serde(flatten)]
    record: Record<'a>,
    attempt: i32,
    lock_ms: i32,
    lock_token: String,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Acks {
    accept: Vec<String>,
    release: Option<Vec<String>>,
    reject: Vec<String>,
    renew: Option<Vec<String>>,
    r#return: Vec<String>,
    postpone: Option<Vec<String>>,
    postpone_ms: Option<i64>,
    delay_ms: Option<i32>,
    lock_ms: Option<i32>,
    reason: String,
    #[serde(deserialize_with = "json_record::text_or_json")]
    result: Option<Option<String>>,
    result_hex: Option<String>,
}

pub(crate) async fn pull(
    services: &Services,
    request: Request,
    topic: String,
    group: String,
) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["limit", "wait_ms", "lock_ms"])?;
    let pull = v1::PullRequest {
        filter: None,
        group,
        topics: vec![topic.clone()],
        max_records: query.number("limit", 1..=i32::MAX)?.unwrap_or(1),
        max_wait_ms: query.number("wait_ms", 0..=WAIT_MS_MAX)?,
        lock_ms: query.number("lock_ms", 1..=i32::MAX)?.unwrap_or(0),
    };
    let mut pull = tonic::Request::new(pull);
    // Behind a proxy, the name of the connection is that of whichever client has used it first.
    if let Some(name) = request.headers().get(CLIENT_ID).or_else(|| request.headers().get("user-agent")) {
        pull.metadata_mut().as_mut().insert(CLIENT_ID, name.clone());
    }
    body::expect_none(services, request, "a pull has none; limit, wait_ms and lock_ms belong in the query")
        .await?;
    let response = client(services).pull(pull).await?.into_inner();
    Ok(respond::in_pieces(JSON, deliveries(topic, response, services.take_responses())))
}

/// `{"records": […]}`. The permits are kept until all of it is written.
fn deliveries(
    topic: String,
    response: v1::PullResponse,
    permits: Vec<ResponsePermit>,
) -> impl Iterator<Item = Vec<u8>> + Send {
    let mut all = response.locked.into_iter().flat_map(|locked| {
        let partition = locked.topic_partition.map_or(-1, |named| named.partition);
        locked.deliveries.into_iter().map(move |delivery| (partition, locked.lock_ms, delivery))
    });
    let mut separator: &[u8] = b"";
    let records = Pieces::of(move |pieces: &mut Pieces| {
        let _held = &permits;
        let Some((partition, lock_ms, delivery)) = all.next() else { return false };
        let record = delivery.record.unwrap_or_default();
        pieces.push(std::mem::replace(&mut separator, b","));
        pieces.push_record(record.value.as_ref(), |value| Delivery {
            record: Record::new(&topic, partition, &record).with_value(value),
            attempt: delivery.attempt,
            lock_ms,
            lock_token: encode_token(&topic, &delivery.lock_token),
        });
        true
    });
    let mut records = records.peekable();
    let mut start = Some(&br#"{"records":["#[..]);
    std::iter::from_fn(move || {
        let piece = records.next().or_else(|| start.map(|_| Vec::new()))?;
        let end: &[u8] = if records.peek().is_none() { b"]}\n" } else { b"" };
        Some([start.take().unwrap_or_default(), &piece, end].concat())
    })
}

/// Fails if any ack does, so that a script cannot overlook a lost lock.
pub(crate) async fn ack(
    services: &Services,
    request: Request,
    topic: &str,
    group: String,
) -> Result<Response, Refusal> {
    Query::of(&request, &[])?;
    let acks = parse(topic, &body::read(services, request).await?.0)?;
    let failures =
        client(services).acknowledge(v1::AcknowledgeRequest { group, acks }).await?.into_inner().failures;
    // Acks may be repeated, so a retry is worth it if it may help any of them.
    let Some(error) = failures.iter().filter_map(|it| it.error.clone()).max_by_key(|error| error.retriable)
    else {
        return Ok(respond::whole(JSON, "{}\n"));
    };
    let failures = failures.iter().map(|failure| {
        let tokens = Vec::from_iter(failure.lock_tokens.iter().map(|token| encode_token(topic, token)));
        json!({"error": failure.error.as_ref().map(|error| reason_of(error).name()), "lock_tokens": tokens})
    });
    Err(Refusal::from(error).with_member("failures", &Vec::from_iter(failures)))
}

fn parse(topic: &str, body: &[u8]) -> Result<Vec<v1::Ack>, Refusal> {
    let json = body::checked_json(body)?;
    let given: Acks = serde_json::from_slice(json)
        .map_err(|error| Refusal::invalid("body", format!("{ACK_EXAMPLE}: {error}")))?;
    if given.delay_ms.is_some() && given.release.is_none() {
        return Err(Refusal::invalid(
            "delay_ms",
            "it applies only to `release`; `renew` takes lock_ms, and `postpone` takes postpone_ms",
        ));
    }
    if given.lock_ms.is_some() && given.renew.is_none() {
        return Err(Refusal::invalid("lock_ms", "it applies only to `renew`; `release` takes delay_ms"));
    }
    if given.postpone.is_some() != given.postpone_ms.is_some() {
        return Err(Refusal::invalid("postpone_ms", "`postpone` needs it, and no other action takes it"));
    }
    let result = json_record::bytes("result", given.result, given.result_hex)
        .map_err(|problem| Refusal::invalid("result", problem))?
        .flatten();
    if result.is_some() && given.accept.len() != 1 {
        return Err(Refusal::invalid("result", "it needs exactly one token in `accept`"));
    }

    let plain = |action: AckAction| v1::Ack { action: action.into(), ..v1::Ack::default() };
    let release =
        v1::Ack { delay_ms: given.delay_ms, reason: given.reason.clone(), ..plain(AckAction::Release) };
    let postpone = v1::Ack { postpone_ms: given.postpone_ms.unwrap_or(0), ..plain(AckAction::Postpone) };
    let actions = [
        (given.accept, v1::Ack { result, ..plain(AckAction::Accept) }),
        (given.release.unwrap_or_default(), release),
        (given.reject, v1::Ack { reason: given.reason, ..plain(AckAction::Reject) }),
        (given.renew.unwrap_or_default(), v1::Ack { delay_ms: given.lock_ms, ..plain(AckAction::Renew) }),
        (given.r#return, plain(AckAction::Return)),
        (given.postpone.unwrap_or_default(), postpone),
    ];
    let mut acks = Vec::new();
    for (tokens, action) in actions {
        let lock_tokens =
            tokens.iter().map(|token| decode_token(topic, token)).collect::<Result<Vec<_>, _>>()?;
        if !lock_tokens.is_empty() {
            acks.push(v1::Ack { lock_tokens, ..action });
        }
    }
    // Serde also takes the fields from an array, by their positions.
    if acks.is_empty() || json.trim_ascii_start().starts_with(b"[") {
        return Err(Refusal::invalid("body", ACK_EXAMPLE));
    }
    Ok(acks)
}

fn client(services: &Services) -> QueueServiceClient<Services> {
    QueueServiceClient::new(services.clone()).max_decoding_message_size(usize::MAX)
}

/// A token of gRPC finds its topic by itself. This one begins with the checksum of the topic's name, so that an ack at
/// the path of another topic is refused.
fn encode_token(topic: &str, token: &[u8]) -> String {
    BASE64.encode([&crc32fast::hash(topic.as_bytes()).to_le_bytes(), token].concat())
}

fn decode_token(topic: &str, text: &str) -> Result<Bytes, Refusal> {
    let bytes = BASE64.decode(text).unwrap_or_default();
    let token =
        bytes.strip_prefix(&crc32fast::hash(topic.as_bytes()).to_le_bytes()).map(Bytes::copy_from_slice);
    token.ok_or_else(|| Refusal::invalid("body", "a token is not the lock_token of a pull from this topic"))
}
