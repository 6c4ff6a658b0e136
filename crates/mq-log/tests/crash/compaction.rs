//! Compaction keeps the newest record of each key, whatever interrupts it: a crash, a trim, an install snapshot, a
//! deletion, a full disk or a corrupt frame.

use crate::fixture::*;
use mq_log::compaction::{CompactionError, Compactor, CompactorOptions};
use mq_log::disk::{Crash, Fault};
use mq_log::inspect::inspect;
use mq_log::{MemDisk, ReadError, Reader, ShardStore};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::compaction::{CleanPart, CompactionOrder, CompactionReport, CompactionState};
use mq_types::persist::{ReplicaHealth, ReplicaWrite, Trim, TrimPoint};
use mq_types::{Body, Compression, Entry, Index, Offset, Term};
use std::path::Path;

/// A word is a batch, a letter is a record with that key, and a capital is a tombstone. A batch with a `z` is a copy
/// that was carried forward for a queue.
const BATCHES: &str = "ab c a a aaa d ebe a a C a fa a a g a";
/// The keys of `BATCHES` after compaction, by offset. A dot is a removed record.
const COMPACTED: &str = "........d.be..C.f...ga";

struct KeyedLog {
    disk: MemDisk,
    store: ShardStore<MemDisk>,
    model: Model,
    options: CompactorOptions,
    order: CompactionOrder,
}

impl KeyedLog {
    /// A log of several sealed segments and two terms.
    fn new(batches: &str, compression: Compression) -> KeyedLog {
        let disk = MemDisk::new();
        let mut store = fresh(&disk);
        let mut model = create_partition(&mut store);
        let spans: Vec<_> = batches.split_whitespace().map(|word| word.len() as u32).collect();
        let mut entries = model.next_entries(2, &spans);
        for (entry, word) in entries.iter_mut().zip(batches.split_whitespace()) {
            let mut builder = BatchBuilder::new();
            for letter in word.bytes() {
                let (key, value) = ([letter.to_ascii_lowercase()], [letter; 40]);
                let value = letter.is_ascii_lowercase().then_some(&value[..]);
                let key = (letter != b'_').then_some(&key[..]);
                builder.push(&NewRecord { key, value, ..NewRecord::default() }).expect("it fits");
            }
            let mut batch = builder.finish(compression);
            if word.contains('z') {
                batch.mark_as_copy();
            }
            entry.term = Term(if entry.index < Index(10) { 2 } else { 3 });
            batch.stamp(entry.base_offset, entry.term);
            entry.body = Body::Data(batch);
        }
        let write = ReplicaWrite { entries, roll: true, ..model.write() };
        persist(&mut store, &mut model, &write);
        model.commit = model.last_index();
        let options = CompactorOptions {
            key_map_bytes_max: 1 << 20,
            step_bytes_max: 1,
            decompressed_bytes_max: 1 << 20,
            free_bytes_min: 0,
        };
        let order = CompactionOrder {
            outcomes: Default::default(),
            quorum: PARTITION,
            replica: model.replica,
            dirty_from: Offset(0),
            through: model.commit,
            tombstones_below: Offset(0),
            merged_bytes_max: 1_300,
            merged_ms_max: i64::MAX,
        };
        KeyedLog { disk, store, model, options, order }
    }

    fn reader(&self) -> Reader<MemDisk> {
        self.store.reader(PARTITION).expect("it exists")
    }

    fn compact(&mut self) -> Result<CleanPart, CompactionError> {
        self.compact_beside(|_, _| {})
    }

    /// Runs a pass. Calls `interfere` after each step, before the store hears of it.
    fn compact_beside(
        &mut self,
        mut interfere: impl FnMut(u64, &mut KeyedLog),
    ) -> Result<CleanPart, CompactionError> {
        let mut compactor = Compactor::new(self.options, [self.disk.operations() as u8; 32]);
        compactor.begin(self.reader(), self.order.clone());
        for number in 0.. {
            let step = compactor.step(number * 10_000);
            interfere(number, self);
            match step.report {
                Some(CompactionReport::Rewritten(swap)) if self.store.reader(PARTITION).is_some() => {
                    // After a failed round, the pass waits in vain.
                    let _ = self
                        .store
                        .persist_round(vec![ReplicaWrite { swap: Some(swap), ..self.model.write() }]);
                }
                Some(CompactionReport::Finished(clean)) => {
                    self.order.dirty_from = clean.end_offset;
                    return Ok(clean);
                }
                _ => step.error.map_or(Ok(()), Err)?,
            }
        }
        unreachable!("a pass ends")
    }

    /// The keys from the log start on, read batch by batch.
    fn keys(&self) -> String {
        let (reader, end) = (self.reader(), self.model.next_offset());
        let mut keys = vec![b'.'; end.0 as usize];
        let mut next = reader.log_start();
        while next < end {
            let read = reader.read(next, end, 1).expect("it can be read");
            assert!(!read.batches.is_empty() || read.next_offset == end, "a read stops in the gap at {next}");
            for record in read.batches.iter().flat_map(|batch| batch.records(1 << 20).expect("it is valid")) {
                let record = record.expect("it is valid");
                let key = record.key.map_or(b'_', |key| key[0]);
                assert!(record.value.as_ref().is_none_or(|value| **value == [key; 40]));
                keys[record.offset.0 as usize] =
                    if record.value.is_some() { key } else { key.to_ascii_uppercase() };
            }
            next = read.next_offset;
        }
        String::from_utf8_lossy(&keys[reader.log_start().0 as usize..]).into_owned()
    }

    /// Checks that Raft finds the same log as before.
    fn assert_same_entries(&self) {
        let place = |entry: &Entry| (entry.index, entry.term, entry.base_offset, entry.body.span());
        let read =
            read_entries(&self.reader(), Index(2), self.model.last_index().next()).expect("it can be read");
        assert!(read.iter().map(place).eq(self.model.entries.iter().map(place)), "{read:?}");
    }

    fn restart(&mut self, crash: Crash) -> CompactionState {
        self.disk = self.disk.crash(crash);
        let (store, found) = reopen(&self.disk, 2);
        assert_eq!((found[0].health, found[0].last_index), (ReplicaHealth::Sound, self.model.last_index()));
        assert_eq!(found[0].commit.0 + found[0].tail.len() as u64, found[0].last_index.0);
        assert_eq!(partition_files(&self.disk, ".seg").len(), found[0].segments.len());
        self.store = store;
        found[0].compaction
    }
}

#[test]
fn the_newest_record_of_each_key_stays_in_every_compression() {
    for compression in Compression::ALL {
        let mut log = KeyedLog::new(BATCHES, compression);
        assert_eq!(
            log.compact().unwrap(),
            CleanPart { end_offset: Offset(22), first_tombstone: Some(Offset(14)) }
        );
        assert_eq!(log.keys(), COMPACTED);
        log.assert_same_entries();
        for path in [Path::new(""), &partition_dir()] {
            let summary = inspect(&log.disk, path, &mut drop).unwrap();
            assert_eq!((summary.entries, summary.records, summary.findings), (16, 7, 0));
        }
        let at_time = |time_ms| log.reader().offset_for_time(time_ms, 2_000, Offset(22)).unwrap().unwrap().0;
        assert_eq!([1_002, 1_007, 1_011].map(at_time), [0, 8, 14].map(Offset));
    }
}

#[test]
fn only_expired_tombstones_are_removed_and_records_without_keys_stay() {
    let mut log = KeyedLog::new("_ ab A_ B", Compression::None);
    log.compact().unwrap();
    log.order.tombstones_below = Offset(5);
    let clean = log.compact().unwrap();
    assert_eq!((log.keys().as_str(), clean.first_tombstone), ("_..._B", Some(Offset(5))));
    let state = CompactionState { clean, expired_below: Offset(5), expiring: Some((Offset(6), 77)) };
    log.store.persist_round(vec![ReplicaWrite { compaction: Some(state), ..log.model.write() }]).unwrap();
    assert_eq!(log.restart(Crash::Machine { seed: 1 }), state);
}

#[test]
fn a_copy_for_a_queue_does_not_replace_a_newer_record_of_its_key() {
    let mut log = KeyedLog::new("a ab az", Compression::None);
    log.compact().unwrap();
    assert_eq!(log.keys(), ".abaz");
}

#[test]
fn any_number_of_emptied_entries_take_one_frame_in_each_term() {
    let mut log = KeyedLog::new(&"a ".repeat(300), Compression::None);
    log.compact().unwrap();
    let files = partition_files(&log.disk, ".seg");
    assert_eq!((files.len(), &files[0]), (2, &partition_dir().join("00000000000000000002-1.1.seg")));
    let bytes = bytes_of(&log.disk, &files[0]);
    assert_eq!(bytes.len(), 136 + 66 + 67 + 173);
    // Kind 6, and 291 entries of span 1.
    assert_eq!((bytes[202 + 10], &bytes[202 + 64..202 + 67]), (6, &[1, 0xa3, 2][..]));
    assert_eq!(log.reader().entries(Index(100), Index(300), 200).unwrap().len(), 3);
    log.assert_same_entries();
}

#[test]
fn segments_of_different_ages_are_not_merged() {
    let mut log = KeyedLog::new(&"a ".repeat(24), Compression::None);
    log.order.merged_ms_max = 7;
    log.compact().unwrap();
    assert_eq!(partition_files(&log.disk, ".1.seg").len(), 3);
}

#[test]
fn a_map_for_one_key_needs_many_passes_for_the_same_result() {
    let mut log = KeyedLog::new(BATCHES, Compression::None);
    log.options.key_map_bytes_max = 0;
    let ends = [(); 15].map(|()| log.compact().unwrap().end_offset.0);
    assert_eq!(ends, [1, 2, 3, 8, 9, 10, 11, 12, 14, 15, 16, 17, 20, 21, 22]);
    assert_eq!(log.keys(), COMPACTED);
}

#[test]
fn a_crash_or_an_error_at_any_operation_loses_no_newest_record() {
    let mut whole = KeyedLog::new(BATCHES, Compression::None);
    let first = whole.disk.operations();
    whole.compact().unwrap();
    assert!(whole.disk.operations() - first > 40);
    for operation in first..whole.disk.operations() {
        let power_cuts = (0..4).map(|seed| (Fault::Stop, Crash::Machine { seed: operation * 4 + seed }));
        for (fault, crash) in
            power_cuts.chain([Fault::Stop, Fault::Io, Fault::Full].map(|fault| (fault, Crash::Process)))
        {
            let mut log = KeyedLog::new(BATCHES, Compression::None);
            log.disk.plan_fault(operation, fault);
            let _ = log.compact();
            log.restart(crash);
            log.assert_same_entries();
            log.compact().unwrap();
            assert_eq!(log.keys(), COMPACTED, "{fault:?} at operation {operation}, {crash:?}");
        }
    }
}

#[test]
fn a_trim_an_install_snapshot_or_a_deletion_may_come_after_any_step() {
    let start = TrimPoint {
        prev_index: Index(50),
        prev_term: Term(3),
        base_offset: Offset(22),
        log_start: Offset(22),
        ..TrimPoint::INITIAL
    };
    let nothing = KeyedLog::new(BATCHES, Compression::None).model.write();
    let writes = [
        (ReplicaWrite { trim: Some(Trim::Offset(Offset(8))), ..nothing.clone() }, Some(&COMPACTED[8..])),
        (ReplicaWrite { install: Some((start, membership(1, &[1]))), ..nothing.clone() }, Some("")),
        (ReplicaWrite { delete: true, ..nothing }, None),
    ];
    for (write, expected) in writes {
        for at in 0.. {
            let (mut log, mut has_interfered) = (KeyedLog::new(BATCHES, Compression::None), false);
            log.store.set_allocates_ahead(false); // files are deleted at once
            let interfere = |number, log: &mut KeyedLog| {
                if number == at {
                    log.store.persist_round(vec![write.clone()]).unwrap();
                    has_interfered = true;
                }
            };
            log.compact_beside(interfere).unwrap();
            if !has_interfered {
                break;
            }
            if let Some(expected) = expected {
                assert_eq!(log.keys(), expected, "after step {at}");
                let listed = inspect(&log.disk, Path::new(""), &mut drop).unwrap().segments;
                assert_eq!(partition_files(&log.disk, ".seg").len() as u64, listed, "after step {at}");
            }
        }
    }
}

#[test]
fn a_scrub_beside_a_pass_finds_nothing_and_ends() {
    let (mut log, mut cursor) = (KeyedLog::new(BATCHES, Compression::None), None);
    let mut scrub = |log: &KeyedLog| {
        let report = log.reader().scrub(cursor, 1).unwrap();
        assert_eq!(report.bad, []);
        cursor = report.next;
        cursor.map(|_| report.read_bytes)
    };
    log.compact_beside(|_, log| _ = scrub(log)).unwrap();
    while scrub(&log).is_some() {}
    assert_eq!(std::iter::from_fn(|| scrub(&log)).sum::<u64>(), log.reader().size_bytes());
}

#[test]
fn a_full_disk_or_a_corrupt_frame_ends_a_pass_and_changes_nothing() {
    let mut log = KeyedLog::new(BATCHES, Compression::None);
    let files = partition_files(&log.disk, "");
    log.disk.set_capacity_bytes(log.disk.space_bytes() + 10_000);
    log.options.free_bytes_min = 9_900;
    assert!(matches!(log.compact(), Err(CompactionError::Write { .. })));
    log.options.free_bytes_min = 0;
    log.disk.flip_bit(&partition_files(&log.disk, ".seg")[2], 8 * 300).unwrap();
    assert!(matches!(log.compact(), Err(CompactionError::Read(ReadError::Corrupt(_)))));
    assert_eq!(partition_files(&log.disk, ""), files);
}
