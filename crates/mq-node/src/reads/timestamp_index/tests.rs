//! The index against a list of all timestamps.

use super::{BoundedRange, RUN_BYTES_MIN, RUNS_MAX_COUNT, TimestampIndex, UNKNOWN_MS, divide};
use mq_types::Offset;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::ops::Range;

fn offsets(range: Range<usize>) -> Range<Offset> {
    Offset(range.start as u64)..Offset(range.end as u64)
}

fn highest(log: &[i64], offsets: &Range<Offset>) -> i64 {
    log[offsets.start.0 as usize..offsets.end.0 as usize].iter().copied().max().expect("no range is empty")
}

fn ranges(index: &TimestampIndex, log: &[i64]) -> Vec<BoundedRange> {
    divide(&index.runs, Offset(u64::MAX), offsets(0..log.len()))
}

#[test]
fn no_record_is_above_the_bound_of_its_range_whatever_is_written_cut_and_read() {
    for seed in 0..50 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut log =
            Vec::from_iter((0..random.random_range(1..40)).map(|_| random.random_range(0..1_000_i64)));
        let mut index = TimestampIndex::default();
        for _ in 0..100 {
            let size_bytes = random.random_range(0..RUN_BYTES_MIN);
            if random.random_bool(0.3) {
                let start = random.random_range(0..log.len());
                let offsets = offsets(start..log.len().min(start + random.random_range(1..9_usize)));
                index.learn(&BoundedRange { highest_ms: highest(&log, &offsets), offsets }, size_bytes);
            } else {
                let cut_count = if random.random_bool(0.2) { random.random_range(0..9_usize) } else { 0 };
                log.truncate(log.len().saturating_sub(cut_count));
                log.extend([random.random_range(0..1_000_i64), random.random_range(0..1_000)]);
                let offsets = offsets(log.len() - 2..log.len());
                let highest_ms = if random.random_bool(0.1) { UNKNOWN_MS } else { highest(&log, &offsets) };
                index.append(offsets, highest_ms, size_bytes);
            }
            let mut end = Offset(0);
            for range in ranges(&index, &log) {
                assert_eq!(
                    std::mem::replace(&mut end, range.offsets.end),
                    range.offsets.start,
                    "seed {seed}"
                );
                assert!(highest(&log, &range.offsets) <= range.highest_ms, "seed {seed}: {range:?}");
            }
            assert_eq!(end.0 as usize, log.len(), "seed {seed}");
        }
    }
}

#[test]
fn what_was_written_or_read_once_is_known_in_bounded_memory() {
    let (log, mut index) = (Vec::from_iter(0..10_000_i64), TimestampIndex::default());
    for (at, timestamp_ms) in log.iter().enumerate().skip(5_000) {
        index.append(offsets(at..at + 1), *timestamp_ms, RUN_BYTES_MIN);
    }
    while let Some(unknown) = ranges(&index, &log).into_iter().find(|range| range.highest_ms == UNKNOWN_MS) {
        let offsets = unknown.offsets.start..unknown.offsets.end.min(Offset(unknown.offsets.start.0 + 20));
        index.learn(&BoundedRange { highest_ms: highest(&log, &offsets), offsets }, 20 * RUN_BYTES_MIN);
    }
    let ranges = ranges(&index, &log);
    assert!((RUNS_MAX_COUNT / 2..=RUNS_MAX_COUNT).contains(&ranges.len()), "{}", ranges.len());
    assert!(ranges.iter().all(|range| range.highest_ms == highest(&log, &range.offsets)));
}

#[test]
fn records_that_this_replica_has_not_seen_committed_are_unknown() {
    let mut index = TimestampIndex::default();
    index.append(offsets(0..10), 7, 1);
    let bounds =
        divide(&index.runs, Offset(6), offsets(2..12)).into_iter().map(|it| (it.offsets, it.highest_ms));
    assert_eq!(Vec::from_iter(bounds), [(offsets(2..6), 7), (offsets(6..12), UNKNOWN_MS)]);
}
