//! The members of share groups (KIP-932): ShareGroupHeartbeat and ShareGroupDescribe.
//!
//! A share group on a topic is the queue of that group. The coordinator only keeps the members and their subscriptions.
//! Each member is assigned all partitions of its topics, since their leaders deal out the records.

use super::classic_group::new_member_id;
use super::consumer_group::LEAVING;
use super::groups;
use crate::call::Call;
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::config::GroupConfig;
use mq_broker::groups::{GroupDescription, Heartbeat, Leave, MemberDescription, Profile, Subscription};
use mq_broker::image::{DeclaredQueue, Topic};
use mq_broker::{QueueDefaults, ResolvedQueue};
use mq_kafka_wire::{ErrorCode, Uuid, share_group_describe as describe, share_group_heartbeat as heartbeat};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// How many queues one heartbeat may create. The next heartbeats create the others.
const CREATED_QUEUES_MAX_COUNT: usize = 16;
/// How many assigned partitions a response describes. Further members are shown without theirs.
const DESCRIBED_PARTITIONS_MAX_COUNT: usize = 1 << 20;

/// The queues that a client may describe, by their groups. Those of AMQP's clients are no share groups: deleting one
/// would delete its topic.
pub(super) struct Queues(BTreeMap<String, Vec<ResolvedQueue>>);

impl Queues {
    pub(super) fn of(call: &Call) -> Queues {
        let mut groups = BTreeMap::<String, Vec<ResolvedQueue>>::new();
        let queues = call.broker.queues().list(); // sorted by topic
        for queue in queues.into_iter().filter(|queue| queue.group != DeclaredQueue::GROUP) {
            groups.entry(queue.group.clone()).or_default().push(queue);
        }
        Queues(groups)
    }

    /// The queue of this group on this topic.
    pub(super) fn find(&self, group: &str, topic: &str) -> Option<&ResolvedQueue> {
        let queues = self.of_group(group);
        queues.binary_search_by(|queue| queue.topic.name.as_str().cmp(topic)).ok().map(|at| &queues[at])
    }

    pub(super) fn of_group(&self, group: &str) -> &[ResolvedQueue] {
        self.0.get(group).map_or(&[], Vec::as_slice)
    }

    /// Whether the group can be described as a share group. That also shows queues that other protocols consume.
    fn is_share_group(&self, group: &GroupDescription) -> bool {
        group.is_sharing() || (group.member_count == 0 && self.0.contains_key(&group.name))
    }
}

/// Makes a group a share group of these topics, by a member that joins and leaves.
pub(super) async fn register(call: &Call, group: &str, topics: Vec<String>) -> Result<()> {
    let (group, member) = (group.to_owned(), new_member_id(call));
    let known = Heartbeat { group, member, profile: call.profile(None), ..Default::default() };
    let subscription = Some(subscription_to(topics));
    call.group(Heartbeat { subscription, ..known.clone() }).await?;
    let leave = Some(Leave { coming_back: false });
    call.group(Heartbeat { leave, ..known }).await.map(drop)
}

fn subscription_to(mut topics: Vec<String>) -> Subscription {
    // To Kafka, an impossible name is a topic that does not exist yet.
    topics.retain(|topic| mq_types::name::check_topic_name(topic).is_ok());
    Subscription { topics, assignor: Subscription::SHARING.to_owned(), ..Subscription::default() }
}

pub(super) async fn heartbeat(call: &Call, request: heartbeat::Request) -> Result<heartbeat::Response> {
    let (is_leaving, is_subscribing) =
        (request.member_epoch == LEAVING, request.subscribed_topic_names.is_some());
    let told = call.client.state().share_assignment.take().filter(|_| !is_subscribing);
    let subscription = request.subscribed_topic_names.map(subscription_to);
    let rack = request.rack_id.unwrap_or_default();
    let heartbeat = Heartbeat {
        group: request.group_id.clone(),
        member: request.member_id.clone(),
        epoch: if is_leaving { 0 } else { request.member_epoch },
        subscription,
        leave: is_leaving.then_some(Leave { coming_back: false }),
        profile: Profile { session_timeout_ms: GroupConfig::SESSION_TIMEOUT_MS, rack, ..call.profile(None) },
        ..Default::default()
    };
    let reply = call.group(heartbeat).await;
    let reply =
        reply.map_err(|it| it.replacing(ErrorCode::ILLEGAL_GENERATION, ErrorCode::FENCED_MEMBER_EPOCH))?;
    let assignment = match reply.subscription.filter(Subscription::is_sharing) {
        Some(subscription) => Some(assign(call, &request.group_id, &subscription.topics).await?),
        None => None,
    };
    // Clients log each assignment that they get, so one that this connection has carried already is left out.
    let topics = assignment.iter().flat_map(|assignment| &assignment.topic_partitions);
    let counts = Vec::from_iter(topics.map(|topic| (topic.topic_id, topic.partitions.len())));
    let hash =
        BuildHasherDefault::<DefaultHasher>::new().hash_one((&request.group_id, &request.member_id, counts));
    call.client.state().share_assignment = Some(hash);
    Ok(heartbeat::Response {
        member_id: Some(request.member_id),
        member_epoch: if is_leaving { LEAVING } else { reply.epoch },
        heartbeat_interval_ms: reply.interval_ms as i32,
        assignment: assignment.filter(|_| told != Some(hash)),
        ..Default::default()
    })
}

/// All partitions of those topics on which the group has a queue. Missing queues are created.
async fn assign(call: &Call, group: &str, topics: &[String]) -> Result<heartbeat::Assignment> {
    let (mut topic_partitions, mut creations_left) = (Vec::new(), CREATED_QUEUES_MAX_COUNT);
    for topic in topics.iter().filter_map(|name| call.topic(name).ok()) {
        if !topic.queues.contains_key(group) {
            let Some(left) = creations_left.checked_sub(1) else { continue };
            match call.broker.queues().open(&topic.name, group, QueueDefaults::ShareGroup).await {
                Ok(_) => creations_left = left,
                // The member goes on with its other topics while the controller has no leader.
                Err(error) if error.reason().retriable() || call.topic(&topic.name).is_err() => {
                    creations_left = 0;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
        }
        topic_partitions
            .push(heartbeat::TopicPartitions { topic_id: Uuid(topic.id.0), partitions: numbers(&topic) });
    }
    Ok(heartbeat::Assignment { topic_partitions })
}

pub(super) fn numbers(topic: &Topic) -> Vec<i32> {
    (0..topic.partitions.len() as i32).collect()
}

pub(super) async fn describe(call: &Call, request: describe::Request) -> describe::Response {
    let (queues, mut described, mut room) = (Queues::of(call), Vec::new(), DESCRIBED_PARTITIONS_MAX_COUNT);
    for group_id in request.group_ids {
        let found = match groups::describe(call, &group_id).await {
            Ok(group) if queues.is_share_group(&group) => Ok(group),
            Ok(_) => Err(Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, "the group is not a share group")),
            Err(unknown)
                if unknown.code == ErrorCode::GROUP_ID_NOT_FOUND && queues.0.contains_key(&group_id) =>
            {
                Ok(GroupDescription::default())
            }
            Err(refusal) => Err(refusal),
        };
        let found = groups::only_if_whole(call, &group_id, found).await;
        let (error_code, error_message) = status_of(&found);
        let (group_state, assignor) =
            found.as_ref().map_or(("", ""), |it| (groups::state(it), Subscription::SHARING));
        let found = found.unwrap_or_default();
        described.push(describe::DescribedGroup {
            error_code,
            error_message,
            authorized_operations: groups::operations(call, &group_id, request.include_authorized_operations),
            group_id,
            group_state: group_state.to_owned(),
            group_epoch: found.epoch,
            assignment_epoch: found.epoch,
            assignor_name: assignor.to_owned(),
            members: found.members.into_iter().map(|it| describe_member(call, it, &mut room)).collect(),
        });
    }
    describe::Response { groups: described, ..Default::default() }
}

fn describe_member(call: &Call, member: MemberDescription, room: &mut usize) -> describe::Member {
    let MemberDescription { id, epoch, profile, subscription, .. } = member;
    let assigned = subscription.topics.iter().filter_map(|name| {
        let topic = call.topic(name).ok()?;
        *room = room.checked_sub(topic.partitions.len())?;
        let (topic_id, partitions) = (Uuid(topic.id.0), numbers(&topic));
        Some(describe::TopicPartitions { topic_id, topic_name: name.clone(), partitions })
    });
    describe::Member {
        member_id: id,
        member_epoch: epoch,
        client_host: groups::host(&profile),
        rack_id: Some(profile.rack).filter(|rack| !rack.is_empty()),
        client_id: profile.client_id,
        assignment: describe::Assignment { topic_partitions: assigned.collect() },
        subscribed_topic_names: subscription.topics,
    }
}
