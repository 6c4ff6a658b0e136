//! Starts the server for Kafka's clients.

use crate::connection;
use crate::server::{Kafka, Server};
use futures::future::BoxFuture;
use mq_port::{FrontEnd, Ports};
use std::sync::Arc;

impl FrontEnd for Kafka {
    fn serve(self: Box<Self>, ports: Ports) -> BoxFuture<'static, ()> {
        let server = Arc::new(Server::new(Arc::clone(&ports.pool), *self, ports.stopping.clone()));
        let upkeep = Arc::clone(&server).free_spare_buffers();
        let serve = move |number, slot, socket| connection::serve(Arc::clone(&server), number, slot, socket);
        let serving = ports.serve_tcp("kafka", serve);
        Box::pin(async move {
            tokio::select! {
                () = serving => {}
                () = upkeep => {}
            }
        })
    }
}
