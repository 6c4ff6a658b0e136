//! Runs the tests of the debug build, each in a process of its own, so that tests that wait run beside those that compute.
//! `cargo test` runs one test program after another, and cargo-nextest is not part of Rust's toolchain.
//!
//! A test that needs more than Rust and a C compiler names the command that runs it:
//! `#[ignore = "needs root: cargo xtask ci"]`.

pub mod listing;
pub mod pool;

use anyhow::{Result, ensure};
use cargo_metadata::{Artifact, Metadata};

use self::listing::{Suite, Test};
use crate::{
    cargo::{artifacts, cargo_command},
    changes, steps,
};

/// The packages whose tests are too long for `--quick`.
const LONG_PACKAGES: [&str; 2] = ["mq-tests", "mq-sim"];
/// The test program that only says that plain `cargo test` is not the whole suite.
const NOTICE_PROGRAM: &str = "whole_suite";

/// Runs the tests of a suite whose full names contain one of `filters`, or all if there is no filter. Returns whether they
/// have passed.
///
/// # Errors
/// The tests do not compile or start, or none matches.
pub fn run(metadata: &Metadata, suite: Suite, filters: &[String]) -> Result<bool> {
    let mut tests = list(metadata, suite)?;
    if !filters.is_empty() {
        tests.retain(|test| filters.iter().any(|filter| test.to_string().contains(filter)));
    }
    ensure!(!tests.is_empty(), "no test has any of {filters:?} in its name");
    run_and_count(metadata, &tests)
}

/// Runs the short tests of the crates that have changed, and of those that depend on them.
pub(crate) fn run_changed(metadata: &Metadata) -> Result<bool> {
    let mut crates = changes::affected_crates(metadata, &changes::changed_files(metadata));
    crates.retain(|name| !LONG_PACKAGES.contains(&name.as_str()));
    if crates.is_empty() {
        println!("no crate with short tests has changed");
        return Ok(true);
    }
    println!("testing {}", Vec::from_iter(crates.iter().map(String::as_str)).join(", "));

    let mut tests = list(metadata, Suite::Portable)?;
    tests.retain(|test| crates.contains(&test.program.package) && test.program.name != "demo");
    run_and_count(metadata, &tests)
}

/// Builds all test programs, and the programs that they start.
pub(crate) fn build(metadata: &Metadata) -> Result<Vec<Artifact>> {
    artifacts(cargo_command(metadata).args(["build", "--workspace", "--tests"]))
}

fn list(metadata: &Metadata, suite: Suite) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for artifact in build(metadata)? {
        let Some(program) = listing::Program::of(metadata, &artifact) else { continue };
        if program.name != NOTICE_PROGRAM && !steps::has_own_step(&program.name) {
            tests.extend(program.tests()?);
        }
    }
    tests.retain(|test| test.suite == suite);
    Ok(tests)
}

fn run_and_count(metadata: &Metadata, tests: &[Test]) -> Result<bool> {
    let failures = pool::run(metadata, tests, pool::TEST_TIMEOUT)?;
    for failure in &failures {
        println!("\n--- {}: {}\n{}", failure.test, failure.problem, failure.output.trim_end());
    }
    println!();
    for failure in &failures {
        println!("FAILED {}", failure.test);
    }
    println!("{} passed, {} failed", tests.len() - failures.len(), failures.len());
    Ok(failures.is_empty())
}
