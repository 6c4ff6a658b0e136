//! What a queue consumer holds, and what it has to tell its broker. There is no I/O here, and no clock.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use mq_proto::v1::{
    Ack, AckAction, AckResult, Delivery, LockedRecords, StreamingPullLimit, StreamingPullStop,
    TopicPartition, streaming_pull_request::Action, streaming_pull_response::Event,
};
use prost::Message;
use tokio::time::Instant;

use super::{
    QueueEvent, QueueOptions, ack,
    acks::{Acks, Author},
    pace::Pace,
    taken::{Lock, TakenRecords},
};

/// For how long prefetched records wait for the application before they go back to the other workers.
const PATIENCE: Duration = Duration::from_secs(3);
/// The bounds of the time between two looks at the locks.
const TICK_INTERVAL_MIN: Duration = Duration::from_millis(5);
const TICK_INTERVAL_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct State {
    options: QueueOptions,
    pace: Pace,
    patience: Duration,
    pub(super) acks: Acks,
    wants_records: bool,
    is_closing: bool,
    call: Call,
    /// Records that the application took from earlier calls. They stay locked if their broker has shut down, and take no
    /// room in the present call.
    carried: TakenRecords,
    shortest_lock: Option<Duration>,
}

/// The state of the present call.
#[derive(Debug, Default)]
struct Call {
    has_started: bool,
    /// An older broker always fills `records_max`.
    takes_limits: bool,
    sent_records_max: Option<usize>,
    is_stop_sent: bool,
    has_stopped: bool,
    /// Records were given back. Until they are ready again, all that arrive follow them, so that none overtakes them.
    is_paused: bool,
    /// Acks of an earlier call are not answered yet. They would fail if this call locked their records first.
    is_resending: bool,
    prefetched: VecDeque<Prefetched>,
    taken: TakenRecords,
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
            pace: Pace::default(),
            patience: PATIENCE,
            acks: Acks::default(),
            wants_records: true,
            is_closing: false,
            call: Call::default(),
            carried: TakenRecords::default(),
            shortest_lock: None,
        }
    }

    pub(super) fn has_started(&self) -> bool {
        self.call.has_started
    }

    /// The application asks for its next event. Results go before records, which may never run out.
    pub(super) fn next_event(&mut self, now: Instant) -> Option<QueueEvent> {
        self.pace.asks(now);
        self.call.is_paused = self.call.is_paused && self.acks.is_returning();
        let result = self.acks.take_result().map(QueueEvent::Acknowledged);
        result.or_else(|| self.take(now).map(QueueEvent::Records))
    }

    fn take(&mut self, now: Instant) -> Option<LockedRecords> {
        let first = self.call.prefetched.front_mut().filter(|_| !self.acks.is_full())?;
        let mut count = first.deliveries.len().min(self.pace.wanted_count());
        if let Some(bytes_max) = self.options.batch_bytes_max {
            let mut size_bytes = 0;
            let fitting = first.deliveries.iter().take(count).take_while(|delivery| {
                size_bytes += delivery.record.as_ref().map_or(0, Message::encoded_len);
                size_bytes <= bytes_max
            });
            count = fitting.count().max(1);
        }
        let mut deliveries = Vec::from_iter(first.deliveries.drain(..count));
        for delivery in &mut deliveries {
            delivery.lock_token = self.call.taken.add(&delivery.lock_token, first.lock, now);
        }
        let topic_partition = first.topic_partition.clone();
        let lock_ms = milliseconds(first.lock.duration);
        self.call.prefetched.pop_front_if(|first| first.deliveries.is_empty());
        self.pace.took(count, now);
        Some(LockedRecords { topic_partition, deliveries, lock_ms })
    }

    /// Takes an ack of the application, and returns its number.
    pub(super) fn acknowledge(&mut self, ack: Ack, now: Instant) -> i64 {
        for taken in [&mut self.call.taken, &mut self.carried] {
            let tokens = ack.lock_tokens.iter();
            match ack.action() {
                AckAction::Renew => {
                    tokens.for_each(|token| taken.extend(token, ack.delay_ms.map(duration), now));
                }
                // The broker refuses it.
                AckAction::Unspecified => {}
                _ => tokens.for_each(|token| taken.remove(token)),
            }
        }
        self.acks.add(Author::Application, ack)
    }

    pub(super) fn stop(&mut self) {
        self.wants_records = false;
    }

    /// Stops, and gives back all records that the application has not taken, also those on their way.
    pub(super) fn close(&mut self) {
        self.stop();
        self.is_closing = true;
        self.give_back();

        // The end of the present call would not release these.
        let carried = std::mem::take(&mut self.carried);
        self.acks.add(Author::Consumer, ack(AckAction::Return, carried.into_tokens()));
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

    pub(super) fn receive(&mut self, event: Event, now: Instant) {
        match event {
            Event::Started(started) => {
                self.call.has_started = true;
                self.call.takes_limits = started.takes_limits;
            }
            Event::Locked(locked) => self.prefetch(locked, now),
            Event::Stopped(_) => self.call.has_stopped = true,
            Event::Acked(result) => {
                self.forget_lost(&result);
                self.acks.answer(result);
                self.call.is_resending = self.call.is_resending && self.acks.is_pending();
            }
        }
    }

    fn prefetch(&mut self, locked: LockedRecords, now: Instant) {
        let LockedRecords { topic_partition, deliveries, lock_ms } = locked;
        let lock = Lock { duration: duration(lock_ms), expires_at: now + duration(lock_ms) };
        self.shortest_lock = Some(lock.duration.min(self.shortest_lock.unwrap_or(Duration::MAX)));
        if !deliveries.is_empty() {
            let deliveries = deliveries.into();
            self.call.prefetched.push_back(Prefetched { topic_partition, deliveries, lock, arrived_at: now });
        }
        if self.is_closing || self.call.is_paused {
            self.give_back();
        }
    }

    /// Locks can be lost in spite of renewals, for example while the process is suspended. Others get those records.
    fn forget_lost(&mut self, result: &AckResult) {
        let lost: HashSet<_> = result.failures.iter().flat_map(|failure| &failure.lock_tokens).collect();
        if lost.is_empty() {
            return;
        }
        for token in &lost {
            self.call.taken.remove(token);
            self.carried.remove(token);
        }
        self.call.prefetched.retain_mut(|prefetched| {
            prefetched.deliveries.retain(|delivery| !lost.contains(&delivery.lock_token));
            !prefetched.deliveries.is_empty()
        });
    }

    /// The limit for a call that is about to be opened.
    pub(super) fn first_limit(&mut self) -> i32 {
        self.call.is_resending = self.acks.is_pending();
        if self.has_carried_over() { 0 } else { 1 }
    }

    /// Whether earlier calls have left locks to renew or acks to send.
    pub(super) fn has_carried_over(&self) -> bool {
        self.carried.count() > 0 || self.acks.is_pending()
    }

    pub(super) fn call_ended(&mut self) {
        self.give_back();
        self.carried.append(std::mem::take(&mut self.call).taken);
        self.acks.call_ended();
    }

    /// How often [`State::tick`] must be called.
    pub(super) fn tick_interval(&self) -> Duration {
        (self.shortest_lock.unwrap_or(Duration::MAX) / 6).clamp(TICK_INTERVAL_MIN, TICK_INTERVAL_MAX)
    }

    /// Gives back the records that have waited too long, and renews the locks that are due.
    pub(super) fn tick(&mut self, now: Instant) {
        // An older broker would send the same records again at once.
        let patience = match self.call.takes_limits {
            true => self.patience,
            false => self.patience.max(self.options.hold_max),
        };
        if self.call.prefetched.front().is_some_and(|first| now.duration_since(first.arrived_at) > patience) {
            if self.pace.is_asking() {
                // The application asks without waiting. If it comes back less often than this, it would never get any.
                self.patience = self.patience.saturating_mul(2);
            }
            self.pace.forget_rate();
            self.call.is_paused = self.call.takes_limits;
            self.give_back();
        }
        let mut due = BTreeMap::<Duration, Vec<Bytes>>::new();
        // A clone of the application's token would look like the application holding it.
        let mut renew = |token: &[u8], lock| due.entry(lock).or_default().push(Bytes::copy_from_slice(token));
        self.call.taken.renew(self.options.hold_max, now, &mut renew);
        if self.call.has_started {
            self.carried.renew(self.options.hold_max, now, &mut renew);
        }
        for Prefetched { deliveries, lock, .. } in &mut self.call.prefetched {
            if lock.renew_if_due(now) {
                deliveries.iter().for_each(|delivery| renew(&delivery.lock_token, lock.duration));
            }
        }
        for (lock, tokens) in due {
            let renewal = Ack { delay_ms: Some(milliseconds(lock)), ..ack(AckAction::Renew, tokens) };
            self.acks.add(Author::Consumer, renewal);
        }
    }

    /// How many records the broker may have locked for the consumer.
    fn limit(&self) -> usize {
        let wanted_count = self.call.taken.count().saturating_add(self.pace.wanted_count());
        let wants_none = self.call.is_paused || self.call.is_resending;
        if wants_none { 0 } else { wanted_count.min(self.options.records_max.max(1) as usize) }
    }

    /// Hands `send` what the present call has not got yet, until it returns false. The stop and the limit go first,
    /// because acks make room for more records.
    pub(super) fn send_due(&mut self, mut send: impl FnMut(Action) -> bool) {
        if !self.wants_records && !self.call.is_stop_sent {
            self.call.is_stop_sent = send(Action::Stop(StreamingPullStop {}));
        }
        let limit = self.limit();
        if self.call.takes_limits && self.call.sent_records_max != Some(limit) {
            let max_outstanding_records = i32::try_from(limit).unwrap_or(i32::MAX);
            if !send(Action::Limit(StreamingPullLimit { max_outstanding_records })) {
                return;
            }
            self.call.sent_records_max = Some(limit);
        }
        self.acks.send(|ack| send(Action::Ack(ack)));
    }
}

fn duration(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

pub(super) fn milliseconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
