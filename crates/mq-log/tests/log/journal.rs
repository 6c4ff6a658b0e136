//! The journal: what it saves, and what becomes of it when a disk is damaged, full or failing. Crashes at every point are in
//! `tests/crash`.

use crate::fixture::*;
use mq_log::disk::{Crash, Fault};
use mq_log::inspect::{Item, Problem, inspect, inspect_replica};
use mq_log::{Disk, FileChecks, MemDisk, Options, OsDisk, PersistError, RoundReport, ShardStore, repair};
use mq_types::persist::{LostReason, NewReplica, ReplicaHealth, ReplicaWrite, TrimPoint};
use mq_types::{Offset, QuorumId};
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(crate) const PAGE_BYTES: usize = 4 << 10;

pub(crate) fn options(shards: u16) -> Options {
    Options { journal_bytes: 64 << 10, tail_bytes_max: 0, ..Options::new(shards, [9; 32]) }
}

/// A store with a journal, and what its logs must hold.
pub(crate) struct Logs<D: Disk> {
    pub(crate) store: ShardStore<D>,
    pub(crate) models: Vec<Model>,
}

impl<D: Disk> Logs<D> {
    pub(crate) fn new(disk: &D, count: u64, voters: &[u32]) -> Logs<D> {
        Logs::of(disk, (0..count).map(|at| QuorumId(PARTITION.0 + at)), voters)
    }

    fn of(disk: &D, quorums: impl IntoIterator<Item = QuorumId>, voters: &[u32]) -> Logs<D> {
        Logs::in_store(open(disk, options(1)).remove(0).store, quorums, voters)
    }

    pub(crate) fn in_store(
        mut store: ShardStore<D>,
        quorums: impl IntoIterator<Item = QuorumId>,
        voters: &[u32],
    ) -> Logs<D> {
        store.allow_journal();
        let (start, membership) = (TrimPoint::INITIAL, membership(1, voters));
        let create = NewReplica { start, membership, accepted: true, snapshot: None };
        let models = Vec::from_iter(quorums.into_iter().map(|quorum| Model::of(&create, quorum, replica(1))));
        let writes =
            models.iter().map(|model| ReplicaWrite { create: Some(create.clone()), ..model.write() });
        store.persist_round(writes.collect()).expect("nothing fails");
        Logs { store, models }
    }

    pub(crate) fn try_append(&mut self, sizes: &[u32]) -> Result<RoundReport, PersistError> {
        let write = |model: &Model| ReplicaWrite { entries: model.next_entries(2, sizes), ..model.write() };
        let writes = Vec::from_iter(self.models.iter().map(write));
        let report = self.store.persist_round(writes.clone())?;
        self.models.iter_mut().zip(&writes).for_each(|(model, write)| model.apply(write));
        Ok(report)
    }

    /// One round that appends to all logs.
    pub(crate) fn append(&mut self, sizes: &[u32]) -> RoundReport {
        self.try_append(sizes).expect("nothing fails")
    }

    /// One round that appends to the logs with these numbers.
    pub(crate) fn append_to(&mut self, logs: Range<usize>, sizes: &[u32]) {
        let mut all = std::mem::take(&mut self.models);
        self.models = all[logs.clone()].to_vec();
        self.append(sizes);
        all[logs].swap_with_slice(&mut self.models);
        self.models = all;
    }

    pub(crate) fn checkpoint(&mut self) -> Result<(), PersistError> {
        self.store.idle()?;
        while let Some(step) = self.store.next_checkpoint_step() {
            self.store.finish_checkpoint_step(step.run())?;
        }
        Ok(())
    }
}

pub(crate) fn assert_recovers<D: Disk>(disk: &D, shards: u16, models: &[Model]) {
    let found = found_on(&open(disk, options(shards)));
    for model in models {
        let (replica, entries) = &found[&model.quorum];
        model.matches(replica, entries).unwrap_or_else(|error| panic!("{error}"));
    }
}

pub(crate) fn healths(disk: &MemDisk) -> Vec<ReplicaHealth> {
    open(disk, options(1)).remove(0).recovered.iter().map(|replica| replica.health).collect()
}

pub(crate) fn journal_file<D: Disk>(disk: &D) -> Option<PathBuf> {
    let names = disk.list(Path::new("state/0")).expect("it exists").into_iter().map(|entry| entry.name);
    names.into_iter().find(|name| name.ends_with(".journal")).map(|name| Path::new("state/0").join(name))
}

pub(crate) fn power_cut(disk: &MemDisk) -> MemDisk {
    disk.fork().crash_keeping([])
}

fn problems(disk: &MemDisk) -> Vec<Problem> {
    let mut found = Vec::new();
    let mut sink = |item| {
        if let Item::Finding(finding) = item {
            found.push(finding.problem);
        }
    };
    inspect(disk, Path::new(""), &mut sink).expect("it can be listed");
    found
}

#[test]
fn small_appends_to_many_logs_take_one_sync_and_survive_a_power_cut_and_other_shards() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 10, &[1]);
    for _ in 0..5 {
        let report = logs.append(&[1, 2]);
        assert_eq!((report.syncs, report.journaled_count), (1, 10));
    }
    for shards in [1, 3] {
        assert_recovers(&power_cut(&disk), shards, &logs.models);
    }
}

#[test]
fn single_logs_large_appends_and_the_metadata_are_written_only_once() {
    let disk = MemDisk::new();
    assert_eq!(Logs::new(&disk, 1, &[1]).append(&[1]).journaled_count, 0);
    assert_eq!(journal_file(&disk), None);

    let mut logs = Logs::of(&MemDisk::new(), [CONTROLLER, PARTITION, QuorumId(1025)], &[1]);
    assert_eq!(logs.append(&[0]).journaled_count, 2);
    assert_eq!(logs.append(&[4_000]).journaled_count, 0);
}

#[test]
fn readers_and_the_scrub_see_frames_that_no_segment_has_yet() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    logs.append(&[1, 2]);
    logs.checkpoint().unwrap();
    let stored = bytes_of(&disk, &partition_files(&disk, ".seg")[0]);
    logs.append(&[3, 0, 1]);
    assert_eq!(bytes_of(&disk, &partition_files(&disk, ".seg")[0]), stored);

    let (model, reader) = (&logs.models[0], logs.store.reader(PARTITION).unwrap());
    let end = model.next_offset();
    assert_eq!(read_batches(&reader, Offset(0), end).unwrap(), batches_of(model, Offset(0), end));
    assert_eq!(
        read_entries(&reader, model.entries[0].index, model.last_index().next()).unwrap(),
        model.entries
    );
    let scrubbed = reader.scrub(None, 1 << 20).unwrap();
    assert_eq!((scrubbed.read_bytes, scrubbed.bad), (reader.size_bytes(), Vec::new()));
}

#[test]
fn a_full_journal_leaves_rounds_to_the_segments_until_a_checkpoint_has_ended() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    for _lap in 0..3 {
        let journaled = Vec::from_iter((0..16).map(|_| logs.append(&[1]).journaled_count));
        assert_eq!(journaled, [[2; 14].as_slice(), &[0; 2]].concat());
        assert_recovers(&power_cut(&disk), 1, &logs.models);
        logs.checkpoint().unwrap();
    }
}

#[test]
fn a_clean_stop_leaves_no_journal_on_a_real_disk_and_a_kill_loses_nothing() {
    for is_clean in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let disk = OsDisk::new(directory.path());
        let mut logs = Logs::new(&disk, 3, &[1]);
        for round in 0..40 {
            assert_eq!(logs.append(&[1, 30, 40]).journaled_count, 3);
            if round % 3 == 2 {
                logs.checkpoint().unwrap();
            }
        }
        if is_clean {
            logs.store.close().unwrap();
        }
        assert_eq!(journal_file(&disk).is_none(), is_clean);
        assert_recovers(&disk, 2, &logs.models);
    }
}

#[test]
fn an_unused_journal_is_removed_after_a_checkpoint_and_the_next_round_gets_a_new_one() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    for _ in 0..2 {
        assert_eq!(logs.append(&[1]).journaled_count, 2);
        assert!(!logs.store.retire_journal().unwrap());
        assert_recovers(&power_cut(&disk), 1, &logs.models);

        let step = logs.store.next_checkpoint_step().unwrap();
        assert!(!logs.store.retire_journal().unwrap());
        logs.store.finish_checkpoint_step(step.run()).unwrap();
        assert!(logs.store.retire_journal().unwrap());
        assert_eq!(journal_file(&disk), None);
        assert_recovers(&power_cut(&disk), 1, &logs.models);
    }
}

#[test]
fn one_flipped_byte_damages_at_most_one_replica() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 3, &[1, 2, 3]);
    logs.append(&[1]);
    logs.append(&[2]);
    let file = journal_file(&disk).unwrap();

    let (mut damaged_count, mut frames_bytes) = (0, 0);
    for model in &logs.models {
        frames_bytes += model.entries.iter().map(|entry| 64 + entry.body.len_bytes()).sum::<usize>();
    }
    // The first block is empty, and the page after the last one is looked at too.
    for at in PAGE_BYTES..4 * PAGE_BYTES {
        let damaged = power_cut(&disk);
        damaged.flip_bit(&file, 8 * at as u64 + at as u64 % 8).unwrap();
        let recovered = open(&damaged, options(1)).remove(0).recovered;
        for (replica, model) in recovered.iter().zip(&logs.models) {
            assert_eq!(replica.last_index, model.last_index(), "byte {at}");
        }
        let unsound =
            Vec::from_iter(recovered.iter().map(|it| it.health).filter(|it| *it != ReplicaHealth::Sound));
        assert!(matches!(unsound[..], [] | [ReplicaHealth::Damaged]), "byte {at}: {unsound:?}");
        damaged_count += unsound.len();
    }
    assert_eq!(damaged_count, frames_bytes);
}

#[test]
fn a_corrupt_append_does_not_replace_good_frames() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    logs.append(&[1]);
    logs.append(&[4_000]);
    let file = journal_file(&disk).unwrap();
    disk.damage(&file, |bytes| bytes[PAGE_BYTES + 200..][..100].fill(7)).unwrap();
    assert_recovers(&power_cut(&disk), 1, &logs.models);
}

#[test]
fn a_sector_of_zeros_in_a_synced_block_does_not_pass_for_a_torn_write() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    logs.append(&[100]);
    logs.models.remove(0);
    logs.append(&[1]);
    let file = journal_file(&disk).unwrap();
    disk.damage(&file, |bytes| bytes[PAGE_BYTES + 512..][..1_024].fill(0)).unwrap();
    assert_eq!(
        healths(&power_cut(&disk)),
        [ReplicaHealth::Lost(LostReason::CorruptEnd), ReplicaHealth::Sound]
    );
}

#[test]
fn replicas_are_lost_with_their_journal_and_a_repair_can_cut_them() {
    let disk = MemDisk::new();
    let mut logs = Logs::of(&disk, [CONTROLLER, PARTITION, QuorumId(1025)], &[1]);
    logs.append(&[0]);
    logs.append(&[0]);
    let file = journal_file(&disk).unwrap();

    let both_tables = |page: usize| {
        move |bytes: &mut Vec<u8>| {
            [20, PAGE_BYTES - 20].iter().for_each(|at| bytes[page * PAGE_BYTES + at] ^= 1);
        }
    };
    let harms: [&dyn Fn(&MemDisk); 5] = [
        &|disk| disk.unlink(&file).unwrap(),
        &|disk| disk.damage(&file, Vec::clear).unwrap(),
        &|disk| disk.damage(&file, both_tables(1)).unwrap(),
        &|disk| disk.damage(&file, both_tables(2)).unwrap(),
        &|disk| disk.damage(&file, |bytes| bytes[2 * PAGE_BYTES..3 * PAGE_BYTES].fill(0xAB)).unwrap(),
    ];
    let lost = ReplicaHealth::Lost(LostReason::CorruptEnd);
    for (number, harm) in harms.iter().enumerate() {
        let harmed = power_cut(&disk);
        harm(&harmed);
        assert!(problems(&harmed).contains(&Problem::JournalUnknown), "harm {number}");
        assert_eq!(healths(&harmed.fork()), [ReplicaHealth::Sound, lost, lost], "harm {number}");

        let plan = repair::plan(&harmed).unwrap();
        repair::apply(harmed.clone(), options(1), &plan).unwrap();
        assert_eq!(healths(&harmed), [ReplicaHealth::Sound; 3], "harm {number}");
        let kept = harmed.names(Path::new("quarantine")).unwrap();
        assert_eq!(kept.iter().any(|name| name.ends_with(".journal")), number > 0, "harm {number}");
    }
}

#[test]
fn a_journal_that_is_deleted_under_the_broker_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let disk = OsDisk::new(directory.path());
    let mut logs = Logs::new(&disk, 2, &[1]);
    logs.append(&[1]);
    let writes = Vec::from_iter(logs.models.iter().map(Model::write));
    FileChecks::default().before_round(&logs.store, &writes, 0).unwrap();

    disk.unlink(&journal_file(&disk).unwrap()).unwrap();
    let error = FileChecks::default().before_round(&logs.store, &writes, 0).unwrap_err();
    assert!(error.to_string().contains(".journal: it was deleted"), "{error}");
}

#[test]
fn inspections_and_plans_see_the_journal_and_change_nothing() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    logs.append(&[1, 2]);
    logs.store.idle().unwrap();
    let killed = crash_process(&disk);
    let operations = killed.operations();

    let whole = inspect(&killed, Path::new(""), &mut drop).unwrap();
    assert_eq!((whole.records, whole.findings), (6, 0));
    let one = inspect_replica(&killed, &partition_dir(), Path::new(""), &mut drop).unwrap();
    assert_eq!((one.records, one.findings), (3, 0));
    assert_eq!(repair::plan(&killed).unwrap(), repair::Plan::default());
    assert_eq!(killed.operations(), operations);
}

#[test]
fn a_failed_checkpoint_is_final_and_the_next_start_has_everything() {
    for operation in 0.. {
        let disk = MemDisk::new();
        let mut logs = Logs::new(&disk, 2, &[1]);
        logs.append(&[1, 2]);
        disk.plan_fault(disk.operations() + operation, Fault::Io);
        if logs.checkpoint().is_ok() {
            assert!(operation > 5, "only {operation} operations were tried");
            return;
        }
        assert!(matches!(logs.try_append(&[1]), Err(PersistError::Failed)));

        let restarted = disk.crash(Crash::Process);
        drop(open(&restarted, options(1)));
        assert_recovers(&power_cut(&restarted), 1, &logs.models);
    }
}

#[test]
fn a_round_does_not_seal_a_segment_whose_checkpoint_has_failed_unnoticed() {
    for operation in 0.. {
        let disk = MemDisk::new();
        let mut logs = Logs::new(&disk, 2, &[1]);
        logs.append(&[1, 2]);
        logs.store.idle().unwrap();
        let step = logs.store.next_checkpoint_step().unwrap();

        // The step runs on another thread, and its outcome has yet to reach the store.
        let failing = disk.operations() + operation;
        disk.plan_fault(failing, Fault::Io);
        let _finished = step.run();
        if disk.operations() <= failing {
            assert!(operation > 3, "only {operation} operations were tried");
            return;
        }

        // A state record that names the next segment would keep the journal from being replayed into this one.
        let rolls = logs.models.iter().map(|model| ReplicaWrite { roll: true, ..model.write() });
        let _refused_or_written_again = logs.store.persist_round(rolls.collect());

        let restarted = disk.crash(Crash::Process);
        drop(open(&restarted, options(1)));
        assert_recovers(&power_cut(&restarted), 1, &logs.models);
    }
}

#[test]
fn a_full_disk_refuses_the_round_and_never_the_checkpoint() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    logs.append(&[1]);
    disk.set_capacity_bytes(disk.space_bytes());
    let refusal = (0..10).find_map(|_| logs.try_append(&[50]).err());
    assert!(matches!(refusal, Some(PersistError::DiskFull { .. })), "{refusal:?}");
    logs.checkpoint().unwrap();

    disk.set_capacity_bytes(u64::MAX);
    assert_recovers(&power_cut(&disk), 1, &logs.models);
}

#[test]
fn a_disk_without_room_for_a_journal_does_without_one() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 2, &[1]);
    disk.set_capacity_bytes(disk.space_bytes() + 1_000);
    assert_eq!(logs.append(&[1]).journaled_count, 0);
    assert_eq!(journal_file(&disk), None);

    disk.set_capacity_bytes(u64::MAX);
    logs.store.idle().unwrap();
    assert_eq!(logs.append(&[1]).journaled_count, 2);
}

#[test]
fn the_bytes_of_a_block_and_of_its_mark_are_pinned() {
    let disk = MemDisk::new();
    Logs::new(&disk, 2, &[1]).append(&[1]);
    let block = &bytes_of(&disk, &journal_file(&disk).unwrap())[PAGE_BYTES..2 * PAGE_BYTES];
    assert_eq!(block[..8], [2, 0, 0, 0, 2, 0, 0, 0], "the stamp of the first lap, and two appends");
    assert_eq!(block[PAGE_BYTES - 8..], [2, 0, 0, 0, 3, 0, 0, 0]);
    assert_eq!(crc32fast::hash(block), 1_040_918_141);

    // Versions without journals read only blocks of version 1.
    let state = bytes_of(&disk, Path::new("state/0/1.a"));
    assert!(state.windows(6).any(|bytes| bytes == b"mqst\x02\x00"));
}
