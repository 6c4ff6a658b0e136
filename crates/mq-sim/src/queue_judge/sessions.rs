//! Judges the locks of sessions: how long they must last, and when they must have ended.

use super::account::{Account, Grant, LEASE_US_MIN, Moment};
use super::{Asked, Pending, QueueJudge};
use crate::sometimes;
use crate::time::US_PER_MS_MIN;
use mq_model::queues::{Item, LEASE_MS, Operation, Presence, Role, Session, Token};
use std::collections::BTreeSet;

/// How late a leader may notice that a session has ended, in ms.
const EXPIRY_DELAY_MS_MAX: u64 = 1_000;

/// What has reached any leader from one session.
#[derive(Debug, Default)]
pub(super) struct SessionHistory {
    /// The deliveries to its streams.
    pub(super) tokens: Vec<Token>,
    namings: Vec<Naming>,
    /// The stream and the sequence of each pull whose reply was lost.
    lost_replies: BTreeSet<(u32, u64)>,
    /// The streams that the worker has left, and from when on that may count as a failure.
    failures_us: Vec<(u32, u64)>,
    is_closed: bool,
}

/// A pull that has named the locks of its stream.
#[derive(Debug)]
struct Naming {
    stream_number: u32,
    sequence: u64,
    at_us: u64,
    tokens: Vec<Token>,
}

impl Account {
    /// Notes what a session's pull may do, even if it is never answered.
    pub(super) fn session_arrived(&mut self, presence: &Presence, at_us: u64) {
        let Some(Session { id, stream_number }) = presence.session else { return };
        let history = self.sessions.entry(id).or_default();
        let sequence = presence.sequence;
        history.lost_replies.extend((presence.answered + 1..sequence).map(|lost| (stream_number, lost)));
        if let Some(held) = &presence.held {
            history.namings.push(Naming { stream_number, sequence, at_us, tokens: held.tokens.clone() });
        }

        let is_closing = presence.role() == Role::Gone;
        history.is_closed |= is_closing;
        if (is_closing || presence.is_detached) && !presence.is_interrupted {
            history.failures_us.push((stream_number, at_us + if is_closing { 0 } else { LEASE_US_MIN }));
        }
    }

    /// Whether the end of its session may have failed a delivery by this time.
    pub(super) fn may_have_failed_with_session(&self, grant: &Grant, until_us: u64) -> bool {
        grant.session.is_some_and(|session| {
            let mut failures = self.sessions[&session.id].failures_us.iter();
            failures.any(|(stream, from_us)| *stream >= session.stream_number && *from_us <= until_us)
        })
    }

    /// Whether a delivery's session has certainly lasted until now, and has named the job whenever it had to.
    pub(super) fn is_kept_by_session(&self, token: Token, grant: &Grant, now_us: u64) -> bool {
        let Some(Session { id, stream_number }) = grant.session else { return false };
        let history = &self.sessions[&id];
        now_us < grant.leased_until_us
            && !history.is_closed
            && !history.lost_replies.contains(&(stream_number, grant.sequence))
            && !self.may_be_unnamed(token, grant)
    }

    /// Whether a delivery's session may have named its locks without this one.
    pub(super) fn may_be_unnamed(&self, token: Token, grant: &Grant) -> bool {
        let Some(Session { id, stream_number }) = grant.session else { return true };
        let omits_job = |naming: &Naming| {
            let is_later = if naming.stream_number == stream_number {
                naming.sequence != grant.sequence && naming.at_us >= grant.pulled_at_us
            } else {
                naming.stream_number > stream_number
            };
            is_later && !naming.tokens.contains(&token)
        };

        self.sessions[&id].namings.iter().any(omits_job)
    }
}

impl QueueJudge {
    /// Notes that a leader has accepted a session's pull.
    pub(super) fn session_heard(
        &mut self,
        queue: usize,
        presence: &Presence,
        arrival_us: u64,
        moment: Moment,
    ) {
        let Some(session) = presence.session else { return };
        if let Some(tenure) = self.tenure_mut(moment) {
            // A stream that falls silent is detached when its lease ends.
            let left_ms = if presence.is_detached { LEASE_MS } else { 2 * LEASE_MS };
            tenure.session_ends_ms.insert(session.id, tenure.served_ms + left_ms);
        }
        if presence.role() == Role::Gone {
            return;
        }

        let Account { sessions, fates, .. } = &mut self.accounts[queue];
        for token in &sessions[&session.id].tokens {
            let grant = fates.get_mut(&token.offset).and_then(|fate| fate.grants.get_mut(token));
            let grant = grant.expect("each token of a session was granted");
            if moment.at_us < grant.leased_until_us {
                grant.leased_until_us = grant.leased_until_us.max(arrival_us + LEASE_US_MIN);
            }

            let is_inherited = grant.session < Some(session) && grant.acks_count == 0;
            let Some(held) = presence.held.as_ref().filter(|_| is_inherited) else { continue };
            if held.tokens.contains(token) {
                sometimes!("a session was resumed with a job");
            } else if moment.term == Some(token.term) {
                sometimes!("a session was resumed without one of its jobs");
                grant.revoked_at_us.get_or_insert(moment.at_us);
            }
        }
    }

    /// Checks that a delivery takes no job away from a session.
    pub(super) fn check_session_keeps(&self, queue: usize, token: Token, now_us: u64) -> Result<(), String> {
        let account = &self.accounts[queue];
        let fate = &account.fates[&token.offset];
        let Some((held, grant)) = fate.grants.range(..token).next_back() else { return Ok(()) };

        let is_same_leader = held.term == token.term && self.abandoned_at_us < grant.at_us;
        // A new leader computes the time that a lock has left from its wall clock.
        let is_restored = grant.is_committed && !self.has_wrong_clocks;
        let is_kept = (is_same_leader || is_restored)
            && grant.acks_count == 0
            && now_us < grant.at_us + grant.lock_ms * US_PER_MS_MIN
            && account.is_kept_by_session(*held, grant, now_us)
            && !account.may_be_unlocked(token.offset, grant.at_us)
            && !self.may_be_removed(queue, token.offset)
            && !self.may_be_redriven(queue, token.offset);
        if is_kept {
            return Err(format!("Q23: {token:?} is delivered while {:?} holds {held:?}", grant.session));
        }
        Ok(())
    }

    /// A leader answers acks when all its earlier commands are committed, including those that log locks.
    pub(super) fn note_committed_locks(&mut self, arrival_us: u64, moment: Moment) {
        let Some(tenure) = moment.term.and_then(|term| self.tenures.get_mut(&term)) else { return };
        tenure.uncommitted_locks.retain(|(queue, token)| {
            let grant = self.accounts[*queue].fate(token.offset).grants.get_mut(token);
            let grant = grant.expect("each lock was granted");
            grant.is_committed = grant.at_us < arrival_us;
            !grant.is_committed
        });
    }

    /// Checks that a job which a peek lists as locked may still be locked.
    pub(super) fn check_lock_ended(&self, queue: usize, item: &Item, moment: Moment) -> Result<(), String> {
        let fate = self.accounts[queue].fates.get(&item.offset).filter(|_| item.holder.is_some());
        let Some((fate, term)) = fate.zip(moment.term) else { return Ok(()) };
        let mut grants = fate.grants.iter().filter(|(token, _)| token.term <= term);
        let Some(((token, grant), tenure)) = grants.next_back().zip(self.tenures.get(&term)) else {
            return Ok(());
        };
        // A worker may claim the job with the lock of an earlier leader.
        if grants.any(|(earlier, _)| earlier.term < term) {
            return Ok(());
        }

        if self.revoked_at_us(*token, grant, term).is_some() {
            return Err(format!("Q24: {item:?} is locked, but {token:?} was released or not named"));
        }
        let Some(session) = grant.session else { return Ok(()) };
        let ends_ms = tenure.session_ends_ms.get(&session.id).copied().unwrap_or(LEASE_MS);
        let late_ms = tenure.served_ms.saturating_sub(ends_ms);
        let mut waiting = self.pending.iter().filter(|((process, _), _)| *process == tenure.process);
        if late_ms > EXPIRY_DELAY_MS_MAX && !waiting.any(|(_, pending)| is_pull_of(pending, session)) {
            return Err(format!("Q22: {item:?} is locked {late_ms} ms after the end of {session:?}"));
        }
        Ok(())
    }

    /// [`Grant::revoked_at_us`], if the leader of this term must know of it.
    pub(super) fn revoked_at_us(&self, token: Token, grant: &Grant, term: u64) -> Option<u64> {
        grant.revoked_at_us.filter(|_| token.term == term && self.abandoned_at_us < grant.at_us)
    }

    /// An operator's release of locks is committed. No offsets: of all locks.
    pub(super) fn note_unlocked(&mut self, queue: usize, offsets: &[u64], arrival_us: u64, moment: Moment) {
        let fates = self.accounts[queue].fates.iter_mut();
        let named = fates.filter(|(offset, _)| offsets.is_empty() || offsets.contains(offset));
        for (token, grant) in named.flat_map(|(_, fate)| &mut fate.grants) {
            if moment.term == Some(token.term) && grant.at_us < arrival_us {
                sometimes!("an operator released locks");
                grant.revoked_at_us.get_or_insert(moment.at_us);
            }
        }
    }
}

fn is_pull_of(pending: &Pending, session: Session) -> bool {
    let Asked::Queue(_, Operation::Pull(pull)) = &pending.asked else { return false };
    pull.presence.as_ref().and_then(|presence| presence.session).is_some_and(|own| own.id == session.id)
}
