//! How a consumer opens its queue: creates it if it is missing, and gives it the consumer's filter.

use super::QueueCalls;
use crate::api::{Error, invalid};
use crate::queueing::{QueueDefaults, ResolvedQueue};
use mq_engine::access::Operation::Read;
use mq_engine::controller::{Configure, DeclaredQueue, QueueConfig, Topic};
use mq_engine::queues::{Condition, FILTERS, Operation};
use mq_node::ResolvedPartition;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a consumer asks whether it may replace a filter.
const FILTER_POLL_INTERVAL: Duration = Duration::from_millis(500);

impl QueueCalls<'_> {
    /// The same as [`QueueCalls::find`] for a consumer, but creates the queue if it is missing.
    ///
    /// # Errors
    /// There is no such topic, it has too many queues, or the controller has no leader.
    pub async fn open(self, topic: &str, group: &str, kind: QueueDefaults) -> Result<ResolvedQueue, Error> {
        self.find_or_create(topic, group, kind, "").await
    }

    /// The same as [`QueueCalls::open`] for a consumer that needs this filter, or with an empty one none. Another filter
    /// is replaced when it is unused. `None`: that has not happened within `wait`.
    ///
    /// # Errors
    /// As for [`QueueCalls::open`], or the filter is not valid.
    pub async fn open_filtered(
        self,
        (topic, group): (&str, &str),
        kind: QueueDefaults,
        filter: &str,
        wait: Duration,
    ) -> Result<Option<ResolvedQueue>, Error> {
        let begun = Instant::now();
        loop {
            let queue = self.find_or_create(topic, group, kind, filter).await?;
            if queue.configs().get(QueueConfig::FILTER).map_or("", String::as_str) == filter {
                return Ok(Some(queue));
            }
            if !Box::pin(self.replace_filter(&queue, filter)).await? {
                let Some(left) = wait.checked_sub(begun.elapsed()) else { return Ok(None) };
                sleep(left.min(FILTER_POLL_INTERVAL)).await;
            }
        }
    }

    async fn find_or_create(
        self,
        topic: &str,
        group: &str,
        kind: QueueDefaults,
        filter: &str,
    ) -> Result<ResolvedQueue, Error> {
        self.authorize_queue((Read, topic), (Read, group))?;
        let found = self.client.topic(topic)?;
        if let Ok(queue) = ResolvedQueue::of(&found, group) {
            return Ok(queue);
        }
        let creating = async {
            let mut set = self.filter_config(filter)?;
            set.extend(
                self.defaults(&found, kind)
                    .await?
                    .into_iter()
                    .map(|(key, value)| (key.to_owned(), value.to_owned())),
            );
            self.apply_configs(topic, group, Configure { set, only_if_new: true, ..Configure::default() })
                .await
        };
        Box::pin(creating).await
    }

    async fn defaults(
        self,
        topic: &Arc<Topic>,
        kind: QueueDefaults,
    ) -> Result<Vec<(&'static str, &'static str)>, Error> {
        Ok(match kind {
            QueueDefaults::Native => vec![],
            QueueDefaults::ShareGroup => {
                vec![("start", "latest"), ("backoff.ms", "0"), ("dead.letters", "discard")]
            }
            QueueDefaults::ZeroMq => vec![("attempts.max", "-1"), ("backoff.ms", "0")],
            QueueDefaults::RocketMq => {
                let start = if self.was_trimmed(topic).await? { "latest" } else { "earliest" };
                vec![("start", start), ("key.order", "true"), ("attempts.max", "17"), ("backoff.ms", "0")]
            }
        })
    }

    async fn was_trimmed(self, topic: &Arc<Topic>) -> Result<bool, Error> {
        for info in &topic.partitions {
            if self.client.bounds(&ResolvedPartition::of(topic, info.id.0.into())?).await?.log_start.0 > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn filter_config(self, filter: &str) -> Result<BTreeMap<String, String>, Error> {
        if filter.is_empty() {
            return Ok(BTreeMap::new());
        }
        let parsed = filter.parse::<Condition>().map_err(|error| invalid("filter", error));
        self.client.count_if_error(parsed.and(self.client.node().images.current().require(FILTERS)))?;
        Ok([(QueueConfig::FILTER.to_owned(), filter.to_owned())].into())
    }

    /// Returns false if the present filter is in use. Partitions are asked in order, so the first one decides among rivals.
    async fn replace_filter(self, queue: &ResolvedQueue, filter: &str) -> Result<bool, Error> {
        if queue.group == DeclaredQueue::GROUP {
            let problem = "a consumer cannot change the filter of an AMQP queue; use `mqctl queue alter`";
            return self.client.count_if_error(Err(invalid("filter", problem)));
        }
        let set = self.filter_config(filter)?;
        for of in queue.partitions() {
            if u64::try_from(self.call(&of, Operation::WantFilter(filter.to_owned())).await?)? == 0 {
                return Ok(false);
            }
        }
        let unset = Vec::from_iter(set.is_empty().then(|| QueueConfig::FILTER.to_owned()));
        self.apply_configs(&queue.topic.name, &queue.group, Configure { set, unset, ..Configure::default() })
            .await?;
        Ok(true)
    }
}
