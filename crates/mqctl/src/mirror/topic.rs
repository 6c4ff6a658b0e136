//! Creates the topic in mq that takes the copy of one in Kafka, or checks the one that is there.

use std::collections::BTreeMap;

use anyhow::ensure;
use mq_client::v1::{self, ErrorReason};
use mq_kafka_wire::Uuid;
use mq_types::TopicId;

use super::{Partition, Target};
use crate::{
    json::mirror::Topic as Summary,
    kafka::{Config, Kafka, KafkaError, Topic},
    session::Session,
};

/// The size of a batch before compression, unless the topic allows less or a single record has more.
const BATCH_BYTES_MAX: usize = 1 << 20;
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE_RETENTION: &str = "delete.retention.ms";
/// The default of both Kafka and mq.
const DELETE_RETENTION_MS_DEFAULT: i64 = 86_400_000;
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const LOG_APPEND_TIME: &str = "LogAppendTime";
/// The configs that are copied even if their value is the cluster's, and are never left out. With its own defaults, mq
/// could delete records that Kafka keeps.
const RETENTION_CONFIGS: [&str; 4] =
    [CLEANUP_POLICY, DELETE_RETENTION, "min.compaction.lag.ms", "retention.ms"];
/// The configs that judge the time of a record by the broker's clock. Old records would be refused.
const TIMESTAMP_BOUNDS: [&str; 3] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
];
/// Kafka keeps up to a segment more than this says, which a group may have yet to read. mq would delete that at once.
const RETENTION_BYTES: &str = "retention.bytes";

/// Returns the partitions of a topic, which have yet to be resumed. A dry run creates nothing.
pub(crate) async fn prepare(
    session: &Session,
    kafka: &Kafka,
    topic: &Topic,
    dry_run: bool,
) -> anyhow::Result<(Summary, Vec<Partition>)> {
    let name = &topic.name;
    let mut summary = Summary { name: name.clone(), created: false, configs_left_out: Vec::new() };
    let (configs, copy) = match session.client.describe_topic(name).await {
        Err(error) if error.reason() == ErrorReason::UnknownTopic => {
            summary.created = true;
            let configs = kafka.configs(topic).await?;
            let copy = create(session, topic, &configs, dry_run, &mut summary.configs_left_out).await?;
            (configs, copy)
        }
        // Whoever creates the copy by hand needs no right to describe Kafka's configs.
        described => match kafka.configs(topic).await {
            Err(KafkaError::Failed(_)) => (Vec::new(), described?),
            configs => (configs?, described?),
        },
    };
    ensure!(
        copy.partition_count == topic.partition_count,
        "the topic has {} partitions in Kafka and {} in mq; mqctl topic alter {name} --partitions N adds some",
        topic.partition_count,
        copy.partition_count
    );
    ensure!(
        copy.configs.get(TIMESTAMP_TYPE).is_none_or(|value| value != LOG_APPEND_TIME),
        "mq would replace the times of the records; until they are copied: mqctl topic alter {name} --unset \
         {TIMESTAMP_TYPE}"
    );
    let tombstone_retention_ms = tombstone_retention_ms(&configs, &copy);
    let allowed_bytes = copy.configs.get(MAX_MESSAGE_BYTES).and_then(|value| value.parse::<usize>().ok());
    let batch_bytes_max = allowed_bytes.unwrap_or(BATCH_BYTES_MAX).min(BATCH_BYTES_MAX);
    let topic_id = if topic.id == Uuid::ZERO { String::new() } else { TopicId(topic.id.0).to_string() };
    let origin = format!("{}/{topic_id}", kafka.cluster_id());
    let partitions = (0..topic.partition_count).map(|index| {
        let partition =
            v1::TopicPartition { topic: name.clone(), partition: index, topic_id: copy.topic_id.clone() };
        let target = Target::new(session.client.clone(), partition, origin.clone(), batch_bytes_max);
        Partition {
            topic: topic.clone(),
            index,
            target,
            end_offset: 0,
            end_at_ms: 0,
            tombstone_retention_ms,
            is_held_back: false,
            copied_count: 0,
            groups: Vec::new(),
        }
    });
    Ok((summary, partitions.collect()))
}

/// For how long Kafka keeps tombstones, if it compacts the topic. Where it does not say, the copy's configs count.
fn tombstone_retention_ms(configs: &[Config], copy: &v1::Topic) -> Option<i64> {
    let value = |key: &str| {
        let in_kafka = configs.iter().find(|config| config.key == key).map(|config| &config.value);
        in_kafka.or_else(|| copy.configs.get(key))
    };
    let retention_ms = value(DELETE_RETENTION).and_then(|value| value.trim().parse().ok());
    value(CLEANUP_POLICY)?.contains("compact").then_some(retention_ms.unwrap_or(DELETE_RETENTION_MS_DEFAULT))
}

/// Whether a config would change, refuse or delete records while they are copied, or could not be undone.
fn spoils_the_copy(Config { key, value, is_own }: &Config) -> bool {
    match key.as_str() {
        TIMESTAMP_TYPE => value.trim() == LOG_APPEND_TIME,
        RETENTION_BYTES => value.trim() != "-1",
        // Tiering cannot be switched off again, so it is left to the operator.
        "remote.storage.enable" => value.trim().eq_ignore_ascii_case("true"),
        key => *is_own && TIMESTAMP_BOUNDS.contains(&key),
    }
}

/// Creates the topic with the configs that mq takes, and adds the others to `left_out`.
async fn create(
    session: &Session,
    topic: &Topic,
    configs: &[Config],
    dry_run: bool,
    left_out: &mut Vec<String>,
) -> anyhow::Result<v1::Topic> {
    let request = |configs: BTreeMap<String, String>, validate_only: bool| v1::CreateTopicRequest {
        topic: topic.name.clone(),
        partition_count: topic.partition_count,
        replication_factor: 0,
        configs,
        validate_only,
    };
    let mut taken = BTreeMap::<String, String>::new();
    for config @ Config { key, value, is_own } in configs {
        let is_retention = RETENTION_CONFIGS.contains(&key.as_str());
        if spoils_the_copy(config) {
            left_out.push(format!("{key}={value}"));
        } else if *is_own || is_retention || key == MAX_MESSAGE_BYTES {
            // The broker knows which keys and values it takes, whether it is newer or older than this program.
            let alone = |value: String| BTreeMap::from([(key.clone(), value)]);
            let mut tried = alone(value.clone());
            let mut answer = session.client.create_topic(request(tried.clone(), true)).await;
            if answer.is_err() {
                // Older brokers know one spelling of each value.
                tried = alone(value.replace(' ', "").replace("uncompressed", "none"));
                answer = session.client.create_topic(request(tried.clone(), true)).await;
            }
            match answer {
                Ok(_) => taken.extend(tried),
                Err(error) if error.reason() == ErrorReason::InvalidRequest => {
                    ensure!(
                        !is_retention,
                        "{error}; create the topic in mq yourself, with mqctl topic create"
                    );
                    left_out.push(format!("{key}={value}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(session.client.create_topic(request(taken, dry_run)).await?)
}
