//! Which partitions and coordinators take part in an attempt.
//!
//! One quorum without a leader must not stop the backups of all others, and an election must not make a backup incomplete.
//! So a quorum's failure ends the attempt at first. A quorum that has ended several attempts is left out when it fails again.

use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::{ArchiveError, Cluster};
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// A quorum is left out when it has ended so many attempts, the first of them so long ago.
const ATTEMPTS_COUNT_MIN: u32 = 3;
const FAILING_MS_MIN: u64 = 10_000;

/// What has failed since the last backup.
#[derive(Clone, Default)]
pub(crate) struct Failures {
    /// How many attempts in a row have failed, for any reason.
    pub(crate) attempts_count: u32,
    of_quorums: BTreeMap<QuorumId, Streak>,
}

#[derive(Clone, Copy)]
struct Streak {
    attempts_count: u32,
    /// On the monotonic clock.
    since_ms: u64,
}

impl Streak {
    fn is_long(self, now_ms: u64) -> bool {
        self.attempts_count >= ATTEMPTS_COUNT_MIN && now_ms >= self.since_ms + FAILING_MS_MIN
    }
}

/// The quorums of one attempt.
pub(crate) struct Roster<'a> {
    cluster: &'a dyn Cluster,
    before: Failures,
    /// The quorums that are left out at their next failure.
    suspects: BTreeSet<QuorumId>,
    failed: Mutex<BTreeMap<QuorumId, ArchiveError>>,
}

impl<'a> Roster<'a> {
    pub(super) fn new(cluster: &'a dyn Cluster, before: &Failures) -> Roster<'a> {
        let now_ms = cluster.now().monotonic_ms;
        let long = before.of_quorums.iter().filter(|(_, streak)| streak.is_long(now_ms));
        let suspects = long.map(|(quorum, _)| *quorum).collect();
        Roster { cluster, before: before.clone(), suspects, failed: Mutex::default() }
    }

    pub(super) fn suspects(&self) -> Vec<QuorumId> {
        self.suspects.iter().copied().collect()
    }

    pub(crate) fn is_left_out(&self, quorum: QuorumId) -> bool {
        self.suspects.contains(&quorum) && !self.has_answered(quorum)
    }

    /// Whether no call of this attempt to the quorum has failed.
    pub(super) fn has_answered(&self, quorum: QuorumId) -> bool {
        !self.failed.lock().contains_key(&quorum)
    }

    pub(super) fn left_out(&self) -> BTreeMap<QuorumId, ArchiveError> {
        let mut failed = self.failed.lock().clone();
        failed.retain(|quorum, _| self.suspects.contains(quorum));
        failed
    }

    /// Notes an error, and returns it unless the attempt can go on without the quorum that has failed.
    pub(crate) fn fail(&self, error: ArchiveError) -> Result<(), ArchiveError> {
        let ArchiveError::QuorumFailed { quorum, .. } = error else { return Err(error) };
        self.failed.lock().entry(quorum).or_insert_with(|| error.clone());
        if self.suspects.contains(&quorum) { Ok(()) } else { Err(error) }
    }

    /// Calls each quorum that is not left out. All calls are awaited, so that one attempt finds all quorums that fail.
    pub(crate) async fn each<T: Send, Call: Future<Output = Result<T, ArchiveError>> + Send>(
        &self,
        mut quorums: Vec<QuorumId>,
        call: impl Fn(QuorumId) -> Call + Sync,
    ) -> Result<Vec<(QuorumId, T)>, ArchiveError> {
        quorums.retain(|quorum| !self.is_left_out(*quorum));
        let call = &call;
        let outcomes =
            each(quorums, CALLS_COUNT_MAX, |quorum| async move { Ok((quorum, call(quorum).await)) }).await?;

        let mut replies = Vec::new();
        let mut verdict = Ok(());
        for (quorum, outcome) in outcomes {
            match outcome {
                Ok(reply) => replies.push((quorum, reply)),
                Err(error) => verdict = verdict.and(self.fail(error)),
            }
        }
        verdict.map(|()| replies)
    }

    /// The failures that the next attempt must know.
    pub(super) fn finish(self, outcome: &Result<(), ArchiveError>) -> Failures {
        let mut next = self.before;
        let failed = self.failed.into_inner();
        match outcome {
            // A store that fails makes the uploads of sound partitions fail.
            Err(ArchiveError::StoreFailed { .. } | ArchiveError::NoIdentity { .. }) => {
                next.of_quorums.clear();
                return next;
            }
            Ok(()) => next.of_quorums.retain(|quorum, _| failed.contains_key(quorum)),
            Err(_) => {}
        }

        let since_ms = self.cluster.now().monotonic_ms;
        for quorum in failed.into_keys() {
            let streak = next.of_quorums.entry(quorum).or_insert(Streak { attempts_count: 0, since_ms });
            streak.attempts_count = streak.attempts_count.saturating_add(1);
        }
        next
    }
}
