//! The account of `produce`, for mixtures of outcomes that a broker cannot be made to give reliably.

use std::time::Duration;

use mq_client::{Ack, ClientError, v1::Durability};

use super::SharedTally;

/// Twelve records: three are stored, five too large, two have timed out, and two have no outcome yet.
fn mixed() -> SharedTally {
    let tally = SharedTally::new("t", false);
    for number in 1..=12 {
        assert_eq!(tally.count_sent(), number);
    }
    for (partition, offset) in [(0, 5), (1, -1), (1, -1)] {
        tally.lock().acknowledge(Ack { partition, offset, durability: Durability::Unspecified }, 10);
    }
    for (number, size_bytes) in [(2, 200), (3, 200), (4, 200), (6, 200), (7, 300)] {
        tally.lock().add_failure(number, &ClientError::RecordTooLarge { size_bytes, max_bytes: 100 });
    }
    for number in [8, 9] {
        tally
            .lock()
            .add_failure(number, &ClientError::TimedOut { endpoint: "b".to_owned(), waited: Duration::ZERO });
    }
    tally
}

#[test]
fn only_adjacent_records_with_the_same_error_are_reported_together() {
    let missing = mixed().lock().missing.clone();
    let named: Vec<String> = missing.iter().map(super::MissingRecords::records).collect();
    assert_eq!(named, ["records 2-4", "record 6", "record 7", "records 8-9"]);
}

#[test]
fn records_that_may_be_stored_are_told_from_those_that_are_not() {
    assert_eq!(
        mixed().lock().summary(),
        "3 records, 30 bytes to t (partition 0: offset 5; partition 1: 2 records); 5 not stored; 4 sent, but whether \
         stored is unknown"
    );
}

#[test]
fn more_than_eight_partitions_are_counted_and_not_named() {
    let tally = SharedTally::new("t", false);
    let summaries: [String; 9] = std::array::from_fn(|partition| {
        tally.count_sent();
        let mut tally = tally.lock();
        tally.acknowledge(
            Ack { partition: partition as i32, offset: 0, durability: Durability::Unspecified },
            1,
        );
        tally.summary()
    });
    assert!(summaries[7].ends_with("; partition 7: offset 0)"), "{summaries:?}");
    assert_eq!(summaries[8], "9 records, 9 bytes to t (9 partitions; -o json has their offsets)");
}

#[test]
fn failed_records_are_no_longer_waited_for() {
    let progress = mixed().progress();
    assert_eq!((progress.completed, progress.pending), (10, 2));
}
