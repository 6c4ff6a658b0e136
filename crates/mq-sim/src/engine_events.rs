//! Events of the engines: which are markers, and which are violations.

use crate::bit_flips::BitFlips;
use crate::sometimes;
use mq_engine::{Effect, Event, PartitionView};
use mq_types::message::MessageKind;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Message, QuorumId};
use std::collections::BTreeMap;

/// A violation that an effect reveals: a replica has forgotten something, and no fault of its disk explains that.
pub(crate) fn violation(effect: &Effect, has_lost_disk: bool, bit_flips: &BitFlips) -> Option<String> {
    let Effect::Event(event) = effect else { return None };
    match *event {
        // Flipped bits do not excuse this, since they are placed where the log detects them.
        Event::Lost { quorum, replica, reason: LostReason::ShorterThanAcknowledged } if !has_lost_disk => {
            Some(format!(
                "a message proves that replica {replica} of quorum {quorum} has lost acknowledged entries"
            ))
        }
        // The simulator restores no copies, so only a late message could make a replica believe this.
        Event::Lost { quorum, replica, reason: LostReason::Diverged } => Some(format!(
            "replica {replica} of quorum {quorum} has found other committed entries than its leader's"
        )),
        Event::ProducersForgotten { quorum, replica, before } if !bit_flips.has(quorum, replica) => {
            Some(format!(
                "replica {replica} of quorum {quorum} has forgotten the producers before offset {before}"
            ))
        }
        _ => None,
    }
}

/// Marks a message that a broker sends.
pub(crate) fn mark_sent(message: &Message, views: &BTreeMap<QuorumId, PartitionView>) {
    if message.kind == MessageKind::TimeoutNow && is_damaged(message.quorum, views) {
        sometimes!("a damaged leader transferred its leadership");
    }
}

fn is_damaged(quorum: QuorumId, views: &BTreeMap<QuorumId, PartitionView>) -> bool {
    views.get(&quorum).is_some_and(|view| view.health == ReplicaHealth::Damaged)
}

/// Marks an engine's event.
pub(crate) fn mark(event: &Event, views: &BTreeMap<QuorumId, PartitionView>) {
    match event {
        Event::ProducersForgotten { .. } => sometimes!("a replica could not rebuild its producer table"),
        Event::BecameLeader { quorum, .. } if is_damaged(*quorum, views) => {
            sometimes!("a damaged replica led because nobody else could");
        }
        Event::Healed { .. } => sometimes!("a damaged replica became sound again"),
        Event::StateRefilled { replica, from, .. } if replica == from => {
            sometimes!("a replica rebuilt its state from its healed log");
        }
        Event::StateRefilled { quorum, .. } if quorum.is_partition() => {
            sometimes!("a partition's replica adopted a peer's state");
        }
        Event::StateRefilled { .. } => sometimes!("a controller or coordinator adopted a peer's state"),
        Event::SteppedDown { .. } => sometimes!("a leader stepped down"),
        Event::SnapshotInstalled { quorum, .. } if quorum.is_coordinator() => {
            sometimes!("a coordinator installed a snapshot");
        }
        Event::SnapshotInstalled { .. } => sometimes!("a replica installed an install snapshot"),
        Event::Lost { .. } => sometimes!("a replica was marked as lost"),
        Event::MembersChanged { quorum: QuorumId::CONTROLLER, .. } => {
            sometimes!("the members of the controller changed");
        }
        Event::MembersChanged { quorum, .. } if quorum.is_coordinator() => {
            sometimes!("the members of a coordinator changed");
        }
        Event::MembersChanged { .. } => sometimes!("the members of a partition changed"),
        _ => {}
    }
}
