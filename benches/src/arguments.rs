//! The arguments of the benchmarks. `cargo bench` passes the same ones to all of them.

use clap::Parser;
use std::path::PathBuf;

/// Measures what mq does beside what this machine can do.
#[derive(Clone, Debug, Parser)]
#[command(name = "cargo bench -p mq-benches --")]
pub struct Arguments {
    /// Run only measurements whose name contains this, or one of several texts that are separated by "|"
    pub filter: Option<String>,
    /// Run for seconds only, which shows that the benchmarks work; the figures mean nothing
    #[arg(long)]
    pub quick: bool,
    /// Rounds of each measurement, after one to warm up
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// The length of a round of the `everyday` workloads in `originals`
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..=600))]
    pub seconds: u64,
    /// Append all results to this file, one line of JSON for each benchmark
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Directory for the data, which must be on a real disk; default: the target directory
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: Option<PathBuf>,
    /// Measure this broker instead of the one in this repository; default: mqd in MQ_BIN_DIR, if that is set
    #[arg(long, value_name = "PROGRAM", conflicts_with = "limits_only")]
    pub mqd: Option<PathBuf>,
    /// Measure only the limits of this machine, without a broker
    #[arg(long)]
    pub limits_only: bool,
    /// The size of the large log in `recovery`, in MB; default 10000, with --quick 1000. Also what a broker misses in
    /// `replicate`; default 5000, with --quick 50
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(200..=1_000_000))]
    pub large_log_mb: Option<u64>,
    /// Set by `cargo bench`, but not by `cargo test`
    #[arg(long, hide = true)]
    pub bench: bool,
}

impl Arguments {
    /// Whether the filter selects a measurement with this name.
    pub fn wants(&self, name: &str) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.split('|').any(|text| name.contains(text)))
    }

    /// The number of rounds, without the one that warms up.
    pub fn rounds(&self) -> u32 {
        if self.quick { self.rounds.min(2) } else { self.rounds }
    }
}
