//! The command line of `cargo xtask`. The commands themselves are in the library beside it.

use std::{
    io::{self, Write},
    os::unix::process::CommandExt,
    process::ExitCode,
};

use anyhow::{Context, Result};
use cargo_metadata::MetadataCommand;
use clap::{Parser, builder::PossibleValuesParser};
use xtask::{
    chaos, chart, console, dist, fuzz, gate, layers, long, mutate, search, soak, steps,
    test_runner::{self, listing::Suite},
    tidy,
};

/// Checks and chores of the repository.
#[derive(Parser)]
#[command(name = "cargo xtask")]
enum Command {
    /// Check the rules that the compiler does not: layers, lengths, names, purity, links.
    Tidy,
    /// Print the layer table and what each crate imports.
    Layers,
    /// Run the short test suite, which needs only Rust and a C compiler.
    Test {
        /// Run the tests, short or long, whose names, PACKAGE/PROGRAM/FUNCTION, contain one of these.
        #[arg(conflicts_with_all = ["only", "quick"])]
        filters: Vec<String>,
        /// Also run the long tests that need only Rust and a C compiler.
        #[arg(long, conflicts_with_all = ["only", "quick"])]
        all: bool,
        /// Run this lane or step of the gate instead.
        #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(steps::names()))]
        only: Option<String>,
        /// Run the daily loop only: format, rules, and the short tests of changed crates and their dependents.
        #[arg(long, conflicts_with = "only")]
        quick: bool,
    },
    /// Run the rest of the gate. It needs root and the tools that .ci/run installs; a skip fails it.
    Ci {
        /// Run only those tests of the step `system` whose names contain one of these.
        #[arg(conflicts_with = "only")]
        filters: Vec<String>,
        /// Run this lane or step alone.
        #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(steps::names()))]
        only: Option<String>,
    },
    /// Run every scenario of the simulator, and the power cuts, with new seeds.
    Soak(soak::Soak),
    /// Build the searches ahead of their steps.
    #[command(hide = true)]
    BuildSearches,
    /// Run one step for a parent that reads its output.
    #[command(hide = true)]
    Step { name: String },
    /// Build the bundle of the console, after a change of its sources or of a .proto file. Needs Node.
    Console,
    /// Render deploy/kubernetes.yaml from the Helm chart. Needs Helm.
    Chart,
    /// Make all files of a release, in target/packages.
    Dist(dist::Dist),
    /// Fuzz the decoders: of requests, of files on disk, of configuration.
    Fuzz {
        /// How long to run; all targets run at the same time.
        #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=1440))]
        minutes: u32,
        /// Fuzz this target alone.
        target: Option<String>,
    },
    /// Test for long: many faults of real clusters, upgrades, installs, and simulated hours with new seeds.
    Long(long::Long),
    /// Upgrade a real cluster under load to a build with the next level, back, and forth again.
    Upgrade,
    /// Change the code in small ways with cargo-mutants, and count the changes that the tests catch.
    Mutate(mutate::Mutate),
}

fn main() -> Result<ExitCode> {
    let command = Command::parse();
    let metadata = MetadataCommand::new()
        .no_deps()
        .exec()
        .context("cargo metadata failed: run this inside the repository")?;
    let clean = match command {
        Command::Tidy => tidy::report(&metadata)?,
        Command::Layers => {
            io::stdout().write_all(layers::render(&metadata).as_bytes())?;
            true
        }
        Command::Console => console::build(&metadata)?,
        Command::Chart => chart::write_manifest(&metadata).map(|()| true)?,
        Command::Fuzz { minutes, target } => fuzz::run(&metadata, minutes, target.as_deref())?,
        Command::Long(long) => long::run(&metadata, &long)?,
        Command::Soak(soak) => soak::run(&metadata, &soak)?,
        Command::BuildSearches => return Err(search::build(&metadata).exec()).context("cannot start cargo"),
        Command::Upgrade => chaos::upgrade(&metadata)?,
        Command::Mutate(mutate) => mutate::run(&metadata, &mutate)?,
        Command::Dist(dist) => {
            dist::run(&metadata, &dist)?.files()?.iter().for_each(|file| println!("{}", file.display()));
            true
        }
        Command::Test { only: Some(name), .. } | Command::Ci { only: Some(name), .. } => {
            gate::run(&metadata, &steps::named(&name))
        }
        Command::Test { quick: true, .. } => gate::run(&metadata, &steps::QUICK),
        Command::Test { filters, all: false, .. } if filters.is_empty() => test_runner::run_short(&metadata)?,
        Command::Test { filters, .. } => test_runner::run(&metadata, &[Suite::Short, Suite::Long], &filters)?,
        Command::Ci { filters, .. } if !filters.is_empty() => {
            test_runner::run(&metadata, &[Suite::System], &filters)?
        }
        Command::Ci { .. } => gate::run(&metadata, &Vec::from_iter(steps::of_lanes())),
        Command::Step { name } => steps::find(&name).context("there is no such step")?.execute(&metadata)?,
    };
    Ok(if clean { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
