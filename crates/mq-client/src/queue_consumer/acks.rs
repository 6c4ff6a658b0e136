//! The acks of a queue consumer until they are answered: those of the application, and the consumer's own renewals and
//! returns, of which the application learns nothing.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use mq_proto::v1::{Ack, AckAction, AckResult, StreamingAck};

/// The most lock tokens that a broker takes in one request.
const TOKENS_MAX_COUNT: usize = 10_000;
/// A message of acks with results ends when those have this size together.
const RESULTS_BYTES_MAX: usize = 1 << 20;
/// While this many acks have no result, the application gets no more records.
const UNANSWERED_MAX_COUNT: usize = 65_536;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Author {
    Application,
    Consumer,
}

#[derive(Debug)]
struct Unanswered {
    correlation_id: i64,
    /// The number by which the application knows the ack; `None`: it is the consumer's own.
    number: Option<i64>,
    ack: Ack,
}

#[derive(Debug, Default)]
pub(super) struct Acks {
    /// The oldest first.
    unanswered: VecDeque<Unanswered>,
    /// How many of them were sent on the present call.
    sent_count: usize,
    last_correlation_id: i64,
    last_number: i64,
    answered_number: i64,
    /// All results that the application has not taken, as one.
    result: Option<AckResult>,
}

impl Acks {
    /// Returns the number of the application's latest ack.
    pub(super) fn add(&mut self, author: Author, mut ack: Ack) -> i64 {
        let mut tokens = std::mem::take(&mut ack.lock_tokens).into_iter();
        while tokens.len() > 0 {
            let lock_tokens = tokens.by_ref().take(TOKENS_MAX_COUNT).collect();
            let is_numbered = author == Author::Application;
            self.last_correlation_id += 1;
            self.last_number += i64::from(is_numbered);
            self.unanswered.push_back(Unanswered {
                correlation_id: self.last_correlation_id,
                number: is_numbered.then_some(self.last_number),
                ack: Ack { lock_tokens, ..ack.clone() },
            });
        }
        self.last_number
    }

    pub(super) fn is_full(&self) -> bool {
        self.unanswered.len() >= UNANSWERED_MAX_COUNT
    }

    /// Whether all acks of the application are answered.
    pub(super) fn is_flushed(&self) -> bool {
        self.answered_number == self.last_number
    }

    /// Whether records that the consumer gives back may still be locked.
    pub(super) fn is_returning(&self) -> bool {
        self.unanswered.iter().any(|it| it.number.is_none() && it.ack.action() == AckAction::Return)
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.unanswered.is_empty()
    }

    /// The tokens whose locks must last until their acks have arrived.
    pub(super) fn held_tokens(&self) -> impl Iterator<Item = &Bytes> {
        let acks = self.unanswered.iter().map(|it| &it.ack);
        acks.filter(|ack| ack.action() != AckAction::Return).flat_map(|ack| &ack.lock_tokens)
    }

    /// Hands the unsent acks to `send`, until it returns false.
    pub(super) fn send(&mut self, mut send: impl FnMut(StreamingAck) -> bool) {
        while let Some(message) = self.next_message() {
            let count = message.acks.len();
            if !send(message) {
                return;
            }
            self.sent_count += count;
        }
    }

    /// Each result needs an ack of its own, so consecutive ones share a message. Any other ack is sent alone.
    fn next_message(&self) -> Option<StreamingAck> {
        let mut unsent = self.unanswered.range(self.sent_count..);
        let first = unsent.next()?;
        let mut message =
            StreamingAck { correlation_id: first.correlation_id, acks: vec![first.ack.clone()] };
        let Some(mut size_bytes) = result_bytes(&first.ack) else { return Some(message) };

        for next in unsent.take(TOKENS_MAX_COUNT - 1) {
            let Some(next_bytes) = result_bytes(&next.ack) else { break };
            size_bytes += next_bytes;
            if size_bytes > RESULTS_BYTES_MAX {
                break;
            }
            message.correlation_id = next.correlation_id;
            message.acks.push(next.ack.clone());
        }
        Some(message)
    }

    /// Takes a result of the broker, and keeps what concerns the application.
    pub(super) fn answer(&mut self, AckResult { correlation_id, mut failures }: AckResult) {
        let count = self.unanswered.partition_point(|it| it.correlation_id <= correlation_id);
        self.sent_count = self.sent_count.saturating_sub(count);
        let answered = Vec::from_iter(self.unanswered.drain(..count).filter(|it| it.number.is_some()));
        let Some(number) = answered.last().and_then(|last| last.number) else { return };
        if answered.len() < count && !failures.is_empty() {
            let mut tokens: HashSet<_> = answered.iter().flat_map(|it| &it.ack.lock_tokens).collect();
            failures.retain_mut(|failure| {
                let names_none = failure.lock_tokens.is_empty();
                failure.lock_tokens.retain(|token| tokens.remove(token));
                names_none || !failure.lock_tokens.is_empty()
            });
        }
        self.answered_number = number;
        let result = self.result.get_or_insert_default();
        result.correlation_id = number;
        result.failures.extend(failures);
    }

    pub(super) fn take_result(&mut self) -> Option<AckResult> {
        self.result.take()
    }

    /// The unanswered acks go to the next call: lock tokens are valid on every broker.
    pub(super) fn call_ended(&mut self) {
        self.sent_count = 0;
    }
}

/// The size of a valid ack's result.
fn result_bytes(ack: &Ack) -> Option<usize> {
    if ack.action() != AckAction::Accept || ack.lock_tokens.len() != 1 {
        return None;
    }
    ack.result.as_ref().map(Bytes::len)
}
