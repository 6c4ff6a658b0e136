//! Notices what Kafka has lost, replaced or cleaned away under a copy. Kafka reports none of it.

use std::time::Duration;

use anyhow::ensure;
use mq_kafka_wire::Uuid;

use super::{Partition, Position, checkpoint::checksum};
use crate::kafka::{Chunk, Kafka, KafkaError};

/// The names of the topics that Kafka Streams purges contain one of these. The second is for foreign-key joins.
const PURGED_TOPIC_WORDS: [&str; 2] = ["-repartition", "-subscription-"];

impl Partition {
    /// Whether Kafka Streams has deleted the records below `log_start`, which it does once it has processed them. The
    /// names of its internal topics begin with the name of its group.
    pub(super) async fn is_purged(&self, kafka: &Kafka, log_start: i64) -> anyhow::Result<bool> {
        let name = &self.topic.name;
        if !PURGED_TOPIC_WORDS.iter().any(|word| name.to_lowercase().contains(word)) {
            return Ok(false);
        }
        let groups = kafka.groups().await?;
        let mut commits = groups.commits.get(&(name.clone(), self.index)).into_iter().flatten();
        Ok(commits
            .any(|(group, commit)| name.starts_with(&format!("{group}-")) && commit.offset >= log_start))
    }

    /// After an unclean election, the log may have grown back with other records at offsets that were copied.
    pub(super) async fn check_epoch(&self, kafka: &Kafka) -> anyhow::Result<()> {
        let Some(epoch) = self.target.leader_epoch() else { return Ok(()) };
        let Some(end) = kafka.end_of_epoch(&self.topic, self.index, epoch).await? else { return Ok(()) };
        let copied = self.target.position().kafka_offset;
        ensure!(
            end >= copied,
            "the partition was copied up to offset {copied}, but Kafka has lost and replaced its records from {end} on; {}",
            self.target.how_to_start_over()
        );
        Ok(())
    }

    /// A topic without an id may have been created again, and have grown. Then its last copied record is another one.
    pub(super) async fn check_last_record(&self, kafka: &Kafka) -> anyhow::Result<()> {
        let Position { kafka_offset, mq_offset, gapless_from } = self.target.position();
        if self.topic.id != Uuid::ZERO || gapless_from == kafka_offset {
            return Ok(());
        }
        let original = match kafka.read(&self.topic, self.index, kafka_offset - 1..kafka_offset).await {
            Err(KafkaError::OutOfRange) => return Ok(()),
            read => read?.records,
        };
        let copy = self.target.read(mq_offset - 1..mq_offset).await?.records;
        ensure!(
            original.is_empty() || copy.is_empty() || checksum(&original) == checksum(&copy),
            "Kafka has another record at offset {} than the one that was copied: the topic was created again; {}",
            kafka_offset - 1,
            self.target.how_to_start_over()
        );
        Ok(())
    }

    /// Says so if a chunk that was read from the position on may lack the tombstone of a key that was copied.
    ///
    /// Kafka keeps a tombstone for `delete.retention.ms` after it has removed the key's value. The mirror may have read
    /// that value at any time since the copy was last complete.
    pub(super) fn missed_tombstones(&self, chunk: &Chunk, now_ms: i64) -> Option<String> {
        let (retention_ms, position) = (self.tombstone_retention_ms.get()?, self.target.position());
        let behind_ms = now_ms - self.target.complete_at_ms()?;
        let (first, last) = (position.kafka_offset, chunk.next_offset - 1);
        let cleaned_count = chunk.next_offset - first - chunk.records.len() as i64 - chunk.skipped_count;
        (!self.target.is_empty() && cleaned_count > 0 && behind_ms >= retention_ms).then(|| {
            let behind = humantime::format_duration(Duration::from_secs(behind_ms.unsigned_abs() / 1_000));
            format!(
                "Kafka has cleaned away {cleaned_count} of the offsets {first} to {last}. It keeps tombstones for \
                 {retention_ms} ms (delete.retention.ms) and the copy has been behind for {behind}, so keys that are \
                 deleted in Kafka may stay in mq"
            )
        })
    }
}
