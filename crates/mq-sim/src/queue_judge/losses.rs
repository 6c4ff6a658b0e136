//! Judges what workers are told of their lost locks, and who gets a job that a worker has given back.

use super::account::{LEASE_US_MIN, Moment};
use super::{Asked, Pending, QueueJudge, Scene};
use crate::sometimes;
use mq_model::queues::{ConsumerId, Operation, Presence, Pull, Pulled, Role, Token};

/// The manual's time for which a job waits for another worker, in ms. The engine's constant is among what is judged.
const RESERVED_MS_MIN: u64 = 250;

/// The latest pull of a session's consumer that a leader has answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct AnsweredPull {
    sequence: u64,
    arrived_at_us: u64,
    term: u64,
}

impl QueueJudge {
    /// Notes the reply to a pull, and checks that the locks which it calls lost have ended.
    pub(super) fn check_losses(
        &mut self,
        queue: usize,
        (pull, pulled): (&Pull, &Pulled),
        arrived_at_us: u64,
        moment: Moment,
    ) -> Result<(), String> {
        if let Some(tenure) = self.tenure_mut(moment) {
            tenure.pulls_confirmed_until_us = tenure.pulls_confirmed_until_us.max(arrived_at_us);
        }
        if let Some((presence, term)) = pull.presence.as_ref().filter(|it| it.follows_locks).zip(moment.term)
        {
            let answered = AnsweredPull { sequence: presence.sequence, arrived_at_us, term };
            self.accounts[queue].answered_pulls.insert(presence.consumer, answered);
        }

        for lost in &pulled.lost {
            sometimes!("a worker was told of a lost lock");
            if self
                .valid_lock(queue, lost.token.offset, 0, moment)
                .is_some_and(|lock| lock.token == lost.token)
            {
                return Err(format!("Q27: {lost:?} is reported, but the lock is valid"));
            }
        }
        Ok(())
    }

    /// Checks that a worker has not missed the end of a lock that was released, or whose job was delivered again.
    pub(super) fn check_running(&mut self, queue: usize, consumer: ConsumerId, sequence: u64, token: Token) {
        let account = &self.accounts[queue];
        let Some(pull) = account.answered_pulls.get(&consumer).filter(|pull| pull.sequence == sequence)
        else {
            return;
        };
        let Some(fate) = account.fates.get(&token.offset) else { return };
        let mut grants = fate.grants.range(token..);
        let Some((_, grant)) = grants.next().filter(|(own, _)| **own == token) else { return };

        let redelivered_at_us =
            grants.next().filter(|(next, _)| next.term == token.term).map(|(_, next)| next.at_us);
        let mut ends_us = [grant.revoked_at_us, redelivered_at_us].into_iter().flatten();
        let is_missed = ends_us.any(|ended_at_us| ended_at_us < pull.arrived_at_us)
            && token.term == pull.term
            && self.abandoned_at_us < grant.at_us
            && grant.acks_count == 0
            && !account.may_be_unnamed(token, grant);
        if is_missed && !self.has_incomplete_leader {
            self.violation.get_or_insert(format!("Q27: {consumer:?} is not told that {token:?} is lost"));
        }
    }

    /// Checks that a job does not return at once to the worker that has given it back, while another one waits.
    pub(super) fn check_last_holder(
        &self,
        queue: usize,
        token: Token,
        pull: &Pull,
        moment: Moment,
        scene: &Scene<'_>,
    ) -> Result<(), String> {
        let account = &self.accounts[queue];
        let Some((own, returned)) = pull.presence.as_ref().zip(account.returned.get(&token.offset)) else {
            return Ok(());
        };
        let Some(tenure) = moment.term.and_then(|term| self.tenures.get(&term)) else { return Ok(()) };
        let Some((_, grant)) = account.fates[&token.offset].grants.last_key_value() else { return Ok(()) };

        let down_at_us = self.down_at_us.get(&own.consumer.broker).copied().unwrap_or(0);
        let is_reserved = returned.term == moment.term
            && moment.now.monotonic_ms < returned.now.monotonic_ms + RESERVED_MS_MIN
            && self.abandoned_at_us.max(down_at_us) < grant.pulled_at_us
            && moment.at_us < grant.pulled_at_us + LEASE_US_MIN
            && !account.options.has_single_consumer;
        if !is_reserved || own.role() != Role::Subscriber {
            return Ok(());
        }

        // Leaders confirm pulls in the order of their arrival.
        let pending = self.pending.iter().filter(|((process, _), _)| *process == scene.process);
        let confirmed = pending.map(|(_, it)| it).filter(|it| it.at_us < tenure.pulls_confirmed_until_us);
        let mut waiting = confirmed.filter_map(|pending| waiting_subscriber(pending, queue));
        match waiting.find(|other| other.priority == own.priority) {
            Some(other) if grant.consumer == Some(own.consumer) => {
                Err(format!("Q28: {token:?} returns to {:?} while {:?} waits", own.consumer, other.consumer))
            }
            _ => Ok(()),
        }
    }
}

/// The subscriber of a pull that waits for jobs of this queue.
fn waiting_subscriber(pending: &Pending, queue: usize) -> Option<&Presence> {
    let Asked::Queue(own, Operation::Pull(pull)) = &pending.asked else { return None };
    let is_waiting = *own == queue && pull.records_max > 0 && pull.wait_ms > 0;
    pull.presence.as_ref().filter(|presence| is_waiting && presence.role() == Role::Subscriber)
}
