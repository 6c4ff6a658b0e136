//! The line that shows the progress of a bench.

use std::time::{Duration, Instant};

use super::{ShownCount, Tally, line};

/// The line without the time in front. The line before it is so old that the time the test takes changes no rate.
fn after_1000_seconds(tally: &Tally, records_before: u64) -> (String, u64) {
    let since = Instant::now() - Duration::from_secs(1_000);
    let (line, records) = line(tally, ShownCount::Received, (since, records_before));
    (line.split_once(" s: ").expect("it begins with the time").1.to_owned(), records)
}

#[test]
fn rate_and_latency_are_those_since_the_line_before_and_the_counts_are_totals() {
    let tally = Tally::new();
    tally.lock().arrived(1, 0, Duration::from_micros(256));
    assert_eq!(after_1000_seconds(&tally, 0), ("1 record, 0/s, p50 0.256 ms, p99 0.256 ms".to_owned(), 1));
    tally.lock().received(4_999, 0, 0);
    tally.lock().error("REPEATED", 1, String::new);
    assert_eq!(after_1000_seconds(&tally, 2_000), ("5,000 records, 3/s, 1 error".to_owned(), 5_000));
    tally.lock().error("MISSING", 2, String::new);
    assert_eq!(after_1000_seconds(&tally, 5_000), ("5,000 records, 0/s, 3 errors".to_owned(), 5_000));
}
