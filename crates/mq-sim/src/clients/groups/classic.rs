//! The members of a classic group. They join, sync and commit as Kafka's clients do, and repeat what is pending as a
//! broker does. They also stall, leave, die, and send syncs and commits of the past.
//!
//! An assignment names no partitions, only its member and the leader's *plan*, which is another one in each sync.

use super::{CallKind, group_name, positions, record};
use crate::clients::admin::MAIN;
use crate::clients::{ClientIo, Clients, history_id};
use crate::context::SimContext;
use crate::event_queue::CallId;
use crate::random::Random;
use crate::sometimes;
use mq_checker::history::{self, GroupFact, GroupId, MemberId};
use mq_model::api::Error;
use mq_model::groups::{
    ClassicHeartbeat, ClassicLeave, Commit, Join, Joined, MemberAssignment, Profile, Protocol, Reply,
    Request, SyncAssignment,
};
use mq_types::{Offset, QuorumId};
use std::collections::{BTreeMap, BTreeSet};

/// The classic group. The groups of the other kind have lower ids.
const GROUP: GroupId = GroupId(2);
/// The id of the static member in generations, in which its sessions take each other's place.
const STATIC: MemberId = MemberId(0);
/// A member sends a heartbeat in one of so many turns.
const HEARTBEAT_TURNS: u64 = 2;
/// A member commits in one of so many turns.
const COMMIT_TURNS: u64 = 8;
/// In one of so many turns, a sync and a commit of the present or an earlier generation arrive.
const LATE_TURNS: u64 = 20;

/// The clients of the classic group.
#[derive(Debug)]
pub(in crate::clients) struct ClassicGroup {
    random: Random,
    members: Vec<ClassicMember>,
    /// The last number that was given to a session, a plan or a committed offset.
    last_number: u32,
}

/// One session of a member.
#[derive(Debug, Default)]
struct ClassicMember {
    session: u32,
    is_static: bool,
    timeout_us: u64,
    step: Step,
    /// Whether the last reply has said that the join is pending.
    is_pending: bool,
    metadata: u32,
    /// The generations that the member has joined, the present one last.
    joined: Vec<Joined>,
    /// The join or sync that the member waits for.
    waits_for: Option<CallId>,
    /// When the last heartbeat was sent that has succeeded in the present generation.
    confirmed_us: u64,
    stalled_until_us: u64,
}

/// What a member sends next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Join,
    Sync,
    Heartbeat,
}

/// A join, a sync or a heartbeat without a response yet.
#[derive(Debug)]
pub(super) struct ClassicCall {
    session: u32,
    member: MemberId,
    step: Step,
    generation: i32,
    sent_us: u64,
}

impl ClassicGroup {
    pub(in crate::clients) fn new(seed: u64) -> ClassicGroup {
        ClassicGroup { random: Random::new(seed, "classic members"), members: Vec::new(), last_number: 0 }
    }

    /// Whether all members have their assignments of one generation, and have been told since `since_us` that it lasts.
    pub(super) fn is_stable(&self, since_us: u64) -> bool {
        self.members.iter().all(|member| {
            (member.step, member.generation()) == (Step::Heartbeat, self.members[0].generation())
                && member.confirmed_us > since_us
        })
    }

    fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    /// The first member is static.
    fn new_member(&mut self, slot: usize, stalled_until_us: u64) -> ClassicMember {
        ClassicMember {
            session: self.next_number(),
            is_static: slot == 0,
            timeout_us: self.random.between(1_500..=4_000) * 1_000,
            stalled_until_us,
            ..ClassicMember::default()
        }
    }

    pub(super) fn answered(
        &mut self,
        call: history::CallId,
        asked: &ClassicCall,
        outcome: Result<Reply, Error>,
        coordinator: QuorumId,
        context: &mut SimContext,
    ) {
        if let Ok(reply) = &outcome {
            record_reply(call, asked, reply, context);
        }
        let Some(slot) = self.members.iter().position(|member| member.session == asked.session) else {
            return;
        };
        let member = &mut self.members[slot];
        let is_awaited = member.waits_for.map(history_id) == Some(call) || asked.step == Step::Heartbeat;
        if !is_awaited || (asked.step, asked.generation) != (member.step, member.generation()) {
            return;
        }
        match outcome {
            Ok(Reply::Pending(())) => member.is_pending = asked.step == Step::Join,
            Ok(Reply::Joined(joined)) => {
                if joined.skip_assignment {
                    sometimes!("a classic leader came back without a rebalance");
                }
                member.joined.push(joined);
                (member.step, member.is_pending, member.confirmed_us) = (Step::Sync, false, 0);
            }
            Ok(Reply::Synced(_)) => member.step = Step::Heartbeat,
            Ok(Reply::Done(())) => member.confirmed_us = asked.sent_us,
            Err(Error::RebalanceInProgress { .. } | Error::FencedMember { .. }) => {
                // With a cooperative assignor, metadata change from one generation to the next.
                member.metadata += u32::from(self.random.one_in(2));
                (member.step, member.is_pending) = (Step::Join, false);
            }
            Err(Error::UnknownMember { .. } | Error::InstanceInUse { .. }) => {
                // A broker's clock may be a tenth too fast. A late join of its predecessor may replace a static member.
                let timeout_us = if member.is_static { 0 } else { member.timeout_us * 9 / 10 };
                let expelled =
                    GroupFact::Expelled { member: MemberId(member.session), coordinator, timeout_us };
                record(GROUP, expelled, context);
                self.members[slot] = self.new_member(slot, 0);
            }
            _ => {}
        }
    }
}

impl ClassicMember {
    fn id(&self) -> String {
        format!("{}-{}", if self.is_static { "static" } else { "dynamic" }, self.session)
    }

    fn instance(&self) -> String {
        if self.is_static { "static".to_owned() } else { String::new() }
    }

    fn generation(&self) -> i32 {
        self.joined.last().map_or(0, |joined| joined.generation)
    }

    fn join(&self) -> Request {
        let timeout_ms = (self.timeout_us / 1_000) as u32;
        Request::Join(Join {
            group: group_name(GROUP),
            member: self.id(),
            is_new: self.joined.is_empty(),
            is_repeat: self.is_pending,
            is_returning: !self.joined.is_empty(),
            profile: Profile {
                instance: self.instance(),
                session_timeout_ms: timeout_ms,
                ..Profile::default()
            },
            protocol_type: "consumer".to_owned(),
            protocols: vec![Protocol {
                name: "range".to_owned(),
                metadata: self.metadata.to_string().into(),
            }],
        })
    }

    fn sync(&self, joined: &Joined, plan: u32) -> Request {
        let assignments = joined.members.iter().map(|to| MemberAssignment {
            member: to.id.clone(),
            assignment: format!("{} {plan}", in_generations(&to.id).0).into(),
        });
        Request::Sync(SyncAssignment {
            group: group_name(GROUP),
            member: self.id(),
            instance: self.instance(),
            generation: joined.generation,
            assignments: assignments.collect(),
            ..SyncAssignment::default()
        })
    }

    fn heartbeat(&self) -> Request {
        Request::ClassicHeartbeat(ClassicHeartbeat {
            group: group_name(GROUP),
            member: self.id(),
            instance: self.instance(),
            generation: self.generation(),
            user: String::new(),
        })
    }
}

impl Clients {
    pub(super) fn run_classic_members(&mut self, io: &mut ClientIo<'_>) {
        let (now_us, has_faults) = (io.context.now_us(), self.healed_at_us.is_none());
        for slot in 0..self.config.groups.classic_members as usize {
            let classic = &mut self.classic;
            if slot == classic.members.len() {
                let member = classic.new_member(slot, 0);
                classic.members.push(member);
            }
            if has_faults && now_us < classic.members[slot].stalled_until_us {
                continue;
            }
            if has_faults && classic.random.one_in(self.config.groups.upset_turns) {
                self.upset_classic(slot, io);
                continue;
            }
            self.take_classic_step(slot, io);
            let joined = &self.classic.members[slot].joined;
            if has_faults && !joined.is_empty() && self.classic.random.one_in(LATE_TURNS) {
                let past = self.classic.random.pick(&joined[joined.len().saturating_sub(2)..]).clone();
                self.send_sync(slot, &past, io);
                self.commit_classic(slot, past.generation, io);
            }
        }
    }

    fn take_classic_step(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let member = &self.classic.members[slot];
        if member.waits_for.is_some_and(|call| self.calls.contains_key(&call)) {
            return;
        }
        let (session, generation) = (MemberId(member.session), member.generation());
        match member.step {
            Step::Join => {
                let call = self.call_classic(slot, Step::Join, generation, member.join(), io);
                self.classic.members[slot].waits_for = Some(call);
            }
            Step::Sync => {
                let joined = member.joined.last().expect("a member syncs after it has joined").clone();
                self.classic.members[slot].waits_for = Some(self.send_sync(slot, &joined, io));
            }
            Step::Heartbeat => {
                let heartbeat = member.heartbeat();
                if self.classic.random.one_in(HEARTBEAT_TURNS) {
                    let call =
                        history_id(self.call_classic(slot, Step::Heartbeat, generation, heartbeat, io));
                    record(GROUP, GroupFact::HeartbeatSent { call, member: session }, io.context);
                }
                if self.classic.random.one_in(COMMIT_TURNS) {
                    self.commit_classic(slot, generation, io);
                }
            }
        }
    }

    fn upset_classic(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let classic = &mut self.classic;
        let member = &mut classic.members[slot];
        let until_us = io.context.now_us() + classic.random.below(member.timeout_us * 3 / 2);
        match classic.random.below(6) {
            0 | 1 => member.stalled_until_us = until_us,
            2 => member.step = Step::Join,
            3 => {
                let leave =
                    ClassicLeave { group: group_name(GROUP), member: member.id(), ..Default::default() };
                classic.members[slot] = classic.new_member(slot, until_us);
                self.call_group(GROUP, CallKind::Ignored, Request::ClassicLeave(leave), io);
            }
            _ => classic.members[slot] = classic.new_member(slot, 0),
        }
    }

    fn send_sync(&mut self, slot: usize, joined: &Joined, io: &mut ClientIo<'_>) -> CallId {
        let plan = self.classic.next_number();
        self.call_classic(
            slot,
            Step::Sync,
            joined.generation,
            self.classic.members[slot].sync(joined, plan),
            io,
        )
    }

    fn call_classic(
        &mut self,
        slot: usize,
        step: Step,
        generation: i32,
        request: Request,
        io: &mut ClientIo<'_>,
    ) -> CallId {
        let sender = &self.classic.members[slot];
        let (session, member, sent_us) = (sender.session, in_generations(&sender.id()), io.context.now_us());
        self.call_group(
            GROUP,
            CallKind::Classic(ClassicCall { session, member, step, generation, sent_us }),
            request,
            io,
        )
    }

    /// Commits an offset that no other commit has, and asks what is committed.
    fn commit_classic(&mut self, slot: usize, generation: i32, io: &mut ClientIo<'_>) {
        let Some(&partition) = self.groups.partitions(|topic| topic.name == MAIN).first() else { return };
        let offset = Offset(self.classic.next_number().into());
        record(
            GROUP,
            GroupFact::Delivered { member: None, partition, offsets: Offset(0)..offset },
            io.context,
        );
        let (member, offsets) = (&self.classic.members[slot], BTreeMap::from([(partition, offset)]));
        let by = Some((MemberId(member.session), generation));
        let request = Request::Commit(Commit {
            group: group_name(GROUP),
            member: member.id(),
            epoch: generation,
            offsets: positions(&offsets),
            instance: member.instance(),
        });
        let call = history_id(self.call_group(GROUP, CallKind::Commit, request, io));
        record(GROUP, GroupFact::CommitSent { call, by, offsets }, io.context);
        self.fetch_offsets(GROUP, None, vec![partition], io);
    }
}

/// Records a reply, also one that no member waits for any more.
fn record_reply(call: history::CallId, asked: &ClassicCall, reply: &Reply, context: &mut SimContext) {
    let ClassicCall { member, generation, .. } = *asked;
    let fact = match reply {
        Reply::Joined(Joined { generation, leader, members, .. }) => {
            let members = BTreeSet::from_iter(members.iter().map(|member| in_generations(&member.id)));
            let members = (!members.is_empty()).then_some(members);
            GroupFact::Joined { generation: *generation, leader: in_generations(leader), members }
        }
        Reply::Synced(synced) => {
            let text = String::from_utf8_lossy(&synced.assignment);
            let plan = text.strip_prefix(&format!("{} ", member.0)).and_then(|plan| plan.parse().ok());
            GroupFact::Synced { generation, member, plan }
        }
        Reply::Done(()) => GroupFact::HeartbeatAnswered { call, epoch: generation, assignment: None },
        _ => return,
    };
    record(GROUP, fact, context);
}

/// The id under which the history lists a member in generations.
fn in_generations(id: &str) -> MemberId {
    id.strip_prefix("dynamic-").and_then(|session| session.parse().ok()).map_or(STATIC, MemberId)
}
