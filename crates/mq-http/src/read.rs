//! The short route that reads: a page of lines in mqctl's JSON format, or server-sent events. Both are a search.
//!
//! A page is read whole before it is sent. So its failure has a status, its cursor is a header, and its body is nothing but
//! records.

use crate::cursor::Start;
use crate::pieces::Pieces;
use crate::query::Query;
use crate::refusal::Refusal;
use crate::respond::{self, JSON_LINES};
use crate::{Request, Response, cursor};
use futures::stream::{self, StreamExt};
use http::header::ACCEPT;
use http::{HeaderValue, Method};
use mq_broker::api::Error;
use mq_grpc::{RESUME_TOKEN, Services};
use mq_notation::json_record::Record;
use mq_notation::offset_range::{OffsetBound, OffsetRange};
use mq_port::ResponsePermit;
use mq_proto::v1::search_service_client::SearchServiceClient;
use mq_proto::v1::{SearchMatch, SearchRequest, SearchResponse};
use prost::Message;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Streaming;

const EVENTS: &str = "text/event-stream";
/// Without a charset, Python's `requests` decodes any text as Latin-1.
const EVENTS_IN_UTF8: &str = "text/event-stream; charset=utf-8";
const PARAMETERS: [&str; 8] = ["from", "to", "partition", "backward", "cursor", "filter", "limit", "wait_ms"];
const PAGE_DEFAULT_RECORDS: i32 = 100;
/// A page ends when it has so many bytes, or has been searched for so long.
const PAGE_BYTES: usize = 4 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);
/// The buffers of a call stay as large as its largest response, and no budget counts them between two responses. So a stream
/// of events that waits for so long after a response of this size goes on with a new call.
const RENEWAL_TIME: Duration = Duration::from_millis(100);
const RENEWAL_BYTES: usize = 32 << 10;
pub(crate) const WAIT_MS_MAX: i32 = 60_000;

/// A search that has sent its first response.
struct Reading {
    search: SearchRequest,
    /// Valid for all responses, because a search ends at a truncation.
    resume_token: String,
    latest: SearchResponse,
    responses: Streaming<SearchResponse>,
    /// Whether this call has had a response above [`RENEWAL_BYTES`].
    has_large_buffers: bool,
}

pub(crate) async fn records(
    services: &Services,
    request: Request,
    topic: String,
) -> Result<Response, Refusal> {
    let query = Query::of(&request, &PARAMETERS)?;
    let wants_events = wants_events(&request);
    let wait_ms = query.number("wait_ms", 0..=WAIT_MS_MAX)?.unwrap_or(0);
    let limit = query.number("limit", 1..=i32::MAX)?;
    let Start { search: range, resume_token } = range(&request, &query)?;
    let has_end =
        range.backward || range.stop.is_some() || range.resume.iter().any(|it| it.to_offset.is_some());
    let search = SearchRequest {
        topic,
        filter: query.get("filter")?.unwrap_or_default(),
        follow: !has_end && (wants_events || wait_ms > 0),
        max_matches: limit.unwrap_or(if wants_events { 0 } else { PAGE_DEFAULT_RECORDS }).into(),
        ..range
    };
    let reading = Reading::start(Start { search, resume_token }, services).await?;
    if !wants_events {
        return reading.page(services, Duration::from_millis(wait_ms.unsigned_abs().into())).await;
    }
    let mut reading = reading;
    let first = stream::iter(reading.events(services));
    let next = |(reading, services): (Option<Reading>, Services)| async {
        let (events, reading) = reading?.next_events(&services).await;
        Some((stream::iter(events), (reading, services)))
    };
    let others = stream::unfold((Some(reading), services.clone()), next).flatten();
    Ok(respond::unbuffered(EVENTS_IN_UTF8, first.chain(others)))
}

pub(crate) fn wants_events(request: &Request) -> bool {
    let accepted = request.headers().get(ACCEPT).and_then(|accepted| accepted.to_str().ok());
    request.method() == Method::GET && accepted.is_some_and(|accepted| accepted.contains(EVENTS))
}

/// The answer to a reader of events whose failure will pass. A browser connects again after a stream that ends, and never
/// after a status other than 200.
pub(crate) fn failed_events(refusal: &Refusal) -> Response {
    respond::whole(EVENTS_IN_UTF8, last_event("error", &refusal.to_json()))
}

fn last_event(name: &str, data: &serde_json::Value) -> Vec<u8> {
    format!("event: {name}\ndata: {data}\n\n").into()
}

/// A cursor replaces the other parameters of the range, since a browser repeats them when it connects again.
fn range(request: &Request, query: &Query) -> Result<Start, Refusal> {
    let range = OffsetRange { from: query.get("from")?.unwrap_or(OffsetBound::Start), to: query.get("to")? };
    let search = range
        .search(SystemTime::now())
        .ok_or_else(|| Refusal::invalid("to", "only `from` can be relative to the end"))?;
    let search = SearchRequest {
        partitions: query.list("partition")?,
        backward: query.get("backward")?.unwrap_or(false),
        ..search
    };
    let given = request.headers().get("last-event-id").map(HeaderValue::as_bytes).or(query.bytes("cursor"));
    given.map_or(Ok(Start { search, resume_token: String::new() }), cursor::decode)
}

impl Reading {
    async fn start(mut start: Start, services: &Services) -> Result<Reading, Refusal> {
        let token = start.follow_cuts(services.broker());
        let search = start.search;
        let mut request = tonic::Request::new(search.clone());
        request.metadata_mut().insert(RESUME_TOKEN, token.parse().or(Err(Error::WRONG_REPLY))?);

        let mut client = SearchServiceClient::new(services.clone()).max_decoding_message_size(usize::MAX);
        let (metadata, mut responses, _) = client.search(request).await?.into_parts();
        let latest = responses.message().await?.ok_or(Error::WRONG_REPLY)?;
        if latest.remaining.len() > cursor::PARTITIONS_MAX {
            let problem =
                format!("one request reads at most {} partitions; name some", cursor::PARTITIONS_MAX);
            return Err(Refusal::invalid("partition", problem));
        }

        let token = metadata.get(RESUME_TOKEN).and_then(|token| token.to_str().ok());
        let resume_token = token.ok_or(Error::WRONG_REPLY)?.to_owned();
        Ok(Reading { search, resume_token, latest, responses, has_large_buffers: false })
    }

    fn cursor(&self) -> String {
        cursor::encode(&self.search, &self.latest, &self.resume_token)
    }

    /// Goes on from the latest response with a new call.
    async fn renew(self, services: &Services) -> Result<Reading, Refusal> {
        let mut start = cursor::decode(self.cursor().as_bytes())?;
        drop((self.responses, self.latest));
        let SearchRequest { topic, filter, follow, max_matches, .. } = self.search;
        start.search = SearchRequest { topic, filter, follow, max_matches, ..start.search };
        Reading::start(start, services).await
    }

    async fn page(mut self, services: &Services, wait: Duration) -> Result<Response, Refusal> {
        let begun = Instant::now();
        let mut page = Matches::default();
        while page.size_bytes < PAGE_BYTES {
            let next = match (page.all.is_empty(), self.latest.remaining_offsets) {
                (false, 0) => break,
                (true, 0) => timeout_at(begun + wait, self.responses.message()).await,
                // However long it takes, or a reader that is held back would never get any further.
                (true, _) if self.latest.scanned_records == 0 => Ok(self.responses.message().await),
                (true, _) => timeout_at(begun + PAGE_TIME.max(wait), self.responses.message()).await,
                (false, _) => timeout_at(begun + PAGE_TIME, self.responses.message()).await,
            };
            self.latest = match next {
                Ok(Ok(Some(response))) => response,
                Ok(Err(status)) if page.all.is_empty() => return Err(status.into()),
                _ => break, // the next page meets an error again
            };
            page.take_from(&mut self.latest, services);
        }

        let lines = page.into_pieces(self.search.topic.clone(), [b"", b"\n", b"\n"], Vec::new());
        let mut response = respond::in_pieces(JSON_LINES, lines);
        let cursor = self.cursor().try_into().expect("base64 fits a header");
        let has_more = if self.latest.remaining_offsets > 0 { "true" } else { "false" };
        response.headers_mut().insert("mq-cursor", cursor);
        response.headers_mut().insert("mq-more", HeaderValue::from_static(has_more));
        Ok(response)
    }

    /// An event for each record of the latest response. Only the last one has an id, which comes alone without records.
    fn events(&mut self, services: &Services) -> Events {
        let mut matches = Matches::default();
        matches.take_from(&mut self.latest, services);
        self.has_large_buffers |= matches.size_bytes > RENEWAL_BYTES;
        if self.search.max_matches > 0 {
            self.search.max_matches -= matches.all.len() as i64;
            // The call is about to end, and a new one would have no limit.
            self.has_large_buffers &= self.search.max_matches > 0;
        }
        let id = format!("id: {}\n\n", self.cursor());
        Box::new(matches.into_pieces(self.search.topic.clone(), [b"data: ", b"\n\ndata: ", b"\n"], id.into()))
    }

    /// The next events, and the reader unless they are its last.
    async fn next_events(mut self, services: &Services) -> (Events, Option<Reading>) {
        let wait = if self.has_large_buffers { RENEWAL_TIME } else { Duration::MAX };
        let next = match timeout(wait, self.responses.message()).await {
            Ok(Ok(Some(latest))) => Ok(Some(Reading { latest, ..self })),
            Ok(ended) => ended.map(|_| None).map_err(Refusal::from),
            Err(_) => self.renew(services).await.map(Some),
        };
        let last = match next {
            Ok(Some(mut reading)) => return (reading.events(services), Some(reading)),
            Ok(None) => last_event("end", &serde_json::json!({})),
            Err(refusal) => last_event("error", &refusal.to_json()),
        };
        (Box::new([last].into_iter()), None)
    }
}

type Events = Box<dyn Iterator<Item = Vec<u8>> + Send>;

/// Records that wait to be sent, with the permits for their memory.
#[derive(Default)]
struct Matches {
    all: Vec<SearchMatch>,
    size_bytes: usize,
    permits: Vec<ResponsePermit>,
}

impl Matches {
    fn take_from(&mut self, response: &mut SearchResponse, services: &Services) {
        let permits = services.take_responses();
        if !response.matches.is_empty() {
            self.size_bytes += response.encoded_len();
            self.all.append(&mut response.matches);
            self.permits.extend(permits);
        }
    }

    /// The records, with these bytes before the first, between two, and after the last; and then `end`.
    fn into_pieces(
        self,
        topic: String,
        [before, between, after]: [&'static [u8]; 3],
        end: Vec<u8>,
    ) -> impl Iterator<Item = Vec<u8>> + Send {
        let mut records = self.all.into_iter().filter_map(|found| Some((found.partition, found.record?)));
        let mut end = Some(end);
        let mut is_first = true;
        Pieces::of(move |pieces: &mut Pieces| {
            let _held = &self.permits;
            let Some((partition, record)) = records.next() else {
                let Some(end) = end.take() else { return false };
                pieces.push(&[if is_first { b"" } else { after }, &end[..]].concat());
                return true;
            };
            pieces.push(if std::mem::take(&mut is_first) { before } else { between });
            pieces.push_record(record.value.as_ref(), |value| {
                Record::new(&topic, partition, &record).with_value(value)
            });
            true
        })
    }
}
