//! `mqctl bench`: damaged values and records out of order are detected. Its arguments are checked.

use std::process::Command;

use mq_types::{
    Compression,
    batch::{BatchBuilder, NewRecord},
};
use mqctl::{
    cli::bench::Payload,
    commands::bench::{
        payload::{DamagedRecord, RECORD_BYTES_MIN, Stamp},
        sequences::{Arrival, Sequences},
    },
};

pub(crate) fn stamp(sequence: u64) -> Stamp {
    Stamp { run: 7, connection: 3, partition: 0, sequence, due_us: 1_000_000, payload: Payload::Random }
}

#[test]
fn a_value_says_which_record_it_is() {
    for payload in [Payload::Random, Payload::Text] {
        for size_bytes in [RECORD_BYTES_MIN, 41, 47, 48, 49, 100, 1024] {
            let stamp = Stamp { payload, due_us: u64::MAX, connection: u16::MAX, ..stamp(u64::MAX) };
            let value = stamp.value(size_bytes);
            assert_eq!(value.len(), size_bytes);
            assert_eq!(Stamp::read(&value), Some(Ok(stamp)), "{size_bytes} bytes");
        }
    }
}

#[test]
fn every_flipped_bit_and_every_other_length_is_damage() {
    let value = stamp(5).value(67);
    for bit in 4 * 8..value.len() * 8 {
        let mut damaged = value.to_vec();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(matches!(Stamp::read(&damaged), Some(Err(_))), "bit {bit}");
    }
    for length in RECORD_BYTES_MIN..value.len() {
        assert!(matches!(Stamp::read(&value[..length]), Some(Err(_))), "cut to {length} bytes");
    }
    assert!(matches!(Stamp::read(&[&value[..], b"x"].concat()), Some(Err(_))), "a byte more");
}

#[test]
fn other_values_are_not_taken_for_records_of_a_bench() {
    for value in [&b""[..], b"mqb1", b"hello", &[0; 100]] {
        assert_eq!(Stamp::read(value), None, "{value:?}");
    }
}

#[test]
fn random_values_do_not_compress_and_text_does_by_half() {
    let compressed = |payload| {
        let value = Stamp { payload, ..stamp(1) }.value(64 << 10);
        let mut builder = BatchBuilder::new();
        builder.push(&NewRecord { value: Some(&value), ..NewRecord::default() }).expect("it is small");
        builder.finish(Compression::Zstd).len_bytes()
    };
    assert!(compressed(Payload::Random) > 64 << 10, "{} bytes", compressed(Payload::Random));
    let text = compressed(Payload::Text);
    assert!((30 << 10..36 << 10).contains(&text), "{text} bytes");
}

#[test]
fn each_record_once_and_in_order_is_told_from_any_other_way() {
    use Arrival::{InOrder, Late, Repeated};

    let arrivals: [(u64, Arrival, u64); 9] = [
        (0, InOrder, 0),
        (1, InOrder, 0),
        (5, InOrder, 3), // 2, 3 and 4 were passed over
        (3, Late, 2),
        (3, Repeated, 2),
        (2, Late, 1),
        (1, Repeated, 1),
        (6, InOrder, 1),
        (4, Late, 0),
    ];
    let mut sequences = Sequences::new(true);
    for (sequence, arrival, missing) in arrivals {
        assert_eq!(sequences.arrived(&stamp(sequence)), arrival, "{sequence}");
        assert_eq!(sequences.missing(), missing, "after {sequence}");
    }
}

#[test]
fn sequences_of_other_runs_connections_and_partitions_are_others() {
    let mut sequences = Sequences::new(false);
    let others = [
        stamp(9),
        Stamp { run: 8, ..stamp(9) },
        Stamp { connection: 4, ..stamp(9) },
        Stamp { partition: 1, ..stamp(9) },
    ];
    for other in others {
        assert_eq!(sequences.arrived(&other), Arrival::InOrder);
    }
    assert_eq!(sequences.missing(), 0, "the first that is met is where reading began");
    let mut from_zero = Sequences::new(true);
    from_zero.arrived(&stamp(9));
    assert_eq!(from_zero.missing(), 9);
}

#[test]
fn memory_stays_bounded_when_every_second_record_is_missing() {
    let mut sequences = Sequences::new(true);
    for sequence in 0..10_000 {
        sequences.arrived(&stamp(sequence * 2 + 1));
    }
    assert_eq!(sequences.missing(), 10_000);
    // Only the newest gaps are remembered.
    assert_eq!(sequences.arrived(&stamp(19_998)), Arrival::Late);
    assert_eq!(sequences.arrived(&stamp(0)), Arrival::Repeated);
    assert_eq!(sequences.missing(), 9_999);
}

#[test]
fn a_gap_is_filled_in_any_order_and_each_of_its_numbers_once() {
    for order in [[1, 2, 3, 4], [4, 3, 2, 1], [2, 4, 1, 3]] {
        let mut sequences = Sequences::new(true);
        sequences.arrived(&stamp(0));
        sequences.arrived(&stamp(5));
        assert_eq!(sequences.arrived(&stamp(5)), Arrival::Repeated);
        for sequence in order {
            assert_eq!(sequences.arrived(&stamp(sequence)), Arrival::Late, "{sequence} of {order:?}");
            assert_eq!(sequences.arrived(&stamp(sequence)), Arrival::Repeated, "{sequence} of {order:?}");
        }
    }
}

#[test]
fn the_newest_1024_open_gaps_are_remembered() {
    let mut sequences = Sequences::new(true);
    // 0 stays open, 2 is filled at once, and 1023 more gaps follow.
    for sequence in [1, 3, 2, 4, 5].into_iter().chain((7..).step_by(2).take(1_023)) {
        sequences.arrived(&stamp(sequence));
    }
    assert_eq!(sequences.missing(), 1_024);
    assert_eq!(sequences.arrived(&stamp(0)), Arrival::Late);
}

#[test]
fn a_sequence_is_forgotten_only_to_make_room_for_the_65537th() {
    let mut sequences = Sequences::new(true);
    let mut first_of = |run| sequences.arrived(&Stamp { run, ..stamp(0) });
    assert!((0..65_536).all(|run| first_of(run) == Arrival::InOrder));
    assert_eq!([0, 65_536, 0].map(first_of), [Arrival::Repeated, Arrival::InOrder, Arrival::InOrder]);
}

#[test]
fn damage_is_located_to_the_word_even_if_the_next_word_has_the_same() {
    let mut value = stamp(5).value(1_024).to_vec();
    value[603] ^= 1;
    value[611] ^= 1;
    assert_eq!(Stamp::read(&value), Some(Err(DamagedRecord::Body { position: 600 })));
}

/// Records stay in their topic, where a later version of `mqctl` must still find them intact.
#[test]
fn the_bytes_of_a_value_do_not_change() {
    let stamp = Stamp { partition: 2, payload: Payload::Text, ..stamp(5) };
    let value = stamp.value(60);
    assert_eq!(value[..32], *b"mqb1\x03\0\x01\0\x07\0\0\0\x02\0\0\0\x05\0\0\0\0\0\0\0\x40\x42\x0f\0\0\0\0\0");
    assert_eq!(value[32..40], 0x60d5_bd6c_10d8_db8a_u64.to_le_bytes());
    assert_eq!(value[40..], *b"illjhfolddpdedghidpc");
    assert_eq!(Stamp::read(&value), Some(Ok(stamp)));
}

#[test]
fn arguments_that_make_no_sense_are_usage_errors_that_say_what_to_write() {
    let calls: [(&[&str], &str); 8] = [
        (&["produce", "t", "--record-size", "39B"], "write 40 B to 16.0 MiB"),
        (&["produce", "t", "--record-size", "much"], "is no size: write e.g."),
        (&["produce", "t", "--for", "0s"], "write more than nothing"),
        (&["produce", "t", "--for", "ten"], "expected a duration such as 500ms"),
        (&["produce", "t", "--partitions", "3"], "--create"),
        (&["produce", "t", "--rate", "0"], "0 is not in 1..="),
        (&["consume", "t", "--from", "here"], "is not an offset"),
        (&["consume", "t", "--connections", "257"], "257 is not in 1..=256"),
    ];
    for (args, message) in calls {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqctl"));
        let ran =
            command.args(["--brokers", "127.0.0.1:1", "bench"]).args(args).output().expect("it was built");
        let said = String::from_utf8_lossy(&ran.stderr);
        assert_eq!(ran.status.code(), Some(2), "{args:?}: {said}");
        assert!(said.contains(message), "{args:?}: {said}");
    }
}
