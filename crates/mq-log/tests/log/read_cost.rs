//! Which bytes a read takes from the disk: the sparse index says where it begins, and the frames how far it reaches.

use crate::fixture::*;
use crate::sized_log::*;
use mq_types::{Index, Offset};

/// What a search reads at once, in bytes.
const SEARCH: usize = 32 << 10;

fn read_sizes(log: &SizedLog) -> Vec<usize> {
    log.calls.take(&first_segment()).reads.iter().map(|read| read.1).collect()
}

/// Searches for an offset, and returns the reads of the first segment that this takes.
fn search(log: &SizedLog, offset: u64) -> Vec<(u64, usize)> {
    log.calls.take(&first_segment());
    let found = log.reader().meta_at(Offset(offset)).expect("it is sound");
    assert_eq!(found.map(|meta| meta.base_offset), Some(Offset(offset)));
    log.calls.take(&first_segment()).reads
}

#[test]
fn large_frames_are_read_one_by_one_and_smaller_ones_together() {
    const LARGE: usize = 128 << 10;
    let cases: [(&[usize], u64, &[usize]); 3] = [
        // Of the frame that has no room, only the header is read.
        (&[LARGE; 5], 3, &[SEARCH, LARGE, 64, LARGE, 64, LARGE, 64]),
        (&[LARGE - 1; 5], 3, &[SEARCH, 450_000]),
        (&[LARGE, 1_000, 1_000, 1_000, 1_000], 5, &[SEARCH, LARGE, 64, 1_000, 3_000]),
    ];
    for (frames, end, sizes) in cases {
        let log = SizedLog::of(frames);
        let read = log.reader().read(Offset(0), Offset(5), 450_000).expect("it is sound");
        assert_eq!(read_sizes(&log), sizes, "{frames:?}");
        assert!(read.batches == batches_of(&log.model, Offset(0), Offset(end)), "{frames:?}");
    }
}

#[test]
fn nothing_is_read_after_the_last_requested_entry_or_byte() {
    let log = SizedLog::of(&[200_000; 2]);
    for (to, max_bytes) in [(3, 1 << 20), (4, 1)] {
        assert_eq!(log.reader().entries(Index(2), Index(to), max_bytes).expect("it is sound").len(), 1);
        assert_eq!(read_sizes(&log), [SEARCH, 200_000]);
    }
}

#[test]
fn an_empty_range_is_not_read_at_all() {
    let log = SizedLog::of(&[1_000]);
    assert_eq!(log.reader().entries(Index(2), Index(2), 1).expect("it is sound"), []);
    assert_eq!(log.reader().read(Offset(0), Offset(0), 1).expect("it is sound").batches, []);
    assert_eq!(log.calls.take(&first_segment()).reads, []);
}

#[test]
fn a_search_begins_at_the_nearest_index_point_of_an_active_or_sealed_segment() {
    let mut log = SizedLog::of(&[1_000; 100]);
    for _ in ["active", "sealed"] {
        for (offset, read) in
            [(16, (136, SEARCH)), (17, (17_136, SEARCH)), (60, (51_136, SEARCH)), (99, (85_136, 15_000))]
        {
            assert_eq!(search(&log, offset), [read], "offset {offset}");
        }
        let found = log.reader().offset_for_time(1062, 2000, Offset(100)).expect("it is sound");
        assert_eq!(found.map(|found| found.0), Some(Offset(60)));
        assert_eq!(log.calls.take(&first_segment()).reads, [(51_136, SEARCH)]);
        log.roll();
    }
}

#[test]
fn the_index_is_searched_by_halving() {
    let log = SizedLog::of(&[17_000; 15]);
    for offset in 0..15 {
        search(&log, offset);
        assert_eq!(log.calls.take(&first_index_file()).reads.len(), 4, "offset {offset}");
    }
}

#[test]
fn a_search_for_a_time_finds_the_first_of_many_entries_with_that_time() {
    let mut log = SizedLog::empty();
    let mut entries = log.entries(2, &[1_000; 40]);
    entries.iter_mut().for_each(|entry| entry.appended_at_ms = 1002);
    assert_eq!(log.change(|write| write.entries = entries).changed, [], "they share a segment");
    log.roll();
    let mut entries = log.entries(2, &[1_000; 2]);
    entries[0].appended_at_ms = 1002;
    log.change(|write| write.entries = entries);
    for (time_ms, offset) in [(1002, 0), (1003, 41)] {
        let found = log.reader().offset_for_time(time_ms, 2000, Offset(42)).expect("it is sound");
        assert_eq!(found.map(|found| found.0), Some(Offset(offset)));
    }
}

/// The index is missing, has a bad header, has a bad last point, or ends inside a point.
const INDEX_DAMAGES: [fn(&SizedLog); 4] = [
    |log| log.remove(&first_index_file()),
    |log| log.damage(&first_index_file(), |bytes| bytes[0] ^= 1),
    |log| log.damage(&first_index_file(), |bytes| bytes[300] ^= 1),
    |log| log.damage(&first_index_file(), |bytes| bytes.truncate(150)),
];

#[test]
fn a_bad_index_of_a_sealed_segment_is_rebuilt_once() {
    for damage in INDEX_DAMAGES {
        let mut log = SizedLog::of(&[1_000; 100]);
        log.roll();
        damage(&log);
        assert_eq!(search(&log, 60), [(136, 100_000), (51_136, SEARCH)]);
        assert_eq!(search(&log, 20), [(17_136, SEARCH)]);
    }
}

#[test]
fn a_restart_restores_the_index_of_the_active_segment_and_continues_it() {
    let index_after = |damage: fn(&SizedLog)| {
        let mut log = SizedLog::of(&[1_000; 100]);
        log.store.idle().expect("nothing fails");
        let before = bytes_of(&log.disk, &first_index_file());
        damage(&log);
        log.restart();
        assert_eq!(bytes_of(&log.disk, &first_index_file()), before);
        log.append(2, &[1_000; 10]);
        assert_eq!(search(&log, 105), [(102_136, 8_000)]);
        bytes_of(&log.disk, &first_index_file())
    };
    let intact = index_after(|_| ());
    assert_eq!((&intact[..4], intact.len()), (&b"mqix"[..], 32 + 7 * 48));
    for damage in INDEX_DAMAGES {
        assert_eq!(index_after(damage), intact);
    }
    assert_eq!(index_after(|log| log.forge_point(5, 90_136)), intact);
}

#[test]
fn an_index_point_that_refers_to_another_frame_or_to_none_is_not_followed() {
    for position in [70_136, 100_136, 0] {
        let log = SizedLog::of(&[1_000; 100]);
        log.forge_point(3, position);
        let found = log.reader().meta_at(Offset(60)).expect("it is sound");
        assert_eq!(found.map(|meta| meta.index), Some(Index(62)), "{position}");
    }
}

#[test]
fn the_search_after_a_bad_frame_reads_chunks_that_overlap_by_less_than_a_header() {
    let log = SizedLog::of(&[65_536 + 65_500, 1_000]);
    log.damage_frame(2);
    let report = log.reader().scrub(None, 131_036).expect("the disk answers");
    assert_eq!((report.bad[0].offset, report.bad[0].end_offset), (Offset(0), Offset(1)));
    let reads = log.calls.take(&first_segment()).reads;
    assert!(reads.ends_with(&[(137, 65_536 + 63), (65_673, 65_500 + 63), (131_172, 125)]), "{reads:?}");
}

#[test]
fn a_replay_drops_what_it_has_read_from_the_page_cache_until_it_nears_the_end_of_the_log() {
    const MIB: u64 = 1 << 20;
    let all = [0..2 * MIB, 2 * MIB..4 * MIB, 4 * MIB..7 * MIB + 136];
    // The cached tail and the lag of a replay, in MiB, and how many ranges of the first segment are dropped.
    for (cached, lag, ranges) in [(1, 1, 3), (1, 2, 2), (4, 1, 1), (1, 5, 0), (0, 1, 0)] {
        let (cached_tail_bytes_max, replay_lag_bytes_min) = (cached * MIB, lag * MIB);
        let mut log =
            SizedLog::with(mq_log::Options { cached_tail_bytes_max, replay_lag_bytes_min, ..defaults() });
        log.append(2, &[1 << 20; 7]);
        log.roll();
        log.append(2, &[1 << 20]);
        let dropped = || [first_segment(), segment(9, 2)].map(|file| log.calls.take(&file).dropped);
        dropped();
        for from in [0, 2, 4, 6] {
            let read = log.reader().read(Offset(from), Offset(8), 2 << 20).expect("it is sound");
            assert_eq!(read.next_offset, Offset(from + 2));
        }
        assert_eq!(dropped(), [&all[..ranges], &[]], "{cached} MiB cached, a lag of {lag} MiB");
    }
}
