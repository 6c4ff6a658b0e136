//! Hunts planted bugs, to show which bugs the simulator finds, and after how many seeds.
//!
//! The planted bugs exist only in a separate build (`--cfg mq_planted`). Asserts are disabled there, so that a bug
//! must be found by its effects. The sources below `crates` are searched for planted bugs, so no list can omit one.
//! One thread hunts one bug, seed by seed, which makes the table reproducible.

use crate::run_config::{RunConfig, Scenario};
use crate::runner::{self, Plan};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Write;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;
use std::{env, fs, io};

/// Whether this build contains the planted bugs.
pub const ARE_BUILT_IN: bool = cfg!(mq_planted);

/// The source text before the name of a planted bug.
const PLANTED: &str = "planted!(\"";
/// How much of a failure's description the table shows, in characters.
const ACCOUNT_CHARS_MAX: usize = 140;

/// The result for one planted bug, or for the build without an active bug.
#[derive(Debug, Serialize)]
pub struct Row {
    /// The name of the bug. `None`: no bug was active, and nothing must be found.
    pub bug: Option<String>,
    /// The files that contain the bug.
    pub planted_in: Vec<String>,
    /// How the hunt ended.
    pub hunt: Hunt,
    /// How many seeds were run, including the one that found the bug.
    pub seeds: u64,
    /// The seed that found the bug.
    pub seed: Option<u64>,
    /// What found the bug: the number of a checker's rule; "panic"; "broker" if a process failed on a sound disk;
    /// "replica" if a log could not be read back.
    pub found_by: Option<String>,
    /// The first line of the failure's description.
    pub account: Option<String>,
    /// The arguments that repeat the failing run, in the build with the planted bugs.
    pub replay: Option<String>,
}

/// How a hunt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Hunt {
    /// A seed failed.
    Found,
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
    /// One row per bug, by file and name. The last row is the run without an active bug.
    pub rows: Vec<Row>,
    /// The number of planted bugs.
    pub bugs: usize,
    /// The number of bugs that were found.
    pub found: usize,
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
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--profile", "search", "--workspace", "--bin", "mq-sim"]).current_dir(workspace());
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

/// Runs the plan's seeds against each planted bug until one fails, and then the seeds that have failed without an
/// active bug. If `only` has names, runs against these bugs alone.
#[must_use]
pub fn hunt(plan: &Plan, only: &[String]) -> Table {
    let began = Instant::now();
    let mut targets: Vec<(Option<&'static str>, Vec<String>)> = planted()
        .into_iter()
        .filter(|(name, _)| only.is_empty() || only.contains(name))
        .map(|(name, files)| (Some(&*name.leak()), files))
        .collect();
    targets.sort_by(|(a, in_a), (b, in_b)| (in_a, a).cmp(&(in_b, b)));
    let bugs = targets.len();
    let next = AtomicUsize::new(0);
    let rows = Mutex::new(BTreeMap::new());
    runner::with_panics_noted(|| {
        std::thread::scope(|scope| {
            for _ in 0..plan.jobs {
                scope.spawn(|| {
                    while let Some(at) = targets.len().checked_sub(1 + next.fetch_add(1, Ordering::Relaxed)) {
                        let row = hunt_one(plan, plan.seeds.clone(), began, targets[at].0, &targets[at].1);
                        eprintln!("{}", row.text(0));
                        rows.lock().unwrap_or_else(PoisonError::into_inner).insert(at, row);
                    }
                });
            }
        });
    });
    let mut rows: Vec<Row> =
        rows.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect();
    if only.is_empty() {
        let failed: BTreeSet<u64> = rows.iter().filter_map(|row| row.seed).collect();
        runner::with_panics_noted(|| rows.push(hunt_one(plan, failed, began, None, &[])));
    }
    let bugs_that = |is: fn(&Row) -> bool| rows.iter().filter(move |row| row.bug.is_some() && is(row));
    let mut seeds: Vec<u64> = bugs_that(|row| row.hunt == Hunt::Found).map(|row| row.seeds).collect();
    seeds.sort_unstable();
    let seeds_median = seeds.get(seeds.len() / 2).copied().unwrap_or_default();
    let left = bugs_that(|row| matches!(row.hunt, Hunt::CutShort | Hunt::NotHunted)).count();
    Table { bugs, found: seeds.len(), left, seeds_median, rows, wall_s: began.elapsed().as_secs_f64() }
}

fn hunt_one(
    plan: &Plan,
    seeds: impl IntoIterator<Item = u64>,
    began: Instant,
    bug: Option<&'static str>,
    planted_in: &[String],
) -> Row {
    let scenario =
        bug.filter(|_| plan.scenario == Scenario::Swarm).and_then(|bug| scenario_for(bug, planted_in));
    let plan = &Plan { scenario: scenario.unwrap_or(plan.scenario), ..plan.clone() };
    switch_on(bug);
    let mut row = Row {
        bug: bug.map(str::to_owned),
        planted_in: planted_in.to_vec(),
        hunt: Hunt::NothingFound,
        seeds: 0,
        seed: None,
        found_by: None,
        account: None,
        replay: None,
    };
    for seed in seeds {
        if plan.is_cut_short(began).is_some() {
            row.hunt = if row.seeds == 0 { Hunt::NotHunted } else { Hunt::CutShort };
            break;
        }
        let config = RunConfig::draw(seed, plan.scenario);
        if bug.is_some_and(|bug| !planted_in.iter().any(|file| may_run(&config, bug, file))) {
            continue;
        }
        row.seeds += 1;
        if let (_, Some(failure)) = runner::run_seed(plan, seed) {
            row.hunt = Hunt::Found;
            row.seed = Some(seed);
            row.found_by = failure.what.split([' ', ':']).next().map(str::to_owned);
            row.account = failure.what.lines().next().map(str::to_owned);
            let bug = bug.map_or(String::new(), |bug| format!(" --mutant {bug}"));
            row.replay = Some(format!("--mutants{bug} --seeds {seed}..{}", seed + 1));
            break;
        }
    }
    switch_on(None);
    row
}

/// The scenario for a bug that the usual runs meet too seldom: few have queues with key order, or restart a replica
/// before it has healed.
fn scenario_for(bug: &str, planted_in: &[String]) -> Option<Scenario> {
    let is_in = |part: &str| planted_in.iter().any(|file| file.contains(part));
    let needs_corruption = ["healing", "damage", "incomplete_state", "corrupt", "lost_state"];
    if is_in("archive/") || is_in("/backups") || bug.ends_with("objects") {
        Some(Scenario::Archive)
    } else if needs_corruption.iter().any(|word| bug.contains(word)) {
        Some(Scenario::Corruption)
    } else if is_of_decisions(bug) {
        Some(Scenario::Decisions)
    } else {
        (is_in("/queues/") || is_in("/client/consumer")).then_some(Scenario::Queues)
    }
}

fn is_of_decisions(bug: &str) -> bool {
    bug.split('_').any(|word| ["filter", "recall", "recalls", "half", "access"].contains(&word))
}

/// Whether a run can reach this bug in this file. Most runs have no groups, no queues and no compaction.
fn may_run(config: &RunConfig, bug: &str, file: &str) -> bool {
    (config.groups.members > 0 || !(file.contains("/groups/") || file.contains("/client/membership")))
        && (config.groups.has_transactions || !file.contains("/client/finisher"))
        && (config.groups.classic_members > 0 || !file.contains("/classic"))
        && (config.groups.migrating_members > 0 || !(file.contains("/migration") || file.contains("/mixed")))
        && (config.publishers.is_some() || !(file.contains("/publisher") || file.contains("/dead_letters")))
        && (config.jobs.is_some() || config.has_decisions || !file.contains("/queues/"))
        && (config.compaction.is_some() || !(file.contains("/compaction") || bug.contains("less_compacted")))
}

#[cfg(mq_planted)]
fn switch_on(bug: Option<&'static str>) {
    mq_types::planted::switch_on(bug);
}

/// This build has no bugs to switch on.
#[cfg(not(mq_planted))]
fn switch_on(_: Option<&'static str>) {}

/// All planted bugs in the sources: the name of each, and the files that contain it.
fn planted() -> BTreeMap<String, Vec<String>> {
    let mut files = Vec::new();
    list_sources(&workspace().join("crates"), &mut files);
    files.sort();
    let mut planted: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for path in files {
        let text = fs::read_to_string(&path).unwrap_or_default();
        let file = path.strip_prefix(workspace()).unwrap_or(&path).display().to_string();
        for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
            let names = line.split(PLANTED).skip(1).filter_map(|after| after.split_once('"'));
            for (name, _) in names.filter(|(name, _)| !name.is_empty()) {
                let places = planted.entry(name.to_owned()).or_default();
                if !places.contains(&file) {
                    places.push(file.clone());
                }
            }
        }
    }
    planted
}

/// Lists the source files below a directory, without following links.
fn list_sources(dir: &Path, files: &mut Vec<PathBuf>) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for (path, kind) in entries.filter_map(|entry| Some((entry.path(), entry.file_type().ok()?))) {
        if kind.is_dir() && !path.ends_with("target") && !path.ends_with("tests") {
            list_sources(&path, files);
        } else if kind.is_file() && path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

impl Row {
    /// Whether the bug was found, or, without an active bug, nothing was.
    fn is_good(&self) -> bool {
        self.hunt == if self.bug.is_some() { Hunt::Found } else { Hunt::NothingFound }
    }

    fn text(&self, name_width: usize) -> String {
        let name = self.bug.as_deref().unwrap_or("(no bug)");
        let (seeds, by) = (self.seeds, self.found_by.as_deref().unwrap_or_default());
        let outcome = match (self.hunt, &self.bug) {
            (Hunt::Found, Some(_)) => format!("found after {seeds:>4} by {by:<5}"),
            (Hunt::Found, None) => format!("WRONGLY found after {seeds} by {by}"),
            (Hunt::NothingFound, Some(_)) => format!("NOT FOUND in {seeds} seeds"),
            (Hunt::NothingFound, None) => format!("nothing found in {seeds} seeds, as expected"),
            (Hunt::CutShort, _) => format!("CUT SHORT: nothing found in {seeds} seeds"),
            (Hunt::NotHunted, _) => "NOT HUNTED".to_owned(),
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
    /// Whether all bugs were found, and nothing without an active bug.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.rows.iter().all(Row::is_good)
    }

    /// The table as text.
    #[must_use]
    pub fn text(&self) -> String {
        let names = self.rows.iter().filter_map(|row| row.bug.as_ref().map(String::len));
        let width = names.max().unwrap_or(0);
        let mut text = String::new();
        for row in &self.rows {
            let _ = writeln!(text, "{}", row.text(width));
        }
        let Table { bugs, found, left, seeds_median, wall_s, .. } = self;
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
