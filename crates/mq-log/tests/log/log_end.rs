//! Where recovery lets a damaged log end, and what it then knows of terms and committed records.

use crate::fixture::*;
use crate::sized_log::*;
use mq_types::persist::LostReason;
use mq_types::persist::ReplicaHealth::{self, Lost, Sound};
use mq_types::{Body, Index, Offset, Term};

const CORRUPT: ReplicaHealth = Lost(LostReason::CorruptEnd);

/// The health and the last index after a restart.
fn verdict(mut log: SizedLog) -> (ReplicaHealth, u64) {
    let found = log.restart();
    (found.health, found.last_index.0)
}

#[test]
fn a_last_frame_is_torn_only_if_all_its_bytes_in_one_sector_are_zeros() {
    for (zeros, health) in [
        (1_136..1_536, Sound),
        (1_536..2_048, Sound),
        (2_048..2_136, Sound),
        (1_136..1_535, CORRUPT),
        (1_537..2_100, CORRUPT),
    ] {
        let mut command = SizedLog::of(&[1_000]);
        command.append_body(Body::Command(vec![7; 936].into()));
        for log in [command, SizedLog::of(&[1_000; 2])] {
            log.damage(&first_segment(), |bytes| bytes[zeros.clone()].fill(0));
            assert_eq!(verdict(log), (health, 2), "{zeros:?}");
        }
    }
}

#[test]
fn a_flipped_bit_in_the_length_magic_or_far_end_of_a_last_frame_is_no_torn_write() {
    for (frame_bytes, at) in [(1_000, 5), (500, 8), (1_100_000, 1_090_000)] {
        let log = SizedLog::of(&[1_000, frame_bytes]);
        log.damage(&first_segment(), |bytes| bytes[1_136 + at] ^= 0x10);
        assert_eq!(verdict(log), (CORRUPT, 2), "byte {at}");
    }
}

#[test]
fn a_flipped_bit_in_the_length_of_a_last_entry_without_records_is_no_torn_write() {
    for at in 4..8 {
        let mut log = SizedLog::of(&[1_000]);
        log.append_body(Body::Command(vec![7; 100].into()));
        log.damage(&first_segment(), |bytes| bytes[1_136 + at] ^= 0x10);
        assert_eq!(verdict(log), (CORRUPT, 2), "byte {at}");
    }
}

#[test]
fn a_frame_of_a_later_round_proves_a_hole_durable_however_far_after_it() {
    // The bytes after a hole are searched a mebibyte at a time.
    for frame_bytes in [1_000, (1 << 20) - 1, 1 << 20] {
        let mut log = SizedLog::of(&[1_000, frame_bytes]);
        log.append_body(Body::NoOp);
        log.remove(&first_index_file());
        log.damage(&first_segment(), |bytes| {
            bytes[1_536..2_048].fill(0);
            bytes.truncate(1_136 + frame_bytes + 64);
        });
        assert_eq!(verdict(log), (CORRUPT, 2), "{frame_bytes}");
    }
}

#[test]
fn a_frame_of_the_same_round_or_one_that_calls_itself_durable_proves_nothing() {
    for (synced, health) in [(2, Sound), (3, CORRUPT), (4, Sound)] {
        let log = SizedLog::of(&[1_000; 3]);
        log.forge_frame(2_136, 40, synced);
        log.damage(&first_segment(), |bytes| bytes[1_536..2_048].fill(0));
        assert_eq!(verdict(log), (health, 2), "synced {synced}");
    }
}

#[test]
fn a_bad_committed_frame_ends_the_log_only_if_a_term_begins_near_it() {
    let damaged = |index| {
        let mut log = SizedLog::of(&[1_000; 40]);
        log.append(3, &[1_000; 11]);
        log.append(5, &[1_000; 48]);
        log.model.commit = Index(100);
        log.append(5, &[1_000]);
        log.store.idle().expect("nothing fails");
        log.damage_frame(index);
        log
    };
    assert_eq!(verdict(damaged(38)), (CORRUPT, 37));
    for index in [22, 80] {
        let found = damaged(index).restart();
        assert_eq!((found.health, found.last_index), (Sound, Index(101)));
        let runs: Vec<_> = found
            .term_history
            .runs()
            .iter()
            .map(|run| (run.term.0, run.first_index.0, run.base_offset.0))
            .collect();
        assert_eq!(runs, [(1, 1, 0), (2, 2, 0), (3, 42, 40), (5, 53, 51)]);
    }
}

#[test]
fn a_bad_uncommitted_frame_in_a_sealed_segment_leaves_the_high_watermark_at_the_commit_index() {
    for (commit, bad, high_watermark) in [(2, 3, 1), (4, 5, 3), (5, 6, 4), (9, 10, 8), (4, 6, 3)] {
        let mut log = SizedLog::four_segments();
        log.model.commit = Index(commit);
        log.append(5, &[1_000]);
        log.damage_frame(bad);
        let found = log.restart();
        assert_eq!(
            (found.health, found.commit, found.high_watermark),
            (CORRUPT, Index(commit), Offset(high_watermark))
        );
    }
}

#[test]
fn recorded_members_prove_their_entry_committed_also_after_an_older_snapshot() {
    let mut log = SizedLog::four_segments();
    log.change(snapshot_at(3, "image"));
    log.change(|write| (write.commit, write.membership) = (Index(6), Some(membership(6, &[1, 2]))));
    let found = log.restart();
    assert_eq!((found.commit, found.high_watermark, found.tail.len()), (Index(6), Offset(5), 7));
    assert_eq!(Vec::from_iter(found.producer_replay.entries.iter().map(|meta| meta.index.0)), [4, 5, 6]);
}

#[test]
fn a_log_ends_before_a_missing_segment_and_knows_all_terms_up_to_there() {
    let mut log = SizedLog::four_segments();
    log.remove(&segment(8, 3));
    let found = log.restart();
    assert_eq!(
        (found.health, found.last_index, found.next_offset),
        (Lost(LostReason::MissingSegment), Index(7), Offset(6))
    );
    assert_eq!((found.term_history.term(Index(2)), found.term_history.last_term()), (Some(Term(2)), Term(3)));
}

#[test]
fn a_restart_raises_the_version_of_a_state_record_only_if_it_changes_the_record() {
    let mut log = SizedLog::empty();
    log.restart();
    assert_eq!(log.versions(), [1]);
    log.remove(&first_segment());
    log.restart();
    assert_eq!(log.versions(), [2]);
}
