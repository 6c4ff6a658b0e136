//! Runs tests side by side, shows the progress, and judges each. A test that skips itself has failed.

use std::{
    fs::File,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io::{Read, Seek},
    process::{Child, ExitStatus},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use super::listing::{Suite, Test};
use crate::{cargo::test_command, outcome::skip_reason};

/// A test that runs longer is taken to hang.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(900);
/// Tests of brokers mostly wait, so more of them run at a time than there are processors.
const SLOTS_PER_CORE: usize = 3;
/// Short tests put little load on their brokers, and would leave the processors idle for a quarter of the time.
const SHORT_SLOTS_PER_CORE: usize = 6;
/// All tests sync one disk, which more cores do not make faster.
const SLOTS_COUNT_MAX: usize = 48;
const POLL_INTERVAL: Duration = Duration::from_millis(8);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// A test that takes longer gets a line with its time.
const SLOW_TIME: Duration = Duration::from_secs(15);

/// Long tests begin first, so that none runs alone at the end.
const LONG: [&str; 11] = [
    "::sample_",
    "/replay::",
    "/fixtures::restoring::",
    "::one_flipped_byte",
    "::people_are_shown_ten_failures",
    "/security::migration::",
    "/kill_loop::",
    "/chaos::",
    "/fixtures::the_director",
    "/archive::small_disks::",
    "/smoke/",
];
/// Tests with several processes under load take two slots: starved brokers would elect leaders in the middle of a check.
const HEAVY: [&str; 4] = ["/chaos::", "/hostile::", "/archive::small_disks::", "/archive::under_load::"];
/// These tests show what they have survived, even when they pass.
const REPORTING: [&str; 2] = ["/kill_loop::", "/chaos::"];

/// A test that has not passed.
#[derive(Debug)]
pub struct Failure {
    /// The test's full name.
    pub test: String,
    /// Why the test counts as failed.
    pub problem: String,
    /// All that the test has printed.
    pub output: String,
}

/// Runs all tests, and returns those that have failed.
///
/// # Errors
/// A test program cannot be started.
#[expect(clippy::disallowed_methods, reason = "std cannot wait for the first of several children")]
pub fn run(metadata: &Metadata, tests: &[Test], timeout: Duration) -> Result<Vec<Failure>> {
    let mut waiting = Vec::from_iter(tests);
    // The tests of one program tend to all wait or all compute. The hash mixes them, in the same way in every run.
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    waiting.sort_by_cached_key(|test| (!is_among(test, &LONG), hasher.hash_one(test.to_string())));
    let mut waiting = waiting.into_iter().peekable();
    let mut running: Vec<Running<'_>> = Vec::new();
    let mut failures: Vec<Failure> = Vec::new();

    let cores = thread::available_parallelism().map_or(1, usize::from);
    let are_short = tests.iter().all(|test| test.suite == Suite::Short);
    let slots_per_core = if are_short { SHORT_SLOTS_PER_CORE } else { SLOTS_PER_CORE };
    let slots_max = (slots_per_core * cores).min(SLOTS_COUNT_MAX);
    println!("running {} tests, up to {slots_max} at a time", tests.len());
    let begun = Instant::now();
    let mut reported_at = begun;
    while waiting.peek().is_some() || !running.is_empty() {
        let used_slots: usize = running.iter().map(|running| running.slots_count).sum();
        if let Some(test) = waiting.next_if(|test| used_slots + slots_count(test) <= slots_max) {
            running.push(Running::start(metadata, test)?);
            continue;
        }

        thread::sleep(POLL_INTERVAL);
        for ended in running.extract_if(.., |running| running.is_over(timeout)) {
            failures.extend(ended.finish()?);
        }

        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            let done = tests.len() - waiting.len() - running.len();
            let seconds = begun.elapsed().as_secs();
            println!(
                "[{seconds:>4} s] {done} of {} tests are done; failures: {}",
                tests.len(),
                failures.len()
            );
        }
    }
    failures.sort_by(|left, right| left.test.cmp(&right.test));
    Ok(failures)
}

/// The seconds and the name of the test, if this line of the runner's output reports a slow or failed test.
#[must_use]
pub fn timed_test(line: &str) -> Option<(u64, &str)> {
    let (verdict, rest) = line.trim_start().split_once(" after ")?;
    let (seconds, test) = rest.split_once(" s: ")?;
    ["passed", "FAILED"].contains(&verdict).then_some((seconds.parse().ok()?, test))
}

fn is_among(test: &Test, parts: &[&str]) -> bool {
    let name = test.to_string();
    parts.iter().any(|part| name.contains(part))
}

fn slots_count(test: &Test) -> usize {
    if test.program.package == "mq-tests" && is_among(test, &HEAVY) { 2 } else { 1 }
}

struct Running<'a> {
    test: &'a Test,
    slots_count: usize,
    child: Child,
    /// A file and not a pipe, which a broker that outlives its test would hold open.
    output: File,
    begun: Instant,
}

impl<'a> Running<'a> {
    fn start(metadata: &Metadata, test: &'a Test) -> Result<Running<'a>> {
        let output = tempfile::tempfile().context("cannot make a temporary file")?;
        let mut command = test_command(metadata, &test.program.path);
        command.args(["--exact", &test.name, "--include-ignored", "--nocapture", "--quiet"]);
        command.current_dir(&test.program.directory).env("CARGO_MANIFEST_DIR", &test.program.directory);
        command.envs(test.environment.iter().copied());
        command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        let child = command.spawn().with_context(|| format!("cannot start {test}"))?;
        Ok(Running { test, slots_count: slots_count(test), child, output, begun: Instant::now() })
    }

    fn is_over(&mut self, timeout: Duration) -> bool {
        !matches!(self.child.try_wait(), Ok(None)) || self.begun.elapsed() > timeout
    }

    /// Kills the test if it still runs, and judges it.
    fn finish(mut self) -> Result<Option<Failure>> {
        let status = self.child.try_wait()?;
        self.child.kill()?;
        self.child.wait()?;
        let took = self.begun.elapsed();

        let mut output = Vec::new();
        self.output.rewind()?;
        self.output.read_to_end(&mut output)?;
        let output = String::from_utf8_lossy(&output).into_owned();

        if let Some(problem) = problem(status, &output) {
            println!("         FAILED after {} s: {}", took.as_secs(), self.test);
            return Ok(Some(Failure { test: self.test.to_string(), problem, output }));
        }
        if took >= SLOW_TIME {
            println!("         passed after {} s: {}", took.as_secs(), self.test);
        }
        if is_among(self.test, &REPORTING) {
            for line in output.lines().filter(|line| !is_from_harness(line)) {
                println!("         {line}");
            }
        }
        Ok(None)
    }
}

fn is_from_harness(line: &str) -> bool {
    ["", ".", "running 1 test"].contains(&line) || line.starts_with("test ")
}

/// Why a test has not passed. Without a status, it has not ended in time.
fn problem(status: Option<ExitStatus>, output: &str) -> Option<String> {
    let Some(status) = status else { return Some("the test has not ended in time".to_owned()) };
    if !status.success() {
        return Some(status.to_string());
    }
    if let Some(why) = output.lines().find_map(skip_reason) {
        return Some(format!("the test has not run in full: {why}"));
    }
    // The harness prints its result line in several writes, and a thread that outlives the test can print between them.
    if !output.contains(". 1 passed; 0 failed;") {
        return Some("the program has ended without a result of this test".to_owned());
    }
    None
}
