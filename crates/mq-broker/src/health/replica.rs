//! The findings about a damaged or lost replica of this broker.

use super::damaged_replica::DamagedReplica;
use super::{Finding, Severity, WITHOUT_CONTROLLER, WITHOUT_COORDINATOR};
use crate::broker::Inner;
use mq_engine::PartitionView;
use mq_engine::controller::Assignment;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{FindingCode, QuorumId};

/// A finding if this broker's replica of a quorum is damaged or lost.
pub(super) fn check_replica(
    inner: &Inner,
    quorum: QuorumId,
    assignment: &Assignment,
    subject: impl FnOnce() -> String,
) -> Option<Finding> {
    let view = inner.views.view(quorum)?;
    match view.health {
        ReplicaHealth::Damaged => {
            let damaged = DamagedReplica {
                quorum,
                assignment,
                broker: inner.meta.broker_id,
                data_dir: inner.corrupt_ranges.data_dir(),
                level: inner.images.current().level,
                report: inner.corrupt_ranges.report(quorum, view.log_start),
            };
            Some(damaged.finding(&subject()))
        }
        ReplicaHealth::Lost(reason) => {
            let (severity, message) = lost_message(inner, quorum, assignment, &view, reason);
            Some(Finding::new(severity, FindingCode::LostReplica, subject(), message))
        }
        ReplicaHealth::Sound | ReplicaHealth::Deleted => None,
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
