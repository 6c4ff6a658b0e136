//! The network to other brokers: sockets, tasks and timeouts around the rules of `mq-peer`.
//!
//! A broker sends only on connections that it has opened itself (`link`), and receives on those that its peers have
//! opened (`listener`). So two brokers never have to agree on whose connection to keep. `tls` secures them, `proofs`
//! authenticates them without TLS, `discovery` finds the cluster at the start, and `upkeep` does what is due every second.

mod complaints;
mod connection;
mod discovery;
mod handshake;
mod identity;
mod inquiry;
mod link;
mod listener;
pub(crate) mod older;
mod proofs;
mod resolver;
mod sender;
mod tasks;
mod tls;
mod upkeep;

pub(crate) use connection::{Connection, FrameReader, FrameWriter, PeerError};
pub(crate) use identity::Identity;
pub(crate) use inquiry::inquire;
pub use link::PeerStatus;

use crate::forward::Router;
use crate::memory::{Budget, MemoryLimit, MemoryPool, Purpose};
use crate::routing::Images;
use crate::security::Security;
use crate::shards::inbox::Inboxes;
use complaints::Complaints;
use link::Link;
use mq_engine::{Input, PeerMessage, Recipient};
use mq_peer::{BROKERS_MAX, Callers, Contact, Contacts, wire};
use mq_types::{BrokerId, QuorumId};
use parking_lot::Mutex;
use resolver::Resolver;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tasks::Tasks;
use tokio::net::TcpListener;
use tokio::sync::{SetOnce, watch};
use tokio_util::sync::CancellationToken;

/// Received messages that may wait for their shard's next round, for each lane. Beyond that, nothing more is read.
const RECEIVED_BYTES_MAX: usize = 32 << 20;

/// All connections of a broker to other brokers.
pub struct Peers {
    id: BrokerId,
    pub(crate) identity: Identity,
    security: Arc<Security>,
    links: Mutex<BTreeMap<BrokerId, Arc<Link>>>,
    resolver: Resolver,
    inboxes: Inboxes,
    images: Arc<Images>,
    /// How long a peer may take for a handshake or be silent on a control connection.
    silence_max: Duration,
    /// For each lane, the memory of the messages that wait for their shard.
    received_bytes: [Budget; 2],
    memory_limit: MemoryLimit,
    /// Set when the engines run. Until then only probes are answered.
    broker: SetOnce<Arc<Router>>,
    /// Follows [`mq_peer::Members::is_closed`], so that open connections are judged again.
    is_closed: watch::Sender<bool>,
    /// Why this broker must not take part in its cluster.
    expelled: SetOnce<String>,
    /// The refusal of a broker that has given this one's cluster up.
    given_up: SetOnce<String>,
    /// Whether a peer has answered that it has had a majority.
    has_met_working_peer: AtomicBool,
    /// When a peer last accepted a TCP connection.
    accepted_at: Mutex<Option<Instant>>,
    /// What this broker says of itself in its pings; `None` while it starts.
    vitals: Mutex<Option<wire::Vitals>>,
    callers: Mutex<Callers>,
    /// The zero point of the times in `callers`.
    created_at: Instant,
    complaints: Mutex<Complaints>,
    refused_count: AtomicU64,
    tasks: Tasks,
}

impl Peers {
    /// No connection is made or accepted yet. All of them end when `ended` is cancelled.
    pub(crate) fn new(
        identity: Identity,
        election_timeout_ms: u64,
        security: Arc<Security>,
        inboxes: Inboxes,
        images: Arc<Images>,
        memory: &MemoryPool,
        ended: &CancellationToken,
    ) -> Arc<Peers> {
        Arc::new(Peers {
            id: identity.hello().broker,
            identity,
            security,
            links: Mutex::default(),
            resolver: Resolver::system(),
            inboxes,
            images,
            silence_max: Duration::from_millis(mq_peer::silence_ms_max(election_timeout_ms)),
            received_bytes: std::array::from_fn(|_| memory.budget(Purpose::Replication, RECEIVED_BYTES_MAX)),
            memory_limit: memory.limit(),
            broker: SetOnce::new(),
            is_closed: watch::Sender::default(),
            expelled: SetOnce::new(),
            given_up: SetOnce::new(),
            has_met_working_peer: AtomicBool::new(false),
            accepted_at: Mutex::default(),
            vitals: Mutex::default(),
            callers: Mutex::default(),
            created_at: Instant::now(),
            complaints: Mutex::default(),
            refused_count: AtomicU64::new(0),
            tasks: Tasks::until(ended),
        })
    }

    /// Answers on the peer port from now on.
    pub(crate) fn listen(self: &Arc<Peers>, listener: TcpListener) {
        self.tasks.spawn(listener::run(Arc::clone(self), listener));
    }

    /// The engines run: messages are sent and received from now on.
    pub(crate) fn start(self: &Arc<Peers>, router: Arc<Router>) {
        assert!(self.broker.set(router).is_ok(), "a broker starts once");
        self.tasks.spawn(upkeep::run(Arc::clone(self)));
        for seed in self.identity.hello().seeds {
            self.tasks.spawn(upkeep::call_seed(Arc::clone(self), seed));
        }
    }

    /// Closes the peer port and all connections.
    pub(crate) async fn end(&self) {
        self.tasks.end().await;
        self.identity.written().await;
    }

    /// Sends the messages of one turn, together. Never waits; messages for an unknown broker are dropped.
    pub(crate) fn send(&self, messages: Vec<(Recipient, PeerMessage)>) {
        if messages.is_empty() {
            return;
        }
        let mut by_link: Vec<_> = self.links().into_iter().map(|link| (link, Vec::new())).collect();
        for (to, message) in messages {
            match to {
                Recipient::Broker(to) if to != self.id => {
                    if let Ok(at) = by_link.binary_search_by_key(&to, |(link, _)| link.broker) {
                        by_link[at].1.push(message);
                    }
                    continue;
                }
                Recipient::Broker(_) => {}
                // A broker that is joining cannot know who leads the controller, and commands are few.
                Recipient::ControllerLeader => {
                    by_link.iter_mut().for_each(|(_, to)| to.push(message.clone()));
                }
            }
            self.inboxes.of(message.quorum()).offer(Input::Peer(message));
        }
        for (link, messages) in by_link.into_iter().filter(|(_, messages)| !messages.is_empty()) {
            self.report_unreachable(link.broker, link.sender.push(messages));
        }
    }

    /// The state of the connections to each known broker, by ascending id.
    pub fn statuses(&self) -> Vec<PeerStatus> {
        self.links().iter().map(|link| link.status()).collect()
    }

    /// Whether a peer has accepted a TCP connection within the time that one failed attempt to connect takes.
    pub fn was_just_accepted(&self) -> bool {
        self.accepted_at.lock().is_some_and(|at| at.elapsed() < link::attempt_max(self.silence_max))
    }

    /// What this broker knows of each other one that the metadata lists.
    pub fn contacts(&self) -> Contacts {
        let image = self.images.current();
        let contact = |broker| self.link(broker).map_or(Contact::OutOfReach, |link| link.contact());
        let others = image.brokers.keys().filter(|broker| **broker != self.id);
        others.map(|broker| (*broker, contact(*broker))).collect()
    }

    pub(crate) fn set_vitals(&self, vitals: wire::Vitals) {
        *self.vitals.lock() = Some(vitals);
    }

    /// How far this broker's wall clock is ahead of the majority's, in ms, if they differ by over a minute.
    pub(crate) fn clock_skew_ms(&self) -> Option<i64> {
        let ahead_ms: Vec<i64> = self.statuses().iter().filter_map(|peer| peer.clock_behind_ms).collect();
        mq_peer::clock_skew_ms(&ahead_ms, self.images.current().brokers.len())
    }

    /// How many connections to the peer port, and messages on them, were refused.
    pub(crate) fn refused_count(&self) -> u64 {
        self.refused_count.load(Ordering::Relaxed)
    }

    /// Waits until a peer says that this broker must not take part in the cluster, and returns why. All connections
    /// end then: together with a peer that does not know the reason, this broker could be a majority.
    pub async fn expelled(&self) -> String {
        self.expelled.wait().await.clone()
    }

    fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().values().cloned().collect()
    }

    fn link(&self, broker: BrokerId) -> Option<Arc<Link>> {
        self.links.lock().get(&broker).cloned()
    }

    /// Notes where a broker is reached, and connects to it. Connections that work are kept.
    fn set_endpoint(self: &Arc<Peers>, broker: BrokerId, endpoint: &str) {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&broker) {
            link.set_endpoint(endpoint);
        } else if broker != self.id && links.len() < BROKERS_MAX {
            let link = Arc::new(Link::new(broker, endpoint, self.memory_limit));
            links.insert(broker, Arc::clone(&link));
            self.tasks.spawn(link.run(Arc::clone(self)));
        }
    }

    fn report_unreachable(&self, broker: BrokerId, quorums: impl IntoIterator<Item = QuorumId>) {
        // All at once: there may be tens of thousands, and each would wake its shard for a turn.
        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        for quorum in quorums {
            let shard = self.inboxes.shard_of(quorum);
            by_shard.entry(shard).or_default().push(Input::Unreachable { quorum, broker });
        }
        by_shard.into_iter().for_each(|(shard, inputs)| self.inboxes[shard].push(inputs));
    }

    /// Makes the roster durable, with at least this age. A failure is only logged, so that a broker with a full disk
    /// still takes part; a copied directory may go unnoticed meanwhile.
    pub(crate) async fn store_roster(&self, age: u64) {
        if let Err(error) = self.identity.store(age).await {
            self.complain(&error.to_string());
        }
    }

    /// Counts a message that an engine has refused. Returns whether to log it: each heartbeat may be refused.
    pub(crate) fn refused_message(&self, from: BrokerId) -> bool {
        self.refused_count.fetch_add(1, Ordering::Relaxed);
        self.complaints.lock().is_due(&format!("a message of broker {from}"), Instant::now())
    }

    fn complain(&self, line: &str) {
        if self.complaints.lock().is_due(line, Instant::now()) {
            tracing::warn!("{line}");
        }
    }
}
