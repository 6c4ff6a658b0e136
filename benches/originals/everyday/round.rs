//! One round of a load, and the figures that are taken of it.

use super::disk::Counters;
use super::probe;
use crate::pair::{Pair, Side};
use anyhow::Result;
use mq_benches::bench::Run;
use mq_benches::meter::Meter;
use mq_benches::payload::RECORD_BYTES;
use mq_benches::report::Row;
use std::time::Duration;

/// The longest round that only warms up.
const WARM_UP_ROUND_MAX: Duration = Duration::from_secs(6);

pub(super) struct Load {
    pub(super) topic: String,
    /// In records; `None`: as fast as possible.
    pub(super) per_second: Option<u32>,
    pub(super) length: Duration,
    pub(super) partitions_count: u32,
    pub(super) value_bytes: usize,
    pub(super) uses_tls: bool,
    /// Further flags of `go/load.go`.
    pub(super) flags: &'static str,
    /// Whether the `fdatasync` probe runs, whose writes add to the disk's counters.
    pub(super) has_probe: bool,
}

impl Load {
    /// The load from which all others are derived.
    pub(super) fn steady(run: &Run, topic: &str) -> Load {
        Load {
            topic: topic.to_owned(),
            per_second: Some(5_000),
            length: Load::length(run, Duration::from_secs(run.arguments.seconds)),
            partitions_count: 100,
            value_bytes: RECORD_BYTES,
            uses_tls: false,
            flags: "",
            has_probe: false,
        }
    }

    /// The load for the round under way.
    pub(super) fn of_round(&self, pair: &Pair) -> Load {
        let length = if pair.is_warming_up.get() { self.length.min(WARM_UP_ROUND_MAX) } else { self.length };
        Load { topic: self.topic.clone(), length, ..*self }
    }

    /// Shortens a round for `--quick`.
    pub(super) fn length(run: &Run, usual: Duration) -> Duration {
        if run.arguments.quick { Duration::from_millis(500) } else { usual }
    }
}

/// The figures that the client has measured.
pub(super) struct Seen {
    /// With those that have warmed it up, for which the brokers have worked too.
    pub(super) records_count: f64,
    pub(super) per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
}

pub(super) struct Round {
    seen: Seen,
    /// Of all brokers.
    cpu: Duration,
    /// Of the whole disk, until all was synced.
    written: Counters,
    wall: Duration,
    brokers_count: f64,
    value_bytes: usize,
    probe_p99: Option<Duration>,
}

impl Round {
    pub(super) fn of(side: &Side, load: &Load, client: impl FnOnce() -> Result<Seen>) -> Result<Round> {
        let before = Counters::after_sync(&side.dir)?;
        let meter = Meter::start(&side.processes)?;
        let (seen, probe_p99) = if load.has_probe {
            probe::beside(&side.dir, client).map(|(seen, p99)| (seen, Some(p99)))?
        } else {
            (client()?, None)
        };
        let usage = meter.stop()?;
        let written = Counters::after_sync(&side.dir)?.since(before);
        let brokers_count = side.processes.len() as f64;
        Ok(Round {
            seen,
            cpu: usage.cpu.iter().sum(),
            written,
            wall: usage.wall,
            brokers_count,
            value_bytes: load.value_bytes,
            probe_p99,
        })
    }

    fn mb(&self) -> f64 {
        self.seen.records_count * self.value_bytes as f64 / 1e6
    }
}

#[derive(Clone, Copy)]
pub(super) struct Figure {
    pub(super) unit: &'static str,
    take: fn(&Round) -> f64,
}

pub(super) const P50: Figure = Figure { unit: "ms p50", take: |round| round.seen.p50_ms };
pub(super) const P99: Figure = Figure { unit: "ms p99", take: |round| round.seen.p99_ms };
pub(super) const PROBE_P99: Figure = Figure {
    unit: "ms p99",
    take: |round| round.probe_p99.expect("the load has a probe").as_secs_f64() * 1e3,
};
pub(super) const RATE: Figure = Figure { unit: "records/s", take: |round| round.seen.per_second };
pub(super) const CPU: Figure =
    Figure { unit: "ms CPU/MB", take: |round| round.cpu.as_secs_f64() * 1e3 / round.mb() };

/// The next two are for one broker.
pub(super) const WRITES_PER_MB: Figure = Figure {
    unit: "disk writes/MB",
    take: |round| round.written.writes_count as f64 / round.mb() / round.brokers_count,
};
pub(super) const BYTES_PER_BYTE: Figure = Figure {
    unit: "disk bytes/byte",
    take: |round| round.written.size_bytes as f64 / 1e6 / round.mb() / round.brokers_count,
};
pub(super) const WRITES_PER_SECOND: Figure = Figure {
    unit: "disk writes/s",
    take: |round| round.written.writes_count as f64 / round.wall.as_secs_f64(),
};

impl Figure {
    pub(super) fn of(self, rounds: &[Round]) -> Vec<f64> {
        rounds.iter().map(self.take).collect()
    }

    pub(super) fn row(self, name: &str, rounds: &[Round]) -> Row {
        Row::new(name, self.unit, self.of(rounds))
    }
}
