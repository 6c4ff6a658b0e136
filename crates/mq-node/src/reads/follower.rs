//! Reads that a follower serves from its own log, up to its own high watermark.
//!
//! A follower's bounds may be behind: a reader would stop before records that were acknowledged, or get records whose deletion
//! was. So [`fetch`] asks the leader for its bounds, unless the follower keeps up with the bounds that it watches, and:
//!
//! - The reader is in the follower's rack (Kafka's KIP-392). Traffic between racks costs money, so that reader also waits for
//!   the follower, which an idle leader tells of a commit only with its next heartbeat.
//! - Or a stream continues, and the follower has reached the bounds that the stream was told. A stream reads its partitions in
//!   turn, so round trips would add up. To its client, older bounds look like a response that was longer on its way.

use crate::forward::{Caller, is_not_leading};
use crate::node::Node;
use crate::partition::{Bounds, Fetched, ResolvedPartition};
use crate::routing;
use futures::future::BoxFuture;
use mq_engine::PartitionView;
use mq_engine::fetch::follower_can_read;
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

/// The view of this broker's replica, if that is a sound follower and the caller does not insist on the leader.
pub(crate) fn view(node: &Node, caller: &Caller, partition: &ResolvedPartition) -> Option<PartitionView> {
    let view = node.views.with_view(partition.quorum, |view| {
        let may_serve = caller.follows_leader() && !view.serving && view.health == ReplicaHealth::Sound;
        may_serve.then(|| view.clone())
    })??;
    node.check_running().ok()?;
    routing::check_live(&node.images.current(), partition).ok()?;
    Some(view)
}

/// The same as [`view`], if the caller prefers a follower and this one keeps up.
pub(crate) fn preferred_view(
    node: &Node,
    caller: &Caller,
    partition: &ResolvedPartition,
) -> Option<PartitionView> {
    if !caller.prefers_follower {
        return None;
    }
    view(node, caller, partition).filter(|view| keeps_up(node, caller, partition, view))
}

/// Watches the leader's bounds, and compares the follower with them. A replica that is stuck must not hold up its readers.
fn keeps_up(node: &Node, caller: &Caller, partition: &ResolvedPartition, view: &PartitionView) -> bool {
    if view.leader.is_none() {
        return false;
    }
    drop(node.router.watch_leader(caller, partition));
    node.forwarding.watches.keeps_up(partition.quorum, view.high_watermark)
}

/// Reads the follower with this [`view`]. `None` leaves the fetch to the leader: the follower lacks the records, the offset
/// may be out of range, or this copy is corrupt.
pub(crate) fn fetch<'a>(
    node: &'a Node,
    caller: &'a Caller,
    partition: &'a ResolvedPartition,
    view: PartitionView,
    from: i64,
    bytes_max: usize,
) -> BoxFuture<'a, Option<Fetched>> {
    Box::pin(async move {
        let from = Offset(from.try_into().ok()?);
        let own = Bounds::of(&view);
        let has_record = follower_can_read(&view, from) && from < own.end(caller.isolation);
        let has_reached_told = caller
            .told_bounds
            .is_some_and(|told| own.log_start >= told.log_start && own.high_watermark >= told.high_watermark);
        let relies_on_watch =
            (caller.prefers_follower || has_reached_told) && keeps_up(node, caller, partition, &view);
        let watched =
            relies_on_watch.then(|| node.forwarding.watches.bounds(partition.quorum).unwrap_or(own));

        let mut bounds = own;
        match watched {
            // A reader that comes from the leader may be ahead of this replica, and then gets no records and waits.
            Some(of_leader) if caller.prefers_follower => bounds.raise_to(of_leader),
            _ if !has_record => return None,
            Some(of_leader) if own.log_start >= of_leader.log_start => {}
            _ => match node.router.bounds(&caller.without_waiting(), partition).await {
                Ok(of_leader) => bounds.raise_to(of_leader),
                // Committed records stay readable while there is no leader.
                Err(error) if is_not_leading(&error) => {}
                Err(_) => return None,
            },
        }
        if !(bounds.log_start..=bounds.high_watermark).contains(&from) {
            return None;
        }

        let fetched =
            node.local.reads.read_batches(partition, &view, from, bytes_max, caller.isolation).await.ok()?;
        Some(Fetched { bounds, ..fetched })
    })
}
