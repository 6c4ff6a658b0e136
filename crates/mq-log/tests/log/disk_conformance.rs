//! A conformance suite for `Disk`, run against every disk, and tests of the faults that only the in-memory disk can
//! inject.

use mq_log::disk::{ChangedPart, Crash, Disk, DiskFile, Fault, MemFile};
use mq_log::{MemDisk, OsDisk};
use std::io::{ErrorKind, IoSlice};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

fn path(text: &str) -> &Path {
    Path::new(text)
}

fn write<F: DiskFile>(file: &F, position: u64, bytes: &[u8]) {
    file.write_at(position, &mut [IoSlice::new(bytes)]).expect("there is room");
}

fn read<D: Disk>(disk: &D, name: &str) -> Vec<u8> {
    disk.open(path(name)).expect("it exists").read_at(0, usize::MAX).expect("it can be read")
}

fn names<D: Disk>(disk: &D, directory: &str) -> Vec<String> {
    disk.list(path(directory)).expect("it exists").into_iter().map(|entry| entry.name).collect()
}

/// Runs the suite on an empty disk.
fn conforms<D: Disk>(disk: &D) {
    files_hold_what_was_written(disk);
    names_come_and_go(disk);
    allocated_space_does_not_change_the_length(disk);
    errors_say_what_is_there(disk);
}

fn files_hold_what_was_written<D: Disk>(disk: &D) {
    let file = disk.create(path("file")).expect("it is new");
    assert_eq!(file.read_at(0, 10).expect("it is open"), b"");
    let pieces: Vec<Vec<u8>> = (0..2500u32).map(|number| number.to_le_bytes().to_vec()).collect();
    let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
    file.write_at(3, &mut slices).expect("more slices than one call may carry");
    assert_eq!(file.len_bytes().expect("it is open"), 10_003);
    assert_eq!(file.read_at(0, 3).expect("it is open"), [0, 0, 0], "a gap reads as zeros");
    assert_eq!(file.read_at(3, 10_000).expect("it is open"), pieces.concat());
    assert_eq!(file.read_at(10_000, 100).expect("it is open").len(), 3, "short at the end");
    assert_eq!(file.read_at(20_000, 100).expect("it is open"), b"", "nothing behind it");
    file.write_at(5, &mut [IoSlice::new(b""), IoSlice::new(b"ab"), IoSlice::new(b"")])
        .expect("empty slices too");
    file.clone().write_at(7, &mut []).expect("nothing at all");
    file.sync_data().expect("it is open");
    file.drop_cached(0..u64::MAX).expect("it is open");
    assert_eq!(&read(disk, "file")[4..8], [0, b'a', b'b', 1]);
    assert_eq!(&disk.open(path("file")).expect("it exists").map().expect("it can be mapped")[5..7], b"ab");
    let large: Vec<u8> = (0..400_000u32).flat_map(u32::to_le_bytes).collect();
    let mut slices: Vec<IoSlice<'_>> = large.chunks(300_001).map(IoSlice::new).collect();
    let parts = disk.create(path("parts")).expect("it is new");
    parts.write_at(3, &mut slices).expect("a write that is made in several parts");
    assert!(read(disk, "parts")[3..] == large);
    disk.unlink(path("parts")).expect("it exists");
    let empty = disk.create(path("empty")).expect("it is new");
    assert!(empty.map().expect("an empty file can be mapped").is_empty());
    disk.unlink(path("empty")).expect("it exists");
}

fn names_come_and_go<D: Disk>(disk: &D) {
    disk.create_dir(path("dir")).expect("it is new");
    let file = disk.create(path("dir/b")).expect("it is new");
    write(&file, 0, b"content");
    disk.create(path("dir/a")).expect("it is new");
    disk.sync_dir(path("dir")).expect("it exists");
    disk.sync_dir(path("")).expect("the root is a directory");
    match disk.sync_all() {
        Ok(()) => {}
        Err(error) if mq_platform::is_fallback() => assert!(!disk.can_sync_all(), "{error}"),
        Err(error) => panic!("{error}"),
    }
    assert_eq!(names(disk, "dir"), ["a", "b"]);
    assert_eq!(names(disk, ""), ["dir", "file"]);
    assert!(disk.list(path("")).expect("it exists")[0].is_dir);
    disk.rename(path("dir/b"), path("dir/a")).expect("a file of that name is replaced");
    assert_eq!(names(disk, "dir"), ["a"]);
    assert_eq!(read(disk, "dir/a"), b"content");
    disk.rename(path("dir"), path("other")).expect("directories too");
    disk.unlink(path("other/a")).expect("it exists");
    assert_eq!(file.read_at(0, 7).expect("an open file stays"), b"content");
    disk.remove_dir(path("other")).expect("it is empty");
    assert_eq!(names(disk, ""), ["file"]);
}

fn allocated_space_does_not_change_the_length<D: Disk>(disk: &D) {
    let file = disk.create(path("sized")).expect("it is new");
    file.allocate(0).expect("nothing is allocated");
    file.allocate(8192).expect("there is room");
    assert_eq!(file.len_bytes().expect("it is open"), 0, "allocated space does not count");
    write(&file, 0, b"abcdef");
    file.set_len(3).expect("it is open");
    file.set_len(6).expect("it is open");
    assert_eq!(read(disk, "sized"), b"abc\0\0\0", "what was cut off does not come back");
    disk.unlink(path("sized")).expect("it exists");
}

fn errors_say_what_is_there<D: Disk>(disk: &D) {
    let kind = |result: std::io::Result<()>| result.expect_err("it must fail").kind();
    disk.create_dir(path("full")).expect("it is new");
    disk.create(path("full/file")).expect("it is new");
    assert_eq!(kind(disk.create(path("file")).map(drop)), ErrorKind::AlreadyExists);
    assert_eq!(kind(disk.create_dir(path("full"))), ErrorKind::AlreadyExists);
    assert_eq!(kind(disk.open(path("missing")).map(drop)), ErrorKind::NotFound);
    assert_eq!(kind(disk.list(path("missing")).map(drop)), ErrorKind::NotFound);
    assert_eq!(kind(disk.list(path("file")).map(drop)), ErrorKind::NotADirectory);
    assert_eq!(kind(disk.sync_dir(path("missing"))), ErrorKind::NotFound);
    assert_eq!(kind(disk.unlink(path("missing"))), ErrorKind::NotFound);
    assert_eq!(kind(disk.rename(path("missing"), path("x"))), ErrorKind::NotFound);
    assert_eq!(kind(disk.create(path("missing/x")).map(drop)), ErrorKind::NotFound);
    assert_eq!(kind(disk.remove_dir(path("full"))), ErrorKind::DirectoryNotEmpty);
    disk.create_dir(path("other")).expect("it is new");
    assert_eq!(kind(disk.rename(path("other"), path("full"))), ErrorKind::DirectoryNotEmpty);
}

#[test]
fn the_disk_in_memory_conforms() {
    conforms(&MemDisk::new());
}

#[test]
fn the_real_disk_conforms() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    conforms(&OsDisk::new(directory.path()).for_writer());
}

#[test]
fn a_disk_for_reading_refuses_every_change() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let writable = OsDisk::new(directory.path());
    write(&writable.create(path("file")).expect("it is new"), 0, b"kept");
    let disk = OsDisk::read_only(directory.path());
    let file = disk.open(path("file")).expect("reading is allowed");
    assert_eq!(file.read_at(0, 9).expect("it is open"), b"kept");
    assert!(file.write_at(0, &mut [IoSlice::new(b"lost")]).is_err());
    assert!(file.set_len(0).is_err());
    let kind = |result: std::io::Result<()>| result.expect_err("it must fail").kind();
    assert_eq!(kind(disk.create(path("new")).map(drop)), ErrorKind::PermissionDenied);
    assert_eq!(kind(disk.unlink(path("file"))), ErrorKind::PermissionDenied);
    assert_eq!(kind(disk.rename(path("file"), path("new"))), ErrorKind::PermissionDenied);
    assert_eq!(kind(disk.create_dir(path("new"))), ErrorKind::PermissionDenied);
    assert_eq!(names(&disk, ""), ["file"]);
}

/// The number of files below this directory that the process has open.
fn open_below(directory: &Path) -> usize {
    let open = std::fs::read_dir("/proc/self/fd").expect("Linux tells");
    let targets = open.filter_map(|entry| std::fs::read_link(entry.expect("it can be read").path()).ok());
    targets.filter(|target| target != directory && target.starts_with(directory)).count()
}

#[test]
fn idle_files_give_up_their_descriptors_and_open_again_when_used() {
    const FILES: u8 = 20;
    const OPEN_MAX: usize = 4;
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let disk = OsDisk::with_open_files_max(directory.path(), OPEN_MAX);
    let create = |number: u8| disk.create(path(&number.to_string())).expect("it is new");
    let files: Vec<_> = (0..FILES).map(create).collect();
    for round in 0..3 {
        for (number, file) in (0..).zip(&files) {
            write(file, round, &[number]);
            assert!(open_below(directory.path()) <= OPEN_MAX);
        }
    }
    for (number, file) in (0..).zip(&files) {
        file.sync_data().expect("nothing fails");
        assert_eq!(file.read_at(0, 9).expect("it is there"), [number; 3]);
    }
    disk.unlink(path("0")).expect("it exists");
    let refused = files[0].read_at(0, 9).expect_err("it was idle when it was deleted");
    assert_eq!(refused.kind(), ErrorKind::NotFound, "{refused}");
    drop(files);
    assert_eq!(open_below(directory.path()), 0);
}

#[test]
fn a_crash_of_the_machine_keeps_any_part_of_what_was_not_synced() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..64 {
        let disk = MemDisk::new();
        let file = disk.create(path("file")).expect("it is new");
        disk.sync_dir(path("")).expect("it exists");
        write(&file, 0, &[1; 1024]);
        file.sync_data().expect("nothing fails");
        write(&file, 512, &[2; 1024]);
        let disk = disk.crash(Crash::Machine { seed });
        assert!(file.read_at(0, 1).is_err(), "handles of a dead process are dead");
        let bytes = read(&disk, "file");
        assert_eq!(bytes[..512], [1; 512], "what was synced is kept");
        assert!(
            bytes.chunks(512).all(|block| block.iter().all(|byte| *byte == block[0])),
            "blocks are whole"
        );
        seen.insert(bytes.chunks(512).map(|block| block[0]).collect::<Vec<_>>());
    }
    assert_eq!(seen.len(), 6, "each block alone, and the length: {seen:?}");
}

#[test]
fn a_crash_of_the_machine_may_lose_names_that_were_not_synced() {
    let outcomes: std::collections::BTreeSet<_> = (0..64)
        .map(|seed| {
            let disk = MemDisk::new();
            disk.create(path("old")).expect("it is new");
            disk.sync_dir(path("")).expect("it exists");
            disk.unlink(path("old")).expect("it exists");
            disk.create(path("new")).expect("it is new");
            names(&disk.crash(Crash::Machine { seed }), "")
        })
        .collect();
    assert_eq!(outcomes.len(), 4, "each name by itself: {outcomes:?}");
}

#[test]
fn a_crash_keeps_exactly_the_chosen_changes() {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    disk.sync_dir(path("")).expect("it exists");
    write(&file, 0, &[1; 1024]);
    file.sync_data().expect("nothing fails");
    assert!(disk.unsynced().is_empty(), "all is durable");
    write(&file, 0, &[1; 600]);
    assert!(disk.unsynced().is_empty(), "and what was written again is the same");
    write(&file, 512, &[2; 1024]);
    write(&file, 512, &[3; 10]);
    disk.create(path("new")).expect("it is new");
    let unsynced = disk.unsynced();
    let parts: Vec<ChangedPart> = unsynced.iter().map(|change| change.part.clone()).collect();
    let name = ChangedPart::Name("new".to_owned());
    let expected =
        [ChangedPart::Block(1), ChangedPart::Block(2), ChangedPart::Length, ChangedPart::Block(1), name];
    assert_eq!(parts, expected, "the oldest first: {unsynced:?}");
    let kept = |numbers: &[usize]| {
        let disk = disk.fork().crash_keeping(numbers.iter().map(|number| &unsynced[*number]));
        let bytes = read(&disk, "file");
        let blocks: Vec<u8> = bytes.chunks(512).map(|block| block[0]).collect();
        (blocks, names(&disk, "").len())
    };
    assert_eq!(kept(&[]), (vec![1, 1], 1));
    assert_eq!(kept(&[0]), (vec![1, 2], 1));
    assert_eq!(kept(&[1]), (vec![1, 1], 1), "a block behind the end is not there");
    assert_eq!(kept(&[1, 2]), (vec![1, 1, 2], 1));
    assert_eq!(kept(&[2, 4]), (vec![1, 1, 0], 2));
    assert_eq!(kept(&[3]), (vec![1, 3], 1), "a version of a block has those before it in it");
    assert_eq!(kept(&[0, 1, 2, 3, 4]), (vec![1, 3, 2], 2));
}

#[test]
fn one_sync_of_the_disk_makes_all_files_and_names_durable() {
    for seed in 0..16 {
        let disk = MemDisk::new();
        disk.create_dir(path("dir")).expect("it is new");
        for name in ["a", "dir/b"] {
            write(&disk.create(path(name)).expect("it is new"), 0, &[7; 1024]);
        }
        disk.sync_all().expect("nothing fails");
        let disk = disk.crash(Crash::Machine { seed });
        assert_eq!((read(&disk, "a"), read(&disk, "dir/b")), (vec![7; 1024], vec![7; 1024]));
    }
}

#[test]
fn a_crash_of_the_process_loses_nothing_and_makes_nothing_durable() {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    disk.sync_dir(path("")).expect("it exists");
    write(&file, 0, b"readable");
    let disk = disk.crash(Crash::Process);
    assert_eq!(read(&disk, "file"), b"readable");
    let lost = (0..20).any(|seed| read(&disk.fork().crash(Crash::Machine { seed }), "file") != b"readable");
    assert!(lost, "it was on no disk");
    disk.open(path("file")).expect("it exists").sync_data().expect("nothing fails");
    assert_eq!(read(&disk.crash(Crash::Machine { seed: 1 }), "file"), b"readable");
}

#[test]
fn after_a_failed_sync_the_bytes_are_readable_and_will_never_be_durable() {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    disk.sync_dir(path("")).expect("it exists");
    write(&file, 0, b"lost");
    disk.plan_fault(disk.operations(), Fault::Io);
    assert!(file.sync_data().is_err());
    assert_eq!(read(&disk, "file"), b"lost");
    file.sync_data().expect("a retry says that all is well");
    file.drop_cached(0..u64::MAX).expect("it is open");
    assert_eq!(read(&disk, "file"), b"");
}

#[test]
fn a_full_disk_refuses_and_changes_nothing() {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    disk.set_capacity_bytes(1000);
    file.allocate(900).expect("there is room");
    let capacity = disk.capacity().expect("the disk works");
    assert_eq!((capacity.available_bytes, capacity.total_bytes), (100, 1000));
    let other = disk.create(path("other")).expect("a name takes no room");
    let refused = other.write_at(0, &mut [IoSlice::new(&[1; 101])]).expect_err("there is no room");
    assert_eq!(refused.kind(), ErrorKind::StorageFull);
    assert_eq!(other.allocate(101).expect_err("there is no room").kind(), ErrorKind::StorageFull);
    write(&file, 0, &[1; 900]);
    disk.unlink(path("file")).expect("it exists");
    write(&other, 0, &[1; 1000]);
}

#[test]
fn every_operation_on_a_stopped_disk_fails_until_the_crash() {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    disk.plan_fault(disk.operations(), Fault::Stop);
    assert!(file.write_at(0, &mut [IoSlice::new(&[7; 100])]).is_err());
    assert!(file.read_at(0, 1).is_err() && disk.list(path("")).is_err());
    let bytes = read(&disk.crash(Crash::Process), "file");
    assert!(bytes.len() < 100 && bytes.iter().all(|byte| *byte == 7), "a beginning of the write was done");
}

#[test]
fn a_flipped_bit_is_in_every_version_that_a_crash_may_leave() {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    write(&file, 0, &[0; 600]);
    file.sync_data().expect("nothing fails");
    disk.sync_dir(path("")).expect("it exists");
    write(&file, 10, &[0xF0; 550]);
    disk.flip_bit(path("file"), 20 * 8).expect("it exists");
    disk.flip_bit(path("file"), 599 * 8 + 7).expect("it exists");
    assert_eq!(read(&disk, "file")[20], 0xF1);
    let crashed = |seed| read(&disk.fork().crash(Crash::Machine { seed }), "file");
    let left: Vec<Vec<u8>> = (0..40).map(crashed).collect();
    assert!(left.iter().any(|bytes| bytes[20] == 1 && bytes[30] == 0), "the write may still be lost");
    assert!(left.iter().any(|bytes| bytes[20] == 0xF1 && bytes[30] == 0xF0), "and may survive");
    assert!(left.iter().all(|bytes| bytes[20] & 1 == 1 && bytes[599] == 0x80));
    assert_eq!(disk.bytes(path("file")).expect("it exists"), read(&disk, "file"));
    assert_eq!(disk.names(path("")).expect("it exists"), ["file"]);
}

/// A disk with one durable file of these bytes.
fn with_file(bytes: &[u8]) -> (MemDisk, MemFile) {
    let disk = MemDisk::new();
    let file = disk.create(path("file")).expect("it is new");
    write(&file, 0, bytes);
    disk.sync_all().expect("nothing fails");
    (disk, file)
}

#[test]
fn a_failed_write_ends_at_any_border_of_a_block_or_is_done_as_a_whole() {
    let (disk, file) = with_file(b"");
    let mut lengths = std::collections::BTreeSet::new();
    for _ in 0..1_103 {
        disk.plan_fault(disk.operations(), Fault::Io);
        file.write_at(100, &mut [IoSlice::new(&[7; 1_102])]).expect_err("it was planned");
        lengths.insert(file.len_bytes().expect("it is open"));
        file.set_len(0).expect("nothing fails");
    }
    assert_eq!(Vec::from_iter(lengths), [0, 512, 1_024, 1_202]);
}

#[test]
fn forgotten_faults_do_not_happen() {
    let (disk, file) = with_file(b"");
    disk.plan_fault(disk.operations(), Fault::Io);
    disk.plan_read_error(disk.reads());
    disk.forget_faults();
    write(&file, 0, b"fine");
    assert_eq!(read(&disk, "file"), b"fine");
}

#[test]
fn an_unsynced_change_names_its_operation_and_each_block_that_it_touches() {
    let (disk, file) = with_file(&[1; 1_024]);
    write(&file, 500, &[2; 20]);
    file.set_len(1_000).expect("nothing fails");
    let changes: Vec<_> = disk.unsynced().into_iter().map(|change| (change.operation, change.part)).collect();
    assert_eq!(
        changes,
        [
            (3, ChangedPart::Block(0)),
            (3, ChangedPart::Block(1)),
            (4, ChangedPart::Block(1)),
            (4, ChangedPart::Length)
        ]
    );
}

#[test]
fn bytes_that_a_crash_has_lost_do_not_come_back_when_the_file_grows() {
    let (disk, file) = with_file(&[1; 3]);
    write(&file, 0, &[3; 6]);
    disk.flip_bit(path("file"), 0).expect("it exists");
    let disk = disk.crash_keeping([]);
    disk.open(path("file")).expect("it exists").set_len(6).expect("nothing fails");
    assert_eq!(read(&disk, "file"), [0, 1, 1, 0, 0, 0]);
}

#[test]
fn a_directory_has_one_name_after_a_crash_in_its_rename() {
    let disk = MemDisk::new();
    disk.create_dir(path("b")).expect("it is new");
    disk.sync_all().expect("nothing fails");
    disk.rename(path("b"), path("a")).expect("it exists");
    assert_eq!(names(&disk.crash_keeping(&disk.unsynced()[..1]), ""), ["a"]);
}

#[test]
fn the_real_disk_allocates_blocks_and_takes_none_for_more_than_it_has() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let file = OsDisk::new(directory.path()).create(path("file")).expect("it is new");
    let blocks = || directory.path().join("file").metadata().expect("it exists").blocks();
    let before = blocks();
    assert_eq!(file.allocate(1 << 62).expect_err("no disk has that").kind(), ErrorKind::StorageFull);
    assert_eq!(blocks(), before);
    file.allocate(1 << 20).expect("there is room");
    assert_eq!(blocks() >= 2_048, !mq_platform::is_fallback(), "{} blocks of 512 bytes", blocks());
}

#[test]
fn a_read_of_the_real_disk_leaves_the_access_time() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let file = std::fs::File::create(directory.path().join("file")).expect("it is new");
    file.set_len(1).expect("there is room");
    file.set_times(std::fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH)).expect("it is our own");

    assert_eq!(read(&OsDisk::new(directory.path()), "file"), [0]);
    assert!(file.metadata().expect("it exists").atime() == 0 || mq_platform::is_fallback());
}

#[test]
fn the_real_disk_reports_a_sync_that_is_impossible() {
    let device = OsDisk::read_only("/dev").open(path("null")).expect("Linux has it");
    assert_eq!(device.sync_data().expect_err("it stores nothing").kind(), ErrorKind::InvalidInput);
    assert_eq!(
        OsDisk::new("/proc/missing").sync_all().expect_err("it has no root").kind(),
        ErrorKind::NotFound
    );
}

#[test]
fn an_unknown_file_system_is_not_trusted_to_sync_everything_at_once() {
    assert!(!OsDisk::read_only("/proc").can_sync_all());
}

#[test]
fn a_scan_returns_the_same_bytes_from_the_page_cache_and_from_the_disk() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let disk = OsDisk::new(directory.path());
    let bytes: Vec<u8> = (1..=251).cycle().take(20_000).collect();
    let file = disk.create(path("file")).expect("it is new");
    (0..).step_by(4_096).zip(bytes.chunks(4_096)).for_each(|(position, page)| write(&file, position, page));
    file.sync_data().expect("nothing fails");
    let scan = disk.open_for_scan(path("file")).expect("it exists");
    for cached_bytes in [20_000, 8_192, 0] {
        file.drop_cached(cached_bytes..1 << 20).expect("it is open");
        assert!(scan.read_at(10, usize::MAX).expect("it can be read") == bytes[10..], "{cached_bytes}");
    }
}

#[test]
fn a_tool_gives_what_it_creates_to_the_owner_of_the_directory() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    // Only root can give the directory away. Other users test the case that they own it themselves.
    drop(chown(directory.path(), Some(4_321), Some(4_322)));
    let disk = OsDisk::for_tool(directory.path()).expect("it exists").for_writer();
    disk.create_dir(path("dir")).expect("it is new");
    disk.create(path("dir/file")).expect("it is new");
    let owner = |name| {
        let found = directory.path().join(name).metadata().expect("it exists");
        (found.uid(), found.gid())
    };
    assert_eq!([owner("dir"), owner("dir/file")], [owner(""); 2]);
}

#[test]
fn dropped_files_do_not_count_towards_the_limit_of_open_files() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it can be made");
    let disk = OsDisk::with_open_files_max(directory.path(), 2);
    let _kept = disk.create(path("kept")).expect("it is new");
    for name in ["a", "b", "c"] {
        disk.create(path(name)).expect("it is new");
    }
    assert_eq!(open_below(directory.path()), 1);
}
