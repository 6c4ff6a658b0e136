//! Bytes that match their checksum and still cannot be right, as a bug or a misplaced file would leave them.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::ReadError;
use mq_log::inspect::Problem::{
    BadIndexPoint, BadSegmentHeader, BrokenChain, NotAFrame, OutOfOrder, WrongSegment,
};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Offset, Position};

#[test]
fn a_frame_that_does_not_continue_the_one_before_is_not_served() {
    for (what, field_at, value, problem) in [
        ("a skipped index", 16, 4, OutOfOrder),
        ("an earlier term", 24, 1, OutOfOrder),
        ("a lower commit index", 32, 0, OutOfOrder),
        ("more committed than synced", 32, 2, OutOfOrder),
        ("synced before it was written", 40, 3, OutOfOrder),
        ("skipped offsets", 48, 1 << 40, OutOfOrder),
        ("an earlier time", 56, 1001, OutOfOrder),
        ("an index without a successor", 16, u64::MAX, NotAFrame),
        ("offsets that may overflow", 48, i64::MAX as u64, NotAFrame),
    ] {
        let log = SizedLog::of(&[1_000; 2]);
        log.forge_frame(1_136, field_at, value);
        assert_eq!(log.problems(""), [(1_136, problem)], "{what}");
        let read = log.reader().read(Offset(0), Offset(2), 1 << 20).expect("the first frame is sound");
        assert_eq!(read.next_offset, Offset(1), "{what}");
        assert!(matches!(log.reader().meta_at(Offset(1)), Err(ReadError::Corrupt(_))), "{what}");
    }
}

#[test]
fn a_segment_whose_header_contradicts_itself_is_corrupt_and_one_of_another_log_counts_as_missing() {
    for (what, changes, problem) in [
        ("another replica", &[(80, 9)][..], WrongSegment),
        ("another number", &[(88, 9)], WrongSegment),
        ("another index", &[(16, 9)], WrongSegment),
        ("another offset", &[(48, 9)], BrokenChain),
        ("another term", &[(24, 3), (136, 3)], BrokenChain),
        ("version 0", &[(64, 0)], BadSegmentHeader),
        ("nothing but a version", &[(4, 2)], BadSegmentHeader),
        ("a wrong count of term runs", &[(68, 3)], BadSegmentHeader),
        ("a term that is not the last run's", &[(24, 3)], BadSegmentHeader),
        ("a run from a later index", &[(144, 9)], BadSegmentHeader),
        ("a run from a later offset", &[(152, 9)], BadSegmentHeader),
        ("more committed than synced", &[(32, 5)], BadSegmentHeader),
        ("more synced than written", &[(40, 5)], BadSegmentHeader),
    ] {
        let mut log = SizedLog::four_segments();
        log.forge_header(&segment(5, 2), changes);
        let health = match problem {
            BadSegmentHeader => ReplicaHealth::Damaged,
            _ => ReplicaHealth::Lost(LostReason::MissingSegment),
        };
        assert_eq!(log.problems("").first(), Some(&(0, problem)), "{what}");
        assert_eq!(log.restart().health, health, "{what}");
    }
}

#[test]
fn another_salt_in_a_segment_header_is_found_with_or_without_a_matching_checksum() {
    let log = SizedLog::of(&[1_000]);
    log.damage(&first_segment(), |bytes| bytes[96] ^= 1);
    assert_eq!(log.problems(partition_dir()), [(0, BadSegmentHeader)]);
    log.forge_header(&first_segment(), &[]);
    let bad = log.reader().scrub(None, 5_000).expect("the disk answers").bad;
    assert_eq!(bad.iter().map(|range| range.position).collect::<Vec<_>>(), [Position(0)]);
}

#[test]
fn an_index_point_is_a_finding_unless_it_names_its_frame_or_lies_after_the_last_one() {
    for (position, is_bad) in [(17_136, false), (18_136, true), (17_137, true), (20_136, false)] {
        let log = SizedLog::of(&[1_000; 20]);
        log.forge_point(1, position);
        assert_eq!(log.problems(""), Vec::from_iter(is_bad.then_some((80, BadIndexPoint))), "{position}");
    }
}
