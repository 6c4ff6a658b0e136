//! What the hunt for planted bugs counts as a find. Each test scripts which runs fail.

use mq_sim::Scenario;
use mq_sim::mutants::{Hunt, Row, Table, hunt_with};
use mq_sim::runner::{Failure, Plan};
use parking_lot::Mutex;
use std::ops::Range;

/// A bug that is hunted in `swarm`, and two that are hunted in `queues`.
const BUGS: [&str; 3] = ["no_sync", "attempts_reset", "mark_ignored"];

#[derive(Clone, Copy)]
struct Run {
    scenario: Scenario,
    seed: u64,
    bug: Option<&'static str>,
}

/// Returns the table, and all runs that the hunt has asked for.
fn hunt(seeds: Range<u64>, fails: fn(Run) -> bool) -> (Table, Vec<Run>) {
    let runs = Mutex::new(Vec::new());
    let run_seed = |plan: &Plan, seed, bug| {
        let run = Run { scenario: plan.scenario, seed, bug };
        runs.lock().push(run);

        let what = format!("C1: with {bug:?}");
        fails(run).then_some(Failure { seed, what, options: String::new(), replay: String::new() })
    };

    let table = hunt_with(&Plan { jobs: 2, ..Plan::new(seeds) }, &BUGS.map(str::to_owned), &run_seed);
    (table, runs.into_inner())
}

/// Rows are sorted by file, so their order changes when a bug's code moves.
fn row<'a>(table: &'a Table, bug: &str) -> &'a Row {
    table.rows.iter().find(|row| row.bug == bug).expect("each bug has a row")
}

#[test]
fn a_run_that_fails_without_its_bug_is_a_violation_and_no_find() {
    let (table, _) =
        hunt(0..10, |run| run.seed == 3 && (run.bug.is_some() || run.scenario == Scenario::Queues));

    let hunts = BUGS.map(|bug| row(&table, bug).hunt);
    assert_eq!(hunts, [Hunt::Found, Hunt::Violation, Hunt::Violation]);
    assert_eq!(row(&table, "attempts_reset").account.as_deref(), Some("C1: with None"));
    assert_eq!(table.violations, 1);
    assert!(table.text().contains("VIOLATION without the bug"));
    assert!(!table.is_good());
}

#[test]
fn each_run_that_finds_bugs_is_repeated_once_without_them() {
    let (table, runs) = hunt(0..u64::MAX, |run| run.seed == 3 && run.bug.is_some());
    assert!(table.is_good(), "{}", table.text());

    let controls = runs.iter().filter(|run| run.bug.is_none());
    let mut controls = Vec::from_iter(controls.map(|run| (run.scenario, run.seed)));
    controls.sort();
    assert_eq!(controls, [(Scenario::Swarm, 3), (Scenario::Queues, 3)]);

    let replay = "--mutants --mutant attempts_reset --seeds 3..4 --scenario queues";
    assert_eq!(row(&table, "attempts_reset").replay.as_deref(), Some(replay));
}

#[test]
fn a_bug_is_given_up_only_after_every_seed() {
    let (table, runs) = hunt(5..1_200, |_| false);
    assert!(!table.is_good());

    for bug in BUGS {
        let mut seeds = Vec::from_iter(runs.iter().filter(|run| run.bug == Some(bug)).map(|run| run.seed));
        seeds.sort_unstable();
        assert_eq!(seeds, Vec::from_iter(5..1_200));
    }
}
