//! Says how many records a change of configs can delete, so that an operator can be asked first.
//!
//! The gRPC API and state files use this for topics, their defaults, queues and policies alike. `hazards` lists the changes.

mod hazards;
mod policies;
mod retention;

pub use retention::RetentionEffect;

use super::BrokerSession;
use crate::amqp::DeadLetterExchange;
use crate::api::{Error, invalid};
use crate::census::{Census, pending_count};
use crate::queueing::ResolvedQueue;
use futures::{StreamExt, stream};
use hazards::{Hazard, QueueRecords, TopicRecords};
use mq_model::access::Operation::{Alter, AlterConfigs};
use mq_model::config::{QueueConfig, TopicConfig};
use mq_model::image::Topic;
use mq_model::queues::Summary;
use retention::Limit;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

/// How many topics are counted at the same time, for a change of their defaults.
const TOPICS_CONCURRENT_MAX_COUNT: usize = 16;

type Configs = BTreeMap<String, String>;

/// The records that one change can delete, by cause.
#[derive(Debug, Default)]
pub struct Deletions(BTreeMap<&'static str, Affected>);

#[derive(Debug, Default)]
struct Affected {
    records_count: u64,
    /// How many of the records are beyond the new retention time already.
    expired_count: u64,
    /// About how many of the records are beyond the new retention size already.
    surplus_count: u64,
    /// The same for each partition, if the change is that of one topic.
    effects: Vec<RetentionEffect>,
    /// How many of the records a queue has not settled.
    unsettled_count: u64,
    /// The partitions that have not answered, and may have any number of records.
    unknown_partitions_count: usize,
    topics_count: usize,
}

impl Deletions {
    /// A sentence for each cause, including those that affect only future records.
    pub fn all(&self) -> Vec<String> {
        self.0.iter().map(|(cause, affected)| affected.describe(cause)).collect()
    }

    /// What a change of one topic's retention means for its partitions. If both limits fall, the stricter one counts.
    pub fn retention_effects(&self) -> Vec<RetentionEffect> {
        let mut effects = Vec::from_iter(self.0.values().flat_map(|affected| &affected.effects).copied());
        effects.sort_by_key(|effect| (effect.partition, Reverse(effect.expired_count)));
        effects.dedup_by_key(|effect| effect.partition);
        effects
    }

    /// A sentence for each cause that affects existing records.
    pub fn of_existing(mut self) -> Vec<String> {
        self.0.retain(|_, affected| !affected.is_empty());
        self.all()
    }

    /// Returns [`Deletions::of_existing`].
    ///
    /// # Errors
    /// Existing records are affected, and the client has not allowed deletions.
    pub fn confirm(self, is_allowed: bool) -> Result<Vec<String>, Error> {
        let lines = self.of_existing();
        if lines.is_empty() || is_allowed {
            return Ok(lines);
        }
        let problem =
            format_args!("{}. To accept that, set this field, or add --yes in mqctl", lines.join("; "));
        Err(invalid("allow_deletions", problem))
    }

    fn add(&mut self, cause: &'static str, affected: &Affected) {
        let sum = self.0.entry(cause).or_default();
        sum.records_count += affected.records_count;
        sum.expired_count += affected.expired_count;
        sum.surplus_count += affected.surplus_count;
        sum.unsettled_count += affected.unsettled_count;
        sum.unknown_partitions_count += affected.unknown_partitions_count;
        sum.topics_count += usize::from(!affected.is_empty());
    }
}

impl Affected {
    fn is_empty(&self) -> bool {
        self.records_count == 0 && self.unknown_partitions_count == 0
    }

    fn describe(&self, cause: &str) -> String {
        if self.is_empty() {
            return format!("{cause} can delete records: none of the existing ones");
        }

        let mut text = format!("{cause} can delete records: up to {}", self.records_count);
        let details = [
            (self.topics_count > 1, format!(" in {} topics", self.topics_count)),
            (self.expired_count > 0, format!(", {} of them at once", self.expired_count)),
            (
                self.surplus_count > 0,
                format!(", about {} of them beyond the limit already", self.surplus_count),
            ),
            (
                self.unsettled_count > 0,
                format!(", including {} that a queue has not settled", self.unsettled_count),
            ),
        ];
        text.extend(details.into_iter().filter_map(|(applies, detail)| applies.then_some(detail)));
        if let count @ 1.. = self.unknown_partitions_count {
            let _ = write!(text, ", and those of {count} unavailable partitions");
        }
        text
    }
}

/// Counts what the changes of one request can delete, within a common time limit. Each call needs the permissions of its
/// change. An invalid change deletes nothing, because it is refused later.
pub struct DeletionCalls<'a> {
    client: &'a BrokerSession,
    census: Census,
    /// The topic defaults that are in force when a topic changes, if they differ from the present ones.
    defaults: Option<Arc<Configs>>,
}

impl<'a> DeletionCalls<'a> {
    pub(super) fn new(client: &'a BrokerSession) -> DeletionCalls<'a> {
        DeletionCalls { client, census: Census::begin(client), defaults: None }
    }

    /// Judges later changes of topics as following this change of the defaults. A topic that unsets a config gets the new
    /// default, which neither change reveals by itself.
    pub fn assume_defaults(&mut self, set: &Configs, unset: &[String]) {
        let present = self.client.node().images.current().topic_defaults();
        self.defaults = Some(Arc::new(changed(&present, set, unset)));
    }

    /// For a change of a topic's configs.
    pub async fn of_topic(&self, name: &str, set: &Configs, unset: &[String]) -> Result<Deletions, Error> {
        self.client.require_topic(AlterConfigs, name)?;
        let mut deletions = Deletions::default();
        let (Ok(topic), Ok(_)) = (self.client.look_up_topic(name), TopicConfig::parse(set)) else {
            return Ok(deletions);
        };

        let configs = changed(&topic.configs, set, unset);
        if TopicConfig::check_tiering("set", &topic.configs, &configs).is_err() {
            return Ok(deletions);
        }
        let defaults = Arc::clone(self.defaults.as_ref().unwrap_or(&topic.defaults));
        for hazard in hazards::of_topic(&topic, &Topic { configs, defaults, ..Topic::clone(&topic) }) {
            let affected = self.count_in_topic(&topic, hazard.affects).await;
            deletions.add(hazard.cause, &affected);
            deletions.0.entry(hazard.cause).or_default().effects = affected.effects;
        }
        Ok(deletions)
    }

    /// For a change of the cluster's defaults, which reaches all topics that do not set these configs themselves.
    pub async fn of_defaults(&self, set: &Configs, unset: &[String]) -> Result<Deletions, Error> {
        self.client.count_if_error(self.client.configs_to_alter().of_brokers())?;
        let mut deletions = Deletions::default();
        if TopicConfig::parse(set).is_err() {
            return Ok(deletions);
        }

        let image = self.client.node().images.current();
        let defaults = Arc::new(changed(&image.topic_defaults(), set, unset));

        let mut found = Vec::new();
        for topic in image.names.values().map(|id| &image.topics[id]) {
            let after = Topic { defaults: Arc::clone(&defaults), ..Topic::clone(topic) };
            found.extend(hazards::of_topic(topic, &after).into_iter().map(|it| (Arc::clone(topic), it)));
        }

        let counts = stream::iter(0..found.len()).map(|index| {
            let (topic, Hazard { cause, affects }) = found[index].clone();
            async move { (cause, self.count_in_topic(&topic, affects).await) }
        });
        let mut counts = counts.buffer_unordered(TOPICS_CONCURRENT_MAX_COUNT);
        while let Some((cause, affected)) = counts.next().await {
            deletions.add(cause, &affected);
        }
        Ok(deletions)
    }

    /// For a change of a queue's configs. A new queue has no records to lose.
    pub async fn of_queue(
        &self,
        topic: &str,
        group: &str,
        set: &Configs,
        unset: &[String],
    ) -> Result<Deletions, Error> {
        let mut deletions = Deletions::default();
        let Ok(queue) = self.client.look_up_topic(topic).and_then(|topic| ResolvedQueue::of(&topic, group))
        else {
            return Ok(deletions);
        };
        let configs = changed(queue.configs(), set, unset);
        let exchange = queue.dead_letter_exchange(&self.client.node().images.current());
        let hazards =
            hazards::of_queue(queue.configs(), &configs, self.may_lack_route(&configs, exchange).await);
        if hazards.is_empty() || QueueConfig::check(&configs).is_err() {
            return Ok(deletions);
        }
        self.client.queues().authorize_operator((AlterConfigs, topic), (Alter, group))?;

        for (cause, affected) in self.count_in_queue(&queue, &configs, hazards).await {
            deletions.add(cause, &affected);
        }
        Ok(deletions)
    }

    /// Whether a queue with these configs passes its dead letters to an exchange that may discard some for lack of a route.
    async fn may_lack_route(&self, configs: &Configs, exchange: Option<DeadLetterExchange>) -> bool {
        let (Some(exchange), Some(exchanges)) = (exchange, self.client.parts.queues.exchanges.get()) else {
            return false;
        };
        if exchange.is_at_least_once || QueueConfig::dead_letter_topic(configs).is_some() {
            return false;
        }
        !exchanges.routes_all(&self.client.node().images.current(), &exchange).await
    }

    /// `configs`: those of the queue after the change.
    async fn count_in_queue(
        &self,
        queue: &ResolvedQueue,
        configs: &Configs,
        hazards: Vec<Hazard<QueueRecords>>,
    ) -> Vec<(&'static str, Affected)> {
        let summaries = self.census.summaries(queue).await;
        let config = QueueConfig::of(configs);
        let mut counts = Vec::new();
        for Hazard { cause, affects } in hazards {
            let mut affected = Affected::default();
            for summary in &summaries {
                match summary {
                    Ok(summary) => affected.records_count += count_in_partition(summary, affects, &config),
                    Err(_) if matches!(affects, QueueRecords::Future) => {}
                    Err(_) => affected.unknown_partitions_count += 1,
                }
            }
            counts.push((cause, affected));
        }
        counts
    }

    async fn count_in_topic(&self, topic: &Arc<Topic>, affects: TopicRecords) -> Affected {
        // A queue's unsettled records are mostly the newest, so the longest backlog of a partition includes the others.
        let mut unsettled_counts = vec![Some(0); topic.partitions.len()];
        for queue in
            Vec::from_iter(topic.queues.keys().filter_map(|group| ResolvedQueue::of(topic, group).ok()))
        {
            for (longest, summary) in unsettled_counts.iter_mut().zip(self.census.summaries(&queue).await) {
                let count = summary.ok().map(|summary| pending_count(&summary) + summary.dead_count);
                *longest = longest.zip(count).map(|(longest, count)| count.max(longest));
            }
        }

        let mut affected = Affected::default();
        let mut stored_counts = vec![0; topic.partitions.len()];
        let partitions = self.census.bounds(topic).await.into_iter().zip(unsettled_counts);
        for (number, (bounds, unsettled_count)) in partitions.enumerate() {
            let (Ok(bounds), Some(unsettled_count)) = (bounds, unsettled_count) else {
                affected.unknown_partitions_count += 1;
                continue;
            };
            let stored_count = bounds.high_watermark.0.saturating_sub(bounds.log_start.0);
            stored_counts[number] = stored_count;
            match affects {
                TopicRecords::Stored { spares_unsettled, .. } => {
                    affected.records_count += stored_count;
                    affected.unsettled_count += if spares_unsettled { 0 } else { unsettled_count };
                }
                TopicRecords::Settled => {
                    affected.records_count += stored_count.saturating_sub(unsettled_count);
                }
                TopicRecords::Unsettled => affected.records_count += unsettled_count,
            }
        }

        if let TopicRecords::Stored { limit: Some(limit), .. } = affects
            && affected.records_count > 0
        {
            affected.effects = retention::effects(&self.census, topic, limit, &stored_counts).await;
            let count = affected.effects.iter().map(|effect| effect.expired_count).sum();
            match limit {
                Limit::AgeMs(_) => affected.expired_count = count,
                Limit::SizeBytes(_) => affected.surplus_count = count,
            }
        }
        affected
    }
}

fn count_in_partition(summary: &Summary, affects: QueueRecords, config: &QueueConfig) -> u64 {
    let pending_count = pending_count(summary);
    let exceeds_size = |max| summary.ready_bytes.is_none_or(|bytes| bytes > max);
    match affects {
        QueueRecords::Unsettled => pending_count + summary.dead_count,
        QueueRecords::Pending => pending_count,
        QueueRecords::Surplus if config.bytes_max.is_some_and(exceeds_size) => pending_count,
        QueueRecords::Surplus => pending_count.saturating_sub(config.ready_records_max.unwrap_or(u64::MAX)),
        QueueRecords::Future => 0,
    }
}

fn changed(configs: &Configs, set: &Configs, unset: &[String]) -> Configs {
    let mut configs = configs.clone();
    configs.retain(|key, _| !unset.contains(key));
    configs.extend(set.clone());
    configs
}
