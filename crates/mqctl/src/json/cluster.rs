//! The JSON of the commands that show and change a cluster.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use mq_client::v1::{self, BrokerState, Drain, Severity};
use serde::Serialize;

use crate::record_format::timestamp_ms;

/// `cluster info`.
#[derive(Debug, Serialize)]
pub struct Cluster {
    pub cluster_id: String,
    pub metadata_revision: i64,
    pub controller_leader_id: Option<i32>,
    pub level: i32,
    pub features: Vec<String>,
    pub brokers: Vec<Broker>,
}

/// A broker.
#[derive(Debug, Serialize)]
pub struct Broker {
    pub broker_id: i32,
    pub state: &'static str,
    pub grpc_endpoint: String,
    pub rack: String,
    pub version: String,
    /// "leaders" or "replicas"; null if the broker is not drained.
    pub drain: Option<&'static str>,
    pub replica_count: i32,
    pub leader_count: usize,
    pub controller_voter: bool,
    pub oldest_level: i32,
    pub newest_level: i32,
}

/// `cluster health` and `explain`.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Health {
    pub healthy: bool,
    pub findings: Vec<Finding>,
}

/// `cluster can-stop`. The lists have the first 100 quorums.
#[derive(Debug, Serialize)]
pub struct StopCheck {
    pub broker_id: i32,
    pub can_stop: bool,
    pub blocking: Vec<AffectedQuorum>,
    pub blocking_count: i32,
    pub without_redundancy: Vec<AffectedQuorum>,
    pub without_redundancy_count: i32,
}

/// A quorum that would not go on without a broker.
#[derive(Debug, Serialize)]
pub struct AffectedQuorum {
    pub subject: String,
    pub reason: String,
}

impl StopCheck {
    pub fn new(broker_id: i32, response: v1::CheckStopResponse) -> StopCheck {
        let affected = |v1::AffectedQuorum { subject, reason }| AffectedQuorum { subject, reason };
        StopCheck {
            broker_id,
            can_stop: response.can_stop,
            blocking: response.blocking.into_iter().map(affected).collect(),
            blocking_count: response.blocking_count,
            without_redundancy: response.without_redundancy.into_iter().map(affected).collect(),
            without_redundancy_count: response.without_redundancy_count,
        }
    }
}

/// A broker whose part of the output is missing.
#[derive(Debug, Serialize)]
pub struct Unanswered {
    pub broker_id: i32,
    pub reason: String,
}

impl From<v1::UnansweredBroker> for Unanswered {
    fn from(v1::UnansweredBroker { broker_id, reason }: v1::UnansweredBroker) -> Unanswered {
        Unanswered { broker_id, reason }
    }
}

impl std::fmt::Display for Unanswered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "no answer from broker {}: {}", self.broker_id, self.reason)
    }
}

/// `healthcheck`: whether the brokers are ready, or why one is not.
#[derive(Debug, Serialize)]
pub struct Healthcheck {
    pub ready: bool,
    /// Also true for a broker that answers, but is not ready.
    pub answers: bool,
    pub endpoint: Option<String>,
    pub error: Option<String>,
}

/// One problem of the cluster.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: &'static str,
    pub code: String,
    pub subject: String,
    pub message: String,
    pub since_ms: Option<i64>,
}

/// The move of a partition's replicas.
#[derive(Debug, Serialize)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    pub from_broker_ids: Vec<i32>,
    pub to_broker_ids: Vec<i32>,
    pub bytes_total: i64,
    pub bytes_done: i64,
}

/// `partition move`, and `cluster drain`, `undrain`, `remove` and `rebalance`.
#[derive(Debug, Serialize)]
pub struct Change<'a> {
    pub dry_run: bool,
    /// Whether the command has waited for the end of the change.
    pub complete: bool,
    /// As they were planned.
    pub moves: &'a [Move],
}

/// `partition transfer`.
#[derive(Debug, Serialize)]
pub struct Transfer {
    pub dry_run: bool,
    pub topic: String,
    pub partition: i32,
    pub leader_id: i32,
}

/// `partition recover`.
#[derive(Debug, Serialize)]
pub struct RecoveredPartition {
    pub dry_run: bool,
    pub topic: String,
    pub partition: i32,
    /// The broker of the replica that is left.
    pub broker_id: i32,
    /// Groups go back to this offset.
    pub high_watermark: i64,
    /// Acknowledged records from this offset on are lost.
    pub next_offset: i64,
    pub given_up: Vec<GivenUpReplica>,
}

/// A replica that `partition recover` gives up.
#[derive(Debug, Serialize)]
pub struct GivenUpReplica {
    pub broker_id: i32,
    pub reason: String,
}

/// `cluster raise-level`.
#[derive(Debug, Serialize)]
pub struct RaisedLevel {
    pub dry_run: bool,
    pub previous_level: i32,
    pub level: i32,
}

impl From<v1::PartitionMove> for Move {
    fn from(planned: v1::PartitionMove) -> Move {
        let v1::PartitionMove { topic_partition, from_broker_ids, to_broker_ids, bytes_total, bytes_done } =
            planned;
        let v1::TopicPartition { topic, partition, .. } = topic_partition.unwrap_or_default();
        Move { topic, partition, from_broker_ids, to_broker_ids, bytes_total, bytes_done }
    }
}

impl Cluster {
    /// A cluster with all its `partitions`, which tell how many each broker leads.
    pub fn new(cluster: v1::DescribeClusterResponse, partitions: &[v1::PartitionStatus]) -> Cluster {
        Cluster {
            cluster_id: cluster.cluster_id,
            metadata_revision: cluster.metadata_revision,
            controller_leader_id: Some(cluster.controller_leader_id).filter(|id| *id > 0),
            level: cluster.level,
            features: cluster.features,
            brokers: cluster.brokers.into_iter().map(|broker| Broker::new(broker, partitions)).collect(),
        }
    }
}

impl Broker {
    fn new(broker: v1::Broker, partitions: &[v1::PartitionStatus]) -> Broker {
        let partitions = partitions.iter().filter_map(|status| status.partition.as_ref());
        Broker {
            broker_id: broker.broker_id,
            state: match broker.state() {
                BrokerState::Up => "up",
                BrokerState::Down => "down",
                _ => "unknown",
            },
            drain: match broker.drain() {
                Drain::Unspecified => None,
                Drain::Leaders => Some("leaders"),
                Drain::Replicas => Some("replicas"),
            },
            grpc_endpoint: broker.grpc_endpoint,
            rack: broker.rack,
            version: broker.version,
            replica_count: broker.replica_count,
            leader_count: partitions.filter(|partition| partition.leader_id == broker.broker_id).count(),
            controller_voter: broker.controller_voter,
            oldest_level: broker.oldest_level,
            newest_level: broker.newest_level,
        }
    }
}

impl From<v1::CheckHealthResponse> for Health {
    fn from(health: v1::CheckHealthResponse) -> Health {
        Health { healthy: health.healthy, findings: health.findings.into_iter().map(Finding::from).collect() }
    }
}

impl From<v1::HealthFinding> for Finding {
    fn from(finding: v1::HealthFinding) -> Finding {
        Finding {
            severity: match finding.severity() {
                Severity::Unspecified => "unknown",
                Severity::Info => "info",
                Severity::Warning => "warning",
                Severity::Error => "error",
            },
            code: finding.code,
            subject: finding.subject,
            message: finding.message,
            since_ms: finding.since.map(|since| timestamp_ms(Some(&since))),
        }
    }
}
