//! Several brokers that a test starts, stops and restarts one by one, connected by real sockets.

use crate::{Running, Stopped, directory, eventually, listen_at, options, require};
use futures::future::{LocalBoxFuture, join_all};
use mq_broker::controller::{Reply, Request};
use mq_broker::image::Topic;
use mq_broker::{Broker, Options, StartError};
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;
use std::ops::Index;
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;

/// Brokers by id, without their exchanges. Those with the ids 1 to 3 are the seeds.
pub struct Cluster {
    /// The brokers that run.
    pub running: BTreeMap<u32, Running>,
    adjust: fn(&mut Options),
    /// A loopback address of this cluster alone, so that a stopped broker finds its ports free again.
    host: String,
    directory: Arc<TempDir>,
}

impl Cluster {
    /// A cluster in which no broker runs yet. `adjust` changes the options of each.
    pub fn new(adjust: fn(&mut Options)) -> Cluster {
        let [b, c, d] = [(); 3].map(|()| rand::random_range(1..=254));
        Cluster {
            running: BTreeMap::new(),
            adjust,
            host: format!("127.{b}.{c}.{d}"),
            directory: Arc::new(directory()),
        }
    }

    /// The brokers that run, by ascending id.
    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.running.values().map(|running| &running.broker)
    }

    /// Where a broker listens for the others.
    pub fn peer_endpoint(&self, id: u32) -> String {
        format!("{}:{}", self.host, 19_000 + id)
    }

    /// What a broker advertises to clients. Nothing listens there unless the test serves it.
    pub fn grpc_endpoint(&self, id: u32) -> String {
        format!("{}:{}", self.host, 18_000 + id)
    }

    /// The data directory of a broker that does not run.
    #[track_caller]
    pub fn files(&self, id: u32) -> PathBuf {
        assert!(
            !self.running.contains_key(&id),
            "broker {id} runs: stop or kill it before touching its files"
        );
        self.directory.path().join(id.to_string())
    }

    /// The options for the next start of a broker that does not run.
    #[track_caller]
    pub fn options(&self, id: u32) -> Options {
        let mut options = Options {
            broker_id: BrokerId(id),
            grpc_endpoint: self.grpc_endpoint(id),
            peer_endpoint: self.peer_endpoint(id),
            seeds: (1..=3).map(|seed| self.peer_endpoint(seed)).collect(),
            ..options(&self.files(id))
        };
        (self.adjust)(&mut options);
        options
    }

    /// Starts these brokers at the same time.
    pub async fn start(&mut self, ids: &[u32]) {
        self.start_with(ids.iter().map(|id| self.options(*id)).collect()).await;
    }

    /// Starts a broker for each of these options, at the same time.
    pub async fn start_with(&mut self, options: Vec<Options>) {
        let starts = options.into_iter().map(|options| async {
            (options.broker_id.0, self.try_start(options).await.expect("the broker starts"))
        });
        let started = join_all(starts).await;
        self.running.extend(started);
    }

    /// The message of a start that must fail.
    pub async fn refusal(&self, options: Options) -> String {
        self.try_start(options).await.err().expect("the broker is refused").to_string()
    }

    fn try_start(&self, options: Options) -> LocalBoxFuture<'static, Result<Running, StartError>> {
        let stopped = Stopped { options: Box::new(options), _directory: Arc::clone(&self.directory) };
        Box::pin(async move {
            let listener = listen_at(&stopped.options.peer_endpoint).await;
            stopped.try_start(Some(listener)).await
        })
    }

    /// See [`Running::stop_and_drain`].
    pub async fn stop(&mut self, id: u32) {
        self.running.remove(&id).expect("the broker runs").stop_and_drain().await;
    }

    /// See [`Running::kill`].
    pub async fn kill(&mut self, id: u32) {
        self.running.remove(&id).expect("the broker runs").kill().await;
    }

    /// Waits until each running broker is connected to all others.
    pub async fn wait_for_connections(&self) {
        for broker in self.brokers() {
            let count = || broker.peers().iter().filter(|peer| peer.is_connected).count();
            eventually(async || require(count() + 1 == self.running.len(), "a peer is not connected")).await;
        }
    }

    /// Creates a topic with one partition, and waits until all brokers know it.
    pub async fn create(&self, name: &str, replication_factor: Option<u32>) -> Arc<Topic> {
        let session = self[self.leader(QuorumId::CONTROLLER).await].anonymous();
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
        for broker in self.running.values() {
            eventually(async || {
                require(broker.anonymous().image().topic(name).is_some(), "the topic is unknown")
            })
            .await;
        }
        topic
    }

    /// Waits for a broker that serves the quorum.
    pub async fn leader(&self, quorum: QuorumId) -> u32 {
        let serves = |id: &u32| self[*id].anonymous().view(quorum).is_some_and(|view| view.serving);
        eventually(async || {
            self.running.keys().copied().find(serves).ok_or(format!("quorum {quorum} has no leader"))
        })
        .await
    }

    /// Waits until the quorum has this many voters and its preferred leader serves. Any other leader would soon give
    /// way, in the middle of a test.
    pub async fn lasting_leader(&self, quorum: QuorumId, voters_count: usize) -> u32 {
        self.wait_for_voters(quorum, voters_count).await;
        let leads = |id: &u32| {
            let session = self[*id].anonymous();
            let preferred = session.image().assignment(quorum).map(|assignment| assignment.brokers()[0]);
            preferred == Some(BrokerId(*id)) && session.view(quorum).is_some_and(|view| view.serving)
        };
        let missing = || format!("the preferred leader of quorum {quorum} does not serve");
        eventually(async || self.running.keys().copied().find(leads).ok_or_else(missing)).await
    }

    /// Waits until the quorum has this many voters, all of them in sync and on running brokers.
    pub async fn wait_for_voters(&self, quorum: QuorumId, count: usize) {
        eventually(async || {
            let views =
                Vec::from_iter(self.running.values().filter_map(|broker| broker.anonymous().view(quorum)));
            let leader = views.iter().find(|view| view.serving).ok_or("there is no leader")?;
            let voters = Vec::from_iter(leader.members.iter().filter(|member| member.voter));
            let ready = || views.iter().filter(|view| view.caught_up && view.has_adopted_voters_of(leader));
            let runs = |replica| ready().any(|view| view.replica == replica);
            let are_ready = voters.iter().all(|voter| voter.in_sync && runs(voter.replica));
            require(voters.len() == count && are_ready, format!("the voters are {voters:?}"))
        })
        .await;
    }
}

impl Index<u32> for Cluster {
    type Output = Running;

    fn index(&self, id: u32) -> &Running {
        &self.running[&id]
    }
}
