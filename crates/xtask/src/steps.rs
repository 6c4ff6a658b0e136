//! The steps of `cargo xtask test`, which is what continuous integration runs.
//!
//! A failed step does not stop the others, so that one run shows everything that is wrong. Only steps that need the
//! result of a failed one are skipped.

use std::{
    env,
    ffi::OsString,
    fmt::{self, Write},
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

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
    /// The planted bugs, which the tests must detect.
    Mutants,
    /// A cargo command of the simulator. When all steps run, it runs in the [`Background`](crate::background::Background).
    Simulation(&'static [&'static str]),
    /// Any other cargo command.
    Cargo {
        /// The arguments of cargo.
        arguments: &'static [&'static str],
        /// Environment variables set for cargo.
        environment: &'static [(&'static str, &'static str)],
    },
}

/// What a step needs to run; without it the step is skipped.
#[derive(Debug)]
enum Needs {
    Nothing,
    /// The named step has not failed.
    Step(&'static str),
    CargoDeny,
    /// A local copy of cargo-deny's advisory database. Nothing is downloaded.
    Advisories,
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
    pub(crate) fn of(work: impl FnOnce() -> Result<bool>) -> Outcome {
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

const fn cargo(name: &'static str, needs: Needs, arguments: &'static [&'static str]) -> Step {
    Step { name, work: Work::Cargo { arguments, environment: &[] }, needs }
}

const fn simulation(name: &'static str, arguments: &'static [&'static str]) -> Step {
    Step { name, work: Work::Simulation(arguments), needs: Needs::Nothing }
}

/// All steps in the order in which they report, cheap ones first.
const STEPS: [Step; 14] = [
    cargo("fmt", Needs::Nothing, &["fmt", "--all", "--check"]),
    Step { name: "tidy", work: Work::Tidy, needs: Needs::Nothing },
    cargo(
        "deny",
        Needs::CargoDeny,
        &["deny", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"],
    ),
    cargo(
        "advisories",
        Needs::Advisories,
        &["deny", "--offline", "check", "--hide-inclusion-graph", "advisories"],
    ),
    cargo("clippy", Needs::Nothing, &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
    // Tests of whole processes look for the binaries in the target directory; `cargo test` alone would not build them.
    cargo("build", Needs::Nothing, &["build", "--workspace", "--exclude=mq-sim", "--bins"]),
    Step {
        name: "test",
        work: Work::Cargo {
            // Tests of clusters mostly wait, so four at a time are right even for two processors.
            arguments: &[
                "test",
                "--workspace",
                "--exclude=mq-sim",
                "--no-fail-fast",
                "--",
                "--test-threads=4",
            ],
            // A part of the cases that `cargo test` and `cargo xtask long` try.
            environment: &[("MQ_ONE_IN", "10"), ("MQ_CUTS", "1500"), ("MQ_KILLS", "40")],
        },
        needs: Needs::Step("build"),
    },
    // The stubs of Go and Java take minutes to compile, so `cargo xtask long` has these.
    cargo(
        "languages",
        Needs::Step("build"),
        &["test", "--workspace", "--test", "languages", "python", "--", "node", "rust"],
    ),
    cargo("kafka", Needs::Step("build"), &["test", "--workspace", "--test", "kafka", "all"]),
    Step { name: "mutants", work: Work::Mutants, needs: Needs::Step("build") },
    Step {
        name: "doc",
        work: Work::Cargo {
            arguments: &["doc", "--workspace", "--no-deps"],
            environment: &[("RUSTDOCFLAGS", "-D warnings")],
        },
        needs: Needs::Nothing,
    },
    // Counts simulated hours under load; idle hours do not count.
    simulation("simulate", &["run", "--release", "--package", "mq-sim", "--", "--hours", "10"]),
    // Without optimisation, the simulator's own tests take minutes. `cargo xtask long` runs them that way.
    simulation("scenarios", &["test", "--release", "--package", "mq-sim", "--test", "runs"]),
    // Runs each seed twice and compares: a failing seed can be replayed only if the same seed gives the same run.
    simulation("twice", &["run", "--release", "--package", "mq-sim", "--", "--seeds", "0..20", "--twice"]),
];

/// The steps of the daily loop, which catch most mistakes within minutes. Tests of whole processes, the simulation,
/// the planted bugs and the tests that try every possible crash or damage run in [`STEPS`] only.
const QUICK: [Step; 3] = [
    cargo("fmt", Needs::Nothing, &["fmt", "--all", "--check"]),
    Step { name: "tidy", work: Work::Tidy, needs: Needs::Nothing },
    cargo(
        "test",
        Needs::Nothing,
        &[
            "test",
            "--workspace",
            "--exclude=mq-tests",
            "--exclude=mq-sim",
            "--no-fail-fast",
            "--",
            "--skip=every_state_that_a_crash",
            "--skip=power_cuts_anywhere",
            "--skip=truncated_at_any_byte",
            "--skip=every_flipped_bit_of_a_segment",
        ],
    ),
];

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

/// Runs the selected steps and returns the outcome of each. `execute` returns whether a step found nothing wrong; an
/// error counts as a failure.
pub fn run(
    selection: Selection<'_>,
    mut execute: impl FnMut(&Step) -> Result<bool>,
) -> Vec<(&'static str, Outcome)> {
    let mut outcomes: Vec<(&'static str, Outcome)> = Vec::new();
    for step in selection.steps() {
        println!("\n==> {step}");
        let outcome = match step.skip_reason(&outcomes) {
            Some(why) => Outcome::Skipped(why),
            None => Outcome::of(|| execute(step)),
        };
        println!("<== {}: {outcome}", step.name);
        outcomes.push((step.name, outcome));
    }
    outcomes
}

/// One line for each step, and one with the totals.
#[must_use]
pub fn summary(outcomes: &[(&'static str, Outcome)]) -> String {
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
    /// Runs the step's cargo command with its output passed through. Returns whether it succeeded.
    ///
    /// # Errors
    /// Cargo cannot be started.
    pub fn run_cargo(&self, metadata: &Metadata) -> Result<bool> {
        let (arguments, environment) = match self.work {
            Work::Cargo { arguments, environment } => (arguments, environment),
            Work::Simulation(arguments) => (arguments, [].as_slice()),
            Work::Tidy | Work::Mutants => panic!("the step {} is not a cargo command", self.name),
        };
        let status = cargo_command(metadata)
            .args(arguments)
            .envs(environment.iter().copied())
            .status()
            .with_context(|| format!("cannot start {self}"))?;
        Ok(status.success())
    }

    /// Why the step must be skipped; `None` if it can run.
    fn skip_reason(&self, done: &[(&'static str, Outcome)]) -> Option<String> {
        match &self.needs {
            Needs::Nothing => None,
            Needs::Step(other) => {
                let failed = done.iter().any(|(name, outcome)| name == other && outcome.is_failure());
                failed.then(|| format!("the step {other} failed"))
            }
            Needs::CargoDeny => {
                (!has_cargo_command("deny")).then(|| "cargo-deny is not installed".to_owned())
            }
            Needs::Advisories if !has_cargo_command("deny") => Some("cargo-deny is not installed".to_owned()),
            Needs::Advisories => {
                (!has_advisories()).then(|| "no advisory database on this machine".to_owned())
            }
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.name)?;
        match self.work {
            Work::Tidy => f.write_str(" cargo xtask tidy"),
            Work::Mutants => f.write_str(" every planted bug against the tests that must find it"),
            Work::Simulation(arguments) => write!(f, " cargo {}", arguments.join(" ")),
            Work::Cargo { arguments, environment } => {
                for (name, value) in environment {
                    write!(f, " {name}=\"{value}\"")?;
                }
                write!(f, " cargo {}", arguments.join(" "))
            }
        }
    }
}

/// The cargo that runs this program, else the one on the path.
pub(crate) fn cargo_program() -> OsString {
    env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// A cargo in the repository, whose tests start the programs of the debug build.
pub(crate) fn cargo_command(metadata: &Metadata) -> Command {
    let mut command = Command::new(cargo_program());
    command.env("MQ_BIN_DIR", metadata.target_directory.join("debug"));
    command.current_dir(&metadata.workspace_root).stdin(Stdio::null());
    command
}

/// The arguments of cargo for each step of the simulator, in the order of the steps.
pub(crate) fn simulations() -> impl Iterator<Item = &'static [&'static str]> {
    STEPS.iter().filter_map(|step| match step.work {
        Work::Simulation(arguments) => Some(arguments),
        _ => None,
    })
}

/// Whether `cargo NAME` is installed.
pub(crate) fn has_cargo_command(name: &str) -> bool {
    let mut command = Command::new(cargo_program());
    command.args([name, "--version"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Whether cargo-deny has a database. Every attempt to download one leaves a lock file behind, so only directories
/// count.
fn has_advisories() -> bool {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| env::var_os("HOME").map(|home| PathBuf::from(home).join(".cargo")));
    let entries = home.and_then(|home| home.join("advisory-dbs").read_dir().ok());
    entries.is_some_and(|mut entries| entries.any(|entry| entry.is_ok_and(|entry| entry.path().is_dir())))
}
