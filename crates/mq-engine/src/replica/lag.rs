//! Tells who keeps up with the leader: which members are in sync, and whether this replica has caught up since its start.
//!
//! Under load a follower may never have the newest committed entry. So it is measured against a [`Checkpoint`]: what was
//! committed a while ago. Time is counted in ticks, so that a leader that was paused does not blame its followers.

use super::desired_members::all_members;
use crate::MemberView;
use mq_raft::{Member, Peer};
use mq_types::message::MessageKind;
use mq_types::{Index, Message, ReplicaId, Term};
use std::sync::Arc;

/// A replica keeps up if it has what was committed this long ago, in ticks.
const LAG_TICKS_MAX: u64 = 100;

/// Whether a member has not answered for so long that it is not in sync. One slow sync must not suffice.
pub(super) fn has_long_been_silent(peer: &Peer) -> bool {
    peer.silent_ticks > 2 * peer.election_ticks
}

/// The leader's commit index at some tick.
#[derive(Clone, Copy, Debug)]
struct Checkpoint {
    commit: Index,
    tick: u64,
}

/// How far a follower has come, as its leader sees it.
#[derive(Debug)]
struct Follower {
    replica: ReplicaId,
    /// The tick of the last checkpoint that the follower has reached.
    reached_tick: Option<u64>,
    next: Checkpoint,
}

impl Follower {
    /// Takes the follower's progress. Returns whether it is in sync.
    fn update(&mut self, peer: &Peer, now: Checkpoint) -> bool {
        if let Some(reached) = [now, self.next].iter().find(|checkpoint| peer.matched >= checkpoint.commit) {
            (self.reached_tick, self.next) = (Some(reached.tick), now);
        }
        !has_long_been_silent(peer) && self.reached_tick.is_some_and(|tick| now.tick - tick <= LAG_TICKS_MAX)
    }
}

/// The lag of one replica, and of its followers while it leads.
#[derive(Debug, Default)]
pub(super) struct Lag {
    ticks: u64,
    /// What this replica must reach to have caught up; `None`: no leader has told it yet.
    own_target: Option<Checkpoint>,
    /// The first commit index that the newest leader has told this replica, with that leader's term.
    first_told: Option<(Term, Index)>,
    followers: Vec<Follower>,
    members: Arc<[MemberView]>,
    /// The membership entry that `members` shows, if they show no progress: until the next one, nothing changes.
    followed_conf_index: Option<Index>,
    /// Where the next `members` are built, so that a tick that changes nothing allocates nothing.
    scratch: Vec<MemberView>,
}

impl Lag {
    /// Goes on from these members, for a replica that has slept. Its followers have the whole log or are silent, so the next
    /// [`Lag::refresh`] judges them as before.
    pub(super) fn of_members(members: Arc<[MemberView]>) -> Lag {
        Lag { members, ..Lag::default() }
    }

    pub(super) fn tick(&mut self) {
        self.ticks += 1;
    }

    /// Notes what a message says of the leader's commit index. `term` is that of this replica.
    pub(super) fn heard(&mut self, message: &Message, term: Term) {
        if message.term < term {
            return;
        }
        let told =
            message.leader_commit().or((message.kind == MessageKind::Append).then_some(message.commit));
        if self.first_told.is_none_or(|(told_in, _)| told_in < message.term) {
            self.first_told = told.map(|commit| (message.term, commit)).or(self.first_told);
        }
        if let Some(commit) = message.leader_commit()
            && self.own_target.is_none_or(|target| self.ticks - target.tick > LAG_TICKS_MAX)
        {
            self.own_target = Some(Checkpoint { commit, tick: self.ticks });
        }
    }

    /// Whether this replica has applied what the leader of `term` had committed when it was first heard in this run.
    pub(super) fn has_reached_leader(&self, term: Term, applied: Index) -> bool {
        self.first_told.is_some_and(|(told_in, commit)| told_in == term && applied >= commit)
    }

    /// Whether this replica has applied what its leader had committed a short while ago.
    pub(super) fn has_caught_up(&self, applied: Index) -> bool {
        self.own_target.is_some_and(|target| applied >= target.commit)
    }

    /// The members as of the last [`Lag::refresh`].
    pub(super) fn members(&self) -> Arc<[MemberView]> {
        Arc::clone(&self.members)
    }

    /// Looks at the members anew. Returns whether anything has changed.
    pub(super) fn refresh(&mut self, member: &Member, wall_ms: i64) -> bool {
        let membership = member.membership();
        let followed_conf_index = (!member.is_leader()).then_some(membership.conf_index);
        if std::mem::replace(&mut self.followed_conf_index, followed_conf_index) == followed_conf_index
            && !member.is_leader()
        {
            return false;
        }
        self.followers.retain(|follower| member.peer(follower.replica).is_some());
        self.scratch.clear();
        let old_voters = &membership.voters_outgoing;
        for replica in all_members(membership) {
            let voter = !membership.learners.contains(&replica);
            let mut view = MemberView {
                replica,
                voter,
                incoming: voter && !old_voters.is_empty() && !old_voters.contains(&replica),
                in_sync: member.is_leader(),
                lag_entries: 0,
                behind_since_ms: None,
            };
            if let Some(peer) = member.peer(replica) {
                let now = Checkpoint { commit: member.commit(), tick: self.ticks };
                let before = self.members.iter().find(|view| view.replica == replica);
                let behind_since_ms = before.and_then(|view| view.behind_since_ms).unwrap_or(wall_ms);
                view.in_sync = self.follower(replica, now).update(&peer, now);
                view.lag_entries = now.commit.0.saturating_sub(peer.matched.0);
                view.behind_since_ms = (!view.in_sync).then_some(behind_since_ms);
            }
            self.scratch.push(view);
        }
        self.scratch.sort_unstable_by_key(|view| view.replica);
        self.scratch.dedup_by_key(|view| view.replica); // a joint configuration lists most voters twice
        let has_changed = *self.members != *self.scratch;
        if has_changed {
            self.members = self.scratch.as_slice().into();
        }
        has_changed
    }

    pub(super) fn release_memory(&mut self) {
        self.scratch = Vec::new();
        self.followers.shrink_to_fit();
    }

    fn follower(&mut self, replica: ReplicaId, now: Checkpoint) -> &mut Follower {
        let known = self.followers.iter().position(|follower| follower.replica == replica);
        let at = known.unwrap_or_else(|| {
            self.followers.push(Follower { replica, reached_tick: None, next: now });
            self.followers.len() - 1
        });
        &mut self.followers[at]
    }
}
