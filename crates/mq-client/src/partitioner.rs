//! Chooses the partition of a record: by the key, as Kafka's clients do. Records without a key go to one partition
//! until a batch is full, and then to the next partition.

use mq_types::partitioner::partition_for_key;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher, RandomState};

/// Chooses partitions for one topic. Records without a key go to the same partition until its batch is full, which
/// makes few large batches instead of many small ones (KIP-480).
#[derive(Debug)]
pub struct Partitioner {
    partition_count: i32,
    /// The partition for records without a key.
    sticky: i32,
    /// The partitions that get no records without a key while there are others.
    unavailable: BTreeSet<i32>,
}

impl Partitioner {
    /// A partitioner for a topic with `partition_count` partitions. The first partition for records without a key is
    /// random, so that many short-lived producers do not all write to partition 0.
    pub fn new(partition_count: i32) -> Partitioner {
        let random = RandomState::new().build_hasher().finish() & 0x7fff_ffff;
        let sticky = i32::try_from(random).expect("31 bits fit") % partition_count.max(1);
        Partitioner::starting_at(partition_count, sticky)
    }

    /// The same as [`Partitioner::new`], but the first batch of records without a key goes to partition `first`.
    pub fn starting_at(partition_count: i32, first: i32) -> Partitioner {
        assert!(partition_count > 0, "a topic has at least one partition, not {partition_count}");
        assert!((0..partition_count).contains(&first), "partition {first} of {partition_count}");
        Partitioner { partition_count, sticky: first, unavailable: BTreeSet::new() }
    }

    /// Sets the number of partitions after some were added. From then on, a key may belong to another partition than
    /// before, as with Kafka's clients.
    pub fn set_partition_count(&mut self, partition_count: i32) {
        assert!(partition_count > 0, "a topic has at least one partition, not {partition_count}");
        self.partition_count = partition_count;
        self.sticky %= partition_count;
    }

    /// The partition for a record with this key.
    pub fn partition(&self, key: Option<&[u8]>) -> i32 {
        let of_key = |key| partition_for_key(key, self.partition_count.unsigned_abs()).0.cast_signed();
        key.map_or(self.sticky, of_key)
    }

    /// Notes that a batch for `partition` was closed. If records without a key went to this partition, they go to the
    /// next one from now on.
    pub fn batch_closed(&mut self, partition: i32) {
        if partition == self.sticky {
            self.advance();
        }
    }

    pub(crate) fn set_unavailable(&mut self, unavailable: BTreeSet<i32>) {
        self.unavailable = unavailable;
        if self.available().is_none() {
            self.advance();
        }
    }

    /// The partition for records without a key, unless all are unavailable.
    pub(crate) fn available(&self) -> Option<i32> {
        (!self.unavailable.contains(&self.sticky)).then_some(self.sticky)
    }

    fn advance(&mut self) {
        let mut in_turn = (self.sticky + 1..self.partition_count).chain(0..=self.sticky);
        let available = in_turn.find(|partition| !self.unavailable.contains(partition));
        self.sticky = available.unwrap_or((self.sticky + 1) % self.partition_count);
    }
}
