//! The command line of `cargo xtask`. The commands themselves are in the library beside it.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use anyhow::{Context, Result};
use cargo_metadata::{Metadata, MetadataCommand};
use clap::Parser;
use xtask::{background::Background, chaos, dist, fuzz, layers, long, mutants, mutate, steps, tidy};

/// Checks and chores of the repository.
#[derive(Parser)]
#[command(name = "cargo xtask")]
enum Command {
    /// Check the rules that the compiler does not: layers, lengths, names, purity, links.
    Tidy,
    /// Print the layer table and what each crate imports.
    Layers,
    /// Run every check and every test, as continuous integration does.
    Test {
        /// Run this step alone.
        #[arg(long, value_name = "STEP", value_parser = clap::builder::PossibleValuesParser::new(steps::names()))]
        only: Option<String>,
        /// Run the steps of the daily loop only: format, rules, and tests without whole processes.
        #[arg(long, conflicts_with = "only")]
        quick: bool,
    },
    /// Build the programs for release, with their debug symbols in files beside them.
    Dist,
    /// Fuzz the decoders: of requests, of files on disk, of configuration.
    Fuzz {
        /// How long to run; all targets run at the same time.
        #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=1440))]
        minutes: u32,
        /// Fuzz this target alone.
        target: Option<String>,
    },
    /// Test for long: many faults of real clusters, upgrades, and many simulated hours.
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
        Command::Tidy => report_tidy(&metadata)?,
        Command::Layers => {
            io::stdout().write_all(layers::render(&metadata).as_bytes())?;
            true
        }
        Command::Fuzz { minutes, target } => fuzz::run(&metadata, minutes, target.as_deref())?,
        Command::Long(long) => long::run(&metadata, &long)?,
        Command::Upgrade => chaos::upgrade(&metadata, &mut String::new())?,
        Command::Mutate(mutate) => mutate::run(&metadata, &mutate)?,
        Command::Dist => {
            println!("{}", dist::run(&metadata)?.display());
            true
        }
        Command::Test { only, quick } => {
            let selection = match &only {
                Some(name) => steps::Selection::Only(name),
                None if quick => steps::Selection::Quick,
                None => steps::Selection::All,
            };
            let is_all = matches!(selection, steps::Selection::All);
            let background = is_all.then(|| Background::start(&metadata));
            let outcomes = steps::run(selection, |step| match (step.work, &background) {
                (steps::Work::Tidy, _) => report_tidy(&metadata),
                (steps::Work::Mutants, _) => mutants::run(&metadata),
                (steps::Work::Simulation(_), Some(background)) => background.show_next(),
                _ => step.run_cargo(&metadata),
            });
            print!("{}", steps::summary(&outcomes));
            outcomes.iter().all(|(_, outcome)| !outcome.is_failure())
        }
    };
    Ok(if clean { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints one finding per line and their number. Returns true if there are none.
fn report_tidy(metadata: &Metadata) -> Result<bool> {
    let findings = tidy::run(metadata)?;
    for finding in &findings {
        println!("{finding}");
    }
    println!("tidy: {} findings", findings.len());
    Ok(findings.is_empty())
}
