//! AdminService: topics and their configs.

use super::convert::{failed_partition, partition_spec, topic_id};
use super::definitions::{apply_state, export_state};
use super::describe::{signed, surveyed_topic, topic_without_partitions};
use super::existing_topic;
use super::group::messages::not_negative;
use super::units::{parse_quantity, remove_units};
use crate::call::Call;
use crate::status::{Answer, counted, item_error};
use futures::FutureExt;
use mq_broker::api::{Error, invalid};
use mq_broker::config::ConfigEntry;
use mq_broker::controller::{Reply, Request as MetadataRequest};
use mq_broker::image::Topic;
use mq_broker::{BrokerSession, KeyMoves, OffsetSpec, RetentionEffect, TopicPartition, TopicTotals};
use mq_proto::v1;
use mq_proto::v1::admin_service_server::AdminService;
use mq_types::ErrorReason;
use std::collections::HashMap;
use std::sync::Arc;

/// Topics in a page if the request does not say.
const PAGE_DEFAULT_COUNT: usize = 100;
/// The most topics in a page.
const PAGE_MAX_COUNT: usize = 1_000;
/// The longest pattern for names, in bytes. Patterns are compiled, which costs much more than their length.
const PATTERN_BYTES_MAX: usize = 1_024;

/// Serves AdminService.
pub(crate) struct Admin;

service! {
    impl AdminService for Admin;
    create_topic(v1::CreateTopicRequest) -> v1::CreateTopicResponse;
    describe_topic(v1::DescribeTopicRequest) -> v1::DescribeTopicResponse;
    list_topics(v1::ListTopicsRequest) -> v1::ListTopicsResponse;
    add_partitions(v1::AddPartitionsRequest) -> v1::AddPartitionsResponse;
    delete_topic(v1::DeleteTopicRequest) -> v1::DeleteTopicResponse;
    restore_topic(v1::RestoreTopicRequest) -> v1::RestoreTopicResponse;
    delete_records(v1::DeleteRecordsRequest) -> v1::DeleteRecordsResponse;
    describe_configs(v1::DescribeConfigsRequest) -> v1::DescribeConfigsResponse;
    alter_configs(v1::AlterConfigsRequest) -> v1::AlterConfigsResponse;
    parse_quantity(v1::ParseQuantityRequest) -> v1::ParseQuantityResponse;
    apply_state(v1::ApplyStateRequest) -> v1::ApplyStateResponse;
    export_state(v1::ExportStateRequest) -> v1::ExportStateResponse;
}

async fn create_topic(call: &Call, mut request: v1::CreateTopicRequest) -> Answer<v1::CreateTopicResponse> {
    remove_units(&mut request.configs);
    let create = MetadataRequest::CreateTopic {
        name: request.topic.clone(),
        topic_id: call.broker.new_topic_id(),
        partition_count: count("partition_count", request.partition_count)?,
        replication_factor: count("replication_factor", request.replication_factor)?,
        configs: request.configs.clone(),
        validate_only: request.validate_only,
    };
    let created = call.broker.change_metadata(create).await;
    if created.as_ref().is_err_and(|error| error.reason() == ErrorReason::TopicExists) {
        existing_topic::check_settings(&call.broker, &request).map_err(counted)?;
    }

    let topic: Arc<Topic> = created.map_err(counted)?.try_into()?;
    Ok(v1::CreateTopicResponse { topic: Some(surveyed_topic(&call.broker, &topic).await) })
}

async fn describe_topic(call: &Call, request: v1::DescribeTopicRequest) -> Answer<v1::DescribeTopicResponse> {
    let topic = call.broker.topic(&request.topic)?;
    Ok(v1::DescribeTopicResponse { topic: Some(surveyed_topic(&call.broker, &topic).await) })
}

async fn list_topics(call: &Call, request: v1::ListTopicsRequest) -> Answer<v1::ListTopicsResponse> {
    let page_size = page_size(request.page_size)?;
    let pattern = pattern(&request.name_pattern)?;
    let image = call.broker.image();
    let mut found: Vec<&Arc<Topic>> = image
        .topics
        .values()
        .filter(|topic| topic.deleted_at_ms.is_some() == request.deleted && !image.is_unlisted(topic))
        .filter(|topic| !topic.is_closed())
        .filter(|topic| pattern.as_ref().is_none_or(|pattern| pattern.is_match(topic.name.as_bytes())))
        .filter(|topic| page_key(topic) > request.page_token)
        .collect();
    found.sort_by_cached_key(|topic| page_key(topic));
    let more = found.len() > page_size;
    found.truncate(page_size);
    let next_page_token = found.last().filter(|_| more).map(|topic| page_key(topic)).unwrap_or_default();
    let topics = if request.deleted && !found.is_empty() {
        with_sizes(call, &found).await?
    } else {
        found.into_iter().map(|topic| topic_without_partitions(topic)).collect()
    };
    Ok(v1::ListTopicsResponse { topics, next_page_token })
}

/// Describes topics in the trash. Names repeat there, and operators tell such topics apart by their contents.
async fn with_sizes(call: &Call, topics: &[&Arc<Topic>]) -> Answer<Vec<v1::Topic>> {
    let answers = call.broker.stats().topics(|topic| topic.deleted_at_ms.is_some()).await.map_err(counted)?;
    let totals: HashMap<_, _> =
        answers.items.into_iter().filter_map(|(topic, parts)| Some((topic.id, parts?))).collect();

    let described = topics.iter().map(|topic| {
        let sum = |of: fn(&TopicTotals) -> u64| Some(signed(totals.get(&topic.id)?.iter().map(of).sum()));
        v1::Topic {
            size_bytes: sum(|it| it.size_bytes),
            record_count: sum(|it| it.offset_count),
            ..topic_without_partitions(topic)
        }
    });
    Ok(described.collect())
}

async fn add_partitions(call: &Call, request: v1::AddPartitionsRequest) -> Answer<v1::AddPartitionsResponse> {
    let partition_count = count("partition_count", request.partition_count)?
        .ok_or_else(|| invalid("partition_count", "the new total is required"))?;
    let add = MetadataRequest::AddPartitions {
        name: request.topic,
        topic_id: topic_id(&request.topic_id)?,
        partition_count,
        validate_only: request.validate_only,
    };
    let key_moves = if request.move_keys { KeyMoves::Confirmed } else { KeyMoves::Unconfirmed };
    let topic: Arc<Topic> =
        call.broker.accepting(key_moves).change_metadata(add).await.map_err(counted)?.try_into()?;
    Ok(v1::AddPartitionsResponse { topic: Some(surveyed_topic(&call.broker, &topic).await) })
}

async fn delete_topic(call: &Call, request: v1::DeleteTopicRequest) -> Answer<v1::DeleteTopicResponse> {
    let delete = MetadataRequest::DeleteTopic {
        name: request.topic,
        topic_id: topic_id(&request.topic_id)?,
        purge: request.purge,
        validate_only: request.validate_only,
    };
    call.broker.change_metadata(delete).await.map_err(counted)?;
    Ok(v1::DeleteTopicResponse {})
}

async fn restore_topic(call: &Call, request: v1::RestoreTopicRequest) -> Answer<v1::RestoreTopicResponse> {
    let topic_id = topic_id(&request.topic_id)?
        .ok_or_else(|| invalid("topic_id", "the id of a topic in the trash is required"))?;
    Ok(v1::RestoreTopicResponse {
        topic: Some(change_topic(call, MetadataRequest::RestoreTopic { topic_id }).await?),
    })
}

async fn delete_records(call: &Call, request: v1::DeleteRecordsRequest) -> Answer<v1::DeleteRecordsResponse> {
    call.check_count(request.partitions.len())?;
    // The whole request is checked before any record is deleted, so that a rejected call has done nothing.
    let parsed = request.partitions.into_iter().map(partition_spec).collect::<Result<Vec<_>, _>>()?;
    let mut partitions = Vec::new();
    for (to, before) in parsed {
        partitions.push(delete_records_of(&call.broker, &to, before, request.validate_only).await);
    }
    Ok(v1::DeleteRecordsResponse { partitions })
}

async fn describe_configs(
    call: &Call,
    request: v1::DescribeConfigsRequest,
) -> Answer<v1::DescribeConfigsResponse> {
    let mut configs = match is_of_cluster(request.scope, &request.name)? {
        true => defaults(call.broker.configs().topic_defaults()?),
        false => configs(&call.broker, &*call.broker.configs().of_found(call.broker.topic(&request.name)?)?),
    };
    if let Some(unknown) = request.keys.iter().find(|key| !configs.iter().any(|config| config.key == **key)) {
        return Err(invalid("keys", format!("a topic has no config {unknown:?}")).into());
    }
    configs.retain(|config| request.keys.is_empty() || request.keys.contains(&config.key));
    Ok(v1::DescribeConfigsResponse { configs })
}

async fn alter_configs(call: &Call, request: v1::AlterConfigsRequest) -> Answer<v1::AlterConfigsResponse> {
    let named: Vec<String> = request.set.keys().chain(&request.unset).cloned().collect();
    let v1::AlterConfigsRequest { scope, name, mut set, unset, validate_only, allow_deletions, topic_id: id } =
        request;
    remove_units(&mut set);
    let is_of_cluster = is_of_cluster(scope, &name)?;
    let id = topic_id(&id)?;
    if is_of_cluster && id.is_some() {
        return Err(invalid("topic_id", "leave it empty with CONFIG_SCOPE_CLUSTER").into());
    }

    let counting = call.broker.deletions();
    let deletions = if is_of_cluster {
        counting.of_defaults(&set, &unset).boxed()
    } else {
        counting.of_topic(&name, &set, &unset).boxed()
    };
    let deletions = deletions.await.map_err(counted)?;
    // The counts must be those of this topic. The controller checks the id again.
    if id.is_some() {
        call.broker.resolve(&TopicPartition { topic: name.clone(), topic_id: id, partition: 0 })?;
    }
    let retention_effects = deletions.retention_effects().into_iter().map(retention_effect).collect();
    let deletions = deletions.confirm(allow_deletions || validate_only)?;

    let mut configs = if is_of_cluster {
        let calls = call.broker.configs_to_alter();
        defaults(calls.change_topic_defaults(set, unset, validate_only).await.map_err(counted)?)
    } else {
        let alter = MetadataRequest::AlterTopicConfigs { name, topic_id: id, set, unset, validate_only };
        let topic: Arc<Topic> = change(call, alter).await?;
        configs(&call.broker, &topic)
    };
    configs.retain(|config| named.contains(&config.key));
    Ok(v1::AlterConfigsResponse { configs, deletions, retention_effects })
}

fn retention_effect(effect: RetentionEffect) -> v1::RetentionEffect {
    v1::RetentionEffect {
        partition: effect.partition as i32,
        record_count: signed(effect.records_count),
        expired_count: signed(effect.expired_count),
    }
}

/// All configs of a topic.
fn configs(broker: &BrokerSession, topic: &Topic) -> Vec<v1::Config> {
    broker.describe_configs(topic).into_iter().map(config).collect()
}

/// The cluster's defaults for them.
fn defaults(described: Vec<ConfigEntry>) -> Vec<v1::Config> {
    let default = |entry: ConfigEntry| {
        let source =
            if entry.source_is_topic { v1::ConfigSource::Cluster } else { v1::ConfigSource::Default };
        v1::Config { source: source.into(), ..config(entry) }
    };
    described.into_iter().map(default).collect()
}

/// A config of a topic or of a queue.
pub(crate) fn config(described: ConfigEntry) -> v1::Config {
    v1::Config {
        key: described.key.to_owned(),
        source: if described.source_is_topic { v1::ConfigSource::Self_ } else { v1::ConfigSource::Default }
            .into(),
        value: described.value,
        default_value: described.default_value,
        documentation: described.documentation.to_owned(),
        read_only: false,
        sensitive: false,
    }
}

/// Lets the controller make a change, and takes the result out of its reply.
pub(super) async fn change<T: TryFrom<Reply, Error = Error>>(
    call: &Call,
    request: MetadataRequest,
) -> Answer<T> {
    Ok(call.broker.change_metadata(request).await.map_err(counted)?.try_into()?)
}

/// Lets the controller change a topic, and describes the result.
async fn change_topic(call: &Call, request: MetadataRequest) -> Answer<v1::Topic> {
    let topic: Arc<Topic> = change(call, request).await?;
    Ok(surveyed_topic(&call.broker, &topic).await)
}

/// Deletes records of one partition.
async fn delete_records_of(
    broker: &BrokerSession,
    to: &TopicPartition,
    before: OffsetSpec,
    validate_only: bool,
) -> v1::DeletedRecords {
    let deleted = async {
        let partition = broker.resolve(to)?;
        broker.delete_records(&partition, before, validate_only).await
    };
    let (error, log_start_offset) = match deleted.await {
        Ok(log_start) => (None, log_start.as_i64()),
        Err(error) => (Some(item_error(&error)), -1),
    };
    let topic_partition = Some(failed_partition(broker, to));
    v1::DeletedRecords { topic_partition, error, log_start_offset }
}

/// Whether a request is about the cluster's defaults, and not about a topic.
fn is_of_cluster(scope: i32, name: &str) -> Result<bool, Error> {
    match v1::ConfigScope::try_from(scope) {
        Ok(v1::ConfigScope::Topic) => Ok(false),
        Ok(v1::ConfigScope::Cluster) if name.is_empty() => Ok(true),
        Ok(v1::ConfigScope::Cluster) => Err(invalid("name", "leave it empty with CONFIG_SCOPE_CLUSTER")),
        Ok(v1::ConfigScope::Unspecified) | Err(_) => {
            Err(invalid("scope", "set CONFIG_SCOPE_TOPIC; it is missing or unknown"))
        }
        Ok(other) => {
            let what = format!("configuration of scope {}", other.as_str_name());
            Err(Error::Unimplemented { what })
        }
    }
}

/// A count in a request. `None` for 0, which leaves the choice to the broker.
pub(crate) fn count(field: &'static str, given: i32) -> Result<Option<u32>, Error> {
    not_negative(field, given).map(|given| (given > 0).then_some(given))
}

/// The page size for a request; 0 means the default.
pub(crate) fn page_size(given: i32) -> Result<usize, Error> {
    Ok(count_up_to("page_size", given, PAGE_MAX_COUNT)?.unwrap_or(PAGE_DEFAULT_COUNT))
}

/// The same as [`count`], for a count that has a limit.
pub(super) fn count_up_to(field: &'static str, given: i32, most: usize) -> Result<Option<usize>, Error> {
    match usize::try_from(given) {
        Ok(given) if given <= most => Ok((given > 0).then_some(given)),
        _ => Err(invalid(field, format!("{given} is out of range; expected 1 to {most}, or 0"))),
    }
}

/// The key that pages of topics are sorted by: the name, then the id, because names repeat in the trash. The space
/// between them sorts before every character of a name, so that "a" comes before "a1".
fn page_key(topic: &Topic) -> String {
    format!("{} {}", topic.name, topic.id)
}

/// The pattern for whole names that a request gives; `None`: all names are wanted.
pub(crate) fn pattern(given: &str) -> Result<Option<regex::bytes::Regex>, Error> {
    if given.is_empty() {
        return Ok(None);
    }
    if given.len() > PATTERN_BYTES_MAX {
        let problem = format!("it has {} bytes; expected {PATTERN_BYTES_MAX} at most", given.len());
        return Err(invalid("name_pattern", problem));
    }
    mq_broker::pattern::compile_filter(given).map(Some).map_err(|error| {
        // The lines before the last draw the pattern, with an arrow under the fault.
        let error = error.to_string();
        let fault = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        invalid("name_pattern", format!("it is not a regular expression: {fault}"))
    })
}
