//! A position in one partition, and the read from there.
//!
//! A read returns the next cursor and leaves its own unchanged, so a read that fails or is cancelled skips nothing.

use super::cuts::{CutCheck, log_cut};
use super::encoder::Encoder;
use crate::api::Error;
use crate::responses::{ResponsePermit, ResponseShare};
use crate::{Bounds, BrokerSession, Fetched, OffsetSpec, ReadCharge, ResolvedPartition, TopicPartition};
use futures::FutureExt;
use futures::future::BoxFuture;
use mq_node::RETRY_SOON_MS;
use mq_types::Offset;
use std::sync::Arc;

/// Where a reader begins that wants the nearest record if its own is gone, or has yet to come.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    /// At this offset.
    At(Offset),
    /// At the last record.
    Last,
    /// After the last record.
    Next,
    /// At the first record that was appended at or after this time, in ms since the Unix epoch.
    TimeMs(i64),
}

/// The next offset that a reader reads in one partition.
#[derive(Clone, Debug)]
pub struct Cursor {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The offset of the next record to read.
    pub next: i64,
    /// The bounds that came with the last read; `None` before the first.
    pub told: Option<Bounds>,
    /// How the reader notices that the log was truncated below its position.
    pub cuts: CutCheck,
    /// See [`BrokerSession::bounds_at_hand`].
    pub is_at_hand: bool,
}

/// The result of a read, whose records are in the [`Encoder`].
pub struct Read {
    /// The position after the records.
    pub cursor: Cursor,
    /// The partition's bounds.
    pub bounds: Bounds,
    /// To be refunded if the records are not sent.
    pub charge: ReadCharge,
}

/// How long a read waits for the memory of its response.
#[derive(Clone, Copy)]
pub enum MemoryWait {
    /// For a stream.
    Unlimited,
    /// For a request. See [`ResponseShare::acquire_in_time`].
    InTime,
}

impl Cursor {
    /// Begins at this offset, which is not checked.
    pub fn at(partition: ResolvedPartition, next: i64, cuts: CutCheck) -> Cursor {
        Cursor { partition, next, told: None, cuts, is_at_hand: false }
    }

    /// Finds the partition and the offset to begin at.
    ///
    /// # Errors
    /// As for [`BrokerSession::resolve`] and [`BrokerSession::find_offset`].
    pub async fn open(
        broker: &BrokerSession,
        to: &TopicPartition,
        start: OffsetSpec,
        cuts: CutCheck,
    ) -> Result<Cursor, Error> {
        let partition = broker.resolve(to)?;
        let next = match start {
            OffsetSpec::Offset(offset) => offset,
            other => broker.find_offset(&partition, other).await?.offset.as_i64(),
        };
        Ok(Cursor::at(partition, next, cuts))
    }

    /// Begins as near to `start` as the log allows.
    ///
    /// # Errors
    /// As for [`BrokerSession::find_offset`].
    pub async fn near(
        broker: &BrokerSession,
        partition: ResolvedPartition,
        start: Start,
    ) -> Result<Cursor, Error> {
        let cuts = CutCheck::from_now(broker);
        let spec = if let Start::TimeMs(ms) = start { OffsetSpec::TimeMs(ms) } else { OffsetSpec::Latest };
        let found = broker.find_offset(&partition, spec).await?;
        let next = match start {
            Start::Next | Start::TimeMs(_) => found.offset,
            Start::Last => Offset(found.offset.0.saturating_sub(1)),
            Start::At(offset) => offset.min(found.offset),
        };
        Ok(Cursor::at(partition, next.max(found.log_start).as_i64(), cuts))
    }

    /// Reads stored batches, without a check for truncations. After a cursor's first read, a follower that has the records
    /// need not ask the leader.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`].
    pub async fn fetch(&self, broker: &BrokerSession, bytes_max: usize) -> Result<Fetched, Error> {
        broker.reading_on(self.told).fetch(&self.partition, self.next, bytes_max).await
    }

    /// Passes the records that are committed now to the encoder. The caller holds the memory for them.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`], or the log was truncated below the cursor.
    pub fn read<'a>(
        &'a self,
        broker: &'a BrokerSession,
        encoder: &'a mut dyn Encoder,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<Read, Error>> {
        Box::pin(async move {
            let mut cursor = self.clone();
            cursor.check_cuts(broker)?;

            let bytes_max = encoder.begin(&self.partition, bytes_max);
            let filled = cursor.fill(broker, encoder, bytes_max).await;
            // After a truncation during the read, its result may come from either log.
            if cursor.cuts.missed_cut(broker, &self.partition).is_some() {
                broker.refund(filled.unwrap_or_default());
                return Err(Error::OffsetNotAvailable {
                    asked: self.offset(),
                    retry_after_ms: RETRY_SOON_MS,
                });
            }
            let charge = filled?;
            let bounds = cursor.told.expect("every fetch returns bounds");
            assert!(cursor.next >= self.next, "a read never steps back: {} < {}", cursor.next, self.next);

            let checked = cursor.cuts.check_epoch(
                broker,
                &self.partition,
                self.offset(),
                bounds,
                encoder.leader_epoch(),
            );
            checked.await.inspect_err(|_| broker.refund(charge))?;
            Ok(Read { cursor, bounds, charge })
        })
    }

    async fn fill(
        &mut self,
        broker: &BrokerSession,
        encoder: &mut dyn Encoder,
        mut bytes_max: usize,
    ) -> Result<ReadCharge, Error> {
        if let Some(batches) = encoder.stored_batches() {
            let fetched = self.fetch(broker, bytes_max).await?;
            let charge = ReadCharge::of(&fetched);
            self.next = fetched.next_offset.as_i64();
            self.told = Some(fetched.bounds);
            *batches = fetched.batches;
            batches.retain(|batch| !batch.attributes().is_control());
            return Ok(charge);
        }

        let mut charge = ReadCharge::default();
        let mut first_end = None;
        loop {
            let from = self.next;
            let session = broker.reading_on(self.told);
            let fetched = session.fetch_records(&self.partition, from, bytes_max, |records| {
                broker.count_if_error(encoder.take(records))?;
                Ok((records.next_offset, records.bounds))
            });
            let ((next, bounds), charged) = match fetched.await {
                Ok(fetched) => fetched,
                Err(error) if first_end.is_none() => return Err(error),
                Err(_) => return Ok(charge), // the next read begins here, and reports the error
            };
            charge += charged;
            self.next = next.as_i64();
            self.told = Some(bounds);

            // Later records are not chased: at a follower each fetch takes a round trip, in which a busy partition grows again.
            let end = *first_end.get_or_insert(bounds.end(broker.isolation()));
            bytes_max = encoder.missing_bytes();
            if bytes_max == 0 || self.next == from || next >= end {
                return Ok(charge);
            }
        }
    }

    /// Waits for the memory of a response, and then reads.
    ///
    /// # Errors
    /// As for [`Cursor::read`] and [`ResponseShare::acquire_in_time`].
    pub async fn read_with_permit(
        &self,
        broker: &BrokerSession,
        memory: &Arc<ResponseShare>,
        wait: MemoryWait,
        encoder: &mut dyn Encoder,
        bytes_max: usize,
    ) -> Result<(Read, ResponsePermit), Error> {
        let bytes_max = memory.fit(bytes_max);
        let mut needed_bytes = encoder.estimate_bytes(&self.partition, bytes_max);
        loop {
            let mut permit = match wait {
                MemoryWait::Unlimited => memory.acquire(needed_bytes).await,
                MemoryWait::InTime => memory.acquire_in_time(needed_bytes).await?,
            };
            let read = permit.while_reading(self.read(broker, encoder, bytes_max)).await?;
            needed_bytes = encoder.finish();
            if permit.try_resize(needed_bytes) {
                return Ok((read, permit));
            }
            // Readers that waited for more memory while holding some would block each other, so the records are dropped.
            encoder.begin(&self.partition, bytes_max);
            broker.refund(read.charge);
        }
    }

    /// Whether there is nothing to read, as far as the broker knows without asking the leader. A reader that will
    /// wait for records thus saves a call to another broker for each idle partition.
    pub fn is_at_end(&self, broker: &BrokerSession) -> bool {
        // A reader with one busy partition never waits, so nothing else would watch its idle ones.
        broker.watch_bounds(&self.partition);
        broker
            .known_bounds(&self.partition)
            .is_some_and(|bounds| bounds.has_nothing_at(self.next, broker.isolation()))
    }

    /// Fails while the metadata has a truncation below the cursor that the reader has missed.
    pub(super) fn check_cuts(&mut self, broker: &BrokerSession) -> Result<(), Error> {
        let mut cuts = self.cuts;
        if let Some(cut) = cuts.missed_cut(broker, &self.partition).filter(|cut| *cut < self.offset()) {
            return broker.count_if_error(Err(log_cut(self.offset(), cut, self.told)));
        }
        self.cuts = cuts;
        Ok(())
    }

    /// Whether the next read would wait for the store, whose download this begins. A reader of several partitions goes on with
    /// the others meanwhile, and [`wait_for_any`](super::wait_for_any) ends when the records are here.
    pub fn awaits_store(&self, broker: &BrokerSession) -> bool {
        broker.prefetch(&self.partition, self.offset()).now_or_never().is_none()
    }

    /// Checks, without reading, that the topic still exists and that the record at the cursor's offset was not deleted.
    pub(super) async fn check(&self, broker: &BrokerSession) -> Result<(), Error> {
        broker.resolve(&self.topic_partition())?;
        let Bounds { log_start, high_watermark, .. } = match broker.known_bounds(&self.partition) {
            Some(bounds) => bounds,
            None => broker.bounds(&self.partition).await?,
        };
        if self.next >= log_start.as_i64() {
            return Ok(());
        }
        broker.count_if_error(Err(Error::OffsetOutOfRange { asked: self.next, log_start, high_watermark }))
    }

    pub(super) fn topic_partition(&self) -> TopicPartition {
        let ResolvedPartition { topic, partition, .. } = &self.partition;
        TopicPartition {
            topic: topic.name.clone(),
            partition: i64::from(*partition),
            topic_id: Some(topic.id),
        }
    }

    /// The cursor's offset, for waiting until there are records. A negative offset, which no log has, becomes 0.
    pub fn offset(&self) -> Offset {
        Offset(u64::try_from(self.next).unwrap_or(0))
    }
}
