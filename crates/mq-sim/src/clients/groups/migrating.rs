//! A group whose members are restarted one by one with the other protocol, again and again. Its classic members are real
//! consumers: their leader assigns partitions, eagerly or cooperatively. The checker sees who reads which partition.
//!
//! Classic members have no lease. Here they stop reading when one would have ended, or they could not be judged.

use super::{CallKind, group_name, record};
use crate::clients::admin::MAIN;
use crate::clients::{ClientIo, Clients};
use crate::context::SimContext;
use crate::event_queue::CallId;
use crate::random::Random;
use crate::sometimes;
use mq_checker::history::{GroupFact, GroupId, MemberId};
use mq_kafka_wire::consumer_protocol::{self, Assignment};
use mq_model::api::Error;
use mq_model::groups::{
    ClassicHeartbeat, ClassicLeave, Heartbeat, Join, Joined, JoinedMember, Leave, MemberAssignment, Owned,
    Profile, Protocol, Reply, Request, Subscription, SyncAssignment, TopicPartition,
};
use mq_types::{PartitionId, TopicId};
use std::collections::BTreeSet;

const GROUP: GroupId = GroupId(3);
/// The session timeout and the rebalance timeout of the members, in ms.
const TIMEOUT_MS: u32 = 3_000;
const LEASE_US: u64 = TIMEOUT_MS as u64 * 1_000 / 3 * 2;
/// In one of so many turns, the group begins to change its protocol.
const CHANGE_TURNS: u64 = 40;
/// A member with the old protocol is restarted in one of so many turns.
const RESTART_TURNS: u64 = 10;
/// How long a cooperative member goes on reading what it is to give up, at most, in microseconds.
const REVOKE_US_MAX: u64 = 1_200_000;

/// Partitions of the main topic.
type Numbers = BTreeSet<i32>;

#[derive(Debug)]
pub(super) struct MigratingGroup {
    random: Random,
    topic: TopicId,
    partition_count: i32,
    is_cooperative: bool,
    /// The protocol of the members that start now.
    wants_classic: bool,
    members: Vec<Consumer>,
    sessions_count: u32,
}

/// One session of a member. It has one call at a time.
#[derive(Debug, Default)]
struct Consumer {
    session: u32,
    is_classic: bool,
    step: Step,
    /// The generation of a classic member.
    epoch: i32,
    /// Whether the last reply has said that the join is pending.
    is_pending: bool,
    /// What the member assigns as the leader of its generation, and how many partitions it has known for that.
    plan: Option<(Vec<MemberAssignment>, i32)>,
    reads: Numbers,
    /// What a cooperative member stops reading before it joins again.
    revoking: Numbers,
    lease_until_us: u64,
    waits_for: Option<CallId>,
    stalled_until_us: u64,
}

/// What a member sends next. Those of KIP-848 have only heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    Join,
    Sync,
    #[default]
    Heartbeat,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct MigratingCall {
    session: u32,
    sent_us: u64,
}

impl Clients {
    pub(super) fn run_migrating_members(&mut self, io: &mut ClientIo<'_>) {
        let count = self.config.groups.migrating_members;
        let Some(topic) = self.groups.image.topic(MAIN).filter(|_| count > 0) else { return };
        let new = || MigratingGroup::new(self.config.seed, topic.id, count);
        let mut group = self.groups.migrating.take().unwrap_or_else(new);
        group.partition_count = topic.partitions.len() as i32;
        let (now_us, has_faults) = (io.context.now_us(), self.healed_at_us.is_none());
        group.wants_classic ^= has_faults && group.random.one_in(CHANGE_TURNS);
        for slot in 0..group.members.len() {
            let member = &mut group.members[slot];
            let is_waiting = member.waits_for.is_some_and(|call| self.calls.contains_key(&call));
            // A join without an answer may arrive at any time, and would say that the member reads nothing. Among
            // classic members that gives a partition two readers, as it does in Kafka.
            let has_lost_join = !is_waiting && member.waits_for.take().is_some() && member.step == Step::Join;
            if has_lost_join || (has_faults && group.random.one_in(self.config.groups.upset_turns * 2)) {
                group.replace(slot, io.context);
            } else if has_faults
                && member.is_classic != group.wants_classic
                && group.random.one_in(RESTART_TURNS)
            {
                let leave = member.leave();
                group.replace(slot, io.context);
                self.call_group(GROUP, CallKind::Ignored, leave, io);
            } else if !is_waiting && now_us >= member.stalled_until_us {
                let kind = CallKind::Migrating(MigratingCall { session: member.session, sent_us: now_us });
                let request = group.next_request(slot, io.context);
                group.members[slot].waits_for = Some(self.call_group(GROUP, kind, request, io));
            }
        }
        self.groups.migrating = Some(group);
    }
}

impl MigratingGroup {
    fn new(seed: u64, topic: TopicId, members_count: u32) -> MigratingGroup {
        let mut random = Random::new(seed, "migrating members");
        MigratingGroup {
            is_cooperative: !random.one_in(3),
            random,
            topic,
            partition_count: 0,
            wants_classic: true,
            members: (1..=members_count).map(|session| Consumer::new(session, true)).collect(),
            sessions_count: members_count,
        }
    }

    /// Whether all members are in the group, and each partition has a reader.
    pub(super) fn is_settled(&self, now_us: u64) -> bool {
        self.members.iter().all(|member| member.step == Step::Heartbeat && now_us < member.lease_until_us)
            && (0..self.partition_count)
                .all(|number| self.members.iter().any(|it| it.reads.contains(&number)))
    }

    /// Ends a member's session without a word to its coordinator.
    fn replace(&mut self, slot: usize, context: &mut SimContext) {
        self.members[slot].reads.clear();
        self.members[slot].record_reads(self.topic, context);
        self.sessions_count += 1;
        self.members[slot] = Consumer::new(self.sessions_count, self.wants_classic);
    }

    fn next_request(&mut self, slot: usize, context: &mut SimContext) -> Request {
        let member = &mut self.members[slot];
        if !member.is_classic {
            return Request::Heartbeat(member.heartbeat(self.topic));
        }
        let has_topic_grown = member.plan.as_ref().is_some_and(|(_, count)| *count != self.partition_count);
        if member.step == Step::Heartbeat && has_topic_grown {
            member.step = Step::Join;
        }
        let (group, id, generation) = (group_name(GROUP), member.id(), member.epoch);
        match member.step {
            Step::Join => {
                let revoking = std::mem::take(&mut member.revoking);
                member.reads.retain(|number| self.is_cooperative && !revoking.contains(number));
                member.record_reads(self.topic, context);
                Request::Join(member.join())
            }
            Step::Sync => {
                let assignments = member.plan.clone().unwrap_or_default().0;
                Request::Sync(SyncAssignment {
                    group,
                    member: id,
                    generation,
                    assignments,
                    ..Default::default()
                })
            }
            Step::Heartbeat => Request::ClassicHeartbeat(ClassicHeartbeat {
                group,
                member: id,
                generation,
                ..Default::default()
            }),
        }
    }

    pub(super) fn answered(
        &mut self,
        asked: MigratingCall,
        outcome: Result<Reply, Error>,
        context: &mut SimContext,
    ) {
        let Some(slot) = self.members.iter().position(|member| member.session == asked.session) else {
            return;
        };
        let member = &mut self.members[slot];
        member.waits_for = None;
        match outcome {
            Ok(Reply::Pending(())) => member.is_pending = member.step == Step::Join,
            Ok(Reply::Joined(joined)) => {
                if joined.leader.is_empty() {
                    sometimes!("a classic member joined a group with both protocols");
                }
                let plan = (joined.leader == member.id()).then(|| plan(&joined, self.partition_count));
                member.plan = plan.map(|plan| (plan, self.partition_count));
                member.epoch = joined.generation;
                member.step = Step::Sync;
                member.is_pending = false;
            }
            Ok(Reply::Synced(synced)) => {
                let assigned = numbers(
                    &Assignment::from_bytes(synced.assignment).unwrap_or_default().assigned_partitions,
                );
                member.revoking = &member.reads - &assigned;
                member.reads.extend(assigned);
                member.lease_until_us = asked.sent_us + LEASE_US;
                member.step = Step::Heartbeat;
                if !member.revoking.is_empty() {
                    member.step = Step::Join;
                    member.stalled_until_us = context.now_us() + self.random.below(REVOKE_US_MAX);
                }
            }
            Ok(Reply::Heartbeat(reply)) => {
                if let Some(assignment) = reply.assignment {
                    member.reads =
                        assignment.partitions.iter().map(|it| it.partition.partition().0 as i32).collect();
                }
                member.epoch = reply.epoch;
                member.lease_until_us = asked.sent_us + u64::from(reply.lease_ms) * 1_000;
            }
            Ok(Reply::Done(())) => member.lease_until_us = asked.sent_us + LEASE_US,
            Err(Error::RebalanceInProgress { .. }) => {
                member.step = Step::Join;
                member.is_pending = false;
            }
            Err(
                Error::UnknownMember { .. } | Error::RebalanceTimeout { .. } | Error::FencedMember { .. },
            ) => {
                return self.replace(slot, context);
            }
            Err(error @ Error::GroupKindMismatch { .. }) => panic!("{} is refused: {error}", member.id()),
            _ => return,
        }
        member.record_reads(self.topic, context);
    }
}

impl Consumer {
    fn new(session: u32, is_classic: bool) -> Consumer {
        let step = if is_classic { Step::Join } else { Step::Heartbeat };
        Consumer { session, is_classic, step, ..Consumer::default() }
    }

    fn id(&self) -> String {
        format!("consumer-{}", self.session)
    }

    fn record_reads(&self, topic: TopicId, context: &mut SimContext) {
        let partitions = self.reads.iter().map(|number| (topic, PartitionId(*number as u32))).collect();
        let fact =
            GroupFact::Reads { member: MemberId(self.session), partitions, until_us: self.lease_until_us };
        record(GROUP, fact, context);
    }

    fn heartbeat(&self, topic: TopicId) -> Heartbeat {
        let partitions =
            self.reads.iter().map(|number| TopicPartition::new(topic, PartitionId(*number as u32)));
        Heartbeat {
            group: group_name(GROUP),
            member: self.id(),
            epoch: self.epoch,
            profile: profile(),
            subscription: Some(Subscription { topics: vec![MAIN.to_owned()], ..Subscription::default() }),
            owned: Some(Owned { partitions: partitions.collect() }),
            ..Heartbeat::default()
        }
    }

    fn join(&self) -> Join {
        let (topics, owned_partitions) = (vec![MAIN.to_owned()], of_main(self.reads.iter().copied()));
        let subscription = consumer_protocol::Subscription { topics, owned_partitions, ..Default::default() };
        Join {
            group: group_name(GROUP),
            member: self.id(),
            is_new: false,
            is_repeat: self.is_pending,
            is_returning: self.epoch > 0,
            profile: profile(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![Protocol {
                name: "sticky".to_owned(),
                metadata: subscription.to_bytes_with_owned(),
            }],
        }
    }

    fn leave(&self) -> Request {
        let (group, member, leave) = (group_name(GROUP), self.id(), Some(Leave { coming_back: false }));
        match self.is_classic {
            true => Request::ClassicLeave(ClassicLeave { group, member, ..ClassicLeave::default() }),
            false => Request::Heartbeat(Heartbeat { group, member, leave, ..Heartbeat::default() }),
        }
    }
}

fn profile() -> Profile {
    Profile { session_timeout_ms: TIMEOUT_MS, rebalance_timeout_ms: TIMEOUT_MS, ..Profile::default() }
}

/// Deals out the partitions, beginning with the last member so that a new one moves some. One that another member still owns is assigned to nobody.
fn plan(joined: &Joined, partition_count: i32) -> Vec<MemberAssignment> {
    let owned = Vec::from_iter(joined.members.iter().map(|member| {
        let subscription = consumer_protocol::Subscription::from_bytes(member.metadata.clone());
        numbers(&subscription.expect("the members have written it").owned_partitions)
    }));
    let assign = |(turn, (at, member)): (usize, (usize, &JoinedMember))| {
        let is_free =
            |number: &i32| owned[at].contains(number) || owned.iter().all(|of| !of.contains(number));
        let assigned = (turn as i32..partition_count).step_by(owned.len()).filter(is_free);
        let assignment = Assignment { assigned_partitions: of_main(assigned), user_data: None }.to_bytes();
        MemberAssignment { member: member.id.clone(), assignment }
    };
    joined.members.iter().enumerate().rev().enumerate().map(assign).collect()
}

fn of_main(numbers: impl Iterator<Item = i32>) -> Vec<consumer_protocol::TopicPartition> {
    vec![consumer_protocol::TopicPartition { topic: MAIN.to_owned(), partitions: numbers.collect() }]
}

fn numbers(topics: &[consumer_protocol::TopicPartition]) -> Numbers {
    topics.iter().flat_map(|topic| &topic.partitions).copied().collect()
}
