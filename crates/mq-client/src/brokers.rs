//! The brokers that a client knows: the endpoints that it was given, and those that the cluster advertises.
//!
//! Each endpoint has a task that probes it with DescribeCluster, which shows whether a broker answers there, and which
//! one. An advertised endpoint is used only after a broker of the client's cluster has answered on it. So no request
//! waits for a name that only the brokers' own network can resolve, or goes to another cluster that has the same
//! address on this machine. Until then, requests go to another broker, which forwards them.

use std::{
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use mq_proto::v1::{DescribeClusterRequest, DescribeClusterResponse};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{connection::Connection, error::ClientError, options::Options};

/// A broker that keeps a request waiting for this long is probed, and again after each such time.
pub(crate) const PROBE_DELAY: Duration = Duration::from_millis(250);
/// The shortest pause between two probes of one endpoint.
const PROBE_PAUSE_MIN: Duration = Duration::from_millis(100);
/// How long a new client waits for its first endpoint before it takes a later one that has answered.
const HEAD_START: Duration = Duration::from_millis(250);
/// The most advertised endpoints that a client connects to. Requests for further brokers are forwarded.
const ADVERTISED_MAX_COUNT: usize = 256;

/// The brokers of a client. Dropping this ends the probes.
#[derive(Debug)]
pub(crate) struct Brokers {
    pub(crate) options: Options,
    table: watch::Sender<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// The best first. Entries of equal rank keep their order, so calls stay with one broker while it answers, and see
    /// the changes that earlier calls have made.
    entries: Vec<Entry>,
    /// The cluster of the first entry.
    cluster_id: Option<String>,
    head_start_is_over: bool,
}

#[derive(Debug)]
struct Entry {
    connection: Connection,
    is_given: bool,
    health: Health,
    /// The last response to a probe.
    described: Option<DescribeClusterResponse>,
    probe_now: Arc<Notify>,
    _probing: JoinSet<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    /// The first probe is on its way.
    Unknown,
    Up,
    /// Connections are refused or break. Open calls end by themselves, and a broker that stops still answers them.
    Down,
    /// A probe has had no response for `silence_timeout`. Open calls would wait until their deadline.
    Silent,
}

/// How good an endpoint is for the next request, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Up,
    /// A given endpoint on which another cluster answers, for example because the cluster was founded anew.
    UpInAnotherCluster,
    NotUp,
    /// An advertised endpoint on which no broker of this cluster has answered.
    Unusable,
}

impl Entry {
    fn broker_id(&self) -> Option<i32> {
        self.described.as_ref().map(|described| described.broker_id)
    }

    /// Whether the broker has said that it is catching up, stopping, or sends its clients away.
    fn is_unready(&self) -> bool {
        self.health == Health::Up && self.described.as_ref().is_some_and(|described| !described.ready)
    }

    /// Whether this entry has that endpoint or that broker. A broker is often given under one name and advertised under
    /// another, and is of no more use under the second when it has failed under the first.
    fn leads_to(&self, connection: &Connection, broker_id: Option<i32>) -> bool {
        self.connection == *connection || (broker_id.is_some() && self.broker_id() == broker_id)
    }

    fn rank(&self, cluster_id: Option<&str>) -> Rank {
        let is_ours = self.described.as_ref().zip(cluster_id).map(|(its, ours)| its.cluster_id == ours);
        match self.health {
            _ if !self.is_given && is_ours != Some(true) => Rank::Unusable,
            Health::Up if is_ours == Some(false) => Rank::UpInAnotherCluster,
            Health::Up => Rank::Up,
            Health::Unknown | Health::Down | Health::Silent => Rank::NotUp,
        }
    }
}

impl Table {
    fn ranked(&self, worst: Rank) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.rank(self.cluster_id.as_deref()) <= worst)
    }

    fn is_probed(&self) -> bool {
        self.entries.iter().all(|entry| entry.health != Health::Unknown)
    }

    fn position(&self, connection: &Connection) -> Option<usize> {
        self.entries.iter().position(|entry| entry.connection == *connection)
    }

    fn broker_id(&self, connection: &Connection) -> Option<i32> {
        self.entries[self.position(connection)?].broker_id()
    }

    fn has_other_than(&self, connection: &Connection) -> bool {
        let broker_id = self.broker_id(connection);
        self.ranked(Rank::Up).any(|entry| !entry.leads_to(connection, broker_id))
    }
}

impl Brokers {
    /// Begins to probe the given endpoints, and waits until one answers or none does.
    pub(crate) async fn start(given: &[Connection], options: Options) -> Arc<Brokers> {
        let brokers = Arc::new(Brokers { options, table: watch::Sender::default() });
        brokers.change(|table| given.iter().for_each(|given| brokers.add(table, given.clone(), true)));
        let has_ready =
            |table: &Table| table.entries[0].health == Health::Up && !table.entries[0].is_unready();
        let mut table = brokers.table.subscribe();
        let _ = timeout(HEAD_START, table.wait_for(|table| has_ready(table) || table.is_probed())).await;
        brokers.change(|table| table.head_start_is_over = true);
        brokers.settled().await;
        brokers
    }

    /// Waits until a broker is up, or every endpoint was probed once.
    pub(crate) async fn settled(&self) {
        let is_settled = |table: &Table| table.entries[0].health == Health::Up || table.is_probed();
        let _ = self.table.subscribe().wait_for(is_settled).await;
    }

    /// Waits until another broker than this one is up, or every endpoint was probed once. [`Brokers::settled`] would not
    /// do: a broker that is about to end can still answer a probe.
    pub(crate) async fn others_probed(&self, connection: &Connection) {
        let is_known = |table: &Table| table.has_other_than(connection) || table.is_probed();
        let _ = self.table.subscribe().wait_for(is_known).await;
    }

    /// The cluster that the best broker belongs to; `None` until one has answered.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.table.borrow().cluster_id.clone()
    }

    /// The broker for requests that any broker can take.
    pub(crate) fn best(&self) -> Connection {
        self.table.borrow().entries[0].connection.clone()
    }

    /// The endpoints that may be tried, the best first.
    pub(crate) fn usable(&self) -> Vec<Connection> {
        self.table.borrow().ranked(Rank::NotUp).map(|entry| entry.connection.clone()).collect()
    }

    /// The endpoints on which a broker of the cluster answers.
    pub(crate) fn up(&self) -> Vec<Connection> {
        self.table.borrow().ranked(Rank::Up).map(|entry| entry.connection.clone()).collect()
    }

    /// The broker with this id if it answers, or else one that can forward to it.
    pub(crate) fn route_to(&self, broker_id: i32) -> Connection {
        let table = self.table.borrow();
        let is_it = |entry: &&Entry| entry.broker_id() == Some(broker_id);
        // A given endpoint may be a load balancer, whose next connection leads to another broker.
        let direct = table.ranked(Rank::Up).filter(is_it).min_by_key(|entry| entry.is_given);
        direct.unwrap_or(&table.entries[0]).connection.clone()
    }

    /// Whether another broker than this one answers.
    pub(crate) fn has_other_than(&self, connection: &Connection) -> bool {
        self.table.borrow().has_other_than(connection)
    }

    /// Whether to give up on a broker: it is silent while another one answers. If none does, waiting is the best hope.
    pub(crate) fn is_silent(&self, connection: &Connection) -> bool {
        let table = self.table.borrow();
        table.position(connection).is_some_and(|index| table.entries[index].health == Health::Silent)
            && table.has_other_than(connection)
    }

    /// Probes a broker that keeps somebody waiting, unless there is no other one to turn to.
    pub(crate) fn suspect(&self, connection: &Connection) {
        let table = self.table.borrow();
        if table.has_other_than(connection) {
            let broker_id = table.broker_id(connection);
            let suspects = table.entries.iter().filter(|entry| entry.leads_to(connection, broker_id));
            suspects.for_each(|entry| entry.probe_now.notify_one());
        }
    }

    /// Awaits a broker's response, unless the broker falls silent.
    pub(crate) async fn unless_silent<T>(
        &self,
        connection: &Connection,
        response: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let mut response = pin!(response);
        let mut waited = Duration::ZERO;
        loop {
            if let Ok(response) = timeout(PROBE_DELAY, &mut response).await {
                return response;
            }
            waited += PROBE_DELAY;
            if self.is_silent(connection) {
                return Err(ClientError::TimedOut { endpoint: connection.endpoint().to_owned(), waited });
            }
            self.suspect(connection);
        }
    }

    /// A call or a stream has failed. If another broker could do better, this one is avoided until it answers a probe.
    pub(crate) fn note_failure(self: &Arc<Self>, connection: &Connection, error: &ClientError) {
        // A broker that knows no leader may be stopping, or cut off from the others.
        if error.is_unknown_call() || (error.failure().is_some() && !error.is_about_leader()) {
            return;
        }
        self.change(|table| {
            let broker_id = table.broker_id(connection);
            for entry in &mut table.entries {
                if entry.leads_to(connection, broker_id) && entry.health == Health::Up {
                    entry.health = Health::Down;
                }
            }
            table.entries.sort_by_key(|entry| entry.connection == *connection);
            table.ranked(Rank::NotUp).for_each(|entry| entry.probe_now.notify_one());
        });
    }

    /// Changes the table, sorts it, and lets it follow what the best broker says of the cluster.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut Table)) {
        self.table.send_modify(|table| {
            change(table);
            let first = &table.entries[0];
            if first.health == Health::Unknown && first.is_given && !table.head_start_is_over {
                return;
            }
            table.entries.sort_by_key(|entry| (entry.rank(table.cluster_id.as_deref()), entry.is_unready()));
            // The client of a socket has its rights only there.
            if let Entry { health: Health::Up, described: Some(described), connection, .. } =
                &table.entries[0]
                && !connection.is_socket()
            {
                table.cluster_id = Some(described.cluster_id.clone());
                let advertised = described.brokers.iter().map(|broker| broker.grpc_endpoint.clone());
                let advertised: Vec<_> = advertised.take(ADVERTISED_MAX_COUNT).collect();
                self.set_advertised(table, &advertised);
            }
        });
    }

    fn set_advertised(self: &Arc<Self>, table: &mut Table, advertised: &[String]) {
        let is_advertised = |entry: &Entry| advertised.iter().any(|name| name == entry.connection.endpoint());
        table.entries.retain(|entry| entry.is_given || is_advertised(entry));
        for name in advertised {
            if table.entries.iter().all(|entry| entry.connection.endpoint() != name)
                && let Ok(connection) = Connection::new(name, &self.options)
                && !connection.is_socket()
            {
                self.add(table, connection, false);
            }
        }
    }

    fn add(self: &Arc<Self>, table: &mut Table, connection: Connection, is_given: bool) {
        if table.position(&connection).is_some() {
            return;
        }
        let probe_now = Arc::new(Notify::new());
        let mut probing = JoinSet::new();
        probing.spawn(probe(
            Arc::downgrade(self),
            connection.clone(),
            self.options.clone(),
            Arc::clone(&probe_now),
        ));
        let health = Health::Unknown;
        table.entries.push(Entry {
            connection,
            is_given,
            health,
            described: None,
            probe_now,
            _probing: probing,
        });
    }
}

/// Probes an endpoint every `metadata_refresh_interval`, sooner after a failure, and on request.
async fn probe(brokers: Weak<Brokers>, connection: Connection, options: Options, probe_now: Arc<Notify>) {
    let report = |health, described: Option<DescribeClusterResponse>| {
        let Some(brokers) = brokers.upgrade() else { return };
        brokers.change(|table| {
            let Some(index) = table.position(&connection) else { return };
            let entry = &mut table.entries[index];
            entry.health = health;
            entry.described = described.or(entry.described.take());
        });
    };
    let mut failures = 0;
    loop {
        let mut cluster = connection.cluster();
        let mut response = pin!(cluster.describe_cluster(DescribeClusterRequest::default()));
        let response = match timeout(options.silence_timeout, &mut response).await {
            Ok(response) => response,
            Err(_) => {
                report(Health::Silent, None);
                response.await // until the broker wakes up, or the connection's own timeouts end it
            }
        };
        let response = response.map(tonic::Response::into_inner).map_err(|status| connection.error(&status));
        let mut pause = options.metadata_refresh_interval;
        if response.as_ref().is_err_and(|error| error.failure().is_none()) {
            report(Health::Down, None);
            pause = pause.min(PROBE_PAUSE_MIN.saturating_mul(failures));
            failures = failures.saturating_add(1);
        } else {
            report(Health::Up, response.ok());
            failures = 0;
        }
        sleep(PROBE_PAUSE_MIN).await;
        let _ = timeout(pause, probe_now.notified()).await;
    }
}
