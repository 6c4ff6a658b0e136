//! The mirror's calls to one topic in mq. Concurrent calls for its partitions share their requests.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use anyhow::bail;
use bytes::Bytes;
use mq_client::{
    Client, ClientError,
    v1::{self, offset_spec::Spec},
};
use mq_types::backoff::{Backoff, with_jitter};

use crate::{coalescer::Coalescer, kafka::Chunk};

/// How often a request is sent while its outcome stays open.
pub(super) const ATTEMPTS_MAX: u32 = 30;
const RETRY_BACKOFF: Backoff = Backoff { first_ms: 25, max_ms: 250 };
/// The size of a batch before compression, unless the topic allows less or a single record has more.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The topic in mq that takes a copy.
pub struct Destination {
    pub(super) client: Client,
    pub(super) name: String,
    id: Bytes,
    pub(super) batch_bytes_max: usize,
    /// Only tests turn this off, to make a renumbered copy like those of earlier versions.
    pub(super) accepts_gaps: bool,
    ends: Coalescer<(), i32, Result<i64, ClientError>>,
    /// By group, like `commits`.
    lookups: Coalescer<String, i32, Result<Option<v1::CommittedOffset>, ClientError>>,
    commits: Coalescer<String, v1::CommittedOffset, Result<(), ClientError>>,
}

impl Destination {
    /// Without `accepts_gaps`, the records after a gap get lower offsets than they have in Kafka.
    pub fn new(client: Client, topic: v1::Topic, accepts_gaps: bool) -> Destination {
        let allowed_bytes = topic.configs.get("max.message.bytes").and_then(|value| value.parse().ok());
        Destination {
            client,
            name: topic.name,
            id: topic.topic_id,
            batch_bytes_max: allowed_bytes.unwrap_or(BATCH_BYTES_MAX).min(BATCH_BYTES_MAX),
            accepts_gaps,
            ends: Coalescer::default(),
            lookups: Coalescer::default(),
            commits: Coalescer::default(),
        }
    }

    pub(super) fn partition(&self, index: i32) -> v1::TopicPartition {
        v1::TopicPartition { topic: self.name.clone(), partition: index, topic_id: self.id.clone() }
    }

    fn point(&self, index: i32, spec: Spec) -> v1::PartitionOffsetSpec {
        let spec = Some(v1::OffsetSpec { spec: Some(spec) });
        v1::PartitionOffsetSpec { topic_partition: Some(self.partition(index)), spec }
    }

    /// The offset after a partition's last batch.
    pub(super) async fn end(&self, index: i32) -> Result<i64, ClientError> {
        let offset_of =
            |found: v1::PartitionOffset| found.error.map_or(Ok(found.offset), |error| Err(error.into()));
        let send = async |indexes: Vec<i32>| {
            let points =
                indexes.iter().map(|index| self.point(*index, Spec::Anchor(v1::Anchor::Latest.into())));
            match self.client.list_offsets(points.collect()).await {
                Ok(found) => found.into_iter().map(offset_of).collect(),
                Err(error) => vec![Err(error); indexes.len()],
            }
        };
        self.ends.ask((), index, send).await
    }

    /// Moves a partition's log start up to this offset.
    pub(super) async fn trim(&self, index: i32, log_start: i64) -> Result<(), ClientError> {
        let partitions = vec![self.point(index, Spec::Offset(log_start))];
        let request = v1::DeleteRecordsRequest { partitions, validate_only: false };
        let deleted = self.client.delete_records(request).await?.remove(0);
        deleted.error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Reads what mq still has of at least the first of `offsets`.
    pub(super) async fn read(&self, index: i32, offsets: Range<i64>) -> anyhow::Result<Chunk> {
        let asked = v1::FetchPartition {
            topic_partition: Some(self.partition(index)),
            start: Some(v1::OffsetSpec { spec: Some(Spec::Offset(offsets.start)) }),
            ..Default::default()
        };
        let request = v1::FetchRequest {
            partitions: vec![asked],
            format: v1::BatchFormat::KafkaV2.into(),
            ..Default::default()
        };
        for attempt in 1..=ATTEMPTS_MAX {
            let Some(fetched) = self.client.fetch(request.clone()).await?.partitions.pop() else { continue };
            let (batches, next_offset) = match fetched.error {
                None => (fetched.kafka_batches, fetched.next_offset),
                Some(error) if error.retriable && attempt < ATTEMPTS_MAX => (Bytes::new(), offsets.start),
                Some(error) => {
                    match error.metadata.get("log_start_offset").and_then(|start| start.parse::<i64>().ok()) {
                        Some(log_start) if log_start > offsets.start => (Bytes::new(), log_start),
                        _ => return Err(ClientError::from(error).into()),
                    }
                }
            };
            if !batches.is_empty() {
                return Chunk::decode(batches, Vec::new(), offsets);
            }
            if next_offset > offsets.start {
                return Ok(Chunk { next_offset: next_offset.min(offsets.end), ..Chunk::default() });
            }
            pause_after(attempt).await;
        }
        bail!("mq sends nothing from offset {} on; mqctl cluster health may say why", offsets.start)
    }

    /// The offset that a group has committed in a partition.
    pub(super) async fn committed(
        &self,
        index: i32,
        group: &str,
    ) -> Result<Option<v1::CommittedOffset>, ClientError> {
        let index_of = |found: &v1::CommittedOffset| Some(found.topic_partition.as_ref()?.partition);
        let send = async |indexes: Vec<i32>| {
            let partitions = indexes.iter().map(|index| self.partition(*index)).collect();
            let request =
                v1::FetchOffsetsRequest { group: group.to_owned(), partitions, ..Default::default() };
            match self.client.fetch_offsets(request).await {
                Ok(found) => {
                    let mut found = BTreeMap::from_iter(found.into_iter().map(|one| (index_of(&one), one)));
                    indexes.into_iter().map(|index| Ok(found.remove(&Some(index)))).collect()
                }
                Err(error) => vec![Err(error); indexes.len()],
            }
        };
        self.lookups.ask(group.to_owned(), index, send).await
    }

    /// Commits an offset of a group. mq refuses that while the group has members.
    pub(super) async fn commit(
        &self,
        index: i32,
        group: &str,
        next_offset: i64,
        metadata: String,
    ) -> Result<(), ClientError> {
        let topic_partition = Some(self.partition(index));
        let offset = v1::CommittedOffset { topic_partition, next_offset, metadata, ..Default::default() };
        let send = async |offsets: Vec<v1::CommittedOffset>| {
            let count = offsets.len();
            vec![self.commit_all(group, offsets).await; count]
        };
        self.commits.ask(group.to_owned(), offset, send).await
    }

    async fn commit_all(&self, group: &str, offsets: Vec<v1::CommittedOffset>) -> Result<(), ClientError> {
        let request = v1::CommitOffsetsRequest { group: group.to_owned(), offsets, ..Default::default() };
        for attempt in 1..ATTEMPTS_MAX {
            match self.client.commit_offsets(request.clone()).await {
                Err(error) if error.outcome_unknown() => pause_after(attempt).await,
                outcome => return outcome,
            }
        }
        self.client.commit_offsets(request).await
    }
}

/// Waits before a request is repeated. The first attempt has the number 1.
pub(super) async fn pause_after(attempt: u32) {
    let pause = Duration::from_millis(RETRY_BACKOFF.nth_ms(attempt - 1));
    tokio::time::sleep(with_jitter(pause, rand::random())).await;
}
