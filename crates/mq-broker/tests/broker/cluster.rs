//! Several brokers in this process, connected by real sockets.

use crate::running::{self, LONG, client};
use futures::future::join_all;
use mq_broker::controller::{Reply, Request};
use mq_broker::image::Topic;
use mq_broker::{Broker, Options, StartError};
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;
use std::ops::Index;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;

/// Brokers by id. Those with the ids 1 to 3 are the seeds.
pub(crate) struct Cluster {
    pub(crate) brokers: BTreeMap<u32, Broker>,
    /// A loopback address of this cluster alone, so that a stopped broker finds its port free again.
    host: String,
    directory: TempDir,
}

impl Cluster {
    /// No broker runs yet.
    pub(crate) fn new() -> Cluster {
        let [b, c, d] = [(); 3].map(|()| rand::random_range(1..=254));
        Cluster {
            brokers: BTreeMap::new(),
            host: format!("127.{b}.{c}.{d}"),
            directory: running::directory(),
        }
    }

    /// Three brokers, all of which vote in quorum 0.
    pub(crate) async fn of_three() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.start(&[1, 2, 3]).await;
        cluster.wait_for_voters(QuorumId::CONTROLLER, 3).await;
        cluster.wait_for_connections().await;
        cluster
    }

    /// Waits until each running broker is connected to all others.
    pub(crate) async fn wait_for_connections(&self) {
        for broker in self.brokers.values() {
            let count = || broker.peers().iter().filter(|peer| peer.is_connected).count();
            eventually("all are connected", || (count() + 1 == self.brokers.len()).then_some(())).await;
        }
    }

    pub(crate) fn endpoint(&self, id: u32) -> String {
        format!("{}:{}", self.host, 19_000 + id)
    }

    pub(crate) fn data_dir(&self, id: u32) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(crate) fn options(&self, id: u32) -> Options {
        let mut options = Options {
            broker_id: BrokerId(id),
            grpc_endpoint: format!("broker-{id}:9650"),
            peer_endpoint: self.endpoint(id),
            seeds: (1..=3).map(|seed| self.endpoint(seed)).collect(),
            ..running::options(&self.data_dir(id))
        };
        options.limits.disk_ballast_bytes = 0;
        options
    }

    /// Starts these brokers at the same time.
    pub(crate) async fn start(&mut self, ids: &[u32]) {
        self.start_with(ids.iter().map(|id| self.options(*id)).collect()).await;
    }

    pub(crate) async fn start_with(&mut self, options: Vec<Options>) {
        let started = options.into_iter().map(|options| async {
            (options.broker_id.0, try_start(options).await.expect("the broker starts"))
        });
        self.brokers.extend(join_all(started).await);
    }

    pub(crate) async fn stop(&mut self, id: u32) {
        running::stop(&self.brokers.remove(&id).expect("the broker runs")).await;
    }

    /// Ends a broker at once. Nobody else may hold a handle of it.
    pub(crate) async fn kill(&mut self, id: u32) {
        self.brokers.remove(&id).expect("the broker runs");
        let lock = std::fs::File::open(self.data_dir(id).join("lock")).expect("the broker has run");
        eventually("the broker has ended", || lock.try_lock().ok()).await;
    }

    /// Creates a topic with one partition, and waits until all brokers know it.
    pub(crate) async fn create(&self, name: &str, replication_factor: Option<u32>) -> Arc<Topic> {
        let session = client(&self[self.leader(QuorumId::CONTROLLER).await]);
        let request = Request::CreateTopic {
            name: name.to_owned(),
            topic_id: session.new_topic_id(),
            partition_count: Some(1),
            replication_factor,
            configs: BTreeMap::new(),
            validate_only: false,
        };
        let Reply::Topic(topic) = session.change_metadata(request).await.expect("it is created") else {
            panic!("no topic")
        };
        for broker in self.brokers.values() {
            eventually("the topic is known", || client(broker).image().topic(name).map(drop)).await;
        }
        topic
    }

    /// Waits for a broker that serves the quorum.
    pub(crate) async fn leader(&self, quorum: QuorumId) -> u32 {
        let serves = |id: &u32| client(&self[*id]).view(quorum).is_some_and(|view| view.serving);
        eventually("there is a leader", || self.brokers.keys().copied().find(serves)).await
    }

    /// Waits until the quorum has this many voters and its preferred leader serves. Any other leader would soon give
    /// way, in the middle of a test.
    pub(crate) async fn lasting_leader(&self, quorum: QuorumId, voters_count: usize) -> u32 {
        self.wait_for_voters(quorum, voters_count).await;
        let leads = |id: &u32| {
            let session = client(&self[*id]);
            let preferred = session.image().assignment(quorum).map(|assignment| assignment.brokers()[0]);
            preferred == Some(BrokerId(*id)) && session.view(quorum).is_some_and(|view| view.serving)
        };
        eventually("the preferred leader serves", || self.brokers.keys().copied().find(leads)).await
    }

    /// Waits until the quorum has this many voters, all of them in sync and on running brokers.
    pub(crate) async fn wait_for_voters(&self, quorum: QuorumId, count: usize) {
        eventually("all replicas vote", || {
            let views =
                Vec::from_iter(self.brokers.values().filter_map(|broker| client(broker).view(quorum)));
            let members = &views.iter().find(|view| view.serving)?.members;
            let voters = Vec::from_iter(members.iter().filter(|member| member.voter));
            let runs = |replica| views.iter().any(|view| view.replica == replica && view.caught_up);
            (voters.len() == count && voters.iter().all(|voter| voter.in_sync && runs(voter.replica)))
                .then_some(())
        })
        .await;
    }
}

impl Index<u32> for Cluster {
    type Output = Broker;

    fn index(&self, id: u32) -> &Broker {
        &self.brokers[&id]
    }
}

/// Starts a broker that listens at its `peer_endpoint`.
pub(crate) async fn try_start(options: Options) -> Result<Broker, StartError> {
    let listener = listen(&options.peer_endpoint).await;
    tokio::time::timeout(LONG, Broker::start_listening(options, listener)).await.expect("the start ends")
}

/// Binds a port, as soon as an earlier broker has closed it.
pub(crate) async fn listen(endpoint: &str) -> TcpListener {
    let listener = eventually("the port is free", || std::net::TcpListener::bind(endpoint).ok()).await;
    listener.set_nonblocking(true).and_then(|()| TcpListener::from_std(listener)).expect("it is a socket")
}

/// Looks until something is found.
pub(crate) async fn eventually<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let looking = async {
        loop {
            match look() {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(LONG, looking).await.expect(what)
}
