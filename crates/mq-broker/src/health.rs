//! The health check: the problems of this broker, and what to do about each.
//!
//! Nothing here asks another broker or repairs anything. `diagnosis` has the problems of the whole cluster.

mod damaged_replica;
mod quarantine;
mod replica;
mod starting;

pub use starting::StartProgress;

use crate::broker::Inner;
use crate::peers::PeerStatus;
use mq_engine::PartitionView;
use mq_engine::controller::{Image, PartitionInfo, Topic};
use mq_types::{BrokerId, FindingCode, QuorumId, ShardId};
use replica::check_replica;

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Worth knowing; nothing has to be done.
    Info,
    /// Everything works, but with less safety or speed than promised.
    Warning,
    /// Something does not work.
    Error,
}

/// One problem that the health check found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The name of a [`FindingCode`]. A broker of another version may report one that this version does not know.
    pub code: String,
    /// The partition or broker that has the problem, e.g. `orders/3`.
    pub subject: String,
    /// What happened and what to do.
    pub message: String,
    /// How bad it is.
    pub severity: Severity,
    /// When the problem began or was first noticed, in ms since the Unix epoch; `None`: unknown.
    pub since_ms: Option<i64>,
}

impl Finding {
    pub(crate) fn new(
        severity: Severity,
        code: FindingCode,
        subject: impl Into<String>,
        message: impl Into<String>,
    ) -> Finding {
        Finding {
            code: code.name().to_owned(),
            subject: subject.into(),
            message: message.into(),
            severity,
            since_ms: None,
        }
    }

    pub(crate) fn since(self, since_ms: Option<i64>) -> Finding {
        Finding { since_ms, ..self }
    }
}

pub(crate) fn broker_subject(broker: BrokerId) -> String {
    format!("broker {broker}")
}

pub(crate) fn partition_subject(topic: &Topic, partition: &PartitionInfo) -> String {
    format!("{}/{}", topic.name, partition.id)
}

/// The subject of findings about quorum 0.
pub(crate) const CONTROLLER: &str = "controller";
/// A log keeps two files open: its newest segment, and the index of that segment.
const FILES_PER_LOG: usize = 2;
/// What clients can do while nobody leads quorum 0.
pub(crate) const WITHOUT_CONTROLLER: &str = "topics cannot be created, altered, moved or deleted";
/// What clients cannot do while nobody leads a coordinator.
pub(crate) const WITHOUT_COORDINATOR: &str = "the groups kept there cannot be joined, and cannot commit";
/// The way out of a lost majority.
pub(crate) const RECOVER: &str =
    "stop all brokers and run `mqd recover`, which says what may be lost before it changes anything";
/// The most findings that one health check returns. An operator with more problems begins with the first ones.
const FINDINGS_MAX: usize = 1_000;

/// Checks everything that this broker should serve.
pub(crate) fn check(inner: &Inner) -> Vec<Finding> {
    let image = inner.images.current();
    let is_leaderless = |quorum| !has_leader(inner.views.view(quorum).as_ref());
    let controller = is_leaderless(QuorumId::CONTROLLER).then(|| {
        let message =
            format!("quorum 0 has no leader: {WITHOUT_CONTROLLER}; `mqctl cluster health` says why");
        Finding::new(Severity::Error, FindingCode::LeaderlessController, CONTROLLER, message)
    });
    let partitions = own_partitions(inner, &image).filter(|(_, partition)| is_leaderless(partition.quorum));
    let partitions = partitions.map(|(topic, partition)| {
        let message = "the partition has no leader; `mqctl explain partition` says why";
        let subject = partition_subject(topic, partition);
        Finding::new(Severity::Error, FindingCode::LeaderlessPartition, subject, message)
    });
    own_findings(inner).into_iter().chain(controller).chain(partitions).take(FINDINGS_MAX).collect()
}

/// The problems that only this broker can see: those of its disk, its clock, its connections and its replicas.
pub(crate) fn own_findings(inner: &Inner) -> Vec<Finding> {
    let (broker, image) = (inner.meta.broker_id, inner.images.current());
    let shards = u16::try_from(inner.inboxes.len()).expect("options allow no more shards");
    let is_full = (0..shards).any(|shard| inner.metrics.is_disk_full(ShardId(shard)));
    let full = is_full.then(|| disk_full_finding(broker, inner.metrics.disk_ballast_bytes()));
    let full = full.or_else(|| crate::space::nearly_full_finding(broker, &inner.metrics));
    let jump = Some(inner.clock.note()).filter(|note| !note.is_believed()).map(|note| {
        let message =
            clock_jump_message(note.ahead_ms(), inner.clock.pause_ms().saturating_sub(note.steady_ms));
        Finding::new(Severity::Warning, FindingCode::ClockJumped, broker_subject(broker), message)
    });
    let skew = inner.peers.clock_skew_ms().map(|ahead_ms| clock_skew_finding(broker, ahead_ms));
    let peers = inner.peers.statuses().into_iter().filter(|peer| image.brokers.contains_key(&peer.broker));
    let controller =
        check_replica(inner, QuorumId::CONTROLLER, &image.controller_assignment, || CONTROLLER.to_owned());
    let partitions = own_partitions(inner, &image).filter_map(|(topic, partition)| {
        check_replica(inner, partition.quorum, &partition.assignment, || partition_subject(topic, partition))
    });
    let own = [full, check_open_files(inner), jump, skew, controller].into_iter().flatten();
    own.chain(inner.security.findings(broker))
        .chain(peers.filter_map(|peer| check_peer(broker, peer)))
        .chain(crate::shared_limits::findings(inner))
        .chain(partitions)
        .chain(quarantine::findings(inner, &image))
        .chain(inner.paused_dead_letter_findings(&image))
        .take(FINDINGS_MAX)
        .collect()
}

/// The partitions of live topics and of the coordinators that have a replica on this broker.
fn own_partitions<'image>(
    inner: &Inner,
    image: &'image Image,
) -> impl Iterator<Item = (&'image Topic, &'image PartitionInfo)> {
    let live = image.partitions().filter(|(topic, _)| topic.deleted_at_ms.is_none());
    live.filter(|(_, partition)| partition.assignment.on(inner.meta.broker_id).is_some())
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
        "its wall clock is {by} {direction} those of most brokers, so it gives leadership away and deletes nothing by \
         age; set the clock right"
    );
    Finding::new(Severity::Warning, FindingCode::ClockSkew, broker_subject(broker), message)
}

/// A finding if this broker's logs have more files than may be open at the same time.
pub(crate) fn check_open_files(inner: &Inner) -> Option<Finding> {
    let (logs, open_max) = (inner.views.log_count(), inner.limits.log_files_open_max);
    let missing = (logs * FILES_PER_LOG).checked_sub(open_max).filter(|missing| *missing > 0)?;
    Some(Finding {
        code: FindingCode::LowOpenFilesLimit.name().to_owned(),
        since_ms: None,
        subject: broker_subject(inner.meta.broker_id),
        message: format!(
            "{logs} logs have {} files, and the limit on open files leaves room for {open_max}: idle ones are closed and \
             opened again, which makes writes to many partitions slow; raise the limit by {} (ulimit -n in a \
             shell, LimitNOFILE= in a systemd unit) and start the broker again",
            logs * FILES_PER_LOG,
            2 * missing // connections get up to half of the limit
        ),
        severity: Severity::Warning,
    })
}

/// The message for a wall clock that has jumped: what that means, and what to do.
pub(crate) fn clock_jump_message(ahead_ms: i64, pause_ms: u64) -> String {
    let (by, pause) = (duration_text(ahead_ms.unsigned_abs()), duration_text(pause_ms));
    let what = match ahead_ms >= 0 {
        true => format!(
            "the wall clock is {by} ahead of when this broker last ran: it is wrong, or the broker was off for as long"
        ),
        false => format!(
            "the wall clock is {by} behind when this broker last ran: it is wrong now, or was wrong then"
        ),
    };
    format!(
        "{what}. Nothing is deleted by age for another {pause} (retention.clock_pause). If the clock is wrong, set it \
         right before then; if it is right, nothing need be done"
    )
}

/// A duration in the largest unit that gives it two digits.
fn duration_text(ms: u64) -> String {
    const MINUTE_MS: u64 = 60_000;
    match ms.div_ceil(MINUTE_MS) {
        minutes @ 0..120 => format!("{minutes} min"),
        minutes @ 120..2_880 => format!("{} hours", minutes.div_ceil(60)),
        minutes => format!("{} days", minutes / 1_440),
    }
}

fn disk_full_finding(broker: BrokerId, ballast_bytes: i64) -> Finding {
    Finding {
        code: FindingCode::DiskFull.name().to_owned(),
        since_ms: None,
        subject: broker_subject(broker),
        message: format!(
            "the disk is full: records are refused, reads and deletions go on, with {ballast_bytes} bytes of ballast \
             left for when it is full to the last byte; free space, lower retention or purge topics, and writing \
             resumes by itself"
        ),
        severity: Severity::Error,
    }
}

/// Whether a quorum has a leader, as far as this broker's replica knows.
fn has_leader(view: Option<&PartitionView>) -> bool {
    view.is_some_and(|view| view.serving || view.leader.is_some())
}

#[cfg(test)]
mod tests;
