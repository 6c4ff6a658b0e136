//! The event queue of a run. Events are ordered by virtual time; events of the same time keep the order in which they
//! were scheduled.

use crate::client_api::{ClientRequest, ClientResponse};
use crate::fault_kind::FaultKind;
use crate::faults::FaultId;
use crate::peers::SentFrame;
use mq_engine::LogReadId;
use mq_types::{Index, QuorumId, ReplicaId};
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// The index of a broker, from 0. Its `BrokerId` is one higher.
pub(crate) type BrokerIndex = usize;

/// The number of a broker's process. Events for an earlier process than the current one are dropped.
pub(crate) type Incarnation = u64;

/// Identifies a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// Something that happens at one moment of virtual time.
#[derive(Debug)]
pub(crate) enum Event {
    /// A broker starts a process on its disk.
    ProcessStart { broker: BrokerIndex, incarnation: Incarnation },
    /// A broker's timer ticks.
    Tick { broker: BrokerIndex, incarnation: Incarnation },
    /// All brokers ping each other, and judge their condition.
    Look,
    /// A shard gives all waiting inputs to its engine.
    Turn { broker: BrokerIndex, incarnation: Incarnation, shard: usize },
    /// A shard's thread, held up in the middle of a turn, runs again.
    ResumeTurn { broker: BrokerIndex, incarnation: Incarnation, shard: usize },
    /// The disk has completed a shard's round.
    RoundDone { broker: BrokerIndex, incarnation: Incarnation, shard: usize },
    /// The disk has the entries that an engine reads for a peer.
    PeerLogRead { broker: BrokerIndex, incarnation: Incarnation, shard: usize, log_read: Box<LogRead> },
    /// The disk has the records that a queue scans.
    Scan { broker: BrokerIndex, incarnation: Incarnation, shard: usize, scan: Box<mq_queues::Scan> },
    /// A broker deletes the files that wait to be deleted.
    DeleteFiles { broker: BrokerIndex, incarnation: Incarnation },
    /// A broker's passes of healing, and its scrubs of whole logs, go on.
    HealingStep { broker: BrokerIndex, incarnation: Incarnation },
    /// A frame of a peer arrives. It was sent while process `incarnation` was running.
    PeerFrame { broker: BrokerIndex, incarnation: Incarnation, frame: Box<SentFrame> },
    /// A broker learns that messages to another broker were lost.
    Unreachable { broker: BrokerIndex, incarnation: Incarnation, to: BrokerIndex },
    /// A broker comes to believe that another one is down.
    PeerDown { broker: BrokerIndex, peer: BrokerIndex },
    /// A client's request arrives at a broker.
    ClientRequest { broker: BrokerIndex, call: CallId, request: Box<ClientRequest> },
    /// The disk has the records that a client fetches.
    ClientLogRead { broker: BrokerIndex, incarnation: Incarnation, read: Box<crate::fetch::PendingRead> },
    /// A response arrives at the client.
    ClientResponse { call: CallId, response: Box<ClientResponse> },
    /// A client stops waiting for a response.
    ClientTimeout { call: CallId },
    /// A producer sends a batch if its window allows.
    ProducerTurn { number: usize },
    /// A consumer fetches from its next partition.
    ConsumerTurn { number: usize },
    /// The members of groups and their operator act.
    GroupsTurn,
    /// The transactional producers act.
    TransactionsTurn,
    /// The users of queues act.
    JobsTurn,
    /// The brokers' own publishers act.
    PublishersTurn,
    /// The users of filters, recalls and half messages act.
    DecisionsTurn,
    /// The owner of the recurring schedules acts.
    SchedulesTurn,
    /// The users of named jobs act.
    NamedJobsTurn,
    /// The operator of the archive acts.
    ArchiveTurn,
    /// An operation of this process arrives at the store.
    StoreCall { broker: BrokerIndex, incarnation: Incarnation, call: Box<crate::archive::StoreCall> },
    /// A request of this process's keeper arrives at a leader, if there is one.
    LeaderCall { broker: BrokerIndex, incarnation: Incarnation, call: Box<crate::archive::LeaderCall> },
    /// A task of a process gets what it waits for.
    Wake { broker: BrokerIndex, incarnation: Incarnation, wake: Box<crate::archive::Wake> },
    /// The administrator refreshes the clients' metadata and may change topics.
    AdminTurn,
    /// A fault of this kind begins.
    FaultBegins { kind: FaultKind },
    /// A fault ends.
    FaultEnds { fault: FaultId },
}

/// A read of log entries that an engine needs for a peer.
#[derive(Debug)]
pub(crate) struct LogRead {
    pub(crate) quorum: QuorumId,
    pub(crate) replica: ReplicaId,
    pub(crate) read: LogReadId,
    pub(crate) from: Index,
    pub(crate) until: Index,
    pub(crate) size_bytes_max: usize,
}

#[derive(Debug)]
struct Scheduled {
    time_us: u64,
    sequence: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Scheduled) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Scheduled) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    /// Reversed, because the heap returns its greatest element first.
    fn cmp(&self, other: &Scheduled) -> Ordering {
        (other.time_us, other.sequence).cmp(&(self.time_us, self.sequence))
    }
}

/// More events than this in one virtual second are a livelock: the run would never reach its next deadline.
const EVENTS_PER_SECOND_MAX_COUNT: u64 = 500_000;
const SECOND_US: u64 = 1_000_000;

/// The queue, and the virtual clock that it drives.
#[derive(Debug, Default)]
pub(crate) struct EventQueue {
    now_us: u64,
    sequence: u64,
    events: BinaryHeap<Scheduled>,
    /// How many events were taken in the current virtual second.
    taken_count: u64,
}

impl EventQueue {
    /// The virtual time, in microseconds since the run began.
    pub(crate) fn now_us(&self) -> u64 {
        self.now_us
    }

    /// Schedules an event after a delay, in microseconds.
    pub(crate) fn schedule_after(&mut self, delay_us: u64, event: Event) {
        self.schedule_at(self.now_us + delay_us, event);
    }

    /// Schedules an event at a time that must not have passed.
    pub(crate) fn schedule_at(&mut self, time_us: u64, event: Event) {
        assert!(
            time_us >= self.now_us,
            "cannot schedule {event:?} for {time_us} us: it is {} us already",
            self.now_us
        );
        self.sequence += 1;
        self.events.push(Scheduled { time_us, sequence: self.sequence, event });
    }

    /// Takes the next event and moves the clock to its time. If that is later than `until_us`, the clock stops there
    /// instead.
    pub(crate) fn next(&mut self, until_us: u64) -> Option<Event> {
        if self.events.peek().is_none_or(|next| next.time_us > until_us) {
            self.advance(self.now_us.max(until_us));
            return None;
        }
        let next = self.events.pop()?;
        self.advance(next.time_us);
        self.taken_count += 1;
        Some(next.event)
    }

    fn advance(&mut self, time_us: u64) {
        if time_us / SECOND_US != self.now_us / SECOND_US {
            self.taken_count = 0;
        }
        self.now_us = time_us;
    }

    /// Fails if events cause each other so fast that virtual time all but stands still. `event` was taken last.
    pub(crate) fn check_progress(&self, event: &Event) -> Result<(), String> {
        if self.taken_count <= EVENTS_PER_SECOND_MAX_COUNT {
            return Ok(());
        }
        let second = self.now_us / SECOND_US;
        Err(format!(
            "livelock: second {second} has over {EVENTS_PER_SECOND_MAX_COUNT} events, such as {event:?}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_too_many_events_within_one_second_are_a_livelock() {
        for (delay_us, is_livelock) in [(0, true), (3, false)] {
            let mut queue = EventQueue::default();
            let outcome = (0..=EVENTS_PER_SECOND_MAX_COUNT).try_for_each(|_| {
                queue.schedule_after(delay_us, Event::Look);
                let event = queue.next(u64::MAX).expect("it was scheduled");
                queue.check_progress(&event)
            });
            assert_eq!(outcome.is_err(), is_livelock);
        }
    }
}
