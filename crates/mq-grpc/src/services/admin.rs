//! AdminService: topics and their configs.

use super::convert::{failed_partition, offset_spec, partition, topic_id};
use super::describe::{surveyed_topic, topic_without_partitions};
use crate::status::{invalid, item_error, rejection_status, status};
use crate::transport::calls::Call;
use mq_broker::api::Error;
use mq_broker::controller::{ConfigEntry, Reply, Request as MetadataRequest, Topic};
use mq_broker::{BrokerSession, OffsetSpec, TopicPartition};
use mq_port::Limits;
use mq_proto::v1;
use mq_proto::v1::admin_service_server::AdminService;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Topics in a page if the request does not say.
const PAGE_DEFAULT_COUNT: usize = 100;
/// The most topics in a page.
const PAGE_MAX_COUNT: usize = 1_000;
/// The longest pattern for names, in bytes. Patterns are compiled, which costs much more than their length.
const PATTERN_BYTES_MAX: usize = 1_024;

/// Serves AdminService.
pub(crate) struct Admin {
    pub(crate) limits: Arc<Limits>,
}

#[tonic::async_trait]
impl AdminService for Admin {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let create = MetadataRequest::CreateTopic {
            name: request.topic,
            topic_id: broker.new_topic_id(),
            partition_count: count(&broker, "partition_count", request.partition_count)?,
            replication_factor: count(&broker, "replication_factor", request.replication_factor)?,
            configs: request.configs,
            validate_only: request.validate_only,
        };
        let topic = change_topic(&broker, create).await?;
        Ok(Response::new(v1::CreateTopicResponse { topic: Some(topic) }))
    }

    async fn describe_topic(
        &self,
        request: Request<v1::DescribeTopicRequest>,
    ) -> Result<Response<v1::DescribeTopicResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let topic = find_topic(&broker, &request.get_ref().topic)?;
        Ok(Response::new(v1::DescribeTopicResponse { topic: Some(surveyed_topic(&broker, &topic).await) }))
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let page_size = page_size(&broker, request.page_size)?;
        let pattern = pattern(&broker, &request.name_pattern)?;
        let image = broker.image();
        let mut found: Vec<&Arc<Topic>> = image
            .topics
            .values()
            .filter(|topic| topic.deleted_at_ms.is_some() == request.deleted && !image.is_exclusive(topic))
            .filter(|topic| pattern.as_ref().is_none_or(|pattern| pattern.is_match(topic.name.as_bytes())))
            .filter(|topic| page_key(topic) > request.page_token)
            .collect();
        found.sort_by_cached_key(|topic| page_key(topic));
        let more = found.len() > page_size;
        found.truncate(page_size);
        let next_page_token = found.last().filter(|_| more).map(|topic| page_key(topic)).unwrap_or_default();
        let topics = found.into_iter().map(|topic| topic_without_partitions(topic)).collect();
        Ok(Response::new(v1::ListTopicsResponse { topics, next_page_token }))
    }

    async fn add_partitions(
        &self,
        request: Request<v1::AddPartitionsRequest>,
    ) -> Result<Response<v1::AddPartitionsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let partition_count = count(&broker, "partition_count", request.partition_count)?
            .ok_or_else(|| invalid(&broker, "partition_count", "give the new total; it is missing"))?;
        let add = MetadataRequest::AddPartitions {
            name: request.topic,
            topic_id: topic_id(&request.topic_id).map_err(|error| rejection_status(&broker, &error))?,
            partition_count,
            validate_only: request.validate_only,
        };
        let topic = change_topic(&broker, add).await?;
        Ok(Response::new(v1::AddPartitionsResponse { topic: Some(topic) }))
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let delete = MetadataRequest::DeleteTopic {
            name: request.topic,
            topic_id: topic_id(&request.topic_id).map_err(|error| rejection_status(&broker, &error))?,
            purge: request.purge,
            validate_only: request.validate_only,
        };
        broker.change_metadata(delete).await.map_err(|error| status(&error))?;
        Ok(Response::new(v1::DeleteTopicResponse {}))
    }

    async fn restore_topic(
        &self,
        request: Request<v1::RestoreTopicRequest>,
    ) -> Result<Response<v1::RestoreTopicResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let topic_id = topic_id(&request.get_ref().topic_id)
            .map_err(|error| rejection_status(&broker, &error))?
            .ok_or_else(|| {
                invalid(&broker, "topic_id", "give the id of a topic in the trash; it is missing")
            })?;
        let topic = change_topic(&broker, MetadataRequest::RestoreTopic { topic_id }).await?;
        Ok(Response::new(v1::RestoreTopicResponse { topic: Some(topic) }))
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let most = self.limits.request_partitions_max_count;
        if request.partitions.is_empty() || request.partitions.len() > most {
            return Err(invalid(
                &broker,
                "partitions",
                format!(
                    "{} are named; expected 1 to {most} (limits.request_partitions_max)",
                    request.partitions.len()
                ),
            ));
        }
        // The whole request is checked before any record is deleted, so that a rejected call has done nothing.
        let parse =
            |item: v1::PartitionOffsetSpec| Ok((partition(item.topic_partition)?, offset_spec(item.spec)?));
        let parsed: Result<Vec<_>, Error> = request.partitions.into_iter().map(parse).collect();
        let mut partitions = Vec::new();
        for (to, before) in parsed.map_err(|error| rejection_status(&broker, &error))? {
            partitions.push(delete_records_of(&broker, &to, before, request.validate_only).await);
        }
        Ok(Response::new(v1::DeleteRecordsResponse { partitions }))
    }

    async fn describe_configs(
        &self,
        request: Request<v1::DescribeConfigsRequest>,
    ) -> Result<Response<v1::DescribeConfigsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        check_scope(&broker, request.scope)?;
        let name = &find_topic(&broker, &request.name)?.name;
        let topic = broker.configs().of_topic(name).map_err(|error| rejection_status(&broker, &error))?;
        let mut configs = configs(&broker, &topic);
        if let Some(unknown) =
            request.keys.iter().find(|key| !configs.iter().any(|config| config.key == **key))
        {
            return Err(invalid(&broker, "keys", format!("a topic has no config {unknown:?}")));
        }
        configs.retain(|config| request.keys.is_empty() || request.keys.contains(&config.key));
        Ok(Response::new(v1::DescribeConfigsResponse { configs }))
    }

    async fn alter_configs(
        &self,
        request: Request<v1::AlterConfigsRequest>,
    ) -> Result<Response<v1::AlterConfigsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        check_scope(&broker, request.scope)?;
        let named: Vec<String> = request.set.keys().chain(&request.unset).cloned().collect();
        let reply = broker
            .change_metadata(MetadataRequest::AlterTopicConfigs {
                name: request.name,
                set: request.set,
                unset: request.unset,
                validate_only: request.validate_only,
            })
            .await
            .map_err(|error| status(&error))?;
        let topic = topic_of(&broker, reply)?;
        let mut configs = configs(&broker, &topic);
        configs.retain(|config| named.contains(&config.key));
        Ok(Response::new(v1::AlterConfigsResponse { configs }))
    }
}

/// The topic that has this name now.
fn find_topic(broker: &BrokerSession, name: &str) -> Result<Arc<Topic>, Status> {
    broker.topic(name).map_err(|error| rejection_status(broker, &error))
}

/// All configs of a topic.
fn configs(broker: &BrokerSession, topic: &Topic) -> Vec<v1::Config> {
    broker.describe_configs(topic).into_iter().map(config).collect()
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

/// Lets the controller change a topic, and describes the result.
async fn change_topic(broker: &BrokerSession, request: MetadataRequest) -> Result<v1::Topic, Status> {
    let reply = broker.change_metadata(request).await.map_err(|error| status(&error))?;
    Ok(surveyed_topic(broker, &*topic_of(broker, reply)?).await)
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

fn topic_of(broker: &BrokerSession, reply: Reply) -> Result<Arc<Topic>, Status> {
    reply.try_into().map_err(|error| rejection_status(broker, &error))
}

fn check_scope(broker: &BrokerSession, scope: i32) -> Result<(), Status> {
    match v1::ConfigScope::try_from(scope) {
        Ok(v1::ConfigScope::Topic) => Ok(()),
        Ok(v1::ConfigScope::Unspecified) | Err(_) => {
            Err(invalid(broker, "scope", "set CONFIG_SCOPE_TOPIC; it is missing or unknown"))
        }
        Ok(other) => {
            let what = format!("configuration of scope {}", other.as_str_name());
            Err(rejection_status(broker, &Error::Unimplemented { what }))
        }
    }
}

/// A count in a request. `None` for 0, which leaves the choice to the broker.
pub(crate) fn count(broker: &BrokerSession, field: &'static str, given: i32) -> Result<Option<u32>, Status> {
    let given = u32::try_from(given).map_err(|_| invalid(broker, field, format!("{given} is negative")))?;
    Ok((given > 0).then_some(given))
}

/// The page size for a request; 0 means the default.
pub(crate) fn page_size(broker: &BrokerSession, given: i32) -> Result<usize, Status> {
    match usize::try_from(given) {
        Ok(0) => Ok(PAGE_DEFAULT_COUNT),
        Ok(given) if given <= PAGE_MAX_COUNT => Ok(given),
        _ => Err(invalid(
            broker,
            "page_size",
            format!("{given} is out of range; expected 1 to {PAGE_MAX_COUNT}, or 0"),
        )),
    }
}

/// The key that pages of topics are sorted by: the name, then the id, because names repeat in the trash. The space
/// between them sorts before every character of a name, so that "a" comes before "a1".
fn page_key(topic: &Topic) -> String {
    format!("{} {}", topic.name, topic.id)
}

/// The pattern for whole names that a request gives; `None`: all names are wanted.
pub(crate) fn pattern(broker: &BrokerSession, given: &str) -> Result<Option<regex::bytes::Regex>, Status> {
    if given.is_empty() {
        return Ok(None);
    }
    if given.len() > PATTERN_BYTES_MAX {
        let problem = format!("it has {} bytes; expected {PATTERN_BYTES_MAX} at most", given.len());
        return Err(invalid(broker, "name_pattern", problem));
    }
    mq_broker::groups::compile_filter(given).map(Some).map_err(|error| {
        // The lines before the last draw the pattern, with an arrow under the fault.
        let error = error.to_string();
        let fault = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        invalid(broker, "name_pattern", format!("it is not a regular expression: {fault}"))
    })
}
