//! The findings about a damaged or lost replica of this broker.

use super::{Finding, Severity, WITHOUT_CONTROLLER, WITHOUT_COORDINATOR};
use crate::broker::Inner;
use crate::corrupt_ranges::{CorruptionReport, HealingObstacle};
use mq_engine::PartitionView;
use mq_engine::controller::{Assignment, ReportedHealth};
use mq_log::CorruptRange;
use mq_types::healing::Hole;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{BrokerId, FindingCode, Level, QuorumId};
use std::path::Path;

/// Corrupt ranges of one log that a message names.
const RANGES_NAMED_MAX: usize = 3;

/// A finding if this broker's replica of a quorum is damaged or lost.
pub(super) fn check_replica(
    inner: &Inner,
    quorum: QuorumId,
    assignment: &Assignment,
    subject: impl FnOnce() -> String,
) -> Option<Finding> {
    let view = inner.views.view(quorum)?;
    match view.health {
        ReplicaHealth::Damaged => Some(damaged_finding(inner, quorum, assignment, &view, &subject())),
        ReplicaHealth::Lost(reason) => {
            let (severity, message) = lost_message(inner, quorum, assignment, &view, reason);
            Some(Finding::new(severity, FindingCode::LostReplica, subject(), message))
        }
        ReplicaHealth::Sound | ReplicaHealth::Deleted => None,
    }
}

/// The commands that give a broker a new replica of a partition, which is filled from the leader.
fn refill_advice(partition: &str, assignment: &Assignment, broker: BrokerId) -> String {
    let all = assignment.brokers();
    let others = Vec::from_iter(all.iter().copied().filter(|other| *other != broker));
    let [others, all] =
        [others, all].map(|brokers| Vec::from_iter(brokers.iter().map(ToString::to_string)).join(","));
    format!(
        "run `mqctl partition move {partition} --to {others} --yes` and then \
         `mqctl partition move {partition} --to {all}`"
    )
}

fn damaged_finding(
    inner: &Inner,
    quorum: QuorumId,
    assignment: &Assignment,
    view: &PartitionView,
    subject: &str,
) -> Finding {
    let (broker, data_dir) = (inner.meta.broker_id, inner.corrupt_ranges.data_dir());
    let report = inner.corrupt_ranges.report(quorum, view.log_start);
    let verify = format!(
        "When the broker is stopped, `mqctl log verify {}` shows everything that is bad",
        data_dir.display()
    );
    let mut others = assignment.replicas.iter().filter(|info| info.replica.broker() != broker);
    let is_alone = others.clone().next().is_none();
    let has_sound_copy =
        others.any(|info| info.health == ReportedHealth::Sound && info.accepted_directory.is_some());
    // The controller and the coordinators heal from their memory, and headers, indexes and snapshots need no peer either.
    let may_hide_records = quorum.is_partition()
        && (report.ranges.is_empty()
            || report.has_more
            || report.ranges.iter().any(CorruptRange::has_records));
    let is_without_peers = is_alone || inner.images.current().level < Level::THIRD;
    let no_copy = report.obstacles.iter().find(|obstacle| matches!(obstacle, HealingObstacle::NoGoodCopy(_)));
    let (severity, advice) = match no_copy.or(report.obstacles.first()) {
        Some(HealingObstacle::NoGoodCopy(Hole { base_offset, end_offset, .. })) => (
            Severity::Error,
            format!(
                "No replica has a good copy of the entry at offset {base_offset}. Readers can seek to offset {end_offset}. \
                 The replica is sound again once its log starts at offset {end_offset} or later. {verify}"
            ),
        ),
        _ if may_hide_records && is_without_peers && !has_sound_copy => (
            Severity::Error,
            format!(
                "No other copy is sound. Reads of corrupt records can fail, and readers can seek past them. {verify}"
            ),
        ),
        _ if may_hide_records && is_without_peers => (
            Severity::Warning,
            format!(
                "It heals by itself from cluster level 3 on. To replace it with a copy of a sound one before that, {}",
                refill_advice(subject, assignment, broker)
            ),
        ),
        Some(HealingObstacle::Failure(error)) => (
            Severity::Warning,
            format!(
                "Healing has failed, and is tried again: {error}. It needs room for a copy of the segment beyond the \
                 disk's reserve"
            ),
        ),
        None => (
            Severity::Warning,
            "It heals by itself, as soon as a broker with a good copy answers. Start any broker that is down, and check \
             the disk"
                .to_owned(),
        ),
    };
    let message = format!("broker {broker}'s copy {}. {advice}", damage_text(&report, data_dir));
    Finding::new(severity, FindingCode::DamagedReplica, subject, message)
}

/// Which ranges of a log are corrupt.
fn damage_text(report: &CorruptionReport, data_dir: &Path) -> String {
    let (dir, ranges) = (data_dir.display(), &report.ranges);
    let named: Vec<String> = ranges.iter().take(RANGES_NAMED_MAX).map(ToString::to_string).collect();
    let what = match (named.is_empty(), ranges.len() - named.len()) {
        (true, _) => "is damaged, as was found earlier".to_owned(),
        (false, 0) => format!("is damaged; in {dir}: {}", named.join("; ")),
        (false, unnamed) => format!("is damaged; in {dir}: {}; and {unnamed} more", named.join("; ")),
    };
    match report.has_more {
        true => format!("{what}, and in places beyond those counted"),
        false => what,
    }
}

fn lost_message(
    inner: &Inner,
    quorum: QuorumId,
    assignment: &Assignment,
    view: &PartitionView,
    reason: LostReason,
) -> (Severity, String) {
    let broker = inner.meta.broker_id;
    let what = match reason {
        LostReason::Diverged => format!(
            "broker {broker}'s copy has other committed entries than the leader's, so its files will be kept in \
             quarantine/"
        ),
        _ => format!("broker {broker}'s copy has lost something that it had promised to keep ({reason:?})"),
    };
    // A lost replica serves only if no other one has a vote.
    if assignment.replicas.len() > 1 && !view.serving {
        let message = format!("{what}: it is replaced by itself once the other replicas have a leader");
        return (Severity::Warning, message);
    }
    let effect = match quorum {
        QuorumId::CONTROLLER => WITHOUT_CONTROLLER.to_owned(),
        _ if quorum.is_coordinator() => WITHOUT_COORDINATOR.to_owned(),
        _ => format!(
            "its records before offset {} can be read, acknowledged records from there on may be gone, and nothing can \
             be written to it",
            view.high_watermark
        ),
    };
    let message = format!(
        "{what}: {effect}. When the broker is stopped, `mqctl log repair {} --dry-run` says what is gone",
        inner.corrupt_ranges.data_dir().display()
    );
    (Severity::Error, message)
}
