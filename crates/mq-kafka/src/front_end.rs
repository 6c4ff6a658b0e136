//! Starts the server for Kafka's clients.

use crate::connection;
use crate::server::Server;
use futures::future::BoxFuture;
use mq_port::{FrontEnd, Ports};
use std::sync::Arc;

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
    fn serve(self: Box<Self>, ports: Ports) -> BoxFuture<'static, ()> {
        let server =
            Arc::new(Server::new(Arc::clone(&ports.pool), self.auto_create_topics, ports.stopping.clone()));
        let serve = move |number, slot, socket| connection::serve(Arc::clone(&server), number, slot, socket);
        Box::pin(ports.serve_tcp("kafka", serve))
    }
}
