//! A running broker: the handle of the program that runs it, and the parts that all handles share.
//!
//! Clients call the broker through a [`BrokerSession`](crate::BrokerSession).

use crate::clients::open_connections::{ListedConnection, OpenConnections};
use crate::clients::shared_limits::{Connections, WatchedLimits};
use crate::coordination::coordinators::Coordinators;
use crate::coordination::producer_ids::ProducerIds;
use crate::coordination::transactions::Transactions;
use crate::diagnosis::health::{self};
use crate::diagnosis::survey::Surveyor;
use crate::figures::history::History;
use crate::figures::metrics::Measured;
use crate::figures::totals;
use crate::keyed::drained::Drained;
use crate::keyed::lanes::SharedCalls;
use crate::queueing::{Dispatchers, Queues};
use crate::responses::SlowClients;
use crate::shutdown::EndOnDrop;
use futures::future::BoxFuture;
use mq_auth::Session;
use mq_model::shares::Warning;
use mq_node::health::Finding;
use mq_node::memory::MemoryPool;
use mq_node::{Metrics, Node, PeerStatus, Services};
use mq_peer::wire::{call, response};
use mq_peer::{Condition, Fault};
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The [`Options`](crate::Options) that clients may be told.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The defaults of topic configs that follow from this broker's options.
    pub topic_defaults: mq_model::config::BrokerDefaults,
    /// See [`crate::Options::retention_interval_ms`].
    pub retention_interval_ms: u64,
    /// See [`crate::Options::controller`].
    pub controller: mq_controller::Options,
    /// See [`crate::Options::groups`].
    pub groups: mq_groups::Options,
}

/// A running broker, for the program that runs it. Clients' calls need a session: [`Broker::with_session`].
///
/// Clones are handles of the same broker. When the last handle is dropped without [`Broker::stop`], the broker ends at
/// once, as after a crash: nothing that was acknowledged is lost.
#[derive(Clone)]
pub struct Broker {
    pub(crate) parts: Arc<Parts>,
    pub(crate) end: Arc<EndOnDrop>,
}

/// What a broker consists of. Each part holds the node and the other parts that it calls, never the whole.
pub(crate) struct Parts {
    pub(crate) node: Arc<Node>,
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) drained: Drained,
    pub(crate) shared_calls: Arc<mq_node::lanes::Lanes<SharedCalls>>,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) dispatchers: Arc<Dispatchers>,
    pub(crate) surveyor: Arc<Surveyor>,
    pub(crate) measured: Measured,
    pub(crate) history: Arc<History>,
    pub(crate) settings: Settings,
    pub(crate) kafka_endpoints: Vec<String>,
    pub(crate) remoting_endpoints: Vec<String>,
    pub(crate) connections: Connections,
    pub(crate) open_connections: OpenConnections,
    pub(crate) watched_limits: WatchedLimits,
    pub(crate) slow_clients: Arc<SlowClients>,
    pub(crate) refused_clients: crate::clients::refused_clients::RefusedClients,
    pub(crate) recent_cuts: crate::diagnosis::recent_cuts::RecentCuts,
    pub(crate) resume_points: crate::search::ResumePoints,
    pub(crate) schedule_refusals: Arc<crate::schedules::Refusals>,
    pub(crate) startup_finding: std::sync::OnceLock<Finding>,
}

impl Broker {
    /// For the ports that turn clients away from a standby when they connect.
    ///
    /// # Errors
    /// This cluster is a standby.
    pub fn check_not_standby(&self) -> Result<(), crate::api::Error> {
        self.parts.node.images.current().catalog.check_not_standby()
    }

    /// Why clients should write to another cluster; `None`: this broker belongs to the writable primary.
    pub fn why_not_writable(&self) -> Option<&'static str> {
        self.parts.node.images.current().catalog.why_not_writable()
    }

    /// The broker's metrics.
    pub fn metrics(&self) -> &Metrics {
        &self.parts.node.metrics
    }

    /// The broker's memory pool.
    pub fn memory(&self) -> &MemoryPool {
        &self.parts.node.memory
    }

    /// The broker's authority, which logs clients in.
    pub fn authority(&self) -> &mq_auth::Authority {
        &self.parts.node.security.authority
    }

    /// The certificates for the broker's ports; `None`: it does not speak TLS.
    pub fn tls(&self) -> Option<&Arc<mq_tls::Tls>> {
        self.parts.node.security.tls.as_ref()
    }

    /// Whether this broker is ready: from when its replicas have caught up after the start until it stops, unless it
    /// [has withdrawn](Broker::withdrawal) or [cannot authenticate clients](Broker::authentication_fault). It answers
    /// calls from the end of [`Broker::start`] on.
    ///
    /// Everything that reports readiness follows this rule. Other problems do not count, or one broken partition would
    /// keep clients from all others; [`Broker::health`] lists them.
    pub fn is_ready(&self) -> bool {
        self.parts.node.is_ready()
    }

    /// Why clients with valid credentials cannot authenticate. The answer depends on the clock, so callers must poll.
    pub fn authentication_fault(&self) -> Option<&'static str> {
        self.parts.node.security.authentication_fault()
    }

    /// The fault for which this broker sends its clients to the others.
    pub fn withdrawal(&self) -> Option<Fault> {
        self.parts.node.condition().withdrawal()
    }

    /// Whether this broker seems to lose only large packets: it is cut off, although a peer accepts its TCP connections.
    pub fn loses_large_packets(&self) -> bool {
        let node = &self.parts.node;
        node.condition().fault == Some(Fault::CutOff) && node.peers.was_just_accepted()
    }

    /// A channel that changes when [`Broker::withdrawal`] may have.
    pub fn watch_condition(&self) -> watch::Receiver<Condition> {
        self.parts.node.watch_condition()
    }

    /// Completes when this broker's replicas have caught up after the start.
    pub fn caught_up(&self) -> impl Future<Output = ()> + Send + use<> {
        self.parts.node.caught_up.clone().cancelled_owned()
    }

    /// Whether this broker refuses new calls, because it stops.
    pub fn is_stopping(&self) -> bool {
        self.parts.node.stopping.is_cancelled()
    }

    /// Completes, with the reason, when another broker says that this one must not take part in the cluster. This one
    /// has no connections to others from then on, and should be stopped.
    pub async fn expelled(&self) -> String {
        self.parts.node.peers.expelled().await
    }

    /// The state of the connections to the other brokers, by ascending id.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.parts.node.peers.statuses()
    }

    /// Completes when this broker begins to stop.
    pub fn stopping(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.parts.node.stopping.clone().cancelled_owned())
    }

    /// The problems of this broker, and what to do about each.
    pub fn health(&self) -> Vec<Finding> {
        health::check(&self.parts)
    }

    /// How many partitions the cluster has, including those of topics in the trash.
    pub fn partition_count(&self) -> usize {
        self.parts.node.images.current().partition_count()
    }

    /// Lists a new connection. An operator who closes it cancels `close`.
    pub fn list_connection(&self, session: Session, close: CancellationToken) -> ListedConnection {
        self.parts.open_connections.add(self.parts.node.meta.broker_id, session, close)
    }

    /// The count of the clients' connections, which the ports keep.
    pub fn connections(&self) -> &Connections {
        &self.parts.connections
    }

    /// Closes the connections of all ports that hold the memory for responses without reading them.
    pub fn slow_clients(&self) -> &Arc<SlowClients> {
        &self.parts.slow_clients
    }

    /// Notes that a client has run into a limit of this `kind`, which health reports if it goes on. `why` names the limit and
    /// its key. The errors that a session counts are noted already.
    pub fn note_refusal(&self, session: &Session, kind: &'static str, why: &str) {
        self.parts.refused_clients.note(session, kind, why, std::time::Instant::now());
    }

    /// Makes health report a problem of this broker's start for as long as the broker runs.
    pub fn report_startup_problem(&self, code: mq_types::FindingCode, message: String) {
        let subject = mq_node::health::broker_subject(self.parts.node.meta.broker_id);
        _ = self.parts.startup_finding.set(Finding::new(crate::Severity::Warning, code, subject, message));
    }

    /// Adds a limit of a front end to the health check. `warning` gets the subject, and returns one while the limit is near.
    pub fn watch_limit(&self, warning: impl Fn(&str) -> Option<Warning> + Send + 'static) {
        self.parts.watched_limits.lock().push(Box::new(warning));
    }
}

impl Services for Parts {
    fn findings(&self) -> Vec<Finding> {
        health::own_findings(self)
    }

    fn deliver_reply(&self, call: call::DirectReply) -> bool {
        self.queues.exchanges.get().is_some_and(|it| it.deliver_reply(call))
    }

    fn connections(&self, call: &call::Connections) -> response::Connections {
        self.open_connections.select(call, None)
    }

    fn totals(&self, call: call::Totals) -> response::Totals {
        let rate = |metric, topic| self.history.latest_rate(metric, topic);
        let mut reply = response::Totals::default();
        if call.of_resources {
            reply.resources = Some(self.node.local.resources());
        } else if call.of_queues {
            reply.queues = self.history.queue_totals(&call);
        } else {
            reply.topics = totals::of_topics(&self.node, rate);
        }
        reply
    }

    fn history(&self, call: &call::History) -> response::History {
        self.history.read(call)
    }
}
