//! When a replica of an idle partition sleeps, and what wakes it.
//!
//! For a sleeping replica Raft's time stands still: a leader sends no heartbeats, and a follower misses none. Messages and
//! requests are handled as ever. No promise depends on Raft's time, so sleep can only cost progress. Three rules keep that:
//!
//! 1. A leader sleeps only while each follower has the whole log and knows that it is committed, or is on a silent broker.
//! 2. A replica sleeps only while the brokers that it relies on stay as they were ([`Pulses`]). A follower relies on its
//!    leader's broker, and a leader on those of all followers.
//! 3. A replica that knows no leader does not sleep, so it keeps asking for votes. That wakes its leader, and the followers
//!    who take it for theirs.
//!
//! Sleep begins with a *roll call*: the last that a leader and a follower exchange is a heartbeat and its response. So a broker
//! that returns costs an idle partition one heartbeat, and an election a few. The members need not agree on sleep, though: a
//! follower that stays awake asks for pre-votes, and the leader wakes up.

use super::ReplicaStatus;
use super::core::Core;
use super::lag::has_long_been_silent;
use crate::pulses::{LiveBroker, Pulses};
use crate::wake_queue::WakeRank;
use mq_model::image::ReportedHealth;
use mq_raft::{ELECTION_TICKS, Member, Peer, Priority};
use mq_types::message::MessageKind;
use mq_types::{BrokerId, Index, Message, ReplicaId, Term, planted};
use std::cmp::Reverse;

/// After how many ticks without a new entry a replica may sleep. The no-op of an election does not count.
const IDLE_TICKS_MIN: usize = 10;
const _: () =
    assert!(IDLE_TICKS_MIN < ELECTION_TICKS, "a follower sleeps before it misses its sleeping leader");

/// The sleep of one replica.
pub(super) struct Sleep {
    phase: Phase,
    /// For how many ticks no entry was applied, except no-ops.
    idle_ticks: usize,
}

/// The state of a roll call.
pub(super) struct RollCall {
    /// The followers that the leader is to send a heartbeat to now. The regular heartbeats repeat it.
    pub(super) to_call: Option<Vec<ReplicaId>>,
    pub(super) is_complete: bool,
}

/// What a replica must do that has been woken.
pub(super) enum Woken {
    /// Start: it has not run since recovery.
    Start,
    /// Tell Raft of these brokers, which have gone meanwhile.
    Resume(Vec<BrokerId>),
}

/// Whether Raft's time passes for a replica.
enum Phase {
    /// Recovery has found the replica, which waits for its turn to start.
    Unstarted,
    Awake {
        /// Whether the leader has sent a heartbeat since the replica was last woken.
        has_heard_leader: bool,
        /// On a leader, the followers that have answered a heartbeat and have not woken it since.
        answered: Vec<ReplicaId>,
        /// Whether the other followers have yet to be called.
        is_call_due: bool,
    },
    Asleep {
        /// The term and the last index.
        position: (Term, Index),
        /// The brokers that the replica relies on, as they were when it fell asleep.
        relied_on: Box<[(BrokerId, Option<LiveBroker>)]>,
        /// Whether the replica leads in the place of the preferred leader, and will be woken to give way.
        has_put_off_return: bool,
    },
}

/// The facts about a replica that decide whether it must be woken, and how soon.
#[derive(Clone, Copy)]
pub(super) struct WakeFacts {
    pub(super) leads: bool,
    pub(super) is_sole_voter: bool,
    pub(super) last_appended_at_ms: i64,
}

impl Phase {
    const fn woken(answered: Vec<ReplicaId>) -> Phase {
        Phase::Awake { has_heard_leader: false, answered, is_call_due: true }
    }
}

impl Sleep {
    pub(super) const AWAKE: Sleep = Sleep { phase: Phase::woken(Vec::new()), idle_ticks: 0 };
    /// A recovered replica that waits until it is woken.
    pub(super) const UNSTARTED: Sleep = Sleep { phase: Phase::Unstarted, idle_ticks: IDLE_TICKS_MIN };

    /// The same sleep for a replica that has been packed, and so was idle.
    pub(super) fn unpacked(self) -> Sleep {
        Sleep { idle_ticks: IDLE_TICKS_MIN, ..self }
    }

    /// Whether Raft's time passes for this replica.
    pub(super) fn is_awake(&self) -> bool {
        matches!(self.phase, Phase::Awake { .. })
    }

    /// Whether the replica sleeps, and must be woken some time to give way to the preferred leader.
    pub(super) fn has_put_off_return(&self) -> bool {
        matches!(self.phase, Phase::Asleep { has_put_off_return: true, .. })
    }

    /// An entry other than a no-op was applied.
    pub(super) fn note_activity(&mut self) {
        self.idle_ticks = 0;
    }

    /// Counts a tick of a replica that is awake. Returns whether it has been idle for long enough to sleep.
    pub(super) fn count_tick(&mut self) -> bool {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        self.idle_ticks >= IDLE_TICKS_MIN
    }

    /// Takes the next step of the roll call.
    pub(super) fn call_roll(&mut self, core: &Core, pulses: &Pulses) -> RollCall {
        let Phase::Awake { has_heard_leader, answered, is_call_due } = &mut self.phase else {
            return RollCall { to_call: None, is_complete: false };
        };
        let Some(leader) = core.leader() else {
            return RollCall { to_call: None, is_complete: *has_heard_leader };
        };
        let is_missing = |id: &ReplicaId| !answered.contains(id) && pulses.of(id.broker()).is_some();
        let missing = Vec::from_iter(leader.peers().iter().map(|peer| peer.replica).filter(is_missing));
        RollCall { is_complete: missing.is_empty(), to_call: std::mem::take(is_call_due).then_some(missing) }
    }

    /// Notes a message that Raft is about to take.
    pub(super) fn note_for_roll_call(&mut self, core: &Core, message: &Message) {
        let is_disturbing = is_woken_by(core, message);
        let is_current = core.member.as_ref().is_some_and(|member| message.term >= member.term());
        let Phase::Awake { has_heard_leader, answered, is_call_due } = &mut self.phase else { return };
        match message.kind {
            MessageKind::Heartbeat if is_current => *has_heard_leader = true,
            MessageKind::HeartbeatResponse if is_current && !answered.contains(&message.from) => {
                answered.push(message.from);
            }
            _ if is_disturbing => {
                *has_heard_leader = false;
                answered.retain(|follower| *follower != message.from);
                *is_call_due = true;
            }
            _ => {}
        }
    }

    /// Lets Raft's time stand still, for as long as the brokers stay as they are now.
    pub(super) fn fall_asleep(&mut self, core: &Core, pulses: &Pulses) {
        let member = core.member.as_ref().expect("a settled replica has a member");
        let leader = member.leader().filter(|leader| *leader != core.replica);
        let others = member.peers().into_iter().map(|peer| peer.replica).chain(leader);
        self.phase = Phase::Asleep {
            position: position_of(core),
            relied_on: others.map(|other| (other.broker(), pulses.of(other.broker()))).collect(),
            has_put_off_return: owes_return(core, pulses),
        };
    }

    /// Whether the replica sleeps or has not started, and can stay so.
    pub(super) fn may_go_on(
        &self,
        core: &Core,
        status: &ReplicaStatus,
        facts: WakeFacts,
        pulses: &Pulses,
        is_fit: bool,
    ) -> bool {
        match &self.phase {
            Phase::Unstarted => core.is_working(status),
            Phase::Awake { .. } => false,
            Phase::Asleep { position, has_put_off_return, .. } => {
                *position == position_of(core)
                    && self.wake_rank(facts, pulses, is_fit).is_none()
                    && is_settled(core, status, pulses, is_fit)
                    && (*has_put_off_return || !owes_return(core, pulses))
            }
        }
    }

    /// How soon the replica should be woken, because it has not started or a broker is no longer as it was; `None`: it
    /// need not be.
    pub(super) fn wake_rank(&self, facts: WakeFacts, pulses: &Pulses, is_fit: bool) -> Option<WakeRank> {
        let WakeFacts { leads, is_sole_voter, last_appended_at_ms } = facts;
        let has_changed = |&(broker, before): &(BrokerId, Option<LiveBroker>)| match pulses.of(broker) {
            None if !leads && planted!("follower_sleeps_through_silence") => false,
            None if leads && planted!("deposed_leader_sleeps_on") => false,
            Some(_) if before.is_none() && planted!("returned_follower_left_behind") => false,
            now => now != before,
        };
        let is_disturbed = match &self.phase {
            Phase::Unstarted => true,
            Phase::Awake { .. } => false,
            Phase::Asleep { relied_on, .. } => {
                (leads && !is_fit && !is_sole_voter) || relied_on.iter().any(has_changed)
            }
        };
        is_disturbed.then_some(WakeRank {
            awaits_roll_call: matches!(self.phase, Phase::Unstarted) && !is_sole_voter,
            leads,
            last_appended_at_ms: Reverse(last_appended_at_ms),
        })
    }

    /// Wakes a replica that has not started, if this message is a leader's heartbeat. Returns whether it must start.
    pub(super) fn answer_call(&mut self, message: &Message) -> bool {
        let is_called = message.kind == MessageKind::Heartbeat && matches!(self.phase, Phase::Unstarted);
        if is_called {
            self.phase = Phase::woken(Vec::new());
        }
        is_called
    }

    /// Lets Raft's time pass again; `None`: the replica was awake.
    pub(super) fn wake(&mut self, core: &Core, pulses: &Pulses) -> Option<Woken> {
        let (answered, woken) = match &self.phase {
            Phase::Awake { .. } => return None,
            Phase::Unstarted => (Vec::new(), Woken::Start),
            Phase::Asleep { relied_on, .. } => {
                // Followers on brokers that are as they were need no second roll call.
                let is_live = |id: &ReplicaId| pulses.of(id.broker()).is_some();
                let is_unchanged =
                    |id: &ReplicaId| relied_on.contains(&(id.broker(), pulses.of(id.broker())));
                let followers = core.member.iter().flat_map(Member::peers).map(|peer| peer.replica);
                let answered = followers.filter(is_live).filter(is_unchanged).collect();

                let has_gone = |(broker, before): &&(BrokerId, Option<LiveBroker>)| {
                    before.is_some_and(|before| pulses.of(*broker).is_none_or(|now| now.seed != before.seed))
                };
                let gone = relied_on.iter().filter(has_gone).map(|(broker, _)| *broker);
                (answered, Woken::Resume(gone.collect()))
            }
        };
        self.phase = Phase::woken(answered);
        Some(woken)
    }
}

/// The term and the last index.
fn position_of(core: &Core) -> (Term, Index) {
    core.member.as_ref().map(|member| (member.term(), member.last_index())).unwrap_or_default()
}

/// Whether this replica leads, and the preferred leader could take over.
pub(super) fn owes_return(core: &Core, pulses: &Pulses) -> bool {
    let Some(leader) = core.member.as_ref().filter(|member| member.is_leader()) else { return false };
    let preferred = core.desired.preferred_leader().filter(|id| leader.peer(*id).is_some());
    let is_fit = preferred.and_then(|id| pulses.of(id.broker())).is_some_and(|live| live.is_fit);
    is_fit && !leader.is_pinned()
}

/// Whether Raft has nothing to do for this replica, as long as the brokers stay as they are.
pub(super) fn is_settled(core: &Core, status: &ReplicaStatus, pulses: &Pulses, is_fit: bool) -> bool {
    let Some(member) = core.member.as_ref().filter(|_| core.is_working(status)) else { return false };
    let is_at_rest = member.last_index() == core.applied
        && !member.is_transferring()
        && core.desired.is_reached(member.membership())
        && core.desired.assignment.replicas.iter().all(|info| info.health == ReportedHealth::Sound);
    match member.leader().filter(|_| is_at_rest) {
        None => false,
        Some(leader) if leader != core.replica => pulses.of(leader.broker()).is_some_and(|live| live.is_fit),
        Some(_) => {
            (is_fit || core.is_sole_voter) && status.serving && are_followers_settled(core, member, pulses)
        }
    }
}

fn are_followers_settled(core: &Core, leader: &Member, pulses: &Pulses) -> bool {
    let is_settled = |peer: &Peer| {
        if pulses.of(peer.replica.broker()).is_none() {
            return has_long_been_silent(peer); // the view shows by now that it is not in sync
        }
        let has_all = peer.matched == core.applied && peer.committed == core.applied;
        has_all && peer.silent_ticks < IDLE_TICKS_MIN && peer.priority != Priority::Damaged
    };
    let peers = leader.peers();
    let answering_count = 1 + peers.iter().filter(|peer| peer.is_active()).count();
    2 * answering_count > 1 + peers.len() && peers.iter().all(is_settled)
}

/// Whether a message shows that the quorum is not idle.
pub(super) fn is_woken_by(core: &Core, message: &Message) -> bool {
    use MessageKind::{Heartbeat, HeartbeatResponse, PreVote, ReadIndex, ReadIndexResponse};
    let Some(member) = &core.member else { return false };
    match message.kind {
        Heartbeat | HeartbeatResponse | ReadIndex | ReadIndexResponse => false,
        // A member that is cut off from the leader alone asks for ever. If that woke the other followers, they would
        // miss their sleeping leader too, and depose it. So they listen only to a member that knows more.
        PreVote if !member.is_leader() => {
            member.leader() == Some(message.from)
                || message.term.0 > member.term().0 + 1
                || message.index > member.last_index()
        }
        _ => true,
    }
}
