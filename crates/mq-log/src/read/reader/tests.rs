//! Reads whose segment is deleted meanwhile, and how much a read takes from the disk.

use super::*;
use crate::{DiskFile, MemDisk, Options, ShardStore};
use mq_types::BrokerId;
use mq_types::persist::{Membership, NewReplica, ReplicaWrite, Trim, TrimPoint};

const QUORUM: QuorumId = QuorumId(1024);

/// A log with one segment of ten entries. Each entry is larger than half of what a walk reads at once.
fn ten_entries(disk: &MemDisk) -> (ShardStore<MemDisk>, ReplicaWrite) {
    let mut store = crate::open(disk.clone(), Options::new(1, [1; 32])).expect("it is empty").remove(0).store;
    let replica = ReplicaId::new(BrokerId(1), 1);
    let membership = Membership { conf_index: Index(1), voters: vec![replica], ..Membership::default() };
    let write = ReplicaWrite::new(QUORUM, replica);
    let entries = (2..12).map(|index| Entry {
        index: Index(index),
        term: Term(1),
        base_offset: Offset(0),
        appended_at_ms: 5,
        body: Body::Command(vec![b'x'; 20_000].into()),
    });
    let create = NewReplica { start: TrimPoint::INITIAL, membership, accepted: true, snapshot: None };
    let first = ReplicaWrite { create: Some(create), entries: entries.collect(), ..write.clone() };
    store.persist_round(vec![first]).expect("nothing fails");
    (store, write)
}

#[test]
fn a_segment_deleted_during_a_read_is_reported_as_trimmed_and_not_as_damaged() {
    let disk = MemDisk::new();
    let (mut store, write) = ten_entries(&disk);
    let reader = store.reader(QUORUM).expect("it is here");
    let begin = Target::Index(Index(3));
    let segment = reader.segments(begin).expect("it is kept").remove(0);
    let mut cursor = reader.cursor(&segment, begin).expect("it can be read").expect("it is there");

    let trim = ReplicaWrite { commit: Index(11), trim: Some(Trim::Index(Index(11))), ..write };
    assert!(store.persist_round(vec![trim]).expect("nothing fails").has_files_to_delete);
    // Shorten the file, as the step by step deletion of a larger file does.
    let mut waiting =
        crate::deletion::list(&disk).expect("it can be listed").into_iter().map(paths::deleting_path);
    let path = waiting.find(|path| path.extension().is_some_and(|extension| extension == "seg"));
    let file = disk.open(&path.expect("the segment waits in deleting/")).expect("it is there");
    file.set_len(300).expect("it is shorter");

    let found = cursor.seek(Target::Index(Index(9)), |header| header.index == Index(9));
    let error = found.expect_err("its end is gone");
    assert!(matches!(error, ReadError::Corrupt(_)), "{error}");
    let told = reader.failed(&segment, error);
    assert!(matches!(told, ReadError::BelowStart { .. }), "{told}");
}

#[test]
fn entries_that_have_no_room_in_the_result_are_not_read_from_the_disk() {
    let disk = MemDisk::new();
    let (store, _) = ten_entries(&disk);
    let reader = store.reader(QUORUM).expect("it is here");
    let reads_for = |until| {
        let before = disk.reads();
        let entries = reader.entries(Index(3), Index(until), 50_000).expect("they can be read");
        assert_eq!(entries.len(), 2, "two entries of 20,000 bytes fit into 50,000");
        disk.reads() - before
    };
    assert_eq!(reads_for(12), reads_for(5));
}

#[test]
fn a_read_whose_segment_is_swapped_meanwhile_begins_again() {
    use crate::compaction::{Compactor, CompactorOptions};
    use mq_types::compaction::{CompactionOrder, CompactionReport};

    let (mut store, write) = ten_entries(&MemDisk::new());
    let mut entry = store.reader(QUORUM).unwrap().entries(Index(11), Index(12), 1).unwrap().remove(0);
    (entry.index, entry.body) = (Index(12), Body::Data(Batch::emptied(entry.base_offset, 1, entry.term)));
    let nothing = ReplicaWrite { commit: Index(12), ..ReplicaWrite::new(QUORUM, write.replica) };
    store.persist_round(vec![ReplicaWrite { entries: vec![entry], roll: true, ..nothing.clone() }]).unwrap();
    let reader = store.reader(QUORUM).unwrap();
    let options = CompactorOptions {
        key_map_bytes_max: 0,
        step_bytes_max: 1 << 30,
        decompressed_bytes_max: 0,
        free_bytes_min: 0,
    };
    let order = CompactionOrder {
        outcomes: Default::default(),
        quorum: QUORUM,
        replica: write.replica,
        dirty_from: Offset(0),
        through: Index(12),
        tombstones_below: Offset(0),
        merged_bytes_max: 0,
        merged_ms_max: 0,
    };
    let mut compactor = Compactor::new(options, [2; 32]);
    compactor.begin(reader.clone(), order);
    let mut generations = Vec::new();
    let found = reader.across_swaps(|| {
        let segment = reader.segments(Target::Index(Index(5)))?.remove(0);
        generations.push(segment.number.generation());
        if let Some(CompactionReport::Rewritten(swap)) = compactor.step(0).report {
            store.persist_round(vec![ReplicaWrite { swap: Some(swap), ..nothing.clone() }]).unwrap();
        }
        reader.find_in(&segment, Target::Index(Index(5)), |header| header.index == Index(5))
    });
    assert_eq!((found.unwrap().unwrap().index, generations), (Index(5), vec![0, 1]));
}
