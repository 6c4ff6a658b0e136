//! What the mirror stores about a partition, as JSON in the 4 KiB of a committed offset's metadata.
//!
//! Older versions read and write the same checkpoint, so fields are only added, and have a default.

use std::collections::BTreeMap;

use anyhow::Context;
use bytes::Bytes;
use mq_client::v1::CommittedOffset;
use mq_types::{batch::Record, crc32c::crc32c};
use serde::{Deserialize, Serialize};

/// The group whose committed offsets hold the checkpoints.
pub const GROUP: &str = "mqctl-mirror";
/// How many announced batches a checkpoint keeps.
pub(super) const ANNOUNCED_COUNT_MAX: usize = 16;
/// For how many groups it keeps [`OwnCommits`].
const GROUPS_MAX_COUNT: usize = 24;

/// How far a partition is copied: the records before `kafka_offset` are those before `mq_offset`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The next offset to read in Kafka.
    pub kafka_offset: i64,
    /// The next offset to write in mq.
    pub mq_offset: i64,
    /// From this offset in Kafka on, the offsets on both sides differ by the same amount.
    pub gapless_from: i64,
}

impl Position {
    /// The position of a copy whose records have their offsets from Kafka.
    pub(super) fn same(offset: i64) -> Position {
        Position { kafka_offset: offset, mq_offset: offset, gapless_from: 0 }
    }

    pub(super) fn skip_to(&mut self, kafka_offset: i64) {
        if kafka_offset > self.kafka_offset {
            (self.kafka_offset, self.gapless_from) = (kafka_offset, kafka_offset);
        }
    }

    /// The position after records that get consecutive offsets in mq.
    pub(super) fn after(mut self, records: &[Record]) -> Position {
        for record in records {
            self.skip_to(record.offset.as_i64());
            self.kafka_offset += 1;
            self.mq_offset += 1;
        }
        self
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The id of the Kafka cluster, followed by that of the topic if it has one.
    pub(super) origin: String,
    pub(super) position: Position,
    /// The leader epoch in Kafka of the last batch that was read.
    pub(super) leader_epoch: Option<i32>,
    /// When the copy last lacked nothing that Kafka had, or else began, in ms since 1970. Only for compacted topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) complete_at_ms: Option<i64>,
    /// The batches of which one may follow `position`. Those of earlier runs stay until the partition has grown,
    /// because the request of a killed run may still be on its way.
    pub(super) announced: Vec<Announcement>,
    /// Whether the partition has only the padding up to Kafka's log start, which may move on without a loss.
    #[serde(default)]
    pub(super) is_starting: bool,
    #[serde(default)]
    pub(super) own_commits: OwnCommits,
}

impl Checkpoint {
    pub(super) fn parse(metadata: &str) -> anyhow::Result<Checkpoint> {
        serde_json::from_str(metadata).with_context(|| {
            format!(
                "the offset of the group {GROUP} has no checkpoint; if it was moved: mqctl group undo {GROUP}"
            )
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Announcement {
    pub(super) checksum: u32,
    pub(super) after: Position,
    /// `None`: the batch has a record for each of its offsets.
    pub(super) count: Option<usize>,
}

/// Recognizes the commits that the mirror has copied with their metadata, which leaves no room for its mark.
///
/// Maps the checksum of a group's name to those of its last two commits, because a run may be killed between them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OwnCommits(BTreeMap<u32, [u32; 2]>);

impl OwnCommits {
    pub(super) fn has_room_for(&self, group: &str) -> bool {
        self.0.len() < GROUPS_MAX_COUNT || self.0.contains_key(&crc32c(group.as_bytes()))
    }

    pub(super) fn contains(&self, group: &str, commit: &CommittedOffset) -> bool {
        let own = self.0.get(&crc32c(group.as_bytes()));
        own.is_some_and(|own| own.contains(&commit_checksum(commit.next_offset, &commit.metadata)))
    }

    pub(super) fn add(
        &mut self,
        group: &str,
        present: Option<&CommittedOffset>,
        next_offset: i64,
        metadata: &str,
    ) {
        assert!(self.has_room_for(group), "a checkpoint stays within its size");
        let next = commit_checksum(next_offset, metadata);
        let present = present.filter(|present| self.contains(group, present));
        let present = present.map_or(next, |present| commit_checksum(present.next_offset, &present.metadata));
        self.0.insert(crc32c(group.as_bytes()), [present, next]);
    }
}

fn commit_checksum(next_offset: i64, metadata: &str) -> u32 {
    crc32c(format!("{next_offset} {metadata}").as_bytes())
}

/// A checksum of timestamps, keys and values. The batch's own checksum would not do: the broker may compress the batch anew.
pub(super) fn checksum(records: &[Record]) -> u32 {
    let of = |part: &Option<Bytes>| crc32c(part.as_deref().unwrap_or_default());
    records.iter().fold(0, |sum: u32, record| {
        let parts =
            [sum, record.timestamp_ms as u32, of(&record.key), of(&record.value)].map(u32::to_be_bytes);
        crc32c(parts.as_flattened())
    })
}
