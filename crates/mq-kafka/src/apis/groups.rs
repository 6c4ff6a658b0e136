//! The requests for groups of all kinds: FindCoordinator, ListGroups, DescribeGroups and DeleteGroups.

use super::acls::operations_if_asked;
use super::share_group::Queues;
use super::share_offsets::check_unused;
use crate::brokers::Brokers;
use crate::call::{Call, for_groups};
use crate::refusal::{Refusal, Result, code_of, status_of};
use mq_broker::ResolvedQueue;
use mq_broker::access::ResourceType;
use mq_broker::groups::{
    Delete, Describe, GroupDescription, GroupKind, HeldPartition, List, MemberDescription, Profile,
};
use mq_kafka_wire::delete_groups::{self, DeletableGroupResult};
use mq_kafka_wire::describe_groups::{self as describe, DescribedGroup, DescribedGroupMember};
use mq_kafka_wire::find_coordinator::{self as find, Coordinator};
use mq_kafka_wire::list_groups::{self as list, ListedGroup};
use mq_kafka_wire::{ErrorCode, consumer_protocol};
use mq_types::{BrokerId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

// What FindCoordinator looks for.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// The type and the protocol type of share groups.
const SHARE: &str = "share";

/// Before version 4, a request has one key, whose result is the response.
pub(super) async fn find_coordinator(call: &Call, request: find::Request) -> find::Response {
    let keys = if call.header.version < 4 { vec![request.key] } else { request.coordinator_keys };
    let (brokers, mut coordinators) = (Brokers::of(call, &call.broker.image()), Vec::new());
    for key in keys {
        let leader = find_leader(call, request.key_type, &key).await;
        // Any broker will do, since each forwards. The leader saves a hop.
        let node = leader.as_ref().ok().and_then(|leader| {
            leader.and_then(|it| brokers.node_for(it)).or_else(|| brokers.node_for(call.broker.broker_id()))
        });
        let (node_id, host, port) =
            node.map_or((-1, String::new(), -1), |it| (it.node_id, it.host.clone(), it.port));
        let (error_code, error_message) = status_of(&leader);
        coordinators.push(Coordinator { key, node_id, host, port, error_code, error_message });
    }
    let Coordinator { node_id, host, port, error_code, error_message, .. } =
        coordinators.first().cloned().unwrap_or_default();
    find::Response { error_code, error_message, node_id, host, port, coordinators, throttle_time_ms: 0 }
}

async fn find_leader(call: &Call, key_type: i8, key: &str) -> Result<Option<BrokerId>> {
    let kind = match key_type {
        GROUP => ResourceType::Group,
        TRANSACTION => ResourceType::Transaction,
        _ => {
            let message = "there are only coordinators of consumer groups and transactions";
            return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
        }
    };
    Ok(call.broker.groups().find_coordinator(kind, key).await?)
}

pub(super) async fn list_groups(call: &Call, request: list::Request) -> Result<list::Response> {
    let [states, types] = [&request.states_filter, &request.types_filter]
        .map(|filter| BTreeSet::from_iter(filter.iter().map(|it| it.to_ascii_lowercase())));
    let passes = |filter: &BTreeSet<String>, value: &str| {
        filter.is_empty() || filter.contains(&value.to_ascii_lowercase())
    };
    let mut groups = listed_here(call).await?;
    groups.retain(|group| passes(&states, &group.group_state) && passes(&types, &group.group_type));
    Ok(list::Response { groups, ..Default::default() })
}

/// The groups that this broker lists. A queue that no share group has consumed is none.
async fn listed_here(call: &Call) -> Result<Vec<ListedGroup>> {
    let brokers = Brokers::of(call, &call.broker.image());
    let list = |group: GroupDescription| {
        let (group_type, protocol_type) = match group.kind() {
            _ if group.is_sharing() => (SHARE, SHARE),
            GroupKind::Classic => ("classic", group.protocol_type.as_str()),
            GroupKind::Consumer => ("consumer", group.protocol_type.as_str()),
        };
        brokers.lists_group(&group.name).then(|| ListedGroup {
            group_id: group.name.clone(),
            protocol_type: protocol_type.to_owned(),
            group_state: state(&group).to_owned(),
            group_type: group_type.to_owned(),
        })
    };
    let (mut groups, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let page = call.group(List { after, ..Default::default() }).await?;
        next = page.groups.last().filter(|_| page.has_more).map(|last| last.name.clone());
        groups.extend(page.groups.into_iter().map(as_in_kafka).filter_map(list));
    }
    Ok(groups)
}

/// To Kafka's clients, a group that only commits is a *simple* one: classic, and without a protocol type.
fn as_in_kafka(mut group: GroupDescription) -> GroupDescription {
    if group.has_never_had_members() {
        group.set_kind(GroupKind::Classic);
        group.protocol_type.clear();
        group.assignor.clear();
    }
    group
}

/// Describes every consumer group as a classic one, so that older tools show all members.
pub(super) async fn describe_groups(call: &Call, request: describe::Request) -> describe::Response {
    let mut groups = Vec::new();
    for group_id in request.groups {
        let found = describe_consumer_group(call, &group_id).await;
        let (mut error_code, error_message) = status_of(&found);
        let group_state = found.as_ref().map_or("Dead", state).to_owned();
        if error_code == ErrorCode::GROUP_ID_NOT_FOUND && call.header.version < 6 {
            error_code = ErrorCode::NONE;
        }
        let found = found.unwrap_or_default();
        let kind = found.kind();
        groups.push(DescribedGroup {
            error_code,
            error_message,
            authorized_operations: operations(call, &group_id, request.include_authorized_operations),
            group_id,
            group_state,
            protocol_type: found.protocol_type,
            protocol_data: found.assignor,
            members: found.members.into_iter().map(|member| describe_member(kind, member)).collect(),
        });
    }
    describe::Response { groups, ..Default::default() }
}

fn describe_member(kind: GroupKind, member: MemberDescription) -> DescribedGroupMember {
    let (member_metadata, member_assignment) = match kind {
        GroupKind::Classic => (member.metadata, member.assignment_bytes),
        GroupKind::Consumer => {
            let topics = by_topic(&member.assignment.partitions);
            let topics =
                topics.map(|(_, topic, partitions)| consumer_protocol::TopicPartition { topic, partitions });
            let assignment =
                consumer_protocol::Assignment { assigned_partitions: topics.collect(), ..Default::default() };
            let subscription =
                consumer_protocol::Subscription { topics: member.subscription.topics, ..Default::default() };
            (subscription.to_bytes(), assignment.to_bytes())
        }
    };
    DescribedGroupMember {
        member_id: member.id,
        client_host: host(&member.profile),
        group_instance_id: Some(member.profile.instance).filter(|instance| !instance.is_empty()),
        client_id: member.profile.client_id,
        member_metadata,
        member_assignment,
    }
}

/// Deletes groups, and the queues of share groups. Their configs stay, as in Kafka.
pub(super) async fn delete_groups(call: &Call, request: delete_groups::Request) -> delete_groups::Response {
    let (queues, mut results) = (Queues::of(call), Vec::new());
    for group_id in request.groups_names {
        let error_code = code_of(&delete(call, &group_id, queues.of_group(&group_id)).await);
        results.push(DeletableGroupResult { error_code, group_id });
    }
    delete_groups::Response { results, ..Default::default() }
}

/// A queue that only has the group's name stays: its workers come by other protocols, and would lose their records.
/// The coordinator's part goes last, because it tells which queues are the group's.
async fn delete(call: &Call, group: &str, queues: &[ResolvedQueue]) -> Result<()> {
    let at_coordinator =
        |validate_only| call.group(Delete { group: group.to_owned(), validate_only, ..Delete::default() });
    if !queues.is_empty() {
        let found = at_coordinator(true).await?;
        let is_own = |queue: &&ResolvedQueue| {
            found.is_sharing() && found.shared_topics.binary_search(&queue.topic.name).is_ok()
        };
        let own = Vec::from_iter(queues.iter().filter(is_own));
        for queue in &own {
            check_unused(call, queue).await?;
        }
        for queue in own {
            call.broker.queues().delete(queue).await?;
        }
    }
    at_coordinator(false).await.map(drop)
}

pub(super) async fn describe(call: &Call, group: &str) -> Result<GroupDescription> {
    call.group(Describe { group: group.to_owned() }).await.map(as_in_kafka)
}

/// Describes a group unless it is a share group.
pub(super) async fn describe_consumer_group(call: &Call, group: &str) -> Result<GroupDescription> {
    let found = describe(call, group).await?;
    match found.is_sharing() {
        true => Err(Refusal::new(ErrorCode::GROUP_ID_NOT_FOUND, "the group is a share group")),
        false => Ok(found),
    }
}

/// Kafka's newer requests refuse a description that would lack an assigned topic.
pub(super) async fn only_if_whole(
    call: &Call,
    group: &str,
    found: Result<GroupDescription>,
) -> Result<GroupDescription> {
    let found = found?;
    Box::pin(call.broker.kafka_groups().authorize_assignments(group)).await.map_err(for_groups)?;
    Ok(found)
}

/// See [`operations_if_asked`].
pub(super) fn operations(call: &Call, group: &str, is_asked: bool) -> i32 {
    operations_if_asked(call, ResourceType::Group, group, is_asked)
}

/// Kafka's name for the state of a group.
pub(super) fn state(group: &GroupDescription) -> &'static str {
    match group.kind() {
        _ if group.member_count == 0 => "Empty",
        _ if group.is_sharing() => "Stable",
        GroupKind::Classic if group.is_syncing => "CompletingRebalance",
        GroupKind::Classic if group.is_rebalancing => "PreparingRebalance",
        GroupKind::Consumer if group.is_rebalancing => "Reconciling",
        GroupKind::Classic | GroupKind::Consumer => "Stable",
    }
}

/// A member's address as Kafka shows it.
pub(super) fn host(profile: &Profile) -> String {
    let address = profile.address.parse::<SocketAddr>();
    address.map_or_else(|_| profile.address.clone(), |address| format!("/{}", address.ip()))
}

/// The id, the name and the numbers of the partitions of each topic.
pub(super) fn by_topic(held: &[HeldPartition]) -> impl Iterator<Item = (TopicId, String, Vec<i32>)> + use<> {
    let mut topics = BTreeMap::new();
    for HeldPartition { partition, topic_name, .. } in held {
        let (_, numbers) =
            topics.entry(partition.topic()).or_insert_with(|| (topic_name.clone(), Vec::new()));
        numbers.push(partition.partition().0 as i32);
    }
    topics.into_iter().map(|(id, (name, numbers))| (id, name, numbers))
}
