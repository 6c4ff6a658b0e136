//! Judges who gets a job, and when: credit, priorities of consumers, single consumers, and jobs that were given back.

use super::account::{LEASE_US_MIN, Moment};
use super::{Pending, QueueJudge};
use crate::job::{GREEDY_CREDIT, Job};
use crate::sometimes;
use mq_model::queues::{Acknowledge, Cause, ConsumerId, Item, Pull, Pulled, Role, Token, Verdict};

/// A consumer whose leader knows that it has credit for all jobs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Greedy {
    priority: i32,
    term: u64,
    /// When its first pull at that leader has arrived and was answered, and when the latest one has arrived.
    first_pulled_at_us: u64,
    pub(super) since_us: u64,
    pulled_at_us: u64,
}

impl QueueJudge {
    /// Whether the leader certainly still has this consumer.
    fn is_present(&self, id: ConsumerId, greedy: &Greedy, moment: Moment) -> bool {
        let upset_at_us = self.abandoned_at_us.max(self.down_at_us.get(&id.broker).copied().unwrap_or(0));
        Some(greedy.term) == moment.term
            && !self.gone.contains_key(&id)
            && upset_at_us < greedy.first_pulled_at_us
            && moment.at_us < greedy.pulled_at_us + LEASE_US_MIN
    }

    /// The greedy consumers that can get jobs now.
    pub(super) fn greedy(&self, queue: usize, moment: Moment) -> impl Iterator<Item = &Greedy> {
        let account = &self.accounts[queue];
        let all = account.greedy.iter().filter(move |_| !account.options.has_single_consumer);
        all.filter(move |(id, greedy)| self.is_present(**id, greedy, moment)).map(|(_, greedy)| greedy)
    }

    /// Notes what the leader knows once it has answered a pull.
    pub(super) fn heard(
        &mut self,
        queue: usize,
        (pull, pulled): (&Pull, &Pulled),
        pending: &Pending,
        moment: Moment,
    ) {
        let is_greedy = !pulled.is_unknown
            && pull.prefetch.is_some_and(|it| it.records == GREEDY_CREDIT && !it.is_stalled);
        let presence = pull.presence.as_ref().filter(|it| is_greedy && it.role() == Role::Subscriber);
        let Some((presence, term)) = presence.zip(moment.term) else { return };
        let (id, priority, pulled_at_us) = (presence.consumer, presence.priority, pending.at_us);
        let greedy = match self.accounts[queue].greedy.get(&id) {
            Some(known) if self.is_present(id, known, moment) => Greedy { pulled_at_us, ..*known },
            _ => Greedy {
                priority,
                term,
                first_pulled_at_us: pulled_at_us,
                since_us: moment.at_us,
                pulled_at_us,
            },
        };
        self.accounts[queue].greedy.insert(id, greedy);
    }

    pub(super) fn check_spared(&self, queue: usize, item: &Item, moment: Moment) -> Result<(), String> {
        let account = &self.accounts[queue];
        let is_dropped =
            item.death.as_ref().is_some_and(|it| matches!(it.cause(), Cause::Expired | Cause::Overflow))
                && account.fates.get(&item.offset).is_none_or(|fate| fate.grants.is_empty());
        let produced_at_us =
            self.produced_at_us.get(&item.offset).filter(|_| is_dropped && !account.options.has_key_order);
        let produced_at_us = produced_at_us.filter(|at_us| !self.may_have_held_back(**at_us, moment));
        match produced_at_us.and_then(|at_us| self.greedy(queue, moment).find(|it| it.since_us < *at_us)) {
            Some(greedy) => Err(format!("Q10: {item:?} was dropped in spite of {greedy:?}")),
            None => Ok(()),
        }
    }

    pub(super) fn check_receiver(
        &mut self,
        queue: usize,
        token: Token,
        pull: &Pull,
        moment: Moment,
    ) -> Result<(), String> {
        let priority = pull.presence.as_ref().map_or(0, |presence| presence.priority);
        if let Some(greedy) = self.greedy(queue, moment).find(|greedy| greedy.priority > priority) {
            return Err(format!("Q11: {token:?} goes to priority {priority} in spite of {greedy:?}"));
        }
        let consumer = pull.presence.as_ref().map(|presence| presence.consumer);
        let account = &self.accounts[queue];
        let is_of_same_session = |held: Token| {
            let own = pull.presence.as_ref().and_then(|presence| presence.session);
            own.is_some_and(|own| account.sessions[&own.id].tokens.contains(&held))
        };
        if let Some((other, held)) = account.last_delivery.filter(|_| account.options.has_single_consumer)
            && Some(other) != consumer
            && !is_of_same_session(held)
            && held.term == token.term
            && self.valid_lock(queue, held.offset, 0, moment).is_some_and(|lock| lock.token == held)
        {
            return Err(format!("Q11: {token:?} goes to {consumer:?} while {other:?} holds {held:?}"));
        }
        self.accounts[queue].last_delivery = consumer.map(|consumer| (consumer, token));
        Ok(())
    }

    /// Notes the jobs that acks give back, before the acks are counted.
    pub(super) fn note_returns(&mut self, queue: usize, acks: &Acknowledge, moment: Moment) {
        for token in
            acks.acks.iter().filter(|ack| ack.verdict() == Verdict::Return).flat_map(|ack| &ack.tokens)
        {
            if self.valid_lock(queue, token.offset, 0, moment).is_some_and(|lock| lock.token == *token) {
                self.accounts[queue].returned.insert(token.offset, moment);
            }
        }
    }

    pub(super) fn check_returned(
        &mut self,
        queue: usize,
        token: Token,
        pulled_at_us: u64,
    ) -> Result<(), String> {
        if self.accounts[queue].returned.remove(&token.offset).is_some_and(|it| it.at_us < pulled_at_us) {
            sometimes!("a job was given back before the pull that got it");
        }
        let account = &self.accounts[queue];
        let Some((job, _)) = self.jobs.get(&token.offset).filter(|_| !account.options.has_key_order) else {
            return Ok(());
        };
        let priority =
            |job: &Job| job.priority.unwrap_or(0).min(account.options.highest_priority.cast_signed());
        let is_overtaken = |(offset, returned): &(&u64, &Moment)| {
            returned.term == Some(token.term)
                && (self.abandoned_at_us + 1..pulled_at_us).contains(&returned.at_us)
                && self
                    .jobs
                    .get(offset)
                    .is_some_and(|(it, _)| priority(it) == priority(job) && it.due_ms.is_none())
                // A worker may claim the job with the lock of an earlier leader.
                && account.fates[*offset].grants.keys().all(|earlier| earlier.term == token.term)
                && !self.may_be_settled(queue, **offset)
                && !self.may_have_died(queue, **offset)
                && !self.may_be_unsorted(queue, **offset, **returned)
        };
        match account.returned.range(..token.offset).find(is_overtaken) {
            Some((offset, _)) => {
                Err(format!("Q12: {token:?} overtakes offset {offset}, which was given back"))
            }
            None => Ok(()),
        }
    }
}
