//! Starts the server for Kafka's clients.

use crate::connection;
use crate::server::Server;
use futures::future::BoxFuture;
use mq_port::{FrontEnd, Pool};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The Kafka front end. Its listeners are in the order of the broker's `kafka_endpoints`: the clients of the n-th
/// listener are told the n-th endpoint of every broker.
#[derive(Debug)]
pub struct Kafka {
    /// Whether a client that asks for the metadata of a topic may have it created.
    pub auto_create_topics: bool,
}

impl Default for Kafka {
    fn default() -> Kafka {
        Kafka { auto_create_topics: true }
    }
}

impl FrontEnd for Kafka {
    fn serve(
        self: Box<Self>,
        pool: Arc<Pool>,
        listeners: Vec<TcpListener>,
        stopping: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let server = Arc::new(Server::new(pool, self.auto_create_topics, stopping));
        Box::pin(async move {
            let serve = |number, place, socket| connection::serve(Arc::clone(&server), number, place, socket);
            server.pool.listen("kafka", listeners, &server.stopping, serve).await;
        })
    }
}
