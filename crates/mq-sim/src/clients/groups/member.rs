//! Members of groups. Each runs a broker's [`Membership`], for a client that is slow to release partitions, stalls, dies
//! and comes back. Some of their requests arrive long after they were made.

use super::{CallKind, from_engine, group_name, positions, record, to_engine};
use crate::clients::admin::MAIN;
use crate::clients::{ClientIo, Clients, history_id};
use crate::context::SimContext;
use crate::random::Random;
use crate::sometimes;
use mq_checker::history::{Assignment, CallId, GroupFact, GroupId, GroupPartition, MemberId};
use mq_groups::client::membership::Membership;
use mq_model::api::Error;
use mq_model::groups::{
    Commit, Heartbeat, HeldPartition, Owned, Profile, RemoveMember, Reply, Request, Subscription,
};
use mq_model::image::Topic;
use mq_types::Offset;
use std::collections::BTreeMap;

/// A member fetches in one of so many turns.
const FETCH_TURNS: u64 = 2;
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
    joins_in_flight: u32,
    /// The latest epoch that a copy of the join was given. The member may have expired between two copies, and then an
    /// earlier epoch is refused at once.
    joined_epoch: i32,
    /// The member's id and profile, and the subscription that its client has chosen last.
    join: Heartbeat,
    membership: Membership,
    awaited: Option<Awaited>,
    held: BTreeMap<GroupPartition, Held>,
    /// The end of the lease that the coordinator has granted, whatever `membership` takes it to be.
    granted_until_us: u64,
    stalled_until_us: u64,
    /// What the member could have sent at the end of each earlier epoch, and just before each release.
    past: Vec<(Heartbeat, BTreeMap<GroupPartition, Held>)>,
}

/// The member's latest heartbeat, which is repeated until it is answered.
#[derive(Debug)]
struct Awaited {
    heartbeat: Heartbeat,
    made_us: u64,
    sends_at_us: u64,
}

/// One copy of a heartbeat.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentHeartbeat {
    member: MemberId,
    made_us: u64,
    sent_us: u64,
    is_join: bool,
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
        let Subscription { topics, pattern, .. } = self.join.subscription.as_ref().expect("a join has one");
        topics.contains(&topic.name) || (!pattern.is_empty() && topic.name.starts_with(SIDE))
    }

    /// Whether this is a static member that cannot join, because `other` has its name.
    pub(super) fn is_kept_out_by(&self, other: &Member) -> bool {
        self.membership.epoch() == 0
            && other.membership.epoch() > 0
            && self.membership.is_static()
            && self.join.profile.instance == other.join.profile.instance
    }

    pub(super) fn has_lease(&self, now_us: u64) -> bool {
        self.membership.has_lease(now_us / 1_000)
    }

    fn timeout_us(&self) -> u64 {
        u64::from(self.join.profile.session_timeout_ms) * 1_000
    }

    /// The next offset in each partition whose committed offset is fetched.
    pub(super) fn positions(&self) -> impl Iterator<Item = (GroupPartition, Offset)> {
        positions_in(&self.held)
    }

    /// Returns false if the member has lost the partition, or is not at `from` any more.
    pub(super) fn move_position(&mut self, partition: GroupPartition, from: Offset, to: Offset) -> bool {
        let held = self.held.get_mut(&partition).filter(|held| held.next_offset == Some(from));
        held.map(|held| held.next_offset = Some(to)).is_some()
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

    fn remember(&mut self) {
        let owned = Some(Owned { partitions: self.held.keys().map(to_engine).collect() });
        let heartbeat = Heartbeat { epoch: self.membership.epoch(), owned, ..self.join.clone() };
        self.past.push((heartbeat, self.held.clone()));
    }

    /// Follows a new assignment.
    fn adopt(&mut self, release_at_us: u64) {
        let assignment = to_history(self.membership.assignment());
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

    /// One session in three restarts its rebalance timeout with each commit. The others can still run into it.
    fn report_progress(&mut self) {
        if self.session.0.is_multiple_of(3) && self.held.values().any(|held| held.release_at_us.is_some()) {
            sometimes!("a member reported progress during a revocation");
            self.membership.note_progress();
        }
    }

    fn release_due(&mut self, context: &mut SimContext) {
        let now_us = context.now_us();
        let is_due = |held: &Held| held.release_at_us.is_some_and(|at_us| at_us <= now_us);
        if self.held.values().any(is_due) {
            self.remember();
            self.held.retain(|_, held| !is_due(held));
            self.awaited = None;
            self.membership.beat_now();
            self.record_reads(context);
        }
    }

    fn record_reads(&self, context: &mut SimContext) {
        let (partitions, until_us) = (self.held.keys().copied().collect(), self.granted_until_us);
        record(self.group, GroupFact::Reads { member: self.session, partitions, until_us }, context);
    }
}

impl Clients {
    pub(super) fn new_member(&mut self, slot: usize) -> Member {
        self.new_session(slot, None)
    }

    /// The third and the fifth member are static and have the same name, for which they compete.
    fn new_session(&mut self, slot: usize, id: Option<String>) -> Member {
        self.groups.sessions_count += 1;
        let (group, session) = (GroupId(slot as u32 % self.config.groups.groups), self.groups.sessions_count);
        let timeout_ms = self.random.scaled(1_000..=7_000) as u32;
        let join = Heartbeat {
            group: group_name(group),
            member: id.unwrap_or_else(|| format!("member-{session}")),
            session: session.into(),
            profile: Profile {
                instance: if matches!(slot, 2 | 4) { "static".to_owned() } else { String::new() },
                session_timeout_ms: timeout_ms,
                rebalance_timeout_ms: timeout_ms,
                ..Profile::default()
            },
            subscription: Some(draw_subscription(&mut self.random)),
            ..Heartbeat::default()
        };
        Member {
            group,
            session: MemberId(session),
            joins_in_flight: 0,
            joined_epoch: 0,
            membership: Membership::new(join.clone()),
            join,
            awaited: None,
            held: BTreeMap::new(),
            granted_until_us: 0,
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
        let (group, session) = (member.group, member.session);
        if !unknown.is_empty() {
            self.fetch_offsets(group, Some(session), unknown, io);
        }
        if self.random.one_in(FETCH_TURNS) {
            self.fetch_for_member(slot, io);
        }
        // A member whose lease has ended delivers no more, but still commits.
        if self.random.one_in(COMMIT_TURNS) {
            self.groups.members[slot].report_progress();
            let member = &self.groups.members[slot];
            self.commit(slot, member.membership.epoch(), member.positions().collect(), io);
        }
        self.send_heartbeat(slot, io);
        if has_faults && self.random.one_in(LATE_TURNS) {
            self.send_late_requests(slot, io);
        }
    }

    fn upset(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let member = &mut self.groups.members[slot];
        let until_us = io.context.now_us() + self.random.below(member.timeout_us() * 3 / 2);
        match self.random.below(8) {
            0..3 => member.stalled_until_us = until_us,
            3 => {
                let subscription = draw_subscription(&mut self.random);
                member.membership.subscribe(subscription.clone());
                member.join.subscription = Some(subscription);
            }
            4 => {
                let coming_back = self.random.one_in(2);
                self.leave(slot, coming_back, until_us, io);
            }
            5 if member.joins_in_flight == 0 => {
                sometimes!("a member came back with a new session");
                let old = self.replace_member(slot, 0, io.context);
                self.groups.members[slot] = self.new_session(slot, Some(old.join.member));
            }
            kind => {
                let Member { group, join: Heartbeat { member, .. }, .. } =
                    self.replace_member(slot, until_us, io.context);
                if kind == 6 {
                    let request = RemoveMember { group: group_name(group), member, validate_only: false };
                    self.call_group(group, CallKind::Ignored, Request::RemoveMember(request), io);
                }
            }
        }
    }

    /// Lets a member leave. Its successor joins at `join_at_us`.
    pub(super) fn leave(&mut self, slot: usize, coming_back: bool, join_at_us: u64, io: &mut ClientIo<'_>) {
        let mut old = self.replace_member(slot, join_at_us, io.context);
        let request = old.membership.leave(coming_back);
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

    /// Sends the heartbeat that is due. A copy follows if there is no reply, as from a broker that looks for the leader.
    fn send_heartbeat(&mut self, slot: usize, io: &mut ClientIo<'_>) {
        let (member, now_us) = (&mut self.groups.members[slot], io.context.now_us());
        let (now_ms, repeats_after_us) = (now_us / 1_000, member.timeout_us() / 4);
        member.awaited.take_if(|_| now_ms >= member.membership.gives_up_at_ms());
        if member.awaited.is_none() && now_ms >= member.membership.next_heartbeat_ms() {
            let heartbeat =
                member.membership.heartbeat(now_ms, || member.held.keys().map(to_engine).collect());
            member.awaited = Some(Awaited { heartbeat, made_us: now_us, sends_at_us: now_us });
        }
        let Some(awaited) = member.awaited.as_mut().filter(|it| it.sends_at_us <= now_us) else { return };
        awaited.sends_at_us = now_us + repeats_after_us;
        let is_join = awaited.heartbeat.epoch == 0;
        let sent =
            SentHeartbeat { member: member.session, made_us: awaited.made_us, sent_us: now_us, is_join };
        member.joins_in_flight += u32::from(is_join);
        let (group, request) = (member.group, Request::Heartbeat(awaited.heartbeat.clone()));
        let call = history_id(self.call_group(group, CallKind::Heartbeat(sent), request, io));
        record(group, GroupFact::HeartbeatSent { call, member: sent.member }, io.context);
    }

    pub(super) fn heartbeat_answered(
        &mut self,
        call: CallId,
        sent: SentHeartbeat,
        outcome: Result<Reply, Error>,
        context: &mut SimContext,
    ) {
        let Some(slot) = self.groups.slot(sent.member) else { return };
        let coordinator = self.groups.coordinator(self.groups.members[slot].group);
        let member = &mut self.groups.members[slot];
        member.joins_in_flight -= u32::from(sent.is_join);
        match outcome {
            Ok(Reply::Heartbeat(reply)) => {
                let (epoch, assignment) = (reply.epoch, reply.assignment.as_ref().map(to_history));
                record(member.group, GroupFact::HeartbeatAnswered { call, epoch, assignment }, context);
                if sent.is_join {
                    member.joined_epoch = member.joined_epoch.max(epoch);
                }
                if member.awaited.take_if(|awaited| awaited.made_us == sent.made_us).is_none() {
                    return;
                }
                let is_new = epoch != member.membership.epoch();
                if is_new && !sent.is_join {
                    member.remember();
                }
                member.granted_until_us = sent.sent_us + u64::from(reply.lease_ms) * 1_000;
                member.membership.answered(reply);
                if is_new {
                    let is_slow = self.healed_at_us.is_none() && self.random.one_in(2);
                    let delay_us = if is_slow { self.random.below(member.timeout_us() * 2) } else { 0 };
                    member.adopt(context.now_us() + delay_us);
                }
                member.record_reads(context);
            }
            Err(
                Error::UnknownMember { .. } | Error::RebalanceTimeout { .. } | Error::FencedMember { .. },
            ) => {
                sometimes!("a member was expelled");
                // A broker's clock may be a tenth too fast. A rival may replace a static member when its lease has
                // ended.
                let percent = if member.membership.is_static() { 66 } else { 90 };
                let may_have_expired = member.membership.epoch() < member.joined_epoch;
                let timeout_us = if may_have_expired { 0 } else { member.timeout_us() * percent / 100 };
                record(
                    member.group,
                    GroupFact::Expelled { member: member.session, coordinator, timeout_us },
                    context,
                );
                self.replace_member(slot, 0, context);
            }
            Err(Error::InstanceInUse { .. }) => sometimes!("a static member waited for its predecessor"),
            Err(Error::NotLeader { .. }) => member.awaited.iter_mut().for_each(|it| it.sends_at_us = 0),
            _ => {}
        }
    }

    fn commit(
        &mut self,
        slot: usize,
        epoch: i32,
        offsets: BTreeMap<GroupPartition, Offset>,
        io: &mut ClientIo<'_>,
    ) {
        if offsets.is_empty() {
            return;
        }
        let Member { group, session, ref join, .. } = self.groups.members[slot];
        let request = Commit {
            group: group_name(group),
            member: join.member.clone(),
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
            let (heartbeat, held) = self.random.pick(&member.past);
            let (epoch, offsets) = (heartbeat.epoch, positions_in(held).collect());
            let request = Request::Heartbeat(heartbeat.clone());
            self.call_group(member.group, CallKind::Ignored, request, io);
            self.commit(slot, epoch, offsets, io);
        }
    }
}

fn positions_in(held: &BTreeMap<GroupPartition, Held>) -> impl Iterator<Item = (GroupPartition, Offset)> {
    held.iter().filter_map(|(partition, held)| Some((*partition, held.next_offset?)))
}

fn to_history(given: &mq_model::groups::Assignment) -> Assignment {
    let set = |held: &[HeldPartition]| held.iter().map(|held| from_engine(held.partition)).collect();
    Assignment { partitions: set(&given.partitions), revoking: set(&given.revoking) }
}

fn draw_subscription(random: &mut Random) -> Subscription {
    let (topics, pattern) = match random.below(4) {
        0 => (vec![MAIN.to_owned()], String::new()),
        1 => (vec![MAIN.to_owned(), format!("{SIDE}0")], String::new()),
        2 => (vec![MAIN.to_owned()], format!("{SIDE}.*")),
        _ => (Vec::new(), format!("{SIDE}.*")),
    };
    let assignor = (*random.pick(&["", "uniform", "range"])).to_owned();
    Subscription { topics, pattern, assignor, permitted: None }
}
