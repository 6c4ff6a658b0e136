//! The acks of a worker's stream, from their arrival until their result is sent.
//!
//! One result answers all acks that were carried out since the last one. So only failures take memory while a client is
//! slow to receive, and its acks go on.

use super::acks::{self, Acks};
use crate::call::Call;
use crate::services::group::budget::SMALL_BYTES;
use crate::status::item_error;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use mq_broker::Subscription;
use mq_broker::api::Error;
use mq_broker::memory::Permit;
use mq_proto::v1;

/// The memory of a stream's acks at which it takes no more requests, in bytes.
const HELD_BYTES_MAX: usize = 8 << 20;
/// The memory of the failures at which a result takes no more, in bytes. It must stay below the 4 MiB that clients
/// accept.
const FAILURES_BYTES_MAX: usize = 1 << 20;
/// The memory of a request besides its acks, in bytes.
const REQUEST_BYTES: usize = 256;

/// The memory of one request.
struct Held {
    bytes: usize,
    _permit: Permit,
}

#[derive(Default)]
pub(super) struct Results {
    /// The requests that leaders have yet to answer.
    pending: FuturesOrdered<BoxFuture<'static, (v1::AckResult, Held)>>,
    /// The result that waits for the client.
    unsent: Option<v1::AckResult>,
    /// The memory of the requests that have failures in `unsent`.
    failed: Vec<Held>,
    failed_bytes: usize,
    /// Since when `failed` has not been empty.
    pub(super) failed_since: Option<tokio::time::Instant>,
    /// The memory of `pending` and `failed` together.
    held_bytes: usize,
}

impl Results {
    pub(super) fn has_room(&self) -> bool {
        self.held_bytes < HELD_BYTES_MAX
    }

    /// Whether failures that the client does not read hold memory that all clients share.
    pub(super) fn holds_shared_memory(&self) -> bool {
        self.failed_bytes > SMALL_BYTES
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.unsent.is_some()
    }

    /// How many requests have no result at the client yet; those that one result answers count as one.
    pub(super) fn waiting_count(&self) -> usize {
        self.pending.len() + usize::from(self.has_unsent())
    }

    /// Hands the acks of consecutive requests to the subscription, which gives their credit back at once. They count as one
    /// request from here on.
    pub(super) fn submit(
        &mut self,
        call: &Call,
        group: &str,
        subscription: &Subscription,
        requests: &[v1::StreamingAck],
    ) -> Result<(), Error> {
        let Some(correlation_id) = requests.last().map(|last| last.correlation_id) else { return Ok(()) };
        // Acks that are garbage fail alone. A client would send them again on its next stream, and lose that one too.
        let mut given = Acks::default();
        let refusals = requests.iter().filter_map(|request| given.append(&request.acks).err());
        let refusal = |error| v1::AckFailure { lock_tokens: Vec::new(), error: Some(item_error(&error)) };
        let refused = Vec::from_iter(refusals.map(refusal));

        let bytes = REQUEST_BYTES * requests.len() + given.held_bytes();
        let is_small = self.held_bytes + bytes <= SMALL_BYTES;
        let held = Held { bytes, _permit: call.shared.waiting.take(if is_small { 0 } else { bytes })? };
        self.held_bytes += bytes;
        let mut outcomes = Vec::new();
        for (origin, acks) in given.0 {
            let of = acks::resolve(&call.broker, group, origin);
            for ack in acks {
                let tokens = ack.tokens.clone();
                let sent = of.as_ref().map(|of| subscription.acknowledge(of, ack)).map_err(Error::clone);
                outcomes.push(async move { acks::failure(origin, tokens, async { sent?.await }.await) });
            }
        }
        let answered = join_all(outcomes).map(move |failures| {
            let failures = failures.into_iter().flatten().chain(refused).collect();
            (v1::AckResult { correlation_id, failures }, held)
        });
        self.pending.push_back(answered.boxed());
        Ok(())
    }

    /// Waits until the oldest request is answered, and adds it to the unsent result. The future can be dropped at any
    /// time.
    pub(super) async fn collect(&mut self) {
        if self.pending.is_empty() || self.failed_bytes >= FAILURES_BYTES_MAX {
            return std::future::pending().await;
        }
        let (result, held) = self.pending.next().await.expect("a request is pending");
        if result.failures.is_empty() {
            self.held_bytes -= held.bytes;
        } else {
            self.failed_bytes += held.bytes;
            self.failed.push(held);
            self.failed_since.get_or_insert_with(tokio::time::Instant::now);
        }
        let unsent = self.unsent.get_or_insert_default();
        unsent.correlation_id = result.correlation_id;
        unsent.failures.extend(result.failures);
    }

    /// The result to send now.
    pub(super) fn take_unsent(&mut self) -> Option<v1::AckResult> {
        self.held_bytes -= std::mem::take(&mut self.failed_bytes);
        self.failed.clear();
        self.failed_since = None;
        self.unsent.take()
    }
}
