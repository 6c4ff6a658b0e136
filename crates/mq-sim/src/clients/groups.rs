//! The clients of consumer groups: members, and an operator who seeks, watches offsets and disturbs the coordinators.

mod classic;
mod member;
mod migrating;
mod operator;
mod reading;
mod streams;

use super::{ClientIo, Clients, Purpose, history_id};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::context::SimContext;
use crate::event_queue::{BrokerIndex, CallId, Event};
use crate::random::Random;
use crate::sometimes;
use classic::ClassicCall;
pub(super) use classic::ClassicGroup;
use member::{Member, SentHeartbeat};
use migrating::{MigratingCall, MigratingGroup};
use mq_checker::history::{Fact, GroupFact, GroupId, GroupPartition, MemberId};
use mq_groups::Options;
use mq_model::api::{self, Error};
use mq_model::groups::{FetchOffsets, PartitionOffset, Reply, Request, TopicPartition};
use mq_model::image::{Image, Topic};
use mq_types::{Offset, QuorumId};
pub(super) use reading::MemberFetch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use streams::StreamJoin;
pub(super) use streams::Streams;

/// How often members and the operator act, in microseconds.
const TURN_US: u64 = 100_000;
/// A classic group counts as stable if all members have had a good heartbeat within so many microseconds.
const STABLE_US: u64 = 1_000_000;

/// The options of the groups of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupOptions {
    /// The number of members in all groups; 0: the run has no groups.
    pub(crate) members: u32,
    groups: u32,
    /// The number of members in one more group, which is a classic one.
    pub(crate) classic_members: u32,
    /// The number of members in one more group, which changes its protocol back and forth.
    pub(crate) migrating_members: u32,
    pub(crate) has_transactions: bool,
    pub(crate) coordinators: u32,
    pub(crate) of_engine: Options,
    /// In one of so many turns a member stalls, leaves, dies or changes.
    upset_turns: u64,
}

impl GroupOptions {
    /// A third of the runs have groups. A third of those have a classic one too, and half of them transactions.
    /// Those with the fewest members have one that changes its protocol.
    pub(crate) fn draw(random: &mut Random) -> GroupOptions {
        let members = if random.one_in(3) { random.between(3..=5) as u32 } else { 0 };
        GroupOptions {
            members,
            groups: random.between(1..=2) as u32,
            coordinators: random.between(1..=2) as u32,
            of_engine: Options {
                snapshot_interval_bytes: random.scaled(200..=5_000) as usize,
                ..Options::default()
            },
            upset_turns: random.scaled(30..=200),
            classic_members: if members > 0 && random.one_in(3) { random.between(2..=4) as u32 } else { 0 },
            migrating_members: if members == 3 { 3 } else { 0 },
            has_transactions: members > 0 && random.one_in(2),
        }
    }
}

/// What the clients of groups know.
#[derive(Debug, Default)]
pub(super) struct Groups {
    pub(super) image: Arc<Image>,
    members: Vec<Member>,
    sessions_count: u32,
    /// `None` until its topic exists, and in runs without it.
    migrating: Option<MigratingGroup>,
    /// The presumed leader of each coordinator.
    leaders: BTreeMap<QuorumId, BrokerIndex>,
}

/// A request to a coordinator without a response yet.
#[derive(Debug)]
pub(super) struct GroupCall {
    group: GroupId,
    kind: CallKind,
}

#[derive(Debug)]
enum CallKind {
    Heartbeat(SentHeartbeat),
    Classic(ClassicCall),
    Migrating(MigratingCall),
    Stream(StreamJoin),
    Commit,
    Seek,
    /// Without a member, the operator asks.
    Offsets {
        member: Option<MemberId>,
        partitions: Vec<GroupPartition>,
    },
    /// Nobody waits for the response.
    Ignored,
}

impl Clients {
    /// Lets the operator and all members act.
    pub(crate) fn run_groups(&mut self, io: &mut ClientIo<'_>) {
        io.context.schedule_after(self.random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::GroupsTurn);
        if self.groups.image.coordinators_topic.is_none() {
            return self.create_coordinators(io);
        }
        for slot in 0..self.config.groups.members as usize {
            if slot == self.groups.members.len() {
                let member = self.new_member(slot);
                self.groups.members.push(member);
            }
            self.run_member(slot, io);
        }
        self.run_classic_members(io);
        self.run_migrating_members(io);
        self.run_streams(io);
        self.operate_groups(io);
    }

    /// Whether all members have joined, and each partition that a group subscribes to has a reader. A classic group
    /// must be stable.
    pub(crate) fn are_groups_settled(&self, now_us: u64) -> bool {
        let members = &self.groups.members;
        let is_read =
            |group, partition| members.iter().any(|member| member.group == group && member.reads(partition));
        members.len() == self.config.groups.members as usize
            && self.classic.is_stable(now_us.saturating_sub(STABLE_US))
            && self.groups.migrating.as_ref().is_none_or(|group| group.is_settled(now_us))
            && self.groups.admitted().all(|member| member.has_lease(now_us))
            && self
                .subscribed()
                .into_iter()
                .all(|(group, all)| all.into_iter().all(|one| is_read(group, one)))
    }

    /// The partitions that the members of each group subscribe to.
    pub(crate) fn subscribed(&self) -> BTreeMap<GroupId, BTreeSet<GroupPartition>> {
        let mut subscribed: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for member in self.groups.admitted() {
            subscribed
                .entry(member.group)
                .or_default()
                .extend(self.groups.partitions(|topic| member.wants(topic)));
        }
        subscribed
    }

    fn coordinator_leader(&mut self, quorum: QuorumId) -> BrokerIndex {
        self.groups.leaders.get(&quorum).copied().unwrap_or_else(|| self.random_broker())
    }

    fn call_group(
        &mut self,
        group: GroupId,
        kind: CallKind,
        request: Request,
        io: &mut ClientIo<'_>,
    ) -> CallId {
        let quorum = self.groups.coordinator(group);
        // The operator asks everywhere, so that it meets leaders which do not know yet that they are deposed.
        let broker = match kind {
            CallKind::Offsets { member: None, .. } => self.random_broker(),
            _ => self.coordinator_leader(quorum),
        };
        let request = ClientRequest::Group { quorum, request: Box::new(request) };
        self.send_request(broker, request, Purpose::Group(GroupCall { group, kind }), io)
    }

    fn fetch_offsets(
        &mut self,
        group: GroupId,
        member: Option<MemberId>,
        partitions: Vec<GroupPartition>,
        io: &mut ClientIo<'_>,
    ) {
        let asked = partitions.iter().map(to_engine).collect();
        let request = FetchOffsets { group: group_name(group), partitions: asked, ..FetchOffsets::default() };
        let call = self.call_group(
            group,
            CallKind::Offsets { member, partitions },
            Request::FetchOffsets(request),
            io,
        );
        record(group, GroupFact::OffsetsAsked { call: history_id(call) }, io.context);
    }

    /// Stops asking a broker that has not answered, or that does not lead. It may have named the `leader`.
    pub(super) fn redirect_group(
        &mut self,
        call: &GroupCall,
        asked: BrokerIndex,
        leader: Option<BrokerIndex>,
    ) {
        let (quorum, leaders) = (self.groups.coordinator(call.group), &mut self.groups.leaders);
        if let Some(leader) = leader {
            leaders.insert(quorum, leader);
        } else if leaders.get(&quorum) == Some(&asked) {
            leaders.remove(&quorum);
        }
    }

    pub(super) fn group_answered(
        &mut self,
        call: CallId,
        GroupCall { group, kind }: GroupCall,
        answer: ClientResponse,
        context: &mut SimContext,
    ) {
        let outcome = match answer {
            ClientResponse::Engine(Ok(api::Reply::Group(reply))) => Ok(reply),
            ClientResponse::Engine(Err(Error::OutcomeUnknown { .. })) => return,
            ClientResponse::Engine(Err(error)) => Err(error),
            ClientResponse::BrokerDown => Err(Error::NoLeader { retry_after_ms: 0 }),
            other => panic!("{other:?} is no response to {kind:?}"),
        };
        let call = history_id(call);
        match (kind, outcome) {
            (CallKind::Heartbeat(sent), outcome) => self.heartbeat_answered(call, sent, outcome, context),
            (CallKind::Classic(asked), outcome) => {
                self.classic.answered(call, &asked, outcome, self.groups.coordinator(group), context);
            }
            (CallKind::Migrating(asked), outcome) => {
                let group = self.groups.migrating.as_mut().expect("its member has called");
                group.answered(asked, outcome, context);
            }
            (CallKind::Stream(join), Ok(_)) => {
                let judged = self.streams.as_mut().expect("its member has called").joined(join);
                self.violation = self.violation.take().or(judged.err());
            }
            (kind @ (CallKind::Commit | CallKind::Seek), outcome) => {
                match (kind, &outcome) {
                    (CallKind::Seek, Ok(_)) => sometimes!("a group's offset was set by a seek"),
                    (_, Ok(_)) => sometimes!("a member's commit was accepted"),
                    (_, Err(Error::FencedMember { .. })) => sometimes!("a member's commit was fenced"),
                    _ => {}
                }
                record(group, GroupFact::CommitEnded { call, is_accepted: outcome.is_ok() }, context);
            }
            (CallKind::Offsets { member, partitions }, Ok(Reply::Offsets(fetched))) => {
                let mut offsets =
                    BTreeMap::from_iter(partitions.into_iter().map(|partition| (partition, None)));
                for found in fetched.offsets {
                    offsets
                        .insert(from_engine(found.position.partition), Some(Offset(found.position.offset)));
                }
                if let Some(slot) = member.and_then(|member| self.groups.slot(member)) {
                    self.groups.members[slot].start_at(&offsets);
                }
                if let Some(archive) = &context.archive {
                    offsets.retain(|partition, _| !archive.judge.is_restored(partition.0));
                }
                record(group, GroupFact::OffsetsAnswered { call, offsets }, context);
            }
            (CallKind::Offsets { .. } | CallKind::Stream(_) | CallKind::Ignored, _) => {}
        }
    }
}

impl Groups {
    fn coordinator(&self, group: GroupId) -> QuorumId {
        self.image.coordinator_of(&group_name(group)).expect("groups wait until the coordinators exist")
    }

    /// The members that should get into their groups.
    fn admitted(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !self.members.iter().any(|other| member.is_kept_out_by(other)))
    }

    /// Where a member is in `members`; `None`: its session has ended.
    fn slot(&self, session: MemberId) -> Option<usize> {
        self.members.iter().position(|member| member.session == session)
    }

    /// `None`: the topic is purged.
    fn quorum_of(&self, (topic, partition): GroupPartition) -> Option<QuorumId> {
        Some(self.image.topics.get(&topic)?.partitions.get(partition.0 as usize)?.quorum)
    }

    /// The partitions of some of the live topics.
    fn partitions(&self, is_wanted: impl Fn(&Topic) -> bool) -> Vec<GroupPartition> {
        let topics =
            self.image.topics.values().filter(|topic| topic.deleted_at_ms.is_none() && is_wanted(topic));
        topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.id, partition.id))).collect()
    }
}

fn record(group: GroupId, fact: GroupFact, context: &mut SimContext) {
    context.history.fact(context.queue.now_us(), Fact::Group { group, fact });
}

fn group_name(group: GroupId) -> String {
    format!("group-{}", group.0)
}

fn to_engine(&(topic, partition): &GroupPartition) -> TopicPartition {
    TopicPartition::new(topic, partition)
}

fn from_engine(partition: TopicPartition) -> GroupPartition {
    (partition.topic(), partition.partition())
}

fn positions(offsets: &BTreeMap<GroupPartition, Offset>) -> Vec<PartitionOffset> {
    let position = |(partition, offset): (_, &Offset)| PartitionOffset {
        partition: to_engine(partition),
        offset: offset.0,
        ..PartitionOffset::default()
    };
    offsets.iter().map(position).collect()
}
