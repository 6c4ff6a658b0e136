//! The counters of a bench: records, latencies, and errors by reason. All tasks of the bench add to them; the progress
//! line and the report read them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use mq_client::ClientError;

use crate::json::{BenchError, BenchLatency};

/// The shortest latency that is measured, in ns.
const LATENCY_NS_MIN: u64 = 1_000;
/// The longest latency that is measured, in ns: an hour. Longer ones count as this.
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;
/// How many digits of a latency are exact.
const LATENCY_DIGITS: u8 = 3;

/// The shared counters. All clones are the same counters.
#[derive(Clone)]
pub(super) struct Tally(Arc<Mutex<Counts>>);

/// The counters.
pub(super) struct Counts {
    /// When the bench began.
    pub(super) began: Instant,
    /// When the last record was acknowledged or received.
    last: Instant,
    /// Records given to the client library.
    pub(super) sent: u64,
    /// Sent records that have neither an ack nor an error yet.
    pub(super) unanswered: u64,
    /// Acknowledged records.
    pub(super) acknowledged: u64,
    /// Records read. An end-to-end bench counts only its own, each once.
    pub(super) received: u64,
    /// Records read that a bench has sent and that are unchanged.
    pub(super) verified: u64,
    /// Bytes of the keys and values of received records.
    pub(super) bytes: u64,
    /// The time from when a record was due until its ack. Without a rate, a record is due when it is given to the
    /// client library, or when its batch is begun.
    pub(super) ack: Latencies,
    /// The time from when a record was due until it was read.
    pub(super) end_to_end: Latencies,
    errors: BTreeMap<&'static str, BenchError>,
}

/// Latencies of the whole bench, and those since the last progress line.
pub(super) struct Latencies {
    all: Histogram<u64>,
    recent: Histogram<u64>,
}

impl Tally {
    pub(super) fn new() -> Tally {
        let now = Instant::now();
        Tally(Arc::new(Mutex::new(Counts {
            began: now,
            last: now,
            sent: 0,
            unanswered: 0,
            acknowledged: 0,
            received: 0,
            verified: 0,
            bytes: 0,
            ack: Latencies::new(),
            end_to_end: Latencies::new(),
            errors: BTreeMap::new(),
        })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Counts {
    /// Counts records that were given to the client library.
    pub(super) fn sent(&mut self, records: u64) {
        self.sent += records;
        self.unanswered += records;
    }

    /// Counts records that were due at `due` and are acknowledged now.
    pub(super) fn acknowledged(&mut self, records: u64, due: Instant) {
        self.answered(records);
        let now = Instant::now();
        self.last = now;
        self.acknowledged += records;
        self.ack.record(records, now.saturating_duration_since(due));
    }

    /// Counts records that were not acknowledged.
    pub(super) fn failed(&mut self, records: u64, error: &ClientError) {
        self.answered(records);
        self.error(error.name(), records, || error.to_string());
    }

    fn answered(&mut self, records: u64) {
        let (unanswered, sent) = (self.unanswered, self.sent);
        assert!(records <= unanswered, "{records} answers for {unanswered} of the {sent} records sent");
        self.unanswered -= records;
    }

    /// Counts records that were read, and how many of them were verified.
    pub(super) fn received(&mut self, records: u64, verified: u64, bytes: usize) {
        self.last = Instant::now();
        self.received += records;
        self.verified += verified;
        self.bytes += bytes as u64; // usize is at most 64 bits wide
    }

    /// Counts verified records of an end-to-end bench, or of one with a queue.
    pub(super) fn arrived(&mut self, records: u64, bytes: usize, latency: Duration) {
        self.received(records, records, bytes);
        self.end_to_end.record(records, latency);
    }

    /// Counts errors. The first one of each reason is kept as an example.
    pub(super) fn error(&mut self, reason: &'static str, count: u64, example: impl FnOnce() -> String) {
        let place =
            self.errors.entry(reason).or_insert_with(|| BenchError { reason, count: 0, example: example() });
        place.count += count;
    }

    /// The time from the start to the last ack or the last record read.
    pub(super) fn elapsed(&self) -> Duration {
        self.last - self.began
    }

    /// The number of acknowledged records that were not received.
    pub(super) fn outstanding(&self) -> u64 {
        self.acknowledged.saturating_sub(self.received)
    }

    pub(super) fn error_count(&self) -> u64 {
        self.errors.values().map(|error| error.count).sum()
    }

    pub(super) fn errors(&self) -> Vec<BenchError> {
        self.errors.values().cloned().collect()
    }
}

impl Latencies {
    fn new() -> Latencies {
        let histogram = || {
            Histogram::new_with_bounds(LATENCY_NS_MIN, LATENCY_NS_MAX, LATENCY_DIGITS)
                .expect("the bounds are in order")
        };
        Latencies { all: histogram(), recent: histogram() }
    }

    /// Adds the latency of some records.
    fn record(&mut self, records: u64, latency: Duration) {
        let ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.all.saturating_record_n(ns, records);
        self.recent.saturating_record_n(ns, records);
    }

    /// Returns p50 and p99 since the last call; `None` if there were no records.
    pub(super) fn take_recent(&mut self) -> Option<[Duration; 2]> {
        if self.recent.is_empty() {
            return None;
        }
        let taken = [0.5, 0.99].map(|q| Duration::from_nanos(self.recent.value_at_quantile(q)));
        self.recent.reset();
        Some(taken)
    }

    /// The percentiles of the whole bench; `None` if there were no records.
    pub(super) fn summary(&self) -> Option<BenchLatency> {
        if self.all.is_empty() {
            return None;
        }
        let us = |ns: u64| ns.div_ceil(1_000);
        let at = |quantile| us(self.all.value_at_quantile(quantile));
        Some(BenchLatency {
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p999_us: at(0.999),
            max_us: us(self.all.max()),
        })
    }
}
