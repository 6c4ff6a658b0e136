//! The pulls that wait at a queue, with indexes, so that a turn need not look at those of all idle consumers.

use super::pollers::LabelId;
use mq_model::api::RequestId;
use mq_model::queues::ConsumerId;
use mq_types::{BrokerId, Index, Offset};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

#[derive(Clone, Copy)]
pub(super) struct WaitingPull {
    pub(super) id: RequestId,
    pub(super) consumer: Option<ConsumerId>,
    /// Who its caller is, if it has no consumer.
    pub(super) label: Option<LabelId>,
    pub(super) priority: i32,
    /// Whether its consumer is no subscriber, and asks for each record. A single consumer does not keep it out.
    pub(super) is_of_holder: bool,
    /// Whether its consumer's dispatcher has another member with room.
    pub(super) has_local_rival: bool,
    /// The revision of the prefetch that the pull has come with.
    pub(super) revision: u64,
    pub(super) records_max: u32,
    /// If it has no consumer: how many records it takes, or its caller will come for.
    pub(super) anonymous_credit: u64,
    pub(super) bytes_max: u64,
    pub(super) lock_ms: u32,
    pub(super) keeps_locks: bool,
    /// See [`mq_model::queues::Pull::is_whole_batch`].
    pub(super) is_whole_batch: bool,
    pub(super) broker: Option<BrokerId>,
    pub(super) deadline_ms: u64,
    /// The end of the partition when it arrived.
    pub(super) arrival_end: Offset,
    /// The pull waits for this entry. Otherwise later records would overtake those that were given back before it came.
    pub(super) last_return: Index,
}

/// A pull's place in the order of serving: the highest priority first, then those that take records, and then the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    priority: Reverse<i32>,
    /// Whether the pull has no consumer, and only asks whether there are records. If such pulls came first, each caller that returns
    /// for a record would find it promised to the next, which would in turn come in vain.
    only_asks: bool,
    arrival: u64,
}

impl Rank {
    /// A rank before all pulls of this priority.
    pub(super) fn before(priority: i32) -> Rank {
        Rank { priority: Reverse(priority), only_asks: false, arrival: 0 }
    }

    /// A rank behind all pulls of this priority.
    pub(super) fn behind(priority: i32) -> Rank {
        Rank { priority: Reverse(priority), only_asks: true, arrival: u64::MAX }
    }

    pub(super) fn priority(self) -> i32 {
        self.priority.0
    }

    /// The later ranks of the same priority.
    pub(super) fn later(self) -> RangeInclusive<Rank> {
        Rank { arrival: self.arrival + 1, ..self }..=Rank::behind(self.priority())
    }
}

#[derive(Default)]
pub(super) struct WaitingPulls {
    by_rank: BTreeMap<Rank, WaitingPull>,
    /// By consumer and arrival.
    by_consumer: BTreeMap<(Option<ConsumerId>, u64), Rank>,
    by_deadline: BTreeSet<(u64, Rank)>,
    of_holders: BTreeSet<Rank>,
    /// How many pulls have each priority. No count is 0.
    counts: BTreeMap<i32, u64>,
    anonymous_credit: u64,
    last_arrival: u64,
}

impl WaitingPulls {
    pub(super) fn len(&self) -> usize {
        self.by_rank.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_rank.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &WaitingPull> {
        self.by_rank.values()
    }

    pub(super) fn get(&self, rank: Rank) -> &WaitingPull {
        &self.by_rank[&rank]
    }

    pub(super) fn add(&mut self, pull: WaitingPull) {
        self.last_arrival += 1;
        let only_asks = pull.consumer.is_none() && pull.records_max == 0;
        let rank = Rank { priority: Reverse(pull.priority), only_asks, arrival: self.last_arrival };
        self.by_consumer.insert((pull.consumer, rank.arrival), rank);
        self.by_deadline.insert((pull.deadline_ms, rank));
        self.of_holders.extend(pull.is_of_holder.then_some(rank));
        *self.counts.entry(pull.priority).or_default() += 1;
        self.anonymous_credit += pull.anonymous_credit;
        self.by_rank.insert(rank, pull);
    }

    pub(super) fn remove(&mut self, rank: Rank) -> WaitingPull {
        let pull = self.by_rank.remove(&rank).expect("a rank is that of a waiting pull");
        self.by_consumer.remove(&(pull.consumer, rank.arrival));
        self.by_deadline.remove(&(pull.deadline_ms, rank));
        self.of_holders.remove(&rank);
        let count = self.counts.get_mut(&pull.priority).expect("each pull is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&pull.priority);
        }
        self.anonymous_credit -= pull.anonymous_credit;
        pull
    }

    /// The oldest pull of this consumer, or of none.
    pub(super) fn oldest_of(&self, consumer: Option<ConsumerId>) -> Option<Rank> {
        let (&(owner, _), &rank) = self.by_consumer.range((consumer, 0)..).next()?;
        (owner == consumer).then_some(rank)
    }

    /// The next pull of the same priority.
    pub(super) fn next_after(&self, rank: Rank) -> Option<Rank> {
        self.by_rank.range(rank.later()).next().map(|(next, _)| *next)
    }

    /// The pulls whose deadlines have come.
    pub(super) fn overdue(&self, now_ms: u64) -> BTreeSet<Rank> {
        self.by_deadline.iter().map_while(|&(at_ms, rank)| (at_ms <= now_ms).then_some(rank)).collect()
    }

    pub(super) fn next_deadline_ms(&self) -> Option<u64> {
        self.by_deadline.first().map(|(at_ms, _)| *at_ms)
    }

    /// The pulls that may get records while this is the queue's single consumer.
    pub(super) fn beside_single(&self, active: ConsumerId) -> impl Iterator<Item = Rank> {
        self.of_holders.iter().copied().chain(self.oldest_of(Some(active)))
    }

    /// The priority of the first pull from this rank on.
    pub(super) fn priority_from(&self, rank: Rank) -> Option<i32> {
        self.by_rank.range(rank..).next().map(|(next, _)| next.priority())
    }

    /// How many pulls have this priority.
    pub(super) fn count_of(&self, priority: i32) -> u64 {
        self.counts.get(&priority).copied().unwrap_or(0)
    }

    /// The credit of the pulls without a consumer.
    pub(super) fn anonymous_credit(&self) -> u64 {
        self.anonymous_credit
    }
}
