//! The logs that use a journal. The state log lists them, so a journal that is destroyed costs no other log anything.
//!
//! A log is listed durably before its first append. That takes a sync, so it stays listed until it has been idle for a while.

use super::Journal;
use crate::format::state_record::{JournalMark, OpenJournal};
use crate::shard_store::{PersistError, ShardStore};
use crate::write::allocate::failed;
use crate::{Disk, DiskFile};
use mq_types::{QuorumId, planted};
use std::collections::BTreeSet;

#[derive(Debug)]
pub(super) struct Users {
    /// The durable part of the state log lists at least these.
    listed: BTreeSet<QuorumId>,
    /// The users that have appended since idle ones were last looked for.
    recent: BTreeSet<QuorumId>,
}

impl Users {
    pub(super) fn new(listed: BTreeSet<QuorumId>) -> Users {
        Users { listed, recent: BTreeSet::new() }
    }

    pub(super) fn note_append(&mut self, quorum: QuorumId) {
        assert!(self.listed.contains(&quorum), "quorum {quorum} uses a journal that does not list it");
        self.recent.insert(quorum);
    }
}

impl<F: DiskFile> Journal<F> {
    /// All that a state log must say about this journal.
    pub(crate) fn mark(&self) -> JournalMark {
        let users = self.users.as_ref().map(|users| users.listed.clone());
        JournalMark::Open(OpenJournal { salt: self.salt(), users })
    }

    pub(super) fn admits(&self, quorum: QuorumId) -> bool {
        self.users.as_ref().is_none_or(|users| users.listed.contains(&quorum))
    }

    /// Gives the file its final length, so that a shorter one is known to be truncated.
    pub(super) fn extend_to_ring(&self) -> Result<(), PersistError> {
        self.file.set_len(self.ring.size_bytes()).map_err(failed("extend", &self.path))
    }
}

impl<D: Disk> ShardStore<D> {
    /// Lists the logs that have small appends in a round. On a full disk, new ones write to their segments instead.
    pub(super) fn admit_to_journal(&mut self, mut quorums: BTreeSet<QuorumId>) -> Result<(), PersistError> {
        let Some(journal) = self.journal.open().filter(|_| self.receipts.is_some()) else { return Ok(()) };
        let salt = journal.salt();
        let mark = if journal.users.is_some() {
            let is_alone = quorums.len() < 2;
            quorums.retain(|quorum| !journal.admits(*quorum));
            if is_alone || quorums.is_empty() {
                return Ok(());
            }
            JournalMark::Joined { salt, users: quorums.clone() }
        } else {
            // The journal is older than the receipts, so any log may have used it.
            journal.extend_to_ring()?;
            journal.file.sync_data().map_err(failed("sync", &journal.path))?;
            quorums = self.replicas.keys().copied().collect();
            JournalMark::Open(OpenJournal { salt, users: Some(quorums.clone()) })
        };

        if planted!("damage_spares_later_journal_users") || self.append_journal_mark(mark)? {
            self.state_log.sync()?;
            let journal = self.journal.open_mut().expect("it was open above");
            journal.users.get_or_insert_with(|| Users::new(BTreeSet::new())).listed.extend(quorums);
        }
        Ok(())
    }

    /// Takes the logs off the journal's list that have not used it since the last call, and whose segments have all their
    /// frames. False: a checkpoint has to end first; call again.
    ///
    /// # Errors
    /// A write has failed.
    pub fn drop_idle_journal_users(&mut self) -> Result<bool, PersistError> {
        self.guarded(|store| {
            let Some(journal) = store.journal.open_mut() else { return Ok(true) };
            let Some(users) = &mut journal.users else { return Ok(true) };
            if journal.checkpoints.is_running() {
                return Ok(false);
            }

            let mut kept = std::mem::take(&mut users.recent);
            kept.extend(journal.checkpoints.waiting_logs().filter(|quorum| users.listed.contains(quorum)));
            if kept != users.listed {
                users.listed = kept;
                // Without this mark the state log lists too many users, which is safe.
                let mark = journal.mark();
                store.append_journal_mark(mark)?;
            }
            Ok(true)
        })
    }
}
