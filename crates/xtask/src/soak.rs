//! `cargo xtask soak`: the random searches with seeds that no earlier run has used.
//!
//! The gate has few, fixed seeds, so that a commit that was green stays green. Repeating those seeds finds little, so the
//! time for searching is spent here.

use std::time::SystemTime;

use anyhow::{Context, Result};
use cargo_metadata::Metadata;
use clap::Args;

use crate::{
    cargo::{execute, succeeds},
    outcome::{self, Outcome},
    search,
};

/// Each scenario of the simulator with its share of the time, in percent.
pub const SCENARIOS: [(&str, u32); 15] = [
    ("swarm", 16),
    ("calm", 1),
    ("network", 3),
    ("disk", 3),
    ("process", 3),
    ("time", 3),
    ("queues", 8),
    ("corruption", 8),
    ("decisions", 8),
    ("archive", 8),
    ("liveness", 8),
    ("upgrades", 6),
    ("standby", 6),
    ("schedules", 2),
    ("jobs", 2),
];
/// The share of the seeds that are run twice and compared, in percent of the time.
const TWICE_PERCENT: u32 = 4;
/// The power cuts of an engine, for each minute of the soak.
const POWER_CUTS_PER_MINUTE: u32 = 2_000;
/// More seeds than any machine runs in a second, so that runs which begin at different times share none.
const SEEDS_PER_SECOND: u64 = 1_000_000;

/// The arguments of `cargo xtask soak`.
#[derive(Debug, Args)]
pub struct Soak {
    /// How long to search after the build.
    #[arg(long, value_name = "M", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=1440))]
    pub(crate) minutes: u32,
    /// The first seed; by default a new one, from the clock.
    #[arg(long, value_name = "SEED")]
    pub(crate) first: Option<u64>,
}

/// Returns whether no search has found a violation.
///
/// # Errors
/// The searches do not compile.
pub fn run(metadata: &Metadata, soak: &Soak) -> Result<bool> {
    execute(&mut search::build(metadata))?;
    let first = first_seed(soak.first)?;

    let simulator = |percent: u32, arguments: &[&str]| {
        let minutes = f64::from(soak.minutes * percent) / 100.0;
        let mut simulator = search::simulator(metadata, arguments);
        simulator.args(["--seeds", &format!("{first}.."), "--minutes", &minutes.to_string()]);
        simulator
    };
    let mut searches =
        Vec::from(SCENARIOS.map(|(name, percent)| (name, simulator(percent, &["--scenario", name]))));
    searches.push(("twice", simulator(TWICE_PERCENT, &["--twice"])));
    // Fails if the simulated clients or faults have stalled. The seeds are fixed, since the average load varies with them.
    searches.push(("load", search::simulator(metadata, &["--hours", "2"])));

    let mut power_cuts = search::tests(metadata, "power_cuts");
    power_cuts.env("MQ_FIRST_SEED", first.to_string());
    power_cuts.env("MQ_CUTS", (soak.minutes * POWER_CUTS_PER_MINUTE).to_string());
    searches.push(("power-cuts", power_cuts));

    let mut outcomes = Vec::new();
    for (name, mut search) in searches {
        println!("\n==> {name}");
        outcomes.push((name, Outcome::of(|| succeeds(&mut search))));
    }
    print!("{}", outcome::summary(&outcomes));
    Ok(outcome::all_pass(&outcomes))
}

/// Prints and returns the seed that was asked for, or else one that no earlier run has used.
pub(crate) fn first_seed(asked: Option<u64>) -> Result<u64> {
    let now = SystemTime::UNIX_EPOCH.elapsed().context("the clock shows a time before 1970")?;
    let first = asked.unwrap_or(now.as_secs() * SEEDS_PER_SECOND);
    eprintln!("the first seed is {first}");
    Ok(first)
}
