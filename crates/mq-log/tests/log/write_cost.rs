//! What a round asks of the disk: bytes, copies, syncs, space and page cache.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::{Disk, Options, PersistError};
use mq_types::Index;
use mq_types::persist::Membership;
use std::path::Path;

#[test]
fn small_writes_go_into_zeros_that_were_written_ahead() {
    let mut log = SizedLog::empty();
    log.store.ensure_room(PARTITION, 2 << 20).expect("there is room");
    for (frame_bytes, zeros, why) in [
        (1_000, 16_384, "the fewest"),
        (1_000, 15_384, "there are some left"),
        (65_537, 0, "a large write"),
        (65_536, 33_302, "a quarter of the segment"),
        (1_000_000, 0, "a large write"),
        (1_000, 262_144, "the most"),
    ] {
        log.append(2, &[frame_bytes]);
        assert_eq!(log.len_bytes(&first_segment()) - log.reader().size_bytes(), zeros, "{why}");
    }
}

#[test]
fn records_of_more_than_two_kibibytes_are_written_without_a_copy() {
    let mut log = SizedLog::of(&[5_000]);
    log.calls.take(&first_segment());
    // The first 125 bytes of a frame are always copied.
    log.append(2, &[1_000, 125 + 2_048, 125 + 2_049, 1_000]);
    assert_eq!(log.calls.take(&first_segment()).writes, [[3_298, 2_049, 1_000]]);
    recover(&log.disk, &log.model);
}

#[test]
fn a_round_reports_the_bytes_that_it_wrote_to_all_files() {
    let mut log = SizedLog::empty();
    assert_eq!(log.append(2, &[1_000]).written_bytes, 1_048, "a frame and an index point");
    assert_eq!(log.append(2, &[1_000]).written_bytes, 1_000);
    let mut snapshot = log.model.write();
    snapshot_at(2, "image")(&mut snapshot);
    for (write, data_bytes) in [(snapshot, 53), (creation(1025), 136)] {
        let before = log.len_bytes(state_copies()[0]);
        let report = log.store.persist_round(vec![write]).expect("nothing fails");
        assert_eq!(report.written_bytes, data_bytes + 2 * (log.len_bytes(state_copies()[0]) - before));
    }
}

#[test]
fn sixteen_files_become_durable_by_one_sync() {
    let mut log = SizedLog::empty();
    let report = log.store.persist_round((2000..2016).map(creation).collect()).expect("nothing fails");
    assert_eq!(report.syncs, 3, "the other two are those of the state log");
    assert_eq!(log.disk.unsynced(), []);
}

#[test]
fn the_oldest_bytes_leave_the_page_cache_in_ranges_of_at_least_a_mebibyte() {
    for (cached_tail_bytes_max, dropped) in
        [(2 << 20, vec![136..1_200_136, 1_200_136..2_400_136]), (0, vec![])]
    {
        let mut log = SizedLog::with(Options { cached_tail_bytes_max, ..defaults() });
        for _ in 0..7 {
            log.append(2, &[600_000]);
        }
        assert_eq!(log.calls.take(&first_segment()).dropped, dropped);
    }
}

#[test]
fn a_trimmed_segment_no_longer_counts_as_cached() {
    let mut log = SizedLog::with(Options { cached_tail_bytes_max: 1_500, ..defaults() });
    log.append(2, &[1_000]);
    log.change(trim_to(2));
    log.append(2, &[1_000]);
    log.roll();
    assert_eq!(log.calls.take(&first_segment()).dropped, []);
}

#[test]
fn without_space_ahead_a_round_allocates_its_frames_index_points_and_headers() {
    let mut log = SizedLog::empty();
    log.store.set_allocates_ahead(false);
    log.append(2, &[1_000; 100]);
    log.roll();
    // A segment header has room for one more term.
    for (file, bytes) in
        [(first_segment(), 100_136), (first_index_file(), 32 + 8 * 48), (segment(102, 2), 160 + 24)]
    {
        assert_eq!(log.calls.take(&file).allocations.last(), Some(&bytes), "{file:?}");
    }
}

#[test]
fn room_is_made_even_if_there_is_no_space_to_allocate_ahead() {
    let mut log = SizedLog::empty();
    assert_eq!(log.store.room_bytes(PARTITION), 4_096 - 136, "a new log has one block");
    log.append(2, &[5_000]);
    log.store.ensure_room(PARTITION, 65_536).expect("that much is allocated");
    assert_eq!(log.store.room_bytes(PARTITION), 65_536);
    log.disk.set_capacity_bytes(log.disk.space_bytes() + 50_000);
    log.store.ensure_room(PARTITION, 100_000).expect("that much fits");
    assert_eq!(log.store.room_bytes(PARTITION), 100_000);
}

/// These many voters, and 15 members in the other roles.
fn members(voters: u32) -> Option<Membership> {
    let [voters, learners, voters_outgoing, learners_next] =
        [voters, 3, 5, 7].map(|count| (1..=count).map(replica).collect());
    Some(Membership {
        conf_index: Index(1),
        voters,
        learners,
        voters_outgoing,
        learners_next,
        auto_leave: false,
    })
}

#[test]
fn a_state_record_without_space_is_refused_with_the_size_that_it_may_have() {
    let mut log = SizedLog::four_segments();
    log.change(|write| write.membership = members(2));
    log.append(5, &[1_000]);
    // The record, four segments and a possible new one, the old and new members, and a synced index.
    let estimate = 1_024 + 5 * 128 + (17 + 20_015) * 16 + 64;
    let file = state_copies()[0];
    log.disk.set_capacity_bytes(0);
    let refused = log.try_change(|write| write.membership = members(20_000));
    let Err(PersistError::DiskFull { bytes, path }) = refused else { panic!("{refused:?}") };
    assert_eq!((bytes, &*path), (estimate, file));

    log.disk.set_capacity_bytes(u64::MAX);
    let end = log.len_bytes(file);
    log.change(|write| write.membership = members(20_000));
    assert_eq!(log.calls.take(file).allocations.last(), Some(&(end + estimate + (256 << 10))));
}

/// A write beyond the allocated space would be a final failure on a full disk.
#[test]
fn a_state_record_is_allocated_for_all_segments_that_its_write_begins() {
    let mut log = SizedLog::empty();
    let file = state_copies()[0];
    log.change(|write| write.membership = members(85));
    let allocated = log.calls.take(file).allocations.pop().expect("the file has grown");
    // Leave enough room for a record with 64 new segments.
    while allocated - log.len_bytes(file) > 12_000 {
        log.vote();
    }
    let entries = log.model.next_entries(2, &[1; 500]);
    let report = log.change(|write| (write.entries, write.segment_size_bytes_max) = (entries, Some(1)));
    assert_eq!(report.changed[0].1.segments.len(), 500);
    let end = log.len_bytes(file);
    assert!(end > allocated, "the record is larger than the room that was left");
    for copy in state_copies() {
        assert!(log.calls.take(copy).allocations.pop() >= Some(end), "{copy:?}");
    }
}

#[test]
fn a_state_log_is_compacted_only_once_it_has_four_times_its_first_size() {
    let mut log = SizedLog::with(Options { state_log_size_bytes_max: 0, ..defaults() });
    log.vote();
    let file = Path::new("state/0/2.a");
    let needed = log.len_bytes(file);
    assert_eq!(log.calls.take(file).allocations, [needed, needed + (256 << 10)]);
    // A vote's block is a little smaller than the first one.
    let is_kept = [(); 4].map(|()| {
        log.vote();
        log.disk.open(file).is_ok()
    });
    assert_eq!(is_kept, [true, true, true, false]);
}
