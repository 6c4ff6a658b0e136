//! ProduceStream: pipelined requests, with responses in the same order. A window limits the bytes in flight.
//!
//! Each stream has one task. The task submits requests in the order in which they come, so that records of one
//! partition keep their order, and reads no further requests while the window is full. If a client sends but does not
//! receive, its stream is ended.

use super::keyed::{has_key, prevents_duplicates, unusable_key};
use super::paced_requests::PacedRequests;
use super::producer::{self, Submitted, payload_bytes};
use super::response_stream::{self, Responses, client_gone};
use crate::call::Call;
use crate::status::{Answer, Failure, counted, stopping};
use crate::transport::stream_decoding::{SharedBody, decode_requests};
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Meter;
use mq_broker::{BrokerSession, WhenFull};
use mq_proto::v1;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Streaming;

/// Responses that may wait for the client to receive them.
const RESPONSES_WAITING_MAX_COUNT: usize = 64;
/// The most requests in flight on one stream, however small they are.
const REQUESTS_INFLIGHT_MAX_COUNT: usize = 4096;
/// How many requests in flight share one permit for the memory of their responses. Fewer than this many need none.
const RESPONSES_PER_PERMIT_COUNT: usize = 64;
/// The size of a permit for responses, in bytes.
const PERMIT_BYTES: usize = RESPONSES_PER_PERMIT_COUNT << 10;
/// How long a response may wait for its client while the broker stops.
const STOPPING_PATIENCE: Duration = Duration::from_millis(500);

/// A request in flight: the future of its response, and the bytes that the request takes of the window.
type InFlight = BoxFuture<'static, (v1::ProduceStreamResponse, usize)>;

/// Serves one stream until the client half-closes it and all responses are sent, or until the connection breaks. When
/// the broker stops or the client is no longer logged in, the stream accepts no more requests, and ends after the
/// responses to those in flight.
pub(super) async fn produce_stream(
    call: &Call,
    requests: Streaming<v1::ProduceStreamRequest>,
    header_key: Result<String, Error>,
    body: Option<SharedBody>,
) -> Answer<Responses<v1::ProduceStreamResponse>> {
    let has_key = has_key(&header_key);
    let run = |responses| {
        run(call.clone(), has_key, PacedRequests::new(decode_requests(requests, body)), responses)
    };
    Ok(response_stream::stream(call, RESPONSES_WAITING_MAX_COUNT, run))
}

async fn run(
    call: Call,
    has_key: bool,
    mut requests: PacedRequests<v1::ProduceStreamRequest>,
    responses: mpsc::Sender<v1::ProduceStreamResponse>,
) -> Answer<()> {
    let window_bytes = call.shared.limits.produce_stream_window_bytes;
    let mut in_flight: FuturesOrdered<InFlight> = FuturesOrdered::new();
    let mut held_bytes = 0;
    let mut permits = Vec::new();
    let mut first = true;
    // The status with which the stream ends after the last response; `None` while more requests may come.
    let mut ended: Option<Answer<()>> = None;
    let mut session_ends = std::pin::pin!(call.broker.until_session_ends());
    loop {
        if in_flight.is_empty()
            && let Some(ended) = ended
        {
            return ended;
        }
        let open = ended.is_none();
        let permits_wanted = in_flight.len() / RESPONSES_PER_PERMIT_COUNT;
        permits.truncate(permits_wanted + 1);
        if permits.len() < permits_wanted {
            permits.extend(call.budget.try_acquire(PERMIT_BYTES));
        }
        let has_room = held_bytes < window_bytes
            && in_flight.len() < REQUESTS_INFLIGHT_MAX_COUNT
            && permits.len() >= permits_wanted;
        tokio::select! {
            Some((mut response, bytes)) = in_flight.next(), if !in_flight.is_empty() => {
                held_bytes -= bytes;
                if std::mem::take(&mut first) {
                    response.window_bytes = i32::try_from(window_bytes).unwrap_or(i32::MAX);
                }
                deliver(&call, &responses, response).await?;
            }
            request = next_request(&call.broker, &mut requests), if open && has_room => match request {
                Ok(Some(request)) => {
                    let bytes = request.request.as_ref().map_or(0, payload_bytes);
                    requests.charge(&call.broker);
                    held_bytes += bytes;
                    in_flight.push_back(submit(&call, has_key, request, bytes).await);
                }
                Ok(None) => ended = Some(Ok(())),
                // The transport broke, or a message was malformed. Counted at once: the client may leave before the end.
                Err(broken) => ended = Some(Err(Failure::Status(broken.into_status(&call.broker)))),
            },
            () = call.shared.stopping.cancelled(), if open => ended = Some(Err(stopping())),
            error = &mut session_ends, if open => ended = Some(Err(counted(error))),
        }
    }
}

/// Reads the next request once its user is within its quota. The future can be dropped at any time.
async fn next_request(
    broker: &BrokerSession,
    requests: &mut PacedRequests<v1::ProduceStreamRequest>,
) -> Answer<Option<v1::ProduceStreamRequest>> {
    broker.wait_for_quota(Meter::BytesIn).await;
    requests.message().await
}

/// Submits one request to the broker. Responses are sent in the order in which requests are submitted.
async fn submit(call: &Call, has_key: bool, request: v1::ProduceStreamRequest, bytes: usize) -> InFlight {
    let correlation_id = request.correlation_id;
    let submitted = match request.request {
        Some(request) if has_key && !prevents_duplicates(&request) => Err(unusable_key("ProduceStream")),
        Some(request) => producer::submit(call, request, WhenFull::Wait, None).await,
        None => Err(invalid("request", "it is missing")),
    };
    let submitted = submitted.inspect_err(|error| call.broker.count_rejection(error));
    Box::pin(async move { (respond(correlation_id, submitted).await, bytes) })
}

async fn respond(correlation_id: i64, submitted: Result<Submitted, Error>) -> v1::ProduceStreamResponse {
    let (error, response) = producer::item_outcome(submitted).await;
    v1::ProduceStreamResponse { correlation_id, error, response, window_bytes: 0 }
}

/// Sends a response to the client.
///
/// # Errors
/// The client does not receive its responses. The stream ends, and the outcome of the requests without a response is
/// unknown to the client.
async fn deliver(
    call: &Call,
    responses: &mpsc::Sender<v1::ProduceStreamResponse>,
    response: v1::ProduceStreamResponse,
) -> Answer<()> {
    let patience = Duration::from_millis(call.shared.limits.responses_unread_ms_max);
    let stopping = async {
        call.shared.stopping.cancelled().await;
        tokio::time::sleep(STOPPING_PATIENCE).await;
    };
    let error = tokio::select! {
        biased;
        sent = responses.send(response) => return sent.map_err(|_| client_gone()),
        () = tokio::time::sleep(patience) => Error::ResponsesNotRead {
            waiting: responses.max_capacity(),
            waited_ms: call.shared.limits.responses_unread_ms_max,
        },
        () = stopping => Error::OutcomeUnknown { why: "the broker stopped before its responses were read" },
    };
    tracing::warn!(%error, client = %call.broker.session(), "a produce stream is ended");
    Err(error.into())
}
