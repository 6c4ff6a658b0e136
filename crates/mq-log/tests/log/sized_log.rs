//! A partition whose frames have chosen sizes, so that tests can name positions in its files.
//!
//! The first frame begins at byte 136. The entry with index `n` has one record, the offset `n - 2` and the time
//! `1000 + n`. The options are the defaults: with frames of 1,000 bytes, every 17th gets an index point.

use crate::fixture::*;
use crate::watched_disk::WatchedDisk;
use mq_log::{Disk, DiskFile, MemDisk, Options, PersistError, Reader, RoundReport, ShardStore};
use mq_types::persist::{NewReplica, RecoveredReplica, ReplicaWrite, Snapshot, Trim, TrimPoint};
use mq_types::{Body, Entry, Index, QuorumId};
use std::path::{Path, PathBuf};

pub(crate) struct SizedLog {
    pub(crate) disk: MemDisk,
    pub(crate) calls: WatchedDisk,
    pub(crate) store: ShardStore<WatchedDisk>,
    pub(crate) model: Model,
}

pub(crate) fn defaults() -> Options {
    Options { direct_write_bytes_min: None, ..Options::new(1, [1; 32]) }
}

impl SizedLog {
    pub(crate) fn empty() -> SizedLog {
        SizedLog::with(defaults())
    }

    pub(crate) fn with(options: Options) -> SizedLog {
        let disk = MemDisk::new();
        let calls = WatchedDisk::new(&disk);
        let mut store = open(&calls, options).remove(0).store;
        let model = create_partition(&mut store);
        SizedLog { disk, calls, store, model }
    }

    /// A log with frames of these sizes, written in one round of term 2.
    pub(crate) fn of(frame_sizes: &[usize]) -> SizedLog {
        let mut log = SizedLog::empty();
        log.append(2, frame_sizes);
        log
    }

    /// Segments that begin at the indexes 2, 5, 8 and 11, with three entries each and the terms 2 to 5.
    pub(crate) fn four_segments() -> SizedLog {
        let mut log = SizedLog::of(&[1_000; 3]);
        for term in 3..=5 {
            log.roll();
            log.append(term, &[1_000; 3]);
        }
        log
    }

    /// The next entries, with frames of these sizes, each of at least 200 bytes.
    pub(crate) fn entries(&self, term: u64, frame_sizes: &[usize]) -> Vec<Entry> {
        let mut entries = self.model.next_entries(term, &vec![1; frame_sizes.len()]);
        for (entry, size) in entries.iter_mut().zip(frame_sizes) {
            let padded = |len| batch(entry.base_offset, entry.term, 1, &"x".repeat(len));
            let fitting = (0..=size - 136).rev().map(padded).find(|batch| 64 + batch.len_bytes() == *size);
            entry.body = Body::Data(fitting.expect("a frame can have this size"));
        }
        entries
    }

    /// Persists a write with this change.
    pub(crate) fn try_change(
        &mut self,
        change: impl FnOnce(&mut ReplicaWrite),
    ) -> Result<RoundReport, PersistError> {
        let mut write = self.model.write();
        change(&mut write);
        self.store.persist_round(vec![write.clone()]).inspect(|_| self.model.apply(&write))
    }

    pub(crate) fn change(&mut self, change: impl FnOnce(&mut ReplicaWrite)) -> RoundReport {
        self.try_change(change).expect("nothing fails")
    }

    pub(crate) fn append(&mut self, term: u64, frame_sizes: &[usize]) -> RoundReport {
        let entries = self.entries(term, frame_sizes);
        self.change(|write| write.entries = entries)
    }

    /// Appends an entry without records in term 2.
    pub(crate) fn append_body(&mut self, body: Body) {
        let entry = Entry { body, ..self.model.next_entries(2, &[0]).remove(0) };
        self.change(|write| write.entries.push(entry));
    }

    /// Replaces everything from this index on by one entry of term 9.
    pub(crate) fn cut(&mut self, index: u64) -> RoundReport {
        let entries = self.model.entries_from(index, 9, &[1]);
        self.change(|write| write.entries = entries)
    }

    pub(crate) fn roll(&mut self) {
        self.change(|write| write.roll = true);
    }

    /// Votes in the next term.
    pub(crate) fn vote(&mut self) -> RoundReport {
        let next = vote(self.model.vote.term.0 + 1);
        self.change(|write| write.vote = Some(next))
    }

    pub(crate) fn reader(&self) -> Reader<WatchedDisk> {
        self.store.reader(PARTITION).expect("it is here")
    }

    pub(crate) fn len_bytes(&self, file: &Path) -> u64 {
        self.disk.open(file).and_then(|file| file.len_bytes()).expect("it exists")
    }

    /// Opens the store again without closing it, as after a kill.
    pub(crate) fn restart(&mut self) -> RecoveredReplica {
        let mut shard = open(&self.calls, Options::new(1, [2; 32])).remove(0);
        self.store = shard.store;
        shard.recovered.remove(0)
    }
}

/// A change that commits up to this index and stores a snapshot there.
pub(crate) fn snapshot_at(index: u64, data: &'static str) -> impl FnOnce(&mut ReplicaWrite) {
    move |write| {
        write.commit = Index(index);
        write.snapshot = Some(Snapshot { index: Index(index), data: data.into() });
    }
}

/// A change that commits and trims up to this index.
pub(crate) fn trim_to(index: u64) -> impl FnOnce(&mut ReplicaWrite) {
    move |write| (write.commit, write.trim) = (Index(index), Some(Trim::Index(Index(index))))
}

/// The write that creates a replica of this quorum, not yet accepted.
pub(crate) fn creation(quorum: u64) -> ReplicaWrite {
    let create = NewReplica {
        start: TrimPoint::INITIAL,
        membership: membership(1, &[1]),
        accepted: false,
        snapshot: None,
    };
    ReplicaWrite { create: Some(create), ..ReplicaWrite::new(QuorumId(quorum), replica(1)) }
}

pub(crate) fn segment(first_index: u64, number: u64) -> PathBuf {
    partition_dir().join(format!("{first_index:020}-{number}.seg"))
}

pub(crate) fn first_segment() -> PathBuf {
    segment(2, 1)
}

pub(crate) fn first_index_file() -> PathBuf {
    first_segment().with_extension("idx")
}

/// The two copies of the state log before any restart.
pub(crate) fn state_copies() -> [&'static Path; 2] {
    ["state/0/1.a", "state/0/1.b"].map(Path::new)
}
