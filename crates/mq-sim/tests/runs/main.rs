//! The simulator itself: equal seeds give equal runs, a cluster without faults works, and a few seeds with all kinds of
//! faults find no violation.

mod features;
mod hunt;

use clap::ValueEnum;
use mq_sim::runner::{Plan, Report, run as run_plan};
use mq_sim::{FaultKind, RunConfig, Scenario, TranscriptDetail, markers, run};

fn plan(seeds: std::ops::Range<u64>, scenario: Scenario) -> Plan {
    Plan { scenario, ..Plan::new(seeds) }
}

fn check(report: &Report, seeds: u64) {
    if let Some(failure) = report.failures.first() {
        panic!(
            "seed {}: {} (cargo run --profile search -p mq-sim -- {})",
            failure.seed, failure.what, failure.replay
        );
    }
    assert_eq!(report.stats.seeds, seeds);
}

#[test]
fn the_same_seed_twice_is_the_same_run() {
    let config = RunConfig::draw(7, Scenario::Swarm);
    let (first, second) =
        (run(&config, TranscriptDetail::StepHashes), run(&config, TranscriptDetail::StepHashes));
    assert_eq!(first.violation, None);
    assert_eq!(first.transcript.first_difference(&second.transcript), None);
    assert_eq!(first.transcript.hash(), second.transcript.hash());
    assert!(first.transcript.steps() > 10_000, "{} steps", first.transcript.steps());
}

#[test]
fn different_seeds_are_different_runs() {
    let hash =
        |seed| run(&RunConfig::draw(seed, Scenario::Calm), TranscriptDetail::HashOnly).transcript.hash();
    assert_ne!(hash(1), hash(2));
}

#[test]
fn a_cluster_without_faults_acknowledges_and_reads_everything() {
    let outcome = run(&RunConfig::draw(3, Scenario::Calm), TranscriptDetail::HashOnly);
    assert_eq!(outcome.violation, None);
    let stats = &outcome.stats;
    assert_eq!(stats.faults_count(), 0);
    assert!(stats.acknowledged as f64 > 50.0 * stats.simulated_s(), "{stats:?}");
    assert!(stats.records_read > stats.acknowledged, "{stats:?}");
}

#[test]
fn a_few_seeds_with_all_kinds_of_faults_find_no_violation() {
    let report = run_plan(&plan(0..4, Scenario::Swarm));
    check(&report, 4);
    let stats = &report.stats;
    assert!(stats.faults.len() > 10, "{stats:?}");
    assert!(stats.acknowledged as f64 > 20.0 * stats.simulated_s(), "{stats:?}");
}

#[test]
fn replicas_heal_while_bits_keep_flipping() {
    let report = run_plan(&plan(0..4, Scenario::Corruption));
    check(&report, 4);
    for marker in ["bits flipped in all replicas of a quorum", "a damaged replica became sound again"] {
        assert!(report.markers[markers::index_of(marker)] > 0, "never: {marker}");
    }
}

#[test]
fn backups_are_taken_and_restored_while_the_store_fails() {
    let report = run_plan(&Plan { twice: true, ..plan(0..4, Scenario::Archive) });
    check(&report, 4);
    for marker in ["archive: a restored topic was judged", "archive: a fetch read from the store"] {
        assert!(report.markers[markers::index_of(marker)] > 0, "never: {marker}");
    }
}

#[test]
fn schedules_fire_each_tick_once_during_faults() {
    let report = run_plan(&plan(0..8, Scenario::Schedules));
    check(&report, 8);
    for marker in markers::ALL.into_iter().filter(|name| name.starts_with("schedules:")) {
        assert!(report.markers[markers::index_of(marker)] > 0, "never: {marker}");
    }
}

#[test]
fn named_jobs_keep_their_names_and_outcomes_during_faults() {
    let report = run_plan(&plan(0..2, Scenario::Jobs));
    check(&report, 2);
    for marker in ["jobs: a running job was to be replaced", "jobs: a rescheduled job was delivered"] {
        assert!(report.markers[markers::index_of(marker)] > 0, "never: {marker}");
    }
}

#[test]
fn the_level_is_raised_during_faults() {
    let report = run_plan(&plan(0..2, Scenario::Upgrades));
    check(&report, 2);
    assert!(report.markers[markers::index_of("the level was raised while faults were on")] > 0);
}

#[test]
fn each_scenario_has_only_its_own_kinds_of_faults() {
    for (scenario, kinds) in [
        (Scenario::Network, FaultKind::CutPair..=FaultKind::Lossy),
        (Scenario::Disk, FaultKind::DiskError..=FaultKind::DiskLost),
        (Scenario::Process, FaultKind::Crash..=FaultKind::Pause),
        (Scenario::Time, FaultKind::ClockJump..=FaultKind::ClockDrift),
    ] {
        let report = run_plan(&plan(40..41, scenario));
        check(&report, 1);
        let faults = report.stats.faults;
        assert!(
            !faults.is_empty() && faults.keys().all(|kind| kinds.contains(kind)),
            "{scenario:?}: {faults:?}"
        );
    }
}

#[test]
fn scenarios_keep_their_names_on_the_command_line() {
    let values = Scenario::value_variants().iter().filter_map(ValueEnum::to_possible_value);
    let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
    assert_eq!(
        names,
        [
            "swarm",
            "calm",
            "network",
            "disk",
            "process",
            "time",
            "queues",
            "corruption",
            "decisions",
            "archive",
            "liveness",
            "upgrades",
            "standby",
            "schedules",
            "jobs"
        ]
    );
}
