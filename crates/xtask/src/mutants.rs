//! `cargo xtask ci --only mutants`: plants known bugs, one at a time, and checks that the tests written for them
//! fail.
//!
//! Every debug build has these bugs. The environment variable `PLANTED_BUG` switches one on, also in the brokers that a
//! test starts.

use std::{fmt::Write, process::Output};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::cargo::{build_programs, cargo_command};

/// A planted bug.
struct Mutant {
    name: &'static str,
    /// The tests that must fail with this bug, and the text that each must print.
    detectors: &'static [(&'static Detector, ExpectedText)],
}

/// Text that the failure message must contain. A test that fails with another message has not found this bug.
type ExpectedText = &'static str;

/// A test that detects planted bugs. On failure it prints `broken after COUNT UNITS: WHAT BROKE`.
struct Detector {
    name: &'static str,
    /// The test program.
    program: &'static str,
    /// The part of the names of its tests.
    filter: &'static str,
}

const ACK_ORDER: Detector = Detector { name: "ack_order", program: "cluster", filter: "ack_order::" };
const POWER_CUTS: Detector = Detector { name: "power_cuts", program: "power_cuts", filter: "power_cuts" };
const CRASH_STATES: Detector = Detector { name: "crash_states", program: "crash", filter: "states::every" };
const DIRECT_STATES: Detector =
    Detector { name: "direct_states", program: "crash", filter: "states::direct" };
const JOURNAL_STATES: Detector =
    Detector { name: "journal_states", program: "crash", filter: "states::journal" };
const TWO_MOVES: Detector = Detector { name: "two_moves", program: "engine", filter: "two_moves" };

const MUTANTS: [Mutant; 8] = [
    Mutant { name: "checkpoint_without_sync", detectors: &[(&JOURNAL_STATES, "is not what was written")] },
    Mutant { name: "torn_block_replayed", detectors: &[(&JOURNAL_STATES, "is not what was written")] },
    Mutant {
        name: "direct_write_forgets_last_block",
        detectors: &[(&DIRECT_STATES, "is not what was written")],
    },
    Mutant { name: "vote_by_stale_metadata", detectors: &[(&TWO_MOVES, "acknowledged records are deleted")] },
    Mutant {
        name: "no_sync",
        detectors: &[
            (&ACK_ORDER, "which no sync had covered"),
            (&POWER_CUTS, "offset 0: cannot be read"),
            (&CRASH_STATES, "is not what was written"),
        ],
    },
    Mutant {
        name: "no_sync_on_open",
        detectors: &[
            (&POWER_CUTS, "does not serve, its health is Lost"),
            (&CRASH_STATES, "a second recovery found something else"),
        ],
    },
    Mutant {
        name: "no_directory_sync",
        detectors: &[(&POWER_CUTS, "is lost"), (&CRASH_STATES, "is not what was written")],
    },
    Mutant {
        name: "no_state_sync",
        detectors: &[
            (&POWER_CUTS, "quorum 1024 is not there"),
            (&CRASH_STATES, "has no complete set of state logs"),
        ],
    },
];

/// What a test run says about the planted bug.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The test failed with the expected text.
    Found {
        /// How long it took, such as "12 power cuts".
        after: String,
        /// What broke, as the test printed it.
        what: String,
    },
    /// The test cannot run on this machine; with the reason.
    Skipped(String),
    /// The test passed, or failed with another message.
    Missed,
}

/// Judges the output of a test that should fail with a message containing `reason`.
#[must_use]
pub fn judge(passed: bool, printed: &str, reason: &str) -> Verdict {
    let skipped = printed.lines().find_map(|line| line.strip_prefix("skipped: "));
    if let (true, Some(why)) = (passed, skipped) {
        return Verdict::Skipped(why.to_owned());
    }
    // Several tests may fail at the same time, each with its own message.
    let mut broken = printed.lines().filter_map(|line| line.split_once("broken after ")?.1.split_once(": "));
    match broken.find(|(_, what)| what.contains(reason)) {
        Some((after, what)) if !passed => Verdict::Found { after: after.to_owned(), what: what.to_owned() },
        _ => Verdict::Missed,
    }
}

/// Plants every bug and runs the tests that must detect it. Returns true if all were detected.
///
/// # Errors
/// Cargo cannot be started, or the programs do not compile.
pub fn run(metadata: &Metadata) -> Result<bool> {
    let mut all_found = true;
    build_programs(metadata)?;
    for mutant in &MUTANTS {
        for (detector, reason) in mutant.detectors {
            let output = run_test(metadata, mutant.name, detector)?;
            let mut printed = String::from_utf8_lossy(&output.stdout).into_owned();
            write!(printed, "\n{}", String::from_utf8_lossy(&output.stderr))
                .expect("a String takes any text");
            match judge(output.status.success(), &printed, reason) {
                Verdict::Found { after, what } => {
                    println!("{}: found by {} after {after}", mutant.name, detector.name);
                    println!("    {what}");
                }
                Verdict::Skipped(why) => println!("{}: {}: skipped: {why}", mutant.name, detector.name),
                Verdict::Missed => {
                    println!("{printed}");
                    println!("{}: NOT FOUND by {}, which must say {reason:?}", mutant.name, detector.name);
                    all_found = false;
                }
            }
        }
    }
    Ok(all_found)
}

/// Runs a test with a bug switched on.
fn run_test(metadata: &Metadata, bug: &str, detector: &Detector) -> Result<Output> {
    let mut test = cargo_command(metadata);
    test.env_remove("MQ_SEED").env_remove("MQ_CUTS").env("RUST_BACKTRACE", "0").env("PLANTED_BUG", bug);
    test.args([
        "test",
        "--workspace",
        "--test",
        detector.program,
        detector.filter,
        "--",
        "--include-ignored",
    ]);
    test.output().context("cannot start cargo")
}
