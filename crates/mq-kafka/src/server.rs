//! The listeners for Kafka's clients, and their options.

use crate::connection;
use futures::future::BoxFuture;
use mq_port::Pool;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// How much of responses that are built already may wait for room in the budget.
pub(crate) const WAITING_RESPONSES_BYTES_MAX: usize = 64 << 20;
/// How much of responses may be gathered by requests that wait for their next part.
const GATHERED_BYTES_MAX: usize = 64 << 20;

/// The options of the front end. The limits on connections and memory are those of its [`Pool`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether a client that asks for the metadata of a topic may have it created.
    pub auto_create_topics: bool,
    /// The most records in a response to a fetch, in bytes, unless one batch is larger.
    pub response_bytes_max: usize,
    /// How long a produce request may wait for its acknowledgement, in ms.
    pub produce_timeout_ms_max: u64,
    /// How long a fetch may wait for records, in ms.
    pub fetch_wait_ms_max: u64,
    /// How long a new connection may take for TLS, and then to log in, in ms.
    pub handshake_ms_max: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            auto_create_topics: true,
            response_bytes_max: 3 << 20,
            produce_timeout_ms_max: 30_000,
            fetch_wait_ms_max: 60_000,
            handshake_ms_max: 10_000,
        }
    }
}

/// The Kafka front end of one broker.
pub struct Server {
    pub(crate) pool: Arc<Pool>,
    pub(crate) options: Options,
    /// One permit for each byte of [`WAITING_RESPONSES_BYTES_MAX`].
    pub(crate) waiting_responses: Semaphore,
    /// One permit for each byte of [`GATHERED_BYTES_MAX`].
    pub(crate) gathered: Arc<Semaphore>,
    /// Cancelled when no more requests are to be read.
    pub(crate) stopping: CancellationToken,
}

impl Server {
    /// A front end for the broker of this pool.
    pub fn new(pool: Arc<Pool>, options: Options) -> Server {
        Server {
            pool,
            options,
            waiting_responses: Semaphore::new(WAITING_RESPONSES_BYTES_MAX),
            gathered: Arc::new(Semaphore::new(GATHERED_BYTES_MAX)),
            stopping: CancellationToken::new(),
        }
    }

    /// Serves until `stopped` is ready, answers the requests that were read, and returns. Dropping the future closes
    /// all connections.
    ///
    /// The listeners are in the order of the broker's `kafka_endpoints`. The clients of the n-th listener are told the
    /// n-th endpoint of every broker.
    ///
    /// The future is boxed so that the server is compiled in this crate, and not again in each caller.
    pub fn serve(
        self,
        listeners: Vec<TcpListener>,
        stopped: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let server = &Arc::new(self);
            let serve = |number, place, socket| connection::serve(Arc::clone(server), number, place, socket);
            tokio::join!(server.pool.listen("kafka", listeners, &server.stopping, serve), async {
                stopped.await;
                server.stopping.cancel();
            });
        })
    }
}
