//! The requests that describe brokers and topics: Metadata, DescribeCluster and DescribeTopicPartitions.

use super::acls::{allowed_operations, operations_if_asked};
use super::offsets::leader_epoch;
use super::topics::INTERNAL_TOPICS;
use crate::brokers::{Brokers, node_id};
use crate::call::Call;
use crate::refusal::{Refusal, Result, code_of};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::image::{Image, PartitionInfo, Topic};
use mq_broker::{ReplicaState, Survey, controller};
use mq_kafka_wire::describe_cluster::{self as cluster, DescribeClusterBroker};
use mq_kafka_wire::describe_topic_partitions::{
    self as pages, Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use mq_kafka_wire::metadata::{self, MetadataResponsePartition, MetadataResponseTopic};
use mq_kafka_wire::{ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LEADERS_WAIT: Duration = Duration::from_millis(800);
/// How many topics one request may have created. Its client asks again for the others.
const CREATED_TOPICS_MAX_COUNT: usize = 16;
/// Kafka's default for `max.request.partition.size.limit`.
const PAGE_PARTITIONS_MAX_COUNT: usize = 2_000;
/// The type of endpoint that clients use. The other is that of Kafka's controllers.
const BROKER_ENDPOINTS: i8 = 1;

pub(super) async fn metadata(call: &Call, request: metadata::Request) -> metadata::Response {
    let image = call.broker.image();
    let asked: BTreeSet<(Option<String>, Uuid)> = match request.topics {
        // Version 0 has no null, and asks for all topics with an empty list.
        Some(topics) if !topics.is_empty() || call.header.version > 0 => {
            topics.into_iter().map(|topic| (topic.name, topic.topic_id)).collect()
        }
        _ => listed_topics(&image).map(|name| (Some(name), Uuid::ZERO)).collect(),
    };
    let may_create = request.allow_auto_topic_creation && call.client.server.auto_create_topics;
    let (mut found, mut seen, mut created_count) = (Vec::new(), BTreeSet::new(), 0);
    let followed = followed_topics(&image);
    for (name, id) in asked {
        let text = name.as_deref().unwrap_or_default();
        let mut topic = match followed.get(text) {
            Some(topic) if call.broker.may(Operation::Describe, ResourceType::Topic, text) => {
                Ok(Arc::clone(topic))
            }
            _ => call.topic_by(text, id),
        };
        let is_unknown = code_of(&topic) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let was_just_deleted = image.names.contains_key(text);
        if is_unknown && may_create && !was_just_deleted && !INTERNAL_TOPICS.contains(&text) {
            created_count += 1;
            topic = create(call, text, created_count).await;
        }
        // An id with many names would otherwise list its partitions once for each.
        if topic.as_ref().ok().is_none_or(|topic| seen.insert(topic.id)) {
            found.push((name, id, topic));
        }
    }
    let partitions = found.iter().flat_map(|(_, _, topic)| topic).flat_map(|topic| &topic.partitions);
    let partitions = Vec::from_iter(partitions);
    let mut survey = find_leaders(call, &partitions).await;
    call.broker.diagnosis().add_leader_views(&mut survey, &partitions).await;
    let brokers = Brokers::of(call, &image);
    let wants_operations = request.include_topic_authorized_operations;
    let topics = found.into_iter().map(|(name, topic_id, topic)| match topic {
        Err(refusal) => {
            MetadataResponseTopic { error_code: refusal.code, name, topic_id, ..Default::default() }
        }
        Ok(topic) => MetadataResponseTopic {
            name: Some(topic.name.clone()),
            topic_id: Uuid(topic.id.0),
            partitions: topic.partitions.iter().map(|it| describe(&survey, &brokers, it)).collect(),
            topic_authorized_operations: operations_if_asked(
                call,
                ResourceType::Topic,
                &topic.name,
                wants_operations,
            ),
            ..Default::default()
        },
    });
    metadata::Response {
        topics: topics.collect(),
        cluster_id: Some(image.cluster_id.clone()),
        controller_id: brokers.controller_id(),
        cluster_authorized_operations: cluster_operations(
            call,
            request.include_cluster_authorized_operations,
        ),
        brokers: brokers.nodes,
        ..Default::default()
    }
}

/// The topics of a standby. Clients retry errors in metadata until their timeout, so these topics are described as usual,
/// and the request that would use them is refused with the reason.
fn followed_topics(image: &Image) -> BTreeMap<&str, &Arc<Topic>> {
    let all = image.catalog.standby().into_iter().flat_map(|_| image.closed_topics());
    all.map(|topic| (topic.name.as_str(), topic)).collect()
}

fn cluster_operations(call: &Call, is_asked: bool) -> i32 {
    if is_asked && !call.broker.may(Operation::Describe, ResourceType::Cluster, "") {
        return 0;
    }
    operations_if_asked(call, ResourceType::Cluster, "", is_asked)
}

/// The names that a request for all topics gets. The topic of an exclusive AMQP queue is private to one connection.
pub(super) fn listed_topics(image: &Image) -> impl Iterator<Item = String> {
    image.names.iter().filter(|(_, id)| !image.is_unlisted(&image.topics[*id])).map(|(name, _)| name.clone())
}

/// Waits a moment for partitions without a leader. In Kafka a new partition has one at once, and some clients fail otherwise.
async fn find_leaders(call: &Call, partitions: &[&PartitionInfo]) -> Survey {
    let deadline = Instant::now() + LEADERS_WAIT;
    loop {
        let quorums = partitions.iter().map(|partition| partition.quorum).collect();
        let survey = call.broker.diagnosis().survey_leaders(quorums).await;
        if partitions.iter().all(|it| survey.partition(it).leader.is_some()) || Instant::now() >= deadline {
            return survey;
        }
        sleep(LEADERS_WAIT / 20).await;
    }
}

/// Creates the `number`-th topic that a request has asked for.
async fn create(call: &Call, name: &str, number: usize) -> Result<Arc<Topic>> {
    let not_yet = Refusal::new(ErrorCode::LEADER_NOT_AVAILABLE, "the topic is being created");
    if number > CREATED_TOPICS_MAX_COUNT {
        return Err(not_yet);
    }
    let request = controller::Request::CreateTopic {
        name: name.to_owned(),
        topic_id: call.broker.new_topic_id(),
        partition_count: None,
        replication_factor: None,
        configs: BTreeMap::new(),
        validate_only: false,
    };
    match call.broker.change_metadata(request).await {
        Err(error) if !error.reason().retriable() && error.reason() != mq_types::ErrorReason::TopicExists => {
            Err(error.into())
        }
        _ => call.topic(name).map_err(|_| not_yet),
    }
}

fn describe(survey: &Survey, brokers: &Brokers, partition: &PartitionInfo) -> MetadataResponsePartition {
    let state = survey.partition(partition);
    let leader = state.leader.and_then(|leader| brokers.node_for(leader));
    let nodes = |is_wanted: &dyn Fn(&ReplicaState<'_>) -> bool| {
        let wanted = state.replicas.iter().filter(|replica| is_wanted(replica));
        wanted.map(|replica| node_id(replica.id.broker())).collect()
    };
    // Only the leader knows who keeps up. Without its view no follower is listed, since rolling restarts rely on the ISR.
    let is_in_sync = |replica: &ReplicaState<'_>| match state.leader_view {
        Some(_) => replica.is_voter && replica.is_in_sync,
        None => replica.is_voter && !replica.is_damaged && state.leader == Some(replica.id.broker()),
    };
    MetadataResponsePartition {
        error_code: if leader.is_some() { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE },
        partition_index: partition.id.0 as i32,
        leader_id: leader.map_or(-1, |node| node.node_id),
        leader_epoch: leader_epoch(state.term),
        replica_nodes: nodes(&|_| true),
        isr_nodes: nodes(&|replica| is_in_sync(replica) && brokers.is_up(replica.id.broker())),
        offline_replicas: nodes(&|replica| !brokers.is_up(replica.id.broker())),
    }
}

pub(super) async fn describe_cluster(call: &Call, request: cluster::Request) -> Result<cluster::Response> {
    if request.endpoint_type != BROKER_ENDPOINTS {
        let message = "mq has no separate controllers; use bootstrap.servers";
        return Err(Refusal::new(ErrorCode::MISMATCHED_ENDPOINT_TYPE, message));
    }
    let image = call.broker.image();
    let brokers = Brokers::of(call, &image);
    let down = image.brokers.keys().filter(|id| request.include_fenced_brokers && !brokers.is_up(**id));
    let fenced = Vec::from_iter(down.filter_map(|id| Brokers::node(call, &image, *id)));
    let working = brokers.nodes.iter().filter(|node| !fenced.contains(node));
    let nodes = working.map(|node| (node, false)).chain(fenced.iter().map(|node| (node, true)));
    Ok(cluster::Response {
        cluster_id: image.cluster_id.clone(),
        controller_id: brokers.controller_id(),
        cluster_authorized_operations: cluster_operations(
            call,
            request.include_cluster_authorized_operations,
        ),
        brokers: Vec::from_iter(nodes.map(|(node, is_fenced)| DescribeClusterBroker {
            broker_id: node.node_id,
            host: node.host.clone(),
            port: node.port,
            rack: node.rack.clone(),
            is_fenced,
        })),
        ..Default::default()
    })
}

/// Only tools send this request, so it can wait for the reports of all brokers.
pub(super) async fn describe_topic_partitions(call: &Call, request: pages::Request) -> pages::Response {
    let image = call.broker.image();
    let names: BTreeSet<String> = match request.topics.is_empty() {
        true => listed_topics(&image).collect(),
        false => request.topics.into_iter().map(|topic| topic.name).collect(),
    };
    let cursor = request.cursor.unwrap_or_default();
    let mut room =
        usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PAGE_PARTITIONS_MAX_COUNT);
    let (mut page, mut next_cursor) = (Vec::new(), None);
    for name in names.into_iter().filter(|name| *name >= cursor.topic_name) {
        let topic = call.topic(&name);
        let all = topic.as_ref().map_or(&[][..], |topic| &topic.partitions);
        let first =
            if name == cursor.topic_name { usize::try_from(cursor.partition_index).unwrap_or(0) } else { 0 };
        let partitions = Vec::from_iter(all.iter().skip(first).take(room).cloned());
        if first + partitions.len() < all.len() {
            next_cursor =
                Some(Cursor { topic_name: name.clone(), partition_index: (first + partitions.len()) as i32 });
        }
        if room > 0 || next_cursor.is_none() {
            room -= partitions.len();
            page.push((name, topic, partitions));
        }
        if next_cursor.is_some() {
            break;
        }
    }
    let quorums =
        page.iter().flat_map(|(_, _, partitions)| partitions).map(|partition| partition.quorum).collect();
    let (survey, brokers) = (call.broker.diagnosis().survey(quorums).await, Brokers::of(call, &image));
    let topics = page.into_iter().map(|(name, topic, partitions)| DescribeTopicPartitionsResponseTopic {
        error_code: code_of(&topic),
        topic_id: topic.map_or(Uuid::ZERO, |topic| Uuid(topic.id.0)),
        partitions: partitions.iter().map(|it| on_page(describe(&survey, &brokers, it))).collect(),
        topic_authorized_operations: allowed_operations(call, ResourceType::Topic, &name),
        name: Some(name),
        is_internal: false,
    });
    pages::Response { topics: topics.collect(), next_cursor, ..Default::default() }
}

fn on_page(partition: MetadataResponsePartition) -> DescribeTopicPartitionsResponsePartition {
    DescribeTopicPartitionsResponsePartition {
        error_code: ErrorCode::NONE,
        partition_index: partition.partition_index,
        leader_id: partition.leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replica_nodes,
        isr_nodes: partition.isr_nodes,
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: partition.offline_replicas,
    }
}
