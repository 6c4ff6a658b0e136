//! The task of a producer that sends batches: keeps the stream's window full, and resolves each batch with its
//! response.
//!
//! A producer has one stream at a time. When the stream breaks, the outcome of the batches in flight is unknown, and
//! the next batch opens a new stream.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use mq_proto::v1::{self, ErrorReason, ProduceRequest, ProduceStreamResponse, Topic};
use mq_types::Compression;
use tokio::{
    sync::mpsc::{self, error::TrySendError},
    time::Instant,
};
use tonic::Streaming;

use super::{
    BatchAck, ProducerOptions, Shared,
    accumulator::PendingBatch,
    in_flight::InFlight,
    request::{EncodedRequest, RequestBody},
};
use crate::{client::Client, error::ClientError, metadata::TopicWatch};

/// The most requests in flight.
const IN_FLIGHT_REQUESTS_MAX: usize = 4_096;
/// The least pause before a refused batch is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How much later than the request's timeout a response may come. After that, the outcome of the batch is unknown.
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
    stream: StreamState,
    in_flight: InFlight,
    window_bytes: usize,
    next_timeout_check: Instant,
}

/// The state of the stream. Requests can be queued as soon as the stream is being opened.
enum StreamState {
    Closed,
    Opening {
        requests: mpsc::Sender<EncodedRequest>,
        opened: BoxFuture<'static, Result<Box<Responses>, ClientError>>,
    },
    Open {
        requests: mpsc::Sender<EncodedRequest>,
        responses: Box<Responses>,
    },
}

/// The responses of an open stream.
struct Responses {
    endpoint: Arc<str>,
    stream: Streaming<ProduceStreamResponse>,
}

impl Sender {
    pub(super) fn new(
        client: Client,
        named: Topic,
        options: ProducerOptions,
        shared: Arc<Shared>,
        topic: TopicWatch,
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
            client,
            shared,
            topic,
            request,
            compression: codec(options.compression),
            stream: StreamState::Closed,
            in_flight: InFlight::default(),
            window_bytes: options.window_bytes,
            next_timeout_check: Instant::now(),
            options,
        }
    }

    /// Runs until the producer was dropped and every batch has its outcome.
    pub(super) async fn run(mut self) {
        loop {
            let now = Instant::now();
            if now >= self.next_timeout_check {
                self.give_up_expired(now);
                self.next_timeout_check = now + TIMEOUT_CHECK_INTERVAL;
            }
            let topic = self.topic.latest();
            self.shared.accumulator().set_topic(topic.partition_count, self.options.batch_bytes_max(topic));
            self.fill_window(now);
            if self.in_flight.is_empty() && self.shared.accumulator().is_finished() {
                return;
            }
            let wake_at = self.wake_at(now);
            tokio::select! {
                response = next_response(&mut self.stream) => match response {
                    Ok(response) => self.on_response(response),
                    Err(error) => self.on_stream_error(error),
                },
                () = self.shared.wake.notified() => {}
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }

    /// When the task must wake up without a response or a new record.
    fn wake_at(&self, now: Instant) -> Instant {
        let accumulator = self.shared.accumulator();
        let holds_any = !self.in_flight.is_empty() || !accumulator.is_empty();
        let check_at = if holds_any { self.next_timeout_check } else { now + IDLE_PAUSE };
        accumulator.next_ready_at(now).map_or(check_at, |ready_at| ready_at.min(check_at))
    }

    fn fill_window(&mut self, now: Instant) {
        // Requests that have timed out are not in flight any more, but stay in the queue until the broker reads them.
        let queue_room = match &self.stream {
            StreamState::Closed => IN_FLIGHT_REQUESTS_MAX,
            StreamState::Opening { requests, .. } | StreamState::Open { requests, .. } => requests.capacity(),
        };
        let count_max = (IN_FLIGHT_REQUESTS_MAX - self.in_flight.len()).min(queue_room);
        let ready = self.shared.accumulator().take_ready(now, &self.in_flight, self.window_bytes, count_max);
        for batch in ready {
            self.send(now, batch);
        }
    }

    fn send(&mut self, now: Instant, mut batch: PendingBatch) {
        self.request.partition = Some(batch.partition);
        let request = EncodedRequest::new(batch.sequence, &self.request, batch.build(self.compression));
        if let Err(refused) = self.request_queue().try_send(request) {
            // The stream has broken, and the next response will be its error. This batch was not sent.
            assert!(matches!(refused, TrySendError::Closed(_)), "the queue had room for this batch");
            batch.not_before = Some(now + RETRY_PAUSE);
            self.shared.accumulator().put_back(batch);
            return;
        }
        self.in_flight.insert(now, batch);
    }

    /// The queue of requests for the stream. Opens a stream if there is none.
    fn request_queue(&mut self) -> &mpsc::Sender<EncodedRequest> {
        if matches!(self.stream, StreamState::Closed) {
            let (requests, queue) = mpsc::channel(IN_FLIGHT_REQUESTS_MAX);
            let opened = Box::pin(open(self.client.clone(), queue));
            self.stream = StreamState::Opening { requests, opened };
        }
        match &self.stream {
            StreamState::Opening { requests, .. } | StreamState::Open { requests, .. } => requests,
            StreamState::Closed => unreachable!("the stream was opened above"),
        }
    }

    fn on_response(&mut self, response: ProduceStreamResponse) {
        if let Ok(window_bytes @ 1..) = usize::try_from(response.window_bytes) {
            self.window_bytes = window_bytes.min(self.options.window_bytes);
        }
        // A batch that was given up has its outcome, and is not in flight any more.
        let Some((_, batch)) = self.in_flight.take(response.correlation_id, Instant::now()) else { return };
        let outcome = self.outcome(response, &batch);
        self.resolve_or_retry(batch, outcome);
    }

    fn outcome(
        &self,
        response: ProduceStreamResponse,
        batch: &PendingBatch,
    ) -> Result<BatchAck, ClientError> {
        if let Some(error) = response.error {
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
                .unexpected("the response to a produce has another number of records than were sent"));
        }
        Ok(BatchAck {
            partition: batch.partition,
            base_offset: produced.base_offset,
            record_count: batch.record_count(),
            durability: produced.durability(),
        })
    }

    /// Resolves a batch, unless it was certainly not appended and there is time to send it again.
    fn resolve_or_retry(&mut self, mut batch: PendingBatch, outcome: Result<BatchAck, ClientError>) {
        if outcome.as_ref().err().is_none_or(ClientError::outcome_unknown) {
            self.give_up_overtaken(&batch);
        }
        if let Err(error) = &outcome {
            self.topic.refresh_after(error);
        }
        match outcome {
            Err(error) if error.retriable() => {
                batch.not_before = Some(Instant::now() + error.retry_after().max(RETRY_PAUSE));
                batch.last = Some(error);
                self.shared.accumulator().put_back(batch);
            }
            outcome => batch.resolve(outcome),
        }
    }

    /// Fails the batches that would now be appended in the wrong order: `batch` may have been appended, and they belong
    /// to the same partition, were sent before `batch`, were refused, and wait to be sent again.
    fn give_up_overtaken(&self, batch: &PendingBatch) {
        let overtaken = self.shared.accumulator().take_overtaken(batch.partition, batch.sequence);
        for mut earlier in overtaken {
            let last = earlier.last.take().map(Box::new);
            earlier.resolve(Err(ClientError::Overtaken { last }));
        }
    }

    /// Resolves all batches in flight after the stream has failed. If the stream was not open yet, the error says
    /// whether they may have been appended. If it was open, their outcome is unknown, even if the broker gave a reason
    /// for ending the stream.
    fn on_stream_error(&mut self, mut error: ClientError) {
        let was_open = matches!(self.stream, StreamState::Open { .. });
        if let (true, ClientError::Refused(failure)) = (was_open, &mut error) {
            failure.reason = ErrorReason::OutcomeUnknown;
            failure.retriable = false;
        }
        assert!(
            !was_open || error.outcome_unknown(),
            "a stream that was up leaves an unknown outcome, not: {error}"
        );
        self.stream = StreamState::Closed;
        for batch in self.in_flight.take_all() {
            self.resolve_or_retry(batch, Err(error.clone()));
        }
    }

    fn give_up_expired(&mut self, now: Instant) {
        let delivery_timeout = self.options.delivery_timeout;
        if let Some(limit) = now.checked_sub(delivery_timeout) {
            let expired = self.shared.accumulator().take_expired(limit);
            for mut batch in expired {
                let last = batch.last.take().map(Box::new);
                let waited = now.duration_since(batch.since);
                batch.resolve(Err(ClientError::DeliveryTimedOut { waited, last }));
            }
        }
        let response_timeout = self.client.options().request_timeout + RESPONSE_GRACE;
        for sequence in self.in_flight.late(now, response_timeout) {
            let Some((waited, batch)) = self.in_flight.take(sequence, now) else { continue };
            let endpoint = self.client.endpoint();
            self.resolve_or_retry(batch, Err(ClientError::TimedOut { endpoint, waited }));
        }
    }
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

/// Opens a stream on a connection of its own, so that bulk does not delay the client's other calls.
async fn open(client: Client, queue: mpsc::Receiver<EncodedRequest>) -> Result<Box<Responses>, ClientError> {
    let connection = client.bulk_connection().await?;
    // The generated client makes the call with an empty stream of requests, and `RequestBody` replaces it.
    let mut producer = connection.producer_sending(tonic::body::Body::new(RequestBody::new(queue)));
    let opened = producer.produce_stream(tokio_stream::empty()).await;
    let endpoint = Arc::clone(&connection.endpoint);
    match opened {
        Ok(response) => Ok(Box::new(Responses { endpoint, stream: response.into_inner() })),
        Err(status) => Err(ClientError::from_status(&endpoint, &status, Duration::ZERO)),
    }
}

/// The next response. Waits for ever while there is no stream. The future can be dropped at any time: a stream that is
/// being opened stays in `stream`.
async fn next_response(stream: &mut StreamState) -> Result<ProduceStreamResponse, ClientError> {
    if let StreamState::Opening { requests, opened } = stream {
        let responses = opened.await?;
        *stream = StreamState::Open { requests: requests.clone(), responses };
    }
    match stream {
        StreamState::Closed | StreamState::Opening { .. } => futures::future::pending().await,
        StreamState::Open { responses, .. } => match responses.stream.message().await {
            Ok(Some(response)) => Ok(response),
            Ok(None) => {
                let status = tonic::Status::unavailable("the broker ended the stream");
                Err(ClientError::from_status(&responses.endpoint, &status, Duration::ZERO))
            }
            Err(status) => Err(ClientError::from_status(&responses.endpoint, &status, Duration::ZERO)),
        },
    }
}

#[cfg(test)]
mod tests;
