//! The listeners for AMQP's clients, and their options.

use crate::{connection, transaction};
use futures::future::BoxFuture;
use mq_port::Pool;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The options of the front end. The limits on connections and memory are those of its [`Pool`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The virtual hosts that clients may open.
    pub virtual_hosts: Vec<String>,
    /// How long a new connection may take for TLS, and then to log in and open a virtual host, in ms.
    pub handshake_ms_max: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options { virtual_hosts: vec!["/".to_owned()], handshake_ms_max: 10_000 }
    }
}

/// The AMQP front end of one broker.
pub struct Server {
    pub(crate) pool: Arc<Pool>,
    pub(crate) options: Options,
    /// Cancelled when no more frames are to be read.
    pub(crate) stopping: CancellationToken,
    /// A permit for each byte that uncommitted messages may take.
    pub(crate) transaction_bytes: Arc<Semaphore>,
}

impl Server {
    /// A front end for the broker of this pool.
    pub fn new(pool: Arc<Pool>, options: Options) -> Server {
        let transaction_bytes = Arc::new(Semaphore::new(transaction::BROKER_BYTES_MAX));
        Server { pool, options, stopping: CancellationToken::new(), transaction_bytes }
    }

    /// Serves until `stopped` is ready, confirms the messages that were read, tells the clients, and returns. Dropping
    /// the future closes all connections.
    ///
    /// The future is boxed so that the server is compiled in this crate, and not again in each caller.
    pub fn serve(
        self,
        listeners: Vec<TcpListener>,
        stopped: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let server = &Arc::new(self);
            let serve = |_, place, socket| connection::serve(Arc::clone(server), place, socket);
            tokio::join!(server.pool.listen("amqp", listeners, &server.stopping, serve), async {
                stopped.await;
                server.stopping.cancel();
            });
        })
    }
}
