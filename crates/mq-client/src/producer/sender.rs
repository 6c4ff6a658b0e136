//! The task of a producer that sends batches: keeps the window full, and resolves each batch with its response.
//!
//! A producer has one stream to each broker that it sends to. When a stream breaks or its broker falls silent, the
//! outcome of its batches is unknown, and they are sent again by another route.

use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::{Fuse, FusedFuture, FutureExt};
use mq_proto::v1::{self, ErrorReason, ProduceRequest, ProduceStreamResponse, Topic};
use mq_types::Compression;
use tokio::time::Instant;

use super::{
    BatchAck, ProducerOptions, Shared,
    accumulator::PendingBatch,
    in_flight::{InFlight, Route},
    outages::Outages,
    request::EncodedRequest,
    sequences::Sequences,
    stream::{IN_FLIGHT_REQUESTS_MAX, Stream},
};
use crate::{
    brokers::PROBE_DELAY, client::Client, error::ClientError, jitter::jittered, metadata::TopicWatch,
};

/// The least pause before a refused batch is sent again: about the time that a handover of leadership takes.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest pause before a refused batch is sent again, unless the broker asks for a longer one.
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);
/// The pause is the time for which a batch has been refused, divided by this. So pauses prolong an outage by an eighth.
const RETRY_PAUSE_DIVISOR: u32 = 8;
/// For how long a batch in doubt is sent again at most. After 15 minutes a partition may have forgotten the producer,
/// and would append its first batch a second time.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(600);
/// How much later than the request's timeout a response may come. After that, the stream is given up.
const RESPONSE_GRACE: Duration = Duration::from_secs(5);
/// How often timeouts are checked while there are batches.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long the task sleeps when there are no batches.
const IDLE_PAUSE: Duration = Duration::from_secs(3600);

/// The sending task of a producer.
pub(super) struct Sender {
    client: Client,
    options: ProducerOptions,
    shared: Arc<Shared>,
    topic: TopicWatch,
    /// The fields that are the same in all requests.
    request: ProduceRequest,
    compression: Compression,
    streams: Vec<Stream>,
    in_flight: InFlight,
    sequences: Sequences,
    outages: Outages,
    window_bytes: usize,
    next_timeout_check: Instant,
    /// The cluster that has the topic id in `request`.
    cluster_id: Option<String>,
    /// The batches that were refused because the topic's name has another id. Nothing is sent while there are any.
    mismatched: Vec<(PendingBatch, ClientError)>,
}

impl Sender {
    pub(super) fn new(
        client: Client,
        named: Topic,
        options: ProducerOptions,
        shared: Arc<Shared>,
        topic: TopicWatch,
        sequences: Sequences,
    ) -> Sender {
        let timeout_ms = i32::try_from(client.options().request_timeout.as_millis()).unwrap_or(i32::MAX);
        let request = ProduceRequest {
            topic: named.name,
            topic_id: named.topic_id,
            acks: options.acks.into(),
            timeout_ms,
            ..ProduceRequest::default()
        };
        Sender {
            cluster_id: client.brokers.cluster_id(),
            mismatched: Vec::new(),
            client,
            shared,
            topic,
            request,
            compression: codec(options.compression),
            streams: Vec::new(),
            in_flight: InFlight::default(),
            sequences,
            outages: Outages::default(),
            window_bytes: options.window_bytes,
            next_timeout_check: Instant::now(),
            options,
        }
    }

    /// Runs until the producer was dropped and every batch has its outcome.
    pub(super) async fn run(mut self) {
        let client = self.client.clone();
        // Without a controller this takes long, and the partitions that need no new id must go on.
        let mut new_id = pin!(Fuse::terminated());
        loop {
            if !self.mismatched.is_empty() && self.in_flight.is_empty() {
                self.resolve_mismatch().await;
            }
            let now = Instant::now();
            if now >= self.next_timeout_check {
                self.give_up_stalled(now);
                self.avoid_unavailable(now);
                self.give_up_expired(now);
                if self.sequences.needs_new_id() && new_id.is_terminated() {
                    new_id.set(client.new_producer_id().fuse());
                }
                self.next_timeout_check = Instant::now() + TIMEOUT_CHECK_INTERVAL;
            }
            let topic = self.topic.latest();
            self.shared.accumulator().set_topic(topic.partition_count, self.options.batch_bytes_max(topic));
            if self.mismatched.is_empty() {
                self.fill_window(now);
            }
            if self.in_flight.is_empty()
                && self.mismatched.is_empty()
                && self.shared.accumulator().is_finished()
            {
                return;
            }
            let wake_at = self.wake_at(now);
            tokio::select! {
                first = poll_fn(|context| poll_streams(&mut self.streams, context)) => self.take_responses(first),
                Ok(id) = &mut new_id => self.sequences.set_id(id),
                () = self.shared.wake.notified() => {}
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }

    /// Takes a stream's response or failure, and all others that have arrived. Choosing the next batches passes over those
    /// of blocked partitions, which must not be repeated for each response.
    fn take_responses(&mut self, first: (usize, Result<ProduceStreamResponse, ClientError>)) {
        let mut next = Some(first);
        while let Some((index, response)) = next {
            match response {
                Ok(response) => {
                    self.streams[index].heard_at = Instant::now();
                    // This stream is polled last next time, so that a busy one cannot starve the others.
                    self.streams.rotate_left(index + 1);
                    self.on_response(response);
                }
                Err(error) => self.close_stream(index, error),
            }
            if self.in_flight.is_empty() {
                return;
            }
            next = poll_fn(|context| poll_streams(&mut self.streams, context)).now_or_never();
        }
    }

    /// When the task must wake up without a response or a new record.
    fn wake_at(&self, now: Instant) -> Instant {
        let accumulator = self.shared.accumulator();
        let holds_any = !self.in_flight.is_empty() || !self.mismatched.is_empty() || !accumulator.is_empty();
        let check_at = if holds_any { self.next_timeout_check } else { now + IDLE_PAUSE };
        accumulator.next_ready_at(now).map_or(check_at, |ready_at| ready_at.min(check_at))
    }

    fn fill_window(&mut self, now: Instant) {
        // An open batch becomes ready only when the closed ones before it were taken, so one pass is not enough.
        loop {
            let count_max = IN_FLIGHT_REQUESTS_MAX - self.in_flight.len();
            let Sender { shared, in_flight, sequences, window_bytes, .. } = self;
            let ready = shared.accumulator().take_ready(now, in_flight, sequences, *window_bytes, count_max);
            if ready.is_empty() {
                return;
            }
            for batch in ready {
                self.send(now, batch);
            }
        }
    }

    fn send(&mut self, now: Instant, mut batch: PendingBatch) {
        let route = self
            .in_flight
            .route(batch.partition)
            .cloned()
            .unwrap_or_else(|| self.best_route(batch.partition));
        self.request.partition = Some(batch.partition);
        self.request.leader_id = route.leader_id;
        let producer = self.sequences.identity(&batch);
        let request =
            EncodedRequest::new(batch.number, &self.request, batch.build(producer, self.compression));
        let index =
            self.streams.iter().position(|stream| stream.broker == route.broker).unwrap_or_else(|| {
                self.streams.push(Stream::open(route.broker.clone(), now));
                self.streams.len() - 1
            });
        if self.streams[index].requests.try_send(request).is_err() {
            // The queue has room for all requests in flight, so the stream has broken, and will report its error. This
            // batch was not sent.
            batch.not_before = Some(now + RETRY_PAUSE_MIN);
            self.shared.accumulator().put_back(batch);
            return;
        }
        self.in_flight.insert(now, batch, route);
    }

    fn best_route(&self, partition: i32) -> Route {
        let leader_id = self.topic.leader_id(partition);
        if leader_id == 0 {
            self.topic.refresh_soon();
        }
        Route { broker: self.client.brokers.route_to(leader_id), leader_id }
    }

    fn on_response(&mut self, response: ProduceStreamResponse) {
        if let Ok(window_bytes @ 1..) = usize::try_from(response.window_bytes) {
            self.window_bytes = window_bytes.min(self.options.window_bytes);
        }
        let Some((batch, route)) = self.in_flight.get(response.correlation_id) else { return };
        let outcome = self.outcome(response, batch);
        // Without sequences, a second batch in flight could be appended after the first one was refused.
        let confirms_route = self.options.idempotent
            && outcome.is_ok()
            && route.leader_id != 0
            && *route == self.best_route(batch.partition);
        let batch = self.in_flight.take(batch.number, confirms_route);
        self.resolve_or_retry(batch, outcome);
    }

    fn outcome(
        &self,
        response: ProduceStreamResponse,
        batch: &PendingBatch,
    ) -> Result<BatchAck, ClientError> {
        if let Some(error) = response.error {
            if error.reason() == ErrorReason::DuplicateSequence && self.sequences.is_in_doubt(batch) {
                let (partition, record_count) = (batch.partition, batch.record_count());
                return Ok(BatchAck {
                    partition,
                    base_offset: -1,
                    record_count,
                    durability: v1::Durability::Unspecified,
                });
            }
            return Err(error.into());
        }
        let partitions = response.response.map(|response| response.partitions).unwrap_or_default();
        let [produced] = <[_; 1]>::try_from(partitions).map_err(|_| {
            self.client.unexpected("the response to a produce does not have exactly one partition")
        })?;
        if let Some(error) = produced.error {
            return Err(error.into());
        }
        if produced.record_count.cast_unsigned() != batch.record_count() {
            return Err(self
                .client
                .unexpected("the record count of a produce response does not match the request"));
        }
        Ok(BatchAck {
            partition: batch.partition,
            base_offset: produced.base_offset,
            record_count: batch.record_count(),
            durability: produced.durability(),
        })
    }

    /// Resolves a batch, unless it has failed and another attempt is safe and may succeed.
    fn resolve_or_retry(&mut self, mut batch: PendingBatch, outcome: Result<BatchAck, ClientError>) {
        let Err(error) = outcome else {
            self.sequences.note_outcome(&batch, true);
            self.outages.note_success(batch.partition);
            return batch.resolve(outcome);
        };
        self.topic.note_error(batch.partition, &error);
        if error.reason() == ErrorReason::TopicIdMismatch {
            return self.mismatched.push((batch, error));
        }
        let may_repeat = self.sequences.note_failure(&batch, &error);
        if !may_repeat && !error.retriable() && !self.topic.is_stale_refusal(batch.partition, &error) {
            batch.last = Some(error.clone());
            return self.give_up(batch, error);
        }
        let now = Instant::now();
        self.outages.note_failure(batch.partition, now);
        let failing_for = now - *batch.failed_at.get_or_insert(now);
        batch.not_before = Some(now + jittered(retry_pause(&error, failing_for)));
        batch.last = Some(error);
        self.shared.accumulator().put_back(batch);
    }

    /// A promoted standby has the topic under a new id, and gets the refused batches. Within one cluster, a new id means
    /// that the topic was deleted, and they fail.
    async fn resolve_mismatch(&mut self) {
        let refused = std::mem::take(&mut self.mismatched);
        let found = find_successor(&self.client, self.cluster_id.as_deref(), &self.request.topic).await;
        let Some((cluster_id, successor)) = found else {
            for (mut batch, error) in refused {
                batch.last = Some(error.clone());
                self.give_up(batch, error);
            }
            return;
        };

        self.topic.move_to(&successor);
        self.request.topic_id = successor.topic_id;
        self.cluster_id = Some(cluster_id);
        self.sequences.restart();
        for (batch, _) in refused {
            self.shared.accumulator().put_back(batch);
        }
    }

    /// Fails a batch with `error`, unless that would deny what an earlier attempt may have appended.
    fn give_up(&mut self, mut batch: PendingBatch, mut error: ClientError) {
        if self.sequences.is_in_doubt(&batch) && !error.outcome_unknown() {
            error =
                ClientError::InDoubt { waited: batch.since.elapsed(), last: batch.last.take().map(Box::new) };
        }
        self.sequences.note_outcome(&batch, false);
        batch.resolve(Err(error));
    }

    /// Closes a stream that has failed, and resolves or takes back its batches.
    fn close_stream(&mut self, index: usize, error: ClientError) {
        let stream = self.streams.remove(index);
        self.client.brokers.note_failure(&stream.broker, &error);
        let batches = self.in_flight.take_all(&stream.broker);
        let error = stream.close(error);
        for batch in batches {
            self.resolve_or_retry(batch, Err(error.clone()));
        }
    }

    fn avoid_unavailable(&mut self, now: Instant) {
        self.outages.forget_old(now);
        let mut unavailable = self.topic.leaderless();
        unavailable.extend(self.outages.partitions());

        let mut accumulator = self.shared.accumulator();
        accumulator.set_unavailable(unavailable);
        if self.outages.partitions().next().is_some() {
            accumulator
                .divert_keyless(&mut self.sequences, |partition| self.outages.is_lasting(partition, now));
        }
    }

    fn give_up_expired(&mut self, now: Instant) {
        let expired = self.shared.accumulator().take_expired(|batch| {
            now.duration_since(batch.filled_at) > self.options.delivery_timeout
                || (now.duration_since(batch.filled_at) > DOUBT_TIMEOUT && self.sequences.is_in_doubt(batch))
        });
        for batch in expired {
            let (waited, last) = (now.duration_since(batch.since), batch.last.clone().map(Box::new));
            self.give_up(batch, ClientError::DeliveryTimedOut { waited, last });
        }
    }

    fn give_up_stalled(&mut self, now: Instant) {
        for index in (0..self.streams.len()).rev() {
            let stream = &self.streams[index];
            if let Some(waited) = self.check_stalled(stream, now) {
                let endpoint = stream.broker.endpoint().to_owned();
                self.close_stream(index, ClientError::TimedOut { endpoint, waited });
            }
        }
    }

    /// Looks into a stream whose responses are late. If it is to be given up, returns how long it was waited for.
    fn check_stalled(&self, stream: &Stream, now: Instant) -> Option<Duration> {
        let (brokers, options) = (&self.client.brokers, self.client.options());
        let is_silent = brokers.is_silent(&stream.broker);
        let Some((sent_at, partition, leader_id)) = self.in_flight.oldest(&stream.broker) else {
            return is_silent.then_some(Duration::ZERO);
        };
        let waited = now.duration_since(sent_at.max(stream.heard_at));
        if waited >= PROBE_DELAY {
            brokers.suspect(&stream.broker);
        }
        if waited > options.request_timeout + RESPONSE_GRACE {
            return Some(waited);
        }
        if waited < options.silence_timeout {
            return None;
        }
        // A leader whose disk hangs, or that is cut off from the others, answers probes but cannot answer for its batches.
        self.topic.refresh_soon();
        let is_deposed = leader_id != 0 && leader_id != self.topic.leader_id(partition);
        (is_silent || is_deposed).then_some(waited)
    }
}

/// If the client now talks to another cluster than this one, returns that cluster's id and its topic of this name.
async fn find_successor(client: &Client, cluster_id: Option<&str>, topic: &str) -> Option<(String, Topic)> {
    let reached = client.describe_cluster(&[]).await.ok()?.cluster_id;
    if cluster_id? == reached {
        return None;
    }
    Some((reached, client.describe_topic(topic).await.ok()?))
}

/// The pause before a batch is sent again whose first attempt failed `failing_for` ago.
fn retry_pause(error: &ClientError, failing_for: Duration) -> Duration {
    let pause = (failing_for / RETRY_PAUSE_DIVISOR).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
    // A broker can only guess when there will be a leader, and most elections are over long before.
    if error.is_about_leader() { pause } else { pause.max(error.retry_after()) }
}

/// The compression of batches as they are sent. Unspecified: none, so that the broker compresses as the topic says.
fn codec(compression: v1::Compression) -> Compression {
    match compression {
        v1::Compression::Unspecified | v1::Compression::None => Compression::None,
        v1::Compression::Gzip => Compression::Gzip,
        v1::Compression::Snappy => Compression::Snappy,
        v1::Compression::Lz4 => Compression::Lz4,
        v1::Compression::Zstd => Compression::Zstd,
    }
}

/// The next response of any stream, with the stream's index.
fn poll_streams(
    streams: &mut [Stream],
    context: &mut Context<'_>,
) -> Poll<(usize, Result<ProduceStreamResponse, ClientError>)> {
    for (index, stream) in streams.iter_mut().enumerate() {
        if let Poll::Ready(response) = stream.poll_response(context) {
            return Poll::Ready((index, response));
        }
    }
    Poll::Pending
}

#[cfg(test)]
mod tests;
