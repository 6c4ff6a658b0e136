//! The writes of one replica: builds the next write, numbers it, and remembers what may happen once it is durable.
//!
//! There are two counters. Raft numbers only the writes that it asks for ([`Persist::number`]); a [`WriteNumber`]
//! counts all writes of the replica.

use crate::segments::Appended;
use crate::{Effect, WriteNumber};
use mq_raft::{Persist, SendAfterPersist};
use mq_types::persist::{
    InstallSnapshot, LostReason, Membership, ReplicaHealth, ReplicaWrite, Snapshot, Trim,
};
use mq_types::{Index, Message, Offset, QuorumId, ReplicaId};
use std::collections::VecDeque;

/// How many messages wait for one write, which on a full disk may take for ever. The oldest are dropped, as a network might
/// do: later answers include what they say.
const HELD_MESSAGES_MAX: usize = 64;

/// The writes of one replica.
#[derive(Debug)]
pub(crate) struct Writes {
    /// The number of the newest write that was issued.
    last: WriteNumber,
    /// The commit index that the newest write stored. Never falls, although the controller applies older entries again
    /// after a restart, from its snapshot on.
    commit: Index,
    /// The latest plausible append time, in ms since the Unix epoch. A trim ignores later ones.
    plausible_time_ms_max: i64,
    quorum: QuorumId,
    replica: ReplicaId,
    /// The next write, if one must be issued at the end of this turn even if Raft has nothing to write. Raft's part is
    /// added when it is issued.
    next: Option<Box<ReplicaWrite>>,
    /// A new size of segments, which waits for the next write.
    segment_size_bytes_max: Option<u64>,
    /// Writes that the shell is carrying out, oldest first.
    in_flight: VecDeque<InFlight>,
    /// Applied control entries, each with the write that makes its effect durable; oldest first. Until that write is
    /// durable, the stored commit index stays below the entry. Recovery does not apply entries up to the stored commit
    /// index again, so the effect would be lost.
    commit_barriers: VecDeque<(Index, WriteNumber)>,
    /// A log start that is applied, but in no write yet, and the first entry that has asked for it. It is a barrier too.
    deferred_trim: Option<(Index, Offset)>,
}

/// A write that the shell is carrying out, and what changes once it is durable.
#[derive(Debug)]
struct InFlight {
    number: WriteNumber,
    changes: DurableChanges,
    has_swap: bool,
    has_eviction: bool,
}

/// What one or several writes have made durable.
#[derive(Debug, Default)]
pub(crate) struct DurableChanges {
    /// The [`Persist::number`] of the write; `None`: Raft did not ask for it.
    pub(crate) persist_number: Option<u64>,
    /// Messages that had to wait for the write: acknowledgements and votes.
    pub(crate) messages: Vec<Message>,
    /// The appended entries, one element for each write.
    pub(crate) appended: Vec<Appended>,
    /// The active segment was sealed.
    pub(crate) rolled: bool,
    /// The replica was created.
    pub(crate) created: bool,
    /// The controller has accepted the replica.
    pub(crate) accepted: bool,
    /// The replica is marked as damaged.
    pub(crate) damaged: bool,
    /// The replica is marked as sound again.
    pub(crate) healed: bool,
    /// The replica is marked as lost.
    pub(crate) lost: Option<LostReason>,
    /// The replica was deleted.
    pub(crate) deleted: bool,
    /// An install snapshot has replaced the log.
    pub(crate) installed: Option<InstallSnapshot>,
    /// The record of a committed membership change is stored, so the change may take effect.
    pub(crate) members_changed: bool,
    /// A snapshot of the state machine is stored.
    pub(crate) snapshot: Option<Snapshot>,
}

/// The counters of [`Writes`] while no write is due or in flight.
pub(crate) struct QuietWrites {
    last: WriteNumber,
    commit: Index,
    segment_size_bytes_max: Option<u64>,
}

impl QuietWrites {
    pub(crate) fn unpack(self, quorum: QuorumId, replica: ReplicaId) -> Writes {
        let QuietWrites { last, commit, segment_size_bytes_max } = self;
        Writes { last, segment_size_bytes_max, ..Writes::new(quorum, replica, commit) }
    }
}

impl Writes {
    /// `None`: a write is due or in flight.
    pub(crate) fn pack(&self) -> Option<QuietWrites> {
        let Writes { last, commit, segment_size_bytes_max, .. } = *self;
        let is_at_rest = self.is_quiet() && self.commit_barriers.is_empty() && self.deferred_trim.is_none();
        is_at_rest.then_some(QuietWrites { last, commit, segment_size_bytes_max })
    }

    /// The writes of a replica that has written nothing in this run. `commit`: the commit index that recovery found.
    pub(crate) fn new(quorum: QuorumId, replica: ReplicaId, commit: Index) -> Writes {
        Writes {
            last: WriteNumber(0),
            commit,
            plausible_time_ms_max: i64::MAX,
            quorum,
            replica,
            next: None,
            segment_size_bytes_max: None,
            in_flight: VecDeque::new(),
            commit_barriers: VecDeque::new(),
            deferred_trim: None,
        }
    }

    /// The next write, to add changes to. It is issued at the end of this turn at the latest.
    pub(crate) fn next_write(&mut self) -> &mut ReplicaWrite {
        self.next.get_or_insert_with(|| Box::new(ReplicaWrite::new(self.quorum, self.replica)))
    }

    /// Adds a record of the new members to the next write.
    pub(crate) fn change_members(&mut self, membership: Membership) {
        self.next_write().membership = Some(membership);
    }

    /// Adds a trim to the next write. Of several trims in one write, the one that removes most counts.
    pub(crate) fn trim(&mut self, trim: Trim) {
        let next = self.next_write();
        next.trim = Trim::merge(next.trim, Some(trim));
    }

    /// Adds a snapshot to the next write, and trims the entries that the snapshot covers.
    pub(crate) fn replace_log_with(&mut self, snapshot: Snapshot) {
        self.trim(Trim::Index(snapshot.index));
        let next = self.next_write();
        // Trimming frees whole segments only. Roll now, so that the next snapshot can free this one.
        next.roll = true;
        next.snapshot = Some(snapshot);
    }

    /// Sets the latest plausible append time, in ms since the Unix epoch. Every write carries it.
    pub(crate) fn set_plausible_time_max(&mut self, plausible_time_ms_max: i64) {
        self.plausible_time_ms_max = plausible_time_ms_max;
    }

    /// Turns the next write into the deletion of the replica. It carries nothing else: on a full disk earlier writes
    /// may never have been carried out, and the deletion must not depend on them.
    pub(crate) fn delete(&mut self) {
        (self.next, self.segment_size_bytes_max) = (None, None);
        self.next_write().delete = true;
    }

    /// Sets the size at which a segment is full. The next write carries it; no write is issued for it alone.
    pub(crate) fn set_segment_size(&mut self, bytes_max: u64) {
        self.segment_size_bytes_max = Some(bytes_max);
    }

    /// Keeps the stored commit index below `index` until the next write, which stores the effect of that entry, is
    /// durable. Returns the number of that write.
    pub(crate) fn hold_commit_until_next(&mut self, index: Index) -> WriteNumber {
        let number = WriteNumber(self.last.0 + 1);
        assert!(
            self.commit_barriers.back().is_none_or(|newest| newest.0 <= index),
            "entries are applied in order"
        );
        self.commit_barriers.push_back((index, number));
        number
    }

    /// Keeps the stored commit index below `index` until the log start of that entry is resumed and durable.
    pub(crate) fn defer_trim(&mut self, index: Index, log_start: Offset) {
        self.deferred_trim.get_or_insert((index, log_start)).1 = log_start;
    }

    /// Returns the deferred log start, to which the next write must trim.
    pub(crate) fn resume_trim(&mut self) -> Option<Offset> {
        let (index, log_start) = self.deferred_trim.take()?;
        self.commit_barriers.retain(|(earlier, _)| *earlier < index);
        self.hold_commit_until_next(index);
        Some(log_start)
    }

    /// The commit index that the next write stores. The effects of all entries up to this index are durable.
    pub(crate) fn next_commit(&self, applied: Index) -> Index {
        let oldest = self.commit_barriers.front().map(|(index, _)| *index);
        let barriers = oldest.into_iter().chain(self.deferred_trim.map(|(index, _)| index));
        self.commit.max(barriers.map(Index::previous).fold(applied, Index::min))
    }

    /// Makes a write due if the stored commit index lags. Otherwise only the next entries would store it.
    pub(crate) fn store_commit(&mut self, applied: Index) {
        if self.next_commit(applied) > self.commit {
            self.next_write();
        }
    }

    /// Whether a write that swaps segments is due or in flight.
    pub(crate) fn is_swapping(&self) -> bool {
        self.next.as_ref().is_some_and(|next| next.swap.is_some())
            || self.in_flight.iter().any(|flight| flight.has_swap)
    }

    /// Whether a write that evicts segments is due or in flight.
    pub(crate) fn is_evicting(&self) -> bool {
        self.next.as_ref().is_some_and(|next| next.evict.is_some())
            || self.in_flight.iter().any(|flight| flight.has_eviction)
    }

    /// Whether a write that seals the active segment is due or in flight.
    pub(crate) fn is_rolling(&self) -> bool {
        self.next.as_ref().is_some_and(|next| next.roll)
            || self.in_flight.iter().any(|flight| flight.changes.rolled)
    }

    /// Whether a write that marks the replica as lost is due or in flight.
    pub(crate) fn is_marking_lost(&self) -> bool {
        self.next.as_ref().is_some_and(|next| matches!(next.health, Some(ReplicaHealth::Lost(_))))
            || self.in_flight.iter().any(|flight| flight.changes.lost.is_some())
    }

    /// Whether no write is due or in flight.
    pub(crate) fn is_quiet(&self) -> bool {
        self.in_flight.is_empty() && self.next.is_none()
    }

    /// Frees the room that past writes have needed.
    pub(crate) fn release_memory(&mut self) {
        self.in_flight.shrink_to_fit();
    }

    /// Issues the write that Raft asks for, together with all other changes that are due.
    pub(crate) fn issue(&mut self, persist: Persist, applied: Index) -> Effect {
        let next = self.next_write();
        next.vote = persist.vote;
        next.entries = persist.entries;
        if let Some(install) = persist.install {
            return self.issue_install(persist.number, install);
        }
        self.issue_next(Some(persist.number), None, applied)
    }

    /// Issues the write that replaces the log by an install snapshot. Trims and rolls of the old log are dropped.
    fn issue_install(&mut self, persist_number: u64, install: InstallSnapshot) -> Effect {
        let start = install.start;
        let next = self.next_write();
        next.install = Some((start, install.membership.clone()));
        next.snapshot = install.image.clone().map(|data| Snapshot { index: start.prev_index, data });
        next.trim = None;
        next.evict = None;
        next.roll = false;
        self.commit_barriers.clear();
        self.deferred_trim = None;
        self.issue_next(Some(persist_number), Some(install), start.prev_index)
    }

    /// Issues the next write if one is due.
    pub(crate) fn issue_due(&mut self, applied: Index) -> Option<Effect> {
        self.next.is_some().then(|| self.issue_next(None, None, applied))
    }

    fn issue_next(
        &mut self,
        persist_number: Option<u64>,
        installed: Option<InstallSnapshot>,
        applied: Index,
    ) -> Effect {
        let mut write = self.next.take().expect("a write is due");
        write.segment_size_bytes_max = self.segment_size_bytes_max.take();
        self.last = WriteNumber(self.last.0 + 1);
        self.commit = self.next_commit(applied);
        write.plausible_time_ms_max = self.plausible_time_ms_max;
        if !write.delete {
            write.commit = self.commit;
        }
        let lost = match write.health {
            Some(ReplicaHealth::Lost(reason)) => Some(reason),
            _ => None,
        };
        let changes = DurableChanges {
            persist_number,
            messages: Vec::new(),
            appended: Appended::of(&write.entries).into_iter().collect(),
            rolled: write.roll,
            created: write.create.is_some(),
            accepted: write.accept,
            damaged: write.health == Some(ReplicaHealth::Damaged),
            healed: write.health == Some(ReplicaHealth::Sound),
            lost,
            deleted: write.delete,
            members_changed: write.membership.is_some(),
            snapshot: write.snapshot.clone(),
            installed,
        };
        self.in_flight.push_back(InFlight {
            number: self.last,
            changes,
            has_swap: write.swap.is_some(),
            has_eviction: write.evict.is_some(),
        });
        Effect::Persist { number: self.last, write }
    }

    /// Holds messages back until the write that they depend on is durable. Returns the messages if it is durable
    /// already.
    pub(crate) fn hold(&mut self, send: SendAfterPersist) -> Vec<Message> {
        let waits_for =
            self.in_flight.iter_mut().find(|flight| flight.changes.persist_number >= Some(send.number));
        match waits_for {
            Some(flight) => {
                let held = &mut flight.changes.messages;
                held.extend(send.messages);
                held.drain(..held.len().saturating_sub(HELD_MESSAGES_MAX));
                Vec::new()
            }
            None => send.messages,
        }
    }

    /// Drops the messages that wait for a write: a lost or deleted replica must not vote or acknowledge.
    pub(crate) fn drop_messages(&mut self) {
        for flight in &mut self.in_flight {
            flight.changes.messages.clear();
        }
    }

    /// The write of this number and all earlier ones are durable. Returns what they changed.
    pub(crate) fn persisted(&mut self, number: WriteNumber) -> DurableChanges {
        assert!(
            number <= self.last,
            "write {} became durable but only {} were given out",
            number.0,
            self.last.0
        );
        let mut all = DurableChanges::default();
        while let Some(flight) = self.in_flight.pop_front_if(|flight| flight.number <= number) {
            let changes = flight.changes;
            all.persist_number = changes.persist_number.or(all.persist_number);
            all.messages.extend(changes.messages);
            all.rolled |= changes.rolled;
            all.created |= changes.created;
            all.accepted |= changes.accepted;
            all.damaged |= changes.damaged;
            all.healed |= changes.healed;
            all.lost = changes.lost.or(all.lost);
            all.deleted |= changes.deleted;
            all.members_changed |= changes.members_changed;
            all.snapshot = changes.snapshot.or(all.snapshot);
            if changes.installed.is_some() {
                // Earlier writes appended to the log that the install snapshot has replaced.
                all.appended.clear();
                all.installed = changes.installed;
            }
            all.appended.extend(changes.appended);
        }
        while self.commit_barriers.pop_front_if(|oldest| oldest.1 <= number).is_some() {}
        match all.deleted {
            true => DurableChanges { deleted: true, ..DurableChanges::default() },
            false => all,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DurableChanges, Effect, Writes};
    use mq_types::persist::{InstallSnapshot, Membership, ReplicaHealth, ReplicaWrite, Trim, TrimPoint};
    use mq_types::{BrokerId, Index, QuorumId, ReplicaId};

    fn write_of(effect: Effect) -> ReplicaWrite {
        match effect {
            Effect::Persist { write, .. } => *write,
            other => panic!("it writes nothing: {other:?}"),
        }
    }

    /// A full disk may have held back every earlier write, so a deletion must not depend on any of them.
    #[test]
    fn a_deletion_carries_nothing_of_earlier_writes() {
        let (quorum, replica) = (QuorumId(1024), ReplicaId::new(BrokerId(1), 2));
        let mut writes = Writes::new(quorum, replica, Index(0));
        let start = TrimPoint { prev_index: Index(7), ..TrimPoint::INITIAL };
        let install = InstallSnapshot { start, membership: Membership::default(), image: None };
        assert_eq!(write_of(writes.issue_install(1, install)).commit, Index(7));
        writes.change_members(Membership::default());
        writes.trim(Trim::Index(Index(7)));
        writes.next_write().health = Some(ReplicaHealth::Damaged);
        writes.delete();
        let deletion = write_of(writes.issue_due(Index(7)).expect("it is due"));
        assert_eq!(deletion, ReplicaWrite { delete: true, ..ReplicaWrite::new(quorum, replica) });

        let changes = writes.persisted(writes.last);
        let DurableChanges { deleted, installed, members_changed, damaged, persist_number, .. } = changes;
        assert!(deleted && installed.is_none() && !members_changed && !damaged && persist_number.is_none());
    }
}
