//! ProduceMany: the batches of many partitions and many keyed calls in one request, whose outcomes are streamed as they come.

use super::keyed::{has_key, once_call, once_response, prevents_duplicates, unusable_key};
use super::producer::{item_outcome, submit};
use super::response_stream::Responses;
use crate::call::Call;
use crate::status::{Answer, item_error};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered, StreamExt};
use mq_broker::api::{Error, invalid};
use mq_broker::{KeyedOutcomes, WhenFull};
use mq_proto::v1;
use std::time::Duration;

/// The most batches and calls in one request.
const ITEMS_MAX_COUNT: usize = 16_384;
/// How long the first response waits for outcomes. If all come by then, the whole response is one write to the socket.
const FIRST_RESPONSE_WAIT: Duration = Duration::from_millis(50);
/// The partitions' time is this part shorter than the call's, so that the client hears which of them have timed out.
const DEADLINE_MARGIN_DIVISOR: u32 = 10;

/// The futures of the outcomes. Each gives a part of a response.
type Outcomes = FuturesUnordered<BoxFuture<'static, v1::ProduceManyResponse>>;

pub(super) async fn produce_many(
    call: &Call,
    request: v1::ProduceManyRequest,
    time_left: Option<Duration>,
    header_key: Result<String, Error>,
) -> Answer<Responses<v1::ProduceManyResponse>> {
    let count = request.batches.len() + request.calls.len();
    if !(1..=ITEMS_MAX_COUNT).contains(&count) {
        let problem = format!("there are {count} batches and calls; expected 1 to {ITEMS_MAX_COUNT}");
        return Err(invalid("batches", problem).into());
    }
    if has_key(&header_key) && !request.batches.iter().all(prevents_duplicates) {
        return Err(unusable_key("ProduceMany").into());
    }
    call.hold_after_pause().await;

    let time_left = time_left.map(|left| left - left / DEADLINE_MARGIN_DIVISOR);
    let mut outcomes = Outcomes::new();
    outcomes.extend(
        request
            .batches
            .into_iter()
            .zip(0..)
            .map(|(batch, index)| outcome_of_batch(call.clone(), batch, index, time_left).boxed()),
    );
    add_calls(call, request.calls, time_left, &mut outcomes);

    let first = call.broker.gather_batches(next_response(&mut outcomes));
    let first = tokio::time::timeout(FIRST_RESPONSE_WAIT, first).await.ok().flatten().unwrap_or_default();
    let later =
        stream::unfold(outcomes, async |mut outcomes| Some((next_response(&mut outcomes).await?, outcomes)));
    Ok(stream::iter([first]).chain(later).map(Ok).boxed())
}

/// Waits for an outcome, and adds the others that are known by then. The future can be dropped at any time.
async fn next_response(outcomes: &mut Outcomes) -> Option<v1::ProduceManyResponse> {
    let mut response = outcomes.next().await?;
    while let Some(Some(mut other)) = outcomes.next().now_or_never() {
        response.batches.append(&mut other.batches);
        response.calls.append(&mut other.calls);
    }
    Some(response)
}

async fn outcome_of_batch(
    call: Call,
    batch: v1::ProduceRequest,
    index: i32,
    time_left: Option<Duration>,
) -> v1::ProduceManyResponse {
    let submitted = submit(&call, batch, WhenFull::Refuse, time_left).await;
    let (error, response) =
        item_outcome(submitted.inspect_err(|error| call.broker.count_rejection(error))).await;
    v1::ProduceManyResponse { batches: vec![v1::BatchOutcome { index, error, response }], calls: Vec::new() }
}

fn add_calls(
    call: &Call,
    calls: Vec<v1::ProduceOnceRequest>,
    time_left: Option<Duration>,
    outcomes: &mut Outcomes,
) {
    if calls.is_empty() {
        return;
    }
    let mut refusals = Vec::new();
    let valid = calls.into_iter().enumerate().filter_map(|(index, request)| {
        let keyed = once_call(call, request, time_left, String::new());
        let refuse = |error| {
            call.broker.count_rejection(&error);
            refusals.push((index, Err(error)));
        };
        Some((index, keyed.map_err(refuse).ok()?))
    });

    outcomes.extend(
        call.broker.keyed().produce_many(valid).into_iter().map(|it| it.map(response_to_calls).boxed()),
    );
    if !refusals.is_empty() {
        outcomes.push(std::future::ready(response_to_calls(refusals)).boxed());
    }
}

fn response_to_calls(outcomes: KeyedOutcomes) -> v1::ProduceManyResponse {
    let calls = outcomes.into_iter().map(|(index, outcome)| v1::CallOutcome {
        index: index as i32,
        error: outcome.as_ref().err().map(item_error),
        response: outcome.as_ref().ok().map(once_response),
    });
    v1::ProduceManyResponse { batches: Vec::new(), calls: calls.collect() }
}
