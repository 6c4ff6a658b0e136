//! Which writes bypass the page cache, and what they write.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::Options;
use mq_types::Offset;

fn log_with_cache(cached_tail_bytes_max: u64) -> SizedLog {
    SizedLog::with(Options { direct_write_bytes_min: Some(10_000), cached_tail_bytes_max, ..defaults() })
}

fn is_next_direct(log: &mut SizedLog) -> bool {
    log.append(2, &[10_000]);
    !log.calls.take(&first_segment()).direct_writes.is_empty()
}

#[test]
fn large_writes_are_whole_blocks_and_only_the_first_reads_the_end_of_the_file() {
    let mut log = log_with_cache(1 << 20);
    for sizes in [&[10_000][..], &[9_344, 500, 500], &[10_000], &[9_999], &[10_000]] {
        log.append(2, sizes);
        recover(&log.disk.fork(), &log.model);
    }
    let calls = log.calls.take(&first_segment());
    assert_eq!(calls.direct_writes, [0..12_288, 8_192..20_480, 20_480..32_768, 36_864..53_248]);
    assert_eq!(calls.reads, [(0, 136), (36_864, 3_615)]);
    assert_eq!(calls.writes.last().unwrap()[0], 1_808, "the smaller write repeats the last block");
    assert_eq!((calls.dropped.len(), &calls.dropped[0]), (1, &(30_480..50_479)));
}

#[test]
fn a_reader_keeps_the_next_writes_in_the_page_cache() {
    let mut log = log_with_cache(15_000);
    assert!(is_next_direct(&mut log));
    log.reader().meta_at(Offset(0)).unwrap();
    assert!(is_next_direct(&mut log), "a search reads no records");
    log.reader().read(Offset(1), Offset(2), 1).unwrap();
    assert_eq!([(); 3].map(|()| is_next_direct(&mut log)), [false, false, true]);
}

#[test]
fn nothing_is_direct_if_the_kernel_decides_or_the_disk_is_nearly_full_or_the_last_block_is_not_allocated() {
    assert!(!is_next_direct(&mut log_with_cache(0)));

    let mut log = log_with_cache(1 << 20);
    log.store.ensure_room(PARTITION, 100_000).unwrap();
    log.store.set_allocates_ahead(false);
    assert!(!is_next_direct(&mut log));

    let mut log = log_with_cache(1 << 20);
    log.disk.set_capacity_bytes(log.disk.space_bytes() + 7_000);
    assert!(!is_next_direct(&mut log));
}
