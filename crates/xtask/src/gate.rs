//! Runs [steps](crate::steps) and reports them. A failed step does not stop the others, so that one run shows everything
//! that is wrong.
//!
//! The searches and the linters of other languages run at the lowest priority beside the other steps, which often wait for
//! timeouts, disks and downloads. Their results do not depend on how fast they run, and they do not lock the debug build.

use std::{
    collections::VecDeque,
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::Duration,
};

use cargo_metadata::Metadata;

use crate::{
    outcome::{self, Outcome},
    steps::{LANES, Step, Work},
    test_runner::pool,
    watch::{self, Priority},
};

/// A background step that has printed more waits until its output is shown.
const KEPT_LINES_MAX: usize = 10_000;
/// The end of a failed step's output is repeated before the summary, because a CI service may keep only the end of a log.
const REPEATED_LINES_MAX: usize = 100;
const SLOWEST_TESTS_COUNT: usize = 10;

/// Runs the steps, prints a summary, and returns whether they have passed.
#[must_use]
pub fn run(metadata: &Metadata, steps: &[&'static Step]) -> bool {
    let start = |is_included: fn(Work) -> bool| {
        Background::start(metadata, steps.iter().copied().filter(|step| is_included(step.work)).collect())
    };
    let searches = start(|work| matches!(work, Work::Search(_)));
    let linters = start(|work| work == Work::Lint);

    // Background steps report last, so that no other step waits for them.
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| matches!(step.work, Work::Search(_) | Work::Lint));

    let mut slow_tests = Vec::new();
    let mut failures = Vec::new();
    let outcomes = run_with(&steps, |step| {
        let mut last_lines = VecDeque::new();
        let show = |line: &str| {
            println!("{line}");
            slow_tests.extend(pool::timed_test(line).map(|(seconds, test)| (seconds, test.to_owned())));
            if last_lines.len() == REPEATED_LINES_MAX {
                last_lines.pop_front();
            }
            last_lines.push_back(line.to_owned());
        };
        let outcome = match step.work {
            Work::Search(_) => searches.show_next(show),
            Work::Lint => linters.show_next(show),
            _ => watch_step(metadata, step, Priority::Normal, show),
        };
        if outcome.fails(step.name) && steps.len() > 1 {
            failures.push((step.name, Vec::from(last_lines).join("\n")));
        }
        outcome
    });

    for (step, output) in failures {
        println!("\nthe last output of the failed step {step}:\n{output}");
    }
    print_slowest(slow_tests);
    print_lane_times(&outcomes);
    print!("{}", outcome::summary(&outcomes));
    outcome::all_pass(&outcomes)
}

/// Runs each step with `execute`, between two lines that name it.
pub fn run_with(
    steps: &[&'static Step],
    mut execute: impl FnMut(&Step) -> Outcome,
) -> Vec<(&'static str, Outcome)> {
    let mut outcomes = Vec::new();
    for step in steps {
        println!("\n==> {step}");
        let outcome = execute(step);
        println!("<== {}: {outcome}", step.name);
        outcomes.push((step.name, outcome));
    }
    outcomes
}

fn watch_step(metadata: &Metadata, step: &Step, priority: Priority, show: impl FnMut(&str)) -> Outcome {
    let mut xtask = watch::xtask(metadata, priority);
    xtask.args(["step", step.name]);
    watch::run(xtask, show)
}

fn print_slowest(mut tests: Vec<(u64, String)>) {
    if !tests.is_empty() {
        println!("\nthe slowest tests:");
    }
    tests.sort();
    for (seconds, test) in tests.iter().rev().take(SLOWEST_TESTS_COUNT) {
        println!("{seconds:>6} s  {test}");
    }
}

/// Prints the time of each lane whose steps have all run.
fn print_lane_times(outcomes: &[(&str, Outcome)]) {
    let time_of = |step: &Step| match outcomes.iter().find(|(name, _)| *name == step.name)?.1 {
        Outcome::Passed(took) | Outcome::Failed(took) => Some(took),
        Outcome::Skipped(_) => Some(Duration::ZERO),
    };
    println!();
    for lane in &LANES {
        if let Some(took) = lane.steps.iter().map(time_of).sum::<Option<Duration>>() {
            println!("lane {:<16}{:>7.1} s", lane.name, took.as_secs_f64());
        }
    }
}

/// Steps that run one after the other beside this thread. Their output is kept until it is asked for.
struct Background(Receiver<Event>);

enum Event {
    Line(String),
    End(Outcome),
}

impl Background {
    fn start(metadata: &Metadata, steps: Vec<&'static Step>) -> Background {
        let (events, received) = sync_channel(KEPT_LINES_MAX);
        let metadata = metadata.clone();
        thread::spawn(move || {
            let send = |event| events.send(event).expect("every step is shown before the receiver goes");
            for step in steps {
                let keep = |line: &str| send(Event::Line(line.to_owned()));
                send(Event::End(watch_step(&metadata, step, Priority::Lowest, keep)));
            }
        });
        Background(received)
    }

    /// Shows the output of the next step until it ends. The outcome has the time that it took in the background.
    fn show_next(&self, mut show: impl FnMut(&str)) -> Outcome {
        loop {
            match self.0.recv().expect("each step ends with an outcome") {
                Event::Line(line) => show(&line),
                Event::End(outcome) => return outcome,
            }
        }
    }
}
