//! The metrics of compaction.

use mq_log::compaction::CompactionStep;
use mq_types::compaction::CompactionReport;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

#[derive(Debug, Default)]
pub(crate) struct CompactionMetrics {
    passes: Counter,
    failures: Counter,
    pending: Gauge,
    read_bytes: Counter,
    freed_bytes: Counter,
}

impl CompactionMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "compaction_passes",
            "Complete passes of compaction over a log",
            self.passes.clone(),
        );
        registry.register(
            "compaction_failures",
            "Passes of compaction that were given up; the log says why",
            self.failures.clone(),
        );
        registry.register(
            "compaction_pending_logs",
            "Logs that are being compacted, or wait for their turn",
            self.pending.clone(),
        );
        registry.register_with_unit(
            "compaction_read",
            "Bytes of logs read by compaction",
            Unit::Bytes,
            self.read_bytes.clone(),
        );
        registry.register_with_unit(
            "compaction_freed",
            "Bytes by which compaction has made logs smaller",
            Unit::Bytes,
            self.freed_bytes.clone(),
        );
    }

    pub(crate) fn set_pending(&self, logs_count: usize) {
        self.pending.set(logs_count as i64);
    }

    pub(crate) fn count(&self, step: &CompactionStep) {
        self.read_bytes.inc_by(step.read_bytes);
        self.freed_bytes.inc_by(step.freed_bytes);
        self.passes.inc_by(matches!(step.report, Some(CompactionReport::Finished(_))).into());
        self.failures.inc_by(step.error.is_some().into());
    }
}
