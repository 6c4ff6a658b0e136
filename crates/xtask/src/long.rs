//! `cargo xtask long`: what takes too long for each commit. With `--minutes`, real clusters suffer many faults and are
//! upgraded, mq is installed in each way and run by Docker Compose, all languages run, mq is compared with the originals,
//! the simulator hunts the planted bugs, and the rest of the time is simulated. Otherwise there is only the simulation.
//! Each run simulates seeds that no earlier run has.

use std::{os::unix::process::CommandExt, process::Command, time::Instant};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;
use clap::{Args, ValueEnum};

use crate::{
    cargo::{cargo_command, execute, succeeds},
    chaos, chart, compose, console, installs,
    outcome::{self, Outcome, SKIP_MARKER},
    search::{self, Search},
    soak::{self, Soak},
    steps,
    watch::{self, Priority},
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
    /// Run all long steps, then simulate until this time is over. 60 minutes have 100 leader kills, 100 power cuts,
    /// 50 pauses and 50 one-way cuts.
    #[arg(long, value_name = "M", conflicts_with_all = ["hours", "output"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1440))]
    minutes: Option<u32>,
    /// Run this step alone.
    #[arg(long, value_name = "STEP", conflicts_with_all = ["hours", "output"])]
    only: Option<Step>,
    /// Do the work of `--only` in this process, for the xtask that reads its output.
    #[arg(long, hide = true, requires = "only")]
    watched: bool,
    /// Only simulate, this many hours; two processors simulate about a hundred of them in half an hour.
    #[arg(long, value_name = "H", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    hours: u32,
    /// The first seed [default: a new one, from the clock].
    #[arg(long, value_name = "SEED")]
    first: Option<u64>,
    /// The cargo profile of the packages and of the image.
    #[arg(long, default_value = "dist")]
    profile: String,
    /// The format of the summary.
    #[arg(short, long, default_value = "text", value_parser = ["text", "json"])]
    output: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Many faults of real clusters.
    Chaos,
    /// The real client of each port, under each fault that stays.
    Pauses,
    /// Each kind of damage to each kind of file, followed by the advice that mq prints.
    Damage,
    /// The balance of topics after random changes of clusters with up to 100 brokers.
    Placement,
    /// Transactions of librdkafka and Kafka's Java client, through 100 broker kills.
    Transactions,
    /// Old and new clients with their defaults, also through proxies.
    Versions,
    /// Backups and a tiered topic with Azure's emulator.
    Azurite,
    /// A certificate renewal, a CA rotation and a rolling restart under load, with the OIDC provider down.
    Maintenance,
    /// Ordinary and hostile workloads in memory cgroups.
    Container,
    /// An hour in which topics, groups and connections come and go. It runs only if it is named.
    Churn,
    /// Rolling upgrades under load, and back.
    Upgrade,
    /// The clients in all languages.
    Languages,
    /// Every change in the console, single sign-on, and Schemathesis against the HTTP API.
    Browser,
    /// Random programs against mq, RabbitMQ and Kafka, and the frameworks of the last two.
    Originals,
    /// `cargo install` from a git URL, and a program outside the workspace.
    Install,
    /// Both programs type-check for macOS.
    Targets,
    /// All files of a release, with the programs of the other architecture in an emulator.
    Packages,
    /// Both Compose files, where Docker runs.
    Compose,
    /// The Helm chart on a real Kubernetes cluster.
    Kubernetes,
    /// The simulator must find every planted bug.
    Hunt,
    /// New seeds of every scenario, for a quarter of the time.
    Soak,
    /// New seeds, for the rest of the time.
    Simulate,
}

/// Returns whether nothing wrong was found.
///
/// # Errors
/// Cargo cannot be started.
pub fn run(metadata: &Metadata, long: &Long) -> Result<bool> {
    if long.minutes.is_none() && long.only.is_none() {
        let mut simulator = long.simulator(metadata)?;
        simulator.args(["--markers", "--hours", &long.hours.to_string(), "--output", &long.output]);
        // The simulator replaces this process, so that it can print its summary after ctrl-C.
        return Err(simulator.exec()).context("cannot start the simulator");
    }

    let begun = Instant::now();
    if long.watched {
        return long.work(metadata, long.only.expect("clap requires it"), begun);
    }

    let mut results = String::new();
    let mut outcomes = Vec::new();
    for &step in Step::value_variants()
        .iter()
        .filter(|step| long.only.map_or(**step != Step::Churn, |only| only == **step))
    {
        let name = format!("{step:?}").to_lowercase();
        println!("\n==> {name}: {:.0} of {} minutes are left", long.minutes_left(begun), long.minutes());
        let outcome = match step {
            // The simulator skips nothing, and needs the terminal to print its summary after ctrl-C.
            Step::Simulate => Outcome::of(|| long.work(metadata, step, begun)),
            _ => long.watch(metadata, &name, &mut results),
        };
        outcomes.push((name, outcome));
    }
    print!("\n{results}{}", outcome::summary(&outcomes));
    Ok(outcome::all_pass(&outcomes))
}

impl Step {
    /// Why the step cannot run on this machine.
    fn missing(self) -> Option<&'static str> {
        match self {
            Step::Browser => console::missing_for_test(),
            Step::Compose => compose::missing(),
            Step::Kubernetes => chart::missing_for_test(),
            _ => None,
        }
    }
}

impl Long {
    fn minutes(&self) -> u32 {
        self.minutes.unwrap_or(FULL_MINUTES)
    }

    fn minutes_left(&self, begun: Instant) -> f64 {
        (f64::from(self.minutes()) - begun.elapsed().as_secs_f64() / 60.0).max(0.0)
    }

    /// Runs a step as a process of its own, so that each skip is seen. Adds what its clusters have survived to `results`.
    fn watch(&self, metadata: &Metadata, step: &str, results: &mut String) -> Outcome {
        let mut xtask = watch::xtask(metadata, Priority::Normal);
        xtask.args(["long", "--watched", "--only", step, "--profile", &self.profile]);
        xtask.args(["--minutes", &self.minutes().to_string()]);
        xtask.args(self.first.map(|first| format!("--first={first}")));

        watch::run(xtask, |line| {
            println!("{line}");
            if let Some(result) = chaos::result_in(line) {
                results.extend([result, "\n"]);
            }
        })
    }

    /// Returns whether the step has found nothing wrong.
    fn work(&self, metadata: &Metadata, step: Step, begun: Instant) -> Result<bool> {
        if let Some(why) = step.missing() {
            println!("{SKIP_MARKER}{why}");
            return Ok(true);
        }
        match step {
            Step::Chaos => chaos::faults(metadata, 100 * self.minutes() / FULL_MINUTES),
            Step::Pauses => chaos::ignored(metadata, "half_alive::pauses::"),
            Step::Damage => chaos::ignored(metadata, "damaged_files::"),
            Step::Placement => {
                let test = ["test", "--workspace", "--test", "controller", "--", "--ignored", "--nocapture"];
                succeeds(cargo_command(metadata).args(test))
            }
            Step::Transactions => steps::run_clients(metadata, "kafka", &["kills"]),
            Step::Versions => chaos::ignored(metadata, "everyday::versions::"),
            Step::Azurite => chaos::ignored(metadata, "everyday::azurite::"),
            Step::Maintenance => chaos::ignored(metadata, "security::maintenance::"),
            Step::Container => chaos::ignored(metadata, "_a_container"),
            Step::Churn => chaos::ignored(metadata, "everyday::churn::"),
            Step::Upgrade => chaos::upgrade(metadata),
            Step::Languages => steps::run_clients(metadata, "languages", &["all"]),
            Step::Browser => console::test(metadata, "long"),
            Step::Originals => {
                steps::run_clients(metadata, "originals", &["compare", "deliveries", "frameworks"])
            }
            Step::Install => installs::test_repository(metadata, "cargo"),
            Step::Targets => installs::test_repository(metadata, "targets"),
            Step::Packages => installs::test_release(metadata, &self.profile),
            Step::Compose => compose::run(metadata, &self.profile),
            Step::Kubernetes => chart::test(metadata, &self.profile),
            // Each planted bug must be found within these seeds; without a bug, those that found one must find nothing.
            Step::Hunt => Search::Simulator(&["--mutants", "--seeds", "0..1000"]).run(metadata),
            Step::Soak => {
                soak::run(metadata, &Soak { minutes: self.minutes().div_ceil(4), first: self.first })
            }
            // The time that is left is taken after the build.
            Step::Simulate => simulate(&mut self.simulator(metadata)?, self.minutes_left(begun)),
        }
    }

    /// Builds the simulator, and returns the command that runs it from the first seed on.
    fn simulator(&self, metadata: &Metadata) -> Result<Command> {
        execute(&mut search::build(metadata))?;
        let first = soak::first_seed(self.first)?;
        Ok(search::simulator(metadata, &["--seeds", &format!("{first}..")]))
    }
}

fn simulate(simulator: &mut Command, minutes: f64) -> Result<bool> {
    simulator.args(["--minutes", &format!("{:.1}", minutes.max(SIMULATION_MINUTES_MIN))]);
    succeeds(simulator.args((minutes >= MARKERS_MINUTES_MIN).then_some("--markers")))
}
