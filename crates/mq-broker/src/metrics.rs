//! The metrics of queues, partitions and groups. Those of the disk, the shards and the peers are the node's.

mod groups;
mod partitions;
mod queues;

pub(crate) use groups::LagMeter;

use crate::api::Error;
use mq_auth::Session;
use mq_node::routing::Images;
use mq_node::{Metrics, Views};
use prometheus_client::collector::Collector;
use prometheus_client::metrics::counter::Counter;
use std::sync::Arc;

/// The values that cannot be read from the views.
#[derive(Default)]
pub(crate) struct Measured {
    pub(crate) groups: groups::GroupMetrics,
    /// AMQP's messages that no queue has got, and that were not returned.
    pub(crate) unroutable: Counter,
}

impl Measured {
    /// The collectors, in the order of the output.
    pub(crate) fn collectors(
        &self,
        views: &Arc<Views>,
        images: &Arc<Images>,
        partitions_max: usize,
    ) -> Vec<Box<dyn Collector>> {
        let (views, images, unroutable) = (Arc::clone(views), Arc::clone(images), self.unroutable.clone());
        let queues = queues::QueueMetrics {
            views: Arc::clone(&views),
            images: Arc::clone(&images),
            queues_max: partitions_max,
            unroutable,
        };
        let partitions = partitions::Partitions { views, images, partitions_max };
        vec![Box::new(queues), Box::new(partitions), Box::new(self.groups.clone())]
    }
}

/// Counts a failed call. At level debug, the log says whose call it was and why it failed.
pub(crate) fn count_error(session: &Session, metrics: &Metrics, error: &Error) {
    metrics.count_error(error.reason());
    // Recorded as a string, which the log escapes: errors quote what clients sent.
    tracing::debug!(client = %session, error = error.to_string(), "a call failed");
}
