//! The batches that a producer has not sent yet: one open batch per partition, and closed batches in the order in which
//! they were closed. Decides when a batch may be sent; the `sender` sends it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use mq_types::{
    Batch, Compression,
    batch::{BatchBuilder, NewRecord, ProducerIdentity},
};
use tokio::{
    sync::{OwnedSemaphorePermit, watch},
    time::Instant,
};

use super::{
    closed_batches::ClosedBatches,
    delivery::{Outcome, Share},
    in_flight::InFlight,
    owners::Caller,
    record::ProducerRecord,
    sequences::Sequences,
};
use crate::{BatchAck, error::ClientError, partitioner::Partitioner};

/// The records of a batch.
#[derive(Debug)]
pub(super) enum Records {
    /// Uncompressed. More records can be added.
    Gathered(BatchBuilder),
    /// Encoded as they are sent, compressed if the producer's options say so.
    Built(Batch),
}

impl Records {
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Records::Gathered(builder) => builder.size_bytes(),
            Records::Built(batch) => batch.len_bytes(),
        }
    }
}

/// A batch without an outcome. Dropping it releases its part of the buffer.
#[derive(Debug)]
pub(super) struct PendingBatch {
    /// The batch's number in the order in which batches were closed, and its correlation id on the stream; 0 while the
    /// batch is open.
    pub(super) number: i64,
    pub(super) partition: i32,
    records: Records,
    /// When the first record was added.
    pub(super) since: Instant,
    /// When the last record was added. The delivery timeout counts from here, so that no record fails before its own.
    pub(super) filled_at: Instant,
    /// Whether no record has a key or a chosen partition.
    is_keyless: bool,
    /// Do not send the batch before this time. Set after a failed attempt.
    pub(super) not_before: Option<Instant>,
    /// When the first attempt failed.
    pub(super) failed_at: Option<Instant>,
    /// The error of the last attempt.
    pub(super) last: Option<ClientError>,
    outcome: watch::Sender<Outcome>,
    /// The share of the sender of the last record. That sender's next record joins it.
    last_share: Option<Arc<Share>>,
    /// The batch's part of the buffer; `None` until the first record is added.
    permit: Option<OwnedSemaphorePermit>,
}

impl PendingBatch {
    fn new(partition: i32, records: Records, permit: Option<OwnedSemaphorePermit>) -> PendingBatch {
        let now = Instant::now();
        PendingBatch {
            number: 0,
            partition,
            records,
            since: now,
            filled_at: now,
            is_keyless: false,
            not_before: None,
            failed_at: None,
            last: None,
            outcome: watch::Sender::new(None),
            last_share: None,
            permit,
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.records.size_bytes()
    }

    /// The encoded batch. The first call compresses it.
    pub(super) fn build(&mut self, producer: Option<ProducerIdentity>, compression: Compression) -> &Batch {
        if let Records::Gathered(builder) = &mut self.records {
            self.records = Records::Built(builder.finish_as(producer, compression));
        }
        match &mut self.records {
            Records::Built(batch) => {
                if batch.producer() != producer {
                    batch.set_producer(producer);
                }
                batch
            }
            Records::Gathered(_) => unreachable!("the batch was built above"),
        }
    }

    pub(super) fn resolve(self, outcome: Result<BatchAck, ClientError>) {
        self.outcome.send_replace(Some(outcome));
    }

    /// Adds a record. False if the batch has no room for it.
    fn push(&mut self, record: &NewRecord<'_>, batch_bytes_max: usize) -> bool {
        let Records::Gathered(builder) = &mut self.records else {
            unreachable!("open batches gather records")
        };
        let has_room = builder.is_empty() || builder.size_bytes_with(record) <= batch_bytes_max;
        has_room && builder.push(record).is_ok()
    }

    pub(super) fn record_count(&self) -> u32 {
        match &self.records {
            Records::Gathered(builder) => builder.record_count(),
            Records::Built(batch) => batch.record_count(),
        }
    }
}

/// The result of adding a record.
pub(super) struct Pushed {
    pub(super) outcome: watch::Receiver<Outcome>,
    pub(super) share: Arc<Share>,
    pub(super) is_new_share: bool,
    /// The record's index in its batch.
    pub(super) index: u32,
    /// The sender must be woken, because a batch was opened or closed.
    pub(super) wakes_sender: bool,
}

/// The open and the closed batches of a producer.
#[derive(Debug)]
pub(super) struct Accumulator {
    partitioner: Partitioner,
    batch_bytes_max: usize,
    linger: Duration,
    open: BTreeMap<i32, PendingBatch>,
    /// The partitions of the open batches, by [`PendingBatch::since`]. A batch that has lingered behind a closed one is left
    /// out until its partition has no closed batch.
    lingering: BTreeSet<(Instant, i32)>,
    closed: ClosedBatches,
    next_number: i64,
    /// How many flushes are running. While there is one, batches are sent without lingering.
    pub(super) flushes: usize,
    closing: bool,
}

impl Accumulator {
    pub(super) fn new(partition_count: i32, batch_bytes_max: usize, linger: Duration) -> Accumulator {
        Accumulator {
            partitioner: Partitioner::new(partition_count),
            batch_bytes_max,
            linger,
            open: BTreeMap::new(),
            lingering: BTreeSet::new(),
            closed: ClosedBatches::default(),
            next_number: 1,
            flushes: 0,
            closing: false,
        }
    }

    /// Sets the number of partitions and the largest batch for the records that are added from now on.
    pub(super) fn set_topic(&mut self, partition_count: i32, batch_bytes_max: usize) {
        self.partitioner.set_partition_count(partition_count);
        self.batch_bytes_max = batch_bytes_max;
    }

    pub(super) fn batch_bytes_max(&self) -> usize {
        self.batch_bytes_max
    }

    /// Adds a record to its partition's open batch.
    pub(super) fn push(
        &mut self,
        record: &ProducerRecord,
        now_ms: i64,
        permit: OwnedSemaphorePermit,
        caller: Option<Caller>,
    ) -> Pushed {
        assert!(!self.closing, "no record is added after the producer was dropped");
        let headers = record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()));
        let headers: Vec<_> = headers.collect();
        let new = NewRecord {
            timestamp_ms: record.timestamp_ms.unwrap_or(now_ms),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let mut wakes_sender = false;
        // Closing a batch moves records without a key to the next partition, whose batch may be full as well.
        let open = loop {
            let partition = record.partition.unwrap_or_else(|| self.partitioner.partition(new.key));
            let open = self.open.entry(partition).or_insert_with(|| {
                let batch = PendingBatch::new(partition, Records::Gathered(BatchBuilder::new()), None);
                self.lingering.insert((batch.since, partition));
                batch
            });
            let is_new = open.record_count() == 0;
            if open.push(&new, self.batch_bytes_max) {
                wakes_sender |= is_new;
                break self.open.get_mut(&partition).expect("the record was just added to it");
            }
            assert!(!is_new, "an empty batch takes every record that the producer accepts");
            self.close_batch(partition);
            wakes_sender = true;
        };
        match &mut open.permit {
            Some(held) => held.merge(permit),
            none => *none = Some(permit),
        }
        let (outcome, index) = (open.outcome.subscribe(), open.record_count() - 1);
        open.last_share.take_if(|share| !share.try_join(caller));
        let is_new_share = open.last_share.is_none();
        let share = Arc::clone(open.last_share.get_or_insert_with(|| Arc::new(Share::new(caller))));
        open.filled_at = Instant::now();
        open.is_keyless =
            (open.is_keyless || index == 0) && record.partition.is_none() && record.key.is_none();
        if open.size_bytes() >= self.batch_bytes_max {
            let partition = open.partition;
            self.close_batch(partition);
            wakes_sender = true;
        }
        Pushed { outcome, share, is_new_share, index, wakes_sender }
    }

    /// Adds a batch that the caller has filled. It is sent after the records that its partition already has.
    pub(super) fn push_batch(
        &mut self,
        partition: i32,
        records: Records,
        permit: OwnedSemaphorePermit,
    ) -> watch::Receiver<Outcome> {
        assert!(!self.closing, "no batch is added after the producer was dropped");
        self.close_batch(partition);
        let batch = PendingBatch::new(partition, records, Some(permit));
        let outcome = batch.outcome.subscribe();
        self.push_closed(batch);
        outcome
    }

    /// The producer was dropped: the remaining batches are sent without lingering.
    pub(super) fn close(&mut self) {
        self.closing = true;
    }

    /// Ends the linger of the records so far. Unlike a flush, this leaves later records to form full batches.
    pub(super) fn close_open_batches(&mut self) {
        while let Some(&partition) = self.open.keys().next() {
            self.close_batch(partition);
        }
    }

    /// Whether no batch waits.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.closed.is_empty()
    }

    /// Whether no batch waits and none will be added.
    pub(super) fn is_finished(&self) -> bool {
        self.closing && self.is_empty()
    }

    /// Takes the batches that may be sent now, in order: at most `count_max`, and no more than fit into the window of
    /// `window_bytes` with those in flight. If nothing is in flight, the first batch may be larger than the window.
    /// Each partition's batches are sent in the order in which they were closed, so a batch that has to wait blocks the
    /// later ones of its partition. Those that are taken have their sequences.
    pub(super) fn take_ready(
        &mut self,
        now: Instant,
        in_flight: &InFlight,
        sequences: &mut Sequences,
        window_bytes: usize,
        count_max: usize,
    ) -> Vec<PendingBatch> {
        self.close_lingered(now);
        let mut blocked = BTreeSet::new();
        let (mut chosen, mut left_bytes) = (Vec::new(), window_bytes.saturating_sub(in_flight.size_bytes()));
        for batch in self.closed.iter() {
            if blocked.contains(&batch.partition) {
                continue;
            }
            let is_delayed = batch.not_before.is_some_and(|instant| instant > now);
            if is_delayed || !in_flight.allows_one(batch.partition) {
                blocked.insert(batch.partition);
                continue;
            }
            let is_first = chosen.is_empty() && in_flight.is_empty();
            if chosen.len() == count_max || (batch.size_bytes() > left_bytes && !is_first) {
                break;
            }
            if !sequences.assign(batch) {
                blocked.insert(batch.partition);
                continue;
            }
            if !in_flight.allows_many(batch.partition) {
                blocked.insert(batch.partition);
            }
            left_bytes = left_bytes.saturating_sub(batch.size_bytes());
            chosen.push(batch.number);
        }
        chosen.into_iter().map(|number| self.take_closed(number)).collect()
    }

    fn take_closed(&mut self, number: i64) -> PendingBatch {
        let batch = self.closed.remove(number);
        if let Some(open) = self.open.get(&batch.partition)
            && !self.closed.has_partition(batch.partition)
        {
            self.lingering.insert((open.since, open.partition));
        }
        batch
    }

    /// Takes back a batch whose attempt has failed. It will be sent before the later batches of its partition.
    pub(super) fn put_back(&mut self, batch: PendingBatch) {
        assert!(
            batch.number > 0 && batch.number < self.next_number,
            "batch {} was never closed",
            batch.number
        );
        self.closed.insert(batch);
    }

    /// Takes the closed batches that have expired, in their order.
    pub(super) fn take_expired(&mut self, has_expired: impl Fn(&PendingBatch) -> bool) -> Vec<PendingBatch> {
        let expired =
            Vec::from_iter(self.closed.iter().filter(|batch| has_expired(batch)).map(|batch| batch.number));
        expired.into_iter().map(|number| self.take_closed(number)).collect()
    }

    /// Keeps new records without a key from these partitions.
    pub(super) fn set_unavailable(&mut self, partitions: BTreeSet<i32>) {
        self.partitioner.set_unavailable(partitions);
    }

    /// Moves the waiting batches without keys from the partitions that `is_down` to available ones. A batch in doubt stays, or
    /// it could be stored twice.
    pub(super) fn divert_keyless(&mut self, sequences: &mut Sequences, is_down: impl Fn(i32) -> bool) {
        if self.partitioner.available().is_none() {
            return;
        }
        let open = self.open.values().filter(|batch| batch.is_keyless && is_down(batch.partition));
        for partition in Vec::from_iter(open.map(|batch| batch.partition)) {
            self.close_batch(partition);
        }

        let can_move = |batch: &&PendingBatch| {
            batch.is_keyless && is_down(batch.partition) && !sequences.is_in_doubt(batch)
        };
        for number in Vec::from_iter(self.closed.iter().filter(can_move).map(|batch| batch.number)) {
            let mut batch = self.take_closed(number);
            sequences.note_outcome(&batch, false);
            batch.partition = self.partitioner.partition(None);
            batch.not_before = None;
            self.partitioner.batch_closed(batch.partition);
            self.push_closed(batch);
        }
    }

    /// When the next batch may be sent that has to wait at `now`. Batches that may be sent already are left out: they
    /// wait for room in the window, not for a time.
    pub(super) fn next_ready_at(&self, now: Instant) -> Option<Instant> {
        let lingered =
            self.lingering.iter().map(|(since, _)| *since + self.linger).find(|&instant| instant > now);
        lingered.into_iter().chain(self.closed.next_retry_after(now)).min()
    }

    /// Closes the batches that have lingered, unless they would only queue behind another one. Few batches of a
    /// partition may be in flight, so they must grow when records come faster than responses.
    fn close_lingered(&mut self, now: Instant) {
        let close_all = self.closing || self.flushes > 0;
        while let Some(&(since, partition)) = self.lingering.first()
            && (close_all || since + self.linger <= now)
        {
            self.lingering.pop_first();
            if !self.closed.has_partition(partition) {
                self.close_batch(partition);
            }
        }
    }

    fn close_batch(&mut self, partition: i32) {
        if let Some(batch) = self.open.remove(&partition) {
            self.lingering.remove(&(batch.since, partition));
            self.partitioner.batch_closed(partition);
            self.push_closed(batch);
        }
    }

    fn push_closed(&mut self, mut batch: PendingBatch) {
        batch.number = self.next_number;
        self.next_number += 1;
        self.closed.insert(batch);
    }
}

#[cfg(test)]
mod tests;
