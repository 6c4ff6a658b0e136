//! The health check: the problems of this broker, and what to do about each.
//!
//! Reads the published views, the image and the metrics only. Nothing here repairs anything.

use crate::broker::Inner;
use crate::corrupt_ranges::CorruptionReport;
use mq_engine::PartitionView;
use mq_engine::controller::{Assignment, Image, PartitionInfo, Topic};
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Offset, QuorumId, ShardId};
use std::path::Path;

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
    /// A stable upper-snake word, e.g. `LEADERLESS_PARTITION`.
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

/// A log keeps two files open: its newest segment, and the index of that segment.
const FILES_PER_LOG: usize = 2;
/// What clients can do while nobody leads quorum 0.
const WITHOUT_CONTROLLER: &str = "topics can be read and written but not created, altered or deleted";
/// Corrupt ranges of one log that a message names.
const RANGES_NAMED_MAX: usize = 3;
/// The most findings that one health check returns. An operator with more problems begins with the first ones.
const FINDINGS_MAX: usize = 1_000;

/// Checks everything that this broker should serve.
pub(crate) fn check(inner: &Inner) -> Vec<Finding> {
    let (broker, image) = (inner.meta.broker_id, inner.images.current());
    let shards = u16::try_from(inner.inboxes.len()).expect("options allow no more shards");
    let full = (0..shards)
        .filter(|shard| inner.metrics.is_disk_full(ShardId(*shard)))
        .map(|_| disk_full_finding(broker, inner.metrics.disk_ballast_bytes()))
        .take(1);
    let controller = check_controller(inner, &image);
    let topics = image.topics.values().filter(|topic| topic.deleted_at_ms.is_none());
    let partitions =
        topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let partitions = partitions.flat_map(|(topic, partition)| check_partition(inner, topic, partition));
    let files = check_open_files(inner);
    let clock = Some(inner.clock.note()).filter(|note| !note.is_believed()).map(|note| Finding {
        code: "CLOCK_JUMPED".to_owned(),
        since_ms: None,
        subject: format!("broker {broker}"),
        message: clock_jump_message(note.ahead_ms(), inner.clock.pause_ms().saturating_sub(note.steady_ms)),
        severity: Severity::Warning,
    });
    full.chain(files).chain(clock).chain(controller).chain(partitions).take(FINDINGS_MAX).collect()
}

/// A finding if this broker's logs have more files than may be open at the same time.
pub(crate) fn check_open_files(inner: &Inner) -> Option<Finding> {
    let (logs, open_max) = (inner.views.log_count(), inner.limits.log_files_open_max);
    let missing = (logs * FILES_PER_LOG).checked_sub(open_max).filter(|missing| *missing > 0)?;
    Some(Finding {
        code: "LOW_OPEN_FILES_LIMIT".to_owned(),
        since_ms: None,
        subject: format!("broker {}", inner.meta.broker_id),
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
        code: "DISK_FULL".to_owned(),
        since_ms: None,
        subject: format!("broker {broker}"),
        message: format!(
            "the disk is full: records are refused, reads and deletions go on, with {ballast_bytes} bytes of ballast \
             left for when it is full to the last byte; free space, lower retention or purge topics, and writing \
             resumes by itself"
        ),
        severity: Severity::Error,
    }
}

/// The message for a damaged replica: which ranges of its log are corrupt, and what to do.
fn damaged_message(broker: BrokerId, report: Option<&CorruptionReport>, data_dir: &Path) -> String {
    let (dir, ranges) = (data_dir.display(), report.map_or(&[][..], |report| &report.ranges));
    let named: Vec<String> = ranges.iter().take(RANGES_NAMED_MAX).map(ToString::to_string).collect();
    let unnamed = ranges.len() - named.len();
    let what = match (named.is_empty(), unnamed) {
        (true, _) => "is damaged, as was found earlier (the next scrub says where)".to_owned(),
        (false, 0) => format!("is damaged below its end; in {dir}: {}", named.join("; ")),
        (false, _) => format!("is damaged below its end; in {dir}: {}; and {unnamed} more", named.join("; ")),
    };
    let more = if report.is_some_and(|report| report.has_more) {
        ", and in places beyond those counted"
    } else {
        ""
    };
    format!(
        "broker {broker}'s copy {what}{more}. All else is read and written as before. When the broker is stopped, \
         `mqctl log verify {dir}` shows everything that is bad, and `mqctl log repair {dir}` what can be done"
    )
}

fn check_controller(inner: &Inner, image: &Image) -> Vec<Finding> {
    let subject = "controller".to_owned();
    let view = inner.views.view(QuorumId::CONTROLLER);
    let mut findings = Vec::new();
    if !has_leader(view.as_ref()) {
        findings.push(Finding {
            code: "LEADERLESS_CONTROLLER".to_owned(),
            since_ms: None,
            subject: subject.clone(),
            message: format!("quorum 0 has no leader: {WITHOUT_CONTROLLER}; see the log for why"),
            severity: Severity::Error,
        });
    }
    let quorum = (QuorumId::CONTROLLER, &image.controller_assignment);
    findings.extend(view.and_then(|view| check_replica(inner, subject, quorum, &view, WITHOUT_CONTROLLER)));
    findings
}

fn check_partition(inner: &Inner, topic: &Topic, partition: &PartitionInfo) -> Vec<Finding> {
    if partition.assignment.on(inner.meta.broker_id).is_none() {
        return Vec::new();
    }
    let subject = format!("{}/{}", topic.name, partition.id);
    let view = inner.views.view(partition.quorum);
    let mut findings = Vec::new();
    if !has_leader(view.as_ref()) {
        findings.push(Finding {
            code: "LEADERLESS_PARTITION".to_owned(), since_ms: None,
            subject: subject.clone(),
            message: "the partition has no leader and serves nobody; wait for an election, or see the other findings"
                .to_owned(),
            severity: Severity::Error,
        });
    }
    let end = view.as_ref().map_or(Offset(0), |view| view.high_watermark);
    let if_lost = format!(
        "its records before offset {end} can be read, acknowledged records from there on may be gone, and nothing can \
         be written to it"
    );
    let quorum = (partition.quorum, &partition.assignment);
    findings.extend(view.and_then(|view| check_replica(inner, subject, quorum, &view, &if_lost)));
    findings
}

/// Whether a quorum has a leader, as far as this broker's replica knows.
fn has_leader(view: Option<&PartitionView>) -> bool {
    view.is_some_and(|view| view.serving || view.leader.is_some())
}

/// A finding if this broker's replica of a quorum is damaged or lost. `if_lost` tells what clients can still do then.
fn check_replica(
    inner: &Inner,
    subject: String,
    (quorum, assignment): (QuorumId, &Assignment),
    view: &PartitionView,
    if_lost: &str,
) -> Option<Finding> {
    let (broker, corrupt_ranges) = (inner.meta.broker_id, &inner.corrupt_ranges);
    match view.health {
        ReplicaHealth::Damaged => {
            let report = corrupt_ranges.report(quorum, view.log_start);
            let message = damaged_message(broker, report.as_ref(), corrupt_ranges.data_dir());
            // Without another replica, nobody can read the corrupt entries any more.
            let is_only = assignment.replicas.len() <= 1;
            let severity = if is_only { Severity::Error } else { Severity::Warning };
            Some(Finding { code: "DAMAGED_REPLICA".to_owned(), since_ms: None, subject, message, severity })
        }
        ReplicaHealth::Lost(reason) => Some(Finding {
            code: "LOST_REPLICA".to_owned(),
            since_ms: None,
            subject,
            message: format!(
                "broker {broker}'s copy has lost something that it had promised to keep ({reason:?}): {if_lost}. \
                 When the broker is stopped, `mqctl log repair {} --dry-run` says what is gone",
                corrupt_ranges.data_dir().display()
            ),
            severity: Severity::Error,
        }),
        ReplicaHealth::Sound | ReplicaHealth::Deleted => None,
    }
}

#[cfg(test)]
mod tests;
