//! The metrics of queues, partitions and groups. Those of the disk, the shards and the peers are the node's.

mod groups;
mod partitions;
pub(crate) mod queues;

use crate::api::Error;
use mq_auth::Session;
use mq_node::routing::Images;
use mq_node::{Metrics, Views};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use std::fmt;
use std::sync::Arc;

/// The values that cannot be read from the views. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Measured {
    pub(crate) groups: groups::GroupMetrics,
    /// AMQP's messages that no queue has got, and that were not returned.
    pub(crate) unroutable: Counter,
}

/// Reads the metrics when they are scraped.
pub(crate) struct BrokerMetrics {
    pub(crate) views: Arc<Views>,
    pub(crate) images: Arc<Images>,
    pub(crate) measured: Measured,
    /// How many partitions have series of their own, and how many queues. Sums are always of all partitions.
    pub(crate) series_max: usize,
}

impl fmt::Debug for BrokerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerMetrics").finish_non_exhaustive()
    }
}

impl Collector for BrokerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        queues::encode(self, &mut encoder)?;
        partitions::encode(self, &mut encoder)?;
        self.measured.groups.encode(&mut encoder)
    }
}

/// Encodes a gauge with one series for each set of labels.
fn gauges(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    mut series: impl Iterator<Item = (impl EncodeLabelSet, impl EncodeGaugeValue)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    series.try_for_each(|(labels, value)| family.encode_family(&labels)?.encode_gauge(&value))
}

/// Encodes a counter with one series for each set of labels.
fn counters<V: EncodeCounterValue>(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    mut series: impl Iterator<Item = (impl EncodeLabelSet, V)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    series.try_for_each(|(labels, value)| {
        family.encode_family(&labels)?.encode_counter::<NoLabelSet, V, u64>(&value, None)
    })
}

/// Counts a failed call. At level debug, the log says whose call it was and why it failed.
pub(crate) fn count_error(session: &Session, metrics: &Metrics, error: &Error) {
    metrics.count_error(error.reason());
    // Recorded as a string, which the log escapes: errors quote what clients sent.
    tracing::debug!(client = %session, error = error.to_string(), "a call failed");
}
