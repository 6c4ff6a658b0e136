//! Runs the tests of `tests/cluster/chaos` beyond what `cargo test` does: with more faults, or with a second build.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;

use crate::{steps::cargo_command, variant::Variant};

/// Runs all scenarios with this share of their full number of faults. Returns whether they passed, and adds the last
/// line of each to `results`.
pub(crate) fn faults(metadata: &Metadata, percent: u32, results: &mut String) -> Result<bool> {
    run(test_command(metadata)?.env("MQ_CHAOS_PERCENT", percent.to_string()), results)
}

/// Builds an `mqd` that supports one more level, and runs the test of upgrades. Returns whether it passed, and adds
/// its last line to `results`.
///
/// # Errors
/// Cargo cannot be started, or a build fails.
pub fn upgrade(metadata: &Metadata, results: &mut String) -> Result<bool> {
    let mut test = test_command(metadata)?;
    eprintln!("building mqd with the next level");
    let next = Variant::prepare(metadata, "next-level", "mq_next_level")?.build("mqd")?;
    run(test.env("MQ_NEXT_BIN_DIR", next).args(["--", "--ignored"]), results)
}

/// Builds the programs, and returns the command that tests them. With the features of one package instead of the whole
/// workspace, cargo would build the dependencies again.
fn test_command(metadata: &Metadata) -> Result<Command> {
    let built =
        cargo_command(metadata).args(["build", "--workspace", "--bin", "mqd", "--bin", "mqctl"]).status();
    ensure!(built.context("cannot start cargo")?.success(), "mqd or mqctl does not compile");
    let mut test = cargo_command(metadata);
    test.args(["test", "--workspace", "--test", "chaos"]);
    Ok(test)
}

fn run(test: &mut Command, results: &mut String) -> Result<bool> {
    let mut child = test.stderr(Stdio::piped()).spawn().context("cannot start cargo")?;
    for line in BufReader::new(child.stderr.take().expect("it is a pipe")).lines().map_while(Result::ok) {
        eprintln!("{line}");
        if line.starts_with("survived ") || line.starts_with("skipped: ") {
            results.extend([&line, "\n"]);
        }
    }
    Ok(child.wait().context("cannot wait for cargo")?.success())
}
