//! Runs the tests of the debug build with cargo-nextest, so that tests that wait run beside those that compute.
//! `.config/nextest.toml` says which tests that are. Without cargo-nextest, `cargo test` runs one program after another.

use std::fs;

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::{
    cargo::{build_programs, cargo_command, has_cargo_command, succeeds},
    changes,
};

/// The simulator's tests take minutes without optimisation; they are a [search](crate::search).
const WORKSPACE: [&str; 2] = ["--workspace", "--exclude=mq-sim"];
/// What `cargo test` leaves to the searches, in place of nextest's filter.
const SEARCHES: [&str; 3] =
    ["--skip=every_state_that_a_crash", "--skip=power_cuts_anywhere", "--skip=truncated_at_any_byte"];
const NO_NEXTEST: &str =
    "cargo-nextest is not installed, so this takes longer: cargo install --locked cargo-nextest";

/// Runs all tests. Returns whether they have passed.
pub(crate) fn run_all(metadata: &Metadata) -> Result<bool> {
    if has_cargo_command("nextest") {
        return nextest(metadata, "default", &[]);
    }
    println!("{NO_NEXTEST}");
    cargo_test(metadata, &WORKSPACE.map(str::to_owned))
}

/// Runs the short tests of the crates that have changed, and of those that depend on them.
pub(crate) fn run_changed(metadata: &Metadata) -> Result<bool> {
    let mut crates = changes::affected_crates(metadata, &changes::changed_files(metadata));
    crates.retain(|name| !["mq-tests", "mq-sim"].contains(&name.as_str()));
    if crates.is_empty() {
        println!("skipped: no crate with short tests has changed");
        return Ok(true);
    }
    println!("testing {}", Vec::from_iter(crates.iter().map(String::as_str)).join(", "));
    if has_cargo_command("nextest") {
        let filter = Vec::from_iter(crates.iter().map(|name| format!("package(={name})"))).join(" | ");
        return nextest(metadata, "quick", &["--no-tests=warn", "--filterset", &filter]);
    }
    println!("{NO_NEXTEST}");
    cargo_test(metadata, &Vec::from_iter(crates.iter().map(|name| format!("--package={name}"))))
}

fn nextest(metadata: &Metadata, profile: &str, arguments: &[&str]) -> Result<bool> {
    let report = metadata.workspace_root.join("target/nextest").join(profile).join("junit.xml");
    let _ = fs::remove_file(&report);
    let mut command = cargo_command(metadata);
    let passed =
        succeeds(command.args(["nextest", "run", "--profile", profile]).args(WORKSPACE).args(arguments))?;
    // There is no report if the tests do not compile.
    for line in skipped_tests(&fs::read_to_string(&report).unwrap_or_default()) {
        println!("{line}");
    }
    Ok(passed)
}

fn cargo_test(metadata: &Metadata, packages: &[String]) -> Result<bool> {
    build_programs(metadata)?;
    let mut command = cargo_command(metadata);
    command.arg("test").args(packages).args(["--tests", "--no-fail-fast", "--", "--test-threads=4"]);
    succeeds(command.args(SEARCHES))
}

/// A line for each test in a JUnit report that has printed "skipped: why". Such a test passes, and nextest hides what
/// passing tests print.
#[must_use]
pub fn skipped_tests(report: &str) -> Vec<String> {
    let skipped = report.split("<testcase name=\"").skip(1).filter_map(|case| {
        let mut lines = case.split(['\n', '<', '>']);
        let why = lines.find(|line| line.starts_with("skipped: "))?;
        let why = why.replace("&apos;", "'").replace("&quot;", "\"");
        Some(format!("{}: {why}", case.split('"').next()?))
    });
    skipped.collect()
}
