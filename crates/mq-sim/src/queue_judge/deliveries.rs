//! Judges what leaders deliver, and what they list.

use super::account::{Grant, LEASE_US_MIN, Lock, Moment};
use super::{QueueJudge, Scene};
use crate::job::Job;
use crate::queue_reads::read_record;
use crate::sometimes;
use crate::time::US_PER_MS_MIN;
use mq_log::ReadError;
use mq_model::queues::{Delivery, Item, Peek, Pull, Pulled, Selection, Token};

/// How many of the earlier jobs of a key are looked at. Each of those has looked at the ones before it.
const EARLIER_JOBS_COUNT: usize = 3;

impl QueueJudge {
    /// Reads a delivered job from the leader's log, unless a fault of the disk is in the way.
    pub(super) fn read(&mut self, delivery: &Delivery, scene: &Scene<'_>) -> Result<(), String> {
        let Delivery { token: Token { offset, .. }, location, .. } = *delivery;
        if location != offset {
            sometimes!("a job was delivered from its copy");
        }
        match scene.reader.map(|reader| read_record(reader, location)) {
            Some(Ok(Some((record, appended_at_ms)))) => {
                let job = Job::of(&record);
                if let Some(ttl_ms) = job.ttl_ms.filter(|_| location == offset) {
                    let waits_since_ms = appended_at_ms.max(job.due_ms.unwrap_or(i64::MIN));
                    self.expires_at_ms.insert(offset, waits_since_ms + ttl_ms);
                }
                self.found(offset, job, scene.now_us)
            }
            Some(Ok(None)) if self.may_be_compacted(offset) => Ok(()),
            Some(missing @ (Ok(None) | Err(ReadError::BelowStart { .. }))) => {
                Err(format!("Q8: {delivery:?} cannot be read: {missing:?}"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn delivered(
        &mut self,
        queue: usize,
        delivery: &Delivery,
        (pull, pulled): (&Pull, &Pulled),
        pulled_at_us: u64,
        moment: Moment,
    ) -> Result<(), String> {
        let (token, offset) = (delivery.token, delivery.token.offset);
        let moment = Moment { term: Some(token.term), ..moment };
        self.accounts[queue].fate(offset);
        self.check_history(queue, token, pulled_at_us, moment.at_us)?;
        self.check_key_order(queue, token)?;
        self.check_suspicion(queue, delivery)?;
        self.check_session_keeps(queue, token, moment.at_us)?;
        if let Some(lock) = self.valid_lock(queue, offset, 0, moment) {
            return Err(format!("Q3: {token:?} is delivered during {lock:?}"));
        }
        let options = self.accounts[queue].options;
        let fate = self.accounts[queue].fate(offset);
        let is_last_attempt = token.attempts + 1 >= options.attempts_max;
        let delivered_with =
            pulled.deliveries.iter().map(|it| it.token).filter(|other| *other != token).collect();
        let presence = pull.presence.as_ref();
        let session = presence.and_then(|presence| presence.session);
        let lock_ms = if pull.lock_ms == 0 { options.lock_ms } else { pull.lock_ms.into() };
        let grant = Grant {
            consumer: presence.map(|presence| presence.consumer),
            session,
            sequence: presence.map_or(0, |presence| presence.sequence),
            pulled_at_us,
            at_us: moment.at_us,
            lock_ms,
            leased_until_us: pulled_at_us + LEASE_US_MIN,
            is_committed: false,
            revoked_at_us: None,
            has_failed: false,
            acks_count: 0,
            delivered_with,
        };
        if fate.grants.insert(token, grant).is_some() {
            return Err(format!("Q3: {token:?} is given twice"));
        }
        let until_ms = moment.now.monotonic_ms + lock_ms;
        fate.lock = Some(Lock { token, term: token.term, from_us: moment.at_us, until_ms });
        fate.may_be_exhausted |= is_last_attempt;
        if fate.attempts.is_none_or(|(attempts, _)| attempts < token.attempts) {
            fate.attempts = Some((token.attempts, moment));
        }

        if delivery.is_redelivered {
            self.accounts[queue].redelivered_at_us = moment.at_us;
        }
        if let Some(session) = session {
            self.accounts[queue].sessions.entry(session.id).or_default().tokens.push(token);
        }
        if let Some(tenure) = self.tenure_mut(moment) {
            tenure.ready_since_ms.remove(&(queue, offset));
            tenure.uncommitted_locks.extend(session.map(|_| (queue, token)));
        }
        Ok(())
    }

    /// Checks a delivery against what has happened to its job before.
    fn check_history(
        &self,
        queue: usize,
        token: Token,
        pulled_at_us: u64,
        now_us: u64,
    ) -> Result<(), String> {
        let (account, offset) = (&self.accounts[queue], token.offset);
        let (fate, is_redriven) = (&account.fates[&offset], self.may_be_redriven(queue, offset));
        let is_past = |moment: &Moment| moment.is_before(pulled_at_us, Some(token.term));
        if let Some(end) =
            fate.settled.filter(is_past).or(fate.rejected.filter(|it| is_past(it) && !is_redriven))
        {
            return Err(format!("Q2: {token:?} is delivered, but has ended at {end:?}"));
        }
        if let Some(before) =
            fate.attempts.filter(|it| it.0 > token.attempts && is_past(&it.1) && !is_redriven)
        {
            return Err(format!("Q5: {token:?} has fewer attempts than {before:?}"));
        }
        let may_have_failed = |earlier: Token, grant: &Grant| {
            let until_us = self.revoked_at_us(earlier, grant, token.term).unwrap_or(now_us);
            // A new leader computes the time that a session's lock has left from its wall clock.
            let may_be_shortened = grant.session.is_some()
                && self.has_wrong_clocks
                && (earlier.term < token.term || self.abandoned_at_us >= grant.at_us);
            grant.has_failed
                || grant.consumer.is_some_and(|consumer| self.gone.get(&consumer) == Some(&true))
                || account.may_have_failed_with_session(grant, until_us)
                || until_us >= grant.at_us + grant.lock_ms * US_PER_MS_MIN
                || may_be_shortened
        };
        let is_explained = token.attempts == 0
            || fate
                .grants
                .iter()
                .any(|(it, grant)| it.attempts + 1 == token.attempts && may_have_failed(*it, grant));
        if !is_explained || token.attempts >= account.options.attempts_max {
            return Err(format!("Q5: {token:?} has too many attempts after {:?}", fate.grants.keys()));
        }
        let put_off = fate.put_off.filter(|it| is_past(&it.1) && !is_redriven).map(|it| it.0);
        let due_ms = self.jobs.get(&offset).and_then(|(job, _)| job.due_ms).max(put_off);
        match due_ms.filter(|due_ms| *due_ms > self.wall_ms_max) {
            Some(due_ms) => Err(format!("Q7: {token:?} is delivered {} ms early", due_ms - self.wall_ms_max)),
            None => Ok(()),
        }
    }

    fn check_key_order(&mut self, queue: usize, token: Token) -> Result<(), String> {
        let key = self.jobs.get(&token.offset).and_then(|(job, _)| job.key);
        let Some(key) = key.filter(|_| self.accounts[queue].options.has_key_order) else { return Ok(()) };
        let earlier =
            self.keys_and_offsets.range((key, 0)..(key, token.offset)).rev().take(EARLIER_JOBS_COUNT);
        let is_open = |offset: &u64| {
            let is_unsettled =
                !self.may_be_settled(queue, *offset) || self.awaits_only_accept(queue, *offset);
            is_unsettled && !self.may_have_died(queue, *offset)
        };
        if let Some(open) = earlier.map(|it| it.1).find(is_open) {
            return Err(format!("Q4: {token:?} overtakes offset {open} of key {key}"));
        }
        let is_redriven = self.may_be_redriven(queue, token.offset);
        let furthest = self.accounts[queue].furthest.entry(key).or_insert(token);
        if furthest.offset < token.offset {
            *furthest = token;
        } else if furthest.offset > token.offset && *furthest < token && !is_redriven {
            return Err(format!("Q4: {token:?} comes after {furthest:?} of key {key}"));
        }
        Ok(())
    }

    /// A delivery has reached a worker.
    pub(super) fn received(&mut self, queue: usize, delivery: Delivery) {
        let (fate, token) = (self.accounts[queue].fate(delivery.token.offset), delivery.token);
        let oldest =
            *fate.oldest_received.insert(fate.oldest_received.map_or(token, |oldest| oldest.min(token)));
        fate.called_first = fate.called_first.max((!delivery.is_redelivered).then_some(token));
        if let Some(first) = fate.called_first.filter(|first| *first > oldest && !self.has_incomplete_leader)
        {
            self.violation.get_or_insert(format!("Q6: {first:?} is not called redelivered after {oldest:?}"));
        }
    }

    pub(super) fn peeked(
        &self,
        queue: usize,
        peek: &Peek,
        items: &[Item],
        arrival_us: u64,
    ) -> Result<(), String> {
        for item in items {
            let settled = self.accounts[queue].fates.get(&item.offset).and_then(|fate| fate.settled);
            if let Some(end) = settled.filter(|end| end.is_before(arrival_us, None)) {
                return Err(format!("Q2: {item:?} is listed, but has ended at {end:?}"));
            }
            self.check_cause(queue, item)?;
            if item.death.is_some() && !self.may_have_died(queue, item.offset) {
                return Err(format!("Q1: {item:?} has died without a cause"));
            }
        }
        if peek.selection() != Selection::All {
            return Ok(());
        }
        let end = items.get(peek.items_max as usize - 1).map_or(u64::MAX, |last| last.offset);
        let is_lost = |(offset, (_, known_at_us)): &(&u64, &(Job, u64))| {
            *known_at_us < arrival_us
                && items.binary_search_by_key(*offset, |item| item.offset).is_err()
                && !self.may_be_settled(queue, **offset)
        };
        let lost = self.jobs.range(peek.from..end).find(is_lost);
        lost.map_or(Ok(()), |(offset, (job, _))| Err(format!("Q1: {job:?} at offset {offset} is lost")))
    }
}
