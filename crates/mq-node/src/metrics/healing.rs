//! The metrics of healing.

use mq_log::healing::HealingStep;
use mq_types::Entry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::{Registry, Unit};

#[derive(Debug, Default)]
pub(crate) struct HealingMetrics {
    segments: Counter,
    failures: Counter,
    fetched_bytes: Counter,
}

impl HealingMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "healing_segments",
            "Damaged segments that were replaced by healed ones",
            self.segments.clone(),
        );
        registry.register(
            "healing_failures",
            "Passes of healing that ended with an error; the log says which",
            self.failures.clone(),
        );
        registry.register_with_unit(
            "healing_fetched",
            "Bytes of entries that healing has fetched from other replicas",
            Unit::Bytes,
            self.fetched_bytes.clone(),
        );
    }

    pub(crate) fn count(&self, step: &HealingStep) {
        self.segments.inc_by(step.is_healed.into());
        self.failures.inc_by(step.error.is_some().into());
    }

    pub(crate) fn count_fetched(&self, entries: &[Entry]) {
        self.fetched_bytes.inc_by(entries.iter().map(|entry| entry.body.len_bytes() as u64).sum());
    }
}
