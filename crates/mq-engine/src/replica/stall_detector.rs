//! Notices a new leader whose followers make no progress, because entries that they lack cannot be read from the
//! leader's log.
//!
//! A leader can be stuck only until it has committed an entry of its own term. Afterwards it needs no
//! log read to commit, since all uncommitted entries are in memory. And a follower that lacks committed entries would
//! campaign in vain.

use mq_raft::Peer;
use mq_types::{Index, ReplicaId, Term};

/// A leader whose followers have made no progress for this long is stuck, in ms.
const STUCK_MS: u64 = 1_000;

/// Watches the progress of the other voters until the leader has committed an entry of its term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StallDetector {
    progress: VoterProgress,
    /// The time of the last progress, on the monotonic clock.
    since_ms: u64,
    /// Whether a log read for a follower has failed since the last progress.
    has_failed_read: bool,
    /// How often another replica was told to campaign.
    attempts: usize,
}

/// The index up to which each voter's log matches the leader's, in one term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct VoterProgress {
    term: Term,
    matched: Vec<(ReplicaId, Index)>,
}

impl StallDetector {
    /// A log read for a follower has failed.
    pub(super) fn read_failed(&mut self) {
        self.has_failed_read = true;
    }

    /// Whether log reads fail and no follower has made progress for a second. Must be called at every tick.
    pub(super) fn is_stuck(&mut self, term: Term, voters: &[ReplicaId], peers: &[Peer], now_ms: u64) -> bool {
        let others = peers.iter().filter(|peer| voters.contains(&peer.replica));
        let progress =
            VoterProgress { term, matched: others.map(|peer| (peer.replica, peer.matched)).collect() };
        if progress != self.progress {
            (self.progress, self.since_ms, self.has_failed_read) = (progress, now_ms, false);
        }
        self.has_failed_read && now_ms.saturating_sub(self.since_ms) >= STUCK_MS
    }

    /// The candidate that should campaign next. The leader waits another second before it tries the one after.
    pub(super) fn next_candidate(&mut self, candidates: &[ReplicaId], now_ms: u64) -> Option<ReplicaId> {
        let candidate = candidates.get(self.attempts.checked_rem(candidates.len())?).copied();
        (self.attempts, self.since_ms) = (self.attempts + 1, now_ms);
        candidate
    }
}

#[cfg(test)]
mod tests {
    use super::{STUCK_MS, StallDetector};
    use mq_raft::Peer;
    use mq_types::{BrokerId, Index, ReplicaId, Term};

    fn id(broker: u32) -> ReplicaId {
        ReplicaId::new(BrokerId(broker), 2)
    }

    fn peer(broker: u32, matched: u64) -> Peer {
        Peer {
            replica: id(broker),
            matched: Index(matched),
            committed: Index(0),
            silent_ticks: 0,
            election_ticks: mq_raft::ELECTION_TICKS,
            priority: mq_raft::Priority::Normal,
        }
    }

    #[test]
    fn a_leader_is_stuck_when_log_reads_fail_and_no_voter_makes_progress() {
        let (voters, term) = ([id(1), id(2), id(3)], Term(4));
        let mut stall_detector = StallDetector::default();
        let mut is_stuck = |term, refused: bool, peers: &[Peer], now_ms| {
            if refused {
                stall_detector.read_failed();
            }
            stall_detector.is_stuck(term, &voters, peers, now_ms)
        };
        let still = [peer(2, 7), peer(3, 0), peer(4, 9)];
        assert!(!is_stuck(term, true, &still, 10_000), "a new term is progress");
        assert!(!is_stuck(term, false, &still, 20_000), "no read has failed since");
        assert!(is_stuck(term, true, &still, 20_000));
        let progressed = [peer(2, 7), peer(3, 1), peer(4, 9)];
        assert!(!is_stuck(term, true, &progressed, 21_000), "voter 3 has made progress");
        assert!(!is_stuck(term, true, &progressed, 21_000 + STUCK_MS - 1));
        assert!(is_stuck(term, true, &progressed, 21_000 + STUCK_MS));
        let learner_progressed = [peer(2, 7), peer(3, 1), peer(4, 99)];
        assert!(is_stuck(term, true, &learner_progressed, 30_000), "a learner's progress does not count");
        assert!(!is_stuck(Term(5), true, &learner_progressed, 40_000), "a new term is progress");
    }

    #[test]
    fn each_candidate_is_told_to_campaign_in_turn_and_gets_a_second() {
        let mut stall_detector = StallDetector::default();
        assert_eq!(stall_detector.next_candidate(&[], 0), None);
        let candidates = [id(2), id(3)];
        let tries: Vec<_> = (0..3).map(|_| stall_detector.next_candidate(&candidates, 10_000)).collect();
        assert_eq!(tries, [Some(id(2)), Some(id(3)), Some(id(2))]);
        stall_detector.is_stuck(Term(1), &[], &[], 10_000);
        stall_detector.next_candidate(&candidates, 15_000);
        stall_detector.read_failed();
        assert!(!stall_detector.is_stuck(Term(1), &[], &[], 15_000 + STUCK_MS - 1));
        assert!(stall_detector.is_stuck(Term(1), &[], &[], 15_000 + STUCK_MS));
    }
}
