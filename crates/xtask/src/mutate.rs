//! `cargo xtask mutate`: lets cargo-mutants change the code in small ways, one at a time, and counts the changes that
//! each crate's own tests catch. All changes take about a day on two processors, so the default is a sample.

use std::{fmt::Write, fs, process::Command};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;
use clap::Args;

use crate::cargo::{cargo_program, has_cargo_command};

/// The crates that are changed by default. The rules of replication have planted bugs instead.
const CRATES: [&str; 10] = [
    "mq-log",
    "mq-controller",
    "mq-groups",
    "mq-queues",
    "mq-engine",
    "mq-node",
    "mq-broker",
    "mq-grpc",
    "mq-client",
    "mqctl",
];
/// The run fails if less is caught. This leaves room for changes that have no effect, which no test can catch.
const CAUGHT_PERCENT_MIN: usize = 80;
/// The exit codes of a complete run of cargo-mutants: all caught, some missed, some tests hung.
const COMPLETE: [i32; 3] = [0, 2, 3];

/// The arguments of `cargo xtask mutate`.
#[derive(Debug, Args)]
pub struct Mutate {
    /// The crates to change.
    #[arg(default_values = CRATES)]
    crates: Vec<String>,
    /// Try every Nth change, beginning with number K; 0/1 tries all.
    #[arg(long, value_name = "K/N", default_value = "0/20")]
    sample: String,
    /// More arguments for cargo-mutants, such as --in-diff FILE.
    #[arg(last = true)]
    more: Vec<String>,
}

/// Runs cargo-mutants and prints a line for each crate. Returns false if the tests caught too little.
///
/// # Errors
/// cargo-mutants is not installed, or the tests fail without any change.
pub fn run(metadata: &Metadata, mutate: &Mutate) -> Result<bool> {
    ensure!(has_cargo_command("mutants"), "cargo-mutants is missing: cargo install --locked cargo-mutants");
    let mut command = Command::new(cargo_program());
    command.args(["mutants", "--sharding", "round-robin", "--shard", &mutate.sample]);
    command.arg("--output").arg(&metadata.target_directory);
    command.args(mutate.crates.iter().map(|name| format!("--package={name}"))).args(&mutate.more);
    let status = command.current_dir(&metadata.workspace_root).status().context("cannot start cargo")?;
    ensure!(status.code().is_some_and(|code| COMPLETE.contains(&code)), "cargo-mutants failed: {status}");

    let results = metadata.target_directory.join("mutants.out");
    let list = |name| {
        fs::read_to_string(results.join(name)).with_context(|| format!("cannot read {results}/{name}"))
    };
    let caught = list("caught.txt")? + &list("timeout.txt")?;
    let (table, is_enough) = judge(&mutate.crates, &caught, &list("missed.txt")?);
    println!("\n{table}The changes that no test caught are in {results}/missed.txt");
    Ok(is_enough)
}

/// A line for each crate, and whether enough was caught. `caught` and `missed` have a line for each change, which begins
/// with the path of its file.
#[must_use]
pub fn judge(crates: &[String], caught: &str, missed: &str) -> (String, bool) {
    let counts = |directory: &str| {
        let count = |list: &str| list.lines().filter(|line| line.starts_with(directory)).count();
        (count(caught), count(caught) + count(missed))
    };
    let mut table = String::new();
    for name in crates {
        let (caught, tried) = counts(&format!("crates/{name}/"));
        writeln!(table, "{name:<12}{caught} of {tried} caught").expect("a String takes any text");
    }
    let (caught, tried) = counts("");
    (table, tried > 0 && caught * 100 >= tried * CAUGHT_PERCENT_MIN)
}
