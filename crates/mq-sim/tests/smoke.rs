//! A few seeds that are short enough for an unoptimised build, with a planted bug as the control.
//!
//! `PLANTED_BUG` switches a bug on for a whole process, so each run has a process of its own.

use mq_sim::{Feature, RunConfig, Scenario};
use serde_json::Value;
use std::process::Command;

/// Runs one seed of `swarm`. Returns its violation, if it has one.
fn violation(seed: u64, bug: Option<&str>) -> Option<String> {
    let mut simulator = Command::new(env!("CARGO_BIN_EXE_mq-sim"));
    simulator.args(["--seeds", &format!("{seed}..{}", seed + 1), "--jobs", "1", "--output", "json"]);
    simulator.env("PLANTED_BUG", bug.unwrap_or_default());
    let output = simulator.output().expect("the simulator starts");

    let summary: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no summary: {output:?}"));
    let found = &summary["violations"][0];
    assert_eq!(output.status.success(), found.is_null(), "{summary}");

    Some(format!("{}\nreplay: {}", found["what"].as_str()?, found["replay"]))
}

/// The seed of a short run of `swarm` whose configuration is as wanted.
fn short_seed(is_wanted: impl Fn(&RunConfig) -> bool) -> u64 {
    let configs = (0..2_000).map(|seed| RunConfig::draw(seed, Scenario::Swarm));
    let shortest = configs.filter(is_wanted).min_by_key(|config| config.safety_us);
    shortest.expect("swarm draws such a run").seed
}

fn short_seed_with(features: &[Feature]) -> u64 {
    short_seed(|config| features.iter().all(|feature| config.has(*feature)))
}

#[test]
fn a_run_with_tiers_filters_and_transactions_has_no_violation() {
    let seed = short_seed_with(&[Feature::Tiers, Feature::Decisions, Feature::Transactions]);
    assert_eq!(violation(seed, None), None);
}

#[test]
fn a_run_with_queues_and_flipped_bits_has_no_violation() {
    let seed = short_seed_with(&[Feature::Queues, Feature::Healing]);
    assert_eq!(violation(seed, None), None);
}

/// An optimised build has no planted bugs.
#[cfg(debug_assertions)]
#[test]
fn the_checker_finds_a_planted_bug_in_a_run_that_passes_without_it() {
    let seed = short_seed(|config| Feature::ALL.iter().all(|feature| !config.has(*feature)));
    assert_eq!(violation(seed, None), None);

    let found = violation(seed, Some("sends_before_persist")).expect("the bug is found");
    assert!(found.starts_with('C'), "a rule of the checker must find the bug, not an assert: {found}");
}
