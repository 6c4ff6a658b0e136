//! Notices that entries which are committed here differ from the leader's. Raft never lets that happen, but a restore
//! from copies of different times does.
//!
//! An append that contradicts the committed entries proves nothing yet: it may be an old one, of a leader that was
//! deposed since, or this replica may be the one that the majority agrees with. The member only stops following that
//! leader. The proof is a heartbeat which shows that the leader has committed the other entry, in its own term and so
//! with a majority. Two committed entries that differ stay a contradiction however late the messages come.

use super::Member;
use crate::message_checks::StepError;
use mq_types::message::MessageKind;
use mq_types::{Index, Message, Offset, ReplicaId, Term};
use std::collections::BTreeMap;

/// What a member has seen of logs that contradict its own.
#[derive(Default)]
pub(super) struct Divergence {
    /// The leader of this term has another entry at this index than the one that is committed here.
    conflict: Option<(Term, Index)>,
    /// The followers that have acknowledged an entry which this member did not have, with the term in which it led.
    ahead: BTreeMap<ReplicaId, (Term, Index)>,
}

impl Divergence {
    /// Whether no contradiction has been seen.
    pub(super) fn is_empty(&self) -> bool {
        self.conflict.is_none() && self.ahead.is_empty()
    }
}

impl Member {
    /// Compares a message with the entries that are committed here. Returns whether the message must be ignored,
    /// because it is of a leader that contradicts them.
    pub(super) fn check_divergence(&mut self, message: &Message) -> Result<bool, StepError> {
        if message.term < self.term() || self.is_installing() {
            return Ok(false);
        }
        if message.kind == MessageKind::AppendResponse {
            self.note_follower_ahead(message);
            return Ok(false);
        }
        let conflict = self.conflict_with(message);
        if let Some(index) = conflict {
            self.divergence.conflict = Some((message.term, index));
        }
        let known = self.divergence.conflict.filter(|(term, _)| *term == message.term);
        match known.filter(|_| message.kind == MessageKind::Heartbeat) {
            Some((_, index)) if message.leader_commit() >= Some(index) => Err(StepError::Diverged { index }),
            Some(_) => Ok(true),
            None => Ok(conflict.is_some()),
        }
    }

    /// Tells a follower, in fields that a heartbeat leaves unused, that it has acknowledged an entry which this leader
    /// did not have. If both logs end in the same term, no append would show the follower that.
    pub(super) fn mark_follower_ahead(&self, heartbeat: &mut Message) {
        if let Some(&(term, index)) = self.divergence.ahead.get(&heartbeat.to)
            && term == heartbeat.term
        {
            heartbeat.reject = true;
            heartbeat.reject_hint = index;
        }
    }

    fn note_follower_ahead(&mut self, response: &Message) {
        let term = self.term();
        if self.is_leader() && response.term == term && !response.reject && response.index > self.last_index()
        {
            self.divergence.ahead.retain(|_, (led_in, _)| *led_in == term);
            self.divergence.ahead.insert(response.from, (term, response.index));
        }
    }

    /// An index that is committed here, and at which the sender of a leader's message has another entry.
    fn conflict_with(&self, message: &Message) -> Option<Index> {
        let commit = self.commit();
        match message.kind {
            // The missing entry need never be committed by the leader; the one that it has committed shows its majority.
            MessageKind::Heartbeat if message.reject && message.reject_hint <= commit => {
                Some(message.leader_commit()?.min(message.reject_hint))
            }
            MessageKind::Heartbeat => self.conflict_by_term(message.leader_commit()?, message.term),
            MessageKind::Append => {
                let near = || message.entries.iter().take_while(|entry| entry.index <= commit.next());
                self.conflict_by_term(message.index, message.log_term)
                    .or_else(|| near().find_map(|entry| self.conflict_by_term(entry.index, entry.term)))
                    .or_else(|| {
                        // Both histories may have had a leader of the same term.
                        let next = near().last().filter(|entry| entry.index == commit.next())?;
                        (next.base_offset != self.committed_end()).then_some(commit)
                    })
            }
            MessageKind::Snapshot => {
                let start = message.snapshot.as_ref()?.start;
                let is_short = start.prev_index > commit && start.base_offset < self.committed_end();
                self.conflict_by_term(start.prev_index, start.prev_term).or(is_short.then_some(commit))
            }
            _ => None,
        }
    }

    /// The same for a log that has an entry of `term` at `index`. Terms never fall within a log, so an entry says
    /// something about those before and after it too.
    fn conflict_by_term(&self, index: Index, term: Term) -> Option<Index> {
        let (first, commit) = (self.start().prev_index, self.commit());
        let nearest = index.min(commit).max(first);
        let own = Term(self.node.raft.raft_log.term(nearest.0).ok()?);
        let differs = match index.cmp(&nearest) {
            std::cmp::Ordering::Less => term > own,
            std::cmp::Ordering::Equal => term != own,
            std::cmp::Ordering::Greater => term < own,
        };
        (differs && term > Term(0) && own > Term(0)).then_some(index.min(commit))
    }

    /// The offset after the last committed record.
    fn committed_end(&self) -> Offset {
        self.log_end_at(self.commit()).next_offset
    }
}
