//! The broker's metrics, in base units.

mod compaction;
mod healing;
mod open_files;
pub(crate) mod peers;
pub(crate) mod security;

use mq_types::{ErrorReason, ShardId};
use mq_writer::PersistedRound;
use open_files::OpenFiles;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByShard {
    shard: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    reason: &'static str,
}

/// The metrics of one broker.
pub struct Metrics {
    registry: Registry,
    produced_records: Counter,
    produced_bytes: Counter,
    fetched_records: Counter,
    fetched_bytes: Counter,
    decompressed_bytes: Counter,
    commit_seconds: Histogram,
    delivery_seconds: Histogram,
    leader_changes: Counter,
    round_seconds: Histogram,
    round_bytes: Histogram,
    file_system_syncs: Counter,
    turn_inputs: Histogram,
    inbox_depth: Family<ByShard, Gauge>,
    disk_full: Family<ByShard, Gauge>,
    disk_ballast_bytes: Gauge,
    disk_available_bytes: Gauge,
    disk_reserve_bytes: Gauge,
    errors: Family<ByReason, Counter>,
    corrupt_frames: Counter,
    pub(crate) compaction: compaction::CompactionMetrics,
    pub(crate) healing: healing::HealingMetrics,
    scrub_bytes: Counter,
    scrub_passes: Counter,
    scrub_last_pass_seconds: Gauge<f64, AtomicU64>,
    scrub_last_pass_end_seconds: Gauge<f64, AtomicU64>,
}

impl Metrics {
    /// The output has the metrics of the node first, and then those of `collectors` in their order.
    pub fn new(collectors: Vec<Box<dyn Collector>>) -> Metrics {
        let mut registry = Registry::default();
        // 64 µs to 8 s.
        let latencies = || Histogram::new(exponential_buckets(0.000_064, 2.0, 18));
        let mut metrics = Metrics {
            registry: Registry::default(),
            produced_records: Counter::default(),
            produced_bytes: Counter::default(),
            fetched_records: Counter::default(),
            fetched_bytes: Counter::default(),
            decompressed_bytes: Counter::default(),
            commit_seconds: latencies(),
            // 1 ms to 70 minutes.
            delivery_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 23)),
            leader_changes: Counter::default(),
            round_seconds: latencies(),
            // 256 bytes to 64 MiB.
            round_bytes: Histogram::new(exponential_buckets(256.0, 4.0, 10)),
            file_system_syncs: Counter::default(),
            turn_inputs: Histogram::new(exponential_buckets(1.0, 4.0, 8)),
            inbox_depth: Family::default(),
            disk_full: Family::default(),
            disk_ballast_bytes: Gauge::default(),
            disk_available_bytes: Gauge::default(),
            disk_reserve_bytes: Gauge::default(),
            errors: Family::default(),
            corrupt_frames: Counter::default(),
            compaction: Default::default(),
            healing: Default::default(),
            scrub_bytes: Counter::default(),
            scrub_passes: Counter::default(),
            scrub_last_pass_seconds: Gauge::default(),
            scrub_last_pass_end_seconds: Gauge::default(),
        };
        registry.register_collector(Box::new(OpenFiles));
        let own = registry.sub_registry_with_prefix("mq");
        metrics.register(own);
        metrics.compaction.register(own);
        metrics.healing.register(own);
        metrics.register_replication(own);
        metrics.register_scrub(own);
        collectors.into_iter().for_each(|collector| own.register_collector(collector));
        metrics.registry = registry;
        metrics
    }

    /// All metrics in the OpenMetrics text format.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry)
            .expect("a String takes all text");
        text
    }

    fn register(&self, registry: &mut Registry) {
        registry.register("produced_records", "Records appended", self.produced_records.clone());
        registry.register_with_unit(
            "produced",
            "Bytes of batches appended",
            Unit::Bytes,
            self.produced_bytes.clone(),
        );
        registry.register("fetched_records", "Records read from the log", self.fetched_records.clone());
        registry.register_with_unit(
            "fetched",
            "Bytes of batches read from the log",
            Unit::Bytes,
            self.fetched_bytes.clone(),
        );
        registry.register_with_unit(
            "decompressed",
            "Bytes of batches that were decompressed for readers, after decompression",
            Unit::Bytes,
            self.decompressed_bytes.clone(),
        );
        registry.register_with_unit(
            "round",
            "Time that a round of writes took to become durable, syncs included",
            Unit::Seconds,
            self.round_seconds.clone(),
        );
        registry.register_with_unit(
            "round",
            "Bytes that a round wrote to the disk",
            Unit::Bytes,
            self.round_bytes.clone(),
        );
        registry.register(
            "file_system_syncs",
            "Syncs of the whole file system (syncfs) by rounds that wrote to many files",
            self.file_system_syncs.clone(),
        );
        registry.register(
            "turn_inputs",
            "Requests and other inputs that an engine handled in one turn",
            self.turn_inputs.clone(),
        );
        registry.register(
            "inbox_depth",
            "Requests and other inputs that waited for a shard before its last turn",
            self.inbox_depth.clone(),
        );
        self.register_disk_space(registry);
        registry.register("errors", "Requests that failed, by reason", self.errors.clone());
    }

    fn register_disk_space(&self, registry: &mut Registry) {
        registry.register(
            "disk_full",
            "1 while a shard refuses records because the disk is full",
            self.disk_full.clone(),
        );
        registry.register_with_unit(
            "disk_ballast",
            "Space that can be released when the disk is full. It is less than configured after the disk was full",
            Unit::Bytes,
            self.disk_ballast_bytes.clone(),
        );
        registry.register_with_unit(
            "disk_available",
            "Free space on the file system of the data directory",
            Unit::Bytes,
            self.disk_available_bytes.clone(),
        );
        registry.register_with_unit(
            "disk_reserve",
            "The free space below which records are refused",
            Unit::Bytes,
            self.disk_reserve_bytes.clone(),
        );
    }

    fn register_replication(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "commit",
            "Time from when the leader accepted a batch until a majority had it on disk, if the producer waited for that",
            Unit::Seconds,
            self.commit_seconds.clone(),
        );
        registry.register_with_unit(
            "delivery",
            "Time from when a batch was appended until it was read for a client, for the oldest batch of each read",
            Unit::Seconds,
            self.delivery_seconds.clone(),
        );
        registry.register(
            "leader_changes",
            "Times that a replica on this broker became leader, also of a new partition",
            self.leader_changes.clone(),
        );
    }

    fn register_scrub(&self, registry: &mut Registry) {
        registry.register(
            "log_corrupt_frames",
            "Corrupt ranges that reads or the scrub found in the logs, each counted once, at most 16 of a replica",
            self.corrupt_frames.clone(),
        );
        registry.register_with_unit(
            "scrub",
            "Bytes of logs verified by the scrub",
            Unit::Bytes,
            self.scrub_bytes.clone(),
        );
        registry.register(
            "scrub_passes",
            "Complete passes of the scrub over all logs",
            self.scrub_passes.clone(),
        );
        registry.register_with_unit(
            "scrub_last_pass",
            "How long the last pass of the scrub over all logs took; 0 before the first one has ended",
            Unit::Seconds,
            self.scrub_last_pass_seconds.clone(),
        );
        registry.register_with_unit(
            "scrub_last_pass_timestamp",
            "When the last pass of the scrub ended, since the Unix epoch; 0 before the first one has ended",
            Unit::Seconds,
            self.scrub_last_pass_end_seconds.clone(),
        );
    }

    pub(crate) fn observe_turn(&self, shard: ShardId, inputs: usize) {
        self.turn_inputs.observe(inputs as f64);
        self.inbox_depth.get_or_create(&ByShard { shard: shard.0 }).set(inputs as i64);
    }

    pub(crate) fn observe_round(&self, took: Duration, round: &PersistedRound) {
        self.round_seconds.observe(took.as_secs_f64());
        self.round_bytes.observe(round.written_bytes as f64);
        self.file_system_syncs.inc_by(u64::from(round.file_system_syncs));
    }

    pub(crate) fn observe_commit(&self, took: Duration) {
        self.commit_seconds.observe(took.as_secs_f64());
    }

    /// The age of a batch is negative if the clock of its leader is ahead, and then counts as 0.
    pub(crate) fn observe_delivery(&self, age_ms: i64) {
        self.delivery_seconds.observe(age_ms.max(0) as f64 / 1e3);
    }

    pub(crate) fn count_leader_change(&self) {
        self.leader_changes.inc();
    }

    pub(crate) fn set_disk_room(&self, shard: ShardId, available: bool) {
        self.disk_full.get_or_create(&ByShard { shard: shard.0 }).set(i64::from(!available));
    }

    /// Whether any shard refuses records because the disk is full.
    pub(crate) fn is_disk_full(&self, shard_count: usize) -> bool {
        (0..)
            .take(shard_count)
            .any(|shard| self.disk_full.get(&ByShard { shard }).is_some_and(|full| full.get() != 0))
    }

    pub(crate) fn set_disk_space(&self, available_bytes: u64, reserve_bytes: u64) {
        // Some network file systems report 8 EiB or more.
        self.disk_available_bytes.set(i64::try_from(available_bytes).unwrap_or(i64::MAX));
        self.disk_reserve_bytes.set(reserve_bytes as i64);
    }

    pub(crate) fn disk_available_bytes(&self) -> i64 {
        self.disk_available_bytes.get()
    }

    pub(crate) fn disk_reserve_bytes(&self) -> i64 {
        self.disk_reserve_bytes.get()
    }

    pub(crate) fn set_disk_ballast(&self, bytes: u64) {
        self.disk_ballast_bytes.set(bytes as i64);
    }

    /// Space that can be released when the disk is full, in bytes.
    pub(crate) fn disk_ballast_bytes(&self) -> i64 {
        self.disk_ballast_bytes.get()
    }

    pub(crate) fn count_produced(&self, records: u32, bytes: u64) {
        self.produced_records.inc_by(u64::from(records));
        self.produced_bytes.inc_by(bytes);
    }

    pub(crate) fn count_fetched(&self, records: u64, bytes: u64) {
        self.fetched_records.inc_by(records);
        self.fetched_bytes.inc_by(bytes);
    }

    pub(crate) fn count_decompressed(&self, bytes: u64) {
        self.decompressed_bytes.inc_by(bytes);
    }

    pub(crate) fn count_corrupt_frame(&self) {
        self.corrupt_frames.inc();
    }

    pub(crate) fn count_scrubbed(&self, bytes: u64) {
        self.scrub_bytes.inc_by(bytes);
    }

    /// Counts a complete pass of the scrub. `ended` is the time since the Unix epoch.
    pub(crate) fn count_scrub_pass(&self, took: Duration, ended: Duration) {
        self.scrub_passes.inc();
        self.scrub_last_pass_seconds.set(took.as_secs_f64());
        self.scrub_last_pass_end_seconds.set(ended.as_secs_f64());
    }

    /// Counts a call that has failed.
    pub fn count_error(&self, reason: ErrorReason) {
        self.errors.get_or_create(&ByReason { reason: reason.name() }).inc();
    }
}
