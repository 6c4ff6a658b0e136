//! Creates the topic in mq that takes the copy of one in Kafka, or checks the one that is there, and watches its configs.

use std::{cell::Cell, collections::BTreeMap, rc::Rc};

use anyhow::{Context, ensure};
use mq_client::{
    Client,
    v1::{self, ErrorReason},
};
use mq_kafka_wire::Uuid;
use mq_types::TopicId;

use super::{
    Destination, Partition, Target,
    config_changes::{OnChange, Policy, reconcile},
    configs::{self, LOG_APPEND_TIME, TIMESTAMP_TYPE},
};
use crate::{
    cli::mirror::{Mirror, Omission},
    json::mirror::Topic as Summary,
    kafka::{Config, Kafka, KafkaError, Topic},
};

/// A topic whose records can be copied.
pub(super) struct Prepared {
    pub(super) summary: Summary,
    pub(super) partitions: Vec<Partition>,
    pub(super) config_watch: ConfigWatch,
}

/// Notices changes of a topic's configs in Kafka.
pub(super) struct ConfigWatch {
    policy: Policy,
    /// Kafka's configs at the last successful comparison. mq is asked again only when they change.
    compared: Option<Vec<Config>>,
    /// Shared with the partitions, since a topic can become compacted while it is copied.
    tombstone_retention_ms: Rc<Cell<Option<i64>>>,
}

impl ConfigWatch {
    /// Brings the summary up to date. A failure is only noted there, because the records can be copied regardless.
    pub(super) async fn update(
        &mut self,
        client: &Client,
        configs: Result<Vec<Config>, KafkaError>,
        summary: &mut Summary,
    ) {
        let outcome = async {
            let configs = configs?;
            if self.compared.as_ref() != Some(&configs) {
                // Tombstones that Kafka has removed stay lost when compaction is turned off.
                if let Some(retention_ms) = configs::tombstone_retention_ms(&configs, &BTreeMap::new()) {
                    self.tombstone_retention_ms.set(Some(retention_ms));
                }
                // A comparison that is cancelled or fails midway leaves the earlier findings in place.
                let mut compared = summary.clone();
                Box::pin(reconcile(client, &configs, self.policy, &mut compared)).await?;
                *summary = compared;
                self.compared = Some(configs);
            }
            anyhow::Ok(())
        };
        let outcome = outcome.await.context("could not compare the configs");
        summary.configs_error = outcome.err().map(|error| format!("{error:#}"));
    }
}

/// A dry run and a verification change nothing.
pub(super) async fn prepare(
    client: &Client,
    kafka: &Kafka,
    topic: &Topic,
    args: &Mirror,
) -> anyhow::Result<Prepared> {
    kafka.check_topic(topic)?;
    let dry_run = args.dry_run || args.verify;
    let name = &topic.name;
    let mut summary = Summary { name: name.clone(), ..Summary::default() };
    let (configs, copy) = match client.describe_topic(name).await {
        Err(error) if error.reason() == ErrorReason::UnknownTopic => {
            summary.created = true;
            // With mq's default configs, the copy could lose records that Kafka keeps.
            let configs = kafka.configs(topic).await.context("could not read the configs for a new topic")?;
            let request = v1::CreateTopicRequest {
                topic: name.clone(),
                partition_count: topic.partition_count,
                replication_factor: 0,
                configs: configs::choose(client, &configs, &mut summary).await?,
                validate_only: dry_run,
            };
            (Ok(configs), client.create_topic(request).await?)
        }
        // Whoever creates the copy by hand needs no right to describe Kafka's configs.
        described => match kafka.configs(topic).await {
            refused @ Err(KafkaError::Failed(_)) => (refused, described?),
            configs => (Ok(configs?), described?),
        },
    };
    ensure!(
        copy.configs.get(TIMESTAMP_TYPE).is_none_or(|value| value != LOG_APPEND_TIME),
        "mq would replace the times of the records; until they are copied: mqctl topic alter {name} --unset \
         {TIMESTAMP_TYPE}"
    );

    let tombstone_retention_ms = Rc::new(Cell::new(configs::tombstone_retention_ms(
        configs.as_deref().unwrap_or_default(),
        &copy.configs,
    )));
    let present_count = copy.partition_count;
    let destination = Rc::new(Destination::new(client.clone(), copy, true));
    let topic_id = if topic.id == Uuid::ZERO { String::new() } else { TopicId(topic.id.0).to_string() };
    let origin = format!("{}/{topic_id}", kafka.cluster_id());
    let target = |index| Target::new(Rc::clone(&destination), index, origin.clone());
    if present_count != topic.partition_count {
        add_partitions(&destination, target(0), present_count, topic.partition_count, dry_run).await?;
    }

    let partitions = (0..topic.partition_count).map(|index| {
        let is_new = summary.created || index >= present_count;
        Partition::new(topic.clone(), index, target(index), Rc::clone(&tombstone_retention_ms), is_new)
    });
    let partitions = partitions.collect();

    // A topic of the same name that somebody else has filled is not the mirror's to alter.
    let may_alter = !args.verify && (summary.created || target(0).resume().await.is_ok());
    let policy = policy(args, may_alter);
    let mut config_watch = ConfigWatch { policy, compared: None, tombstone_retention_ms };
    if summary.created {
        config_watch.compared = configs.ok();
    } else {
        config_watch.update(client, configs, &mut summary).await;
    }
    Ok(Prepared { summary, partitions, config_watch })
}

fn policy(args: &Mirror, may_alter: bool) -> Policy {
    let on_change = |is_wanted: bool| match (may_alter && is_wanted, args.dry_run) {
        (false, _) => OnChange::Report,
        (true, true) => OnChange::Preview,
        (true, false) => OnChange::Copy,
    };
    Policy {
        longer_retention: on_change(!args.without.contains(&Omission::Retention)),
        others: on_change(args.configs),
    }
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
    // The keys have moved in Kafka already.
    let request =
        v1::AddPartitionsRequest { topic, topic_id, partition_count, validate_only, move_keys: true };
    destination.client.add_partitions(request).await?;
    Ok(())
}
