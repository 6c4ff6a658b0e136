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

use super::lag::has_long_been_silent;
use super::{Lifecycle, Replica};
use crate::partition::Partition;
use crate::pulses::{LiveBroker, Pulses, SLEEP};
use crate::turn::Turn;
use mq_model::Alarm;
use mq_model::image::ReportedHealth;
use mq_raft::{ELECTION_TICKS, Member, Peer, Priority};
use mq_types::message::MessageKind;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Index, Message, ReplicaId, Term, planted};
use std::cmp::Reverse;

/// After how many ticks without a new entry a replica may sleep. The no-op of an election does not count.
pub(super) const IDLE_TICKS_MIN: usize = 10;
const _: () =
    assert!(IDLE_TICKS_MIN < ELECTION_TICKS, "a follower sleeps before it misses its sleeping leader");

/// Whether Raft's time passes for a replica.
pub(super) enum Sleep {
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

/// Sorts replicas that wait to be woken: first those that may have no leader, and of these the one last written to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WakeRank {
    /// Whether the replica has not started, and may have a leader that is going to call it.
    pub(crate) awaits_roll_call: bool,
    leads: bool,
    last_appended_at_ms: Reverse<i64>,
}

impl Sleep {
    pub(super) const WOKEN: Sleep = Sleep::woken(Vec::new());

    const fn woken(answered: Vec<ReplicaId>) -> Sleep {
        Sleep::Awake { has_heard_leader: false, answered, is_call_due: true }
    }

    /// See [`Replica::wake_rank`].
    pub(super) fn wake_rank(&self, facts: WakeFacts, pulses: &Pulses, is_fit: bool) -> Option<WakeRank> {
        let WakeFacts { leads, is_sole_voter, last_appended_at_ms } = facts;
        let has_changed = |&(broker, before): &(BrokerId, Option<LiveBroker>)| match pulses.of(broker) {
            None if !leads && planted!("follower_sleeps_through_silence") => false,
            None if leads && planted!("deposed_leader_sleeps_on") => false,
            Some(_) if before.is_none() && planted!("returned_follower_left_behind") => false,
            now => now != before,
        };
        let is_disturbed = match self {
            Sleep::Unstarted => true,
            Sleep::Awake { .. } => false,
            Sleep::Asleep { relied_on, .. } => {
                (leads && !is_fit && !is_sole_voter) || relied_on.iter().any(has_changed)
            }
        };
        is_disturbed.then_some(WakeRank {
            awaits_roll_call: matches!(self, Sleep::Unstarted) && !is_sole_voter,
            leads,
            last_appended_at_ms: Reverse(last_appended_at_ms),
        })
    }
}

/// Falling asleep.
impl Replica {
    /// Whether Raft's time passes for this replica.
    pub(crate) fn is_awake(&self) -> bool {
        matches!(self.sleep, Sleep::Awake { .. })
    }

    /// Lets a recovered replica wait until it is woken. Returns false for one that must start at once.
    pub(crate) fn postpone_start(&mut self) -> bool {
        let can_wait = self.quorum.is_partition() && self.is_working();
        if can_wait {
            self.sleep = Sleep::Unstarted;
            self.idle_ticks = IDLE_TICKS_MIN;
        }
        can_wait
    }

    /// Falls asleep or wakes up. Must be called at every tick that the replica gets. `is_fit`: this broker is fit to lead.
    /// `may_put_off_return`: a leader may fall asleep although the preferred leader could take over.
    pub(crate) fn review_sleep(
        &mut self,
        pulses: &Pulses,
        is_fit: bool,
        may_put_off_return: bool,
        turn: &Turn,
    ) {
        if !self.is_awake() && !self.may_sleep_on(pulses, is_fit) {
            self.wake(pulses);
        }
        if !self.is_awake() {
            return;
        }
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        if self.idle_ticks < IDLE_TICKS_MIN {
            return;
        }
        self.store_commit(turn);
        if self.quorum.is_partition()
            && turn.image.has(SLEEP)
            && self.call_roll(pulses)
            && self.is_settled(pulses, is_fit)
            && (may_put_off_return || !self.owes_return(pulses))
        {
            self.fall_asleep(pulses, turn);
        }
    }

    /// Returns whether the roll call is complete. A leader sends its heartbeats for that once; the regular ones repeat them.
    fn call_roll(&mut self, pulses: &Pulses) -> bool {
        let Sleep::Awake { has_heard_leader, answered, is_call_due } = &mut self.sleep else { return false };
        let Some(leader) = self.member.as_mut().filter(|member| member.is_leader()) else {
            return *has_heard_leader;
        };
        let is_missing = |id: &ReplicaId| !answered.contains(id) && pulses.of(id.broker()).is_some();
        let missing = Vec::from_iter(leader.peers().iter().map(|peer| peer.replica).filter(is_missing));
        if std::mem::take(is_call_due) {
            leader.send_heartbeats_to(&missing);
        }
        missing.is_empty()
    }

    /// Whether the replica sleeps or has not started, and can stay so.
    pub(crate) fn may_sleep_on(&self, pulses: &Pulses, is_fit: bool) -> bool {
        match &self.sleep {
            Sleep::Unstarted => self.is_working(),
            Sleep::Awake { .. } => false,
            Sleep::Asleep { position, has_put_off_return, .. } => {
                *position == self.position()
                    && self.wake_rank(pulses, is_fit).is_none()
                    && self.is_settled(pulses, is_fit)
                    && (*has_put_off_return || !self.owes_return(pulses))
            }
        }
    }

    /// The term and the last index.
    fn position(&self) -> (Term, Index) {
        self.member.as_ref().map(|member| (member.term(), member.last_index())).unwrap_or_default()
    }

    fn fall_asleep(&mut self, pulses: &Pulses, turn: &Turn) {
        let position = self.position();
        let has_put_off_return = self.owes_return(pulses);
        let member = self.member.as_mut().expect("a settled replica has a member");
        member.release_memory();
        self.needs_publish |= self.lag.refresh(member, turn.now.wall_ms);
        self.lag.release_memory();
        self.writes.release_memory();
        self.machine.partition_mut().into_iter().for_each(Partition::release_memory);
        let leader = member.leader().filter(|leader| *leader != self.replica);
        let others = member.peers().into_iter().map(|peer| peer.replica).chain(leader);
        let relied_on = others.map(|other| (other.broker(), pulses.of(other.broker()))).collect();
        self.sleep = Sleep::Asleep { position, relied_on, has_put_off_return };
    }

    /// Whether this replica leads, and the preferred leader could take over.
    fn owes_return(&self, pulses: &Pulses) -> bool {
        let Some(leader) = self.member.as_ref().filter(|member| member.is_leader()) else { return false };
        let preferred = self.desired.preferred_leader().filter(|id| leader.peer(*id).is_some());
        let is_fit = preferred.and_then(|id| pulses.of(id.broker())).is_some_and(|live| live.is_fit);
        is_fit && !leader.is_pinned()
    }

    /// Whether the replica sleeps, and must be woken some time to give way to the preferred leader.
    pub(crate) fn has_put_off_return(&self) -> bool {
        matches!(self.sleep, Sleep::Asleep { has_put_off_return: true, .. })
    }

    /// After a restart, only entries up to the stored commit index are known to be committed. A leader that starts from an
    /// old copy of its disk could overwrite later ones, and nothing would show that acknowledged records were lost.
    pub(super) fn store_commit(&mut self, turn: &Turn) {
        if self.is_working()
            && self.writes.is_quiet()
            && !self.status().is_installing
            && !turn.admission.disk_full
        {
            self.writes.store_commit(self.applied);
        }
    }

    pub(super) fn is_working(&self) -> bool {
        self.lifecycle == Lifecycle::Accepted && self.shown_health() == ReplicaHealth::Sound
    }

    /// Whether Raft has nothing to do for this replica, as long as the brokers stay as they are.
    fn is_settled(&self, pulses: &Pulses, is_fit: bool) -> bool {
        let Some(member) = self.member.as_ref().filter(|_| self.is_working()) else { return false };
        let is_at_rest = member.last_index() == self.applied
            && !member.is_transferring()
            && self.desired.is_reached(member.membership())
            && self.desired.assignment.replicas.iter().all(|info| info.health == ReportedHealth::Sound);
        match member.leader().filter(|_| is_at_rest) {
            None => false,
            Some(leader) if leader != self.replica => {
                pulses.of(leader.broker()).is_some_and(|live| live.is_fit)
            }
            Some(_) => {
                (is_fit || self.is_sole_voter)
                    && self.status().serving
                    && self.are_followers_settled(member, pulses)
            }
        }
    }

    fn are_followers_settled(&self, leader: &Member, pulses: &Pulses) -> bool {
        let is_settled = |peer: &Peer| {
            if pulses.of(peer.replica.broker()).is_none() {
                return has_long_been_silent(peer); // the view shows by now that it is not in sync
            }
            let has_all = peer.matched == self.applied && peer.committed == self.applied;
            has_all && peer.silent_ticks < IDLE_TICKS_MIN && peer.priority != Priority::Damaged
        };
        let peers = leader.peers();
        let answering_count = 1 + peers.iter().filter(|peer| peer.is_active()).count();
        2 * answering_count > 1 + peers.len() && peers.iter().all(is_settled)
    }

    /// When the replica needs its next tick, unless it gets an input before.
    pub(crate) fn alarm(&self) -> Alarm {
        match self.machine.partition() {
            Some(partition) if !self.is_awake() && !self.has_work_in_sleep() => {
                partition.queues.alarm(partition.live_topic())
            }
            _ => Alarm::NOW,
        }
    }

    /// Whether the replica needs ticks although Raft does not.
    pub(super) fn has_work_in_sleep(&self) -> bool {
        !self.is_quiet()
            || self.needs_publish
            || self.healing.has_damage()
            || self.is_compaction_awaited()
            || self.must_announce()
            || self.machine.partition().is_some_and(|partition| partition.snapshot_backlog().is_some())
    }
}

/// Waking up.
impl Replica {
    /// How soon the replica should be woken, because it has not started or a broker is no longer as it was; `None`: it
    /// need not be.
    pub(crate) fn wake_rank(&self, pulses: &Pulses, is_fit: bool) -> Option<WakeRank> {
        let facts = WakeFacts {
            leads: self.leads_in.is_some(),
            is_sole_voter: self.is_sole_voter,
            last_appended_at_ms: self.member.as_ref().map_or(0, Member::last_appended_at_ms),
        };
        self.sleep.wake_rank(facts, pulses, is_fit)
    }

    /// Whether a message shows that the quorum is not idle.
    pub(crate) fn is_woken_by(&self, message: &Message) -> bool {
        use MessageKind::{Heartbeat, HeartbeatResponse, PreVote, ReadIndex, ReadIndexResponse};
        let Some(member) = &self.member else { return false };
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

    /// Notes a message that Raft is about to take.
    pub(super) fn note_for_roll_call(&mut self, message: &Message) {
        let is_disturbing = self.is_woken_by(message);
        let is_current = self.member.as_ref().is_some_and(|member| message.term >= member.term());
        let Sleep::Awake { has_heard_leader, answered, is_call_due } = &mut self.sleep else { return };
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

    /// Starts the replica for a leader's heartbeat. Returns false if it has started before, or this is another message.
    pub(crate) fn start_if_called(&mut self, message: &Message) -> bool {
        let is_called = message.kind == MessageKind::Heartbeat && matches!(self.sleep, Sleep::Unstarted);
        if is_called {
            self.sleep = Sleep::WOKEN;
            self.start();
        }
        is_called
    }

    /// Lets Raft's time pass again, and tells Raft of the brokers that have gone meanwhile.
    pub(crate) fn wake(&mut self, pulses: &Pulses) {
        match std::mem::replace(&mut self.sleep, Sleep::WOKEN) {
            awake @ Sleep::Awake { .. } => self.sleep = awake,
            Sleep::Unstarted => {
                self.start();
                self.campaign_if_preferred();
            }
            Sleep::Asleep { relied_on, .. } => {
                // Followers on brokers that are as they were need no second roll call.
                let is_unchanged =
                    |id: &ReplicaId| relied_on.contains(&(id.broker(), pulses.of(id.broker())));
                let followers = self.member.iter().flat_map(Member::peers).map(|peer| peer.replica);
                let is_live = |id: &ReplicaId| pulses.of(id.broker()).is_some();
                self.sleep = Sleep::woken(followers.filter(is_live).filter(is_unchanged).collect());

                for (broker, before) in relied_on {
                    let now = pulses.of(broker);
                    if before.is_some_and(|before| now.is_none_or(|now| now.seed != before.seed)) {
                        self.member_down(broker);
                    }
                }
            }
        }
    }
}
