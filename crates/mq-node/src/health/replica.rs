//! The findings about a damaged or lost replica of this broker.

use super::damaged_replica::DamagedReplica;
use super::{Finding, Severity, WITHOUT_CONTROLLER, WITHOUT_COORDINATOR};
use crate::node::Node;
use mq_engine::{Completeness, PartitionView};
use mq_model::image::Assignment;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{FindingCode, QuorumId};

/// What may follow if a partition goes on with an incomplete state.
const WITHOUT_STATE: &str = "earlier producers need new ids and may store a batch twice, queues may deliver settled records \
                             again, and the outcomes of earlier transactions may be unknown";

/// A finding if this broker's replica of a quorum is damaged or lost, or leads with an incomplete state.
pub(super) fn check_replica(
    node: &Node,
    quorum: QuorumId,
    assignment: &Assignment,
    subject: impl FnOnce() -> String,
) -> Option<Finding> {
    let view = node.views.view(quorum)?;
    if let Some((severity, message)) = incomplete_state_message(&view) {
        return Some(Finding::new(severity, FindingCode::IncompleteState, subject(), message));
    }
    match view.health {
        ReplicaHealth::Damaged => {
            let damaged = DamagedReplica {
                quorum,
                assignment,
                broker: node.meta.broker_id,
                data_dir: &node.local.corrupt_ranges.data_dir,
                report: node.local.corrupt_ranges.report(quorum, view.log_start),
            };
            Some(damaged.finding(&subject()))
        }
        ReplicaHealth::Lost(reason) => {
            let (severity, message) = lost_message(node, quorum, assignment, &view, reason);
            Some(Finding::new(severity, FindingCode::LostReplica, subject(), message))
        }
        ReplicaHealth::Sound | ReplicaHealth::Deleted => None,
    }
}

/// Only the leader reports an incomplete state: a follower's matters to no client.
fn incomplete_state_message(view: &PartitionView) -> Option<(Severity, String)> {
    view.leader.filter(|leader| *leader == view.replica)?;
    let (severity, effect) = match view.completeness {
        Completeness::Withheld { awaited: Some(other) } => (
            Severity::Error,
            format!(
                "Nothing can be read or written until broker {other}, which may have them, answers and has caught up. Start \
                 it or check the network. If it is permanently lost, start broker {other} on an empty data directory, or \
                 run `mqctl cluster remove {other}`; then {WITHOUT_STATE}"
            ),
        ),
        Completeness::Withheld { awaited: None } => (
            Severity::Error,
            "Nothing can be read or written while it recovers them from the other replicas or from its log; no action is \
             needed"
                .to_owned(),
        ),
        // Damage can be mended, and so is the more useful finding.
        Completeness::Incomplete if view.health == ReplicaHealth::Sound => (
            Severity::Info,
            format!("No replica had them, so the partition has continued without them: {WITHOUT_STATE}"),
        ),
        Completeness::Incomplete | Completeness::Complete => return None,
    };
    let message = format!(
        "after corruption or log truncation, some producer state, transaction outcomes or queues are missing on the \
         leader, broker {}. {effect}",
        view.replica.broker()
    );
    Some((severity, message))
}

fn lost_message(
    node: &Node,
    quorum: QuorumId,
    assignment: &Assignment,
    view: &PartitionView,
    reason: LostReason,
) -> (Severity, String) {
    let broker = node.meta.broker_id;
    let what = match reason {
        LostReason::Diverged => format!(
            "broker {broker}'s copy has committed entries that differ from the leader's, so its files will be kept in \
             quarantine/"
        ),
        _ => format!("broker {broker}'s copy has lost data that it had reported as durable ({reason:?})"),
    };
    // A broker that has lost the metadata does not know the controller's replicas, but every broker has one.
    let has_others = assignment.replicas.len() > 1
        || (quorum == QuorumId::CONTROLLER && !node.peers.statuses().is_empty());
    // A lost replica serves only if no other one has a vote.
    if has_others && !view.serving {
        let message = format!("{what}: it is replaced automatically once the other replicas have a leader");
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
    if reason == LostReason::AcceptedElsewhere && quorum != QuorumId::CONTROLLER {
        let advice = "This data directory has no log to repair; `mqctl explain partition TOPIC/N` shows how to continue";
        return (Severity::Error, format!("{what}: {effect}. {advice}"));
    }
    let message = format!(
        "{what}: {effect}. When the broker is stopped, `mqctl log repair {} --dry-run` reports what is lost",
        node.local.corrupt_ranges.data_dir.display()
    );
    (Severity::Error, message)
}

#[cfg(test)]
mod tests {
    use super::{Completeness, PartitionView, Severity, incomplete_state_message};
    use mq_testkit::unit::view;
    use mq_types::BrokerId;

    #[test]
    fn a_leader_with_an_incomplete_state_names_the_awaited_broker_or_what_may_follow() {
        let follower = view(None, false);
        let leader = PartitionView { leader: Some(follower.replica), ..follower.clone() };
        let of = |view: &PartitionView, completeness| {
            incomplete_state_message(&PartitionView { completeness, ..view.clone() })
        };
        let withheld = Completeness::Withheld { awaited: Some(BrokerId(3)) };
        let (severity, message) = of(&leader, withheld).unwrap();
        assert!(severity == Severity::Error && message.contains("`mqctl cluster remove 3`"), "{message}");
        let (severity, message) = of(&leader, Completeness::Incomplete).unwrap();
        assert!(severity == Severity::Info && message.contains("a batch twice"), "{message}");
        assert_eq!((of(&leader, Completeness::Complete), of(&follower, withheld)), (None, None));
    }
}
