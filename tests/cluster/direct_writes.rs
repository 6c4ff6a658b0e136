//! Direct writes on real file systems: a reader that uses the page cache meanwhile never finds old bytes there.

use mq_log::disk::DIRECT_BLOCK_BYTES;
use mq_log::{Disk, DiskFile, OsDisk};
use mq_tests::file_system::FileSystem;
use mq_tests::print_always;
use mq_tests::process::scratch;
use std::io::IoSlice;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

type Mount = fn(&Path, &Path, u64) -> Result<FileSystem, String>;

const BLOCK_BYTES: usize = DIRECT_BLOCK_BYTES as usize;

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn ext4_and_xfs_take_direct_writes_beside_a_reader_and_other_file_systems_get_none() {
    let kinds: [(&str, Mount, bool); 4] = [
        ("ext4", FileSystem::ext4, true),
        ("XFS", FileSystem::xfs, true),
        ("btrfs", FileSystem::btrfs, false),
        ("tmpfs", |_, at, size_bytes| FileSystem::memory(at, size_bytes), false),
    ];
    for (name, mount, is_supported) in kinds {
        let dir = scratch();
        let mounted = match mount(&dir.path().join("image"), &dir.path().join("disk"), 320 << 20) {
            Ok(mounted) => mounted,
            Err(why) => {
                print_always(&format!("skipped: direct writes on {name}: {why}"));
                continue;
            }
        };
        let file = OsDisk::new(mounted.path()).create(Path::new("file")).unwrap();
        let direct = file.open_direct();
        assert_eq!(direct.is_some(), is_supported && kernel_version() >= vec![6, 1], "{name}");
        direct.inspect(|direct| append_beside_a_reader(&file, direct));
    }
}

fn kernel_version() -> Vec<u32> {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").expect("this is Linux");
    release.split(['.', '-']).map_while(|number| number.parse().ok()).collect()
}

fn append_beside_a_reader<F: DiskFile>(file: &F, direct: &F) {
    // The first write is larger than the writer's buffer.
    let sizes = [9 << 20].into_iter().chain((0..300).map(|number| 1 + number * 7_919 % 50_000));
    let bytes = Vec::from_iter(1..=251_u8).repeat(sizes.clone().sum::<usize>().div_ceil(251));
    file.allocate(2 * bytes.len() as u64).expect("there is room");
    let written_bytes = AtomicUsize::new(0);
    let check = |last_bytes: usize| {
        let end = written_bytes.load(Ordering::Acquire);
        let from = end.saturating_sub(last_bytes);
        let read = file.read_at(from as u64, end - from).expect("the disk works");
        assert!(read == bytes[from..end], "bytes {from} to {end} are not those that were written");
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for (number, size_bytes) in sizes.enumerate() {
                let position = written_bytes.load(Ordering::Relaxed);
                let (from, end) = (position / BLOCK_BYTES * BLOCK_BYTES, position + size_bytes);
                let (to, zeros) = match number % 5 {
                    4 => (file, vec![0; 100_000]),
                    _ => (direct, vec![0; end.next_multiple_of(BLOCK_BYTES) - end]),
                };
                let mut slices = [&bytes[from..end], &zeros].map(IoSlice::new);
                to.write_at(from as u64, &mut slices)
                    .and_then(|()| file.sync_data())
                    .expect("the disk works");
                written_bytes.store(end, Ordering::Release);
            }
        });
        while !writer.is_finished() {
            check(100_000);
        }
    });
    file.drop_cached(0..u64::MAX).expect("the disk works");
    check(usize::MAX);
}
