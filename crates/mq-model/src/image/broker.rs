//! What the image knows of a broker.

use mq_types::{DirectoryId, Levels};

/// What a broker has registered with the controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerInfo {
    /// The id of the broker's data directory.
    pub directory: DirectoryId,
    /// The address for gRPC clients, as host:port.
    pub grpc_endpoint: String,
    /// The addresses for Kafka clients, as host:port; one for each listener.
    pub kafka_endpoints: Vec<String>,
    /// The same for RocketMQ's classic clients.
    pub remoting_endpoints: Vec<String>,
    /// The address for other brokers, as host:port.
    pub peer_endpoint: String,
    /// The rack that the broker stands in; empty: unknown.
    pub rack: String,
    /// The version of mq that the broker runs.
    pub version: String,
    /// The levels that the broker's version supports.
    pub levels: Levels,
    /// Whether the broker's disk has no room for records. The engine sets this when it registers the broker.
    pub disk_full: bool,
}

/// What a drained broker gives away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    /// All leadership. The replicas stay.
    Leaders,
    /// All leadership, and all replicas of partitions.
    Replicas,
}
