//! Brokers with an AMQP port, in this process.

use crate::client::Client;
use mq_broker::tls::Tls;
use mq_broker::{Broker, BrokerSession, Options, Session};
use mq_exchanges::Exchanges;
use mq_port::{ENVELOPE_BYTES, Limits, Pool};
use mq_testkit::{Started, listen};
use std::net::SocketAddr;
use std::sync::Arc;
use tempfile::TempDir;

pub(crate) const REQUEST_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Running {
    pub(crate) broker: Broker,
    pub(crate) exchanges: Arc<Exchanges>,
    pub(crate) address: SocketAddr,
    _directory: TempDir,
}

pub(crate) async fn start() -> Running {
    start_cluster(1, None).await.remove(0)
}

pub(crate) async fn start_with(amqp: mq_amqp::Amqp) -> Running {
    start_brokers(1, None, amqp).await.remove(0)
}

pub(crate) async fn start_cluster(count: usize, tls: Option<Arc<Tls>>) -> Vec<Running> {
    start_brokers(count, tls, mq_amqp::Amqp::default()).await
}

async fn start_brokers(count: usize, tls: Option<Arc<Tls>>, amqp: mq_amqp::Amqp) -> Vec<Running> {
    let mut cluster = Vec::new();
    let adjust = |options: &mut Options| {
        options.tls = tls.clone();
        options.limits = mq_testkit::patient(options.limits);
    };
    for Started { broker, exchanges, directory } in mq_testkit::start_cluster(count, &adjust).await {
        let limits = Limits {
            request_bytes_max: REQUEST_BYTES_MAX - ENVELOPE_BYTES,
            responses_bytes_max: 64 << 20,
            followed_partitions_max_count: 0,
            connections_max_count: 100,
            threads_count: 0,
            ..Limits::default()
        };
        let (listener, address) = listen().await;
        let pool = Pool::new(broker.clone(), limits);
        let amqp = mq_amqp::Amqp { exchanges: Arc::new(Arc::clone(&exchanges).into()), ..amqp.clone() };
        tokio::spawn(mq_port::serve(Box::new(amqp), pool, vec![listener], broker.stopping()));
        cluster.push(Running { broker, exchanges, address, _directory: directory });
    }
    cluster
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
