//! Members of groups. They keep to the protocol, but are slow to release partitions, stall, die and come back, and some
//! of their requests arrive long after they were made.

use super::{CallKind, from_engine, group_name, positions, record, to_engine};
use crate::clients::admin::MAIN;
use crate::clients::{ClientIo, Clients, history_id};
use crate::context::SimContext;
use crate::random::Random;
use crate::sometimes;
use mq_checker::history::{Assignment, CallId, GroupFact, GroupId, GroupPartition, MemberId};
use mq_engine::api::Error;
use mq_engine::controller::Topic;
use mq_engine::groups::{
    Commit, Heartbeat, HeldPartition, Leave, Owned, Profile, RemoveMember, Reply, Request, Subscription,
};
use mq_types::Offset;
use std::collections::BTreeMap;

/// The longest time between two heartbeats, in microseconds.
const HEARTBEAT_US_MAX: u64 = 700_000;
/// A member commits in one of so many turns.
const COMMIT_TURNS: u64 = 6;
/// In one of so many turns, a heartbeat or a commit of an earlier epoch arrives.
const LATE_TURNS: u64 = 15;
/// The beginning of the names of the topics that come and go.
const SIDE: &str = "side-";

/// One session of a member.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) group: GroupId,
    pub(super) session: MemberId,
    /// Joins that may still arrive. They would fence a later session with the same id.
    pub(super) joins_in_flight: u32,
    id: String,
    /// The name of a static member; empty: none.
    instance: String,
    timeout_us: u64,
    subscription: Subscription,
    epoch: i32,
    held: BTreeMap<GroupPartition, Held>,
    lease_until_us: u64,
    next_heartbeat_us: u64,
    stalled_until_us: u64,
    /// The partitions that the member had at the end of each earlier epoch, and just before each release.
    past: Vec<(i32, BTreeMap<GroupPartition, Held>)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Held {
    /// `None` until the committed offset is fetched.
    next_offset: Option<Offset>,
    /// `None` unless the partition is revoked.
    release_at_us: Option<u64>,
}

impl Member {
    pub(super) fn wants(&self, topic: &Topic) -> bool {
        let Subscription { topics, pattern, .. } = &self.subscription;
        topics.contains(&topic.name) || (!pattern.is_empty() && topic.name.starts_with(SIDE))
    }

    /// Whether this is a static member that cannot join, because `other` has its name.
    pub(super) fn is_kept_out_by(&self, other: &Member) -> bool {
        self.epoch == 0 && other.epoch > 0 && !self.instance.is_empty() && self.instance == other.instance
    }

    pub(super) fn has_lease(&self, now_us: u64) -> bool {
        now_us < self.lease_until_us
    }

    pub(super) fn reads(&self, partition: GroupPartition) -> bool {
        self.held
            .get(&partition)
            .is_some_and(|held| held.next_offset.is_some() && held.release_at_us.is_none())
    }

    pub(super) fn start_at(&mut self, committed: &BTreeMap<GroupPartition, Option<Offset>>) {
        for (partition, held) in &mut self.held {
            held.next_offset =
                held.next_offset.or(committed.get(partition).map(|found| found.unwrap_or_default()));
        }
    }

    fn heartbeat(&self, epoch: i32, held: &BTreeMap<GroupPartition, Held>) -> Heartbeat {
        let timeout_ms = (self.timeout_us / 1_000) as u32;
        Heartbeat {
            group: group_name(self.group),
            member: self.id.clone(),
            epoch,
            session: self.session.0.into(),
            profile: Profile {
                instance: self.instance.clone(),
                session_timeout_ms: timeout_ms,
                rebalance_timeout_ms: timeout_ms,
                ..Profile::default()
            },
            subscription: Some(self.subscription.clone()),
            owned: Some(Owned { partitions: held.keys().map(to_engine).collect() }),
            ..Heartbeat::default()
        }
    }

    fn adopt(&mut self, epoch: i32, assignment: &Assignment, release_at_us: u64) {
        if self.epoch > 0 {
            self.past.push((self.epoch, self.held.clone()));
        }
        (self.epoch, self.next_heartbeat_us) = (epoch, 0);
        let before = std::mem::take(&mut self.held);
        for partition in &assignment.partitions {
            let mut held = before.get(partition).copied().unwrap_or_default();
            if held.release_at_us.take().is_some() {
                sometimes!("a revoked partition was given back");
            }
            self.held.insert(*partition, held);
        }
        for (partition, mut held) in
            before.into_iter().filter(|(partition, _)| assignment.revoking.contains(partition))
        {
            held.release_at_us.get_or_insert(release_at_us);
            self.held.insert(partition, held);
        }
    }

    fn release_due(&mut self, context: &mut SimContext) {
        let now_us = context.now_us();
        let is_due = |held: &Held| held.release_at_us.is_some_and(|at_us| at_us <= now_us);
        if self.held.values().any(is_due) {
            self.past.push((self.epoch, self.held.clone()));
            self.held.retain(|_, held| !is_due(held));
            self.next_heartbeat_us = 0;
            self.record_reads(context);
        }
    }

    fn record_reads(&self, context: &mut SimContext) {
        let (partitions, until_us) = (self.held.keys().copied().collect(), self.lease_until_us);
        record(self.group, GroupFact::Reads { member: self.session, partitions, until_us }, context);
    }
}

impl Clients {
    /// The third and the fifth member are static and have the same name, for which they compete.
    pub(super) fn new_member(&mut self, slot: usize) -> Member {
        self.groups.sessions_count += 1;
        Member {
            group: GroupId(slot as u32 % self.config.groups.groups),
            session: MemberId(self.groups.sessions_count),
            joins_in_flight: 0,
            id: format!("member-{}", self.groups.sessions_count),
            instance: if matches!(slot, 2 | 4) { "static".to_owned() } else { String::new() },
            timeout_us: self.random.scaled(1_000..=7_000) * 1_000,
            subscription: draw_subscription(&mut self.random),
            epoch: 0,
            held: BTreeMap::new(),
            lease_until_us: 0,
            next_heartbeat_us: 0,
            stalled_until_us: 0,
            past: Vec::new(),
        }
    }

    pub(super) fn run_member(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let (now_us, has_faults) = (io.context.now_us(), self.healed_at_us.is_none());
        let member = &mut self.groups.members[slot];
        if has_faults && now_us < member.stalled_until_us {
            return;
        }
        if has_faults && self.random.one_in(self.config.groups.upset_turns) {
            return self.upset(slot, io);
        }
        member.release_due(io.context);
        let unknown = member.held.iter().filter(|(_, held)| held.next_offset.is_none());
        let unknown = Vec::from_iter(unknown.map(|(partition, _)| *partition));
        let (group, session, is_heartbeat_due) =
            (member.group, member.session, now_us >= member.next_heartbeat_us);
        if !unknown.is_empty() {
            self.fetch_offsets(group, Some(session), unknown, io);
        }
        if self.random.one_in(COMMIT_TURNS) {
            self.read_and_commit(slot, io);
        }
        if is_heartbeat_due {
            self.send_heartbeat(slot, io);
        }
        if has_faults && self.random.one_in(LATE_TURNS) {
            self.send_late_requests(slot, io);
        }
    }

    fn upset(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let member = &mut self.groups.members[slot];
        let until_us = io.context.now_us() + self.random.below(member.timeout_us * 3 / 2);
        match self.random.below(8) {
            0..3 => member.stalled_until_us = until_us,
            3 => member.subscription = draw_subscription(&mut self.random),
            4 => {
                let coming_back = self.random.one_in(2);
                self.leave(slot, coming_back, until_us, io);
            }
            5 if member.joins_in_flight == 0 => {
                sometimes!("a member came back with a new session");
                let old = self.replace_member(slot, 0, io.context);
                self.groups.members[slot].id = old.id;
            }
            kind => {
                let Member { group, id: member, .. } = self.replace_member(slot, until_us, io.context);
                if kind == 6 {
                    let request = RemoveMember { group: group_name(group), member, validate_only: false };
                    self.call_group(group, CallKind::Ignored, Request::RemoveMember(request), io);
                }
            }
        }
    }

    /// Lets a member leave. Its successor joins at `join_at_us`.
    pub(super) fn leave(&mut self, slot: usize, coming_back: bool, join_at_us: u64, io: &mut ClientIo<'_>) {
        let old = self.replace_member(slot, join_at_us, io.context);
        let request = Heartbeat { leave: Some(Leave { coming_back }), ..old.heartbeat(old.epoch, &old.held) };
        self.call_group(old.group, CallKind::Ignored, Request::Heartbeat(request), io);
    }

    /// Ends a member's session without a word to its coordinator, and returns the member.
    fn replace_member(&mut self, slot: usize, join_at_us: u64, context: &mut SimContext) -> Member {
        let successor = Member { stalled_until_us: join_at_us, ..self.new_member(slot) };
        let mut old = std::mem::replace(&mut self.groups.members[slot], successor);
        old.held.clear();
        old.record_reads(context);
        old
    }

    fn send_heartbeat(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let (member, sent_us) = (&mut self.groups.members[slot], io.context.now_us());
        let (group, session, is_join) = (member.group, member.session, member.epoch == 0);
        let interval_us = HEARTBEAT_US_MAX.min(member.timeout_us / 4);
        member.next_heartbeat_us = sent_us + interval_us;
        member.joins_in_flight += u32::from(is_join);
        let max_wait_ms = if self.random.one_in(2) { (interval_us / 2_000) as u32 } else { 0 };
        let request =
            Request::Heartbeat(Heartbeat { max_wait_ms, ..member.heartbeat(member.epoch, &member.held) });
        let call =
            self.call_group(group, CallKind::Heartbeat { member: session, sent_us, is_join }, request, io);
        record(group, GroupFact::HeartbeatSent { call: history_id(call), member: session }, io.context);
    }

    pub(super) fn heartbeat_answered(
        &mut self,
        slot: usize,
        (call, sent_us): (CallId, u64),
        outcome: Result<Reply, Error>,
        context: &mut SimContext,
    ) {
        let coordinator = self.groups.coordinator(self.groups.members[slot].group);
        let member = &mut self.groups.members[slot];
        match outcome {
            Ok(Reply::Heartbeat(reply)) => {
                let set =
                    |held: Vec<HeldPartition>| held.iter().map(|held| from_engine(held.partition)).collect();
                let assignment = reply.assignment.map(|given| Assignment {
                    partitions: set(given.partitions),
                    revoking: set(given.revoking),
                });
                if let Some(assignment) = assignment.as_ref().filter(|_| reply.epoch > member.epoch) {
                    let is_slow = self.healed_at_us.is_none() && self.random.one_in(2);
                    let delay_us = if is_slow { self.random.below(member.timeout_us * 2) } else { 0 };
                    member.adopt(reply.epoch, assignment, context.now_us() + delay_us);
                }
                record(
                    member.group,
                    GroupFact::HeartbeatAnswered { call, epoch: reply.epoch, assignment },
                    context,
                );
                if reply.epoch == member.epoch {
                    member.lease_until_us =
                        member.lease_until_us.max(sent_us + u64::from(reply.lease_ms) * 1_000);
                    member.record_reads(context);
                }
            }
            Err(Error::UnknownMember { .. } | Error::FencedMember { .. }) => {
                sometimes!("a member was expelled");
                // A broker's clock may be a tenth too fast. A rival may replace a static member when its lease has
                // ended.
                let percent = if member.instance.is_empty() { 90 } else { 66 };
                let timeout_us = member.timeout_us * percent / 100;
                record(
                    member.group,
                    GroupFact::Expelled { member: member.session, coordinator, timeout_us },
                    context,
                );
                self.replace_member(slot, 0, context);
            }
            Err(Error::InstanceInUse { .. }) => sometimes!("a static member waited for its predecessor"),
            Err(Error::NotLeader { .. }) => member.next_heartbeat_us = 0,
            _ => {}
        }
    }

    /// A member whose lease has ended reads no more, but still commits.
    fn read_and_commit(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let member = &mut self.groups.members[slot];
        let has_lease = member.has_lease(io.context.now_us());
        for (&partition, held) in member.held.iter_mut().filter(|_| has_lease) {
            if let Some(next) = &mut held.next_offset {
                // Long steps make the offsets of different commits differ.
                let offsets = *next..Offset(next.0 + self.random.between(1..=1_000));
                *next = offsets.end;
                record(member.group, GroupFact::Delivered { partition, offsets }, io.context);
            }
        }
        let (epoch, held) = (member.epoch, member.held.clone());
        self.commit(slot, epoch, &held, io);
    }

    fn commit(
        &mut self,
        slot: usize,
        epoch: i32,
        held: &BTreeMap<GroupPartition, Held>,
        io: &mut ClientIo<'_>,
    ) {
        let offsets = BTreeMap::from_iter(
            held.iter().filter_map(|(partition, held)| Some((*partition, held.next_offset?))),
        );
        if offsets.is_empty() {
            return;
        }
        let Member { group, session, ref id, .. } = self.groups.members[slot];
        let request = Commit {
            group: group_name(group),
            member: id.clone(),
            epoch,
            offsets: positions(&offsets),
            ..Commit::default()
        };
        let call = history_id(self.call_group(group, CallKind::Commit, Request::Commit(request), io));
        record(group, GroupFact::CommitSent { call, by: Some((session, epoch)), offsets }, io.context);
    }

    /// Sends what the member could have sent earlier, through a broker that has stalled since.
    fn send_late_requests(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let member = &self.groups.members[slot];
        if !member.past.is_empty() {
            let (epoch, held) = self.random.pick(&member.past).clone();
            let request = Request::Heartbeat(member.heartbeat(epoch, &held));
            self.call_group(member.group, CallKind::Ignored, request, io);
            self.commit(slot, epoch, &held, io);
        }
    }
}

fn draw_subscription(random: &mut Random) -> Subscription {
    let (topics, pattern) = match random.below(4) {
        0 => (vec![MAIN.to_owned()], String::new()),
        1 => (vec![MAIN.to_owned(), format!("{SIDE}0")], String::new()),
        2 => (vec![MAIN.to_owned()], format!("{SIDE}.*")),
        _ => (Vec::new(), format!("{SIDE}.*")),
    };
    Subscription { topics, pattern, assignor: (*random.pick(&["", "uniform", "range"])).to_owned() }
}
