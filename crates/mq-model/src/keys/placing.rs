//! One attempt to store a call once, in partitions that remember its key. The broker and the simulator carry it out.
//!
//! The records that go to one partition form a *part*. Each batch of a part is stored under a hash of the key and of the
//! batch's place in the part, with its number of records. So attempts need not agree on the sizes of their batches.
//!
//! When a topic gets more partitions, records go elsewhere. An attempt therefore walks through all numbers of partitions that
//! the topic has had. For each earlier one, it only looks its parts up, which also keeps those partitions from accepting a late
//! attempt. The records that are missing there go on to the next number. All attempts find the same records missing, and so
//! form the same parts.

use super::{FoundKey, reused_key};
use crate::api::Error;
use crate::groups::keys::KeyId;
use mq_types::batch::{CallKey, KeyHash};
use mq_types::mix::mix;
use mq_types::{ErrorReason, Offset, PartitionId, planted};

/// How a record gets its partition.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// The caller has named it.
    Partition(u32),
    /// The remainder of this hash is the partition.
    Hash(u32),
}

impl Target {
    /// The target of the records that have neither a key nor a partition.
    pub fn of_keyless(key: KeyId) -> Target {
        Target::Hash((key.low >> 32) as u32)
    }

    /// The partition in a topic with so many.
    pub fn partition(self, partition_count: u32) -> u32 {
        match self {
            Target::Partition(partition) => partition,
            Target::Hash(hash) => hash % partition_count,
        }
    }
}

/// The records of a call for one partition.
#[derive(Debug)]
pub struct Part {
    /// The partition.
    pub partition: u32,
    /// See [`mq_types::batch::CallKeys::partition_count`].
    pub partition_count: u32,
    /// Indexes in the call, ascending.
    records: Vec<u32>,
    /// How many of `records` have their place, or are passed on to the next number of partitions.
    done_count: usize,
    /// Whether the partition may have the next batch already.
    may_be_stored: bool,
}

impl Part {
    /// The records that have no place yet.
    pub fn records(&self) -> &[u32] {
        &self.records[self.done_count..]
    }

    /// Whether the next request is a lookup, and not a batch, in a topic with so many partitions.
    pub fn needs_lookup(&self, partition_count: u32) -> bool {
        self.may_be_stored || self.is_outdated(partition_count)
    }

    fn is_outdated(&self, partition_count: u32) -> bool {
        (1..partition_count).contains(&self.partition_count)
    }
}

/// The answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// Where each record is stored.
    pub places: Vec<(PartitionId, Offset)>,
    /// Whether another attempt has got there first.
    pub is_repeat: bool,
}

/// An attempt. In each round, its driver calls [`Placing::advance`], makes one request for some or all of the
/// [parts](Placing::parts), and reports the outcomes.
#[derive(Debug)]
pub struct Placing {
    key: KeyId,
    digest: u32,
    targets: Vec<Target>,
    /// The number of partitions by which `parts` were formed.
    partition_count: u32,
    parts: Vec<Part>,
    /// The records that wait for the next number of partitions.
    unrouted: Vec<u32>,
    placed: Placed,
    stored_count: usize,
    errors: Vec<Error>,
}

impl Placing {
    /// An attempt for records with these targets. All named partitions must exist.
    pub fn new(key: KeyId, digest: u32, targets: Vec<Target>) -> Placing {
        let places = vec![(PartitionId(0), Offset(0)); targets.len()];
        Placing {
            key,
            digest,
            partition_count: 0,
            parts: Vec::new(),
            unrouted: (0..targets.len() as u32).collect(),
            targets,
            placed: Placed { places, is_repeat: false },
            stored_count: 0,
            errors: Vec::new(),
        }
    }

    /// Begins a round, and returns false if the attempt has ended. `counts`: all numbers of partitions that the topic has had,
    /// ascending. `lowest_count`: what is known of a partition's [`super::FoundKeys::lowest_partition_count`].
    pub fn advance(&mut self, counts: &[u32], lowest_count: impl Fn(u32) -> u32) -> bool {
        let present_count = *counts.last().expect("a topic has partitions");
        loop {
            for part in &mut self.parts {
                if part.is_outdated(present_count) && part.partition_count < lowest_count(part.partition) {
                    self.unrouted.extend(part.records());
                    part.done_count = part.records.len();
                }
            }
            self.parts.retain(|part| !part.records().is_empty());

            if !self.parts.is_empty() || self.unrouted.is_empty() || !self.errors.is_empty() {
                return !self.parts.is_empty();
            }
            self.route(counts);
        }
    }

    /// Forms the parts for the next number of partitions.
    fn route(&mut self, counts: &[u32]) {
        let is_hashed = self.targets.iter().any(|target| matches!(target, Target::Hash(_)));
        let counts =
            if planted!("earlier_partition_counts_ignored") { &counts[counts.len() - 1..] } else { counts };
        let next_count = counts.iter().copied().find(|count| *count > self.partition_count);
        self.partition_count =
            next_count.expect("records are passed on only from an earlier number of partitions");

        let partition_of = |record: u32| self.targets[record as usize].partition(self.partition_count);
        // A call that names a newer partition cannot have been made before that was added.
        if self.unrouted.iter().any(|record| partition_of(*record) >= self.partition_count) {
            return;
        }

        let mut records = std::mem::take(&mut self.unrouted);
        records.sort_unstable_by_key(|record| (partition_of(*record), *record));
        let part = |records: &[u32]| Part {
            partition: partition_of(records[0]),
            partition_count: if is_hashed { self.partition_count } else { 0 },
            records: records.to_vec(),
            done_count: 0,
            may_be_stored: false,
        };
        self.parts =
            records.chunk_by(|one, next| partition_of(*one) == partition_of(*next)).map(part).collect();
    }

    /// The parts that are not done. The other methods name a part by its index here.
    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// The key of a part's next batch, which has so many records.
    pub fn next_key(&self, part: usize, record_count: u32) -> CallKey {
        let Part { partition_count, done_count, .. } = self.parts[part];
        let place = u64::from(partition_count) << 32 | done_count as u64;
        let hash = KeyHash { high: self.key.high ^ mix(place), low: self.key.low as u32 };
        CallKey { hash, digest: self.digest, record_count }
    }

    /// The next records of a part are committed.
    pub fn stored(&mut self, part: usize, base_offset: Offset, record_count: u32) {
        let part = &mut self.parts[part];
        for (offset, record) in (base_offset.0..).zip(&part.records()[..record_count as usize]) {
            self.placed.places[*record as usize] = (PartitionId(part.partition), Offset(offset));
        }
        part.done_count += record_count as usize;
        self.stored_count += 1;
    }

    /// Takes the answer to a lookup with this [`super::FindKeys::fence`].
    pub fn looked_up(&mut self, index: usize, found: Option<FoundKey>, fence: u32) {
        let part = &mut self.parts[index];
        match found {
            Some(FoundKey { base_offset, record_count, digest }) => {
                let is_same = digest == self.digest || planted!("partition_answers_for_other_records");
                if !is_same || record_count as usize > part.records().len() {
                    return self.fail(index, reused_key());
                }
                self.placed.is_repeat = true;
                self.stored(index, base_offset, record_count);
            }
            None if part.is_outdated(fence) => {
                self.unrouted.extend(part.records());
                part.done_count = part.records.len();
            }
            None => part.may_be_stored = false,
        }
    }

    /// Another batch has the key of this part, or of one that shared its batch.
    pub fn collided(&mut self, part: usize) {
        self.parts[part].may_be_stored = true;
    }

    /// Gives a part up.
    pub fn fail(&mut self, part: usize, error: Error) {
        let part = &mut self.parts[part];
        part.done_count = part.records.len();
        self.errors.push(error);
    }

    /// The result of an attempt that has ended.
    ///
    /// # Errors
    /// The error is true of what this attempt has written.
    pub fn finish(self) -> Result<Placed, Error> {
        assert!(self.parts.is_empty(), "the attempt has ended");
        let (stored_count, batch_count) = (self.stored_count, self.stored_count + self.errors.len());
        let rank =
            |error: &Error| (error.reason() != ErrorReason::OutcomeUnknown, error.reason().is_transient());
        match self.errors.into_iter().min_by_key(rank) {
            None => Ok(self.placed),
            Some(error) if stored_count == 0 || error.reason() == ErrorReason::OutcomeUnknown => Err(error),
            Some(error) => Err(Error::PartlyStored { stored_count, batch_count, cause: Box::new(error) }),
        }
    }
}
