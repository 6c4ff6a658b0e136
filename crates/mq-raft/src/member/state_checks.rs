//! Checks against the state of this replica. A peer's message that fails is refused with an error; a proposal of the
//! owner that fails is a bug, so it is asserted.
//!
//! The `raft` crate compares indexes and terms. It knows neither offsets nor times, and takes for granted that peers
//! answer only what they were asked.

use super::Member;
use crate::convert::{self, LogEnd};
use crate::membership;
use crate::message_checks::{ProtocolViolation, StepError};
use mq_types::message::MessageKind;
use mq_types::persist::TrimPoint;
use mq_types::{Body, Entry, Index, Message, Term};
use raft::StateRole;

impl Member {
    /// Checks that a well-formed message can follow on what this replica has and has sent.
    pub(super) fn check_fits(&self, message: &Message) -> Result<(), StepError> {
        let (from, last_index) = (message.from, self.last_index());
        let is_known_loss = Some(message.term) <= self.lost_tail_term && message.term < self.term();
        if message.kind == MessageKind::Heartbeat && message.commit > last_index && !is_known_loss {
            // A leader sends no higher commit index than this replica has acknowledged.
            return Err(StepError::ShorterThanAcknowledged { acknowledged: message.commit, last_index });
        }
        let checked = match message.kind {
            MessageKind::AppendResponse => self.check_append_response(message),
            // The log to compare with is being replaced, and the message will be ignored.
            _ if self.is_installing() => Ok(()),
            MessageKind::Append => self.check_append(message),
            MessageKind::VoteResponse => self.check_vote(message),
            MessageKind::Snapshot => self.check_snapshot(message),
            _ => Ok(()),
        };
        checked.map_err(|violation| StepError::ProtocolViolation { from, violation })
    }

    /// Checks that a follower answers only for entries that this leader has.
    fn check_append_response(&self, message: &Message) -> Result<(), ProtocolViolation> {
        let answered = message.index.max(message.reject_hint);
        let is_current = self.is_leader() && message.term == self.term();
        if is_current && answered > self.last_index() {
            return Err(ProtocolViolation::NeverSent(answered));
        }
        Ok(())
    }

    /// Checks that the first new entry continues the log at its offset, and that the first new membership
    /// change can be applied to the present members.
    fn check_append(&self, message: &Message) -> Result<(), ProtocolViolation> {
        let last_index = self.last_index();
        let has = |index: Index, term: Term| {
            index <= last_index && self.node.raft.raft_log.term(index.0).is_ok_and(|known| known == term.0)
        };
        let is_taken = message.index >= self.commit() && has(message.index, message.log_term);
        let new = message.entries.iter().find(|entry| !has(entry.index, entry.term));
        let Some(new) = new.filter(|_| is_taken) else { return Ok(()) };
        let before = self.log_end_at(new.index.previous());
        if new.base_offset != before.next_offset {
            return Err(ProtocolViolation::InvalidEntry(new.index));
        }
        match self.membership_changes_in(message).next() {
            Some((_, index, change)) if !self.has_unapplied_change(message.index) => {
                let is_possible = membership::decode(change)
                    .and_then(|change| membership::after_change(self.node.raft.prs(), &change, index).ok())
                    .is_some_and(|members| membership::is_valid(&members));
                if is_possible { Ok(()) } else { Err(ProtocolViolation::InvalidEntry(index)) }
            }
            _ => Ok(()), // `defer_second_membership_change` truncates the append before the change
        }
    }

    /// Checks that an install snapshot that would replace the log covers everything that is committed here.
    fn check_snapshot(&self, message: &Message) -> Result<(), ProtocolViolation> {
        let Some(offered) = message.snapshot.as_deref().filter(|offered| self.would_replace_log(offered))
        else {
            return Ok(());
        };
        let TrimPoint { prev_index, prev_term, base_offset, .. } = offered.start;
        let commit = self.commit();
        let committed_term = self
            .node
            .raft
            .raft_log
            .term(commit.0)
            .expect("the log has the last committed entry, or begins after it");
        let continues = prev_index > commit
            && prev_term.0 >= committed_term
            && base_offset >= self.log_end_at(commit).next_offset;
        if continues { Ok(()) } else { Err(ProtocolViolation::InvalidInstallSnapshot) }
    }

    /// Checks that a candidate gets no vote before its log is durable. Its request leaves only then, and the `raft`
    /// crate panics if a new leader's log is not durable.
    fn check_vote(&self, message: &Message) -> Result<(), ProtocolViolation> {
        let log = &self.node.raft.raft_log;
        let is_awaited = self.node.raft.state == StateRole::Candidate && message.term == self.term();
        if is_awaited && log.persisted != log.last_index() {
            Err(ProtocolViolation::UnrequestedVote)
        } else {
            Ok(())
        }
    }

    /// The end of the log if it were cut after `index`, which must be the last committed entry or a later one.
    pub(super) fn log_end_at(&self, index: Index) -> LogEnd {
        let unwritten = self.node.raft.raft_log.unstable_entries();
        let stored = match unwritten.first() {
            Some(first) => index.min(Index(first.index).previous()),
            None => index,
        };
        // The `raft` crate's own entries have no offset or time to read: they leave the log's end as it was.
        let until = unwritten.iter().rev().filter(|entry| entry.index <= index.0);
        let newest = until.filter_map(convert::entry_from_raft).next();
        newest.map_or_else(|| self.node.store().log_end_at(stored), |entry| LogEnd::after(&entry.meta()))
    }

    /// Asserts that proposed entries continue the log, and are of kinds that an owner may propose.
    pub(super) fn assert_contiguous(&self, entries: &[Entry]) {
        let (mut index, mut log_end, term) = (self.last_index(), self.log_end(), self.term());
        for entry in entries {
            index = index.next();
            assert_eq!(entry.index, index, "a proposed entry leaves a gap in indexes");
            assert_eq!(entry.term, term, "proposed entry {index} is of another term");
            assert_eq!(
                entry.base_offset, log_end.next_offset,
                "proposed entry {index} leaves a gap in offsets"
            );
            match &entry.body {
                Body::Data(batch) => {
                    assert_eq!(
                        batch.base_offset(),
                        entry.base_offset,
                        "the batch of entry {index} has another base offset"
                    );
                }
                Body::Control(_) | Body::Command(_) => {}
                Body::NoOp | Body::Membership(_) => {
                    panic!("entry {index}: an owner cannot propose entries of kind {:?}", entry.body.kind())
                }
            }
            log_end = LogEnd::after(&entry.meta());
        }
    }
}
