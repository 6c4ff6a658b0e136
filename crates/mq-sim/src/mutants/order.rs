//! Chooses the runs that hunt a planted bug, and their order.
//!
//! Most runs lack the feature or the fault that a given bug needs. A seed's configuration shows that without running
//! it, so the promising seeds go first. No seed is left out: a wrong or missing hint only makes the hunt slower.

use crate::archive::ArchiveOptions;
use crate::clients::Route;
use crate::fault_kind::FaultKind;
use crate::feature::Feature;
use crate::job::{Habit, JobOptions};
use crate::lasting_fault::LastingFault;
use crate::run_config::{Contest, RunConfig, Scenario};
use crate::sleep::{self, Lulls};
use crate::time::ClockJumps;
use mq_types::Levels;
use std::ops::Range;

/// How many seeds are sorted at a time. A range of seeds may have no end.
const SORTED_SEEDS_COUNT: u64 = 1_000;

/// Something in a run's configuration that helps to find a bug.
#[derive(Clone, Copy)]
enum Hint {
    Feature(Feature),
    Fault(FaultKind),
    Jobs(fn(&JobOptions) -> bool),
    Archive(fn(&ArchiveOptions) -> bool),
    Lasting(fn(&LastingFault) -> bool),
    Run(fn(&RunConfig) -> bool),
}

/// The bugs that let a wrong clock delete records. Retention by size would excuse that.
const TRIMS_TOO_EARLY: &[&str] = &["clock_set_back", "every_time_is", "wrong_clock", "believes_the_clock"];

/// The bugs that need a damaged journal. Only a settled cluster with all its brokers gets one.
const OF_JOURNAL_DAMAGE: &[&str] = &["by_truncation", "despite_receipt", "journal_users", "damaged_tail"];

/// The files with the rules of named jobs.
const OF_JOBS: &[&str] = &["/state/jobs", "/leader/naming", "/leader/job_"];

/// Each hint is for the bugs whose name or file contains one of its texts.
const HINTS: &[(Hint, &[&str])] = &[
    (Hint::Feature(Feature::Groups), &["mq-groups/", "/coordinator_driver"]),
    (Hint::Feature(Feature::Compaction), &["standby_misses"]),
    (Hint::Feature(Feature::Queues), &["standby_seals"]),
    (Hint::Feature(Feature::Decisions), &["/self_assigned", "/membership/leases"]),
    (Hint::Feature(Feature::ClassicGroup), &["/classic"]),
    (Hint::Feature(Feature::MigratingGroup), &["/migration", "/mixed"]),
    (
        Hint::Feature(Feature::Transactions),
        &["transactions", "marker", "abort", "/staging", "/backup_point", "last_stable", "lapsed_hold"],
    ),
    (Hint::Feature(Feature::KeyedCalls), &["/keys", "/attempt"]),
    (
        Hint::Run(has_partition_keys),
        &["/partition/keys", "/keys/placing", "closed_table", "/keys/members", "shared_call"],
    ),
    (Hint::Run(|run| !has_partition_keys(run)), &["/attempt", "packed_keys", "refusal_speaks", "repeat_"]),
    (Hint::Feature(Feature::Queues), &["/client/holder", "queues_noted", "trim_above"]),
    (Hint::Feature(Feature::Publishers), &["/publisher", "/dead_letters", "/client/tenure"]),
    (Hint::Feature(Feature::Moves), &["/client/tenure"]),
    (Hint::Feature(Feature::Compaction), &["compact", "tombstone", "records_removed"]),
    (
        Hint::Feature(Feature::Tiers),
        &["eviction", "without_objects", "incomplete_list", "objects_hide", "block_not"],
    ),
    (
        Hint::Feature(Feature::Moves),
        &["voter", "_members", "members_change", "membership_applied", "broker_removed"],
    ),
    (Hint::Fault(FaultKind::ClockJump), &["clock", "plausible"]),
    (Hint::Fault(FaultKind::DiskLost), &["after_a_wipe", "votes_before_accepted"]),
    (Hint::Fault(FaultKind::DiskFull), &["full_disk", "without_space"]),
    (Hint::Fault(FaultKind::DiskError), &["after_an_error", "trusts_page_cache"]),
    (Hint::Fault(FaultKind::PowerCut), &["sync", "/journal/"]),
    (Hint::Fault(FaultKind::PowerCutOfAll), &["sync_on_open", "mark_committed"]),
    (Hint::Fault(FaultKind::DiskSlow), &["mark_committed", "before_serving"]),
    (Hint::Fault(FaultKind::StopAtOperation), &["torn_block", "sync_on_open"]),
    (Hint::Fault(FaultKind::DiskHung), &["before_checkpoint"]),
    (Hint::Fault(FaultKind::DeposeQueueLeader), &["deposed_leader_delivers", "mark_committed"]),
    (Hint::Fault(FaultKind::StopAtRecord), &["state_record", "stored_too_early"]),
    (Hint::Fault(FaultKind::PauseAtEffect), &["reply_before_publish"]),
    (Hint::Fault(FaultKind::FreezeOfAll), &["pause_counts"]),
    (Hint::Fault(FaultKind::Isolate), &["by_lease"]),
    (Hint::Fault(FaultKind::LowMemory), &["/memory"]),
    (Hint::Fault(FaultKind::FalseAlarm), &["by_lease"]),
    (Hint::Fault(FaultKind::DeposeCoordinator), &["/coordinator_driver"]),
    (
        Hint::Jobs(|jobs| jobs.habit == Some(Habit::GiveBack)),
        &["own_return", "returned_record", "without_a_delivery", "last_holder"],
    ),
    (
        Hint::Jobs(|jobs| jobs.habit == Some(Habit::PutOff)),
        &["mq-queues/src/scan.rs", "before_its_copy", "postponement"],
    ),
    (Hint::Jobs(|jobs| jobs.habit == Some(Habit::RejectBackwards)), &["/death_times"]),
    (Hint::Jobs(|jobs| jobs.habit == Some(Habit::Finish)), &["/leader/consumers", "reported_discards"]),
    (
        Hint::Jobs(|jobs| jobs.habit == Some(Habit::Crash)),
        &["shared_failure", "isolation_", "further_attempts"],
    ),
    (Hint::Jobs(|jobs| jobs.queues[1].attempts_max == 3), &["further_attempts", "early_attempt"]),
    (Hint::Jobs(|jobs| jobs.queues[1].attempts_max == 1), &["isolation_", "uses_last_attempt"]),
    (
        Hint::Jobs(|jobs| jobs.has_sessions),
        &["outlives_session", "unnamed_locks", "ends_with_stream", "released_lock", "loss_reported"],
    ),
    (Hint::Jobs(|jobs| jobs.ttl_from.is_some()), &["new_ttl"]),
    (Hint::Jobs(|jobs| jobs.bound_ahead_count < 3), &["mark_committed"]),
    (Hint::Jobs(|jobs| jobs.has_purges), &["purge_takes_later"]),
    (Hint::Run(RunConfig::has_short_retention), &["retention_ignores_queues"]),
    (Hint::Run(RunConfig::has_flow_control), &["flow_"]),
    (Hint::Run(|run| run.transfers && !run.has_wrong_clocks()), &["flow_lender", "flow_key_rests"]),
    (Hint::Run(RunConfig::has_group_on_jobs), &["cleanup_ignores_groups"]),
    (Hint::Fault(FaultKind::ClockJump), &["/schedules/timing"]),
    (Hint::Fault(FaultKind::DiskHung), &["tick_in_flight"]),
    (Hint::Fault(FaultKind::StopAtOperation), &["without_its_batch"]),
    // A replica with half of a tick is elected mostly if it is the only one.
    (Hint::Run(|run| run.moves && run.copies_min == 1), &["without_its_batch"]),
    (Hint::Jobs(|jobs| jobs.has_ranked_workers), &["priority_only"]),
    (Hint::Jobs(|jobs| jobs.has_greedy_workers), &["credit_makes", "credit_forgotten", "priority_only"]),
    (Hint::Jobs(|jobs| jobs.queues[1].refuses_overflow), &["/leader/limits", "leader_refuses"]),
    (Hint::Jobs(|jobs| jobs.queues[1].ready_bytes_max.is_some()), &["room_in_bytes"]),
    (Hint::Jobs(|jobs| !jobs.queues[1].keeps_dead_letters), &["/queues/discards"]),
    (
        Hint::Run(|run| run.contest == Some(Contest::Rivals)),
        &["last_commit_wins", "ranks_lost", "outlives_a_seek"],
    ),
    (Hint::Run(|run| run.contest == Some(Contest::Crowd)), &["ticket_not"]),
    (Hint::Run(|run| run.contest == Some(Contest::Streams)), &["abandoned_stream"]),
    (Hint::Run(|run| run.publishers == Some(Route::AtLeastOnce)), &["partly_passed"]),
    (Hint::Run(|run| run.publishers == Some(Route::Fanout)), &["in_doubt_discarded"]),
    (Hint::Archive(|archive| archive.has_clone), &["foreign_claim"]),
    (Hint::Archive(|archive| archive.store_fails_one_in < 60), &["block_not", "not_read_back"]),
    (Hint::Archive(|archive| archive.call_us_max > 500_000), &["lapsed_hold", "commits_are_held"]),
    (Hint::Lasting(|fault| matches!(fault, LastingFault::Flapping(_))), &["flapping"]),
    (Hint::Lasting(|fault| matches!(fault, LastingFault::BrokenLink(..))), &["broken_link"]),
    (Hint::Lasting(|fault| matches!(fault, LastingFault::SlowDisk(_))), &["slow_disk", "unfit"]),
    (Hint::Lasting(|fault| matches!(fault, LastingFault::HungDisk(_))), &["hung_disk"]),
    (Hint::Lasting(|fault| matches!(fault, LastingFault::CutOffTogether(..))), &["cut_off_together"]),
    (Hint::Lasting(|fault| matches!(fault, LastingFault::AllDisksHang)), &["all_hang"]),
    (Hint::Run(sleep::has_failover), &["/replica/sleep"]),
    (
        Hint::Run(|run| run.level == Levels::SUPPORTED.newest),
        &["/journal/", "before_checkpoint", "damaged_tail"],
    ),
    (Hint::Run(|run| !Lulls::draw(run).is_empty()), &["before_checkpoint"]),
    (Hint::Run(|run| run.scrub.is_some_and(|scrub| scrub.interval_ms < 4_000)), &["before_checkpoint"]),
    (Hint::Run(|run| run.clock_jumps == ClockJumps::NearSkew), &["implausible_time"]),
    (Hint::Run(|run| run.clock_jumps == ClockJumps::BeyondRetention), TRIMS_TOO_EARLY),
    (Hint::Run(|run| run.retention_bytes.is_none() && run.compaction.is_none()), TRIMS_TOO_EARLY),
    (Hint::Run(|run| !run.reports_clock_skew), &["clock", "plausible"]),
    (Hint::Run(|run| !run.heals()), &["incomplete_list"]),
    (Hint::Run(|run| run.compaction.is_none()), &["key_freed"]),
    // On a slow disk, more logs share a round, and so use the journal.
    (Hint::Run(|run| run.disk.round_us_max > 5_000), &["/journal/", "before_checkpoint"]),
    (Hint::Run(|run| !run.moves), OF_JOURNAL_DAMAGE),
    (Hint::Run(|run| run.damages_only_journals), OF_JOURNAL_DAMAGE),
    (
        Hint::Run(|run| run.faults.len() < 10),
        &["lapsed_hold", "filter_judges", "is_wished", "draft_outlives", "outlives_session"],
    ),
    (Hint::Run(|run| !run.trims), TRIMS_TOO_EARLY),
    (Hint::Run(|run| !run.trims), &["implausible_time"]),
    (Hint::Run(|run| run.trims), &["install_snapshot", "replicas_trim"]),
    (Hint::Run(|run| run.damages_all_replicas), &["incomplete_state"]),
    (Hint::Run(|run| run.network.large_loss_ppm > 0), &["lost_install_snapshot"]),
    (
        Hint::Run(|run| !run.has_wrong_clocks()),
        &[
            "recall",
            "reschedule",
            "scheduled",
            "delay_ignored",
            "postponement",
            "filter_judges",
            "is_wished",
            "mq-queues/src/scan.rs",
        ],
    ),
    (Hint::Run(RunConfig::are_clocks_believed), &["/collector", "floor_ignores", "tombstone"]),
];

fn has_partition_keys(run: &RunConfig) -> bool {
    run.level >= mq_model::keys::PARTITION_KEYS.level && run.partition_keys_from_us.is_some()
}

impl Hint {
    fn fits(self, config: &RunConfig) -> bool {
        match self {
            Hint::Feature(feature) => config.has(feature),
            Hint::Fault(kind) => config.faults.contains_key(&kind),
            Hint::Jobs(fits) => config.jobs.as_ref().is_some_and(fits),
            Hint::Archive(fits) => config.archive.as_ref().is_some_and(fits),
            Hint::Lasting(fits) => config.lasting_faults.iter().flatten().any(fits),
            Hint::Run(fits) => fits(config),
        }
    }
}

/// The scenario that meets a bug most often. In `swarm`, few runs have queues with key order, or restart a replica
/// before it has healed.
pub(super) fn scenario_for(bug: &str, planted_in: &[String]) -> Scenario {
    let is_in = |part: &str| planted_in.iter().any(|file| file.contains(part));
    let of_corruption = ["healing", "damage", "incomplete_state", "corrupt", "lost_state"];
    let of_decisions = ["flow", "filter", "recall", "recalls", "half", "scheduled", "access"];
    let is_of_queues = is_in("/queues/")
        || is_in("/queue_driver")
        || is_in("/partition/cleanup")
        || is_in("mq-queues/") && !is_in("/client/");

    if bug.contains("standby") {
        Scenario::Standby
    } else if is_in("/schedules/") || is_in("/partition/ticks") {
        Scenario::Schedules
    } else if bug.ends_with("without_jobs")
        || bug.starts_with("reschedule")
        || OF_JOBS.iter().any(|it| is_in(it))
    {
        Scenario::Jobs
    } else if is_in("archive/")
        || is_in("/backups")
        || bug.starts_with("eviction")
        || bug.ends_with("objects")
    {
        Scenario::Archive
    } else if is_in("mq-peer/src/condition") || bug.starts_with("unfit") {
        Scenario::Liveness
    } else if of_corruption.iter().any(|word| bug.contains(word)) {
        Scenario::Corruption
    } else if bug.split('_').any(|word| of_decisions.contains(&word)) {
        Scenario::Decisions
    } else if is_of_queues || is_in("/client/consumer") {
        Scenario::Queues
    } else if bug.starts_with("torn_block") {
        Scenario::Process
    } else if bug.ends_with("before_checkpoint") || bug.ends_with("trusts_page_cache") {
        Scenario::Disk
    } else {
        Scenario::Swarm
    }
}

/// All seeds of a range, those first that fit most of the bug's hints.
pub(super) fn seeds_for(
    bug: &str,
    planted_in: &[String],
    scenario: Scenario,
    seeds: Range<u64>,
) -> impl Iterator<Item = u64> {
    let name_and_files = format!("{bug} {}", planted_in.join(" "));
    let of_bug = HINTS.iter().filter(|(_, texts)| texts.iter().any(|text| name_and_files.contains(text)));
    let hints = Vec::from_iter(of_bug.map(|(hint, _)| *hint));

    let rank = move |seed: &u64| {
        let config = RunConfig::draw(*seed, scenario);
        let missed_count = hints.iter().filter(|hint| !hint.fits(&config)).count();
        // The bugs of these two features have their own scenarios. For other bugs, they only make a run longer.
        let is_long = config.has(Feature::Backups) || config.has(Feature::Decisions);
        // Most bugs are in code that an older level does not run.
        let is_old = config.level < Levels::SUPPORTED.newest;
        // Most bugs of healing need flipped bits.
        (missed_count, config.damages_only_journals, is_old, is_long)
    };

    let end = seeds.end;
    seeds.step_by(SORTED_SEEDS_COUNT as usize).flat_map(move |first| {
        let mut sorted = Vec::from_iter(first..end.min(first.saturating_add(SORTED_SEEDS_COUNT)));
        sorted.sort_by_cached_key(&rank);
        sorted
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutants::planted;

    #[test]
    fn every_hint_names_a_bug_or_a_file_that_has_one() {
        let bugs = Vec::from_iter(planted().iter().map(|(bug, files)| format!("{bug} {}", files.join(" "))));

        let texts = HINTS.iter().flat_map(|(_, texts)| *texts);
        let unused = Vec::from_iter(texts.filter(|text| !bugs.iter().any(|bug| bug.contains(*text))));
        assert!(unused.is_empty(), "a bug or a file was renamed: {unused:?}");
    }
}
