//! Time, and elections that do not wait for the election timeout.
//!
//! A member that has reason to believe that there is no leader begins an *early campaign*. It asks for pre-votes at
//! every tick, because a voter that still believes in its leader, or is not accepted yet, drops the question without
//! an answer. Pre-votes raise no term, so a member that is mistaken deposes nobody.

use super::Member;
use crate::options::{HEARTBEAT_TICKS, TICKS_BETWEEN_CANDIDATES};
use mq_types::message::MessageKind;
use mq_types::{Message, ReplicaId, Term};
use raft::{INVALID_ID, StateRole};
use std::cmp::Reverse;

/// A campaign that is repeated until a leader is known.
#[derive(Clone, Copy)]
pub(super) struct EarlyCampaign {
    /// Ticks since the campaign began.
    ticks: usize,
    /// For how many ticks other members go first.
    delay_ticks: usize,
    /// The voter from which no answer is expected.
    down: Option<ReplicaId>,
    /// The term whose leader is gone. A vote of that term elects nobody any more.
    ended_term: Option<Term>,
}

impl Member {
    /// Advances time by one tick.
    pub fn tick(&mut self) {
        self.tick_transfer();
        // An election is timed from when this member's vote can leave. If slow disks used up the timeout, each
        // election would be interrupted by the next.
        let is_writing_vote = !self.is_leader() && self.written_vote != self.durable_vote;
        if self.ignores_input() || self.must_not_campaign() || is_writing_vote {
            return;
        }
        self.node.tick();
        self.tick_peers();
        self.tick_full_peers();
        self.pin_election_timeout();
        if let Some(early) = &mut self.early_campaign {
            early.ticks += 1;
            self.continue_early_campaign();
        }
    }

    /// Reports that the owner was too busy for this many ticks. They count towards a leader's next heartbeat, but
    /// towards no timeout: the peers' messages of that time may not have been stepped yet.
    pub fn missed_ticks(&mut self, count: usize) {
        if !self.is_leader() {
            return;
        }
        let election_elapsed = std::mem::take(&mut self.node.raft.election_elapsed);
        for _ in 0..count.min(HEARTBEAT_TICKS - 1) {
            self.node.tick();
        }
        self.node.raft.election_elapsed = election_elapsed;
    }

    /// Sends heartbeats now, which tell the followers what is committed. Nothing happens if this member does not lead.
    pub fn send_heartbeats(&mut self) {
        self.node.ping();
    }

    /// Like [`Member::send_heartbeats`], for these peers alone.
    pub fn send_heartbeats_to(&mut self, peers: &[ReplicaId]) {
        let earlier_count = self.node.raft.msgs.len();
        self.node.ping();
        let messages = &mut self.node.raft.msgs;
        let mut heartbeats = messages.split_off(earlier_count);
        heartbeats.retain(|heartbeat| peers.contains(&ReplicaId(heartbeat.to)));
        messages.append(&mut heartbeats);
    }

    /// Campaigns until a leader is known, for one election timeout. `rank`: how many other members should try first.
    pub fn campaign_early(&mut self, rank: usize) {
        self.begin_early_campaign(rank, None, None);
    }

    /// Reports that this peer is probably down. A leader counts it as silent. A member that follows it, or knows no
    /// leader, campaigns early. `rank`: how many other members should try first.
    pub fn peer_down(&mut self, peer: ReplicaId, rank: usize) {
        if self.is_leader() {
            self.peer_activity.down(peer);
            self.abort_transfer_to(peer);
            self.unreachable(peer);
        } else if self.leader() == Some(peer) {
            // While it knows a leader, the `raft` crate drops the other members' requests for votes.
            self.node.raft.leader_id = INVALID_ID;
            self.begin_early_campaign(rank, Some(peer), Some(self.term()));
        } else if self.early_campaign.is_none() {
            self.begin_early_campaign(rank, Some(peer), None);
        }
    }

    fn begin_early_campaign(&mut self, rank: usize, down: Option<ReplicaId>, ended_term: Option<Term>) {
        let delay_ticks = rank * TICKS_BETWEEN_CANDIDATES;
        self.early_campaign = Some(EarlyCampaign { ticks: 0, delay_ticks, down, ended_term });
        self.continue_early_campaign();
    }

    fn continue_early_campaign(&mut self) {
        let has_leader = self.leader().is_some();
        self.early_campaign.take_if(|early| has_leader || early.ticks >= self.options.election_ticks);
        if self
            .early_campaign
            .is_some_and(|early| early.ticks >= early.delay_ticks && !self.is_vote_open(early))
        {
            self.campaign();
        }
    }

    /// Whether this member has voted in an election that may still be won. A new campaign would depose the winner.
    fn is_vote_open(&self, early: EarlyCampaign) -> bool {
        let raft = &self.node.raft;
        if raft.state == StateRole::Candidate {
            // If all voters that are up have answered, the votes are split.
            let may_answer =
                |id: &ReplicaId| Some(*id) != early.down && !raft.prs().votes().contains_key(&id.0);
            return self.voters().iter().any(may_answer);
        }
        let is_for_another = raft.vote != INVALID_ID && raft.vote != raft.id;
        is_for_another && early.down != Some(ReplicaId(raft.vote)) && early.ended_term != Some(self.term())
    }

    /// Decides between this member and another that asks for pre-votes at the same time. Otherwise each would grant the
    /// other's pre-vote, then vote for itself, and the votes would be split. Returns whether to drop the message.
    ///
    /// The worse candidate stops asking. In an early campaign it soon asks again, and a late grant would count then, so
    /// the better one grants nothing. It must not do that for long: it may be unable to reach a majority itself.
    pub(super) fn break_tie(&mut self, message: &Message) -> bool {
        let raft = &mut self.node.raft;
        let term = raft.term;
        if message.kind != MessageKind::PreVote
            || raft.state != StateRole::PreCandidate
            || message.term.0 != term + 1
        {
            return false;
        }
        let own = (raft.raft_log.last_term(), raft.raft_log.last_index(), raft.priority, Reverse(raft.id));
        let other = (message.log_term.0, message.index.0, message.priority, Reverse(message.from.0));
        if other > own {
            raft.become_follower(term, INVALID_ID);
        }
        other < own && self.early_campaign.is_some()
    }
}
