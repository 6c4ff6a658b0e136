//! Prints the result of a bench to stdout: tables for people, JSON for scripts.

use std::time::Duration;

use super::tally::Tally;
use crate::{exit::Exit, json::Bench, session::Session, table::Table};

/// If the rate stays below this part of the requested one, the report says so.
const RATE_KEPT_RATIO_MIN: f64 = 0.95;
/// The rate of shorter benches is not judged: one record more or less would change it too much.
const RATE_JUDGED_AFTER_SECONDS: f64 = 1.0;

/// The parameters of a bench that the report repeats.
pub(super) struct BenchSetup {
    pub(super) bench: &'static str,
    pub(super) topic: String,
    pub(super) connections: u16,
    /// `None`: the bench only reads, and records may have any size.
    pub(super) record_size_bytes: Option<usize>,
    /// The requested rate, in records per second.
    pub(super) rate: Option<u32>,
}

/// Prints the result. Returns an error as exit code if any record failed.
pub(super) fn print(
    session: &Session,
    tally: &Tally,
    setup: &BenchSetup,
    interrupted: bool,
) -> anyhow::Result<Exit> {
    let bench = summary(tally, setup, interrupted);
    session.output.print(&bench, |_| text(&bench))?;
    if let Some(rate) = bench.rate
        && bench.records_per_second < f64::from(rate) * RATE_KEPT_RATIO_MIN
        && bench.seconds > RATE_JUDGED_AFTER_SECONDS
    {
        session.say(&format!(
            "{:.0} of the {rate} records per second asked for were reached: the latencies are those of an overload",
            bench.records_per_second
        ));
    }
    if interrupted {
        session.say("interrupted before the end");
    }
    Ok(if bench.errors.is_empty() { Exit::Ok } else { Exit::Error })
}

fn summary(tally: &Tally, setup: &BenchSetup, interrupted: bool) -> Bench {
    let mut counts = tally.lock();
    let unanswered = counts.unanswered;
    if unanswered > 0 {
        counts.error("UNANSWERED", unanswered, || "no answer came before the end of the bench".to_owned());
    }
    let seconds = counts.elapsed().as_secs_f64();
    let sends = setup.bench != "consume";
    let reads = setup.bench != "produce";
    let records = if reads { counts.received } else { counts.acknowledged };
    let bytes = match setup.record_size_bytes {
        Some(size_bytes) => records * size_bytes as u64, // usize is at most 64 bits wide
        None => counts.bytes,
    };
    let per_second = |count: u64| if seconds > 0.0 { count as f64 / seconds } else { 0.0 };
    Bench {
        bench: setup.bench,
        topic: setup.topic.clone(),
        connections: setup.connections,
        record_size_bytes: setup.record_size_bytes,
        rate: setup.rate,
        seconds,
        records,
        bytes,
        records_per_second: per_second(records),
        bytes_per_second: per_second(bytes),
        sent: sends.then_some(counts.sent),
        acknowledged: sends.then_some(counts.acknowledged),
        received: reads.then_some(counts.received),
        verified: reads.then_some(counts.verified),
        ack_latency: counts.ack.summary(),
        end_to_end_latency: counts.end_to_end.summary(),
        errors: counts.errors(),
        interrupted,
    }
}

fn text(bench: &Bench) -> String {
    let totals = Table::of([bench])
        .column("RECORDS", |bench| bench.records)
        .column("SECONDS", |bench| format!("{:.2}", bench.seconds))
        .column("RECORDS/S", |bench| format!("{:.0}", bench.records_per_second))
        .column("MB/S", |bench| format!("{:.2}", bench.bytes_per_second / 1e6))
        .column_if(bench.verified.is_some(), "VERIFIED", |bench| bench.verified.unwrap_or_default());
    let mut parts = vec![totals.text()];
    let latencies = [("ack", bench.ack_latency), ("end to end", bench.end_to_end_latency)];
    let known = Vec::from_iter(latencies.into_iter().filter_map(|(name, latency)| Some((name, latency?))));
    if !known.is_empty() {
        let table = Table::of(known)
            .column("LATENCY (MS)", |(name, _)| name)
            .column("P50", |(_, latency)| milliseconds(latency.p50_us))
            .column("P90", |(_, latency)| milliseconds(latency.p90_us))
            .column("P99", |(_, latency)| milliseconds(latency.p99_us))
            .column("P99.9", |(_, latency)| milliseconds(latency.p999_us))
            .column("MAX", |(_, latency)| milliseconds(latency.max_us));
        parts.push(table.text());
    }
    if !bench.errors.is_empty() {
        let table = Table::of(&bench.errors)
            .column("ERROR", |error| error.reason)
            .column("COUNT", |error| error.count)
            .column("THE FIRST", |error| &error.example);
        parts.push(table.text());
    }
    parts.join("\n\n")
}

/// Formats microseconds as milliseconds with three decimals.
pub(super) fn milliseconds(us: u64) -> String {
    format!("{:.3}", Duration::from_micros(us).as_secs_f64() * 1e3)
}

#[cfg(test)]
mod tests;
