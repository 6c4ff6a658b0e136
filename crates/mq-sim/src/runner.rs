//! Runs many seeds on several threads. A failing seed does not stop the others.
//!
//! Only this module and `progress` read the real clock, to show progress and to keep to a time limit.

use crate::markers;
use crate::progress::Progress;
use crate::run::{self, Outcome};
use crate::run_config::{RunConfig, Scenario};
use crate::run_stats::RunStats;
use crate::transcript::{Transcript, TranscriptDetail};
use clap::ValueEnum;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How many steps of a transcript to show before a difference.
const WORDS_AROUND_COUNT: usize = 12;
/// No further seed starts after this many failures: one cause is behind most of them.
const FAILURES_MAX: usize = 100;

/// What to run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seeds. An end of [`u64::MAX`] means that there is no end.
    pub seeds: Range<u64>,
    /// Which faults to inject.
    pub scenario: Scenario,
    /// Stop after this many simulated hours.
    pub hours: Option<f64>,
    /// Stop after this time.
    pub time_max: Option<Duration>,
    /// The number of threads.
    pub jobs: usize,
    /// Run each seed twice and compare the transcripts.
    pub twice: bool,
    /// Print every event.
    pub trace: bool,
    /// Show progress on standard error.
    pub progress: bool,
    /// Another thread sets this flag to stop early.
    pub interrupt: Arc<AtomicBool>,
}

impl Plan {
    /// A plan for one thread with all kinds of faults.
    #[must_use]
    pub fn new(seeds: Range<u64>) -> Plan {
        Plan {
            seeds,
            scenario: Scenario::default(),
            hours: None,
            time_max: None,
            jobs: 1,
            twice: false,
            trace: false,
            progress: false,
            interrupt: Arc::default(),
        }
    }

    /// The arguments that run one seed of this plan.
    pub(crate) fn arguments_for(&self, seed: u64) -> String {
        let scenario = self.scenario.to_possible_value().expect("every scenario can be chosen");
        format!("--seeds {seed}..{} --scenario {}", seed + 1, scenario.get_name())
    }

    /// Why the plan should stop before all its seeds are run, if it should.
    pub(crate) fn is_cut_short(&self, began: Instant) -> Option<StopReason> {
        if self.interrupt.load(Ordering::Relaxed) {
            return Some(StopReason::Interrupt);
        }
        self.time_max.is_some_and(|max| began.elapsed() >= max).then_some(StopReason::Time)
    }
}

/// Why no further seed was run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StopReason {
    /// All seeds were run.
    #[default]
    Seeds,
    /// The simulated hours were reached.
    Hours,
    /// The time limit was reached.
    Time,
    /// The interrupt flag was set.
    Interrupt,
    /// Too many seeds failed.
    Failures,
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The configuration of the run.
    pub options: String,
    /// The violation or panic.
    pub what: String,
    /// The arguments that repeat the run.
    pub replay: String,
}

/// The results of many runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The sum of their statistics.
    pub stats: RunStats,
    /// How often each marker was hit, in the order of [`markers::ALL`].
    pub markers: Vec<u64>,
    /// The failed seeds, in order.
    pub failures: Vec<Failure>,
    /// Why the runs ended.
    pub end: StopReason,
    /// The duration in real time.
    pub wall: Duration,
    /// The number of threads.
    pub jobs: usize,
    /// A hash over all transcripts.
    pub hash: u64,
}

thread_local! {
    /// Location and message of this thread's last panic.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    /// The seed that this thread runs.
    static SEED: Cell<u64> = const { Cell::new(0) };
}

/// Runs the seeds of a plan.
#[must_use]
pub fn run(plan: &Plan) -> Report {
    with_panics_noted(|| run_all(plan))
}

/// Runs a function with a panic hook that stores panics instead of printing them.
pub(crate) fn with_panics_noted<T>(act: impl FnOnce() -> T) -> T {
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|info| {
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        let what = info.payload_as_str().unwrap_or("a panic without a message");
        if cfg!(panic = "abort") {
            let seed = SEED.get();
            eprintln!(
                "seed {seed}: panic at {place}: {what}\nbuild with `--profile search` to go on after a panic"
            );
        }
        PANIC.set(Some(format!("panic at {place}: {what}")));
    }));
    let done = act();
    panic::set_hook(hook);
    done
}

fn run_all(plan: &Plan) -> Report {
    let began = Instant::now();
    let next = AtomicU64::new(plan.seeds.start);
    let report = Report { markers: vec![0; markers::ALL.len()], jobs: plan.jobs, ..Report::default() };
    let state = Mutex::new(State { report, end: None, progress: Progress::new(plan, began) });
    std::thread::scope(|scope| {
        for _ in 0..plan.jobs {
            scope.spawn(|| work(plan, began, &next, &state));
        }
    });
    let State { mut report, end, progress } = state.into_inner().unwrap_or_else(PoisonError::into_inner);
    progress.finish();
    report.failures.sort_by_key(|failure| failure.seed);
    report.end = end.unwrap_or_default();
    report.wall = began.elapsed();
    report
}

/// The state that all threads of a run share.
struct State {
    report: Report,
    /// The reason for which the first thread stopped early.
    end: Option<StopReason>,
    progress: Progress,
}

impl State {
    /// Whether to start no further seed.
    fn has_ended(&mut self, plan: &Plan, began: Instant) -> bool {
        let hours = self.report.stats.simulated_s() / 3600.0;
        let end = match () {
            () if plan.hours.is_some_and(|goal| hours >= goal) => Some(StopReason::Hours),
            () if self.report.failures.len() >= FAILURES_MAX => Some(StopReason::Failures),
            () => plan.is_cut_short(began),
        };
        self.end = self.end.or(end);
        self.end.is_some()
    }

    fn add(&mut self, outcome: Option<&Outcome>, failure: Option<Failure>) {
        let report = &mut self.report;
        if let Some(outcome) = outcome {
            report.stats.add(&outcome.stats);
            report.markers.iter_mut().zip(outcome.markers).for_each(|(sum, hits)| *sum += hits);
            report.hash = report.hash.wrapping_add(outcome.transcript.hash());
        }
        if let Some(failure) = &failure {
            self.progress.failed(failure);
        }
        report.failures.extend(failure);
        self.progress.advance(report);
    }
}

fn work(plan: &Plan, began: Instant, next: &AtomicU64, state: &Mutex<State>) {
    while !locked(state).has_ended(plan, began) {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= plan.seeds.end {
            return;
        }
        let (outcome, failure) = run_seed(plan, seed);
        locked(state).add(outcome.as_ref(), failure);
    }
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs one seed. Returns no outcome if the run panicked.
pub(crate) fn run_seed(plan: &Plan, seed: u64) -> (Option<Outcome>, Option<Failure>) {
    let config = RunConfig::draw(seed, plan.scenario);
    let detail = match (plan.trace, plan.twice) {
        (true, _) => TranscriptDetail::Print,
        (false, true) => TranscriptDetail::StepHashes,
        (false, false) => TranscriptDetail::HashOnly,
    };
    let failure = |what| {
        let replay = format!("{} --trace", plan.arguments_for(seed));
        Failure { seed, options: format!("{config:?}"), what, replay }
    };
    let outcome = match caught(&config, detail.clone()) {
        Ok(outcome) => outcome,
        Err(what) => return (None, Some(failure(what))),
    };
    if let Some(what) = &outcome.violation {
        let failure = failure(what.clone());
        return (Some(outcome), Some(failure));
    }
    let differs = plan.twice.then(|| compare(&config, &outcome.transcript)).flatten();
    let failure = differs.map(failure);
    (Some(outcome), failure)
}

fn caught(config: &RunConfig, detail: TranscriptDetail) -> Result<Outcome, String> {
    SEED.set(config.seed);
    panic::catch_unwind(AssertUnwindSafe(|| run::run(config, detail)))
        .map_err(|_| PANIC.take().unwrap_or_else(|| "a panic without a message".to_owned()))
}

/// Runs the seed again and describes the first difference, if any.
fn compare(config: &RunConfig, first: &Transcript) -> Option<String> {
    let second = match caught(config, TranscriptDetail::StepHashes) {
        Ok(outcome) => outcome.transcript,
        Err(what) => return Some(format!("the second run of the same seed ended differently: {what}")),
    };
    let step = first.first_difference(&second)?;
    let text = || {
        let around = step.saturating_sub(WORDS_AROUND_COUNT)..step + 2;
        let told = caught(config, TranscriptDetail::Text(around))
            .map(|outcome| outcome.transcript.text().to_owned());
        told.unwrap_or_else(|what| what)
    };
    Some(format!(
        "two runs of the same seed differ at step {step}. Two more runs there:\n{}\nand:\n{}",
        text(),
        text()
    ))
}
