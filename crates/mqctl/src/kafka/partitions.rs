//! Reads the offsets and records of partitions. Concurrent calls for the partitions of one leader share their requests.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use mq_kafka_wire::{ErrorCode, Uuid, fetch, list_offsets, offset_for_leader_epoch as epochs};
use tokio::time::Instant;

use super::{Chunk, Kafka, KafkaError, Topic, check, only};
use crate::coalescer::Coalescer;

/// The most that a fetch asks of one partition. Kafka sends a larger batch too if it is the first.
const PARTITION_FETCH_BYTES_MAX: u64 = 4 << 20;
/// For how long a fetch is repeated while a quota discards its records. A batch may be too large ever to pass.
const THROTTLED_PATIENCE: Duration = Duration::from_secs(300);
// The timestamps that stand for the ends of a partition.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// An end of a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Bound {
    LogStart,
    /// The end for `read_committed`: the first offset of the oldest open transaction, or else the high watermark.
    LastStable,
    HighWatermark,
}

/// The questions that wait for a request, by the address of their leader.
#[derive(Default)]
pub(super) struct Waiting {
    offsets: Coalescer<(String, Bound), Question<()>, Result<i64, KafkaError>>,
    epoch_ends: Coalescer<String, Question<i32>, Result<i64, KafkaError>>,
    fetches: Coalescer<String, Question<i64>, Result<fetch::PartitionData, KafkaError>>,
}

#[derive(Clone)]
struct Question<T> {
    topic: Topic,
    partition: i32,
    about: T,
}

/// The items of a response, by topic and partition.
type Found<A> = BTreeMap<(String, i32), (ErrorCode, A)>;

struct Fetched {
    found: Found<fetch::PartitionData>,
    is_throttled: bool,
}

impl Fetched {
    fn size_bytes(&self) -> u64 {
        let records = self.found.values().filter_map(|(_, partition)| partition.records.as_ref());
        records.flat_map(|records| &records.0).map(|batches| batches.len() as u64).sum()
    }
}

impl Kafka {
    /// The offset at one end of a partition.
    pub(crate) async fn offset(
        &self,
        topic: &Topic,
        partition: i32,
        bound: Bound,
    ) -> Result<i64, KafkaError> {
        self.retry(async || {
            let leader = self.leader(topic, partition)?;
            let question = Question { topic: topic.clone(), partition, about: () };
            let send = async |all: Vec<_>| in_order(&all, self.list_offsets(&leader, bound, &all).await);
            self.waiting.offsets.ask((leader.clone(), bound), question, send).await
        })
        .await
    }

    /// The offset after the records of a leader epoch; `None`: Kafka does not know the epoch.
    pub(crate) async fn end_of_epoch(
        &self,
        topic: &Topic,
        partition: i32,
        leader_epoch: i32,
    ) -> Result<Option<i64>, KafkaError> {
        self.retry(async || {
            let leader = self.leader(topic, partition)?;
            let question = Question { topic: topic.clone(), partition, about: leader_epoch };
            let send = async |all: Vec<_>| in_order(&all, self.list_epoch_ends(&leader, &all).await);
            let end = self.waiting.epoch_ends.ask(leader.clone(), question, send).await?;
            Ok((end >= 0).then_some(end))
        })
        .await
    }

    /// Reads the committed records of at least the first of `offsets`, which must lie before [`Bound::LastStable`].
    pub(crate) async fn read(
        &self,
        topic: &Topic,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<Chunk, KafkaError> {
        self.retry(async || {
            let leader = self.leader(topic, partition)?;
            let question = Question { topic: topic.clone(), partition, about: offsets.start };
            let send = async |all: Vec<_>| in_order(&all, self.fetch(&leader, &all).await);
            let shared = self.waiting.fetches.ask(leader.clone(), question.clone(), &send).await?;
            if let Some(chunk) = decode(shared, &offsets)? {
                return Ok(chunk);
            }

            // Only the first partition of a fetch is sure to get a whole batch.
            let alone = only(send(vec![question]).await)??;
            let problem = || format!("Kafka sends nothing from offset {} on", offsets.start);
            decode(alone, &offsets)?.ok_or_else(|| KafkaError::Retriable(problem()))
        })
        .await
    }

    async fn list_offsets(
        &self,
        leader: &str,
        bound: Bound,
        questions: &[Question<()>],
    ) -> Result<Found<i64>, KafkaError> {
        let topics = by_topic(questions, |question| list_offsets::ListOffsetsPartition {
            partition_index: question.partition,
            timestamp: if bound == Bound::LogStart { EARLIEST } else { LATEST },
            ..Default::default()
        });
        let request = list_offsets::Request {
            replica_id: -1,
            isolation_level: if bound == Bound::HighWatermark { READ_UNCOMMITTED } else { READ_COMMITTED },
            topics: topics
                .map(|(topic, partitions)| list_offsets::ListOffsetsTopic { name: topic.name, partitions })
                .collect(),
            ..Default::default()
        };

        let mut found = Found::new();
        for topic in self.call(leader, 7, &request).await?.topics {
            for item in topic.partitions {
                found.insert((topic.name.clone(), item.partition_index), (item.error_code, item.offset));
            }
        }
        Ok(found)
    }

    async fn list_epoch_ends(
        &self,
        leader: &str,
        questions: &[Question<i32>],
    ) -> Result<Found<i64>, KafkaError> {
        let topics = by_topic(questions, |question| epochs::OffsetForLeaderPartition {
            partition: question.partition,
            leader_epoch: question.about,
            ..Default::default()
        });
        let topics =
            topics.map(|(topic, partitions)| epochs::OffsetForLeaderTopic { topic: topic.name, partitions });
        let request = epochs::Request { replica_id: -1, topics: topics.collect() };

        let mut found = Found::new();
        for topic in self.call(leader, 4, &request).await?.topics {
            for item in topic.partitions {
                found.insert((topic.topic.clone(), item.partition), (item.error_code, item.end_offset));
            }
        }
        Ok(found)
    }

    /// Fetches within the rate limit, and repeats a fetch whose records a quota has discarded. Throttling is no failure,
    /// so it neither refreshes the metadata nor uses up the patience of [`Kafka::retry`].
    async fn fetch(
        &self,
        leader: &str,
        questions: &[Question<i64>],
    ) -> Result<Found<fetch::PartitionData>, KafkaError> {
        let begun = Instant::now();
        while begun.elapsed() < THROTTLED_PATIENCE {
            // The rate limit is reserved after the throttle time, or the fetches that wait would begin in one burst.
            self.quotas.wait_for(leader).await;
            let mut size_bytes = self.quotas.fetch_bytes(leader);
            if let Some(limit) = &self.rate_limit {
                size_bytes = limit.reserve(size_bytes).await;
            }

            let fetched = self.fetch_once(leader, questions, size_bytes).await;
            let received_bytes = fetched.as_ref().map_or(0, Fetched::size_bytes);
            if let Some(limit) = &self.rate_limit {
                limit.settle(size_bytes, received_bytes);
            }

            let Fetched { found, is_throttled } = fetched?;
            let has_error = found.values().any(|(code, _)| *code != ErrorCode::NONE);
            let is_discarded = is_throttled && received_bytes == 0 && !has_error;
            self.quotas.note_fetch(leader, is_discarded);
            if !is_discarded {
                return Ok(found);
            }
        }
        Err(KafkaError::Retriable(format!(
            "Kafka at {leader} has throttled every fetch for {} s; raise the consumer_byte_rate quota of the Kafka user",
            THROTTLED_PATIENCE.as_secs()
        )))
    }

    async fn fetch_once(
        &self,
        leader: &str,
        questions: &[Question<i64>],
        size_bytes: u64,
    ) -> Result<Fetched, KafkaError> {
        let partition_bytes = size_bytes.div_ceil(questions.len() as u64).min(PARTITION_FETCH_BYTES_MAX);
        let topics = by_topic(questions, |question| fetch::FetchPartition {
            partition: question.partition,
            fetch_offset: question.about,
            partition_max_bytes: partition_bytes as i32,
            ..Default::default()
        });
        let topics = topics.map(|(topic, partitions)| fetch::FetchTopic {
            topic: topic.name,
            topic_id: topic.id,
            partitions,
        });
        let request = fetch::Request {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: size_bytes as i32,
            isolation_level: READ_COMMITTED,
            topics: topics.collect(),
            ..Default::default()
        };

        // Version 13 names topics by their ids, so that no record comes from a topic that was created again.
        let names = BTreeMap::from_iter(request.topics.iter().map(|topic| (topic.topic_id, &topic.topic)));
        let version_max = if names.contains_key(&Uuid::ZERO) { 12 } else { 13 };
        let response = self.call(leader, version_max, &request).await?;
        check(response.error_code, "a fetch")?;

        let mut found = Found::new();
        for topic in response.responses {
            let by_id = names.get(&topic.topic_id).copied().filter(|_| topic.topic.is_empty());
            let name = by_id.unwrap_or(&topic.topic);
            for item in topic.partitions {
                found.insert((name.clone(), item.partition_index), (item.error_code, item));
            }
        }
        Ok(Fetched { found, is_throttled: response.throttle_time_ms > 0 })
    }
}

/// Turns each question into an item of a request, and groups the items by topic.
fn by_topic<T, P>(
    questions: &[Question<T>],
    item: impl Fn(&Question<T>) -> P,
) -> impl Iterator<Item = (Topic, Vec<P>)> {
    let mut topics = BTreeMap::<&Topic, Vec<P>>::new();
    for question in questions {
        topics.entry(&question.topic).or_default().push(item(question));
    }
    topics.into_iter().map(|(topic, items)| (topic.clone(), items))
}

/// The answer to each question. An error of one partition concerns only its own.
fn in_order<T, A>(
    questions: &[Question<T>],
    mut found: Result<Found<A>, KafkaError>,
) -> Vec<Result<A, KafkaError>> {
    let answer = |Question { topic, partition, .. }: &Question<T>| {
        let found = found.as_mut().map_err(|error| error.clone())?;
        let (code, answer) = only(found.remove(&(topic.name.clone(), *partition)))?;
        check(code, &topic.name).map(|()| answer)
    };
    questions.iter().map(answer).collect()
}

/// `None`: the response has no whole batch.
fn decode(found: fetch::PartitionData, offsets: &Range<i64>) -> Result<Option<Chunk>, KafkaError> {
    let batches = found.records.and_then(|mut records| records.0.pop()).unwrap_or_default();
    let chunk = Chunk::decode(batches, found.aborted_transactions.unwrap_or_default(), offsets.clone())
        .map_err(|error| KafkaError::Failed(format!("{error:#}")))?;
    Ok((chunk.next_offset > offsets.start).then_some(chunk))
}
