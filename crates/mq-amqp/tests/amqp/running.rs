//! Brokers with an AMQP port, in this process.

use crate::client::{Client, within};
use futures::future::join_all;
use mq_broker::tls::Tls;
use mq_broker::{Broker, BrokerSession, PartitionView, Session};
use mq_port::{Limits, Pool};
use mq_types::{BrokerId, QuorumId};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;

pub(crate) const REQUEST_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Running {
    pub(crate) broker: Broker,
    pub(crate) address: SocketAddr,
    _directory: TempDir,
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

pub(crate) async fn start() -> Running {
    start_cluster(1, None).await.remove(0)
}

pub(crate) async fn start_cluster(count: usize, tls: Option<Arc<Tls>>) -> Vec<Running> {
    let peers = join_all((0..count).map(|_| listen())).await;
    let seeds = Vec::from_iter(peers.iter().map(|(_, address)| address.to_string()).filter(|_| count > 1));
    let started = (1..).zip(peers).map(async |(id, (peer, peer_address))| {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let options = mq_broker::Options {
            shards: 1,
            limits: mq_broker::Limits { disk_ballast_bytes: 0, ..Default::default() },
            preallocate_step_bytes: 1 << 20,
            peer_endpoint: peer_address.to_string(),
            seeds: seeds.clone(),
            tls: tls.clone(),
            // A test that ends deletes the directory under its broker. The default would then end all other tests.
            fatal: Arc::new(|error| panic!("{error}")),
            ..mq_broker::Options::new(directory.path(), BrokerId(id))
        };
        let broker = Broker::start_listening(options, peer).await.unwrap();
        let limits = Limits {
            request_bytes_max: REQUEST_BYTES_MAX,
            responses_bytes_max: 64 << 20,
            followed_partitions_max_count: 0,
            connections_max_count: 100,
            threads_count: 0,
        };
        let (listener, address) = listen().await;
        let server = mq_amqp::Server::new(Pool::new(broker.clone(), limits), mq_amqp::Options::default());
        tokio::spawn(server.serve(vec![listener], broker.stopping()));
        let running = Running { broker, address, _directory: directory };
        let voters = |view: PartitionView| view.members.iter().filter(|member| member.voter).count();
        let connected = || running.broker.peers().iter().filter(|peer| peer.is_connected).count();
        while connected() + 1 < count || running.local().view(QuorumId::CONTROLLER).map(voters) != Some(count)
        {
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

    /// A connection of guest, with channel 1 open.
    pub(crate) async fn connect(&self) -> Client {
        Client::connect(self.address).await.log_in("PLAIN", b"\0guest\0guest").await.unwrap()
    }
}
