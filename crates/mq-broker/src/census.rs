//! Counts the records of topics and queues, before a change that could lose or reorder them.
//!
//! The counts must not depend on what the client may describe, so the broker asks with its own permissions. They count offsets,
//! and are therefore upper bounds.

use crate::api::Error;
use crate::{BrokerSession, OffsetSpec, ResolvedPartition, ResolvedQueue};
use futures::{StreamExt, stream};
use mq_model::image::Topic;
use mq_model::queues::Summary;
use mq_node::{Bounds, NO_LEADER};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How many partitions are asked at the same time.
const PARTITIONS_CONCURRENT_MAX_COUNT: usize = 32;
/// How long a census waits for elections in all.
const LEADERS_WAIT: Duration = Duration::from_secs(2);
/// How long a census may take in all. A change that frees a full disk must not wait for the partitions on that disk.
const DURATION_MAX: Duration = Duration::from_secs(5);

/// The questions about one change. Each result has an item for each partition, in their order.
#[derive(Clone)]
pub(crate) struct Census {
    broker: BrokerSession,
    deadline: Instant,
}

impl Census {
    pub(crate) fn begin(client: &BrokerSession) -> Census {
        let broker = BrokerSession::of_task(Arc::clone(&client.parts), "census");
        Census { broker: broker.waiting_for_leaders(LEADERS_WAIT), deadline: Instant::now() + DURATION_MAX }
    }

    pub(crate) async fn bounds(&self, topic: &Arc<Topic>) -> Vec<Result<Bounds, Error>> {
        self.ask_each(topic, |partition| async move { self.broker.bounds(&partition).await }).await
    }

    /// How many stored records were appended before this time.
    pub(crate) async fn older_than(&self, topic: &Arc<Topic>, time_ms: i64) -> Vec<Result<u64, Error>> {
        self.ask_each(topic, |partition| async move {
            let found = self.broker.find_offset(&partition, OffsetSpec::TimeMs(time_ms)).await?;
            Ok(found.offset.0.saturating_sub(found.log_start.0))
        })
        .await
    }

    /// The size of each leader's log, in bytes; `None`: it has not answered.
    pub(crate) async fn sizes(&self, topic: &Topic) -> Vec<Option<u64>> {
        let quorums = topic.partitions.iter().map(|info| info.quorum).collect();
        let survey = timeout_at(self.deadline, self.broker.diagnosis().survey_promptly(quorums)).await.ok();
        let size = |info| Some(survey.as_ref()?.partition(info).leader_view?.size_bytes);
        topic.partitions.iter().map(size).collect()
    }

    pub(crate) async fn summaries(&self, queue: &ResolvedQueue) -> Vec<Result<Summary, Error>> {
        self.ask_each(&queue.topic, |partition| async move {
            self.broker.queues().describe(&queue.partition(partition.partition.into())?).await
        })
        .await
    }

    async fn ask_each<T, Answer: Future<Output = Result<T, Error>>>(
        &self,
        topic: &Arc<Topic>,
        ask: impl Fn(ResolvedPartition) -> Answer,
    ) -> Vec<Result<T, Error>> {
        let ask = &ask;
        let answers = stream::iter(0..topic.partitions.len() as i64).map(|number| async move {
            let partition = ResolvedPartition::of(topic, number)?;
            timeout_at(self.deadline, ask(partition)).await.unwrap_or(Err(NO_LEADER))
        });
        answers.buffered(PARTITIONS_CONCURRENT_MAX_COUNT).collect().await
    }
}

/// The records that a queue has yet to deliver, or whose delivery is under way.
pub(crate) fn pending_count(summary: &Summary) -> u64 {
    summary.ready_count + summary.locked_count + summary.parked_count
}
