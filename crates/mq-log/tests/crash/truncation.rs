//! A write that a crash has cut short, at every byte.

use crate::fixture::*;
use mq_log::{MemDisk, Options};
use mq_types::persist::{ReplicaHealth, ReplicaWrite};
use mq_types::{Body, Entry, Index, Offset};
use std::path::{Path, PathBuf};

/// The size in bytes of the tail that is truncated.
const TAIL_BYTES: u64 = 64 << 10;

/// A log whose newest segment ends with 64 KiB of frames of about 4 KiB each, written in one round that was not
/// acknowledged. Returns the segment, and the end position and index of each frame from just before the tail on.
fn long_tail(disk: &MemDisk) -> (Model, PathBuf, Vec<(u64, Index)>) {
    let mut store = open(disk, Options::new(1, [1; 32])).remove(0).store;
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 0, 2]);
    let file = partition_files(disk, ".seg").remove(0);
    let mut end = frames_end(disk, &file);
    let mut ends = vec![(end, model.last_index())];
    let mut entries: Vec<Entry> = Vec::new();
    while end < ends[0].0 + TAIL_BYTES {
        let index = Index(model.last_index().0 + 1 + entries.len() as u64);
        let body = Body::Command(vec![index.0 as u8; 4000 + index.0 as usize].into());
        end += 64 + body.len_bytes() as u64;
        ends.push((end, index));
        let base_offset = model.next_offset();
        entries.push(Entry { index, term: model.last_term(), base_offset, appended_at_ms: 2000, body });
    }
    let write = ReplicaWrite { entries, ..model.write() };
    persist(&mut store, &mut model, &write);
    drop(store);
    (model, file, ends)
}

/// Truncates the segment to each of these lengths and opens the store.
fn cut_at(disk: &MemDisk, model: &Model, file: &Path, ends: &[(u64, Index)], lens: &[u64]) {
    for len in lens {
        let disk = disk.fork();
        disk.damage(file, |bytes| bytes.truncate(*len as usize)).expect("it exists");
        let shard = open(&disk, Options::new(1, [2; 32])).remove(0);
        let found = &shard.recovered[0];
        let last =
            ends.iter().rev().find(|(end, _)| end <= len).expect("the tail begins with a whole frame").1;
        assert_eq!((found.health, found.last_index), (ReplicaHealth::Sound, last), "cut at {len}");
        let whole = ends.iter().any(|(end, _)| end == len);
        assert_eq!(
            found.segments.len(),
            if whole { 1 } else { 2 },
            "cut at {len}: a torn end begins a segment"
        );
        let reader = shard.store.reader(PARTITION).expect("it was recovered");
        // If the segment ends with a whole frame, read all entries. Otherwise read only the last one, to save time.
        let from = if whole { Index(2) } else { last };
        let entries = reader.entries(from, Index(u64::MAX), usize::MAX).expect("all of it is good");
        let expected = &model.entries[from.0 as usize - 2..last.0 as usize - 1];
        assert!(entries == expected, "cut at {len}: other entries");
        assert_eq!(found.next_offset, Offset(3), "cut at {len}");
    }
}

#[test]
fn a_log_truncated_at_any_byte_keeps_the_whole_frames_before_it() {
    let disk = MemDisk::new();
    let (model, file, ends) = long_tail(&disk);
    let disk = crash_process(&disk);
    let (first, last) = (ends[0].0, ends[ends.len() - 1].0);
    let lens: Vec<u64> = (first..=last).collect();
    assert!(last - first >= TAIL_BYTES);
    let (one, other) = lens.split_at(lens.len() / 2);
    std::thread::scope(|scope| {
        scope.spawn(|| cut_at(&disk, &model, &file, &ends, one));
        cut_at(&disk, &model, &file, &ends, other);
    });
}
