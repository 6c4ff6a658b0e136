//! Compares a partition in Kafka with its copy, by offset and content.
//!
//! Each side compacts in its own time, so either may still have a record that the other has removed. A compacted topic
//! must therefore agree in the records that both have, and in the newest value of every key.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, RandomState},
};

use anyhow::{bail, ensure};
use mq_types::{Offset, batch::Record};

use super::Partition;
use crate::kafka::{Bound, Kafka};

/// One of the two logs, which are read in step.
struct Side {
    name: &'static str,
    unread: VecDeque<Record>,
    next_offset: i64,
    /// The offset of the newest value of each key that is not deleted, by the key's hash.
    newest: HashMap<u64, Offset>,
}

impl Side {
    fn new(name: &'static str, next_offset: i64) -> Side {
        Side { name, unread: VecDeque::new(), next_offset, newest: HashMap::new() }
    }

    /// Takes the record at this offset, if there is one. `keys` is given for a compacted topic.
    fn take(&mut self, offset: Offset, keys: Option<&RandomState>) -> Option<Record> {
        let record = self.unread.pop_front_if(|record| record.offset == offset)?;
        if let (Some(keys), Some(key)) = (keys, &record.key) {
            match record.value {
                Some(_) => self.newest.insert(keys.hash_one(key), offset),
                None => self.newest.remove(&keys.hash_one(key)),
            };
        }
        Some(record)
    }

    fn check_values_are_in(&self, other: &Side) -> anyhow::Result<()> {
        let unmatched = self.newest.iter().filter(|(key, offset)| other.newest.get(key) != Some(offset));
        match unmatched.map(|(_, offset)| offset).min() {
            Some(offset) => bail!("offset {offset} has the newest value of its key only in {}", self.name),
            None => Ok(()),
        }
    }
}

impl Partition {
    /// Fails at the first difference from Kafka's log start on. `report` is told how many offsets are left.
    pub(super) async fn verify(&mut self, kafka: &Kafka, report: impl Fn(i64)) -> anyhow::Result<()> {
        let end = self.end_offset;
        ensure!(
            self.target.keeps_offsets(),
            "the copy cannot be verified, because it has other offsets than Kafka"
        );
        ensure!(self.offsets_left() == 0, "the copy lacks the last {} offsets", self.offsets_left());

        let start = kafka.offset(&self.topic, self.index, Bound::LogStart).await?;
        let (mut original, mut copy) = (Side::new("Kafka", start), Side::new("mq", start));
        let keys = self.tombstone_retention_ms.get().map(|_| RandomState::new());
        let mut equal_count = 0;
        loop {
            while original.unread.is_empty() && original.next_offset < end {
                report(end - original.next_offset);
                let chunk = kafka.read(&self.topic, self.index, original.next_offset..end).await?;
                (original.unread, original.next_offset) = (chunk.records.into(), chunk.next_offset);
            }
            while copy.unread.is_empty() && copy.next_offset < end {
                let chunk = self.target.read(copy.next_offset..end).await?;
                (copy.unread, copy.next_offset) = (chunk.records.into(), chunk.next_offset);
            }

            let fronts = original.unread.front().into_iter().chain(copy.unread.front());
            let Some(offset) = fronts.map(|record| record.offset).min() else { break };
            match (original.take(offset, keys.as_ref()), copy.take(offset, keys.as_ref())) {
                (Some(one), Some(other)) if one == other => equal_count += 1,
                (Some(_), Some(_)) => bail!("the records at offset {offset} differ"),
                (Some(only), None) | (None, Some(only)) if keys.is_some() && only.key.is_some() => {}
                (Some(_), None) => bail!("only Kafka has a record at offset {offset}"),
                // Kafka's cleaner removes records without a key, and mq keeps them.
                (None, _) => ensure!(keys.is_some(), "only mq has a record at offset {offset}"),
            }
        }

        original.check_values_are_in(&copy)?;
        copy.check_values_are_in(&original)?;
        report(0);
        self.verified_count = Some(equal_count);
        Ok(())
    }
}
