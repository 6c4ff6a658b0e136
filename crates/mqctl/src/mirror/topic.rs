//! Creates the topic in mq that takes the copy of one in Kafka, or checks the one that is there.

use std::rc::Rc;

use anyhow::ensure;
use mq_client::v1::{self, ErrorReason};
use mq_kafka_wire::Uuid;
use mq_types::TopicId;

use super::{
    Destination, Partition, Target,
    configs::{self, LOG_APPEND_TIME, TIMESTAMP_TYPE},
};
use crate::{
    json::mirror::Topic as Summary,
    kafka::{Kafka, KafkaError, Topic},
    session::Session,
};

/// Returns the partitions of a topic. A dry run changes nothing.
pub(super) async fn prepare(
    Session { client, .. }: &Session,
    kafka: &Kafka,
    topic: &Topic,
    dry_run: bool,
    accepts_gaps: bool,
) -> anyhow::Result<(Summary, Vec<Partition>)> {
    let name = &topic.name;
    let mut summary = Summary { name: name.clone(), ..Summary::default() };
    let (configs, copy) = match client.describe_topic(name).await {
        Err(error) if error.reason() == ErrorReason::UnknownTopic => {
            summary.created = true;
            let configs = kafka.configs(topic).await?;
            let request = v1::CreateTopicRequest {
                topic: name.clone(),
                partition_count: topic.partition_count,
                replication_factor: 0,
                configs: configs::choose(client, &configs, &mut summary).await?,
                validate_only: dry_run,
            };
            (configs, client.create_topic(request).await?)
        }
        // Whoever creates the copy by hand needs no right to describe Kafka's configs.
        described => match kafka.configs(topic).await {
            Err(KafkaError::Failed(_)) => (Vec::new(), described?),
            configs => (configs?, described?),
        },
    };
    ensure!(
        copy.configs.get(TIMESTAMP_TYPE).is_none_or(|value| value != LOG_APPEND_TIME),
        "mq would replace the times of the records; until they are copied: mqctl topic alter {name} --unset \
         {TIMESTAMP_TYPE}"
    );

    let tombstone_retention_ms = configs::tombstone_retention_ms(&configs, &copy);
    let present_count = copy.partition_count;
    let destination = Rc::new(Destination::new(client.clone(), copy, accepts_gaps));
    let topic_id = if topic.id == Uuid::ZERO { String::new() } else { TopicId(topic.id.0).to_string() };
    let origin = format!("{}/{topic_id}", kafka.cluster_id());
    let target = |index| Target::new(Rc::clone(&destination), index, origin.clone());
    if present_count != topic.partition_count {
        add_partitions(&destination, target(0), present_count, topic.partition_count, dry_run).await?;
    }

    let partitions = (0..topic.partition_count).map(|index| {
        let is_new = summary.created || index >= present_count;
        Partition::new(topic.clone(), index, target(index), tombstone_retention_ms, is_new)
    });
    let partitions = partitions.collect();
    Ok((summary, partitions))
}

/// Follows Kafka's number of partitions, but only in a topic that the mirror has written before.
async fn add_partitions(
    destination: &Destination,
    mut first: Target,
    present_count: i32,
    partition_count: i32,
    validate_only: bool,
) -> anyhow::Result<()> {
    let v1::TopicPartition { topic, topic_id, .. } = destination.partition(0);
    first.resume().await?;
    ensure!(
        first.has_begun() && present_count < partition_count,
        "the topic has {partition_count} partitions in Kafka and {present_count} in mq; mqctl topic alter {topic} \
         --partitions N adds some"
    );
    let request = v1::AddPartitionsRequest { topic, topic_id, partition_count, validate_only };
    destination.client.add_partitions(request).await?;
    Ok(())
}
