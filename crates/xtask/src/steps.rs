//! The steps of `cargo xtask test`, which is what continuous integration runs.
//!
//! A failed step does not stop the others, so that one run shows everything that is wrong.

use std::{
    env,
    fmt::{self, Write},
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::{
    cargo::{build_programs, cargo_command, has_cargo_command, succeeds},
    console, lint, mutants,
    search::Search,
    test_runner, tidy,
};

/// One step of `cargo xtask test`.
#[derive(Debug)]
pub struct Step {
    /// The name, as `--only` takes it.
    pub name: &'static str,
    /// What the step runs.
    pub work: Work,
    needs: Needs,
}

/// What a step runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// `cargo xtask tidy`, in this process.
    Tidy,
    /// The linters and type checkers of other languages.
    Lint,
    /// The console's linter, types and bundle.
    Console,
    /// The short tests of the console in a browser.
    Browser,
    /// The tests of the debug build.
    Tests,
    /// The short tests of the crates that have changed, and of those that depend on them.
    ChangedTests,
    /// The planted bugs, which the tests must detect.
    Mutants,
    /// A test program that runs foreign clients against the debug build, with its arguments.
    Clients(&'static str, &'static [&'static str]),
    /// A search in the optimised build. When all steps run, searches run in the background.
    Search(Search),
    /// Any other cargo command.
    Cargo(&'static [&'static str]),
}

/// What a step needs to run; without it the step is skipped.
#[derive(Debug)]
enum Needs {
    Nothing,
    CargoDeny,
    /// A local copy of cargo-deny's advisory database. Nothing is downloaded.
    Advisories,
    /// What this function names as missing.
    Programs(fn() -> Option<&'static str>),
}

/// How a step ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The step found nothing wrong, and took this long.
    Passed(Duration),
    /// The step found something wrong and has printed it.
    Failed(Duration),
    /// The step did not run, for this reason.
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

    /// Whether this outcome fails the whole run.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        matches!(self, Outcome::Failed(_))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Passed(took) => write!(f, "ok       {:>7.1} s", took.as_secs_f64()),
            Outcome::Failed(took) => write!(f, "FAILED   {:>7.1} s", took.as_secs_f64()),
            Outcome::Skipped(why) => write!(f, "skipped: {why}"),
        }
    }
}

const fn step(name: &'static str, work: Work) -> Step {
    Step { name, work, needs: Needs::Nothing }
}

const FMT: Step = step("fmt", Work::Cargo(&["fmt", "--all", "--check"]));
const TIDY: Step = step("tidy", Work::Tidy);

/// All steps in the order in which they report, cheap ones first.
const STEPS: [Step; 23] = [
    FMT,
    TIDY,
    step("lint", Work::Lint),
    Step { name: "console", work: Work::Console, needs: Needs::Programs(console::missing_for_check) },
    Step {
        name: "deny",
        work: Work::Cargo(&["deny", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"]),
        needs: Needs::CargoDeny,
    },
    Step {
        name: "advisories",
        work: Work::Cargo(&["deny", "--offline", "check", "--hide-inclusion-graph", "advisories"]),
        needs: Needs::Advisories,
    },
    step("clippy", Work::Cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"])),
    step("test", Work::Tests),
    step("doctests", Work::Cargo(&["test", "--workspace", "--exclude=mq-sim", "--doc"])),
    // The stubs of Go and Java take minutes to compile, so `cargo xtask long` has these.
    step("languages", Work::Clients("languages", &["python", "node", "rust"])),
    step("kafka", Work::Clients("kafka", &["all"])),
    step("rocketmq", Work::Clients("rocketmq", &["all"])),
    step("replay", Work::Clients("originals", &["replay"])),
    Step { name: "browser", work: Work::Browser, needs: Needs::Programs(console::missing_for_test) },
    step("mutants", Work::Mutants),
    step("doc", Work::Cargo(&["doc", "--workspace", "--no-deps"])),
    step("scenarios", Work::Search(Search::Tests("runs"))),
    step("crashes", Work::Search(Search::Tests("crash"))),
    step("power-cuts", Work::Search(Search::Tests("power_cuts"))),
    // Runs each seed twice and compares: a failing seed can be replayed only if the same seed gives the same run.
    step("twice", Work::Search(Search::Simulator(&["--seeds", "0..20", "--twice"]))),
    step("decisions", Work::Search(Search::Simulator(&["--scenario", "decisions", "--seeds", "0..30"]))),
    step("archive", Work::Search(Search::Simulator(&["--scenario", "archive", "--seeds", "0..100"]))),
    // Counts simulated hours under load; idle hours do not count. The seeds begin at 0, so a green run stays green.
    step("simulate", Work::Search(Search::Simulator(&["--hours", "10"]))),
];

/// The steps of the daily loop.
const QUICK: [Step; 3] = [FMT, TIDY, step("test", Work::ChangedTests)];

/// Which steps to run.
#[derive(Debug, Clone, Copy)]
pub enum Selection<'a> {
    /// All steps, as in continuous integration.
    All,
    /// The step of this name.
    Only(&'a str),
    /// The steps of the daily loop.
    Quick,
}

impl Selection<'_> {
    fn steps(self) -> Vec<&'static Step> {
        match self {
            Selection::All => STEPS.iter().collect(),
            Selection::Only(name) => STEPS.iter().filter(|step| step.name == name).collect(),
            Selection::Quick => QUICK.iter().collect(),
        }
    }
}

/// The names of all steps, in the order in which they run.
#[must_use]
pub fn names() -> Vec<&'static str> {
    STEPS.iter().map(|step| step.name).collect()
}

/// The searches, in the order of their steps.
pub(crate) fn searches() -> impl Iterator<Item = Search> {
    STEPS.iter().filter_map(|step| match step.work {
        Work::Search(search) => Some(search),
        _ => None,
    })
}

/// Runs the selected steps with `execute`, unless they lack what they need, and returns the outcome of each.
pub fn run(
    selection: Selection<'_>,
    mut execute: impl FnMut(&Step) -> Outcome,
) -> Vec<(&'static str, Outcome)> {
    let run_step = |step: &'static Step| {
        println!("\n==> {step}");
        let outcome =
            step.needs.missing().map_or_else(|| execute(step), |why| Outcome::Skipped(why.to_owned()));
        println!("<== {}: {outcome}", step.name);
        (step.name, outcome)
    };
    selection.steps().into_iter().map(run_step).collect()
}

/// One line for each step, and one with the totals.
#[must_use]
pub fn summary(outcomes: &[(impl fmt::Display, Outcome)]) -> String {
    let mut text = String::from("\n");
    for (name, outcome) in outcomes {
        writeln!(text, "{name:<12}{outcome}").expect("a String takes any text");
    }
    let failed = outcomes.iter().filter(|(_, outcome)| outcome.is_failure()).count();
    let skipped = outcomes.iter().filter(|(_, outcome)| matches!(outcome, Outcome::Skipped(_))).count();
    writeln!(text, "{} steps, {failed} failed, {skipped} skipped", outcomes.len())
        .expect("a String takes any text");
    text
}

impl Step {
    /// Runs the step in the foreground, with its output passed through.
    #[must_use]
    pub fn execute(&self, metadata: &Metadata) -> Outcome {
        Outcome::of(|| match self.work {
            Work::Tidy => tidy::report(metadata),
            Work::Lint => lint::run(metadata),
            Work::Console => console::check(metadata),
            Work::Browser => console::test(metadata, "short"),
            Work::Tests => test_runner::run_all(metadata),
            Work::ChangedTests => test_runner::run_changed(metadata),
            Work::Mutants => mutants::run(metadata),
            Work::Clients(program, arguments) => run_clients(metadata, program, arguments),
            Work::Search(search) => search.run(metadata),
            Work::Cargo(arguments) => {
                succeeds(cargo_command(metadata).args(arguments).env("RUSTDOCFLAGS", "-D warnings"))
            }
        })
    }
}

/// Runs a test program of foreign clients against the debug build.
pub(crate) fn run_clients(metadata: &Metadata, program: &str, arguments: &[&str]) -> Result<bool> {
    build_programs(metadata)?;
    succeeds(cargo_command(metadata).args(["test", "--workspace", "--test", program, "--"]).args(arguments))
}

impl Needs {
    /// What is missing on this machine; `None` if the step can run.
    fn missing(&self) -> Option<&'static str> {
        match self {
            Needs::Nothing => None,
            Needs::Programs(missing) => missing(),
            _ if !has_cargo_command("deny") => Some("cargo-deny is not installed"),
            Needs::CargoDeny => None,
            Needs::Advisories => (!has_advisories()).then_some("no advisory database on this machine"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.name)?;
        match self.work {
            Work::Tidy => f.write_str("cargo xtask tidy"),
            Work::Lint => f.write_str("the linters and type checkers of other languages"),
            Work::Console => f.write_str("its linter and types, and its bundle against its sources"),
            Work::Browser => f.write_str("the console in Chromium, against real brokers"),
            Work::Tests => f.write_str("all tests of the debug build"),
            Work::ChangedTests => f.write_str("the crates that have changed, and those that depend on them"),
            Work::Mutants => f.write_str("planted bugs against the tests that must find them"),
            Work::Clients(program, arguments) => {
                write!(f, "cargo test --workspace --test {program} -- {}", arguments.join(" "))
            }
            Work::Search(search) => search.fmt(f),
            Work::Cargo(arguments) => write!(f, "cargo {}", arguments.join(" ")),
        }
    }
}

/// Whether cargo-deny has a database. Every attempt to download one leaves a lock file behind, so only directories
/// count.
fn has_advisories() -> bool {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| env::var_os("HOME").map(|home| PathBuf::from(home).join(".cargo")));
    let entries = home.and_then(|home| home.join("advisory-dbs").read_dir().ok());
    entries.is_some_and(|mut entries| entries.any(|entry| entry.is_ok_and(|entry| entry.path().is_dir())))
}
