//! How a step has ended, and the summary of a run. A step that has skipped anything is never "ok".

use std::{
    fmt::{self, Write},
    time::{Duration, Instant},
};

use anyhow::Result;

/// Steps and tests in all languages print this before the reason when they leave something out.
pub const SKIP_MARKER: &str = "skipped: ";

/// The skips that do not fail a run: the step, and the exact reason.
const ALLOWED_SKIPS: [(&str, &str); 2] = [
    // The database is a git repository on the internet, which a machine behind a package cache cannot reach.
    ("advisories", "no advisory database on this machine"),
    // A step of the long tier. Many machines that run tests are containers themselves, and cannot start Docker.
    ("compose", "Docker is not running"),
];

/// How a step has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The step has run in full and found nothing wrong.
    Passed(Duration),
    /// The step has found something wrong and printed it.
    Failed(Duration),
    /// The step has found nothing wrong, but has left something out for these reasons.
    Skipped(String),
}

impl Outcome {
    /// Runs `work`, which returns whether it found nothing wrong. An error is printed, and counts as a failure.
    pub fn of(work: impl FnOnce() -> Result<bool>) -> Outcome {
        let begun = Instant::now();
        let passed = work().unwrap_or_else(|error| {
            println!("{error:#}");
            false
        });
        if passed { Outcome::Passed(begun.elapsed()) } else { Outcome::Failed(begun.elapsed()) }
    }

    /// Whether this outcome of the step fails the whole run.
    #[must_use]
    pub fn fails(&self, step: &str) -> bool {
        match self {
            Outcome::Passed(_) => false,
            Outcome::Failed(_) => true,
            Outcome::Skipped(why) => !ALLOWED_SKIPS.contains(&(step, why)),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Passed(took) => write!(f, "ok       {:>7.1} s", took.as_secs_f64()),
            Outcome::Failed(took) => write!(f, "FAILED   {:>7.1} s", took.as_secs_f64()),
            Outcome::Skipped(why) => write!(f, "{SKIP_MARKER}{why}"),
        }
    }
}

/// The reason, if this line of output says that something was skipped.
#[must_use]
pub fn skip_reason(line: &str) -> Option<&str> {
    line.split_once(SKIP_MARKER).map(|(_, why)| why.trim())
}

/// Whether no step fails the run.
#[must_use]
pub fn all_pass(outcomes: &[(impl AsRef<str>, Outcome)]) -> bool {
    !outcomes.iter().any(|(step, outcome)| outcome.fails(step.as_ref()))
}

/// One line for each step, and one with the totals.
#[must_use]
pub fn summary(outcomes: &[(impl AsRef<str>, Outcome)]) -> String {
    let mut text = String::from("\n");
    let mut passed = 0;
    let mut failed = 0;
    let mut skipped = 0;
    for (step, outcome) in outcomes {
        let step = step.as_ref();
        let (count, verdict) = match outcome {
            Outcome::Passed(_) => (&mut passed, ""),
            Outcome::Failed(_) => (&mut failed, ""),
            Outcome::Skipped(_) if outcome.fails(step) => (&mut failed, "FAILED, "),
            Outcome::Skipped(_) => (&mut skipped, ""),
        };
        *count += 1;
        writeln!(text, "{step:<11} {verdict}{outcome}").expect("a String takes any text");
    }
    text + &format!("steps: {passed} passed, {failed} failed, {skipped} skipped\n")
}
