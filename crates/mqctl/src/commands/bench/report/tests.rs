//! The figures of a bench's report, from counters with known times.

use std::time::{Duration, Instant};

use super::{BenchSetup, Tally, summary, text};

fn setup(bench: &'static str, record_size_bytes: Option<usize>) -> BenchSetup {
    BenchSetup { bench, topic: "t".to_owned(), connections: 1, record_size_bytes, rate: None }
}

/// Lets the bench have taken exactly two seconds.
fn after_two_seconds(tally: &Tally) {
    let mut counts = tally.lock();
    counts.began = counts.began + counts.elapsed() - Duration::from_secs(2);
}

#[test]
fn the_report_has_throughput_percentiles_and_the_first_error_of_each_kind() {
    let tally = Tally::new();
    for (records, latency_us) in [(600, 64), (350, 128), (45, 256), (5, 512)] {
        for _ in 0..records {
            tally.lock().arrived(1, 3_000, Duration::from_micros(latency_us) - Duration::from_nanos(1));
        }
    }
    tally.lock().error("REPEATED", 2, || "first".to_owned());
    tally.lock().error("REPEATED", 3, || "second".to_owned());
    after_two_seconds(&tally);
    let report = text(&summary(&tally, &setup("e2e", None), false));
    let rows: Vec<String> =
        report.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "RECORDS SECONDS RECORDS/S MB/S VERIFIED",
        "1000 2.00 500 1.50 1000",
        "",
        "LATENCY (MS) P50 P90 P99 P99.9 MAX",
        "end to end 0.064 0.128 0.256 0.512 0.512",
        "",
        "ERROR COUNT THE FIRST",
        "REPEATED 5 first",
    ];
    assert_eq!(rows, expected);
}

#[test]
fn records_without_an_answer_are_errors_and_no_throughput() {
    let tally = Tally::new();
    tally.lock().sent(10);
    tally.lock().acknowledged(6, Instant::now());
    after_two_seconds(&tally);
    let bench = summary(&tally, &setup("produce", Some(100)), false);
    assert_eq!((bench.records_per_second, bench.bytes_per_second), (3.0, 300.0));
    assert_eq!((bench.sent, bench.acknowledged, bench.received), (Some(10), Some(6), None));
    assert_eq!((bench.errors[0].reason, bench.errors[0].count), ("UNANSWERED", 4));
}

#[test]
fn a_bench_without_records_has_a_throughput_of_zero() {
    let bench = summary(&Tally::new(), &setup("produce", Some(100)), false);
    assert_eq!(text(&bench), "RECORDS  SECONDS  RECORDS/S  MB/S\n0        0.00     0          0.00");
}
