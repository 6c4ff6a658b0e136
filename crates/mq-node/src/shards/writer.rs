//! The writer of a shard. Runs on the shard's thread, and reports what it has persisted.
//!
//! [`mq_writer`] has the rules for rounds and for a full disk.

use crate::memory::CachePart;
use crate::metrics::Metrics;
use crate::replicas::views::Views;
use crate::shards::checkpoints::Checkpoints;
use crate::shards::round_pacer::RoundPacer;
use crate::upkeep::space::Space;
use mq_engine::{Input, WriteNumber};
use mq_log::{OsDisk, PersistError, ShardStore};
use mq_model::image::Image;
use mq_types::ShardId;
use mq_types::persist::ReplicaWrite;
use mq_writer::{DiskSpace, PersistedRound, ShardWriter};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The writer of one shard.
pub(crate) struct Writer {
    shard: ShardId,
    writer: ShardWriter<OsDisk>,
    checkpoints: Checkpoints,
    pacer: RoundPacer,
    context: WriterContext,
    /// The memory for the newest batches of the shard's logs.
    tails: CachePart,
    /// The zero point of the writer's times, which cannot be compared with the engine's monotonic time.
    started_at: Instant,
}

/// What a writer reports to, and the disk space that it shares with the other writers.
#[derive(Clone)]
pub(crate) struct WriterContext {
    pub(crate) views: Arc<Views>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) space: Arc<Space>,
    /// Notified when files may have been moved to `deleting/`.
    pub(crate) files_to_delete: Arc<Notify>,
}

impl Writer {
    pub(crate) fn new(
        shard: ShardId,
        store: ShardStore<OsDisk>,
        context: WriterContext,
        tails: CachePart,
    ) -> Writer {
        context.metrics.set_disk_room(shard, true); // later, only changes are reported
        let (writer, checkpoints) = (ShardWriter::new(store), Checkpoints::default());
        Writer {
            shard,
            writer,
            checkpoints,
            pacer: RoundPacer::default(),
            context,
            tails,
            started_at: Instant::now(),
        }
    }

    /// See [`ShardWriter::follow`].
    pub(crate) fn follow(&mut self, image: &Image) {
        self.writer.follow(image);
    }

    /// Queues a write for the next round.
    pub(crate) fn push(&mut self, number: WriteNumber, write: Box<ReplicaWrite>) {
        self.writer.push(number, write);
    }

    /// How long the next round should wait, because the disk throttles.
    pub(crate) fn round_delay(&self) -> Duration {
        if self.writer.has_round() { self.pacer.delay(self.started_at.elapsed()) } else { Duration::ZERO }
    }

    /// Persists the next round of queued writes. Returns the inputs that tell the engine what is durable.
    pub(crate) fn round(&mut self) -> Result<Vec<Input>, PersistError> {
        let now_ms =
            u64::try_from(self.started_at.elapsed().as_millis()).expect("a process lives no 2^64 ms");
        let round = self.writer.next_round(now_ms);
        let mut inputs = Vec::new();
        if !round.is_empty() {
            self.writer.check_files(&round, now_ms)?;
            let began = self.started_at.elapsed();
            let done = self.writer.persist(round, now_ms, &mut self.context)?;
            let ended = self.started_at.elapsed();
            self.pacer.observe(began, ended, done.written_bytes);
            self.context.metrics.round_seconds.observe((ended - began).as_secs_f64());
            self.context.metrics.round_bytes.observe(done.written_bytes as f64);
            self.context.metrics.file_system_syncs.inc_by(done.file_system_syncs.into());
            self.context.metrics.journal_appends.inc_by(done.journaled_count.into());
            self.add_readers(&done);
            inputs = done.inputs;
        } else if self.writer.idle(now_ms, &mut self.context)? {
            self.context.files_to_delete.notify_one();
        }
        self.tails.fit(|bytes_max| self.writer.shrink_tails(bytes_max as u64) as usize);
        self.checkpoints.advance(&mut self.writer)?;
        let room = self.writer.check_room(now_ms, &mut self.context);
        if let Some(Input::DiskRoom { available }) = room {
            self.report_room(available);
        }
        inputs.extend(room);
        Ok(inputs)
    }

    /// Closes the logs. To be called when the shard has stopped.
    pub(crate) fn close(mut self) -> Result<(), PersistError> {
        self.checkpoints.finish(&mut self.writer)?;
        let quorums = self.writer.close()?;
        if quorums > 0 {
            tracing::warn!(shard = %self.shard, quorums, "stopped with a full disk: unacknowledged writes are dropped");
        }
        Ok(())
    }

    /// Adds the readers of new logs to the views. The engine is told of the round only afterwards, so it never
    /// publishes a view before the log has a reader.
    fn add_readers(&self, done: &PersistedRound) {
        for quorum in done.created() {
            let reader = self.writer.reader(quorum).expect("this round has created the replica");
            self.context.views.set_reader(quorum, reader);
        }
        if done.has_files_to_delete {
            self.context.files_to_delete.notify_one();
        }
    }

    fn report_room(&self, available: bool) {
        self.context.metrics.set_disk_room(self.shard, available);
        if available {
            tracing::info!(shard = %self.shard, "the disk has room again: writing goes on");
        } else {
            tracing::error!(shard = %self.shard, "the disk is full: records are refused until there is room");
        }
    }
}

impl DiskSpace for WriterContext {
    fn has_room(&mut self, had_room: bool) -> bool {
        let has_room = self.space.has_room(had_room);
        let capacity = self.space.capacity();
        // Some network file systems report 8 EiB or more.
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.metrics.disk_size_bytes.set(signed(capacity.total_bytes));
        self.metrics.disk_available_bytes.set(signed(capacity.available_bytes));
        self.metrics.disk_reserve_bytes.set(self.space.reserve_bytes() as i64);
        self.metrics.disk_ballast_bytes.set(self.space.ballast_bytes() as i64);
        has_room
    }

    fn release_ballast(&mut self) -> bool {
        let is_released = self.space.release_ballast();
        self.metrics.disk_ballast_bytes.set(self.space.ballast_bytes() as i64);
        is_released
    }
}

#[cfg(test)]
mod tests;
