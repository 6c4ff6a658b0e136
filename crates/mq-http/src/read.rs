//! The short route that reads: a page of lines in mqctl's JSON format, or server-sent events. Both are a search.
//!
//! A page is whole before it is sent. So its failure has a status, its cursor is a header, and its body is nothing but
//! records.

use crate::query::Query;
use crate::refusal::Refusal;
use crate::respond::{self, JSON_LINES, push_line};
use crate::{Request, Response, cursor};
use futures::stream::{self, StreamExt};
use http::HeaderValue;
use http::header::ACCEPT;
use mq_broker::api::Error;
use mq_grpc::Services;
use mq_notation::json_record::Record;
use mq_notation::offset_range::{OffsetBound, OffsetRange};
use mq_proto::v1::search_service_client::SearchServiceClient;
use mq_proto::v1::{SearchRequest, SearchResponse};
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, timeout_at};
use tonic::Streaming;

const EVENTS: &str = "text/event-stream";
const PARAMETERS: [&str; 8] = ["from", "to", "partition", "backward", "cursor", "filter", "limit", "wait_ms"];
const PAGE_DEFAULT_RECORDS: i32 = 100;
/// A page ends when it has so many bytes, or has been searched for so long.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);
pub(crate) const WAIT_MS_MAX: i32 = 60_000;

/// A search that has sent its first response.
struct Reading {
    search: SearchRequest,
    latest: SearchResponse,
    responses: Streaming<SearchResponse>,
}

pub(crate) async fn records(
    services: &Services,
    request: Request,
    topic: String,
) -> Result<Response, Refusal> {
    let query = Query::of(&request, &PARAMETERS)?;
    let wants_events =
        request.headers().get(ACCEPT).is_some_and(|it| it.to_str().is_ok_and(|it| it.contains(EVENTS)));
    let wait_ms = query.number("wait_ms", 0..=WAIT_MS_MAX)?.unwrap_or(0);
    let limit = query.number("limit", 1..=i32::MAX)?;
    let range = range(&request, &query)?;
    let has_end =
        range.backward || range.stop.is_some() || range.resume.iter().any(|it| it.to_offset.is_some());
    let search = SearchRequest {
        topic,
        filter: query.get("filter")?.unwrap_or_default(),
        follow: !has_end && (wants_events || wait_ms > 0),
        max_matches: limit.unwrap_or(if wants_events { 0 } else { PAGE_DEFAULT_RECORDS }).into(),
        ..range
    };
    let mut client = SearchServiceClient::new(services.clone()).max_decoding_message_size(usize::MAX);
    let mut responses = client.search(search.clone()).await?.into_inner();
    let latest = responses.message().await?.ok_or(Error::WRONG_REPLY)?;
    if latest.remaining.len() > cursor::PARTITIONS_MAX {
        let problem = format!("one request reads at most {} partitions; name some", cursor::PARTITIONS_MAX);
        return Err(Refusal::invalid("partition", problem));
    }
    let reading = Reading { search, latest, responses };
    if !wants_events {
        return reading.page(services, Duration::from_millis(wait_ms.unsigned_abs().into())).await;
    }
    let first = stream::iter([reading.events()]);
    let others = stream::unfold(Some(reading), |reading| async { Some(reading?.next_events().await) });
    Ok(respond::stream(services, EVENTS, first.chain(others)))
}

/// A cursor replaces the other parameters of the range, since a browser repeats them when it connects again.
fn range(request: &Request, query: &Query) -> Result<SearchRequest, Refusal> {
    let range = OffsetRange { from: query.get("from")?.unwrap_or(OffsetBound::Start), to: query.get("to")? };
    let search = range
        .search(SystemTime::now())
        .ok_or_else(|| Refusal::invalid("to", "only `from` can count back"))?;
    let search = SearchRequest {
        partitions: query.list("partition")?,
        backward: query.get("backward")?.unwrap_or(false),
        ..search
    };
    let given = request.headers().get("last-event-id").map(HeaderValue::as_bytes).or(query.bytes("cursor"));
    given.map_or(Ok(search), cursor::decode)
}

impl Reading {
    fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.latest
            .matches
            .iter()
            .filter_map(|it| Some(Record::new(&self.search.topic, it.partition, it.record.as_ref()?)))
    }

    async fn page(mut self, services: &Services, wait: Duration) -> Result<Response, Refusal> {
        let (begun, mut lines) = (Instant::now(), Vec::new());
        while lines.len() < PAGE_BYTES {
            services.replace_responses(lines.capacity());
            let next = match (lines.is_empty(), self.latest.remaining_offsets) {
                (false, 0) => break,
                (true, 0) => timeout_at(begun + wait, self.responses.message()).await,
                // However long it takes, or a reader that is held back would never get any further.
                (true, _) if self.latest.scanned_records == 0 => Ok(self.responses.message().await),
                (true, _) => timeout_at(begun + PAGE_TIME.max(wait), self.responses.message()).await,
                (false, _) => timeout_at(begun + PAGE_TIME, self.responses.message()).await,
            };
            self.latest = match next {
                Ok(Ok(Some(response))) => response,
                Ok(Err(status)) if lines.is_empty() => return Err(status.into()),
                _ => break, // the next page meets an error again
            };
            self.records().for_each(|record| push_line(&mut lines, &record));
        }
        let mut response = respond::translated(services, JSON_LINES, lines);
        let cursor = cursor::encode(&self.search, &self.latest).try_into().expect("base64 fits a header");
        let has_more = if self.latest.remaining_offsets > 0 { "true" } else { "false" };
        response.headers_mut().insert("mq-cursor", cursor);
        response.headers_mut().insert("mq-more", HeaderValue::from_static(has_more));
        Ok(response)
    }

    /// An event for each record of the latest response. Only the last one has an id, which comes alone without records.
    fn events(&self) -> Vec<u8> {
        let mut events = Vec::new();
        for record in self.records() {
            events.extend(if events.is_empty() { "data: " } else { "\ndata: " }.as_bytes());
            push_line(&mut events, &record);
        }
        events.extend(format!("id: {}\n\n", cursor::encode(&self.search, &self.latest)).as_bytes());
        events
    }

    /// The next events, and the reader unless they are its last.
    async fn next_events(mut self) -> (Vec<u8>, Option<Reading>) {
        let (name, data) = match self.responses.message().await {
            Ok(Some(response)) => {
                self.latest = response;
                let events = self.events();
                self.latest.matches = Vec::new();
                return (events, Some(self));
            }
            Ok(None) => ("end", serde_json::json!({})),
            Err(status) => ("error", Refusal::from(status).to_json()),
        };
        (format!("event: {name}\ndata: {data}\n\n").into(), None)
    }
}
