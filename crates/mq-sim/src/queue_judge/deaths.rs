//! Judges how jobs die: when they expire, how discards are counted, and the order of dead letters.

use super::QueueJudge;
use super::account::{CAUSES, DiscardReport, Moment};
use crate::job::QUEUES;
use crate::sometimes;
use mq_model::queues::{Cause, Death, Delivery, DiscardCause, Item, Summary, Token};

/// How many further attempts shared failures earn. A job that has failed behind an older one gets one more.
const FURTHER_ATTEMPTS_COUNT: u32 = 4;

/// A rejection by the holder of a valid lock.
#[derive(Debug)]
pub(super) struct Rejection {
    offset: u64,
    /// The term, and when a leader had last given up its locks. No order is promised between two leaders.
    leader: (u64, u64),
}

/// Found by name, because the engine's own conversion is among what is judged.
fn counted_as(cause: Cause) -> DiscardCause {
    DiscardCause::ALL.into_iter().find(|it| it.name() == cause.name()).expect("every death can be a discard")
}

impl QueueJudge {
    /// Credit may spare a job that has expired, but only before its first delivery.
    pub(super) fn check_expiry(
        &self,
        queue: usize,
        delivery: &Delivery,
        moment: Moment,
    ) -> Result<(), String> {
        let offset = delivery.token.offset;
        let was_delivered = delivery.token.attempts > 0 || delivery.returns_count > 0;
        let must_expire = was_delivered && self.are_clocks_believed && !self.may_be_redriven(queue, offset);
        let Some(expires_at_ms) = self.expires_at_ms.get(&offset).filter(|_| must_expire) else {
            return Ok(());
        };
        if delivery.location != offset {
            sometimes!("a job with a time to live came again from its copy");
        }
        match moment.now.wall_ms - expires_at_ms {
            ..=0 => Ok(()),
            late_ms => Err(format!("Q13: {delivery:?} comes {late_ms} ms after its time to live")),
        }
    }

    /// Checks that a dead letter has not died of another job's failure, or of a later time to live.
    pub(super) fn check_cause(&self, queue: usize, item: &Item) -> Result<(), String> {
        match item.death.as_ref().map(Death::cause) {
            Some(Cause::Exhausted) if !self.may_have_reached_limit(queue, item.offset) => {
                Err(format!("Q19: {item:?} has used up neither its own failures nor its further attempts"))
            }
            Some(Cause::Expired) if !self.may_have_died_of(Cause::Expired, queue, item.offset) => {
                Err(format!("Q20: {item:?} had no time to live when it was stored"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a job is treated as a suspect only at its limit, and only a few times.
    pub(super) fn check_suspicion(&self, queue: usize, delivery: &Delivery) -> Result<(), String> {
        let is_last_attempt = delivery.token.attempts + 1 >= self.accounts[queue].options.attempts_max;
        if !is_last_attempt && (delivery.is_isolated || delivery.further_attempt > 0) {
            return Err(format!("Q25: {delivery:?} is isolated before its last attempt"));
        }
        if delivery.further_attempt > FURTHER_ATTEMPTS_COUNT + 1 {
            return Err(format!("Q25: {delivery:?} has too many further attempts"));
        }
        Ok(())
    }

    /// Whether the job has had all further attempts, or enough deliveries that were released or may have been the only one
    /// of their reply that was left.
    fn may_have_reached_limit(&self, queue: usize, offset: u64) -> bool {
        let account = &self.accounts[queue];
        let may_have_ended = |other: &Token| {
            let grant = account.fates.get(&other.offset).and_then(|fate| fate.grants.get(other));
            // A session may be resumed with any of its jobs.
            grant.is_none_or(|grant| {
                grant.acks_count > 0
                    || grant.session.is_some()
                    || account.may_be_unlocked(other.offset, grant.at_us)
            }) || self.may_be_withdrawn(queue, other.offset)
        };
        let grants = account.fates.get(&offset).into_iter().flat_map(|fate| fate.grants.values());
        let counted = grants
            .clone()
            .filter(|grant| grant.has_failed || grant.delivered_with.iter().all(may_have_ended));
        let attempts_max = account.options.attempts_max;
        counted.count() >= attempts_max as usize
            || grants.count() >= (attempts_max + FURTHER_ATTEMPTS_COUNT) as usize
    }

    /// Compares a leader's totals with the jobs that were produced to it and are gone without an ack.
    pub(super) fn check_discards(&self, summary: &Summary, moment: Moment) -> Result<(), String> {
        let Some(queue) = self.ids.iter().position(|id| *id == Some(summary.queue)) else { return Ok(()) };
        let Summary { totals, oldest_offset, .. } = summary;
        let wrong = |what: String| Err(format!("Q14: queue {:?} {what}, but has {totals:?}", QUEUES[queue]));
        let reports = self.accounts[queue].reported_discards.iter();
        // A summary follows the replies of its turn, but may have been made before them.
        let own = reports.filter(|DiscardReport { arrived_at_us, answered, .. }| {
            let is_same_leader = answered.term.is_some() && answered.term == moment.term;
            is_same_leader && *arrived_at_us > self.abandoned_at_us && answered.at_us < moment.at_us
        });
        let reported: u64 = own.map(|report| report.count).sum();
        let counted = totals.discarded_for(DiscardCause::NoRoute);
        if counted < reported {
            return wrong(format!("was told of {reported} dead letters without a route"));
        }
        if self.accounts[queue].options.keeps_dead_letters {
            return if totals.discarded > counted {
                wrong("keeps its dead letters".to_owned())
            } else {
                Ok(())
            };
        }
        let Some(term) = moment.term else { return Ok(()) };
        let produced = self.produced_at_us.range(..*oldest_offset).rev().map(|(offset, _)| *offset);
        let own = produced.take_while(|offset| self.is_produced_to(term, *offset));
        let discarded = Vec::from_iter(own.filter(|offset| self.ends_only_by_death(queue, *offset)));
        if discarded.is_empty() {
            return Ok(());
        }
        sometimes!("a leader counted the jobs that it had discarded");
        // A job may have had several causes, so each set of causes must account for the jobs that had no other.
        for set in 1..1_u32 << CAUSES.len() {
            let (causes, others): (Vec<Cause>, Vec<Cause>) =
                CAUSES.into_iter().partition(|cause| set & (1 << *cause as u32) != 0);
            let had_no_other =
                |offset: &u64| !others.iter().any(|cause| self.may_have_died_of(*cause, queue, *offset));
            let offsets = Vec::from_iter(discarded.iter().copied().filter(had_no_other));
            let counted: u64 = causes.iter().map(|cause| totals.discarded_for(counted_as(*cause))).sum();
            if counted < offsets.len() as u64 {
                return wrong(format!("has discarded {offsets:?} as {causes:?}"));
            }
        }
        Ok(())
    }

    /// Notes a rejection, unless the leader's clock was set back: times of death then follow the clock.
    pub(super) fn note_rejection(&mut self, queue: usize, offset: u64, moment: Moment) {
        let is_steady = |term: &u64| self.wall_ms_by_term.get(term).is_some_and(Option::is_some);
        if let Some(term) = moment.term.filter(is_steady) {
            let leader = (term, self.abandoned_at_us);
            self.accounts[queue].rejections.push(Rejection { offset, leader });
        }
    }

    /// Brokers pass dead letters on by the time of their death, and then by offset.
    pub(super) fn check_order_of_deaths(&self, queue: usize, items: &[Item]) -> Result<(), String> {
        let account = &self.accounts[queue];
        let listed = Vec::from_iter(account.rejections.iter().filter_map(|&Rejection { offset, leader }| {
            let item = &items[items.binary_search_by_key(&offset, |item| item.offset).ok()?];
            let has_died_once =
                account.fates[&offset].grants.len() == 1 && !self.may_be_redriven(queue, offset);
            let death =
                item.death.as_ref().filter(|death| death.cause() == Cause::Rejected && has_died_once)?;
            Some((leader, (death.at_ms, offset)))
        }));
        for pair in listed.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            let (earlier, later) = (pair[0].1, pair[1].1);
            if later.1 < earlier.1 {
                sometimes!("a job was rejected after a later one");
            }
            if later < earlier {
                return Err(format!(
                    "Q15: death and offset {later:?} come before {earlier:?}, which was rejected first"
                ));
            }
        }
        Ok(())
    }
}
