//! Rounds and recoveries with so many logs that they are synced together.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::disk::{Crash, Fault};
use mq_log::{Disk, MemDisk, OsDisk, ShardStore};
use mq_types::persist::{NewReplica, ReplicaHealth, ReplicaWrite, TrimPoint};
use mq_types::{Offset, QuorumId};

/// Creates logs besides that of `PARTITION`.
fn create_logs<D: Disk>(store: &mut ShardStore<D>, count: u64) -> Vec<Model> {
    let create = NewReplica {
        start: TrimPoint::INITIAL,
        membership: membership(1, &[1]),
        accepted: true,
        snapshot: None,
    };
    let models =
        Vec::from_iter((1..=count).map(|at| Model::of(&create, QuorumId(PARTITION.0 + at), replica(1))));
    let creation = |model: &Model| ReplicaWrite { create: Some(create.clone()), ..model.write() };
    store.persist_round(models.iter().map(creation).collect()).expect("nothing fails");
    models
}

fn append_to_each(models: &mut [Model]) -> Vec<ReplicaWrite> {
    let append = |model: &mut Model| {
        let write = ReplicaWrite { entries: model.next_entries(2, &[1]), ..model.write() };
        model.apply(&write);
        write
    };
    models.iter_mut().map(append).collect()
}

#[test]
fn index_points_wait_in_memory_where_readers_find_them() {
    check_waiting_points(SizedLog::roll);
    check_waiting_points(|log| assert!(log.store.idle().unwrap()));
}

fn check_waiting_points(end_the_wait: fn(&mut SizedLog)) {
    let mut log = SizedLog::with(mq_log::Options { direct_write_bytes_min: Some(1), ..defaults() });
    log.append(2, &[60_000]);
    log.calls.take(&first_segment());
    let mut others = create_logs(&mut log.store, 15);
    let points_count = |log: &SizedLog| (log.len_bytes(&first_index_file()) - 32) / 48;
    for (offset, written_count) in (1..).zip([1, 1, 1, 1, 1, 1, 1, 1, 10, 10]) {
        let write = ReplicaWrite { entries: log.entries(2, &[60_000]), ..log.model.write() };
        log.model.apply(&write);
        log.store.persist_round([vec![write], append_to_each(&mut others)].concat()).expect("nothing fails");
        assert_eq!(points_count(&log), written_count, "offset {offset}");
        assert_eq!(
            log.len_bytes(&first_segment()),
            log.reader().size_bytes(),
            "no zeros, and no whole blocks"
        );
        log.reader().meta_at(Offset(offset)).expect("it is sound");
        assert_eq!(log.calls.take(&first_segment()).reads[0].0, 136 + 60_000 * offset);
    }
    end_the_wait(&mut log);
    assert_eq!(points_count(&log), 11);
}

#[test]
fn logs_are_recovered_side_by_side_with_fewer_descriptors_than_threads() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut store = fresh(&OsDisk::new(directory.path()).allow_syncfs(false));
    let mut models = create_logs(&mut store, 100);
    store.persist_round(append_to_each(&mut models[40..70])).unwrap();
    drop(store);
    let disk = OsDisk::with_open_files_max(directory.path(), 2).allow_syncfs(false);
    let found = open(&disk, small_options(1, 2)).remove(0).recovered;
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| (it.quorum, it.last_index, it.health))),
        Vec::from_iter(models.iter().map(|it| (it.write().quorum, it.last_index(), ReplicaHealth::Sound)))
    );
}

#[test]
fn what_recovery_finds_in_many_logs_survives_a_power_cut_wherever_their_last_round_has_ended() {
    let created = MemDisk::new();
    let appends = append_to_each(&mut create_logs(&mut fresh(&created), 16));
    for fault in [Fault::Stop, Fault::Io] {
        for operation in 0.. {
            let disk = created.fork();
            let (mut store, _) = reopen(&disk, 2);
            disk.plan_fault(disk.operations() + operation, fault);
            if store.persist_round(appends.clone()).is_ok() {
                assert!(operation > 16);
                break;
            }
            let disk = crash_process(&disk);
            let (_, found) = reopen(&disk, 3);
            assert!(found.iter().all(|replica| replica.health == ReplicaHealth::Sound));
            let (_, again) = reopen(&disk.crash(Crash::Machine { seed: operation }), 4);
            assert_eq!(again, found, "{fault:?} at operation {operation}");
        }
    }
}
