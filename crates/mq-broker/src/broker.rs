//! A running broker: the handle of the program that runs it, the state that all handles share, and the arguments and
//! results of clients' calls.
//!
//! Clients call the broker through a [`BrokerSession`](crate::BrokerSession).

pub(crate) use mq_node::{
    Bounds, Fetched, FoundOffset, NO_LEADER, OffsetSpec, RETRY_SOON_MS, ResolvedPartition, TopicPartition,
    WhenFull, acquire,
};

use crate::api;
use crate::coordinators::Coordinators;
use crate::health::{self, Finding};
use crate::shutdown::EndOnDrop;
use futures::future::BoxFuture;
use mq_engine::{controller, groups};
use mq_node::{Metrics, Node, PeerStatus, Services};
use mq_peer::wire::{call, response};
use mq_types::Offset;
use mq_types::batch::Batch;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Those of a broker's [`Options`](crate::Options) that clients may be told.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The segment size of topics that have no `segment.bytes` of their own, in bytes.
    pub segment_bytes_default: u64,
    /// See [`crate::Options::retention_interval_ms`].
    pub retention_interval_ms: u64,
    /// See [`crate::Options::controller`].
    pub controller: controller::Options,
    /// See [`crate::Options::groups`].
    pub groups: groups::Options,
}

/// A batch to append, as a front end hands it over: the topic is named, and the batch is not validated yet.
#[derive(Debug)]
pub struct Produce {
    /// The partition to append to.
    pub to: TopicPartition,
    /// The batch as the client sent it.
    pub batch: Batch,
    /// When to acknowledge the batch.
    pub acks: api::Acks,
    /// Append only if this is the partition's next offset.
    pub expected_next_offset: Option<Offset>,
    /// The time limit for the whole call; more than a day counts as a day. If there is no room for the batch by then,
    /// the call fails with OVERLOADED. If there is room but no acknowledgement, it fails with OUTCOME_UNKNOWN.
    pub timeout: Duration,
}

/// A running broker, for the program that runs it. Clients' calls need a session: [`Broker::with_session`].
///
/// Clones are handles of the same broker. When the last handle is dropped without [`Broker::stop`], the broker ends at
/// once, as after a crash: nothing that was acknowledged is lost.
#[derive(Clone)]
pub struct Broker {
    pub(crate) inner: Arc<Inner>,
    pub(crate) end: Arc<EndOnDrop>,
}

/// The state that all handles of a broker share.
pub(crate) struct Inner {
    pub(crate) node: Arc<Node>,
    pub(crate) measured: crate::metrics::Measured,
    pub(crate) settings: crate::Settings,
    pub(crate) kafka_endpoints: Vec<String>,
    /// The producer ids that this broker has yet to give out.
    pub(crate) producer_ids: tokio::sync::Mutex<crate::producer_ids::Block>,
    /// One permit for each survey of the cluster that may run at the same time.
    pub(crate) surveys: Semaphore,
    pub(crate) coordinators: Coordinators,
    pub(crate) connections: crate::Connections,
    pub(crate) open_connections: crate::open_connections::OpenConnections,
    pub(crate) watched_limits: crate::shared_limits::WatchedLimits,
    pub(crate) exchanges: crate::amqp::AttachedExchanges,
    pub(crate) queues: crate::queueing::Queues,
}

impl Broker {
    /// The broker's metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    /// The broker's authority, which logs clients in.
    pub fn authority(&self) -> &mq_auth::Authority {
        &self.inner.security.authority
    }

    /// The certificates for the broker's ports; `None`: it does not speak TLS.
    pub fn tls(&self) -> Option<&Arc<mq_tls::Tls>> {
        self.inner.security.tls.as_ref()
    }

    /// Whether this broker is ready: from when its replicas have caught up after the start until it stops. It
    /// answers calls from the end of [`Broker::start`] on.
    ///
    /// Everything that reports readiness follows this rule. Problems do not count, or one broken partition would keep
    /// clients from all others; [`Broker::health`] lists them.
    pub fn is_ready(&self) -> bool {
        self.inner.is_ready()
    }

    /// Completes when this broker's replicas have caught up after the start.
    pub fn caught_up(&self) -> impl Future<Output = ()> + Send + use<> {
        self.inner.caught_up.clone().cancelled_owned()
    }

    /// Whether this broker refuses new calls, because it stops.
    pub fn is_stopping(&self) -> bool {
        self.inner.stopping.is_cancelled()
    }

    /// Completes, with the reason, when another broker says that this one must not take part in the cluster. This one
    /// has no connections to others from then on, and should be stopped.
    pub async fn expelled(&self) -> String {
        self.inner.peers.expelled().await
    }

    /// The state of the connections to the other brokers, by ascending id.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.inner.peers.statuses()
    }

    /// Completes when this broker is no longer ready.
    pub fn stopping(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.inner.stopping.clone().cancelled_owned())
    }

    /// The problems of this broker, and what to do about each.
    pub fn health(&self) -> Vec<Finding> {
        health::check(&self.inner)
    }

    /// How many partitions the cluster has, including those of topics in the trash.
    pub fn partition_count(&self) -> usize {
        self.inner.images.current().partition_count()
    }
}

impl std::ops::Deref for Inner {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl Services for Inner {
    fn findings(&self) -> Vec<Finding> {
        health::own_findings(self)
    }

    fn deliver_reply(&self, call: call::DirectReply) -> bool {
        self.exchanges.connections().is_some_and(|it| it.deliver_reply(call))
    }

    fn connections(&self, call: &call::Connections) -> response::Connections {
        self.open_connections.select(call, None)
    }
}
