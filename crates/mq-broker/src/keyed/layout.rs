//! Splits the records of a call into batches. All attempts follow the first one's plan, so they make the same batches even
//! if the topic has got more partitions or another limit since.

use super::{KeyedProduce, SentRecord};
use crate::check_queue_headers;
use mq_model::api::{Error, SizeLimit, invalid};
use mq_model::config::TopicConfig;
use mq_model::groups::keys::{Plan, PlannedBatch, Route};
use mq_model::image::Topic;
use mq_types::batch::{BatchBuilder, HEADER_BYTES, ProducerIdentity, REMEMBERED_BATCHES_COUNT};
use mq_types::partitioner::partition_for_key;
use mq_types::{Batch, Compression, Offset, PartitionId};
use std::sync::Arc;

/// How much larger a record can be behind others than as the first of a batch: its two deltas and its length grow.
const GROWTH_BYTES_MAX: usize = 16;

/// A record, by where it goes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Slot {
    route: u32,
    partition: u32,
    /// An index in [`KeyedProduce::records`].
    record: usize,
}

impl Slot {
    fn target(&self) -> (u32, u32) {
        (self.route, self.partition)
    }
}

/// The records of a call in the order of a plan's batches.
pub(crate) struct Layout<'call> {
    records: &'call [SentRecord],
    routes: Vec<Route>,
    slots: Vec<Slot>,
}

impl<'call> Layout<'call> {
    /// A layout that has followed no plan yet.
    pub(crate) fn new(call: &'call KeyedProduce) -> Layout<'call> {
        Layout { records: &call.records, routes: Vec::new(), slots: Vec::new() }
    }

    /// Sorts the records by these routes. Returns false if they were sorted so already.
    pub(crate) fn follow(&mut self, routes: &[Route]) -> bool {
        if self.routes == routes {
            return false;
        }

        let slot = |(index, record): (usize, &SentRecord)| {
            let Route { keyless, partition_count } = routes[record.topic as usize];
            let partition = match (record.partition, &record.key) {
                (Some(partition), _) => partition,
                (None, Some(key)) => partition_for_key(key, partition_count).0,
                (None, None) => keyless.partition,
            };
            Slot { route: record.topic, partition, record: index }
        };
        self.slots = self.records.iter().enumerate().map(slot).collect();
        self.slots.sort_unstable();
        self.routes = routes.to_vec();
        true
    }

    /// Plans the batches for these topics, each with its route. Refuses what their partitions would refuse for good.
    pub(crate) fn plan(&mut self, topics: &[Arc<Topic>], routes: &[Route]) -> Result<Plan, Error> {
        self.follow(routes);

        let configs = Vec::from_iter(topics.iter().map(|topic| TopicConfig::of(topic)));
        let mut batches = Vec::new();
        for slots in self.slots.chunk_by(|one, next| one.target() == next.target()) {
            let (route, partition) = slots[0].target();
            mq_node::ResolvedPartition::of(&topics[route as usize], partition.into())?;
            for record_count in self.split(slots, &configs[route as usize])? {
                batches.push(PlannedBatch { route, partition, record_count, base_offset: None });
            }
        }

        // With one batch, this moves no record. It makes the plans of a partition equal, so a coordinator stores them once.
        if let ([route], [batch]) = (&mut self.routes[..], &batches[..]) {
            route.keyless.partition = batch.partition;
        }
        Ok(Plan { routes: self.routes.clone(), batches })
    }

    /// How many records each batch of one partition has.
    fn split(&self, slots: &[Slot], config: &TopicConfig) -> Result<Vec<u32>, Error> {
        let max_bytes = config.max_message_bytes;
        let mut counts = Vec::new();
        let mut batch_bytes = 0;

        for record in slots.iter().map(|slot| &self.records[slot.record]) {
            let alone_bytes = check_record(record, config)?;
            batch_bytes += alone_bytes - HEADER_BYTES as u64 + GROWTH_BYTES_MAX as u64;
            match counts.last_mut() {
                Some(count) if batch_bytes <= max_bytes => *count += 1,
                _ => {
                    counts.push(1);
                    batch_bytes = alone_bytes;
                }
            }
        }

        // A partition could not tell a repeat the offsets of older batches.
        if counts.len() > REMEMBERED_BATCHES_COUNT {
            let problem = format!(
                "those of partition {} need {} batches of {max_bytes} bytes (max.message.bytes), and one call may have \
                 {REMEMBERED_BATCHES_COUNT}; send them with several calls",
                slots[0].partition,
                counts.len()
            );
            return Err(invalid("records", problem));
        }
        Ok(counts)
    }

    /// The records of each batch of a plan that the layout follows.
    pub(crate) fn batches(&self, plan: &Plan) -> Result<Vec<BatchRecords<'_>>, Error> {
        const MISFIT: Error = Error::Internal {
            what: "the records of a retry do not match the original call with this idempotency key",
        };

        let mut rest = self.slots.as_slice();
        let mut batches = Vec::with_capacity(plan.batches.len());
        for batch in &plan.batches {
            let slots = rest.split_off(..batch.record_count as usize).ok_or(MISFIT)?;
            if slots.iter().any(|slot| slot.target() != (batch.route, batch.partition)) {
                return Err(MISFIT);
            }
            batches.push(BatchRecords { all: self.records, slots });
        }
        if rest.is_empty() { Ok(batches) } else { Err(MISFIT) }
    }

    /// Where each record is stored, by a plan that the layout follows, and whose batches all have their offsets.
    pub(crate) fn places(&self, plan: &Plan) -> Result<Vec<(PartitionId, Offset)>, Error> {
        let mut places = vec![(PartitionId(0), Offset(0)); self.records.len()];
        for (batch, records) in plan.batches.iter().zip(self.batches(plan)?) {
            let base_offset = batch.base_offset.ok_or(Error::WRONG_REPLY)?;
            for (offset, slot) in (base_offset..).zip(records.slots) {
                places[slot.record] = (PartitionId(slot.partition), Offset(offset));
            }
        }
        Ok(places)
    }
}

/// Refuses a record that a topic would refuse for good. Returns the size of a batch that has only this record.
pub(crate) fn check_record(record: &SentRecord, config: &TopicConfig) -> Result<u64, Error> {
    if config.compaction.is_some() && record.key.is_none() {
        let problem =
            "a record has no key, and the topic is compacted (cleanup.policy): give each record a key";
        return Err(invalid("key", problem));
    }
    check_queue_headers(config, record.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref())))?;

    let size_bytes = record.with_fields(0, |fields| BatchBuilder::new().size_bytes_with(fields)) as u64;
    let max_bytes = config.max_message_bytes;
    if size_bytes > max_bytes {
        return Err(Error::BatchTooLarge {
            limit: SizeLimit::Batch,
            size_bytes: Some(size_bytes),
            max_bytes,
        });
    }
    Ok(size_bytes)
}

/// The records of one batch.
pub(crate) struct BatchRecords<'layout> {
    all: &'layout [SentRecord],
    slots: &'layout [Slot],
}

impl BatchRecords<'_> {
    fn iter(&self) -> impl Iterator<Item = &SentRecord> {
        self.slots.iter().map(|slot| &self.all[slot.record])
    }

    /// Whether a record has something that a topic's limits or its AMQP queue may refuse.
    pub(crate) fn has_headers_or_timestamps(&self) -> bool {
        self.iter().any(|record| record.timestamp_ms.is_some() || !record.headers.is_empty())
    }

    /// `now_ms` is the timestamp of the records that have none.
    pub(crate) fn build(
        &self,
        identity: Option<ProducerIdentity>,
        compression: Compression,
        now_ms: i64,
    ) -> Result<Batch, Error> {
        let records_bytes: usize = self.iter().map(|record| record.payload_bytes() + GROWTH_BYTES_MAX).sum();
        let mut builder = BatchBuilder::with_capacity(HEADER_BYTES + records_bytes);
        for record in self.iter() {
            record
                .with_fields(now_ms, |fields| builder.push(fields))
                .map_err(|error| invalid("records", error))?;
        }
        Ok(builder.finish_as(identity, compression))
    }
}
