//! CreateTopics, CreatePartitions and DeleteTopics.

use super::quorum::METADATA_TOPIC;
use super::topic_configs;
use crate::call::{Call, check_name};
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::KeyMoves;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::controller::{Reply, Request};
use mq_broker::image::{Image, Topic};
use mq_kafka_wire::create_partitions::{self, CreatePartitionsTopic, CreatePartitionsTopicResult};
use mq_kafka_wire::create_topics::{self, CreatableTopic, CreatableTopicConfigs, CreatableTopicResult};
use mq_kafka_wire::delete_topics::{self, DeletableTopicResult, DeleteTopicState};
use mq_kafka_wire::{ErrorCode, Uuid};
use mq_types::BrokerId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Kafka's own topics are never created. A tool that reads one would take an empty topic for the cluster's state.
pub(super) const INTERNAL_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", METADATA_TOPIC];

/// The brokers that a client has chosen for each new partition; empty: mq chooses.
type Placement = Vec<Vec<BrokerId>>;

/// Changes the metadata.
pub(super) async fn change(call: &Call, request: Request) -> Result<Reply> {
    let changed = call.broker.accepting(KeyMoves::AsInKafka).change_metadata(request).await;
    changed.map_err(|error| {
        Refusal::from(error).replacing(ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::NOT_CONTROLLER)
    })
}

pub(super) async fn create_topics(call: &Call, request: create_topics::Request) -> create_topics::Response {
    let (image, mut topics) = (call.broker.image(), Vec::new());
    for asked in request.topics {
        let created = create(call, &image, &asked, request.validate_only).await;
        let (error_code, error_message) = status_of(&created);
        let mut result =
            CreatableTopicResult { name: asked.name, error_code, error_message, ..Default::default() };
        if let Ok(topic) = created {
            result.topic_id = Uuid(topic.id.0);
            describe_created(call, &image, &topic, &mut result);
            result.error_message = replication_warning(&topic);
            if let Some(warning) = &result.error_message
                && !request.validate_only
            {
                call.client.server.pool.warn(warning);
            }
        }
        topics.push(result);
    }
    create_topics::Response { topics, ..Default::default() }
}

/// In Kafka two replicas survive the loss of one. The protocol has no warnings, and few clients show the message of a
/// successful result, so the broker logs this too.
fn replication_warning(topic: &Topic) -> Option<String> {
    (topic.partitions[0].assignment.replicas.len() == 2).then(|| {
        format!(
            "topic {:?} has 2 replicas, which tolerate no broker failure or restart, because a majority needs both; use 3",
            topic.name
        )
    })
}

/// As in Kafka, the right to create a topic does not show the defaults that it has got.
fn describe_created(call: &Call, image: &Image, topic: &Topic, result: &mut CreatableTopicResult) {
    if !call.broker.may(Operation::DescribeConfigs, ResourceType::Topic, &topic.name) {
        result.topic_config_error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        return;
    }
    result.num_partitions = topic.partitions.len() as i32;
    result.replication_factor = topic.partitions[0].assignment.replicas.len() as i16;
    let configs = topic_configs::describe(call, image, topic).into_iter().map(|config| {
        let (name, value, config_source) = (config.name, config.value, config.config_source);
        CreatableTopicConfigs { name, value, config_source, ..Default::default() }
    });
    result.configs = Some(configs.collect());
}

async fn create(
    call: &Call,
    image: &Image,
    asked: &CreatableTopic,
    validate_only: bool,
) -> Result<Arc<Topic>> {
    let name = &asked.name;
    check_name(name)?;
    // A client that repeats its request must hear that the topic exists, whatever else is wrong.
    let (configs, placement) = match check_new_topic(asked) {
        Ok(checked) => checked,
        Err(refusal) => {
            call.broker.refuse_early(Operation::Create, ResourceType::Topic, name)?;
            let exists =
                || Refusal::new(ErrorCode::TOPIC_ALREADY_EXISTS, format!("topic {name:?} exists already"));
            return Err(if image.names.contains_key(name) { exists() } else { refusal });
        }
    };
    // -1 asks for the default. Other negative numbers are refused like 0.
    let count = |asked: i32| (asked != -1).then(|| u32::try_from(asked).unwrap_or(0));
    let request = Request::CreateTopic {
        name: name.clone(),
        topic_id: call.broker.new_topic_id(),
        partition_count: count(asked.num_partitions),
        replication_factor: count(asked.replication_factor.into()),
        configs,
        validate_only,
    };
    Ok(change(call, placed(request, placement)).await?.try_into()?)
}

/// Returns the configs to store, and the brokers that the client has chosen.
fn check_new_topic(asked: &CreatableTopic) -> Result<(BTreeMap<String, String>, Placement)> {
    if INTERNAL_TOPICS.contains(&asked.name.as_str()) {
        let message = format!("{} is an internal topic of Kafka; mq keeps its content elsewhere", asked.name);
        return Err(Refusal::new(ErrorCode::INVALID_TOPIC_EXCEPTION, message));
    }
    if let Some(config) = asked.configs.iter().find(|config| config.value.is_none()) {
        return Err(Refusal::new(ErrorCode::INVALID_CONFIG, format!("{:.64} has no value", config.name)));
    }
    let values =
        asked.configs.iter().filter_map(|config| Some((config.name.as_str(), config.value.as_deref()?)));
    let configs = topic_configs::to_store(values)?;
    if !asked.assignments.is_empty() && (asked.num_partitions != -1 || asked.replication_factor != -1) {
        let message = "give either the brokers of each partition, or the numbers of partitions and replicas";
        return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
    }
    let mut assignments = Vec::from_iter(&asked.assignments);
    assignments.sort_by_key(|assignment| assignment.partition_index);
    if !assignments.iter().map(|assignment| assignment.partition_index).eq(0..assignments.len() as i32) {
        let message = "the partitions must be numbered from 0, each once and without gaps";
        return Err(Refusal::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
    }
    Ok((configs, assignments.iter().map(|assignment| broker_ids(&assignment.broker_ids)).collect()))
}

fn placed(request: Request, placement: Placement) -> Request {
    if placement.is_empty() { request } else { Request::Placed { request: Box::new(request), placement } }
}

/// A negative id becomes one that no broker has.
pub(super) fn broker_ids(node_ids: &[i32]) -> Vec<BrokerId> {
    node_ids.iter().map(|id| BrokerId(*id as u32)).collect()
}

pub(super) async fn create_partitions(
    call: &Call,
    request: create_partitions::Request,
) -> create_partitions::Response {
    let mut results = Vec::new();
    for asked in request.topics {
        let (error_code, error_message) =
            status_of(&add_partitions(call, &asked, request.validate_only).await);
        results.push(CreatePartitionsTopicResult { name: asked.name, error_code, error_message });
    }
    create_partitions::Response { results, ..Default::default() }
}

async fn add_partitions(call: &Call, asked: &CreatePartitionsTopic, validate_only: bool) -> Result<Reply> {
    let (topic, partition_count) = (call.topic(&asked.name)?, u32::try_from(asked.count).unwrap_or(0));
    if partition_count as usize == topic.partitions.len() {
        let message = format!("topic {:?} has {partition_count} partitions already", topic.name);
        return Err(Refusal::new(ErrorCode::INVALID_PARTITIONS, message));
    }
    let (name, topic_id) = (topic.name.clone(), Some(topic.id));
    let placement = asked.assignments.iter().flatten().map(|it| broker_ids(&it.broker_ids)).collect();
    change(call, placed(Request::AddPartitions { name, topic_id, partition_count, validate_only }, placement))
        .await
}

/// Topics go to the trash, from where `mqctl topic restore` brings them back.
pub(super) async fn delete_topics(call: &Call, request: delete_topics::Request) -> delete_topics::Response {
    let mut asked = request.topics;
    let by_name = |name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO };
    asked.extend(request.topic_names.into_iter().map(by_name));
    let mut responses = Vec::new();
    for DeleteTopicState { name, topic_id } in asked {
        let deleted = delete(call, name.as_deref().unwrap_or_default(), topic_id).await;
        let (error_code, error_message) = status_of(&deleted);
        let (name, topic_id) =
            deleted.map_or((name, topic_id), |topic| (Some(topic.name.clone()), Uuid(topic.id.0)));
        responses.push(DeletableTopicResult { name, topic_id, error_code, error_message });
    }
    delete_topics::Response { responses, ..Default::default() }
}

async fn delete(call: &Call, name: &str, id: Uuid) -> Result<Arc<Topic>> {
    let topic = call.topic_by(name, id)?;
    let (name, topic_id) = (topic.name.clone(), Some(topic.id));
    change(call, Request::DeleteTopic { name, topic_id, purge: false, validate_only: false }).await?;
    Ok(topic)
}
