//! Copies the committed offsets of groups from Kafka to mq, and translates them for a copy that has renumbered its records.
//!
//! No table of offsets is kept. A group's offset in mq is found by going back from a pair of offsets that is known, by
//! the number of records that were copied in between. Kafka is read again to count them. An offset that Kafka has
//! compacted or deleted since may or may not have been copied. It counts as copied, so an error can only make a group
//! read records again.

use std::{cmp::Reverse, collections::BTreeMap};

use mq_client::v1::{CommittedOffset, ErrorReason};
use mq_model::groups::METADATA_BYTES_MAX;
use mq_types::{batch::Record, name::check_group_name};

use super::{GROUP, Partition};
use crate::{
    json::mirror::{GroupOffset, GroupOutcome},
    kafka::{Commit, Kafka, KafkaError},
};

/// What the mirror does with a group's offset in mq.
enum Decision {
    Set { present: Option<CommittedOffset> },
    Leave { outcome: GroupOutcome, mq_offset: Option<i64> },
}

/// An offset in Kafka, with the offset in mq of the first copied record from there on.
#[derive(Clone, Copy)]
struct Pair {
    kafka_offset: i64,
    mq_offset: i64,
    /// False: `mq_offset` may be too low.
    is_exact: bool,
}

impl Partition {
    /// Sets the offsets of groups in mq to what they are in Kafka.
    pub(crate) async fn mirror_groups(
        &mut self,
        kafka: &Kafka,
        commits: &BTreeMap<String, Commit>,
        dry_run: bool,
    ) -> anyhow::Result<()> {
        let position = self.target.position();
        let gapless = |kafka_offset: i64| Pair {
            kafka_offset,
            mq_offset: position.mq_offset - (position.kafka_offset - kafka_offset),
            is_exact: true,
        };
        let mut known = gapless(position.gapless_from);
        // The highest offset first: each count then ends where the one before began.
        let mut commits = Vec::from_iter(commits.iter().filter(|(group, _)| group.as_str() != GROUP));
        commits.sort_by_key(|(_, commit)| Reverse(commit.offset));
        let mut groups = Vec::new();
        for (group, commit) in commits {
            let kafka_offset = commit.offset;
            let metadata = self.metadata_to_copy(group, commit);
            // A group may be ahead of the copy, if it reads open transactions.
            let copied = kafka_offset.min(position.kafka_offset);
            let (outcome, mq_offset) = match self.decide(group, copied, metadata, dry_run).await? {
                Decision::Leave { outcome, mq_offset } => (outcome, mq_offset),
                Decision::Set { present } => {
                    let pair = if copied >= position.gapless_from {
                        gapless(copied)
                    } else {
                        known = Box::pin(self.translate(kafka, copied, known)).await?;
                        known
                    };
                    let is_exact = pair.is_exact && copied == kafka_offset;
                    let pair = Pair { kafka_offset: copied, mq_offset: pair.mq_offset, is_exact };
                    self.set_group(group, present.as_ref(), pair, metadata).await?
                }
            };
            let (topic, partition) = (self.topic.name.clone(), self.index);
            groups.push(GroupOffset {
                group: group.clone(),
                topic,
                partition,
                kafka_offset,
                mq_offset,
                outcome,
            });
        }
        self.groups = groups;
        Ok(())
    }

    /// `None`: the commit has no metadata, or must go without. Metadata may name offsets, so a renumbered copy gets none.
    fn metadata_to_copy<'a>(
        &mut self,
        group: &String,
        Commit { metadata, .. }: &'a Commit,
    ) -> Option<&'a str> {
        if metadata.is_empty() {
            return None;
        }
        let fits = metadata.len() <= METADATA_BYTES_MAX && self.target.own_commits().has_room_for(group);
        if fits && self.target.keeps_offsets() {
            return Some(metadata);
        }
        if !self.groups_without_metadata.contains(group) {
            self.groups_without_metadata.push(group.clone());
        }
        None
    }

    /// Reads a group's offset in mq, and decides whether to replace it.
    async fn decide(
        &self,
        group: &str,
        kafka_offset: i64,
        metadata: Option<&str>,
        dry_run: bool,
    ) -> anyhow::Result<Decision> {
        if check_group_name(group).is_err() {
            return Ok(Decision::Leave { outcome: GroupOutcome::InvalidName, mq_offset: None });
        }
        if dry_run && self.is_new {
            return Ok(Decision::Leave { outcome: GroupOutcome::WouldSet, mq_offset: None });
        }
        let committed = match self.target.committed(group).await {
            Err(error) if error.reason() == ErrorReason::Forbidden => {
                return Ok(Decision::Leave { outcome: GroupOutcome::Forbidden, mq_offset: None });
            }
            committed => committed?,
        };
        let is_own = |committed: &CommittedOffset| {
            is_marked(committed) || self.target.own_commits().contains(group, committed)
        };
        let is_current = |committed: &CommittedOffset| match metadata {
            Some(metadata) => committed.next_offset == kafka_offset && committed.metadata == metadata,
            None => committed.metadata == mark(kafka_offset, committed.next_offset),
        };
        let outcome = match &committed {
            Some(committed) if !is_own(committed) => GroupOutcome::MovedInMq,
            Some(committed) if is_current(committed) => GroupOutcome::Unchanged,
            _ if dry_run => GroupOutcome::WouldSet,
            _ => return Ok(Decision::Set { present: committed }),
        };
        Ok(Decision::Leave { outcome, mq_offset: committed.map(|committed| committed.next_offset) })
    }

    async fn set_group(
        &mut self,
        group: &str,
        present: Option<&CommittedOffset>,
        pair: Pair,
        metadata: Option<&str>,
    ) -> anyhow::Result<(GroupOutcome, Option<i64>)> {
        if let Some(metadata) = metadata {
            self.target.announce_commit(group, present, pair.mq_offset, metadata).await?;
        }
        // The translation or the announcement may have taken long enough for a member to come, commit and leave.
        if let Decision::Leave { outcome, mq_offset } =
            self.decide(group, pair.kafka_offset, metadata, false).await?
        {
            return Ok((outcome, mq_offset));
        }
        let metadata = metadata.map_or_else(|| mark(pair.kafka_offset, pair.mq_offset), str::to_owned);
        match self.target.commit(group, pair.mq_offset, metadata).await {
            Ok(()) if pair.is_exact => Ok((GroupOutcome::Set, Some(pair.mq_offset))),
            Ok(()) => Ok((GroupOutcome::SetEarlier, Some(pair.mq_offset))),
            Err(error)
                if matches!(error.reason(), ErrorReason::GroupNotEmpty | ErrorReason::UnknownMember) =>
            {
                Ok((GroupOutcome::HasMembers, None))
            }
            Err(error) if error.reason() == ErrorReason::Forbidden => Ok((GroupOutcome::Forbidden, None)),
            Err(error) => Err(anyhow::Error::from(error).context(format!("the group {group}"))),
        }
    }

    /// The pair at which a group goes on that has committed `kafka_offset`, which is at or before `known`.
    async fn translate(&self, kafka: &Kafka, kafka_offset: i64, known: Pair) -> anyhow::Result<Pair> {
        if known.mq_offset == 0 {
            return Ok(known);
        }
        let (mut next, mut first) = (kafka_offset, None::<Record>);
        let (mut record_count, mut skipped_count, mut is_trimmed) = (0, 0, false);
        while next < known.kafka_offset {
            next = match kafka.read(&self.topic, self.index, next..known.kafka_offset).await {
                Ok(chunk) => {
                    record_count += chunk.records.len() as i64;
                    skipped_count += chunk.skipped_count;
                    first = first.or(chunk.records.into_iter().next());
                    chunk.next_offset
                }
                Err(KafkaError::OutOfRange) => {
                    is_trimmed = true;
                    self.log_start_after(kafka, next).await?
                }
                Err(error) => return Err(error.into()),
            };
        }
        let copied_count_max = known.kafka_offset - kafka_offset - skipped_count;
        let lowest = Pair {
            kafka_offset,
            mq_offset: (known.mq_offset - copied_count_max).max(0),
            is_exact: known.is_exact && record_count == copied_count_max,
        };
        // What Kafka has deleted may be in mq, and the group has not read it.
        if lowest.is_exact || is_trimmed {
            return Ok(lowest);
        }
        // What Kafka has compacted, the group would not read there either: it goes on at the first record that is left.
        match first {
            Some(record) => self.find(&record, lowest.mq_offset).await,
            None => Ok(known),
        }
    }

    /// Looks for the copy of a record, from an offset in mq that is not after it. The search ends at the first offset
    /// without a record, because mq may have compacted that copy, and an equal record may come later.
    async fn find(&self, record: &Record, mut mq_offset: i64) -> anyhow::Result<Pair> {
        let (kafka_offset, end) = (record.offset.as_i64(), self.target.position().mq_offset);
        while mq_offset < end {
            let chunk = self.target.read(mq_offset..end).await?;
            for copy in chunk.records {
                if copy.offset.as_i64() != mq_offset {
                    break;
                }
                if *record == (Record { offset: record.offset, ..copy }) {
                    return Ok(Pair { kafka_offset, mq_offset, is_exact: true });
                }
                mq_offset += 1;
            }
            if mq_offset != chunk.next_offset {
                return Ok(Pair { kafka_offset, mq_offset, is_exact: false });
            }
        }
        anyhow::bail!(
            "Kafka's record at offset {kafka_offset} is not in the copy; {}",
            self.target.how_to_start_over()
        )
    }
}

/// The metadata of an offset that the mirror commits without Kafka's. Any other commit or seek replaces it, and so shows
/// that the group has moved in mq.
fn mark(kafka_offset: i64, mq_offset: i64) -> String {
    format!("mirrored {kafka_offset} as {mq_offset}")
}

fn is_marked(committed: &CommittedOffset) -> bool {
    committed.metadata.starts_with("mirrored ")
        && committed.metadata.ends_with(&format!(" as {}", committed.next_offset))
}
