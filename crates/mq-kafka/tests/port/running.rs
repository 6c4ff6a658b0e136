//! Brokers with a Kafka port, in this process.

use crate::client::{Client, within};
use futures::future::join_all;
use mq_broker::controller::Request;
use mq_broker::{Broker, BrokerSession, Session, TopicPartition};
use mq_kafka_wire::Uuid;
use mq_port::{Limits, Pool};
use mq_types::{BrokerId, QuorumId};
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;

pub(crate) const REQUEST_BYTES_MAX: usize = 4 << 20;

pub(crate) struct Running {
    pub(crate) broker: Broker,
    /// One for each listener.
    pub(crate) addresses: Vec<SocketAddr>,
    _directory: TempDir,
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a loopback port");
    let address = listener.local_addr().expect("it is bound");
    (listener, address)
}

/// A single broker, with the topic "orders" of two partitions.
pub(crate) async fn start() -> Running {
    let running = start_cluster(&[1]).await.remove(0);
    running.create("orders", 2).await;
    running
}

/// A broker for each of these numbers of listeners.
pub(crate) async fn start_cluster(listener_counts: &[usize]) -> Vec<Running> {
    let peers = join_all(listener_counts.iter().map(|_| listen())).await;
    let seeds =
        Vec::from_iter(peers.iter().map(|(_, address)| address.to_string()).filter(|_| peers.len() > 1));
    let started = (1..).zip(peers).zip(listener_counts).map(async |((id, (peer, peer_address)), count)| {
        let (listeners, addresses): (Vec<_>, Vec<_>) =
            join_all((0..*count).map(|_| listen())).await.into_iter().unzip();
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary directory");
        let options = mq_broker::Options {
            shards: 1,
            limits: mq_broker::Limits { disk_ballast_bytes: 0, ..Default::default() },
            preallocate_step_bytes: 1 << 20,
            kafka_endpoints: addresses.iter().map(SocketAddr::to_string).collect(),
            peer_endpoint: peer_address.to_string(),
            seeds: seeds.clone(),
            // A test that ends deletes the directory under its broker. The default would then end all other tests.
            fatal: std::sync::Arc::new(|error| panic!("{error}")),
            ..mq_broker::Options::new(directory.path(), BrokerId(id))
        };
        let broker = Broker::start_listening(options, peer).await.expect("the broker starts");
        let limits = Limits {
            request_bytes_max: REQUEST_BYTES_MAX,
            responses_bytes_max: 64 << 20,
            followed_partitions_max_count: 0,
            connections_max_count: 100,
            threads_count: 0,
        };
        let server = mq_kafka::Server::new(Pool::new(broker.clone(), limits), mq_kafka::Options::default());
        tokio::spawn(server.serve(listeners, broker.stopping()));
        let running = Running { broker, addresses, _directory: directory };
        let voters =
            |view: mq_broker::PartitionView| view.members.iter().filter(|member| member.voter).count();
        let connected = || running.broker.peers().iter().filter(|peer| peer.is_connected).count();
        let all = listener_counts.len();
        while connected() + 1 < all || running.local().view(QuorumId::CONTROLLER).map(voters) != Some(all) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        running
    });
    within(join_all(started)).await
}

impl Running {
    /// The broker with all rights.
    pub(crate) fn local(&self) -> BrokerSession {
        self.broker.with_session(Session::local("test"))
    }

    pub(crate) async fn connect(&self) -> Client {
        Client::connect(self.addresses[0]).await
    }

    pub(crate) async fn create(&self, name: &str, partition_count: u32) {
        let request = Request::CreateTopic {
            name: name.to_owned(),
            topic_id: self.local().new_topic_id(),
            partition_count: Some(partition_count),
            replication_factor: None,
            configs: Default::default(),
            validate_only: false,
        };
        self.local().change_metadata(request).await.expect("the topic is created");
    }

    pub(crate) fn topic_id(&self, name: &str) -> Uuid {
        Uuid(self.local().topic(name).expect("the topic exists").id.0)
    }

    pub(crate) fn partition(&self, partition: i64) -> mq_broker::ResolvedPartition {
        let named = TopicPartition { topic: "orders".to_owned(), partition, topic_id: None };
        self.local().resolve(&named).expect("the partition exists")
    }
}
