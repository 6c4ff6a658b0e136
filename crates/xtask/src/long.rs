//! `cargo xtask long`: what takes too long for each commit. With `--minutes`, real clusters suffer many faults and are
//! upgraded, the tests try all their cases and languages, the simulator hunts the planted bugs, and the rest of the time
//! is simulated. Otherwise there is only the simulation.

use std::{os::unix::process::CommandExt, process::Command, time::Instant};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;
use clap::Args;

use crate::{
    chaos,
    steps::{self, Outcome, cargo_command},
};

/// A run of this length has the full number of faults; others have more or fewer.
const FULL_MINUTES: u32 = 60;
/// The simulation gets this time even if the builds and the real clusters have used up all.
const SIMULATION_MINUTES_MIN: f64 = 0.5;
/// A shorter simulation need not meet every rare situation.
const MARKERS_MINUTES_MIN: f64 = 20.0;

/// The arguments of `cargo xtask long`.
#[derive(Debug, Args)]
pub struct Long {
    /// Run all tests at length, then simulate until this time is over. 60 minutes have 100 leader kills, 100 power cuts,
    /// 50 pauses and 50 one-way cuts.
    #[arg(long, value_name = "M", conflicts_with_all = ["hours", "output"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1440))]
    minutes: Option<u32>,
    /// Only simulate, this many hours; two processors simulate about a hundred of them in half an hour.
    #[arg(long, value_name = "H", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    hours: u32,
    /// The first seed; seeds near 0 are run at each commit already.
    #[arg(long, value_name = "SEED", default_value_t = 1_000_000)]
    first: u64,
    /// The format of the summary.
    #[arg(short, long, default_value = "text", value_parser = ["text", "json"])]
    output: String,
}

/// Returns whether nothing wrong was found.
///
/// # Errors
/// Cargo cannot be started.
pub fn run(metadata: &Metadata, long: &Long) -> Result<bool> {
    let mut simulator = cargo_command(metadata);
    simulator.args([
        "run",
        "--release",
        "--package",
        "mq-sim",
        "--",
        "--seeds",
        &format!("{}..", long.first),
    ]);
    let Some(minutes) = long.minutes else {
        simulator.args(["--markers", "--hours", &long.hours.to_string(), "--output", &long.output]);
        // The simulator replaces this process, so that it can print its summary after ctrl-C.
        return Err(simulator.exec()).context("cannot start cargo");
    };
    let (begun, mut results) = (Instant::now(), String::new());
    let minutes_left = || f64::from(minutes) - begun.elapsed().as_secs_f64() / 60.0;
    let step = |name, work: &mut dyn FnMut() -> Result<bool>| {
        println!("\n==> {name}: {:.0} of {minutes} minutes are left", minutes_left().max(0.0));
        (name, Outcome::of(work))
    };
    let cargo = |arguments: &[&str]| Ok(cargo_command(metadata).args(arguments).status()?.success());
    let outcomes = [
        step("chaos", &mut || chaos::faults(metadata, 100 * minutes / FULL_MINUTES, &mut results)),
        step("upgrade", &mut || chaos::upgrade(metadata, &mut results)),
        // With all cases, and with the simulator's tests in a build that checks for overflows of integers.
        step("test", &mut || {
            Ok(cargo(&["build", "--workspace", "--bins"])?
                && cargo(&["test", "--workspace", "--no-fail-fast", "--", "--test-threads=4"])?)
        }),
        step("languages", &mut || cargo(&["test", "--workspace", "--test", "languages", "all"])),
        // Each planted bug must be found within these seeds; without a bug, those that found one must find nothing.
        step("hunt", &mut || {
            cargo(&["run", "--release", "--package", "mq-sim", "--", "--mutants", "--seeds", "0..300"])
        }),
        step("simulate", &mut || {
            // Built first, so that the build counts against the time.
            Ok(cargo(&["build", "--release", "--package", "mq-sim"])?
                && simulate(&mut simulator, minutes_left())?)
        }),
    ];
    print!("\n{results}{}", steps::summary(&outcomes));
    Ok(outcomes.iter().all(|(_, outcome)| !outcome.is_failure()))
}

fn simulate(simulator: &mut Command, minutes: f64) -> Result<bool> {
    simulator.args(["--minutes", &format!("{:.1}", minutes.max(SIMULATION_MINUTES_MIN))]);
    simulator.args((minutes >= MARKERS_MINUTES_MIN).then_some("--markers"));
    Ok(simulator.status().context("cannot start cargo")?.success())
}
