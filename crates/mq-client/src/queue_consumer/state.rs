//! What a queue consumer holds, and what it has to tell its broker. There is no I/O here, and no clock.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use mq_proto::v1::{
    Ack, AckAction, AckFailure, AckResult, Delivery, ErrorReason, LockedRecords, StreamingPullStop,
    TopicPartition, WorkLimit, work_request::Action, work_response::Event,
};
use prost::Message;
use tokio::time::Instant;

use super::{
    QueueEvent, QueueOptions, ack,
    acks::{Acks, Author},
    batch_size::BatchSize,
    signal::{JobSignal, SignalCause},
    taken::{Lock, TakenRecords},
};

/// For how long prefetched records wait for the application before they go back to the other workers. The broker
/// reclaims only those beyond the concurrency, because it assumes that the others are in progress.
const PATIENCE: Duration = Duration::from_secs(3);
/// The bounds of the time between two looks at the locks.
const TICK_INTERVAL_MIN: Duration = Duration::from_millis(5);
const TICK_INTERVAL_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct State {
    options: QueueOptions,
    batch_size: BatchSize,
    patience: Duration,
    pub(super) acks: Acks,
    wants_records: bool,
    is_closing: bool,
    call: Call,
    taken: TakenRecords,
    /// The queues' `lock.ms`, which is known once a call has started.
    queue_lock: Duration,
    shortest_lock: Option<Duration>,
}

/// The state of the present call.
#[derive(Debug, Default)]
struct Call {
    has_started: bool,
    sent_concurrency: i32,
    is_stop_sent: bool,
    has_stopped: bool,
    /// Records were given back. Until they are ready again, all that arrive follow them, so that none overtakes them.
    is_paused: bool,
    /// Acks of an earlier call are not answered yet. If their locks have ended, this call could lock their
    /// records first, and they would fail.
    is_resending: bool,
    prefetched: VecDeque<Prefetched>,
}

/// Records of one partition that the application has not taken yet.
#[derive(Debug)]
struct Prefetched {
    topic_partition: Option<TopicPartition>,
    deliveries: VecDeque<Delivery>,
    lock: Lock,
    arrived_at: Instant,
}

impl State {
    pub(super) fn new(options: QueueOptions) -> State {
        State {
            options,
            batch_size: BatchSize::default(),
            patience: PATIENCE,
            acks: Acks::default(),
            wants_records: true,
            is_closing: false,
            call: Call::default(),
            taken: TakenRecords::default(),
            queue_lock: Duration::MAX,
            shortest_lock: None,
        }
    }

    pub(super) fn has_started(&self) -> bool {
        self.call.has_started
    }

    /// The application asks for its next event. Results go before records, which may never run out.
    pub(super) fn next_event(&mut self, now: Instant) -> Option<QueueEvent> {
        self.batch_size.asks(now);
        if self.batch_size.is_asking() {
            self.call.is_paused = self.call.is_paused && self.acks.is_returning();
        }
        let result = self.acks.take_result().map(QueueEvent::Acknowledged);
        result.or_else(|| self.take(now).map(QueueEvent::Records))
    }

    fn take(&mut self, now: Instant) -> Option<LockedRecords> {
        if self.acks.is_full() || !self.batch_size.is_asking() {
            return None;
        }
        let first = self.call.prefetched.front_mut()?;
        let mut count = first.deliveries.len().min(self.batch_size.count());
        if let Some(bytes_max) = self.options.batch_bytes_max {
            let mut size_bytes = 0;
            let fitting = first.deliveries.iter().take(count).take_while(|delivery| {
                size_bytes += delivery.record.as_ref().map_or(0, Message::encoded_len);
                size_bytes <= bytes_max
            });
            count = fitting.count().max(1);
        }
        let mut deliveries = Vec::from_iter(first.deliveries.drain(..count));
        let hold = if self.options.hold_max.is_zero() { first.lock.duration } else { self.options.hold_max };
        for delivery in &mut deliveries {
            delivery.lock_token = self.taken.add(&delivery.lock_token, first.lock, hold, now);
        }
        let topic_partition = first.topic_partition.clone();
        let lock_ms = milliseconds(first.lock.duration);
        self.call.prefetched.pop_front_if(|first| first.deliveries.is_empty());
        self.batch_size.took(count, now);
        Some(LockedRecords { topic_partition, deliveries, lock_ms })
    }

    /// Takes an ack of the application, and returns its number.
    pub(super) fn acknowledge(&mut self, mut ack: Ack, now: Instant) -> i64 {
        if ack.action() == AckAction::Renew {
            // The consumer has to know when the lock ends.
            ack.delay_ms = ack.delay_ms.or(Some(milliseconds(self.queue_lock)));
        }
        for token in &ack.lock_tokens {
            match ack.action() {
                AckAction::Renew => self.taken.extend(token, ack.delay_ms.map(duration), now),
                // The broker refuses it.
                AckAction::Unspecified => {}
                _ => _ = self.taken.remove(token),
            }
        }
        self.acks.add(Author::Application, ack)
    }

    pub(super) fn set_room(&mut self, room: usize) {
        self.batch_size.room = Some(room);
    }

    pub(super) fn set_hold_time(&mut self, token: &Bytes, duration: Duration, now: Instant) -> i64 {
        self.taken.stop_renewing(token);
        let renewal =
            Ack { delay_ms: Some(milliseconds(duration)), ..ack(AckAction::Renew, [token.clone()]) };
        self.acknowledge(renewal, now)
    }

    pub(super) fn signal(&mut self, token: &Bytes) -> JobSignal {
        self.taken.signal(token).unwrap_or_else(|| {
            let signal = JobSignal::default();
            signal.raise(SignalCause::Lost);
            signal
        })
    }

    /// Answers taken records whose locks have ended. They take up room at the broker until then.
    pub(super) fn forget(&mut self, mut ack: Ack) {
        ack.lock_tokens.retain(|token| self.taken.remove(token));
        self.acks.add(Author::Consumer, ack);
    }

    /// The locks of all taken records have ended with their call.
    pub(super) fn lose_all(&mut self) {
        self.taken.lose_all();
    }

    pub(super) fn stop(&mut self) {
        self.wants_records = false;
    }

    /// Stops, and gives back all records that the application has not taken, also those on their way.
    pub(super) fn close(&mut self) {
        self.stop();
        self.is_closing = true;
        self.give_back();
    }

    /// Whether the call can end without costing a record an attempt, except those that the application has kept.
    pub(super) fn is_drained(&self) -> bool {
        let has_returned_all = self.call.has_stopped && !self.acks.is_returning();
        self.acks.is_flushed() && (has_returned_all || !self.call.has_started)
    }

    fn give_back(&mut self) {
        let deliveries = self.call.prefetched.drain(..).flat_map(|prefetched| prefetched.deliveries);
        self.acks.add(Author::Consumer, ack(AckAction::Return, deliveries.map(|it| it.lock_token)));
    }

    /// Gives back the prefetched records, and takes no others until the application asks again.
    fn pause(&mut self) {
        self.call.is_paused |= !self.call.prefetched.is_empty();
        self.give_back();
    }

    pub(super) fn receive(&mut self, event: Event, now: Instant) {
        match event {
            Event::Started(started) => {
                self.call.has_started = true;
                self.queue_lock = duration(started.queue_lock_ms);
            }
            Event::Locked(locked) => self.prefetch(locked, now),
            Event::Stopped(_) => self.call.has_stopped = true,
            Event::Acked(result) => {
                self.forget_lost(&result);
                self.acks.answer(result);
                self.call.is_resending = self.call.is_resending && self.acks.is_pending();
            }
            Event::Lost(lost) => self.lose(&lost.lock_tokens, lost.cause().into()),
            Event::Reclaim(_) if !self.batch_size.is_asking() => self.pause(),
            _ => {}
        }
    }

    fn prefetch(&mut self, locked: LockedRecords, now: Instant) {
        let LockedRecords { topic_partition, deliveries, lock_ms } = locked;
        let lock = Lock { duration: duration(lock_ms), expires_at: now + duration(lock_ms) };
        let shortest_lock = lock.duration.min(self.dropped_max());
        self.shortest_lock = Some(shortest_lock.min(self.shortest_lock.unwrap_or(Duration::MAX)));

        if !deliveries.is_empty() {
            let deliveries = deliveries.into();
            self.call.prefetched.push_back(Prefetched { topic_partition, deliveries, lock, arrived_at: now });
        }
        if self.is_closing || self.call.is_paused {
            self.give_back();
        }
    }

    /// Forgets the records whose renewals have failed.
    fn forget_lost(&mut self, result: &AckResult) {
        // An invalid ack leaves its lock as it was.
        let is_invalid = |failure: &AckFailure| {
            failure.error.as_ref().is_some_and(|it| it.reason() == ErrorReason::InvalidRequest)
        };
        for failure in result.failures.iter().filter(|failure| !is_invalid(failure)) {
            self.lose(&failure.lock_tokens, SignalCause::Lost);
            self.forget(ack(AckAction::Return, failure.lock_tokens.iter().cloned()));
        }
    }

    /// Signals the taken records among these, and keeps the prefetched ones from the application.
    fn lose(&mut self, tokens: &[Bytes], cause: SignalCause) {
        tokens.iter().for_each(|token| self.taken.lose(token, cause));

        let lost: HashSet<_> = tokens.iter().collect();
        if self.call.prefetched.iter().flat_map(|it| &it.deliveries).any(|it| lost.contains(&it.lock_token)) {
            self.pause();
        }
    }

    /// Returns the concurrency with which the new call starts.
    pub(super) fn call_opened(&mut self) -> i32 {
        self.call.is_resending = self.acks.is_pending();
        self.call.sent_concurrency = if self.wants_records { self.concurrency() } else { 0 };
        self.call.sent_concurrency
    }

    /// The locks that a new call takes over.
    pub(super) fn held_tokens(&self) -> Vec<Bytes> {
        let mut seen = HashSet::new();
        let tokens = self.taken.tokens().chain(self.acks.held_tokens()).filter(|token| seen.insert(*token));
        tokens.cloned().collect()
    }

    /// Whether there are locks to keep or acks to send.
    pub(super) fn has_unfinished_work(&self) -> bool {
        self.taken.count() > 0 || self.acks.is_pending()
    }

    pub(super) fn call_ended(&mut self) {
        // Resuming the session releases these too. As acks, they also make a closing consumer wait for the next call.
        self.give_back();
        self.call = Call::default();
        self.acks.call_ended();
    }

    /// For how long a record stays locked after its token was dropped.
    fn dropped_max(&self) -> Duration {
        if self.options.lock.is_zero() { self.queue_lock } else { self.options.lock }
    }

    /// How often [`State::tick`] must be called.
    pub(super) fn tick_interval(&self) -> Duration {
        (self.shortest_lock.unwrap_or(Duration::MAX) / 6).clamp(TICK_INTERVAL_MIN, TICK_INTERVAL_MAX)
    }

    /// Gives back the records that have waited too long, and corrects the locks that would end at the wrong time.
    pub(super) fn tick(&mut self, now: Instant) {
        if !self.call.has_started {
            return;
        }

        let oldest = self.call.prefetched.front();
        if oldest.is_some_and(|first| now.duration_since(first.arrived_at) > self.patience) {
            if self.batch_size.is_asking() {
                // The application asks without waiting. If it comes back less often than this, it would never get any.
                self.patience = self.patience.saturating_mul(2);
            }
            self.pause();
        }

        let mut due = BTreeMap::<Duration, Vec<Bytes>>::new();
        // A clone of the application's token would look like the application holding it.
        let mut renew = |token: &[u8], lock| due.entry(lock).or_default().push(Bytes::copy_from_slice(token));
        self.taken.adjust_locks(self.dropped_max(), now, &mut renew);
        for Prefetched { deliveries, lock, .. } in &mut self.call.prefetched {
            if lock.is_due(now) {
                lock.expires_at = now + lock.duration;
                deliveries.iter().for_each(|delivery| renew(&delivery.lock_token, lock.duration));
            }
        }
        for (lock, tokens) in due {
            let renewal = Ack { delay_ms: Some(milliseconds(lock)), ..ack(AckAction::Renew, tokens) };
            self.acks.add(Author::Consumer, renewal);
        }

        // A record takes up room until it is answered, even after its lock has ended.
        let expired = self.taken.remove_expired(now);
        self.acks.add(Author::Consumer, ack(AckAction::Release, expired));
    }

    /// How many records the application has or waits for. The broker adds the prefetch.
    fn concurrency(&self) -> i32 {
        if self.call.is_paused || self.call.is_resending {
            return 0;
        }
        let awaited_count = if self.batch_size.is_asking() { self.batch_size.count() } else { 0 };
        let count = self.taken.count().saturating_add(awaited_count).min(self.options.records_max as usize);
        // A worker whose handlers all hang asks for nothing. Other applications may ask again at any moment.
        let count_min = usize::from(self.batch_size.room.is_none());
        i32::try_from(count.max(count_min)).unwrap_or(i32::MAX)
    }

    /// Hands `send` what the present call has not got yet, until it returns false. The stop and the limit go first,
    /// because acks make room for more records.
    pub(super) fn send_due(&mut self, mut send: impl FnMut(Action) -> bool) {
        if !self.wants_records && !self.call.is_stop_sent {
            self.call.is_stop_sent = send(Action::Stop(StreamingPullStop {}));
        }
        let limit = WorkLimit { concurrency: self.concurrency() };
        if self.call.has_started && self.call.sent_concurrency != limit.concurrency {
            if !send(Action::Limit(limit)) {
                return;
            }
            self.call.sent_concurrency = limit.concurrency;
        }
        self.acks.send(|ack| send(Action::Ack(ack)));
    }
}

pub(crate) fn duration(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

pub(super) fn milliseconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
