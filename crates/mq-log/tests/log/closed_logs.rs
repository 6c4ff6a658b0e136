//! Logs that are closed because they are not being written. `properties` closes them between random writes.

use crate::fixture::*;
use mq_log::disk::Fault;
use mq_log::{Disk, MemDisk, Options, ShardStore};
use mq_types::persist::{LostReason, NewReplica, ReplicaHealth, ReplicaWrite, TrimPoint};
use mq_types::{Offset, QuorumId};

fn options(kept_count: usize) -> Options {
    Options { open_logs_kept_count: kept_count, index_interval_bytes: 200, ..Options::new(1, [3; 32]) }
}

struct Logs {
    disk: MemDisk,
    store: ShardStore<MemDisk>,
    models: Vec<Model>,
    now_ms: u64,
}

impl Logs {
    fn new(count: u64, kept_count: usize) -> Logs {
        let disk = MemDisk::new();
        let mut store = open(&disk, options(kept_count)).remove(0).store;
        let membership = membership(1, &[1]);
        let create = NewReplica { start: TrimPoint::INITIAL, membership, accepted: true, snapshot: None };
        let models =
            Vec::from_iter((0..count).map(|at| Model::of(&create, QuorumId(PARTITION.0 + at), replica(1))));
        let creation = |model: &Model| ReplicaWrite { create: Some(create.clone()), ..model.write() };
        store.persist_round(models.iter().map(creation).collect()).expect("nothing fails");
        Logs { disk, store, models, now_ms: 0 }
    }

    fn append_to_all(&mut self) {
        let write = |model: &Model| ReplicaWrite { entries: model.next_entries(2, &[1, 2]), ..model.write() };
        let writes = Vec::from_iter(self.models.iter().map(write));
        self.store.persist_round(writes.clone()).expect("nothing fails");
        self.models.iter_mut().zip(&writes).for_each(|(model, write)| model.apply(write));
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now_ms += 1_000;
            self.store.close_unused_logs(self.now_ms).expect("nothing fails");
        }
    }

    fn closed(&self) -> Vec<bool> {
        self.models.iter().map(|model| self.store.is_closed(model.quorum)).collect()
    }

    fn assert_readable(&self) {
        for model in &self.models {
            let reader = self.store.reader(model.quorum).expect("it is here");
            let end = model.next_offset();
            for from in (0..end.0).map(Offset) {
                assert_eq!(
                    read_batches(&reader, from, end).expect("it is sound"),
                    batches_of(model, from, end)
                );
            }
        }
    }

    fn assert_recovers(&self, disk: &MemDisk) {
        let found = found_on(&open(disk, options(0)));
        for model in &self.models {
            let (replica, entries) = &found[&model.quorum];
            model.matches(replica, entries).unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

#[test]
fn only_logs_that_are_not_written_are_closed_and_only_while_many_are_open() {
    let mut logs = Logs::new(4, 2);
    for _ in 0..10 {
        append(&mut logs.store, &mut logs.models[0], 2, &[1]);
        logs.pass(1);
    }
    assert_eq!(logs.closed(), [false, true, true, false]);
}

#[test]
fn a_closed_log_is_read_and_written_as_before() {
    let mut logs = Logs::new(2, 0);
    for _ in 0..10 {
        logs.append_to_all();
        assert_eq!(logs.closed(), [false; 2]);
        logs.pass(6);
        assert_eq!(logs.closed(), [true; 2]);
        logs.assert_readable();
    }
    logs.assert_recovers(&logs.disk.fork().crash_keeping([]));

    logs.disk.unlink(&partition_files(&logs.disk, ".idx")[0]).unwrap();
    logs.assert_readable();
}

#[test]
fn a_log_stays_open_until_a_checkpoint_has_synced_its_frames() {
    let mut logs = Logs::new(2, 0);
    logs.store.allow_journal();
    logs.append_to_all();
    logs.pass(20);
    logs.store.idle().unwrap();
    let finished = logs.store.next_checkpoint_step().unwrap().run();
    logs.pass(20);
    assert_eq!(logs.closed(), [false; 2]);

    logs.store.finish_checkpoint_step(finished).unwrap();
    logs.pass(3);
    assert_eq!(logs.closed(), [true; 2]);
    logs.append_to_all();
    logs.assert_readable();
    logs.assert_recovers(&logs.disk.fork().crash_keeping([]));
}

#[test]
fn a_closed_log_whose_segment_is_gone_or_shorter_cannot_be_written_but_deleted() {
    for (is_gone, problem) in [(true, "deleted or moved"), (false, "replaced or shortened")] {
        for delete in [false, true] {
            let mut logs = Logs::new(1, 0);
            logs.append_to_all();
            logs.pass(6);
            let segment = &partition_files(&logs.disk, ".seg")[0];
            match is_gone {
                true => logs.disk.unlink(segment).unwrap(),
                false => logs.disk.damage(segment, |bytes| bytes.truncate(200)).unwrap(),
            }
            let model = &logs.models[0];
            let entries = if delete { Vec::new() } else { model.next_entries(2, &[1]) };
            let outcome = logs.store.persist_round(vec![ReplicaWrite { delete, entries, ..model.write() }]);
            match delete {
                true => assert!(outcome.is_ok(), "{outcome:?}"),
                false => assert!(outcome.unwrap_err().to_string().contains(problem)),
            }
        }
    }
}

#[test]
fn recovery_misses_the_last_entry_of_a_closed_log_although_its_shard_was_never_idle() {
    let mut logs = Logs::new(1, 0);
    let segment = &partition_files(&logs.disk, ".seg")[0];
    logs.append_to_all();
    let earlier_bytes = frames_end(&logs.disk, segment) as usize;
    logs.append_to_all();
    logs.pass(6);
    logs.disk.damage(segment, |bytes| bytes.truncate(earlier_bytes)).unwrap();
    let health = open(&crash_process(&logs.disk), options(0))[0].recovered[0].health;
    assert_eq!(health, ReplicaHealth::Lost(LostReason::CorruptEnd));
}

#[test]
fn among_many_logs_too_the_bytes_that_a_failed_sync_left_in_the_page_cache_are_not_recovered() {
    let mut logs = Logs::new(20, 20);
    logs.append_to_all();
    append(&mut logs.store, &mut logs.models[0], 2, &[1]);
    logs.store.idle().unwrap();
    let segment = &partition_files(&logs.disk, ".seg")[0];
    let durable_bytes = frames_end(&logs.disk, segment);

    // The first operation is the write, the second the sync.
    logs.disk.plan_fault(logs.disk.operations() + 1, Fault::Io);
    let write = ReplicaWrite { entries: logs.models[0].next_entries(2, &[1]), ..logs.models[0].write() };
    logs.store.persist_round(vec![write]).expect_err("the sync fails");
    let disk = crash_process(&logs.disk);
    assert!(frames_end(&disk, segment) > durable_bytes, "it can be read");
    logs.assert_recovers(&disk);
}
