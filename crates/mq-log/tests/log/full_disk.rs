//! What the store still does on a full disk, and what it catches up on when there is space again.

use crate::fixture::*;
use mq_log::disk::{Crash, Fault};
use mq_log::{MemDisk, ShardStore, deletion};
use mq_types::persist::{NewReplica, ReplicaWrite, TrimPoint};

/// A store whose partition was deleted while the disk had no space to move its directory.
fn deleted_on_a_full_disk(disk: &MemDisk) -> ShardStore<MemDisk> {
    let mut store = fresh(disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1]);
    // The state record takes two writes and two syncs. The next operation moves the directory.
    disk.plan_fault(disk.operations() + 4, Fault::Full);
    store.persist_round(vec![ReplicaWrite { delete: true, ..model.write() }]).expect("the move can wait");
    assert!(store.reader(PARTITION).is_none(), "it is gone");
    assert_eq!(deletion::list(disk).expect("it can be listed"), [], "the fault was planned for the move");
    store
}

#[test]
fn the_directory_of_a_deleted_replica_is_moved_once_the_disk_has_room() {
    let disk = MemDisk::new();
    let mut store = deleted_on_a_full_disk(&disk);
    disk.plan_fault(disk.operations(), Fault::Full);
    assert!(!store.idle().expect("a full disk is no failure"), "it is still too full");
    assert!(store.idle().expect("nothing fails"), "now there is room");
    assert_eq!(deletion::list(&disk).expect("it can be listed").len(), 1);
    let operations = disk.operations();
    assert!(store.idle().expect("nothing fails"));
    assert_eq!(disk.operations(), operations, "there is nothing left to do");
}

#[test]
fn a_deleted_replica_whose_directory_was_not_moved_yet_stays_deleted_after_a_crash() {
    let disk = MemDisk::new();
    let store = deleted_on_a_full_disk(&disk);
    drop(store);
    for crash in [Crash::Process, Crash::Machine { seed: 3 }] {
        let disk = disk.crash(crash);
        let (_, found) = reopen(&disk, 2);
        assert_eq!(found, []);
        assert_eq!(deletion::list(&disk).expect("it can be listed").len(), 1, "the open has moved it");
    }
}

#[test]
fn no_space_is_allocated_ahead_when_that_is_switched_off() {
    let room = |allocates_ahead| {
        let disk = MemDisk::new();
        let mut store = fresh(&disk);
        store.set_allocates_ahead(allocates_ahead);
        let mut model = create_partition(&mut store);
        append(&mut store, &mut model, 2, &[1]);
        store.room_bytes(PARTITION)
    };
    assert!(room(true) > 0);
    assert_eq!(room(false), 0);
}

#[test]
fn space_that_others_need_now_is_not_allocated_ahead() {
    let fits = |capacity_bytes: u64, allocates_ahead: bool| {
        let disk = MemDisk::new();
        let mut store = fresh(&disk);
        let model = create_partition(&mut store);
        let other = NewReplica {
            start: TrimPoint::INITIAL,
            membership: membership(1, &[1]),
            accepted: true,
            snapshot: None,
        };
        store.set_allocates_ahead(allocates_ahead);
        disk.set_capacity_bytes(capacity_bytes);
        let writes = vec![
            ReplicaWrite { entries: model.next_entries(2, &[1; 8]), ..model.write() },
            ReplicaWrite { create: Some(other), ..ReplicaWrite::new(CONTROLLER, replica(1)) },
        ];
        store.persist_round(writes).is_ok()
    };
    let least = |allocates_ahead| (0..1 << 20).step_by(512).find(|&bytes| fits(bytes, allocates_ahead));
    assert_eq!(least(true), least(false));
    assert!(least(true) > Some(0), "it needs some room");
}

#[test]
fn the_state_log_takes_no_more_than_it_needs_when_little_is_free() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    disk.set_capacity_bytes(disk.space_bytes() + (200 << 10));
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1]);
}
