//! The scrub: it reads everything that is durable, reports all corruption, and keeps to its rate.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::disk::{Disk, DiskFile};
use mq_log::{CorruptRange, MemDisk, OsDisk, Reader, ScrubOptions, ScrubStep, Scrubber};
use mq_types::persist::{NewReplica, ReplicaWrite, Trim, TrimPoint};
use mq_types::{Offset, Position, QuorumId};
use std::io::{IoSlice, Write};
use std::path::{Path, PathBuf};

/// The number of rounds that fill a log.
const ROUNDS: u32 = 12;

const DIRECTORY: &str = "quorums/1024-4294967297";

/// Scrubs a whole log in chunks of this size. Returns the corrupt ranges and the number of bytes read.
fn scrub<D: Disk>(reader: &Reader<D>, chunk_bytes: u64) -> (Vec<CorruptRange>, u64) {
    let (mut bad, mut read_bytes, mut place) = (Vec::new(), 0, None);
    for _ in 0..1_000_000 {
        let scrubbed = reader.scrub(place, chunk_bytes).expect("the disk answers");
        bad.extend(scrubbed.bad);
        read_bytes += scrubbed.read_bytes;
        place = scrubbed.next;
        if place.is_none() {
            return (bad, read_bytes);
        }
    }
    panic!("the scrub does not end");
}

/// The segment files, oldest first.
fn segments(disk: &MemDisk) -> Vec<PathBuf> {
    let names = disk.list(Path::new(DIRECTORY)).expect("it exists").into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(".seg")).map(|name| Path::new(DIRECTORY).join(name)).collect()
}

fn bytes_of(disk: &MemDisk, path: &Path) -> Vec<u8> {
    disk.open(path).expect("it exists").read_at(0, usize::MAX).expect("it can be read")
}

#[test]
fn a_sound_log_is_read_once_and_nothing_is_found() {
    let (store, _) = filled(&MemDisk::new(), ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    for chunk_bytes in [1, 100, 5_000, 1 << 30] {
        assert_eq!(scrub(&reader, chunk_bytes), (Vec::new(), reader.size_bytes()), "{chunk_bytes}");
    }
}

#[test]
fn every_bad_byte_is_reported_with_its_position_and_nothing_else() {
    let disk = MemDisk::new();
    let (store, model) = filled(&disk, ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    let files = segments(&disk);
    assert!(files.len() > 3, "{files:?}");
    for file in &files {
        for at in (0..frames_end(&disk, file) as usize).step_by(7) {
            disk.flip_bit(file, at as u64 * 8 + 3).expect("it exists");
            let (bad, _) = scrub(&reader, 700);
            assert_eq!(bad.len(), 1, "byte {at} of {}: {bad:?}", file.display());
            let place = &bad[0];
            assert!(place.file == *file && place.position <= Position(at as u64), "{at}: {place}");
            // The range covers whole entries, and begins no later than the changed byte.
            let is_border = |offset| {
                offset == model.next_offset() || model.entries.iter().any(|entry| entry.base_offset == offset)
            };
            assert!(
                place.offset <= place.end_offset && is_border(place.offset) && is_border(place.end_offset)
            );
            disk.flip_bit(file, at as u64 * 8 + 3).expect("it exists");
        }
    }
    assert_eq!(scrub(&reader, 700).0, []);
}

#[test]
fn two_bad_batches_are_reported_as_two_ranges_of_only_their_own_records() {
    let disk = MemDisk::new();
    let (store, model) = filled(&disk, ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    let batches = batches_of(&model, Offset(0), model.next_offset());
    for batch in [&batches[2], &batches[7]] {
        for file in segments(&disk) {
            let bytes = bytes_of(&disk, &file);
            let rest = &batch.rest()[..];
            if let Some(at) = bytes.windows(rest.len()).position(|window| window == rest) {
                disk.flip_bit(&file, (at + 40) as u64 * 8).expect("it exists");
            }
        }
    }
    let ranges = [&batches[2], &batches[7]].map(|b| (b.base_offset(), b.base_offset().plus(b.span())));
    let (bad, read_bytes) = scrub(&reader, 700);
    assert_eq!(bad.iter().map(|place| (place.offset, place.end_offset)).collect::<Vec<_>>(), ranges);
    assert_eq!(read_bytes, reader.size_bytes());
}

#[test]
fn a_hole_larger_than_a_chunk_is_reported_once() {
    let disk = MemDisk::new();
    let (store, model) = filled(&disk, ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    let file = &segments(&disk)[1];
    let len = bytes_of(&disk, file).len();
    let hole = len / 3..len;
    disk.damage(file, |bytes| bytes[hole.clone()].fill(0)).expect("it exists");
    for chunk_bytes in [1, 64, 200, 1 << 20] {
        let (bad, read_bytes) = scrub(&reader, chunk_bytes);
        assert_eq!(bad.len(), 1, "{chunk_bytes}: {bad:?}");
        assert!(bad[0].position <= Position(hole.start as u64), "{}", bad[0]);
        let next = model.entries.iter().find(|entry| entry.base_offset == bad[0].end_offset);
        assert!(next.is_some(), "the next segment is read as if nothing had been: {}", bad[0]);
        assert_eq!(read_bytes, reader.size_bytes());
    }
}

#[test]
fn a_scrub_continues_after_segments_that_were_trimmed_meanwhile() {
    let (mut store, mut model) = filled(&MemDisk::new(), ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    let first = reader.scrub(None, 200).expect("it is sound");
    let write = ReplicaWrite {
        commit: model.last_index(),
        trim: Some(Trim::Offset(Offset(model.next_offset().0 / 2))),
        ..model.write()
    };
    store.persist_round(vec![write.clone()]).expect("nothing fails");
    model.apply(&write);
    let (mut place, mut read_bytes) = (first.next, 0);
    while let Some(at) = place {
        let scrubbed = reader.scrub(Some(at), 1 << 20).expect("it is sound");
        assert_eq!(scrubbed.bad, []);
        read_bytes += scrubbed.read_bytes;
        place = scrubbed.next;
    }
    assert_eq!(read_bytes, reader.size_bytes());
}

#[test]
fn a_scrub_begins_anew_when_another_replica_has_taken_the_place() {
    let (mut store, model) = filled(&MemDisk::new(), ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    let mut places = vec![None];
    while let Some(place) =
        reader.scrub(*places.last().expect("there is one"), 100).expect("it is sound").next
    {
        places.push(Some(place));
    }
    assert!(places.len() > 20, "{places:?}");
    store.persist_round(vec![ReplicaWrite { delete: true, ..model.write() }]).expect("nothing fails");
    let create = NewReplica {
        start: TrimPoint::INITIAL,
        membership: membership(1, &[2]),
        accepted: true,
        snapshot: None,
    };
    let mut model = Model::of(&create, PARTITION, replica(2));
    let write = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(PARTITION, replica(2)) };
    store.persist_round(vec![write]).expect("nothing fails");
    for records in 1..=30 {
        append(&mut store, &mut model, 2, &[records]);
    }
    let reader = store.reader(PARTITION).expect("it is here");
    let whole = reader.scrub(None, 100).expect("it is sound");
    for place in places {
        assert_eq!(reader.scrub(place, 100).expect("it is sound"), whole, "{place:?}");
    }
}

#[test]
fn damage_after_the_new_end_of_a_cut_log_is_not_reported() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1]);
    let file = segments(&disk)[0].clone();
    let from = frames_end(&disk, &file) as usize;
    append(&mut store, &mut model, 2, &[9]);
    let hole = from..frames_end(&disk, &file) as usize;
    disk.damage(&file, |bytes| bytes[hole.clone()].fill(0)).expect("it exists");
    let reader = store.reader(PARTITION).expect("it is here");
    // Stop before the step that would report the damage.
    let mut place = None;
    for _ in 0..100 {
        let scrubbed = reader.scrub(place, 64).expect("the disk answers");
        if !scrubbed.bad.is_empty() {
            break;
        }
        place = scrubbed.next;
    }
    assert!(place.is_some());
    let entries = model.entries_from(model.last_index().0, 3, &[2]);
    let write = ReplicaWrite { entries, ..model.write() };
    persist(&mut store, &mut model, &write);
    while let Some(at) = place {
        let scrubbed = reader.scrub(Some(at), 64).expect("it is sound");
        assert_eq!(scrubbed.bad, []);
        place = scrubbed.next;
    }
}

/// Runs a scrubber until this time over logs of these sizes. Returns the time and quorum of every read, and the times
/// at which passes ended.
fn run(options: ScrubOptions, logs: &[(QuorumId, u64)], until_ms: u64) -> (Vec<(u64, QuorumId)>, Vec<u64>) {
    let disk = MemDisk::new();
    let (store, _) = filled(&disk, ROUNDS);
    let reader = store.reader(PARTITION).expect("it is here");
    let somewhere = reader.scrub(None, 1).expect("it is sound").next;
    let mut scrubber = Scrubber::new(options, 0).expect("it is on");
    let (mut now_ms, mut reads, mut ends) = (0, Vec::new(), Vec::new());
    let mut left = 0;
    while now_ms < until_ms {
        let after = |before: Option<QuorumId>| {
            let mut quorums = logs.iter().map(|(quorum, _)| *quorum);
            quorums.find(|quorum| before.is_none_or(|before| *quorum > before))
        };
        match scrubber.next(now_ms, after) {
            ScrubStep::Wait { until_ms } => {
                assert!(until_ms > now_ms, "a wait ends later than it begins");
                now_ms = until_ms;
            }
            ScrubStep::Read { quorum, from, bytes_max } => {
                let size = logs.iter().find(|log| log.0 == quorum).expect("it is one of them").1;
                left = if from.is_none() { size } else { left };
                let read_bytes = left.min(bytes_max);
                left -= read_bytes;
                reads.push((now_ms, quorum));
                scrubber.finish_read(now_ms, read_bytes, somewhere.filter(|_| left > 0));
            }
            ScrubStep::PassEnded { .. } => ends.push(now_ms),
        }
    }
    (reads, ends)
}

#[test]
fn a_pass_keeps_to_the_byte_rate_and_begins_once_per_interval() {
    let logs = [(QuorumId(0), 0), (QuorumId(1024), 40 << 20), (QuorumId(1030), 24 << 20)];
    let options = ScrubOptions { bytes_per_second: 4 << 20, interval_ms: 100_000 };
    let (reads, ends) = run(options, &logs, 350_000);
    assert_eq!(reads[0], (60_000, QuorumId(0)), "a start has a minute to itself");
    let quorums: Vec<_> = reads.iter().map(|read| read.1).collect();
    assert_eq!(quorums[..3], [QuorumId(0), QuorumId(1024), QuorumId(1024)]);
    // 64 MiB at 4 MiB/s, and the minimum charge for the empty log.
    assert!((76_100..76_200).contains(&ends[0]), "{ends:?}");
    let begins: Vec<_> = reads.iter().filter(|read| read.1 == QuorumId(0)).map(|read| read.0).collect();
    assert_eq!(begins, [60_000, 160_000, 260_000]);
    assert_eq!(ends.len(), 3);
}

#[test]
fn a_pass_longer_than_the_interval_is_followed_by_the_next_at_the_same_rate() {
    let logs = [(QuorumId(1024), 10 << 20)];
    let options = ScrubOptions { bytes_per_second: 1 << 20, interval_ms: 1_000 };
    let (reads, ends) = run(options, &logs, 61_000);
    assert_eq!(reads.len(), 60);
    assert!(reads.windows(2).all(|pair| pair[1].0 - pair[0].0 >= 1_000), "{reads:?}");
    assert_eq!(ends, [11_000, 21_000, 31_000, 41_000, 51_000]);
}

#[test]
fn a_rate_of_zero_turns_the_scrub_off_and_a_pass_without_logs_ends_at_once() {
    assert!(Scrubber::new(ScrubOptions { bytes_per_second: 0, interval_ms: 1 }, 0).is_none());
    let options = ScrubOptions { bytes_per_second: 1, interval_ms: 500 };
    let (reads, ends) = run(options, &[], 2_000);
    assert_eq!((reads.len(), ends), (0, vec![500, 1_000, 1_500]));
}

#[test]
#[ignore = "needs a file system that tells what is cached: cargo xtask ci"]
fn a_scan_reads_the_file_and_leaves_nothing_new_in_the_page_cache() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary directory");
    let disk = OsDisk::new(directory.path());
    let bytes: Vec<u8> = (0..1u32 << 18).flat_map(u32::to_le_bytes).collect();
    let file = disk.create(Path::new("file")).expect("it is new");
    file.write_at(0, &mut [IoSlice::new(&bytes)]).expect("there is room");
    file.sync_data().expect("the disk works");
    let is_cached = || {
        let file = std::fs::File::open(directory.path().join("file")).expect("it exists");
        let mut byte = [0; 1];
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        let mut into = [std::io::IoSliceMut::new(&mut byte)];
        rustix::io::preadv2(&file, &mut into, 500_000, flags) == Ok(1)
    };
    // Write to stderr directly: the test harness hides what a passing test prints with macros.
    let skip = |why: &str| {
        writeln!(std::io::stderr(), "skipped: what a scanned read leaves in memory: {why}")
            .expect("it is open");
    };
    if !is_cached() {
        return skip("this file system does not tell what is in memory");
    }
    let scanned = disk.open_for_scan(Path::new("file")).expect("it exists");
    assert_eq!(scanned.read_at(10, 700_000).expect("it can be read"), bytes[10..700_010]);
    assert!(is_cached(), "it was in memory before, having been written: there it stays");
    let drop = std::fs::File::open(directory.path().join("file")).expect("it exists");
    rustix::fs::fadvise(&drop, 0, None, rustix::fs::Advice::DontNeed).expect("it is a file");
    if is_cached() {
        return skip("this file system keeps everything in memory; put the target directory on a disk");
    }
    assert_eq!(scanned.read_at(10, 700_000).expect("it can be read"), bytes[10..700_010]);
    assert_eq!(scanned.read_at(1 << 19, 1 << 20).expect("it can be read"), bytes[1 << 19..]);
    assert!(!is_cached(), "what came from the disk was let go");
}

#[test]
fn a_step_ends_when_it_has_read_its_bytes_or_found_sixty_four_ranges() {
    let log = SizedLog::of(&[1_000; 70]);
    assert_eq!(log.reader().scrub(None, 2_136).expect("it is sound").read_bytes, 2_136);
    log.damage(&first_segment(), |bytes| bytes[500..].iter_mut().step_by(1_000).for_each(|byte| *byte ^= 1));
    let first = log.reader().scrub(None, 1 << 20).expect("the disk answers");
    let second = log.reader().scrub(first.next, 1 << 20).expect("the disk answers");
    assert_eq!((first.bad.len(), second.bad.len()), (64, 6));
}
