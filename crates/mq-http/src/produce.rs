//! The short routes that append: one record whose value is the body, or a batch of lines in mqctl's JSON format.

use crate::keyed::{Keyed, Places};
use crate::query::Query;
use crate::refusal::{Refusal, reason_of};
use crate::respond::{self, JSON};
use crate::{Request, Response, body};
use bytes::Bytes;
use http::HeaderName;
use http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION};
use mq_broker::api::Error;
use mq_broker::offload;
use mq_grpc::Services;
use mq_notation::json_record::{CopyPlacement, Line};
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_types::ErrorReason;
use mq_types::queue_header::{self, DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
use prost::Message;
use serde::Serialize;
use std::collections::BTreeMap;
use tonic::{Code, Status};

/// The records and headers of one batch together.
const BATCH_ELEMENTS_MAX: usize = 100_000;
/// A batch is appended in parts of this size, which fit the default of `max.message.bytes`.
const PART_BYTES: usize = 768 << 10;
/// What a record takes in a stored batch beyond its message, at most.
const RECORD_OVERHEAD_BYTES: usize = 16;
/// The request headers that are stored without being named. If one were dropped, a reminder would be delivered at once.
const QUEUE_HEADERS: [&str; 3] = [DELIVER_AT_HEADER, TTL_HEADER, PRIORITY_HEADER];

/// What has become of a record.
#[derive(Clone, Copy, Serialize)]
#[serde(untagged)]
enum Outcome {
    Stored { partition: i32, offset: i64 },
    Failed { error: &'static str },
}

pub(crate) async fn record(
    services: &Services,
    request: Request,
    topic: String,
) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["key", "partition", "headers"])?;
    let (partition, headers) = (query.number("partition", 0..=i32::MAX)?, kept_headers(&request, &query)?);
    let keyed = Keyed::of(&request, false)?;
    services.wait_to_produce().await;
    let (value, _) = body::read(services, request).await?;
    let key = query.bytes("key").map(Bytes::copy_from_slice);
    let record = v1::Record { key, value: Some(value), headers, ..Default::default() };

    if let Some(keyed) = keyed {
        let Places { places, header } =
            keyed.append(services, topic, vec![Line { partition, source_partition: None, record }]).await?;
        let &(partition, offset) = places.first().ok_or(Error::WRONG_REPLY)?;
        let mut response = respond::whole(JSON, respond::line(&Outcome::Stored { partition, offset }));
        response.headers_mut().extend([header]);
        return Ok(response);
    }

    let request = v1::ProduceRequest { topic, partition, records: vec![record], ..Default::default() };
    let response = ProducerServiceClient::new(services.clone()).produce(request).await?.into_inner();
    let produced = response.partitions.first().ok_or(Error::WRONG_REPLY)?;
    Ok(respond::whole(JSON, respond::line(&outcome(produced, 0))))
}

pub(crate) fn kept_headers(request: &Request, query: &Query) -> Result<Vec<v1::Header>, Refusal> {
    let mut keys = query.list::<String>("headers")?;
    // Queues know their headers only in lower case.
    keys.retain(|key| !QUEUE_HEADERS.iter().any(|name| name.eq_ignore_ascii_case(key)));
    keys.extend(queue_headers(request).map(str::to_owned));

    let mut kept = Vec::<v1::Header>::new();
    for key in keys {
        let refusal = |problem| Refusal::invalid("headers", format!("{key:?} {problem}"));
        let name = HeaderName::try_from(&key).map_err(|_| refusal("is not a valid header name"))?;
        if [AUTHORIZATION, PROXY_AUTHORIZATION, COOKIE].contains(&name) {
            return Err(refusal("holds credentials, and is never stored"));
        }
        if kept.iter().any(|header| name == header.key.as_str()) {
            return Err(refusal("is named twice"));
        }
        let values =
            request.headers().get_all(name).iter().map(|value| Bytes::copy_from_slice(value.as_bytes()));
        kept.extend(values.map(|value| v1::Header { key: key.clone(), value: Some(value) }));
    }
    Ok(kept)
}

fn queue_headers(request: &Request) -> impl Iterator<Item = &'static str> {
    QUEUE_HEADERS.into_iter().filter(|name| request.headers().contains_key(*name))
}

/// Nothing is appended unless all lines can be read. The first failure ends the batch, so no line overtakes a failed one.
pub(crate) async fn batch(services: &Services, request: Request, topic: String) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["partition", "keep_partitions", "atomic"])?;
    let partition = query.number("partition", 0..=i32::MAX)?;
    if let Some(name) = queue_headers(&request).next() {
        return Err(Refusal::invalid(
            name,
            "a batch does not take this header; put it in the `headers` of each line",
        ));
    }
    let keeps_partitions = query.get("keep_partitions")?.unwrap_or(false);
    if keeps_partitions && partition.is_some() {
        return Err(Refusal::invalid("keep_partitions", "it contradicts `partition`; leave one of them out"));
    }
    let keyed = Keyed::of(&request, query.get("atomic")?.unwrap_or(false))?;
    services.wait_to_produce().await;
    let (body, _permit) = body::read(services, request).await?;
    let mut lines = offload::convert(body.len(), move || parse(&body, partition)).await?;
    place_copies(services, &topic, &mut lines, keeps_partitions).await?;

    if let Some(keyed) = keyed {
        let Places { places, header } = keyed.append(services, topic, lines).await?;
        let outcomes = places.into_iter().map(|(partition, offset)| Outcome::Stored { partition, offset });
        let mut response = stored_batch(services, outcomes.collect());
        response.headers_mut().extend([header]);
        return Ok(response);
    }

    let outcomes = vec![Outcome::Failed { error: "NOT_SENT" }; lines.len()];
    let mut batch = Batch { services, topic, topic_id: Bytes::new(), lines, outcomes };
    let Err(refusal) = batch.append_all().await else {
        return Ok(stored_batch(services, batch.outcomes));
    };
    let refusal = match batch.outcomes.iter().filter(|it| matches!(it, Outcome::Stored { .. })).count() {
        0 => refusal,
        count => {
            let (all, cause) = (batch.outcomes.len(), refusal.message());
            let message =
                format!("{count} of {all} records were appended, and `records` says which; then: {cause}");
            v1::ItemError { reason: v1::ErrorReason::PartlyAppended.into(), message, ..Default::default() }
                .into()
        }
    };
    Err(refusal.with_member("records", &batch.outcomes))
}

/// Sets the partitions of the lines that were read from a topic.
async fn place_copies(
    services: &Services,
    topic: &str,
    lines: &mut [Line],
    keeps_partitions: bool,
) -> Result<(), Refusal> {
    let placement = if keeps_partitions {
        CopyPlacement::SourcePartition
    } else if lines.iter().any(|line| line.partition.is_none() && line.is_keyless_copy()) {
        let request = v1::DescribeTopicRequest { topic: topic.to_owned() };
        let mut client = AdminServiceClient::new(services.clone()).max_decoding_message_size(usize::MAX);
        let described = client.describe_topic(request).await?.into_inner().topic.ok_or(Error::WRONG_REPLY)?;
        CopyPlacement::ByKeyOrSource { partition_count: described.partition_count }
    } else {
        CopyPlacement::ByKey
    };

    for line in lines {
        line.partition = line.target_partition(placement);
    }
    Ok(())
}

fn stored_batch(services: &Services, outcomes: Vec<Outcome>) -> Response {
    respond::translated(services, JSON, respond::line(&BTreeMap::from([("records", outcomes)])))
}

/// `partition` replaces those of the lines.
fn parse(body: &[u8], partition: Option<i32>) -> Result<Vec<Line>, Refusal> {
    let (mut lines, mut element_count, mut start) = (Vec::new(), 0, 0);
    for (number, end) in (1..).zip(memchr::memchr_iter(b'\n', body).chain([body.len()])) {
        let text = body::checked_json(&body[std::mem::replace(&mut start, end + 1)..end])?;
        if text.trim_ascii().is_empty() {
            continue;
        }
        let line = Line::parse(text).map_err(|problem| {
            Refusal::invalid(
                "body",
                format!("line {number}: {}", problem.replace(" at line 1 column", " at column")),
            )
        })?;
        for header in &line.record.headers {
            queue_header::check(header.key.as_bytes(), header.value.as_deref())
                .map_err(|problem| Refusal::invalid("body", format!("line {number}: {problem}")))?;
        }
        element_count += 1 + line.record.headers.len();
        if element_count > BATCH_ELEMENTS_MAX {
            return Err(body::too_many(BATCH_ELEMENTS_MAX, "records and headers"));
        }
        lines.push(Line { partition: partition.or(line.partition), ..line });
    }
    if lines.is_empty() {
        return Err(Refusal::invalid(
            "body",
            r#"it is empty; expected lines such as {"key":"a","value":"b"}"#,
        ));
    }
    Ok(lines)
}

struct Batch<'a> {
    services: &'a Services,
    topic: String,
    /// Known after the first part, so that the others cannot go to a new topic of the same name.
    topic_id: Bytes,
    lines: Vec<Line>,
    outcomes: Vec<Outcome>,
}

impl Batch<'_> {
    async fn append_all(&mut self) -> Result<(), Refusal> {
        let mut parts = self.parts();
        parts.reverse();
        while let Some(mut part) = parts.pop() {
            let response = self.send(&part).await.inspect_err(|status| {
                // Only with these does a stream promise that it has not carried out its request.
                if !matches!(status.code(), Code::Unavailable | Code::Unauthenticated) {
                    self.fail(&part, ErrorReason::OutcomeUnknown);
                }
            })?;
            let produced = response.response.unwrap_or_default().partitions;
            match response.error {
                // The topic takes less than the default.
                Some(error) if reason_of(&error) == ErrorReason::BatchTooLarge && part.len() > 1 => {
                    parts.extend([part.split_off(part.len() / 2), part]);
                }
                Some(error) if reason_of(&error) == ErrorReason::PartlyAppended => {
                    self.note(&part, &produced);
                    return Err(produced.into_iter().find_map(|it| it.error).unwrap_or(error).into());
                }
                Some(error) => {
                    self.fail(&part, reason_of(&error));
                    return Err(error.into());
                }
                None => self.note(&part, &produced),
            }
        }
        Ok(())
    }

    /// The indexes of the lines of each request. Lines that name different partitions may overtake each other, but none
    /// that names no partition: it may go to any.
    fn parts(&self) -> Vec<Vec<usize>> {
        let (mut parts, mut open) = (Vec::<Vec<usize>>::new(), BTreeMap::new());
        for (index, Line { partition, record, .. }) in self.lines.iter().enumerate() {
            if open.contains_key(&None) != partition.is_none() {
                open.clear();
            }
            let size_bytes = record.encoded_len() + RECORD_OVERHEAD_BYTES;
            let (part, part_bytes) = open.entry(*partition).or_insert((0, PART_BYTES));
            if *part_bytes + size_bytes > PART_BYTES {
                (*part, *part_bytes) = (parts.len(), 0);
                parts.push(Vec::new());
            }
            *part_bytes += size_bytes;
            parts[*part].push(index);
        }
        parts
    }

    /// By a stream, because only its response says what has become of each record, however many there are.
    async fn send(&self, part: &[usize]) -> Result<v1::ProduceStreamResponse, Status> {
        let request = v1::ProduceRequest {
            topic: self.topic.clone(),
            topic_id: self.topic_id.clone(),
            partition: self.lines[part[0]].partition,
            records: part.iter().map(|index| self.lines[*index].record.clone()).collect(),
            ..Default::default()
        };
        let requests =
            futures::stream::iter([v1::ProduceStreamRequest { correlation_id: 0, request: Some(request) }]);
        let mut client =
            ProducerServiceClient::new(self.services.clone()).max_decoding_message_size(usize::MAX);
        let response = client.produce_stream(requests).await?.into_inner().message().await?;
        self.services.replace_responses(0);
        response.ok_or_else(|| mq_grpc::status(&Error::WRONG_REPLY))
    }

    fn fail(&mut self, part: &[usize], reason: ErrorReason) {
        part.iter().for_each(|index| self.outcomes[*index] = Outcome::Failed { error: reason.name() });
    }

    fn note(&mut self, part: &[usize], partitions: &[v1::ProducedPartition]) {
        for produced in partitions {
            produced.topic_partition.iter().for_each(|named| self.topic_id = named.topic_id.clone());
            for position in 0..produced.record_count as usize {
                let in_part = produced.record_indexes.get(position).map_or(position, |index| *index as usize);
                self.outcomes[part[in_part]] = outcome(produced, position);
            }
        }
    }
}

/// The outcome of the record at this position among those of its partition.
fn outcome(produced: &v1::ProducedPartition, position: usize) -> Outcome {
    let partition = produced.topic_partition.as_ref().map_or(-1, |named| named.partition);
    match &produced.error {
        Some(error) => Outcome::Failed { error: reason_of(error).name() },
        None => Outcome::Stored { partition, offset: produced.base_offset + position as i64 },
    }
}
