//! Translates the Connect protocol into gRPC by the descriptors of the API, so a new call needs nothing here.
//!
//! Beyond Connect, a stream from the broker may be asked for with plain JSON, as curl sends it. Its responses are then
//! lines of JSON, and a failure is a last line `{"error": …}`.

mod codec;

use self::codec::{Encoded, Encoding};
use crate::body::ENVELOPE_ENCODING;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::respond::{self, JSON, JSON_LINES};
use crate::{Request, Response, body};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::uri::PathAndQuery;
use mq_broker::api::Error;
use mq_grpc::{IDEMPOTENCY_KEY, RESUME_TOKEN, Services};
use prost_reflect::{DescriptorPool, MessageDescriptor, MethodDescriptor};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

const PROTO: &str = "application/proto";
const JSON_ENVELOPES: &str = "application/connect+json";
const PROTO_ENVELOPES: &str = "application/connect+proto";
/// The flag of the envelope that ends a stream.
const END_OF_STREAM: u8 = 2;
const TIMEOUT: &str = "connect-timeout-ms";
const TIMEOUT_DIGITS_MAX: usize = 10;
pub(crate) const CLIENT_ID: &str = "mq-client-id";

pub(crate) static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(mq_proto::FILE_DESCRIPTOR_SET).expect("our own descriptors"));

pub(crate) fn method(service: &str, name: &str) -> Option<MethodDescriptor> {
    DESCRIPTORS.get_service_by_name(service)?.methods().find(|method| method.name() == name)
}

/// The content type of a request for one of Connect's streams.
pub(crate) fn envelope_type(request: &Request) -> Option<&'static str> {
    content_type(request, &[JSON_ENVELOPES, PROTO_ENVELOPES])
}

/// Connect's streams have the status 200 even if they fail at once.
pub(crate) fn failed_stream(content_type: &'static str, refusal: Refusal) -> Response {
    respond::whole(content_type, last_envelope(Some(refusal)))
}

pub(crate) async fn call(
    services: &Services,
    request: Request,
    method: MethodDescriptor,
) -> Result<Response, Refusal> {
    if method.is_client_streaming() {
        return Err(Error::Unimplemented { what: "a two-way stream without gRPC".to_owned() }.into());
    }
    let allowed: &[_] =
        if method.is_server_streaming() { &[JSON, JSON_ENVELOPES, PROTO_ENVELOPES] } else { &[JSON, PROTO] };
    let content_type = content_type(&request, allowed).ok_or_else(|| {
        let problem = format!("expected application/grpc or {}; with curl, use --json", allowed.join(" or "));
        Refusal::invalid("content-type", problem).with_code(StatusCode::UNSUPPORTED_MEDIA_TYPE)
    })?;
    Query::of(&request, &[])?;
    let encoding = if content_type.ends_with("json") { Encoding::Json } else { Encoding::Proto };
    let (has_envelopes, timeout) = (envelope_type(&request).is_some(), timeout(&request)?);
    let mut call = tonic::Request::new(Bytes::new());
    timeout.inspect(|timeout| call.set_timeout(*timeout));
    for name in [CLIENT_ID, IDEMPOTENCY_KEY, RESUME_TOKEN] {
        for value in request.headers().get_all(name) {
            call.metadata_mut().as_mut().append(name, value.clone());
        }
    }
    *call.get_mut() = {
        let may_be_packed = body::is_gzip(request.headers().get(ENVELOPE_ENCODING), ENVELOPE_ENCODING)?;
        let (body, permit) = body::read(services, request).await?;
        let (message, is_packed) =
            if has_envelopes { open_envelope(&body, may_be_packed)? } else { (body, false) };
        let (message, _permit) =
            if is_packed { body::decompress(services, message, permit).await? } else { (message, permit) };
        encoding.decode(method.input(), message).await?
    };
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let path = PathAndQuery::try_from(path).expect("the names of calls are plain");
    let mut grpc = tonic::client::Grpc::new(services.clone()).max_decoding_message_size(usize::MAX);
    if !method.is_server_streaming() {
        let message = grpc.unary(call, path, Encoded).await?.into_inner();
        let body = encoding.encode(method.output(), message).await?;
        return Ok(respond::translated(services, content_type, body));
    }
    let deadline = timeout.map(|timeout| Instant::now() + timeout);
    let started = grpc.server_streaming(call, path, Encoded).await?;
    let resume_token = started.metadata().as_ref().get(RESUME_TOKEN).cloned();
    let messages = mq_grpc::decode_responses(started, Encoded).boxed();
    let responses = Responses { messages, descriptor: method.output(), encoding, has_envelopes, deadline };
    let chunks =
        futures::stream::unfold(Some(responses), |responses| async { responses?.next_chunk().await });
    let mut response =
        respond::stream(services, if has_envelopes { content_type } else { JSON_LINES }, chunks);
    if let Some(token) = resume_token {
        response.headers_mut().insert(RESUME_TOKEN, token);
    }
    Ok(response)
}

/// A stream from the broker.
struct Responses {
    messages: BoxStream<'static, Result<Bytes, Status>>,
    descriptor: MessageDescriptor,
    encoding: Encoding,
    has_envelopes: bool,
    deadline: Option<Instant>,
}

impl Responses {
    /// The next bytes of the body, and the stream unless they are its last.
    async fn next_chunk(mut self) -> Option<(Vec<u8>, Option<Responses>)> {
        Some(match (self.next_message().await, self.has_envelopes) {
            (Ok(Some(message)), true) => (envelope(0, &message), Some(self)),
            (ended, true) => (last_envelope(ended.err()), None),
            (Ok(line), false) => (line?, Some(self)),
            (Err(refusal), false) => (respond::line(&json!({"error": refusal.to_json()})), None),
        })
    }

    async fn next_message(&mut self) -> Result<Option<Vec<u8>>, Refusal> {
        let late = || Status::deadline_exceeded("the connect-timeout-ms deadline was exceeded");
        let message = match self.deadline {
            Some(deadline) if deadline <= Instant::now() => Err(late()),
            Some(deadline) => timeout_at(deadline, self.messages.try_next()).await.map_err(|_| late())?,
            None => self.messages.try_next().await,
        };
        let Some(message) = message? else { return Ok(None) };
        self.encoding.encode(self.descriptor.clone(), message).await.map(Some)
    }
}

fn content_type(request: &Request, allowed: &[&'static str]) -> Option<&'static str> {
    let given = request.headers().get(CONTENT_TYPE)?.to_str().ok()?.split(';').next()?.trim();
    allowed.iter().copied().find(|allowed| allowed.eq_ignore_ascii_case(given))
}

fn timeout(request: &Request) -> Result<Option<Duration>, Refusal> {
    let Some(given) = request.headers().get(TIMEOUT) else { return Ok(None) };
    let ms = given
        .to_str()
        .ok()
        .filter(|digits| digits.len() <= TIMEOUT_DIGITS_MAX)
        .and_then(|digits| digits.parse().ok());
    let problem = || format!("expected a number of at most {TIMEOUT_DIGITS_MAX} digits");
    Ok(Some(Duration::from_millis(ms.ok_or_else(|| Refusal::invalid(TIMEOUT, problem()))?)))
}

/// The message in an envelope, and whether it is compressed.
fn open_envelope(body: &Bytes, may_be_packed: bool) -> Result<(Bytes, bool), Refusal> {
    match body.split_first_chunk::<5>() {
        Some((&[flags, length @ ..], message))
            if u32::from_be_bytes(length) as usize == message.len() && flags <= u8::from(may_be_packed) =>
        {
            Ok((body.slice_ref(message), flags == 1))
        }
        _ => Err(Refusal::invalid(
            "body",
            "expected one message in its envelope, compressed only as the headers say",
        )),
    }
}

fn envelope(flags: u8, message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("responses are far below 4 GiB");
    [&[flags][..], &length.to_be_bytes(), message].concat()
}

fn last_envelope(refusal: Option<Refusal>) -> Vec<u8> {
    let end = refusal.map_or(json!({}), |refusal| {
        let trailers = BTreeMap::from_iter(refusal.trailers().map(|(name, value)| (name, [value])));
        json!({"error": refusal.to_json(), "metadata": trailers})
    });
    envelope(END_OF_STREAM, &respond::line(&end))
}
