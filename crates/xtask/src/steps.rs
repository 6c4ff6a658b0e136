//! The steps of the gate: the tests that anybody can run, and the lanes of `cargo xtask ci`.

use std::{env, fmt, path::PathBuf};

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::{
    cargo::{build_programs, cargo_command, cargo_program, command, has_cargo_command, succeeds},
    chart, console, demo, lint, mutants,
    outcome::SKIP_MARKER,
    search::Search,
    test_runner::{self, listing::Suite},
    tidy,
};

/// Steps of one kind.
#[derive(Debug)]
pub struct Lane {
    /// The name, as `--only` takes it.
    pub name: &'static str,
    /// The steps, cheap ones first.
    pub steps: &'static [Step],
}

/// One step of the gate.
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
    /// Helm's linter, and the manifest that is rendered from the chart.
    Chart,
    /// actionlint, on GitHub's workflows.
    Workflows,
    /// The short tests of the console in a browser.
    Browser,
    /// The README's first command.
    Demo,
    /// Tests of the debug build.
    Tests(Suite),
    /// The tests of the log with the portable fallbacks.
    Fallbacks,
    /// The short tests of the crates that have changed, and of those that depend on them.
    ChangedTests,
    /// The planted bugs, which the tests must detect.
    Mutants,
    /// A test program that runs foreign clients against the debug build, with its arguments.
    Clients(&'static str, &'static [&'static str]),
    /// A search in the optimised build.
    Search(Search),
    /// `cargo clippy`, where a warning fails.
    Clippy,
    /// `cargo doc`, where a warning fails.
    Doc,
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

const fn step(name: &'static str, work: Work) -> Step {
    Step { name, work, needs: Needs::Nothing }
}

const FMT: Step = step("fmt", Work::Cargo(&["fmt", "--all", "--check"]));
const TIDY: Step = step("tidy", Work::Tidy);

/// `cargo xtask test`.
const TEST: Step = step("test", Work::Tests(Suite::Short));
const CHANGED: Step = step("changed", Work::ChangedTests);

/// The steps of the daily loop.
pub const QUICK: [&Step; 3] = [&FMT, &TIDY, &CHANGED];

/// The lanes of `cargo xtask ci`, in the order in which they report.
pub static LANES: [Lane; 4] = [
    Lane { name: "source", steps: SOURCE },
    Lane { name: "machine", steps: MACHINE },
    Lane { name: "clients", steps: CLIENTS },
    Lane { name: "search", steps: SEARCH },
];

const SOURCE: &[Step] = &[
    FMT,
    TIDY,
    step("lint", Work::Lint),
    Step { name: "console", work: Work::Console, needs: Needs::Programs(console::missing_for_check) },
    Step { name: "chart", work: Work::Chart, needs: Needs::Programs(chart::missing_for_check) },
    step("workflows", Work::Workflows),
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
    step("clippy", Work::Clippy),
    step("doc", Work::Doc),
    step("doctests", Work::Cargo(&["test", "--workspace", "--doc"])),
];

const MACHINE: &[Step] = &[
    step("demo", Work::Demo),
    step("long-tests", Work::Tests(Suite::Long)),
    step("fallbacks", Work::Fallbacks),
    step("system", Work::Tests(Suite::System)),
    step("mutants", Work::Mutants),
];

const CLIENTS: &[Step] = &[
    step("languages", Work::Clients("languages", &["all", "short"])),
    step("kafka", Work::Clients("kafka", &["all"])),
    step("rocketmq", Work::Clients("rocketmq", &["all"])),
    step("replay", Work::Clients("originals", &["replay"])),
    Step { name: "browser", work: Work::Browser, needs: Needs::Programs(console::missing_for_test) },
];

/// The seeds are few and fixed, so that a green run stays green. [`soak`](crate::soak) searches with new ones.
const SEARCH: &[Step] = &[
    step("scenarios", Work::Search(Search::Tests("runs"))),
    step("crashes", Work::Search(Search::Tests("crash"))),
    step("power-cuts", Work::Search(Search::Tests("power_cuts"))),
    // Runs each seed twice and compares: a failing seed can be replayed only if the same seed gives the same run.
    step("twice", Work::Search(Search::Simulator(&["--seeds", "0..4", "--twice"]))),
    step("decisions", Work::Search(Search::Simulator(&["--scenario", "decisions", "--seeds", "0..6"]))),
    step("archive", Work::Search(Search::Simulator(&["--scenario", "archive", "--seeds", "0..10"]))),
    step("standby", Work::Search(Search::Simulator(&["--scenario", "standby", "--seeds", "0..10"]))),
    step("liveness", Work::Search(Search::Simulator(&["--scenario", "liveness", "--seeds", "0..6"]))),
    step("simulate", Work::Search(Search::Simulator(&["--seeds", "4..34"]))),
];

/// The steps of `cargo xtask ci`.
pub fn of_lanes() -> impl Iterator<Item = &'static Step> {
    LANES.iter().flat_map(|lane| lane.steps)
}

fn all() -> impl Iterator<Item = &'static Step> {
    [&TEST, &CHANGED].into_iter().chain(of_lanes())
}

/// The names of all lanes and steps.
#[must_use]
pub fn names() -> Vec<&'static str> {
    LANES.iter().map(|lane| lane.name).chain(all().map(|step| step.name)).collect()
}

/// The step of this name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Step> {
    all().find(|step| step.name == name)
}

/// The steps of the lane with this name, or else the step with this name.
#[must_use]
pub fn named(name: &str) -> Vec<&'static Step> {
    match LANES.iter().find(|lane| lane.name == name) {
        Some(lane) => Vec::from_iter(lane.steps),
        None => Vec::from_iter(find(name)),
    }
}

/// The searches, in the order of their steps.
pub(crate) fn searches() -> impl Iterator<Item = Search> {
    of_lanes().filter_map(|step| match step.work {
        Work::Search(search) => Some(search),
        _ => None,
    })
}

/// Whether a step runs this test program as a whole.
pub(crate) fn has_own_step(program: &str) -> bool {
    of_lanes().any(|step| match step.work {
        Work::Clients(name, _) | Work::Search(Search::Tests(name)) => name == program,
        _ => false,
    })
}

impl Step {
    /// Runs the step in this process, and returns whether it found nothing wrong. Skips are only printed;
    /// [`watch`](crate::watch) judges them.
    ///
    /// # Errors
    /// A program that the step needs does not compile or start.
    pub fn execute(&self, metadata: &Metadata) -> Result<bool> {
        if let Some(why) = self.needs.missing() {
            println!("{SKIP_MARKER}{why}");
            return Ok(true);
        }
        match self.work {
            Work::Tidy => tidy::report(metadata),
            Work::Clippy => clippy(metadata),
            Work::Doc => document(metadata),
            Work::Lint => lint::run(metadata),
            Work::Console => console::check(metadata),
            Work::Chart => chart::check(metadata),
            Work::Workflows => succeeds(&mut command(metadata, "actionlint")),
            Work::Browser => console::test(metadata, "short"),
            Work::Demo => demo::run(metadata),
            Work::Tests(suite) => test_runner::run(metadata, &[suite], &[]),
            Work::Fallbacks => test_runner::run_with_fallbacks(metadata),
            Work::ChangedTests => test_runner::run_changed(metadata),
            Work::Mutants => mutants::run(metadata),
            Work::Clients(program, arguments) => run_clients(metadata, program, arguments),
            Work::Search(search) => search.run(metadata),
            Work::Cargo(arguments) => {
                succeeds(cargo_command(metadata).args(arguments).env("RUSTDOCFLAGS", "-D warnings"))
            }
        }
    }
}

/// `--all-targets` would miss the test programs with `test = false`, and check libraries without unit tests twice.
fn clippy(metadata: &Metadata) -> Result<bool> {
    let check = |targets: &[&str]| {
        let mut clippy = cargo_command(metadata);
        clippy.args(["clippy", "--workspace", "--keep-going"]).args(targets);
        succeeds(clippy.args(["--", "-D", "warnings"]))
    };
    Ok(check(&["--lib", "--bins", "--examples", "--tests", "--bench=*"])? && check(&["--test=*"])?)
}

/// rustdoc needs every crate to be type-checked. With the environment that `cargo clippy` sets, cargo reuses the results of
/// that step; if the two ever differ, the crates are only checked again.
fn document(metadata: &Metadata) -> Result<bool> {
    let mut doc = cargo_command(metadata);
    doc.args(["doc", "--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings");

    let clippy = PathBuf::from(cargo_program()).with_file_name("clippy-driver");
    if clippy.exists() {
        doc.env("RUSTC_WORKSPACE_WRAPPER", clippy);
        doc.env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    }
    succeeds(&mut doc)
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
            Work::Clippy => f.write_str("cargo clippy on all libraries, programs, tests and benchmarks"),
            Work::Doc => f.write_str("cargo doc --workspace --no-deps"),
            Work::Lint => f.write_str("the linters and type checkers of other languages"),
            Work::Console => f.write_str("its linter and types, and its bundle against its sources"),
            Work::Browser => f.write_str("the console in Chromium, against real brokers"),
            Work::Demo => f.write_str("the README's first command, in the build of the tests"),
            Work::Tests(Suite::Short) => f.write_str("the short tests that need only Rust"),
            Work::Tests(Suite::Long) => f.write_str("the long tests that need only Rust"),
            Work::Fallbacks => f.write_str("the tests of the log without the calls that only Linux has"),
            Work::Tests(_) => f.write_str("the tests that need root or a foreign tool"),
            Work::ChangedTests => f.write_str("the crates that have changed, and those that depend on them"),
            Work::Mutants => f.write_str("planted bugs against the tests that must find them"),
            Work::Clients(program, arguments) => {
                write!(f, "cargo test --workspace --test {program} -- {}", arguments.join(" "))
            }
            Work::Search(search) => search.fmt(f),
            Work::Chart => write!(f, "helm lint, and the manifest that the chart renders"),
            Work::Workflows => write!(f, "actionlint"),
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
