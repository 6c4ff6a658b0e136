//! How many bytes and how many files stay in the page cache.

use super::{CachedTail, RANGES_MAX_COUNT};
use crate::disk::MemFile;
use crate::{Disk, MemDisk};
use std::path::{Path, PathBuf};

fn push(tail: &mut CachedTail<MemFile>, disk: &MemDisk, number: usize, bytes: u64) {
    let path = PathBuf::from(number.to_string());
    let file = disk.create(&path).expect("it is new");
    tail.push(path, file, 136..136 + bytes);
}

#[test]
fn small_ranges_of_many_sealed_segments_do_not_keep_their_files_open() {
    let (disk, mut tail) = (MemDisk::new(), CachedTail::new(1 << 30));
    for number in 0..3 * RANGES_MAX_COUNT {
        push(&mut tail, &disk, number, 100);
    }
    assert_eq!(tail.ranges.len(), RANGES_MAX_COUNT);
    assert_eq!(tail.bytes, 100 * RANGES_MAX_COUNT as u64);
    assert_eq!(tail.ranges[0].path, PathBuf::from((2 * RANGES_MAX_COUNT).to_string()), "the oldest go");
}

#[test]
fn the_newest_bytes_are_kept_up_to_the_limit() {
    let (disk, mut tail) = (MemDisk::new(), CachedTail::new(1_000));
    for number in 0..5 {
        push(&mut tail, &disk, number, 400);
    }
    let kept: Vec<_> = tail.ranges.iter().map(|cached| cached.path.clone()).collect();
    assert_eq!((kept, tail.bytes), (vec![PathBuf::from("3"), PathBuf::from("4")], 800));
}

/// The sum decides when the oldest ranges are dropped. If deleted files still counted, the newest bytes, which are
/// read most, would be dropped too.
#[test]
fn deleted_files_no_longer_count() {
    let (disk, mut tail) = (MemDisk::new(), CachedTail::new(1_000));
    for (number, bytes) in [(0, 300), (1, 500), (2, 100)] {
        push(&mut tail, &disk, number, bytes);
    }
    tail.forget(|path| path == Path::new("1"));
    assert_eq!(tail.bytes, 400);
    push(&mut tail, &disk, 3, 600);
    let kept: Vec<_> = tail.ranges.iter().map(|cached| cached.path.clone()).collect();
    assert_eq!(kept, [PathBuf::from("0"), PathBuf::from("2"), PathBuf::from("3")], "all of it fits");
}
