//! Persists the writes of one shard.
//!
//! All waiting writes form a round and share its syncs (group commit). After a failed write or sync nobody knows
//! what the disk holds, so the error is final and the process must end. A full disk is not an error: nothing was
//! written, and the writes that need room wait for it. They hold back later writes of their own quorum only. That is
//! the last resort. Before that, engines refuse records as soon as no more than a reserve is free, and the ballast is
//! released ([`crate::DiskReserve`]), so that votes, trims and deletions find room.

use crate::queue::{QueuedWrite, WriteQueue};
use mq_engine::{Input, WriteNumber};
use mq_log::{CheckpointStep, Disk, FileChecks, FinishedStep, PersistError, Reader, RoundReport, ShardStore};
use mq_model::image::Image;
use mq_types::QuorumId;
use mq_types::persist::ReplicaWrite;
use std::collections::BTreeMap;

/// How long to wait before a full disk is tried again, and before an idle shard notes its synced indexes, in ms.
const QUIET_MS: u64 = 1_000;
/// A journal that has got no append for so long is removed, in ms. A new one would have to write its zeros again, so each
/// MiB that it has used adds as much.
const JOURNAL_UNUSED_MS: u64 = 10_000;
/// How often idle logs are taken off the list of the journal's users, in ms. A log that returns costs its round a sync.
const JOURNAL_USERS_INTERVAL_MS: u64 = 30_000;
/// Free space is measured again after this many written bytes, or after this time in ms.
const CHECK_BYTES: u64 = 1 << 20;
const CHECK_INTERVAL_MS: u64 = 50;
/// The quorums in one round if each file needs its own sync. A shard sends no heartbeats during a round, and a round of
/// thousands of syncs would be taken for a hung disk.
const ROUND_QUORUMS_MAX: usize = 64;

/// The free space of a disk, as the shell measures it. All shards share it.
pub trait DiskSpace {
    /// Whether there is room for records. `had_room` is the previous result.
    fn has_room(&mut self, had_room: bool) -> bool;

    /// Releases ballast after a write has found no room. False: there is none left to release.
    fn release_ballast(&mut self) -> bool;
}

/// The writer of one shard.
#[derive(Debug)]
pub struct ShardWriter<D: Disk> {
    store: ShardStore<D>,
    queue: WriteQueue,
    file_checks: FileChecks,
    /// Whether the disk has room for records, as the engine was last told.
    has_room: bool,
    /// When free space was last measured. `None`: not yet, and a process may have started on a full disk.
    checked_at_ms: Option<u64>,
    /// Bytes written since free space was last measured.
    unchecked_bytes: u64,
    /// When writes that wait for room were last tried again.
    retried_at_ms: u64,
    /// When the last round began, unless the log has noted its synced index since.
    written_at_ms: Option<u64>,
    /// When the last round began that used the journal, unless that was removed since.
    journaled_at_ms: Option<u64>,
    /// When idle logs were last taken off the list of the journal's users.
    users_dropped_at_ms: u64,
}

/// What a round has made durable.
#[derive(Debug, Default)]
pub struct PersistedRound {
    /// The durable writes.
    pub writes: Vec<QueuedWrite>,
    /// The inputs that tell the engine.
    pub inputs: Vec<Input>,
    /// Bytes written, in all files.
    pub written_bytes: u64,
    /// How often the whole file system was synced.
    pub file_system_syncs: u32,
    /// How many logs got their entries through the journal.
    pub journaled_count: u32,
    /// Whether files wait to be deleted now: trimmed segments, or those of a deleted replica.
    pub has_files_to_delete: bool,
}

impl<D: Disk> ShardWriter<D> {
    /// A writer without waiting writes.
    #[must_use]
    pub fn new(store: ShardStore<D>) -> ShardWriter<D> {
        ShardWriter {
            store,
            queue: WriteQueue::default(),
            file_checks: FileChecks::default(),
            has_room: true,
            checked_at_ms: None,
            unchecked_bytes: 0,
            retried_at_ms: 0,
            written_at_ms: None,
            journaled_at_ms: None,
            users_dropped_at_ms: 0,
        }
    }

    /// See [`ShardStore::shrink_tails`].
    pub fn shrink_tails(&mut self, bytes_max: u64) -> u64 {
        self.store.shrink_tails(bytes_max)
    }

    /// Begins to use journals and receipts. Until the first image has come, the cluster's level may be too old for them.
    pub fn follow(&mut self, image: &Image) {
        if image.is_known() {
            self.store.allow_journal();
            self.store.allow_receipts();
        }
    }

    /// Queues a write for the next round.
    pub fn push(&mut self, number: WriteNumber, write: Box<ReplicaWrite>) {
        self.queue.push(QueuedWrite { number, write, merged: 1 });
    }

    /// Whether writes wait for a round.
    #[must_use]
    pub fn has_round(&self) -> bool {
        self.queue.ready().next().is_some()
    }

    /// Takes the writes of the next round; empty if none is ready.
    pub fn next_round(&mut self, now_ms: u64) -> Vec<QueuedWrite> {
        if self.queue.is_held() && now_ms >= self.retried_at_ms + QUIET_MS {
            self.queue.retry();
            self.retried_at_ms = now_ms;
        }
        let needs_few_syncs =
            self.store.can_sync_all() || self.store.fits_journal(self.queue.ready_in_place());
        self.queue.next_round(if needs_few_syncs { usize::MAX } else { ROUND_QUORUMS_MAX })
    }

    /// To be called before [`ShardWriter::persist`] on a disk that other programs can change.
    ///
    /// # Errors
    /// A file that the round relies on was deleted or replaced, and the process must end.
    pub fn check_files(&mut self, round: &[QueuedWrite], now_ms: u64) -> Result<(), PersistError> {
        self.file_checks.before_round(&self.store, round.iter().map(|queued| &*queued.write), now_ms)
    }

    /// Makes a round durable. If the disk has no room for the whole round, the writes of each quorum are tried
    /// separately, so that only those wait which need the room.
    ///
    /// # Errors
    /// A write or a sync has failed, and the process must end.
    pub fn persist(
        &mut self,
        round: Vec<QueuedWrite>,
        now_ms: u64,
        space: &mut impl DiskSpace,
    ) -> Result<PersistedRound, PersistError> {
        let mut done = PersistedRound::default();
        let mut refused = self.try_persist(round, space, &mut done)?;
        if refused.len() > 1 {
            let mut still_refused = Vec::new();
            for write in refused {
                still_refused.extend(self.try_persist(vec![write], space, &mut done)?);
            }
            refused = still_refused;
        }
        refused.into_iter().for_each(|write| self.queue.hold(write));
        self.written_at_ms = Some(now_ms);
        if done.journaled_count > 0 {
            self.journaled_at_ms = Some(now_ms);
        }
        self.unchecked_bytes += done.written_bytes;
        self.release_unused_logs(now_ms)?;
        Ok(done)
    }

    fn release_unused_logs(&mut self, now_ms: u64) -> Result<(), PersistError> {
        let is_due = now_ms >= self.users_dropped_at_ms + JOURNAL_USERS_INTERVAL_MS;
        if is_due && self.store.drop_idle_journal_users()? {
            self.users_dropped_at_ms = now_ms;
        }
        self.store.close_unused_logs(now_ms)
    }

    /// Makes all of these durable or none of them. Returns the writes if the disk is full even without the ballast.
    fn try_persist(
        &mut self,
        round: Vec<QueuedWrite>,
        space: &mut impl DiskSpace,
        done: &mut PersistedRound,
    ) -> Result<Vec<QueuedWrite>, PersistError> {
        loop {
            let writes = round.iter().map(|queued| ReplicaWrite::clone(&queued.write)).collect();
            match self.store.persist_round(writes) {
                Ok(report) => {
                    done.add(round, report);
                    return Ok(Vec::new());
                }
                Err(PersistError::DiskFull { .. }) if space.release_ballast() => {
                    self.store.set_allocates_ahead(false);
                }
                Err(PersistError::DiskFull { .. }) => return Ok(round),
                Err(error) => return Err(error),
            }
        }
    }

    /// To be called when there was no round to persist. A shard that has been idle for a while notes its logs' synced
    /// indexes, by which recovery notices lost entries. True: it has tried to, and files of deleted replicas may wait to
    /// be deleted now.
    ///
    /// # Errors
    /// A write has failed, and the process must end.
    pub fn idle(&mut self, now_ms: u64, space: &mut impl DiskSpace) -> Result<bool, PersistError> {
        self.release_unused_logs(now_ms)?;
        let kept_ms = JOURNAL_UNUSED_MS * (1 + (self.store.journal_len_bytes() >> 20));
        let is_unused = self.journaled_at_ms.is_some_and(|at_ms| now_ms >= at_ms + kept_ms);
        if is_unused && self.store.retire_journal()? {
            self.journaled_at_ms = None;
        }
        if self.written_at_ms.is_none_or(|written_at_ms| now_ms < written_at_ms + QUIET_MS) {
            return Ok(false);
        }
        let is_noted = self.store.idle()? || (space.release_ballast() && self.store.idle()?);
        // On a full disk the log tries again after another pause.
        self.written_at_ms = (!is_noted).then_some(now_ms);
        Ok(true)
    }

    /// Work for the shell to run beside the rounds. To be asked after each round, and now and then without one.
    pub fn next_checkpoint_step(&mut self) -> Option<CheckpointStep<D>> {
        self.store.next_checkpoint_step()
    }

    /// Takes the outcome of that work.
    ///
    /// # Errors
    /// A write or a sync has failed, and the process must end.
    pub fn finish_checkpoint_step(&mut self, finished: FinishedStep) -> Result<(), PersistError> {
        self.store.finish_checkpoint_step(finished)
    }

    /// Measures free space, if that is due. Returns an input for the engine if the disk has run out of room for
    /// records, or has room again.
    pub fn check_room(&mut self, now_ms: u64, space: &mut impl DiskSpace) -> Option<Input> {
        let is_late = self.checked_at_ms.is_none_or(|at_ms| now_ms >= at_ms + CHECK_INTERVAL_MS);
        if !is_late && self.has_room && self.unchecked_bytes < CHECK_BYTES {
            return None;
        }
        (self.checked_at_ms, self.unchecked_bytes) = (Some(now_ms), 0);
        let available = !self.queue.is_held() && space.has_room(self.has_room);
        // Set this every time, not only when `available` changes: `try_persist` switches it off when it releases
        // ballast.
        self.store.set_allocates_ahead(available);
        let had_room = std::mem::replace(&mut self.has_room, available);
        (had_room != available).then_some(Input::DiskRoom { available })
    }

    /// The reader of a replica's log; `None`: no replica of this quorum is here.
    pub fn reader(&self, quorum: QuorumId) -> Option<Reader<D>> {
        self.store.reader(quorum)
    }

    /// Ends the writer after a clean stop. Returns how many quorums had writes that still waited for room; no request
    /// that depends on those was acknowledged.
    ///
    /// # Errors
    /// A write or a sync has failed.
    pub fn close(self) -> Result<usize, PersistError> {
        self.store.close()?;
        Ok(self.queue.held_quorums())
    }
}

impl PersistedRound {
    /// The quorums with a new replica.
    pub fn created(&self) -> impl Iterator<Item = QuorumId> {
        self.writes.iter().filter(|queued| queued.write.create.is_some()).map(|queued| queued.write.quorum)
    }

    /// Whether a replica was deleted.
    #[must_use]
    pub fn has_deleted_replica(&self) -> bool {
        self.writes.iter().any(|queued| queued.write.delete)
    }

    fn add(&mut self, round: Vec<QueuedWrite>, report: RoundReport) {
        let mut changed: BTreeMap<_, _> = report.changed.into_iter().collect();
        self.inputs.extend(round.iter().map(|queued| {
            let quorum = queued.write.quorum;
            Input::Persisted { quorum, number: queued.number, status: changed.remove(&quorum) }
        }));
        self.writes.extend(round);
        self.written_bytes += report.written_bytes;
        self.file_system_syncs += report.file_system_syncs;
        self.journaled_count += report.journaled_count;
        self.has_files_to_delete |= report.has_files_to_delete;
    }
}

#[cfg(test)]
mod tests;
