//! What the judge knows of one queue: what may have happened to each job, and what certainly has.

use super::QueueJudge;
use super::consumers::Greedy;
use super::deaths::Rejection;
use super::losses::AnsweredPull;
use super::sessions::SessionHistory;
use crate::job::{QueueOptions, SHARED_KEYS_COUNT};
use crate::time::US_PER_MS_MIN;
use mq_model::Now;
use mq_model::queues::{Cause, ConsumerId, LEASE_MS, Operation, Session, Token, Verdict};
use std::collections::BTreeMap;

/// For how long a consumer certainly keeps its lease after a pull, in microseconds.
pub(super) const LEASE_US_MIN: u64 = LEASE_MS * US_PER_MS_MIN;
/// All that a job can die of.
pub(super) const CAUSES: [Cause; 4] = [Cause::Rejected, Cause::Exhausted, Cause::Expired, Cause::Overflow];

/// When an engine has replied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) at_us: u64,
    pub(super) now: Now,
    /// `None`: the leadership has changed in that turn.
    pub(super) term: Option<u64>,
}

impl Moment {
    /// Whether a leader must know of this moment when it answers a request that has arrived at `arrival_us`. A deposed
    /// one need not know what has happened since.
    pub(super) fn is_before(&self, arrival_us: u64, term: Option<u64>) -> bool {
        self.at_us < arrival_us || self.term.zip(term).is_some_and(|(own, other)| own <= other)
    }
}

/// A leader was told of dead letters that were discarded elsewhere.
#[derive(Debug)]
pub(super) struct DiscardReport {
    pub(super) arrived_at_us: u64,
    pub(super) answered: Moment,
    pub(super) count: u64,
}

/// One delivery.
#[derive(Debug)]
pub(super) struct Grant {
    pub(super) consumer: Option<ConsumerId>,
    pub(super) session: Option<Session>,
    /// The number of its consumer's pull.
    pub(super) sequence: u64,
    pub(super) pulled_at_us: u64,
    pub(super) at_us: u64,
    pub(super) lock_ms: u64,
    /// Until when its session certainly lasts without an interruption.
    pub(super) leased_until_us: u64,
    /// Whether its session's lock is certainly in the log.
    pub(super) is_committed: bool,
    /// By when its leader had ended the lock for an operator, or because a resumed session did not name it.
    pub(super) revoked_at_us: Option<u64>,
    /// Whether an ack has arrived that releases or rejects the job.
    pub(super) has_failed: bool,
    /// How many acks with its token have arrived, without those that renew.
    pub(super) acks_count: u32,
    /// The other deliveries of its reply.
    pub(super) delivered_with: Vec<Token>,
}

/// A lock that a leader has given or renewed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lock {
    pub(super) token: Token,
    pub(super) term: u64,
    pub(super) from_us: u64,
    /// By that leader's monotonic clock.
    pub(super) until_ms: u64,
}

/// One job in one queue.
#[derive(Debug, Default)]
pub(super) struct Fate {
    pub(super) grants: BTreeMap<Token, Grant>,
    pub(super) lock: Option<Lock>,
    /// How many acks that accept the job have arrived and were not called lost.
    pub(super) accepts_count: u32,
    /// How many releases have certainly counted towards the delivery limit.
    pub(super) releases_count: u32,
    is_cancel_asked: bool,
    is_redrive_asked: bool,
    is_reject_asked: bool,
    /// When an operator may last have released its lock.
    unlocked_at_us: u64,
    /// Whether it has had its last attempt.
    pub(super) may_be_exhausted: bool,
    pub(super) settled: Option<Moment>,
    pub(super) rejected: Option<Moment>,
    /// The most attempts that have certainly failed, and since when.
    pub(super) attempts: Option<(u32, Moment)>,
    /// Until when a worker has put it off.
    pub(super) put_off: Option<(i64, Moment)>,
    /// Of the deliveries that have reached a worker: the oldest, and the newest that was not called redelivered.
    pub(super) oldest_received: Option<Token>,
    pub(super) called_first: Option<Token>,
}

#[derive(Debug)]
pub(super) struct Account {
    pub(super) options: QueueOptions,
    pub(super) fates: BTreeMap<u64, Fate>,
    /// The offsets that an operator's requests for all records may have reached.
    pub(super) purged_below: u64,
    dead_purged_below: u64,
    redriven_below: u64,
    /// When an operator may last have released all locks.
    unlocked_at_us: u64,
    pub(super) sessions: BTreeMap<u64, SessionHistory>,
    /// When the latest isolation of each consumer began.
    pub(super) isolated_since_ms: BTreeMap<ConsumerId, u64>,
    /// For each key, the delivery with the highest offset.
    pub(super) furthest: BTreeMap<u16, Token>,
    pub(super) greedy: BTreeMap<ConsumerId, Greedy>,
    /// The newest delivery, if it has gone to a consumer.
    pub(super) last_delivery: Option<(ConsumerId, Token)>,
    /// The jobs that were given back and not delivered since.
    pub(super) returned: BTreeMap<u64, Moment>,
    /// The job that each consumer has last given back, and the sequence of its last pull by then.
    pub(super) given_back: BTreeMap<ConsumerId, (Token, u64)>,
    pub(super) answered_pulls: BTreeMap<ConsumerId, AnsweredPull>,
    /// When a job was last delivered again.
    pub(super) redelivered_at_us: u64,
    /// The rejections that certainly were deaths, in the order of their answers.
    pub(super) rejections: Vec<Rejection>,
    pub(super) reported_discards: Vec<DiscardReport>,
}

impl Account {
    pub(super) fn new(options: QueueOptions) -> Account {
        let (fates, furthest, greedy, returned) = Default::default();
        Account {
            options,
            fates,
            purged_below: 0,
            dead_purged_below: 0,
            redriven_below: 0,
            unlocked_at_us: 0,
            sessions: BTreeMap::new(),
            isolated_since_ms: BTreeMap::new(),
            furthest,
            greedy,
            last_delivery: None,
            returned,
            given_back: BTreeMap::new(),
            answered_pulls: BTreeMap::new(),
            redelivered_at_us: 0,
            rejections: Vec::new(),
            reported_discards: Vec::new(),
        }
    }

    pub(super) fn fate(&mut self, offset: u64) -> &mut Fate {
        self.fates.entry(offset).or_default()
    }

    pub(super) fn arrived(&mut self, operation: &Operation) {
        match operation {
            Operation::Settle(which) => {
                which.offsets.iter().for_each(|at| self.fate(*at).is_cancel_asked = true);
            }
            Operation::Redrive(which) => {
                which.offsets.iter().for_each(|at| self.fate(*at).is_redrive_asked = true);
            }
            Operation::Acknowledge(acks) => {
                for (token, verdict) in
                    acks.acks.iter().flat_map(|ack| ack.tokens.iter().map(|it| (it, ack.verdict())))
                {
                    let fate = self.fate(token.offset);
                    fate.accepts_count += u32::from(verdict == Verdict::Accept);
                    fate.is_reject_asked |= verdict == Verdict::Reject;
                    if let Some(grant) = fate.grants.get_mut(token) {
                        grant.acks_count += u32::from(verdict != Verdict::Renew);
                        grant.has_failed |= matches!(verdict, Verdict::Release | Verdict::Reject);
                    }
                }
            }
            _ => {}
        }
    }

    /// An operator's request to release locks waits at a replica.
    pub(super) fn may_unlock(&mut self, offsets: &[u64], now_us: u64) {
        if offsets.is_empty() {
            self.unlocked_at_us = now_us;
        }
        for offset in offsets {
            self.fate(*offset).unlocked_at_us = now_us;
        }
    }

    /// Whether an operator may have released a job's lock since this time.
    pub(super) fn may_be_unlocked(&self, offset: u64, since_us: u64) -> bool {
        self.unlocked_at_us.max(self.fates[&offset].unlocked_at_us) >= since_us
    }

    /// A request waits at a replica whose committed records end here.
    pub(super) fn may_reach(&mut self, operation: &Operation, end: u64) {
        let below = match operation {
            Operation::Purge(false) => &mut self.purged_below,
            Operation::Purge(true) => &mut self.dead_purged_below,
            Operation::Redrive(which) if which.offsets.is_empty() => &mut self.redriven_below,
            _ => return,
        };
        *below = end.max(*below);
    }
}

impl QueueJudge {
    fn any(&self, queue: usize, offset: u64, holds: impl Fn(&Fate) -> bool) -> bool {
        self.accounts[queue].fates.get(&offset).is_some_and(holds)
    }

    pub(super) fn may_have_died_of(&self, cause: Cause, queue: usize, offset: u64) -> bool {
        match cause {
            Cause::Rejected => self.any(queue, offset, |fate| fate.is_reject_asked),
            Cause::Exhausted => self.any(queue, offset, |fate| fate.may_be_exhausted),
            Cause::Expired => {
                let has_queue_ttl = queue == 1 && self.ttl_from.is_some_and(|from| from <= offset);
                has_queue_ttl || self.jobs.get(&offset).is_none_or(|(job, _)| job.ttl_ms.is_some())
            }
            Cause::Overflow => self.accounts[queue].options.drops_head(),
        }
    }

    pub(super) fn may_have_died(&self, queue: usize, offset: u64) -> bool {
        CAUSES.into_iter().any(|cause| self.may_have_died_of(cause, queue, offset))
    }

    pub(super) fn may_be_redriven(&self, queue: usize, offset: u64) -> bool {
        let is_asked =
            offset < self.accounts[queue].redriven_below || self.any(queue, offset, |it| it.is_redrive_asked);
        is_asked && self.may_have_died(queue, offset)
    }

    pub(super) fn may_be_compacted(&self, offset: u64) -> bool {
        self.is_compacted && self.jobs.get(&offset).is_none_or(|(job, _)| job.key < Some(SHARED_KEYS_COUNT))
    }

    /// Whether an operator or compaction may have taken a job that was alive.
    pub(super) fn may_be_withdrawn(&self, queue: usize, offset: u64) -> bool {
        offset < self.accounts[queue].purged_below
            || self.any(queue, offset, |fate| fate.is_cancel_asked)
            || self.may_be_compacted(offset)
    }

    /// Whether a job that is settled must have died first.
    pub(super) fn ends_only_by_death(&self, queue: usize, offset: u64) -> bool {
        !self.any(queue, offset, |fate| fate.accepts_count > 0) && !self.may_be_withdrawn(queue, offset)
    }

    /// Whether something other than an ack may have settled a job.
    pub(super) fn may_be_removed(&self, queue: usize, offset: u64) -> bool {
        let account = &self.accounts[queue];
        let loses_dead = offset < account.dead_purged_below || !account.options.keeps_dead_letters;
        self.may_be_withdrawn(queue, offset) || (loses_dead && self.may_have_died(queue, offset))
    }

    pub(super) fn may_be_settled(&self, queue: usize, offset: u64) -> bool {
        self.any(queue, offset, |fate| fate.accepts_count > 0) || self.may_be_removed(queue, offset)
    }

    /// Whether only one accept can have settled a job, and the leader cannot confirm that one yet.
    pub(super) fn awaits_only_accept(&self, queue: usize, offset: u64) -> bool {
        self.waiting_accepts.contains(&(queue, offset))
            && self.any(queue, offset, |fate| fate.accepts_count == 1)
            && !self.may_be_removed(queue, offset)
    }

    /// The lock that a job certainly has at this moment, if no more than so many acks for it have arrived.
    pub(super) fn valid_lock(
        &self,
        queue: usize,
        offset: u64,
        acks_max: u32,
        moment: Moment,
    ) -> Option<Lock> {
        let account = &self.accounts[queue];
        let fate = account.fates.get(&offset)?;
        let lock =
            fate.lock.filter(|it| Some(it.term) == moment.term && moment.now.monotonic_ms < it.until_ms)?;
        let grant = fate.grants.get(&lock.token)?;
        let Grant { consumer, pulled_at_us, acks_count, .. } = *grant;
        let may_be_dismissed = consumer.is_some_and(|consumer| {
            if grant.session.is_some() {
                return !account.is_kept_by_session(lock.token, grant, moment.at_us);
            }
            self.upset_at_us.get(&consumer).max(self.down_at_us.get(&consumer.broker)) >= Some(&pulled_at_us)
                || moment.at_us >= pulled_at_us + LEASE_US_MIN
        });
        let has_ended = acks_count > acks_max
            || may_be_dismissed
            || self.abandoned_at_us >= lock.from_us
            || account.may_be_unlocked(offset, lock.from_us);
        (!has_ended && !self.may_be_removed(queue, offset)).then_some(lock)
    }
}
