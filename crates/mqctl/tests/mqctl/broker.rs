//! A real broker in the process of the test.

use std::path::Path;

use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpSocket},
    task::JoinHandle,
};

use crate::program::{DEADLINE, Mqctl, in_time};

pub(crate) use mq_testkit::directory as scratch;

pub(crate) struct Broker {
    broker: mq_broker::Broker,
    server: JoinHandle<()>,
}

impl Broker {
    pub(crate) async fn start(directory: &Path, endpoint: &str) -> (Broker, Mqctl) {
        let broker = mq_broker::Broker::start(options(directory)).await.expect("the broker starts");
        Broker::serve(broker, endpoint).await
    }

    pub(crate) async fn serve(broker: mq_broker::Broker, endpoint: &str) -> (Broker, Mqctl) {
        let listener = TcpListener::bind(endpoint).await.expect("the port is free");
        let endpoint = listener.local_addr().expect("it is bound").to_string();
        let pool = mq_port::Pool::new(broker.clone(), mq_port::Limits::default());
        let server = tokio::spawn(mq_port::serve(
            Box::<mq_grpc::Grpc>::default(),
            pool,
            vec![listener],
            broker.stopping(),
        ));
        (Broker { broker, server }, Mqctl { endpoint })
    }

    pub(crate) async fn stop(self) {
        self.broker.stop(DEADLINE).await.expect("the broker stops");
        in_time(self.server).await.expect("the server stops");
    }
}

pub(crate) fn options(directory: &Path) -> mq_broker::Options {
    mq_broker::Options { preallocate_step_bytes: 64 << 10, ..mq_testkit::options(directory) }
}

/// Refuses connections to this address until a broker listens there. Keeps other tests from getting its port until the
/// socket is dropped.
pub(crate) fn refusing(endpoint: &str) -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("every socket has this option");
    socket.bind(endpoint.parse().expect("an address")).expect("the port is free");
    socket
}

/// Starts a broker and runs these commands against it. The broker works until the directory is dropped.
pub(crate) async fn broker_after(lines: &[&str]) -> (Mqctl, TempDir) {
    let directory = scratch();
    let (_, mqctl) = Broker::start(directory.path(), "127.0.0.1:0").await;
    for line in lines {
        mqctl.ok(line).await;
    }
    (mqctl, directory)
}
