//! The summary of many runs, as text or JSON, and the verdict whether they passed.

use crate::markers;
use crate::run_config::Scenario;
use crate::runner::{Failure, Plan, Report, StopReason};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Minimum rates, averaged over all simulated time. Below them the simulated hours do not count, because an idle
/// cluster proves nothing. Typical rates are 50 and 1, and vary by a few per cent over some hundreds of seeds. A rate
/// that is a fifth lower means that the workload has stalled somewhere.
const ACKNOWLEDGED_BATCHES_PER_S_MIN: f64 = 40.0;
const FAULTS_PER_S_MIN: f64 = 0.8;
/// How many failures are shown in full.
const FAILURES_SHOWN_MAX: usize = 5;

/// The summary of a report.
#[derive(Debug, Serialize)]
pub struct Summary {
    /// Whether there was no violation, and the plan was completed.
    pub passed: bool,
    /// What the plan required and the runs did not reach.
    pub missing: Vec<String>,
    /// Why the runs ended.
    pub ended: &'static str,
    /// Seeds that completed or failed.
    pub seeds: u64,
    /// The first seed.
    pub first_seed: u64,
    /// The seeds that failed.
    pub violations: Vec<SeedFailure>,
    /// Simulated hours.
    pub simulated_hours: f64,
    /// The duration in real time, in seconds.
    pub wall_s: f64,
    /// Simulated seconds per second of one core.
    pub simulated_s_per_core_s: f64,
    /// Batches acknowledged by a majority, per simulated second.
    pub acknowledged_per_simulated_s: f64,
    /// Faults per simulated second.
    pub faults_per_simulated_s: f64,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// Messages lost, duplicated or very late, per simulated second.
    pub messages_disturbed_per_simulated_s: f64,
    /// Requests of clients.
    pub operations: u64,
    /// Batches sent, counting every attempt.
    pub batches_sent: u64,
    /// Records that consumers read.
    pub records_read: u64,
    /// Facts that the checker has judged.
    pub facts_checked: u64,
    /// Simulated events.
    pub events: u64,
    /// How often each rare situation occurred.
    pub markers: BTreeMap<&'static str, u64>,
    /// Whether the clusters were busy enough for the hours to count.
    pub is_busy: bool,
    /// A hash over the transcripts of all runs.
    pub hash: String,
}

/// A seed that failed.
#[derive(Debug, Serialize)]
pub struct SeedFailure {
    /// The seed.
    pub seed: u64,
    /// The violation.
    pub what: String,
    /// The command that repeats the run.
    pub replay: String,
    /// The configuration of the run.
    pub options: String,
}

impl Summary {
    /// Summarizes a report. With `all_markers`, every rare situation must have occurred.
    #[must_use]
    pub fn of(plan: &Plan, report: &Report, all_markers: bool) -> Summary {
        let stats = &report.stats;
        let simulated_s = stats.simulated_s().max(1e-9);
        let per_s = |count: u64| count as f64 / simulated_s;
        let disturbed = stats.messages_lost + stats.messages_duplicated + stats.messages_late;
        let mut summary = Summary {
            passed: false,
            missing: Vec::new(),
            ended: ended(report.end),
            seeds: stats.seeds,
            first_seed: plan.seeds.start,
            violations: report.failures.iter().map(SeedFailure::of).collect(),
            simulated_hours: stats.simulated_s() / 3600.0,
            wall_s: report.wall.as_secs_f64(),
            simulated_s_per_core_s: stats.simulated_s() / (report.wall.as_secs_f64() * report.jobs as f64),
            acknowledged_per_simulated_s: per_s(stats.acknowledged),
            faults_per_simulated_s: per_s(stats.faults_count()),
            faults: stats.faults.iter().map(|(kind, count)| (kind.name(), *count)).collect(),
            messages_disturbed_per_simulated_s: per_s(disturbed),
            operations: stats.operations,
            batches_sent: stats.sent,
            records_read: stats.records_read,
            facts_checked: stats.facts,
            events: stats.events,
            markers: markers::ALL
                .into_iter()
                .zip(report.markers.iter().copied())
                .filter(|(name, _)| markers::is_of(name, plan.scenario))
                .collect(),
            is_busy: per_s(stats.acknowledged) >= ACKNOWLEDGED_BATCHES_PER_S_MIN
                && per_s(stats.faults_count()) >= FAULTS_PER_S_MIN,
            hash: format!("{:016x}", report.hash),
        };
        summary.missing = summary.missing(plan, report.end, all_markers);
        summary.passed = summary.missing.is_empty() && summary.violations.is_empty();
        summary
    }

    /// The requirements of the plan that were not reached.
    fn missing(&self, plan: &Plan, end: StopReason, all_markers: bool) -> Vec<String> {
        let mut missing = Vec::new();
        let (reached, ended) = (self.simulated_hours, self.ended);
        match plan.hours {
            Some(goal) if reached < goal => {
                missing.push(format!("{reached:.2} of the {goal} simulated hours were reached: {ended}"));
            }
            None if end == StopReason::Interrupt => {
                missing.push(format!("interrupted after {} seeds", self.seeds));
            }
            _ => {}
        }
        if self.seeds == 0 && self.violations.is_empty() {
            missing.push(format!("no seed was run: {ended}"));
        }
        // The rates hold for long runs with all kinds of faults. An interrupted run may have been idle by chance.
        let must_count = plan.hours.is_some_and(|goal| reached >= goal) && plan.scenario == Scenario::Swarm;
        if must_count && !self.is_busy {
            missing.push(self.idleness());
        }
        if all_markers {
            let missed = self.markers_never_hit();
            missing.extend(missed.map(|name| format!("this rare situation never occurred: {name}")));
        }
        missing
    }

    fn idleness(&self) -> String {
        format!(
            "these hours do not count: {:.1} acknowledged batches and {:.2} faults per simulated second; at least \
             {ACKNOWLEDGED_BATCHES_PER_S_MIN} and {FAULTS_PER_S_MIN} are needed",
            self.acknowledged_per_simulated_s, self.faults_per_simulated_s
        )
    }

    fn markers_never_hit(&self) -> impl Iterator<Item = &'static str> {
        self.markers.iter().filter(|(_, hits)| **hits == 0).map(|(name, _)| *name)
    }

    /// The summary as text.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = self.violations_text();
        let mut line = |name: &str, value: String| {
            let _ = writeln!(text, "{name:<34} {value}");
        };
        let seeds =
            format!("{}, from {} on, in {:.0} s: {}", self.seeds, self.first_seed, self.wall_s, self.ended);
        line("seeds", seeds);
        line("violations", self.violations.len().to_string());
        line("simulated hours", format!("{:.2}", self.simulated_hours));
        line("simulated seconds per core second", format!("{:.0}", self.simulated_s_per_core_s));
        line("acknowledged batches per second", format!("{:.1}", self.acknowledged_per_simulated_s));
        line("faults per second", format!("{:.2}", self.faults_per_simulated_s));
        line("messages disturbed per second", format!("{:.1}", self.messages_disturbed_per_simulated_s));
        line("operations of clients", self.operations.to_string());
        line("batches sent", self.batches_sent.to_string());
        line("records read", self.records_read.to_string());
        line("facts checked", self.facts_checked.to_string());
        line("events", self.events.to_string());
        line("hash of all transcripts", self.hash.clone());
        line("faults", self.faults.values().sum::<u64>().to_string());
        for (kind, count) in &self.faults {
            let per_hour = *count as f64 / self.simulated_hours;
            line(&format!("  {kind}"), format!("{count}, {per_hour:.0} per hour"));
        }
        let hit = self.markers.values().filter(|hits| **hits > 0).count();
        line("rare situations", format!("{hit} of {}", self.markers.len()));
        for name in self.markers_never_hit() {
            line("  never", name.to_owned());
        }
        for what in &self.missing {
            let _ = writeln!(text, "FAILED: {what}");
        }
        if !self.is_busy && self.missing.is_empty() {
            let _ = writeln!(text, "{}", self.idleness());
        }
        text
    }

    fn violations_text(&self) -> String {
        let mut text = String::new();
        for failure in self.violations.iter().take(FAILURES_SHOWN_MAX) {
            let SeedFailure { seed, what, replay, options } = failure;
            let _ = writeln!(
                text,
                "VIOLATION in seed {seed}: {what}\n  options: {options}\n  replay:  {replay}\n"
            );
        }
        let others = self.violations.iter().skip(FAILURES_SHOWN_MAX).map(|failure| failure.seed.to_string());
        let others: Vec<String> = others.collect();
        if !others.is_empty() {
            let _ = writeln!(text, "VIOLATIONS in {} more seeds: {}\n", others.len(), others.join(", "));
        }
        text
    }
}

fn ended(end: StopReason) -> &'static str {
    match end {
        StopReason::Seeds => "all seeds were run",
        StopReason::Hours => "the simulated hours were reached",
        StopReason::Time => "the time limit was reached",
        StopReason::Interrupt => "it was interrupted",
        StopReason::Failures => "too many seeds failed",
    }
}

impl SeedFailure {
    fn of(failure: &Failure) -> SeedFailure {
        let replay = format!("cargo run --profile search -p mq-sim -- {}", failure.replay);
        let Failure { seed, what, options, .. } = failure.clone();
        SeedFailure { seed, what, replay, options }
    }
}
