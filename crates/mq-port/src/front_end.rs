//! What a protocol implements to be started and stopped like all others.

use crate::listeners::Ports;
use crate::pool::Pool;
use futures::future::BoxFuture;
use std::fmt::Debug;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The settings of a protocol for clients, from which its server is started.
pub trait FrontEnd: Debug + Send {
    /// Serves the ports until [`Ports::stopping`] is cancelled, answers the requests that were read, and returns. A
    /// client that does not receive can delay that, so callers should not wait for ever. Dropping the future closes all
    /// connections.
    ///
    /// The future is boxed so that the server is compiled in its own crate, and not again in each caller.
    fn serve(self: Box<Self>, ports: Ports) -> BoxFuture<'static, ()>;

    /// Whether the connections must end while the broker still takes requests, because clients do not repeat theirs.
    fn stops_before_broker(&self) -> bool {
        false
    }
}

/// Runs a front end, and stops it when `stopped` is ready.
pub async fn serve(
    front_end: Box<dyn FrontEnd>,
    pool: Arc<Pool>,
    listeners: Vec<TcpListener>,
    stopped: impl Future,
) {
    let stopping = CancellationToken::new();
    tokio::join!(front_end.serve(Ports { pool, listeners, stopping: stopping.clone() }), async {
        stopped.await;
        stopping.cancel();
    });
}
