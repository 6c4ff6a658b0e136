//! Decides when a broker that has started is ready: when its replicas have caught up with their leaders, and vote.
//!
//! A rolling restart waits for that before it stops the next broker. If it went on earlier, partitions would have only
//! one replica that is up to date, and could not take records.

use crate::node::Node;
use mq_engine::PartitionView;
use mq_model::image::Assignment;
use mq_types::persist::ReplicaHealth;
use mq_types::{QuorumId, ReplicaId};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// A look at very many replicas takes long. The pause is so many times longer, or it would slow down what it waits for.
const PAUSE_TO_LOOK_RATIO: u32 = 5;
/// After how many looks the log says again how far the broker is.
const LOOKS_PER_LOG_LINE: u64 = 20;
/// After how many looks without progress the broker no longer waits for replicas to join. Their quorums may have no
/// leader, and one broken partition must not keep clients from all others.
const JOINING_LOOKS_MAX: u64 = 100;
/// The same for replicas that know no leader. Other brokers wake their sleeping leaders a few hundred at a time, and a
/// replica cannot tell that it lags before it has heard from its own.
const LEADERLESS_LOOKS_MAX: u64 = 20;

/// How many replicas of this broker are not ready.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Pending {
    behind: usize,
    joining: usize,
    leaderless: usize,
}

/// Marks the broker as caught up: now if it is, otherwise later.
pub(crate) fn watch(node: &Arc<Node>) {
    match pending(node) {
        Pending { behind: 0, joining: 0, leaderless: 0 } => node.caught_up.cancel(),
        _ => drop(tokio::spawn(wait(Arc::downgrade(node)))),
    }
}

async fn wait(node: Weak<Node>) {
    let (mut before, mut changed_at_look) = (Pending::default(), 0);
    let mut look_took = Duration::ZERO;
    for look in 1_u64.. {
        tokio::time::sleep(LOOK_AGAIN_AFTER.max(look_took * PAUSE_TO_LOOK_RATIO)).await;
        let began = Instant::now();
        let Some(node) = node.upgrade().filter(|node| !node.stopping.is_cancelled()) else { return };
        let now @ Pending { behind, joining, leaderless } = pending(&node);
        look_took = began.elapsed();
        if now != before {
            (before, changed_at_look) = (now, look);
        }
        let is_over = |count, looks_max| count == 0 || look - changed_at_look > looks_max;
        if behind == 0 && is_over(joining, JOINING_LOOKS_MAX) && is_over(leaderless, LEADERLESS_LOOKS_MAX) {
            return node.caught_up.cancel();
        }
        if look.is_multiple_of(LOOKS_PER_LOG_LINE) {
            tracing::info!(behind, joining, leaderless, "replicas are still catching up");
        }
    }
}

fn pending(node: &Node) -> Pending {
    let image = node.images.current();
    let partitions = image.partitions().map(|(_, partition)| (partition.quorum, &partition.assignment));
    let mut pending = Pending::default();
    for (quorum, assignment) in partitions.chain([(QuorumId::CONTROLLER, &image.controller_assignment)]) {
        let view = node.views.view(quorum);
        pending.behind += usize::from(view.as_ref().is_some_and(is_behind));
        pending.leaderless += usize::from(view.as_ref().is_some_and(awaits_leader));
        let Some(own) = assignment.on(node.meta.broker_id) else { continue };
        let should_vote = quorum != QuorumId::CONTROLLER || image.controller_voters().contains(&own.replica);
        pending.joining += usize::from(should_vote && is_joining(own.replica, assignment, view.as_ref()));
    }
    pending
}

/// Whether a replica has yet to take its place among the voters, as after a wiped disk. While the quorum counts on the
/// vote of its predecessor, the next broker that stops takes the majority away.
fn is_joining(replica: ReplicaId, assignment: &Assignment, view: Option<&PartitionView>) -> bool {
    let mut members = view.iter().flat_map(|view| view.members.iter());
    let votes = members.any(|member| member.replica == replica && member.voter && !member.incoming);
    let has_predecessor = assignment.removing.iter().any(|old| old.replica.broker() == replica.broker());
    assignment.replicas.len() > 1 && (!votes || has_predecessor)
}

fn awaits_leader(view: &PartitionView) -> bool {
    view.leader.is_none() && !view.caught_up && view.health == ReplicaHealth::Sound
}

fn is_behind(view: &PartitionView) -> bool {
    let follows = view.leader.is_some_and(|leader| leader != view.replica);
    follows && !view.caught_up && !matches!(view.health, ReplicaHealth::Lost(_))
}
