//! Changes the members of a quorum to those that the controller has decided on. The quorum's leader does this, one
//! membership change at a time.
//!
//! A new replica first becomes a learner. It gets a vote when it has caught up. The change that gives the last vote
//! removes the replicas that are replaced. A member is removed only if the metadata lists it as being removed, or if it
//! was removed before and a leader with stale metadata has added it again. A member that is newer than the metadata
//! stays. A leader that is being removed transfers leadership first, so that clients need not wait for an election.

mod handoff;
mod leadership_check;
pub(super) mod reports;

pub(super) use leadership_check::LeadershipCheck;

use super::DesiredMembers;
use super::core::Core;
use super::desired_members::all_members;
use super::stall_detector::StallDetector;
use crate::turn::Turn;
use handoff::{HandoffStep, LeaderHandoff, TransferCandidate};
use mq_model::image::{ReplicaInfo, ReportedHealth};
use mq_raft::{MembershipTarget, Peer};
use mq_types::persist::Membership;
use mq_types::{Index, ReplicaId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A replica has caught up if it lacks at most this many committed entries: these are on their way to it.
pub(super) const CAUGHT_UP_ENTRIES: u64 = 64;

/// The state of the quorum, as its leader sees it, from which the next membership change follows.
pub(crate) struct MembershipContext<'a> {
    /// The present members.
    pub(crate) current: &'a Membership,
    /// The leader's own id.
    pub(crate) own: ReplicaId,
    /// The progress of the other members.
    pub(crate) peers: &'a [Peer],
    /// The leader's commit index.
    pub(crate) commit: Index,
    /// Ticks since the desired members last changed.
    pub(crate) ticks_since_desired_changed: usize,
    /// Members that were removed before, according to the metadata, and that a leader with stale metadata has added
    /// again.
    pub(crate) added_again: &'a BTreeSet<ReplicaId>,
    /// Whether the metadata is newer than the leader's election. Otherwise a learner's deletion may be ordered already.
    pub(crate) is_metadata_fresh: bool,
}

impl MembershipContext<'_> {
    fn has(&self, replica: ReplicaId) -> bool {
        self.current.voters.contains(&replica) || self.current.learners.contains(&replica)
    }

    fn peer(&self, replica: ReplicaId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.replica == replica)
    }

    fn is_active(&self, replica: ReplicaId) -> bool {
        replica == self.own || self.peer(replica).is_some_and(Peer::is_active)
    }

    /// Whether the replica has answered since the desired members last changed. Only such an answer shows that the
    /// quorum works without the members that are being removed.
    fn has_answered(&self, replica: ReplicaId) -> bool {
        let has_answered =
            |peer: &Peer| peer.is_active() && peer.silent_ticks < self.ticks_since_desired_changed;
        replica == self.own || self.peer(replica).is_some_and(has_answered)
    }

    fn has_caught_up(&self, replica: ReplicaId) -> bool {
        let near = |peer: &Peer| peer.matched.0.saturating_add(CAUGHT_UP_ENTRIES) >= self.commit.0;
        self.peer(replica).is_some_and(|peer| peer.is_active() && !peer.is_disk_full() && near(peer))
    }

    /// Whether the replica has all committed entries, or they are on their way to it.
    fn has_the_log(&self, replica: ReplicaId) -> bool {
        replica == self.own
            || self.has_caught_up(replica)
            || self.peer(replica).is_some_and(|peer| peer.matched >= self.commit)
    }

    /// Whether a learner may get a vote. It must also have the log up to the last membership change: in a short log, an
    /// empty learner lacks few entries, and would replace a voter that has them all.
    fn can_promote(&self, learner: ReplicaId) -> bool {
        // Not written as `planted!`, which would make the simulator hunt it: only the test `two_moves` finds this bug.
        (self.is_metadata_fresh || mq_types::planted::is_on("vote_by_stale_metadata"))
            && self.has_caught_up(learner)
            && self.peer(learner).is_some_and(|peer| peer.matched >= self.current.conf_index)
    }

    /// Whether the replica knows the present members. A replica that does not know yet that it is a voter does not
    /// campaign.
    fn knows_the_members(&self, replica: ReplicaId) -> bool {
        self.peer(replica).is_some_and(|peer| peer.committed >= self.current.conf_index)
    }
}

/// A membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
enum NextChange {
    /// Leave the joint configuration.
    LeaveJoint,
    /// Change to these members.
    Change(MembershipTarget),
}

impl NextChange {
    /// The next change towards the desired members; `None`: there is nothing to change, or a change has to wait.
    fn next(desired: &DesiredMembers, context: &MembershipContext<'_>) -> Option<NextChange> {
        if !context.current.voters_outgoing.is_empty() {
            return Some(NextChange::LeaveJoint);
        }
        next_target(desired, context).map(NextChange::Change)
    }

    /// Whether the replica votes after this change.
    fn keeps_vote(&self, replica: ReplicaId, current: &Membership) -> bool {
        match self {
            NextChange::LeaveJoint => current.voters.contains(&replica),
            NextChange::Change(target) => target.voters.contains(&replica),
        }
    }

    /// The replica that could take over from a leader that this change removes: a voter both before and after the
    /// change.
    fn transfer_candidate(
        &self,
        desired: &DesiredMembers,
        context: &MembershipContext<'_>,
    ) -> TransferCandidate {
        let is_candidate = |info: &&ReplicaInfo| {
            let votes = context.current.voters.contains(&info.replica);
            votes && self.keeps_vote(info.replica, context.current) && info.replica != context.own
        };
        let answers = |info: &&ReplicaInfo| context.is_active(info.replica);
        let candidates: Vec<&ReplicaInfo> =
            desired.assignment.replicas.iter().filter(is_candidate).filter(answers).collect();
        let is_ready = |info: &&&ReplicaInfo| {
            context.has_caught_up(info.replica) && context.knows_the_members(info.replica)
        };
        let priority = |info: &ReplicaInfo| context.peer(info.replica).map(|peer| peer.priority);
        match candidates.iter().filter(is_ready).min_by_key(|info| (Reverse(priority(info)), info.health)) {
            Some(candidate) => TransferCandidate::Ready(candidate.replica),
            None if candidates.is_empty() => TransferCandidate::None,
            None => TransferCandidate::CatchingUp,
        }
    }
}

/// The members to change to next; `None`: the members stay as they are for now.
fn next_target(desired: &DesiredMembers, context: &MembershipContext<'_>) -> Option<MembershipTarget> {
    let voters: BTreeSet<ReplicaId> = context.current.voters.iter().copied().collect();
    let learners: BTreeSet<ReplicaId> = context.current.learners.iter().copied().collect();
    let missing = desired
        .assignment
        .replicas
        .iter()
        .find(|info| DesiredMembers::can_join(info) && !context.has(info.replica));
    if let Some(missing) = missing {
        return Some(MembershipTarget {
            voters,
            learners: learners.iter().copied().chain([missing.replica]).collect(),
        });
    }
    let is_removed =
        |id: &ReplicaId| desired.assignment.is_being_removed(*id) || context.added_again.contains(id);
    let promoted =
        learners.iter().copied().filter(|id| desired.voters.contains(id) && context.can_promote(*id));
    let mut next_voters: BTreeSet<ReplicaId> = voters.iter().copied().chain(promoted).collect();
    // Replicas that are being removed, or become learners, keep their vote until all new voters have one. So there are
    // no fewer copies of the log than before, unless a new voter is blocked.
    let have_new_voters_joined =
        desired.voters.iter().all(|id| next_voters.contains(id) || desired.is_blocked(*id));
    let becomes_learner =
        |id: &ReplicaId| desired.assignment.get(*id).is_some() && !desired.voters.contains(id);
    if have_new_voters_joined || mq_types::planted!("old_voter_removed_too_early") {
        next_voters.retain(|id| !is_removed(id) && !becomes_learner(id));
    }
    // A voter that leaves may be deleted, so the majority that stays needs the records first.
    let can_commit = |id: &&ReplicaId| {
        context.has_answered(**id) && (voters.is_subset(&next_voters) || context.has_the_log(**id))
    };
    let answering = next_voters.iter().filter(can_commit).count();
    if answering * 2 <= next_voters.len() && !mq_types::planted!("old_voter_removed_too_early") {
        return None; // the new voters could not even commit this change
    }
    let is_next_learner = |id: &ReplicaId| {
        !next_voters.contains(id) && !is_removed(id) && (learners.contains(id) || becomes_learner(id))
    };
    let next_learners = learners.iter().chain(&voters).copied().filter(is_next_learner).collect();
    let target = MembershipTarget { voters: next_voters, learners: next_learners };
    (target.voters != voters || target.learners != learners).then_some(target)
}

/// The sound voters that answer, the one that lacks the fewest entries first. Voters that lack equally many keep the
/// order of `replicas`.
fn candidates(replicas: &[ReplicaInfo], voters: &[ReplicaId], peers: &[Peer]) -> Vec<ReplicaId> {
    let can_lead =
        |info: &&ReplicaInfo| info.health == ReportedHealth::Sound && voters.contains(&info.replica);
    let peer =
        |info: &ReplicaInfo| peers.iter().find(|peer| peer.replica == info.replica && peer.is_active());
    let mut candidates: Vec<&Peer> = replicas.iter().filter(can_lead).filter_map(peer).collect();
    candidates.sort_by_key(|peer| Reverse(peer.matched));
    candidates.into_iter().map(|peer| peer.replica).collect()
}

/// What a leader remembers while it changes the members.
#[derive(Default)]
pub(super) struct Reconciler {
    /// Ticks since the desired members last changed.
    ticks_since_desired_changed: usize,
    /// Progress of the leadership transfer that precedes the removal of a leader.
    handoff: LeaderHandoff,
    pub(super) leadership_check: LeadershipCheck,
    /// Notices that the followers make no progress because the leader cannot read entries that they lack.
    pub(super) stall_detector: StallDetector,
}

impl Reconciler {
    pub(super) fn tick(&mut self) {
        self.ticks_since_desired_changed = self.ticks_since_desired_changed.saturating_add(1);
    }

    /// Takes the members that the controller has decided on for this quorum.
    pub(super) fn set_desired_members(&mut self, core: &mut Core, desired: DesiredMembers) {
        if let Some(member) = &mut core.member
            && core.desired.preferred_leader() != desired.preferred_leader()
        {
            member.set_pinned(false);
        }
        if core.desired != desired {
            core.desired = desired;
            self.ticks_since_desired_changed = 0;
            self.handoff = LeaderHandoff::NotBegun;
            self.leadership_check.assignment_changed();
        }
    }

    /// Proposes the next membership change, if this replica leads and no other change is under way.
    pub(super) fn reconcile(&mut self, core: &mut Core, is_serving: bool, turn: &Turn) {
        let Some(member) = core.member.as_mut().filter(|member| member.is_leader()) else { return };
        if is_serving && core.desired.is_reached(member.membership()) {
            return;
        }
        let (peers, now_ms) = (member.peers(), turn.now.monotonic_ms);
        if !is_serving {
            let voters = &member.membership().voters;
            if self.stall_detector.is_stuck(member.term(), voters, &peers, now_ms) {
                // No follower can catch up, so leadership cannot be transferred. But a follower that wins an election
                // has all committed entries, so let the followers campaign, one after the other.
                let candidates = candidates(&core.desired.assignment.replicas, voters, &peers);
                if let Some(candidate) = self.stall_detector.next_candidate(&candidates, now_ms) {
                    member.trigger_election(candidate);
                }
            }
            return;
        }
        if core.desired.may_lead_to_deletion() && !self.leadership_check.is_confirmed() {
            member.read_index(self.leadership_check.next_context());
        }
        if member.is_membership_pending() || core.membership_write.is_some() {
            return;
        }
        let current = member.membership();
        let unlisted = all_members(current).filter(|id| !core.desired.assignment.lists(*id));
        let added_again = unlisted.filter(|id| turn.image.was_removed(core.quorum, *id)).collect();
        let context = MembershipContext {
            current,
            own: core.replica,
            peers: &peers,
            commit: member.commit(),
            ticks_since_desired_changed: self.ticks_since_desired_changed,
            added_again: &added_again,
            is_metadata_fresh: core.desired.is_newer_than_election(core.quorum, member.term()),
        };
        if let Some(step) = NextChange::next(&core.desired, &context) {
            let handoff_step = match step.keeps_vote(core.replica, context.current) {
                true => HandoffStep::Proceed,
                false => self.handoff.next(step.transfer_candidate(&core.desired, &context), now_ms),
            };
            match (handoff_step, step) {
                (HandoffStep::TransferTo(candidate), _) => member.transfer_leader(candidate),
                (HandoffStep::Wait, _) => {}
                // Raft refuses a change only if this replica no longer leads, or is transferring leadership. Then the
                // next leader or a later tick makes the change.
                (HandoffStep::Proceed, NextChange::LeaveJoint) => _ = member.leave_joint(),
                (HandoffStep::Proceed, NextChange::Change(target)) => _ = member.propose_membership(&target),
            }
        }
    }
}

#[cfg(test)]
mod tests;
