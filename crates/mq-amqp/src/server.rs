//! The listeners for AMQP's clients, and their options.

use crate::connection;
use crate::memory::Budgets;
use futures::future::BoxFuture;
use mq_port::Pool;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The options of the front end. The limits on connections, requests and responses are those of its [`Pool`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The virtual hosts that clients may open.
    pub virtual_hosts: Vec<String>,
    /// How long a new connection may take for TLS, and then to log in and open a virtual host, in ms.
    pub handshake_ms_max: u64,
    /// The memory for the channels and consumers of all connections, beyond a small reserve of each. Their unconfirmed
    /// and unacknowledged messages have as much again. One connection gets a quarter.
    pub state_bytes_max: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options { virtual_hosts: vec!["/".to_owned()], handshake_ms_max: 10_000, state_bytes_max: 256 << 20 }
    }
}

/// The AMQP front end of one broker.
pub struct Server {
    pub(crate) pool: Arc<Pool>,
    pub(crate) options: Options,
    /// Cancelled when no more frames are to be read.
    pub(crate) stopping: CancellationToken,
    pub(crate) budgets: Budgets,
}

impl Server {
    /// A front end for the broker of this pool.
    pub fn new(pool: Arc<Pool>, options: Options) -> Server {
        let budgets = Budgets::new(options.state_bytes_max);
        budgets.show_in_health(&pool.broker);
        Server { pool, options, stopping: CancellationToken::new(), budgets }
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
