//! Judges for how long ready jobs wait while a worker has room: at their leader, and at the worker's broker.

use super::account::Moment;
use super::{Asked, Pending, QueueJudge};
use crate::job::{HIGHEST_WORKER_PRIORITY, Job};
use crate::sometimes;
use mq_model::queues::{ConsumerId, Item, Operation, Presence, Pull, Pulled};

/// The manual's bound on isolation, in ms. The engine's constants are among what is judged.
const WAIT_MS_MAX: u64 = 2_000;
/// For how long a consumer is not isolated again, in ms.
const REST_MS_MIN: u64 = 30_000;
/// A pull that has waited for less time may just have lost its jobs to other pulls, in ms.
const PULL_WAIT_MS_MIN: u32 = 500;

impl QueueJudge {
    /// A broker keeps jobs from its worker, or pulls none, because of a suspect.
    pub(super) fn check_withheld(&mut self, queue: usize, consumer: ConsumerId, now_ms: u64) {
        sometimes!("a broker isolated a suspect");
        let since_ms = self.accounts[queue].isolated_since_ms.entry(consumer).or_insert(now_ms);
        if now_ms >= *since_ms + REST_MS_MIN {
            *since_ms = now_ms;
        }

        let isolated_ms = now_ms - *since_ms;
        if isolated_ms > WAIT_MS_MAX {
            let what = format!(
                "Q21: jobs are withheld from {consumer:?} {isolated_ms} ms after its isolation began"
            );
            self.violation.get_or_insert(what);
        }
    }

    /// Notes that the waiting pulls of some consumers may be answered without a look at the queue.
    pub(super) fn note_cut_short(&mut self, is_affected: impl Fn(&Presence) -> bool) {
        for pending in self.pending.values_mut() {
            if let Asked::Queue(_, Operation::Pull(pull)) = &pending.asked {
                pending.may_be_cut_short |= pull.presence.as_ref().is_some_and(&is_affected);
            }
        }
    }

    /// Notes a pull that has waited in vain, although no other consumer has precedence.
    pub(super) fn note_empty_pull(
        &mut self,
        queue: usize,
        (pull, pulled): (&Pull, &Pulled),
        pending: &Pending,
        moment: Moment,
    ) {
        let options = self.accounts[queue].options;
        let priority = pull.presence.as_ref().map_or(0, |presence| presence.priority);
        let may_take_any = pull.records_max > 0
            && !options.has_single_consumer
            && (!self.has_ranked_workers || priority == HIGHEST_WORKER_PRIORITY);
        let has_waited = pull.wait_ms >= PULL_WAIT_MS_MIN
            && moment.now.monotonic_ms >= pending.now.monotonic_ms + u64::from(pull.wait_ms);
        let is_empty = pulled.deliveries.is_empty() && !pulled.is_inconclusive && !pulled.is_unknown;

        // A worker waits while others take the jobs that it has held last (Q28).
        let may_be_passed_over =
            pull.presence.is_some() && self.accounts[queue].redelivered_at_us >= pending.at_us;

        let is_in_vain =
            may_take_any && has_waited && is_empty && !pending.may_be_cut_short && !may_be_passed_over;
        if let Some(tenure) = self.tenure_mut(moment).filter(|_| is_in_vain) {
            tenure.found_empty_at_ms[queue] = tenure.served_ms;
        }
    }

    /// Whether all jobs that a job waits for because of its key have certainly ended.
    fn is_turn_of(&self, queue: usize, job: &Job, offset: u64) -> bool {
        if !self.accounts[queue].options.has_key_order {
            return true;
        }
        let Some(key) = job.key else { return true };

        // A job whose producer got no answer may be there, and have any key. Ids begin at 1.
        let are_earlier_known = self.offsets_by_id.range(..=job.id).count() == usize::from(job.id);
        let is_settled = |earlier: &u64| {
            self.accounts[queue].fates.get(earlier).is_some_and(|fate| fate.settled.is_some())
        };
        are_earlier_known
            && self.keys_and_offsets.range((key, 0)..(key, offset)).all(|(_, earlier)| is_settled(earlier))
    }

    /// Checks a job that a peek lists as ready or parked.
    pub(super) fn check_wait(&mut self, queue: usize, item: &Item, moment: Moment) -> Result<(), String> {
        let offset = item.offset;
        let Some((job, _)) = self.jobs.get(&offset) else { return Ok(()) };
        let due_ms = job.due_ms.max(item.due_ms);
        let is_due = due_ms.is_none_or(|due_ms| !self.has_wrong_clocks && due_ms <= moment.now.wall_ms);
        if !is_due || !self.is_turn_of(queue, job, offset) {
            return Ok(());
        }

        let first_grant = self.accounts[queue].fates.get(&offset).and_then(|fate| fate.grants.keys().next());
        // Between two peeks, these jobs may have been dead, or claimed with the lock of an earlier leader.
        let may_have_left = self.may_be_redriven(queue, offset)
            || first_grant.is_some_and(|token| Some(token.term) != moment.term);
        let Some(tenure) = self.tenure_mut(moment).filter(|_| !may_have_left) else { return Ok(()) };

        let since_ms = *tenure.ready_since_ms.entry((queue, offset)).or_insert(tenure.served_ms);
        match tenure.found_empty_at_ms[queue].saturating_sub(since_ms) {
            ..=WAIT_MS_MAX => Ok(()),
            ready_ms => {
                Err(format!("Q21: a worker got nothing when {item:?} had been ready for {ready_ms} ms"))
            }
        }
    }
}
