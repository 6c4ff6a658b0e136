//! The metrics of queues, partitions, groups, connections and health. Those of the disk, the shards and the peers are the node's.

mod groups;
mod health;
mod partitions;
pub(crate) mod queues;
mod ranking;

use crate::api::Error;
use crate::clients::open_connections::OpenConnections;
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
    pub(crate) health: health::HealthMetrics,
    /// AMQP's messages that no queue has got, and that were not returned.
    pub(crate) unroutable: Counter,
}

/// Reads the metrics when they are scraped.
pub(crate) struct BrokerMetrics {
    pub(crate) views: Arc<Views>,
    pub(crate) images: Arc<Images>,
    pub(crate) measured: Measured,
    pub(crate) connections: OpenConnections,
    pub(crate) version: String,
    /// How many partitions have series of their own. Sums are always of all partitions.
    pub(crate) partitions_max: usize,
    /// How many queues have series of their own.
    pub(crate) queues_max: usize,
}

impl fmt::Debug for BrokerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerMetrics").finish_non_exhaustive()
    }
}

impl Collector for BrokerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let build = std::iter::once(([("version", self.version.as_str())], 1_u64));
        gauges(&mut encoder, "build_info", "Always 1; the label has the broker's version.", build)?;

        let image = self.images.current();
        let cluster = std::iter::once(([("cluster_id", image.cluster_id.as_str())], 1_u64));
        gauges(
            &mut encoder,
            "cluster_info",
            "Always 1; the label has the id of the broker's cluster.",
            cluster,
        )?;

        let connections =
            self.connections.counts().map(|(protocol, count)| ([("protocol", protocol)], count));
        let help = "Open client connections. Those of HTTP and of the local socket count as grpc.";
        gauges(&mut encoder, "connections", help, connections.into_iter())?;

        self.measured.health.encode(&mut encoder)?;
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

/// The partitions or queues that have no series of their own.
struct Omitted {
    over_limit_count: usize,
    /// The name of an exclusive AMQP queue is private.
    exclusive_count: usize,
}

impl Omitted {
    fn encode(&self, encoder: &mut DescriptorEncoder, name: &str, help: &str) -> fmt::Result {
        let counts = [("limit", self.over_limit_count), ("exclusive", self.exclusive_count)];
        let series = counts.into_iter().map(|(reason, count)| ([("reason", reason)], count as u64));
        gauges(encoder, name, help, series)
    }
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
