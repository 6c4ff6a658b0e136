//! Hunts planted bugs, to show which bugs the simulator finds, and after how many seeds.
//!
//! The planted bugs exist only in a separate build (`--cfg mq_planted`). Asserts are disabled there, so that a bug
//! must be found by its effects. The `sources` are searched for planted bugs, so no list can omit one.
//! One thread hunts one bug, seed by seed, which makes the table reproducible.
//!
//! A run may fail for another reason than the planted bug. So a failure counts as a find only if its *control* passes:
//! the same scenario and seed without the bug. A control that fails is a violation, and fails the hunt.

mod order;
mod sources;

use crate::run_config::Scenario;
use crate::runner::{self, Failure, Plan};
use parking_lot::Mutex;
use serde::Serialize;
use sources::planted;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{env, fs, io};

/// Whether this build contains the planted bugs.
pub const ARE_BUILT_IN: bool = cfg!(mq_planted);

/// How much of a failure's description the table shows, in characters.
const ACCOUNT_CHARS_MAX: usize = 140;

/// The result for one planted bug.
#[derive(Debug, Serialize)]
pub struct Row {
    /// The name of the bug.
    pub bug: String,
    /// The files that contain the bug.
    pub planted_in: Vec<String>,
    /// How the hunt ended.
    pub hunt: Hunt,
    /// How many seeds were run, including the one that found the bug.
    pub seeds: u64,
    /// The seed that found the bug, or that fails without it.
    pub seed: Option<u64>,
    /// What found the bug: the number of a checker's rule; "panic"; "broker" if a process failed on a sound disk;
    /// "replica" if a log could not be read back.
    pub found_by: Option<String>,
    /// The first line of the failure's description.
    pub account: Option<String>,
    /// The arguments that repeat the failing run.
    pub replay: Option<String>,
}

/// How a hunt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Hunt {
    /// A seed failed with the bug, and passed without it.
    Found,
    /// A seed failed without the bug too. The row describes that failure.
    Violation,
    /// All seeds passed.
    NothingFound,
    /// All seeds so far had passed when the hunt was stopped.
    CutShort,
    /// The hunt was stopped before the first seed.
    NotHunted,
}

/// The results for all planted bugs.
#[derive(Debug, Serialize)]
pub struct Table {
    /// One row per bug, by file and name.
    pub rows: Vec<Row>,
    /// The number of planted bugs.
    pub bugs: usize,
    /// The number of bugs that were found.
    pub found: usize,
    /// The number of runs without a bug. Bugs that fail the same run share one.
    pub controls: usize,
    /// The number of those runs that failed.
    pub violations: usize,
    /// The number of hunts that were stopped too early.
    pub left: usize,
    /// The median number of seeds that it took to find a bug.
    pub seeds_median: u64,
    /// The duration of the whole hunt, in seconds.
    pub wall_s: f64,
}

/// Builds this program with the planted bugs and replaces this process by it, with the same arguments.
///
/// A wrapper around the compiler sets the `cfg` for the crates of this workspace only, so the dependencies need no
/// second build. The results are in `target/planted`.
///
/// # Errors
///
/// Returns only if cargo or the new program cannot be started, or the build fails.
#[must_use]
pub fn build_and_hunt(arguments: impl Iterator<Item = OsString>) -> io::Error {
    match build() {
        Ok(program) => Command::new(program).args(arguments).exec(),
        Err(error) => error,
    }
}

fn build() -> io::Result<PathBuf> {
    let target = env::current_exe()?.ancestors().nth(2).map(Path::to_owned);
    let target = target.ok_or_else(|| io::Error::other("this program is not in a target directory"))?;
    let planted = target.join("planted");
    fs::create_dir_all(&planted)?;
    let wrapper = planted.join("rustc");
    // A check for overflows is an assert too.
    let script = "#!/bin/sh\nexec \"$@\" --cfg mq_planted -C overflow-checks=off\n";
    // Writing the wrapper again would make cargo rebuild everything.
    if fs::read_to_string(&wrapper).ok().as_deref() != Some(script) {
        fs::write(&wrapper, script)?;
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    }
    let source = planted.join("source");
    sources::copy_patched(&target, &source)?;

    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--profile", "search", "-p", "mq-sim"]).current_dir(source);
    cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    cargo.env("CARGO_TARGET_DIR", &planted).env("CARGO_BUILD_BUILD_DIR", &target);
    let built = cargo.status()?;
    if !built.success() {
        return Err(io::Error::other(format!("the build with the planted bugs failed ({built})")));
    }
    Ok(planted.join("search").join("mq-sim"))
}

/// Checks that planted bugs with these names exist.
///
/// # Errors
///
/// Names the unknown bug and lists all that exist.
pub fn check(only: &[String]) -> Result<(), String> {
    if only.is_empty() {
        return Ok(());
    }
    let planted = planted();
    match only.iter().find(|name| !planted.contains_key(*name)) {
        None => Ok(()),
        Some(name) => {
            let names: Vec<&str> = planted.keys().map(String::as_str).collect();
            Err(format!("there is no planted bug {name:?}; there are:\n  {}", names.join("\n  ")))
        }
    }
}

/// Runs one seed of a plan, with this bug or with none. Returns the failure, if the run has one.
pub type RunSeed<'a> = &'a (dyn Fn(&Plan, u64, Option<&'static str>) -> Option<Failure> + Sync);

/// Runs the plan's seeds against each planted bug until one fails, and then that seed without the bug. If `only` has
/// names, runs against these bugs alone.
#[must_use]
pub fn hunt(plan: &Plan, only: &[String]) -> Table {
    let run_seed = |plan: &Plan, seed, bug| {
        switch_on(bug);
        let (_, failure) = runner::run_seed(plan, seed);
        failure
    };
    runner::with_panics_noted(|| hunt_with(plan, only, &run_seed))
}

/// As [`hunt`], with the caller's way to run a seed.
#[must_use]
pub fn hunt_with(plan: &Plan, only: &[String], run_seed: RunSeed<'_>) -> Table {
    let hunter = Hunter { plan, run_seed, began: Instant::now(), controls: Mutex::default() };
    let wanted = planted().into_iter().filter(|(name, _)| only.is_empty() || only.contains(name));
    let bugs = Vec::from_iter(wanted.map(|(name, files)| (&*name.leak(), files)));

    let next = AtomicUsize::new(0);
    let rows = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..plan.jobs {
            scope.spawn(|| {
                while let Some((bug, planted_in)) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let row = hunter.hunt_one(bug, planted_in);
                    eprintln!("{}", row.text(0));
                    rows.lock().push(row);
                }
            });
        }
    });

    hunter.into_table(rows.into_inner())
}

/// The failure of a run without a bug, once that run has ended. A second thread that needs it waits for the first.
type Control = Arc<OnceLock<Option<Failure>>>;

/// What the threads of a hunt share.
struct Hunter<'a> {
    plan: &'a Plan,
    run_seed: RunSeed<'a>,
    began: Instant,
    /// By scenario and seed, which together decide all options of a run.
    controls: Mutex<BTreeMap<(Scenario, u64), Control>>,
}

impl Hunter<'_> {
    fn hunt_one(&self, bug: &'static str, planted_in: &[String]) -> Row {
        let mut plan = self.plan.clone();
        if plan.scenario == Scenario::Swarm {
            plan.scenario = order::scenario_for(bug, planted_in);
        }

        let mut row = Row {
            bug: bug.to_owned(),
            planted_in: planted_in.to_vec(),
            hunt: Hunt::NothingFound,
            seeds: 0,
            seed: None,
            found_by: None,
            account: None,
            replay: None,
        };
        for seed in order::seeds_for(bug, planted_in, plan.scenario, plan.seeds.clone()) {
            if plan.is_cut_short(self.began).is_some() {
                row.hunt = if row.seeds == 0 { Hunt::NotHunted } else { Hunt::CutShort };
                break;
            }

            row.seeds += 1;
            let Some(failure) = (self.run_seed)(&plan, seed, Some(bug)) else { continue };
            if let Some(violation) = self.control(&plan, seed) {
                return row.ended_by(Hunt::Violation, violation);
            }

            let replay = format!("--mutants --mutant {bug} {}", plan.arguments_for(seed));
            return row.ended_by(Hunt::Found, Failure { replay, ..failure });
        }
        row
    }

    /// The failure of a seed without any bug.
    fn control(&self, plan: &Plan, seed: u64) -> Option<Failure> {
        let control = Arc::clone(self.controls.lock().entry((plan.scenario, seed)).or_default());
        control.get_or_init(|| (self.run_seed)(plan, seed, None)).clone()
    }

    fn into_table(self, mut rows: Vec<Row>) -> Table {
        rows.sort_by(|a, b| (&a.planted_in, &a.bug).cmp(&(&b.planted_in, &b.bug)));

        let mut seeds =
            Vec::from_iter(rows.iter().filter(|row| row.hunt == Hunt::Found).map(|row| row.seeds));
        seeds.sort_unstable();

        let controls = self.controls.into_inner();
        Table {
            bugs: rows.len(),
            found: seeds.len(),
            controls: controls.len(),
            violations: controls.values().filter(|control| control.wait().is_some()).count(),
            left: rows.iter().filter(|row| matches!(row.hunt, Hunt::CutShort | Hunt::NotHunted)).count(),
            seeds_median: seeds.get(seeds.len() / 2).copied().unwrap_or_default(),
            wall_s: self.began.elapsed().as_secs_f64(),
            rows,
        }
    }
}

#[cfg(mq_planted)]
fn switch_on(bug: Option<&'static str>) {
    mq_types::planted::switch_on(bug);
}

/// This build has no bugs to switch on.
#[cfg(not(mq_planted))]
fn switch_on(_: Option<&'static str>) {}

impl Row {
    fn ended_by(self, hunt: Hunt, failure: Failure) -> Row {
        Row {
            hunt,
            seed: Some(failure.seed),
            found_by: failure.what.split([' ', ':']).next().map(str::to_owned),
            account: failure.what.lines().next().map(str::to_owned),
            replay: Some(failure.replay),
            ..self
        }
    }

    fn text(&self, name_width: usize) -> String {
        let Row { bug: name, seeds, .. } = self;
        let by = self.found_by.as_deref().unwrap_or_default();
        let replay = self.replay.as_deref().unwrap_or_default();
        let outcome = match self.hunt {
            Hunt::Found => format!("found after {seeds:>4} by {by:<5}"),
            Hunt::Violation => format!("VIOLATION without the bug (replay: {replay})"),
            Hunt::NothingFound => format!("NOT FOUND in {seeds} seeds"),
            Hunt::CutShort => format!("CUT SHORT: nothing found in {seeds} seeds"),
            Hunt::NotHunted => "NOT HUNTED".to_owned(),
        };

        let mut text = format!("{name:<name_width$}  {outcome}  {}", self.planted_in.join(", "));
        if let Some(account) = &self.account {
            let cut: String = account.chars().take(ACCOUNT_CHARS_MAX).collect();
            let _ = write!(text, "\n{:name_width$}    {cut}", "");
        }
        text
    }
}

impl Table {
    /// Whether each bug was found by a run that passes without it. A hunt that found no sources to search has failed.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.bugs > 0 && self.found == self.bugs
    }

    /// The table as text.
    #[must_use]
    pub fn text(&self) -> String {
        let names = self.rows.iter().map(|row| row.bug.len());
        let width = names.max().unwrap_or(0);
        let mut text = String::new();
        for row in &self.rows {
            let _ = writeln!(text, "{}", row.text(width));
        }
        let Table { bugs, found, controls, violations, left, seeds_median, wall_s, .. } = self;
        let _ =
            writeln!(text, "{controls} runs were repeated without their bugs; {violations} of them failed");
        let left = match left {
            0 => String::new(),
            left => format!("; stopped early, with {left} bugs not hunted with all seeds"),
        };
        let _ = writeln!(
            text,
            "{found} of {bugs} planted bugs found, in {wall_s:.0} s; median of these {seeds_median} seeds{left}"
        );
        text
    }
}
