//! Reports the progress of this broker's replicas after a restart, a disk replacement or a reassignment.
//!
//! A follower does not know the size of its leader's log, so this task asks the leaders while any replica is behind.

use super::backlog::{CopyBacklog, missing_bytes};
use super::finding::{Finding, Severity, broker_subject};
use crate::REPORT_WAIT;
use crate::forward::Forwarding;
use crate::local::ReportRequest;
use crate::node::Node;
use futures::StreamExt;
use futures::future::join_all;
use mq_auth::Session;
use mq_engine::PartitionView;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, FindingCode, QuorumId};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

const UPDATE_INTERVAL: Duration = Duration::from_secs(5);
const UPDATES_PER_LOG_LINE: u64 = 6;

/// The views of the replicas that have not caught up; `None`: the replica is not created yet.
type LaggingReplicas = BTreeMap<QuorumId, Option<PartitionView>>;

/// Keeps [`Node::catch_up_progress`] current until the broker stops.
pub(crate) async fn run(node: Weak<Node>) {
    let mut backlog = CopyBacklog::default();
    // Once all replicas have caught up, only new metadata can add one that has not. An idle broker skips the scan.
    let mut settled_revision = None;
    for update in 0_u64.. {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        let Some(running) = node.upgrade().filter(|node| !node.stopping.is_cancelled()) else { return };
        let revision = running.images.current().revision;
        if settled_revision == Some(revision) {
            continue;
        }
        let behind = behind(&running);
        settled_revision = behind.is_empty().then_some(revision);

        // A slow leader must not keep a stopped node alive.
        let forwarding = Arc::clone(&running.forwarding);
        drop(running);
        backlog.update(ask_leaders(&forwarding, &behind).await, Instant::now());

        let progress = backlog.describe();
        if let Some(progress) = &progress
            && update.is_multiple_of(UPDATES_PER_LOG_LINE)
        {
            tracing::info!("catching up: {progress}");
        }
        let Some(running) = node.upgrade() else { return };
        *running.catch_up_progress.lock() = progress;
    }
}

/// The latest progress, unless the replicas have caught up since then.
pub(super) fn finding(node: &Node) -> Option<Finding> {
    let progress = node.catch_up_progress.lock().clone()?;
    if behind(node).is_empty() {
        return None;
    }
    Some(Finding::new(Severity::Info, FindingCode::CatchingUp, broker_subject(node.meta.broker_id), progress))
}

fn behind(node: &Node) -> LaggingReplicas {
    let mut behind = LaggingReplicas::new();
    for (_, partition) in node.images.current().partitions() {
        let Some(own) = partition.assignment.on(node.meta.broker_id) else { continue };
        let view = node.views.view(partition.quorum).filter(|view| view.replica == own.replica);
        if view.as_ref().is_none_or(|view| !view.caught_up && !matches!(view.health, ReplicaHealth::Lost(_)))
        {
            behind.insert(partition.quorum, view);
        }
    }
    behind
}

/// The bytes that each replica lacks, if its leader answers.
async fn ask_leaders(forwarding: &Forwarding, behind: &LaggingReplicas) -> BTreeMap<QuorumId, Option<u64>> {
    let mut requests: BTreeMap<BrokerId, ReportRequest> = BTreeMap::new();
    for (quorum, view) in behind {
        if let Some(leader) = view.as_ref().and_then(|view| view.leader) {
            requests.entry(leader.broker()).or_default().quorums.push(*quorum);
        }
    }

    let session = &Session::local("replication");
    let replies = join_all(requests.into_iter().map(|(leader, request)| async move {
        pin!(forwarding.ask(vec![leader], session, &request, REPORT_WAIT)).next().await
    }));

    let mut missing = BTreeMap::from_iter(behind.keys().map(|quorum| (*quorum, None)));
    for (_, report) in replies.await.into_iter().flatten() {
        for (quorum, leader_view) in report.views {
            if let Some(Some(own_view)) = behind.get(&quorum) {
                missing.insert(quorum, Some(missing_bytes(own_view, &leader_view)));
            }
        }
    }
    missing
}
