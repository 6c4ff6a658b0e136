//! When a shard has a journal, and which appends go there.
//!
//! The state log names the journal from before its first append until it is needless. So recovery can tell a missing
//! journal from none, and a version without journals refuses the directory.

use super::Journal;
use super::block::{PAGE_BYTES, Ring};
use super::users::Users;
use crate::format::paths::{self, JournalName};
use crate::format::state_record::{JournalMark, OpenJournal, StateBlock};
use crate::shard_store::{PersistError, ShardStore};
use crate::write::allocate::{AllocatedWrite, failed, full_or_failed};
use crate::write::state_change::has_only_entries;
use crate::write::sync_plan::SyncPlan;
use crate::write::write_plan::frame_bytes;
use crate::{Disk, DiskFile};
use mq_types::QuorumId;
use mq_types::persist::ReplicaWrite;
use std::collections::BTreeSet;

/// The smallest ring, in pages.
const PAGES_MIN_COUNT: u64 = 4;

/// Whether a shard has a journal.
#[derive(Debug)]
pub(crate) enum JournalUse<F> {
    /// See [`ShardStore::allow_journal`].
    NotAllowed,
    /// The next round that needs one creates it.
    NotCreated,
    /// The disk had no room for one. That is tried again when the shard has been idle.
    NoRoom,
    Open(Box<Journal<F>>),
}

impl<F> JournalUse<F> {
    pub(crate) fn open(&self) -> Option<&Journal<F>> {
        match self {
            JournalUse::Open(journal) => Some(journal),
            _ => None,
        }
    }

    pub(crate) fn open_mut(&mut self) -> Option<&mut Journal<F>> {
        match self {
            JournalUse::Open(journal) => Some(journal),
            _ => None,
        }
    }
}

impl<D: Disk> ShardStore<D> {
    /// Lets rounds use a journal from now on, unless the options turn it off. Versions without journals cannot open the
    /// data directory afterwards.
    pub fn allow_journal(&mut self) {
        if matches!(self.journal, JournalUse::NotAllowed) && self.options.journal_bytes > 0 {
            self.journal = JournalUse::NotCreated;
        }
    }

    /// How much of its file the journal has written so far; 0 without a journal.
    pub fn journal_len_bytes(&self) -> u64 {
        self.journal.open().map_or(0, Journal::len_bytes)
    }

    /// Whether the journal could take all these writes, so that they need a single sync.
    pub fn fits_journal<'a>(&self, writes: impl IntoIterator<Item = &'a ReplicaWrite>) -> bool {
        let Some(journal) = self.journal.open() else { return false };
        let mut appends_count = 0;
        let mut frames_bytes = 0;
        for write in writes.into_iter().filter(|write| !(write.entries.is_empty() && has_only_entries(write)))
        {
            let Some(size_bytes) = self.small_append_bytes(write) else { return false };
            appends_count += 1;
            frames_bytes += size_bytes;
        }
        journal.has_room(appends_count, frames_bytes)
    }

    /// The size of a write's frames, if it is a small append and nothing else. The metadata stays out of the journal, since a
    /// single broker could not go on without it if the journal were destroyed.
    fn small_append_bytes(&self, write: &ReplicaWrite) -> Option<u64> {
        let size_bytes: u64 = write.entries.iter().map(frame_bytes).sum();
        let is_small = (1..=self.options.journaled_bytes_max).contains(&size_bytes);
        (is_small && has_only_entries(write) && write.quorum != QuorumId::CONTROLLER).then_some(size_bytes)
    }

    /// Marks the writes of a round that go to the journal.
    pub(crate) fn choose_journaled(&self, round: &mut [AllocatedWrite<D::File>]) {
        let Some(journal) = self.journal.open() else { return };
        let mut chosen = Vec::new();
        let mut frames_bytes = 0;
        for allocated in round.iter_mut().filter(|allocated| allocated.segment_writes.len() == 1) {
            if let Some(size_bytes) = self.small_append_bytes(&allocated.write)
                && journal.admits(allocated.write.quorum)
            {
                frames_bytes += size_bytes;
                chosen.push(allocated);
            }
        }

        // A single log takes one sync either way, so its frames are written only once.
        let is_worthwhile = match chosen.as_slice() {
            [single] => {
                self.replica(&single.write).log.open().is_some_and(|log| log.active.unwritten_bytes() > 0)
            }
            _ => true,
        };
        if is_worthwhile && journal.has_room(chosen.len(), frames_bytes) {
            chosen.into_iter().for_each(|allocated| allocated.is_journaled = true);
        }
    }

    /// If this round can use a journal, creates one if there is none, and lists the round's logs as its users.
    pub(crate) fn prepare_journal(&mut self, writes: &[ReplicaWrite]) -> Result<(), PersistError> {
        let small = writes.iter().filter(|write| self.small_append_bytes(write).is_some());
        let quorums = BTreeSet::from_iter(small.map(|write| write.quorum));
        if self.journal.open().is_some() {
            return self.admit_to_journal(quorums);
        }
        let is_possible = matches!(self.journal, JournalUse::NotCreated) && self.allocates_ahead;
        if !is_possible || quorums.len() < 2 {
            return Ok(());
        }
        self.journal = match self.create_journal(self.receipts.is_some().then_some(quorums)) {
            Ok(journal) => JournalUse::Open(Box::new(journal)),
            Err(PersistError::DiskFull { .. }) => JournalUse::NoRoom,
            Err(error) => return Err(error),
        };
        Ok(())
    }

    fn create_journal(
        &mut self,
        users: Option<BTreeSet<QuorumId>>,
    ) -> Result<Journal<D::File>, PersistError> {
        let salt = u64::from_le_bytes(*self.salts.draw().first_chunk().expect("a salt is longer"));
        let pages_count = (self.options.journal_bytes / PAGE_BYTES as u64).max(PAGES_MIN_COUNT);
        let ring = Ring { salt, pages_count };
        let path = paths::state_dir(self.shard())
            .join(JournalName { set: self.state_set, salt, pages_count }.name());

        let mark = JournalMark::Open(OpenJournal { salt, users: users.clone() });
        let mark = StateBlock { journal: Some(mark), ..StateBlock::default() };
        self.allocate_state_bytes(mark.encoded_bytes())?;
        let file = self.disk.create(&path).map_err(full_or_failed(ring.size_bytes(), &path))?;
        if let Err(error) = file.allocate(ring.size_bytes()) {
            self.disk.unlink(&path).map_err(failed("remove", &path))?;
            return Err(full_or_failed(ring.size_bytes(), &path)(error));
        }

        // The empty first block tells this journal from a file that has taken its place.
        let direct = self.options.direct_write_bytes_min.and_then(|_| file.open_direct());
        let mut journal = Journal::new(path.clone(), file.clone(), direct, ring);
        if let Some(users) = users {
            journal.extend_to_ring()?;
            journal.users = Some(Users::new(users));
        }
        journal.write_block().map_err(failed("write to", &path))?;
        let mut to_sync = SyncPlan::new();
        to_sync.add_file(path, file);
        to_sync.add_directory(paths::state_dir(self.shard()));
        to_sync.run(&self.disk)?;

        self.state_log.append(&mark)?;
        self.state_log.sync()?;
        Ok(journal)
    }

    /// For a shard that has been idle: segments get their frames, so that these do not stay in memory.
    pub(crate) fn relieve_journal(&mut self) {
        match &mut self.journal {
            JournalUse::Open(journal) => journal.want_checkpoint(),
            JournalUse::NoRoom => self.journal = JournalUse::NotCreated,
            JournalUse::NotAllowed | JournalUse::NotCreated => {}
        }
    }

    /// Removes a journal that is not being used, so that it takes no space. False: a checkpoint has to end first; call again.
    ///
    /// # Errors
    /// A write or a sync has failed.
    pub fn retire_journal(&mut self) -> Result<bool, PersistError> {
        let Some(journal) = self.journal.open_mut() else { return Ok(true) };
        if journal.checkpoints.unsynced().next().is_some() {
            journal.want_checkpoint();
            return Ok(false);
        }
        self.guarded(ShardStore::close_journal)?;
        Ok(true)
    }

    /// Appends a mark to the state log, without a sync. False: the disk is full.
    pub(super) fn append_journal_mark(&mut self, mark: JournalMark) -> Result<bool, PersistError> {
        let block = StateBlock { journal: Some(mark), ..StateBlock::default() };
        match self.allocate_state_bytes(block.encoded_bytes()) {
            Err(PersistError::DiskFull { .. }) => return Ok(false),
            other => other?,
        }
        self.state_log.append(&block)?;
        Ok(true)
    }

    /// Gives the segments all their frames, and removes the journal.
    pub(crate) fn close_journal(&mut self) -> Result<(), PersistError> {
        let Some(journal) = self.journal.open() else { return Ok(()) };
        let mut to_sync = SyncPlan::new();
        for segment in journal.checkpoints.unsynced() {
            if let Some(file) = segment.write_and_close().map_err(failed("write to", &segment.path))? {
                to_sync.add_file(segment.path.clone(), file);
            }
        }
        to_sync.run(&self.disk)?;

        let path = journal.path.clone();
        if !self.append_journal_mark(JournalMark::Closed)? {
            return Ok(()); // the next start replays it, which does no harm
        }
        self.state_log.sync()?;
        self.journal = JournalUse::NotCreated;
        self.disk.unlink(&path).map_err(failed("remove", &path))
    }
}
