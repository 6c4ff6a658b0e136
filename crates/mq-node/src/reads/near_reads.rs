//! Reads that a follower serves from its own log, up to its own high watermark, without asking the leader.
//!
//! - A reader in the follower's rack *prefers* it, since traffic between racks or zones costs money (Kafka's KIP-392). That
//!   reader waits for the follower, which an idle leader tells of a commit only with its next heartbeat.
//! - A stream that reads on takes what is *at hand*. It reads its partitions in turn, so their round trips to the leaders
//!   would add up. To its client, the follower's older bounds look like a response that was a moment longer on its way.
//!
//! The follower watches the leader's bounds. If it falls behind them, its readers are served like any other: a replica that
//! is stuck must not hold them up.

use crate::forward::Caller;
use crate::node::Node;
use crate::partition::{Bounds, Fetched, ResolvedPartition};
use crate::routing;
use mq_engine::PartitionView;
use mq_model::image::{BrokerInfo, ReportedHealth};
use mq_peer::Contact;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Offset, ReplicaId};
use std::time::Duration;

/// How long a reader waits for a follower before it is checked again whether that keeps up.
pub(crate) const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(1);

/// A near broker that serves clients and whose replica is in sync. `None` also if this broker does not lead, or is near.
pub fn near_follower(
    node: &Node,
    partition: &ResolvedPartition,
    is_near: &dyn Fn(&BrokerInfo) -> bool,
) -> Option<BrokerId> {
    let image = node.images.current();
    let is_near = |broker| image.brokers.get(&broker).is_some_and(is_near);
    if is_near(node.meta.broker_id) {
        return None;
    }

    let view = node.live_view(partition).ok()?;
    let assignment = routing::assignment(&image, partition).ok()?;
    let stays_sound = |replica: &ReplicaId| {
        assignment.get(*replica).is_some_and(|info| info.health == ReportedHealth::Sound)
    };
    let contacts = node.peers.contacts();
    let in_sync = view.members.iter().filter(|member| member.in_sync).map(|member| member.replica);
    let mut near = in_sync.filter(stays_sound).map(ReplicaId::broker).filter(|broker| is_near(*broker));
    near.find(|broker| contacts.get(broker).is_some_and(Contact::is_serving))
}

/// The view of this broker's replica, if the caller prefers a follower, and the replica is one that keeps up.
pub(crate) fn preferred_view(
    node: &Node,
    caller: &Caller,
    partition: &ResolvedPartition,
) -> Option<PartitionView> {
    if caller.prefers_follower { view_that_keeps_up(node, caller, partition) } else { None }
}

/// The view of this broker's replica, if the caller reads on, and the replica is a follower that has its next record. The
/// bounds that a client is told never go back.
fn view_at_hand(
    node: &Node,
    caller: &Caller,
    partition: &ResolvedPartition,
    from: i64,
) -> Option<PartitionView> {
    let mut least = caller.told_bounds?;
    let view = view_that_keeps_up(node, caller, partition)?;
    let own = Bounds::of(&view);
    if let Some(of_leader) = node.forwarding.watches.bounds(partition.quorum) {
        least.log_start = least.log_start.max(of_leader.log_start);
    }

    let has_reached = own.log_start >= least.log_start && own.high_watermark >= least.high_watermark;
    let has_record = (own.log_start.as_i64()..own.end(caller.isolation).as_i64()).contains(&from);
    (has_reached && has_record).then_some(view)
}

fn view_that_keeps_up(node: &Node, caller: &Caller, partition: &ResolvedPartition) -> Option<PartitionView> {
    let is_following =
        |view: &PartitionView| !view.serving && view.leader.is_some() && view.health == ReplicaHealth::Sound;
    let view = node.views.with_view(partition.quorum, |view| is_following(view).then(|| view.clone()))??;
    if !caller.follows_leader() {
        return None;
    }
    node.check_running().ok()?;
    routing::check_live(&node.images.current(), partition).ok()?;

    drop(node.router.watch_leader(caller, partition));
    node.forwarding.watches.keeps_up(partition.quorum, view.high_watermark).then_some(view)
}

/// Reads from this broker's follower, if the caller prefers that or its records are at hand. `None`: neither is so, the offset
/// may be out of range, or the copy is corrupt. Then the leader has a say.
pub(crate) async fn fetch(
    node: &Node,
    caller: &Caller,
    partition: &ResolvedPartition,
    from: i64,
    bytes_max: usize,
) -> Option<Fetched> {
    let (view, bounds) = view_to_read(node, caller, partition, from)?;
    let from = Offset(from.try_into().ok()?);

    // A reader that comes from the leader may be ahead of this replica. It gets no records, and waits.
    let read = node.local.reads.read_batches(partition, &view, from, bytes_max, caller.isolation);
    Some(Fetched { bounds, ..Box::pin(read).await.ok()? })
}

/// The view to read from, and the bounds to tell the caller.
fn view_to_read(
    node: &Node,
    caller: &Caller,
    partition: &ResolvedPartition,
    from: i64,
) -> Option<(PartitionView, Bounds)> {
    let Some(view) = preferred_view(node, caller, partition) else {
        let view = view_at_hand(node, caller, partition, from)?;
        let bounds = Bounds::of(&view);
        return Some((view, bounds));
    };

    let mut bounds = Bounds::of(&view);
    if let Some(of_leader) = node.forwarding.watches.bounds(partition.quorum) {
        bounds.raise_to(of_leader);
    }
    (bounds.log_start.as_i64()..=bounds.high_watermark.as_i64()).contains(&from).then_some((view, bounds))
}
