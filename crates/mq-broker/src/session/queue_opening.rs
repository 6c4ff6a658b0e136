//! How a consumer opens its queue: creates it if it is missing, and checks or sets what the consumer needs of it.

use super::QueueCalls;
use crate::api::{Error, Isolation, invalid};
use crate::queueing::{QueueDefaults, ResolvedQueue};
use crate::{OffsetSpec, ResolvedPartition, wall_ms};
use futures::future::join_all;
use mq_model::access::Operation::Read;
use mq_model::config::QueueConfig;
use mq_model::controller::Configure;
use mq_model::image::{DeclaredQueue, Topic};
use mq_model::queues::{Condition, Operation};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a consumer asks whether it may replace a filter.
const FILTER_POLL_INTERVAL: Duration = Duration::from_millis(500);
const KEY_ORDER: &str = "key.order";

impl QueueCalls<'_> {
    /// The same as [`QueueCalls::find`] for a consumer, but creates the queue if it is missing.
    ///
    /// # Errors
    /// There is no such topic, it has too many queues, or the controller has no leader.
    pub async fn open(self, topic: &str, group: &str, kind: QueueDefaults) -> Result<ResolvedQueue, Error> {
        self.find_or_create(topic, group, kind, "").await
    }

    /// The same as [`QueueCalls::open`] for a worker that needs this filter, or with an empty one none. A filter settles
    /// records for all workers of its queue, and finally. So a worker sets it only on a queue that it creates.
    ///
    /// # Errors
    /// As for [`QueueCalls::open`], the filter is not valid, or the queue has another one.
    pub async fn open_filtered(self, topic: &str, group: &str, filter: &str) -> Result<ResolvedQueue, Error> {
        let queue = self.find_or_create(topic, group, QueueDefaults::Native, filter).await?;
        let present = filter_of(&queue);
        if present == filter {
            return Ok(queue);
        }

        let present =
            if present.is_empty() { "no filter".to_owned() } else { format!("the filter {present:?}") };
        let problem = format!(
            "the queue has {present}; use another group, or change the filter for all of the queue's workers with \
             `mqctl queue alter {topic} {group}`"
        );
        self.client.count_if_error(Err(invalid("filter", problem)))
    }

    /// The same as [`QueueCalls::open`] for a RocketMQ consumer. In RocketMQ, a group has the filter that its consumers
    /// subscribe with, so another one is replaced when it is unused. `None`: that has not happened within `wait`.
    ///
    /// # Errors
    /// As for [`QueueCalls::open`], or the filter is not valid.
    pub async fn open_for_rocketmq(
        self,
        (topic, group): (&str, &str),
        filter: &str,
        wait: Duration,
    ) -> Result<Option<ResolvedQueue>, Error> {
        let begun = Instant::now();
        loop {
            let mut queue = self.find_or_create(topic, group, QueueDefaults::RocketMq, filter).await?;
            if leaves_order_open(&queue) {
                let set = [(KEY_ORDER.to_owned(), QueueConfig::EXCEPT_AMQP.to_owned())].into();
                queue = Box::pin(self.apply_configs(topic, group, Configure { set, ..Configure::default() }))
                    .await?;
            }
            if filter_of(&queue) == filter {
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
                self.defaults(kind).into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())),
            );
            let start_offsets = self.start_offsets(&found, group).await?;
            let configure = Configure { set, start_offsets, only_if_new: true, ..Configure::default() };
            self.apply_configs(topic, group, configure).await
        };
        Box::pin(creating).await
    }

    /// The offset in each partition at which a group with a start by duration begins. The offsets are stored with the
    /// new queue, so that neither a crash nor a second consumer can find the queue without them.
    async fn start_offsets(self, topic: &Arc<Topic>, group: &str) -> Result<BTreeMap<u64, u64>, Error> {
        let mut offsets = BTreeMap::new();
        let Some(age_ms) = self.client.node().images.current().group_config(group).start_age_ms else {
            return Ok(offsets);
        };

        let since_ms = wall_ms().saturating_sub(age_ms).max(0);
        let reader = self.client.reading(Isolation::Committed);
        for info in &topic.partitions {
            let partition = ResolvedPartition::of(topic, info.id.0.into())?;
            // The end is taken first, or a record that is appended during the search would be skipped.
            let end = reader.find_offset(&partition, OffsetSpec::Latest).await?.offset;
            let first = reader.find_timestamp(&partition, since_ms).await?;
            offsets.insert(info.quorum.0, first.map_or(end, |record| record.offset).0);
        }
        Ok(offsets)
    }

    fn defaults(self, kind: QueueDefaults) -> Vec<(&'static str, &'static str)> {
        match kind {
            QueueDefaults::Native => vec![],
            QueueDefaults::ShareGroup => {
                let mut defaults =
                    vec![("start", "latest"), ("backoff.ms", "0"), ("dead.letters", "discard")];
                // Kafka's retention does not wait for share groups.
                if self.client.node().images.current().has(QueueConfig::RETENTION_CHOICE) {
                    defaults.push((QueueConfig::KEEP_UNSETTLED, "false"));
                }
                defaults
            }
            QueueDefaults::ZeroMq => vec![("attempts.max", "-1"), ("backoff.ms", "0")],
            QueueDefaults::RocketMq => {
                let order = QueueConfig::EXCEPT_AMQP;
                vec![("start", "earliest"), (KEY_ORDER, order), ("attempts.max", "17"), ("backoff.ms", "0")]
            }
        }
    }

    fn filter_config(self, filter: &str) -> Result<BTreeMap<String, String>, Error> {
        if filter.is_empty() {
            return Ok(BTreeMap::new());
        }
        let parsed = filter.parse::<Condition>().map_err(|error| invalid("filter", error));
        self.client.count_if_error(parsed)?;
        Ok([(QueueConfig::FILTER.to_owned(), filter.to_owned())].into())
    }

    /// Returns false if the present filter is in use. All partitions are asked, since each keeps what the consumer wants.
    async fn replace_filter(self, queue: &ResolvedQueue, filter: &str) -> Result<bool, Error> {
        if queue.group == DeclaredQueue::GROUP {
            let problem = "a consumer cannot change the filter of an AMQP queue; use `mqctl queue alter`";
            return self.client.count_if_error(Err(invalid("filter", problem)));
        }
        let set = self.filter_config(filter)?;
        let ask = async |of| u64::try_from(self.call(&of, Operation::WantFilter(filter.to_owned())).await?);
        let answers = join_all(Vec::from_iter(queue.partitions().map(ask))).await;
        if answers.into_iter().collect::<Result<Vec<_>, _>>()?.contains(&0) {
            return Ok(false);
        }
        let unset = Vec::from_iter(set.is_empty().then(|| QueueConfig::FILTER.to_owned()));
        self.apply_configs(&queue.topic.name, &queue.group, Configure { set, unset, ..Configure::default() })
            .await?;
        Ok(true)
    }
}

/// Empty: the queue has no filter.
fn filter_of(queue: &ResolvedQueue) -> &str {
    queue.configs().get(QueueConfig::FILTER).map_or("", String::as_str)
}

/// True if nobody has chosen whether the queue keeps the order of keys, as when an operator has created it only to set
/// its attempts. Priorities exclude that order, and an AMQP queue follows its declaration.
fn leaves_order_open(queue: &ResolvedQueue) -> bool {
    !queue.configs().contains_key(KEY_ORDER)
        && queue.config().highest_priority == 0
        && queue.group != DeclaredQueue::GROUP
}
