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
//! The members need not agree on sleep. A follower that stays awake asks for pre-votes, and the leader wakes up.

use super::lag::has_long_been_silent;
use super::{Lifecycle, Replica};
use crate::alarms::Alarm;
use crate::controller::ReportedHealth;
use crate::partition::Partition;
use crate::pulses::{LiveBroker, Pulses, SLEEP};
use crate::turn::Turn;
use mq_raft::{ELECTION_TICKS, Member, Peer, Priority};
use mq_types::message::MessageKind;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Index, Message, Term, planted};
use std::cmp::Reverse;

/// After how many ticks without a new entry a replica may sleep.
const IDLE_TICKS_MIN: usize = 10;
const _: () =
    assert!(IDLE_TICKS_MIN < ELECTION_TICKS, "a follower sleeps before it misses its sleeping leader");

/// Whether Raft's time passes for a replica.
pub(super) enum Sleep {
    /// Recovery has found the replica, which waits for its turn to start.
    Unstarted,
    Awake {
        /// The term and the last index.
        position: (Term, Index),
        /// For how many ticks they have been the same.
        idle_ticks: usize,
        /// Whether the leader has sent a heartbeat since the replica was last woken.
        has_heard_leader: bool,
    },
    Asleep {
        position: (Term, Index),
        /// The brokers that the replica relies on, as they were when it fell asleep.
        relied_on: Box<[(BrokerId, Option<LiveBroker>)]>,
    },
}

impl Sleep {
    pub(super) const WOKEN: Sleep =
        Sleep::Awake { position: (Term(0), Index(0)), idle_ticks: 0, has_heard_leader: false };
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
        }
        can_wait
    }

    /// Falls asleep or wakes up. Must be called at every tick that the replica gets. `is_fit`: this broker is fit to lead.
    pub(crate) fn review_sleep(&mut self, pulses: &Pulses, is_fit: bool, turn: &Turn) {
        let now = self.member.as_ref().map(|member| (member.term(), member.last_index())).unwrap_or_default();
        let must_wake = match &mut self.sleep {
            Sleep::Unstarted => !self.is_working(),
            Sleep::Asleep { position, .. } => {
                *position != now || self.is_disturbed(pulses, is_fit) || !self.is_settled(pulses, is_fit)
            }
            Sleep::Awake { position, idle_ticks, has_heard_leader } => {
                *idle_ticks = if std::mem::replace(position, now) == now { *idle_ticks + 1 } else { 0 };
                let is_idle = *idle_ticks >= IDLE_TICKS_MIN && (*has_heard_leader || self.leads_in.is_some());
                if *idle_ticks >= IDLE_TICKS_MIN {
                    self.store_commit(turn);
                }
                if is_idle
                    && self.quorum.is_partition()
                    && turn.image.has(SLEEP)
                    && self.is_settled(pulses, is_fit)
                {
                    self.fall_asleep(now, pulses, turn);
                }
                false
            }
        };
        if must_wake {
            self.wake(pulses);
        }
    }

    fn fall_asleep(&mut self, position: (Term, Index), pulses: &Pulses, turn: &Turn) {
        let member = self.member.as_mut().expect("a settled replica has a member");
        member.release_memory();
        self.needs_publish |= self.lag.refresh(member, turn.now.wall_ms);
        self.lag.release_memory();
        self.writes.release_memory();
        self.machine.partition_mut().into_iter().for_each(Partition::release_memory);
        let leader = member.leader().filter(|leader| *leader != self.replica);
        let others = member.peers().into_iter().map(|peer| peer.replica).chain(leader);
        let relied_on = others.map(|other| (other.broker(), pulses.of(other.broker()))).collect();
        self.sleep = Sleep::Asleep { position, relied_on };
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

    fn is_working(&self) -> bool {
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
            let Some(live) = pulses.of(peer.replica.broker()) else {
                return has_long_been_silent(peer); // the view shows by now that it is not in sync
            };
            let has_all = peer.matched == self.applied && peer.committed == self.applied;
            let takes_over =
                self.desired.preferred_leader() == Some(peer.replica) && live.is_fit && !leader.is_pinned();
            has_all && peer.silent_ticks < IDLE_TICKS_MIN && peer.priority != Priority::Damaged && !takes_over
        };
        let peers = leader.peers();
        let answering_count = 1 + peers.iter().filter(|peer| peer.is_active()).count();
        2 * answering_count > 1 + peers.len() && peers.iter().all(is_settled)
    }

    /// When the replica needs its next tick, unless it gets an input before.
    pub(crate) fn alarm(&self) -> Alarm {
        let Some(partition) = self.machine.partition().filter(|_| !self.is_awake()) else {
            return Alarm::NOW;
        };
        let has_work = !self.is_quiet()
            || self.needs_publish
            || self.healing.has_damage()
            || self.is_compaction_awaited()
            || self.must_announce()
            || partition.snapshot_backlog().is_some();
        if has_work { Alarm::NOW } else { partition.queues.alarm(partition.live_topic()) }
    }
}

/// Waking up.
impl Replica {
    /// Whether the replica waits to be woken: it has not started, or a broker is no longer as it was.
    pub(crate) fn is_disturbed(&self, pulses: &Pulses, is_fit: bool) -> bool {
        let Sleep::Asleep { relied_on, .. } = &self.sleep else { return !self.is_awake() };
        let leads = self.leads_in.is_some();
        let has_changed = |&(broker, before): &(BrokerId, Option<LiveBroker>)| match pulses.of(broker) {
            None if !leads && planted!("follower_sleeps_through_silence") => false,
            None if leads && planted!("deposed_leader_sleeps_on") => false,
            Some(_) if before.is_none() && planted!("returned_follower_left_behind") => false,
            now => now != before,
        };
        (leads && !is_fit && !self.is_sole_voter) || relied_on.iter().any(has_changed)
    }

    /// Sorts replicas that wait to be woken: first those that may have no leader, and of these the one last written to.
    pub(crate) fn wake_rank(&self) -> impl Ord + use<> {
        (self.leads_in.is_some(), Reverse(self.member.as_ref().map(Member::last_appended_at_ms)))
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
    pub(super) fn note_heartbeat(&mut self, message: &Message) {
        if let (Sleep::Awake { has_heard_leader, .. }, Some(member)) = (&mut self.sleep, &self.member) {
            *has_heard_leader |= message.kind == MessageKind::Heartbeat && message.term >= member.term();
        }
    }

    /// Lets Raft's time pass again, and tells Raft of the brokers that have gone meanwhile.
    pub(crate) fn wake(&mut self, pulses: &Pulses) {
        match std::mem::replace(&mut self.sleep, Sleep::WOKEN) {
            Sleep::Awake { .. } => {}
            Sleep::Unstarted => {
                self.start();
                self.campaign_if_preferred();
            }
            Sleep::Asleep { relied_on, .. } => {
                for (broker, before) in relied_on {
                    if before
                        .is_some_and(|before| pulses.of(broker).is_none_or(|now| now.seed != before.seed))
                    {
                        self.member_down(broker);
                    }
                }
            }
        }
    }
}
