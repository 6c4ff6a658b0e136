//! The metrics of the memory limit, the memory pool and stored state.

use crate::memory::MemoryPool;
use mq_model::pressure::StateKind;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use std::fmt;

/// Reads the pool's usage when the metrics are encoded.
#[derive(Debug)]
pub(crate) struct MemoryMetrics(pub(crate) MemoryPool);

impl Collector for MemoryMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let limit = self.0.limit();
        if let Some(limit_bytes) = limit.size_bytes() {
            let help = "The memory limit of this broker (limits.memory_bytes_max).";
            encoder
                .encode_descriptor("memory_limit_bytes", help, None, Gauge)?
                .encode_gauge(&(limit_bytes as u64))?;

            let help = "The size of the memory pool for requests, responses, client state and caches.";
            let pool_bytes = limit.pool_bytes() as u64;
            encoder.encode_descriptor("memory_pool_bytes", help, None, Gauge)?.encode_gauge(&pool_bytes)?;
        }

        let reading = self.0.reading();
        let help = "1 while the measured memory is near the limit, and producers are blocked.";
        encoder
            .encode_descriptor("memory_alarm", help, None, Gauge)?
            .encode_gauge(&u64::from(reading.is_alarmed()))?;
        if let Some(measured_bytes) = reading.measured_bytes() {
            let help =
                "The memory that counts against the limit: the heap, and with cgroup v2 the socket buffers.";
            encoder
                .encode_descriptor("memory_used_bytes", help, None, Gauge)?
                .encode_gauge(&(measured_bytes as u64))?;
        }

        let help = "The estimated memory of the state of this broker's replicas.";
        let mut family = encoder.encode_descriptor("memory_state_bytes", help, None, Gauge)?;
        for kind in StateKind::ALL {
            family.encode_family(&[("kind", kind.label())])?.encode_gauge(&(reading.state[kind] as u64))?;
        }

        let help = "Memory taken from the pool. Caches release theirs when another use needs it.";
        let mut family = encoder.encode_descriptor("memory_pool_used_bytes", help, None, Gauge)?;
        for (label, used_bytes) in self.0.usage() {
            family.encode_family(&[("use", label)])?.encode_gauge(&(used_bytes as u64))?;
        }
        Ok(())
    }
}
