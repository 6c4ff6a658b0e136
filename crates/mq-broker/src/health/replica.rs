//! The findings about a damaged or lost replica of this broker.

use super::{Finding, Severity, WITHOUT_CONTROLLER, WITHOUT_COORDINATOR};
use crate::broker::Inner;
use crate::corrupt_ranges::CorruptionReport;
use mq_engine::PartitionView;
use mq_engine::controller::{Assignment, ReportedHealth};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{BrokerId, FindingCode, QuorumId};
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
    let are_all_deleted = report.as_ref().is_some_and(|report| report.ranges.is_empty() && !report.has_more);
    let mut others = assignment.replicas.iter().filter(|info| info.replica.broker() != broker);
    let has_sound_copy =
        others.any(|info| info.health == ReportedHealth::Sound && info.accepted_directory.is_some());
    let advice = match (has_sound_copy, quorum) {
        (true, QuorumId::CONTROLLER) => format!(
            "Other brokers have the metadata. To replace this copy, check with `mqctl partition list` that each \
             partition of broker {broker} is in sync on other brokers too; then stop it, move its data directory away, \
             and start it"
        ),
        (true, _) => {
            format!(
                "To replace it with a copy of a sound one, {}",
                refill_advice(subject, assignment, broker)
            )
        }
        (false, _) => format!(
            "No other copy is sound. Reads of the corrupt records can fail, and readers can seek past them. When the broker \
             is stopped, `mqctl log verify {}` shows everything that is bad",
            data_dir.display()
        ),
    };
    let damage = match are_all_deleted {
        true => "was damaged, in records that are deleted by now".to_owned(),
        false => damage_text(report.as_ref(), data_dir),
    };
    let severity = if has_sound_copy || are_all_deleted { Severity::Warning } else { Severity::Error };
    let message = format!("broker {broker}'s copy {damage}. {advice}");
    Finding::new(severity, FindingCode::DamagedReplica, subject, message)
}

/// Which ranges of a log are corrupt.
fn damage_text(report: Option<&CorruptionReport>, data_dir: &Path) -> String {
    let (dir, ranges) = (data_dir.display(), report.map_or(&[][..], |report| &report.ranges));
    let named: Vec<String> = ranges.iter().take(RANGES_NAMED_MAX).map(ToString::to_string).collect();
    let unnamed = ranges.len() - named.len();
    let what = match (named.is_empty(), unnamed) {
        (true, _) => "is damaged, as was found earlier (the next scrub says where)".to_owned(),
        (false, 0) => format!("is damaged below its end; in {dir}: {}", named.join("; ")),
        (false, _) => format!("is damaged below its end; in {dir}: {}; and {unnamed} more", named.join("; ")),
    };
    match report.is_some_and(|report| report.has_more) {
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
