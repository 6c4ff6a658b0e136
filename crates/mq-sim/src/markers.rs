//! Markers count rare situations. A long run that never met one of them has not tested it.
//!
//! Counting does not influence a run. Each thread has its own counters, because a run stays on one thread.

use crate::run_config::Scenario;
use std::cell::RefCell;

/// All markers. A long run should hit each of them, as far as its scenario has the features.
pub const ALL: [&str; 168] = [
    "a bit of a journal flipped",
    "a bit of a state log flipped",
    "a broker crashed while a round was on its disk",
    "a broker crashed while it healed a segment",
    "a broker crashed while it recovered",
    "a broker isolated a suspect",
    "a broker stopped gracefully",
    "a broker was drained",
    "a broker was removed",
    "a broker was told that its clock is wrong",
    "a call with a key gave up its producer",
    "a checkpoint synced frames of the journal",
    "a classic leader came back without a rebalance",
    "a classic member joined a group with both protocols",
    "a client's request met a broker that was down",
    "a clock jumped back",
    "a clock jumped by more than a day",
    "a consumer left its kept locks behind",
    "a consumer named its locks to a new leader",
    "a consumer's position was above a replica's high watermark",
    "a consumer's position was out of range",
    "a controller or coordinator adopted a peer's state",
    "a coordinator installed a snapshot",
    "a corrupt entry was fetched from a peer",
    "a damaged leader transferred its leadership",
    "a damaged replica became sound again",
    "a damaged replica led because nobody else could",
    "a damaged replica was scrubbed after a restart",
    "a damaged segment was rewritten",
    "a dead letter was redriven",
    "a deleted topic was restored",
    "a disk failed a write or a sync",
    "a disk was full while a write was due",
    "a disk was lost while replicas moved",
    "a duplicate was too old for its offset to be known",
    "a fetch met records that had just been trimmed",
    "a fetch read a replica that does not lead",
    "a flipped bit was found by a read",
    "a flipped bit was found by a scrub",
    "a flipped bit was found by recovery",
    "a frame was damaged on its way",
    "a full queue refused a batch",
    "a group's offset was set by a seek",
    "a job was delivered from its copy",
    "a job was given back before the pull that got it",
    "a job was postponed",
    "a job was rejected after a later one",
    "a job with a time to live came again from its copy",
    "a journal was damaged",
    "a keyed batch was routed by too few partitions",
    "a leader counted the jobs that it had discarded",
    "a leader stepped down",
    "a lock outlived its leader",
    "a log read for a peer was refused",
    "a member came back with a new session",
    "a member held records back for want of a lease",
    "a member reported progress during a revocation",
    "a member was expelled",
    "a member's commit was accepted",
    "a member's commit was fenced",
    "a message arrived at a later process than the one it was sent to",
    "a message arrived twice",
    "a new replica was sent emptied entries",
    "a partition knew the key of a batch",
    "a partition was reassigned",
    "a partition's replica adopted a peer's state",
    "a pass of compaction failed",
    "a pass of compaction ran with expired tombstones",
    "a pass of healing failed",
    "a peer was sent entries read from the log",
    "a process ended because a read failed",
    "a produce met a broker that did not lead",
    "a produce was acknowledged by the leader alone",
    "a produce's outcome was unknown",
    "a producer resumed",
    "a producer table was stored",
    "a producer took a sequence number back after an abort",
    "a queue was purged",
    "a reader skipped an aborted transaction",
    "a replica could not rebuild its producer table",
    "a replica installed an install snapshot",
    "a replica rebuilt its state from its healed log",
    "a replica started with an uncertain tail",
    "a replica was marked as lost",
    "a replica was removed",
    "a retry was acknowledged",
    "a retry was recognised as a duplicate",
    "a revoked partition was given back",
    "a round merged several writes",
    "a scan failed",
    "a segment was compacted",
    "a segment was rolled",
    "a session was resumed with a job",
    "a session was resumed without one of its jobs",
    "a sleeping leader was replaced",
    "a static member waited for its predecessor",
    "a thread was held up between two effects",
    "a topic was created while faults were on",
    "a transaction committed an offset that a later one had replaced",
    "a transactional producer was fenced",
    "a worker was told of a lost lock",
    "a write waited for room on a full disk",
    "all brokers were down",
    "an ack came too late",
    "an atomic call was aborted after it had written",
    "an open transaction held readers back",
    "an operator chose a leader",
    "an operator released locks",
    "an outbox was full",
    "archive and decisions: a backup with half messages was judged",
    "archive and decisions: a filter scanned records in the store",
    "archive: a backup named a partition that it lacks",
    "archive: a backup was judged",
    "archive: a download was corrupt",
    "archive: a fetch read from the store",
    "archive: a restored topic was judged",
    "archive: all replicas lost their list",
    "archive: an inspection failed",
    "archive: an object was uploaded in a pack",
    "archive: an operation took effect after it had failed",
    "archive: an outdated object was uploaded again",
    "archive: the collector deleted an object",
    "archive: the store kept a part of an object",
    "atomic calls shared a transaction",
    "bits flipped in all replicas of a quorum",
    "cleanup waited for a group",
    "decisions: a filter settled a record",
    "decisions: a half message was copied",
    "decisions: a scheduled record was taken back",
    "decisions: a scheduled record was copied",
    "decisions and groups: a lock was refused",
    "decisions: a half message was rolled back",
    "decisions: a record was recalled",
    "jobs: a query followed a replacement",
    "jobs: a redrive changed an outcome",
    "jobs: a repeat found a job that had ended",
    "jobs: a rescheduled job was delivered",
    "jobs: a running job was to be replaced",
    "jobs: a wait found its queue deleted",
    "jobs: an outcome was forgotten",
    "late offsets met a coordinator that had forgotten their marker",
    "schedules: a partition corrected an agenda",
    "schedules: a tick fired after a clock was set back far",
    "schedules: a tick was skipped",
    "schedules: an offer timed out",
    "schedules: ticks were missed",
    "several logs shared a block of the journal",
    "standby: a partition was copied again",
    "standby: a producer of the primary continued",
    "standby: a schedule continued",
    "standby: a step was judged",
    "standby: a switchover was judged",
    "standby: a tiered partition had evicted records",
    "standby: a transaction was open at the promotion",
    "standby: an incomplete promotion left gaps",
    "standby: an object had not arrived",
    "standby: full disks were promoted",
    "standby: the replication of the store ended",
    "the ballast was released on a full disk",
    "the cluster was rebalanced",
    "the controller's image was stored",
    "the level was raised while faults were on",
    "the log start moved",
    "the members of a coordinator changed",
    "the members of a partition changed",
    "the members of the controller changed",
    "the number of shards changed at a restart",
    "the repeat of a call got the first answer",
];

thread_local! {
    static HITS: RefCell<[u64; ALL.len()]> = const { RefCell::new([0; ALL.len()]) };
}

/// Whether a scenario has the features that a marker names before its colon.
pub(crate) fn is_of(name: &str, scenario: Scenario) -> bool {
    match name.split_once(':') {
        None => true,
        Some(("archive", _)) => matches!(scenario, Scenario::Swarm | Scenario::Archive),
        Some(("decisions", _)) => matches!(scenario, Scenario::Swarm | Scenario::Decisions),
        Some(("jobs", _)) => scenario == Scenario::Jobs,
        Some(("schedules", _)) => scenario == Scenario::Schedules,
        Some(("standby", _)) => scenario == Scenario::Standby,
        Some(_) => scenario == Scenario::Swarm,
    }
}

/// The index of a marker in [`ALL`]. An unknown name does not compile.
#[must_use]
pub const fn index_of(name: &str) -> usize {
    let mut at = 0;
    while at < ALL.len() {
        if is_equal(ALL[at].as_bytes(), name.as_bytes()) {
            return at;
        }
        at += 1;
    }
    panic!("this marker is not in markers::ALL")
}

const fn is_equal(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    let mut at = 0;
    while at < a.len() {
        if a[at] != b[at] {
            return false;
        }
        at += 1;
    }
    true
}

/// Counts one hit of the marker with this index.
pub fn hit(index: usize) {
    HITS.with_borrow_mut(|hits| hits[index] += 1);
}

/// Returns and resets the counters of this thread, in the order of [`ALL`].
#[must_use]
pub fn take() -> [u64; ALL.len()] {
    HITS.with_borrow_mut(|hits| std::mem::replace(hits, [0; ALL.len()]))
}

/// Counts that a rare situation occurred.
#[macro_export]
macro_rules! sometimes {
    ($name:literal) => {
        $crate::markers::hit(const { $crate::markers::index_of($name) })
    };
}
