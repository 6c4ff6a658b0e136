//! The JSON of the commands that show and change a cluster.

use mq_client::v1::{self, BrokerState, Drain, Severity};
use serde::Serialize;

use super::{converted, time_ms};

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

from_message! { broker: v1::Broker =>
    /// A broker.
    pub struct Broker {
        pub broker_id: i32,
        pub state: &'static str = match broker.state() {
            BrokerState::Up => "up",
            BrokerState::Down => "down",
            _ => "unknown",
        },
        pub grpc_endpoint: String,
        pub rack: String,
        pub version: String,
        /// "leaders" or "replicas"; null if the broker is not drained.
        pub drain: Option<&'static str> = match broker.drain() {
            Drain::Unspecified => None,
            Drain::Leaders => Some("leaders"),
            Drain::Replicas => Some("replicas"),
        },
        pub replica_count: i32,
        /// Set by [`Cluster::new`].
        pub leader_count: usize = 0,
        pub controller_voter: bool,
        pub oldest_level: i32,
        pub newest_level: i32,
    }
}

from_message! { health: v1::CheckHealthResponse =>
    /// `cluster health` and `explain`.
    #[derive(PartialEq, Eq)]
    pub struct Health {
        pub healthy: bool,
        pub findings: Vec<Finding> = converted(health.findings),
    }
}

/// `cluster can-stop`. The lists have the first 100 quorums.
#[derive(Debug, Serialize)]
pub struct StopCheck {
    pub broker_id: i32,
    pub can_stop: bool,
    pub blocking: Vec<AffectedQuorum>,
    pub blocking_count: i32,
    pub leaderless_count: i32,
    pub without_redundancy: Vec<AffectedQuorum>,
    pub without_redundancy_count: i32,
}

from_message! { quorum: v1::AffectedQuorum =>
    /// A quorum that would not go on without a broker.
    pub struct AffectedQuorum {
        pub subject: String,
        pub reason: String,
    }
}

impl StopCheck {
    pub fn new(broker_id: i32, response: v1::CheckStopResponse) -> StopCheck {
        StopCheck {
            broker_id,
            can_stop: response.can_stop,
            blocking: converted(response.blocking),
            blocking_count: response.blocking_count,
            leaderless_count: response.leaderless_count,
            without_redundancy: converted(response.without_redundancy),
            without_redundancy_count: response.without_redundancy_count,
        }
    }
}

from_message! { broker: v1::UnansweredBroker =>
    /// A broker whose part of the output is missing.
    pub struct Unanswered {
        pub broker_id: i32,
        pub reason: String,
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

from_message! { finding: v1::HealthFinding =>
    /// One problem of the cluster.
    #[derive(PartialEq, Eq)]
    pub struct Finding {
        pub severity: &'static str = match finding.severity() {
            Severity::Unspecified => "unknown",
            Severity::Info => "info",
            Severity::Warning => "warning",
            Severity::Error => "error",
        },
        pub code: String,
        pub subject: String,
        pub message: String,
        pub since_ms: Option<i64> = time_ms(finding.since),
    }
}

from_message! { planned: v1::PartitionMove =>
    /// The move of a partition's replicas.
    pub struct Move {
        pub topic: String = planned.topic_partition.clone().unwrap_or_default().topic,
        pub partition: i32 = planned.topic_partition.unwrap_or_default().partition,
        pub from_broker_ids: Vec<i32>,
        pub to_broker_ids: Vec<i32>,
        pub bytes_total: i64,
        pub bytes_done: i64,
    }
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

from_message! { replica: v1::GivenUpReplica =>
    /// A replica that `partition recover` gives up.
    pub struct GivenUpReplica {
        pub broker_id: i32,
        pub reason: String,
    }
}

/// `cluster raise-level`.
#[derive(Debug, Serialize)]
pub struct RaisedLevel {
    pub dry_run: bool,
    pub previous_level: i32,
    pub level: i32,
}

impl Cluster {
    /// A cluster with all its `partitions`, which tell how many each broker leads.
    pub fn new(cluster: v1::DescribeClusterResponse, partitions: &[v1::PartitionStatus]) -> Cluster {
        let with_leader_count = |broker: v1::Broker| {
            let partitions = partitions.iter().filter_map(|status| status.partition.as_ref());
            let leader_count = partitions.filter(|partition| partition.leader_id == broker.broker_id).count();
            Broker { leader_count, ..broker.into() }
        };
        Cluster {
            cluster_id: cluster.cluster_id,
            metadata_revision: cluster.metadata_revision,
            controller_leader_id: Some(cluster.controller_leader_id).filter(|id| *id > 0),
            level: cluster.level,
            features: cluster.features,
            brokers: cluster.brokers.into_iter().map(with_leader_count).collect(),
        }
    }
}
