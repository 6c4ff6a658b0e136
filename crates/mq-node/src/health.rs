//! The health check: the problems of this broker, and what to do about each.
//!
//! No check asks another broker or repairs anything. `diagnosis` in `mq-broker` has the problems of the whole cluster.

mod backlog;
pub(crate) mod catch_up;
pub(crate) mod condition;
mod damaged_replica;
pub(crate) mod finding;
pub(crate) mod memory;
mod quarantine;
pub(crate) mod readiness;
mod replica;
mod starting;

pub use crate::health::finding::{Finding, Severity, broker_subject, partition_subject};
pub use starting::StartProgress;

use crate::clock::{clock_jump_message, duration_text};
use crate::node::Node;
use crate::peers::PeerStatus;
use mq_engine::PartitionView;
use mq_model::image::{Image, PartitionInfo, Topic};
use mq_types::{BrokerId, FindingCode, QuorumId};
use replica::check_replica;

/// The subject of findings about quorum 0.
pub const CONTROLLER: &str = "controller";
/// A log keeps two files open: its newest segment, and the index of that segment.
const FILES_PER_LOG: usize = 2;
/// What clients can do while nobody leads quorum 0.
pub const WITHOUT_CONTROLLER: &str = "topics cannot be created, altered, moved or deleted";
/// What clients cannot do while nobody leads a coordinator.
pub const WITHOUT_COORDINATOR: &str = "the groups kept there cannot be joined, and cannot commit";
/// The way out of a lost majority.
pub const RECOVER: &str =
    "stop all brokers and run `mqd recover`, which reports what may be lost before it changes anything";

/// The quorums that this broker should serve, and that have no leader.
pub fn leaderless(node: &Node) -> Vec<Finding> {
    let image = node.images.current();
    let is_leaderless = |quorum| !has_leader(node.views.view(quorum).as_ref());
    let controller = is_leaderless(QuorumId::CONTROLLER).then(|| {
        let message =
            format!("quorum 0 has no leader: {WITHOUT_CONTROLLER}; `mqctl cluster health` shows the cause");
        Finding::new(Severity::Error, FindingCode::LeaderlessController, CONTROLLER, message)
    });
    let partitions = own_partitions(node, &image).filter(|(_, partition)| is_leaderless(partition.quorum));
    let partitions = partitions.map(|(topic, partition)| {
        let message = "the partition has no leader; `mqctl explain partition` shows the cause";
        let subject = partition_subject(topic, partition);
        Finding::new(Severity::Error, FindingCode::LeaderlessPartition, subject, message)
    });
    controller.into_iter().chain(partitions).collect()
}

/// The problems of this broker's disk, clock, certificates and connections, and of its replica of the controller.
pub fn of_broker(node: &Node) -> Vec<Finding> {
    let (broker, image) = (node.meta.broker_id, node.images.current());
    let full = match node.metrics.is_disk_full(node.inboxes.len()) {
        true => Some(disk_full_finding(broker, node.metrics.disk_ballast_bytes.get())),
        false => crate::upkeep::space::nearly_full_finding(broker, &node.metrics),
    };
    let jump = Some(node.clock.note()).filter(|note| !note.is_believed()).map(|note| {
        let message =
            clock_jump_message(note.ahead_ms(), node.clock.pause_ms().saturating_sub(note.steady_ms));
        Finding::new(Severity::Warning, FindingCode::ClockJumped, broker_subject(broker), message)
    });
    let skew = node.peers.clock_skew_ms().map(|ahead_ms| clock_skew_finding(broker, ahead_ms));
    let peers = node.peers.statuses().into_iter().filter(|peer| image.brokers.contains_key(&peer.broker));
    let controller =
        check_replica(node, QuorumId::CONTROLLER, &image.controller_assignment, || CONTROLLER.to_owned());
    let own = [crate::health::condition::finding(node), full, check_open_files(node), jump, skew, controller]
        .into_iter()
        .flatten();
    own.chain(check_file_system(node))
        .chain(memory::findings(broker, &node.memory))
        .chain(catch_up::finding(node))
        .chain(node.security.findings(broker))
        .chain(crate::archive::findings(node))
        .chain(peers.filter_map(|peer| check_peer(broker, peer)))
        .collect()
}

/// The problems of this broker's replicas of partitions, and of those in its quarantine.
pub fn of_replicas(node: &Node, image: &Image) -> impl Iterator<Item = Finding> {
    let partitions = own_partitions(node, image).filter_map(|(topic, partition)| {
        check_replica(node, partition.quorum, &partition.assignment, || partition_subject(topic, partition))
    });
    partitions.chain(quarantine::findings(node, image))
}

/// The partitions of live topics and of the coordinators that have a replica on this broker.
fn own_partitions<'image>(
    node: &Node,
    image: &'image Image,
) -> impl Iterator<Item = (&'image Topic, &'image PartitionInfo)> {
    let live = image.partitions().filter(|(topic, _)| image.is_maintained(topic));
    live.filter(|(_, partition)| partition.assignment.on(node.meta.broker_id).is_some())
}

fn check_peer(own: BrokerId, peer: PeerStatus) -> Option<Finding> {
    let problem = peer.problem.filter(|_| !peer.is_connected)?;
    let message = format!("broker {own} cannot reach it at {}: {problem}", peer.endpoint);
    let finding =
        Finding::new(Severity::Warning, FindingCode::PeerUnreachable, broker_subject(peer.broker), message);
    Some(finding.since(Some(peer.since_ms)))
}

fn clock_skew_finding(broker: BrokerId, ahead_ms: i64) -> Finding {
    let (by, direction) =
        (duration_text(ahead_ms.unsigned_abs()), if ahead_ms > 0 { "ahead of" } else { "behind" });
    let message = format!(
        "its wall clock is {by} {direction} those of most brokers, so it transfers leadership to other brokers and pauses \
         time-based retention; correct the clock"
    );
    Finding::new(Severity::Warning, FindingCode::ClockSkew, broker_subject(broker), message)
}

/// A finding if this broker's logs have more files than may be open at the same time.
pub(crate) fn check_open_files(node: &Node) -> Option<Finding> {
    let (logs, open_max) = (node.views.log_count(), node.limits.log_files_open_max);
    let missing = (logs * FILES_PER_LOG).checked_sub(open_max).filter(|missing| *missing > 0)?;
    let message = format!(
        "{logs} logs have {} files, and the limit on open files leaves room for {open_max}: idle ones are closed and \
         reopened, which makes writes to many partitions slow; raise the limit by {} (ulimit -n in a shell, LimitNOFILE= \
         in a systemd unit) and restart the broker",
        logs * FILES_PER_LOG,
        2 * missing // connections get up to half of the limit
    );
    let subject = broker_subject(node.meta.broker_id);
    Some(Finding::new(Severity::Warning, FindingCode::LowOpenFilesLimit, subject, message))
}

/// A finding if this broker's syncs keep nothing.
pub(crate) fn check_file_system(node: &Node) -> Option<Finding> {
    let message = "the data directory is in memory (tmpfs or ramfs), so a reboot loses it with all acknowledged \
                   records; move broker.data_dir to a disk";
    let subject = broker_subject(node.meta.broker_id);
    node.is_data_in_memory
        .then(|| Finding::new(Severity::Warning, FindingCode::DataInMemory, subject, message))
}

fn disk_full_finding(broker: BrokerId, ballast_bytes: i64) -> Finding {
    let message = format!(
        "the disk is full: new records are rejected, but reads and deletions still work, with {ballast_bytes} bytes of \
         ballast left as emergency space; free space, lower retention or purge topics, and writes resume automatically"
    );
    Finding::new(Severity::Error, FindingCode::DiskFull, broker_subject(broker), message)
}

/// Whether a quorum has a leader, as far as this broker's replica knows.
fn has_leader(view: Option<&PartitionView>) -> bool {
    view.is_some_and(|view| view.serving || view.leader.is_some())
}

#[cfg(test)]
mod tests;
