//! The events of a Consume stream, other than records, that wait for the client.
//!
//! A client may commit many times before it receives again, so the outbox can grow, with memory from the budget for
//! responses. While it is full, the stream takes no requests and begins no partitions.

use crate::call::Call;
use crate::status::item_error;
use mq_broker::api::Error;
use mq_port::ResponsePermit;
use mq_proto::v1;
use mq_proto::v1::consume_response::Event;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// The memory that an event counts for besides its texts, in bytes.
const EVENT_BYTES: usize = 256;
/// The size of a permit, in bytes. Less than this needs none.
const PERMIT_BYTES: usize = 32 << 10;
/// The most memory for the events of one stream, in bytes.
const HELD_BYTES_MAX: usize = 16 << 20;

pub(super) type Response = (v1::ConsumeResponse, ResponsePermit);

/// The result of a commit. Its memory is counted from the request on.
pub(super) struct CommitResult {
    correlation_id: i64,
    pub(super) error: Option<Arc<Error>>,
    held_bytes: usize,
}

enum Waiting {
    Result(CommitResult),
    Other(Box<Event>),
}

pub(super) struct Outbox {
    responses: mpsc::Sender<Response>,
    call: Call,
    waiting: VecDeque<Waiting>,
    held_bytes: usize,
    permits: Vec<ResponsePermit>,
    /// Since when the first event has been the first.
    waiting_since: Instant,
}

impl Outbox {
    pub(super) fn new(responses: mpsc::Sender<Response>, call: Call) -> Outbox {
        Outbox {
            responses,
            call,
            waiting: VecDeque::new(),
            held_bytes: 0,
            permits: Vec::new(),
            waiting_since: Instant::now(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the client has gone.
    pub(super) fn is_closed(&self) -> bool {
        self.responses.is_closed()
    }

    /// Adjusts the permits to the memory in use, and returns whether more may be added.
    pub(super) fn has_room(&mut self) -> bool {
        let wanted = self.held_bytes.min(HELD_BYTES_MAX) / PERMIT_BYTES;
        self.permits.truncate(wanted);
        self.permits
            .extend((self.permits.len()..wanted).map_while(|_| self.call.budget.try_acquire(PERMIT_BYTES)));
        self.permits.len() == wanted && self.held_bytes < HELD_BYTES_MAX
    }

    /// Counts the memory of a commit until its result, which must go to [`Outbox::push_results`], is sent.
    pub(super) fn expect_result(&mut self, commit: &v1::CommitOffsets) -> CommitResult {
        let held_bytes =
            EVENT_BYTES + commit.offsets.iter().map(|offset| offset.metadata.len()).sum::<usize>();
        self.held_bytes += held_bytes;
        CommitResult { correlation_id: commit.correlation_id, error: None, held_bytes }
    }

    pub(super) fn push_results(&mut self, results: Vec<CommitResult>) {
        results.into_iter().for_each(|result| self.push_back(Waiting::Result(result)));
    }

    pub(super) fn push(&mut self, event: Event) {
        self.held_bytes += held_bytes(&event);
        self.push_back(Waiting::Other(Box::new(event)));
    }

    fn push_back(&mut self, waiting: Waiting) {
        if self.is_empty() {
            self.waiting_since = Instant::now();
        }
        self.waiting.push_back(waiting);
    }

    pub(super) fn pop(&mut self) -> Option<Response> {
        let (bytes, event) = match self.waiting.pop_front()? {
            Waiting::Other(event) => (held_bytes(&event), *event),
            Waiting::Result(CommitResult { correlation_id, error, held_bytes }) => {
                let error = error.as_deref().map(item_error);
                (held_bytes, Event::Committed(v1::CommitResult { correlation_id, error }))
            }
        };
        self.held_bytes -= bytes;
        self.waiting_since = Instant::now();
        if self.is_empty() {
            self.waiting.shrink_to(PERMIT_BYTES / EVENT_BYTES);
        }
        // Events never wait for the memory that other streams need for records.
        let permit = self.call.budget.try_acquire(0).expect("an empty permit is always free");
        Some((v1::ConsumeResponse { event: Some(event) }, permit))
    }

    /// Waits until the client can take another response.
    ///
    /// # Errors
    /// The outbox is full and the client receives nothing. It may be blocked sending, and would be so for ever.
    pub(super) async fn reserve(&self, has_room: bool) -> Result<mpsc::OwnedPermit<Response>, Error> {
        let (waiting, waited_ms) = (self.waiting.len(), self.call.shared.limits.responses_unread_ms_max);
        let deadline = self.waiting_since + Duration::from_millis(waited_ms);
        tokio::select! {
            biased;
            Ok(slot) = self.responses.clone().reserve_owned() => Ok(slot),
            () = sleep_until(deadline), if !has_room && waiting > 0 => Err(Error::ResponsesNotRead { waiting, waited_ms }),
            else => std::future::pending().await, // the client has gone, and the task is about to be dropped
        }
    }

    /// Sends all events.
    pub(super) async fn flush(&mut self) {
        while !self.is_empty()
            && let Ok(slot) = self.responses.clone().reserve_owned().await
        {
            slot.send(self.pop().expect("the outbox is not empty"));
        }
    }
}

fn held_bytes(event: &Event) -> usize {
    let partitions = match event {
        Event::Assigned(assigned) => assigned.added.len(),
        Event::Revoked(revoked) => revoked.partitions.len(),
        _ => 0,
    };
    EVENT_BYTES * (1 + partitions) + event.encoded_len()
}
