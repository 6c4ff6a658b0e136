//! The HTTP connections of a server: how many may be open, how much each client may send ahead, and when a connection
//! is closed.
//!
//! In HTTP/2 a client may send as many bytes ahead as its flow-control window allows, whether anybody reads them or
//! not. All windows therefore come out of one budget. A new connection gets a part of what is left: a large window
//! while few connections are open, a small one when there are many.
//!
//! While rules are enforced, a connection on which nobody has logged in is a *stranger*. It is closed after a while, and
//! at once if a new connection needs its place. So strangers cannot keep users out by taking all connections.

use super::connection::Connection;
use super::handshake_stream::HandshakeStream;
use super::listeners::{Incoming, Listeners};
use super::response_budget::ResponseBudget;
use super::workers::Workers;
use crate::server::Options;
use http::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use mq_broker::Broker;
use mq_broker::access::Mode;
use std::convert::Infallible;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::Service;

/// Connections on the socket. They do not count among the others, so that an operator gets in when the port is full.
const SOCKET_CONNECTIONS_MAX_COUNT: usize = 16;
/// How long a new connection waits for the stranger's connection that is closed for it.
const EVICTION_WAIT: Duration = Duration::from_millis(100);
/// How long a stranger's calls may go on after it was asked to leave. They may be waiting to log in.
const STRANGER_PATIENCE: Duration = Duration::from_secs(30);
/// The largest frame that clients may send, in bytes. With HTTP/2's default of 16 KiB, throughput is half as high.
const FRAME_BYTES_MAX: u32 = 256 << 10;
/// The least frame size that HTTP/2 allows, in bytes.
const FRAME_BYTES_MIN: u32 = 16 << 10;
/// The largest flow-control window of one stream, in bytes.
const STREAM_WINDOW_BYTES_MAX: u32 = 16 << 20;
/// The largest flow-control window of one connection, in bytes.
const CONNECTION_WINDOW_BYTES_MAX: u32 = 32 << 20;
/// HTTP/2's own window, which cannot be made smaller, in bytes.
const WINDOW_BYTES_MIN: u32 = (64 << 10) - 1;
/// A new connection's window takes at most the free budget for windows divided by this number.
const WINDOW_PART: usize = 8;
/// Header lists beyond this are refused, in bytes.
const HEADER_LIST_BYTES_MAX: u32 = 8 << 10;
/// The size of each buffer of an HTTP/1 connection, in bytes.
const HTTP1_BUFFER_BYTES_MAX: usize = 64 << 10;
/// How much of one stream's responses HTTP/2 buffers beyond the message that is being sent, in bytes.
const SEND_BUFFER_BYTES_MAX: usize = 64 << 10;
/// Streams that we reset after a client's error, before the connection is closed.
const LOCAL_ERROR_RESETS_MAX_COUNT: usize = 100;
/// Streams reset by the client before we accepted them, before the connection is closed.
const PENDING_ACCEPT_RESETS_MAX_COUNT: usize = 20;
/// A connection without traffic is pinged this often.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// A connection that does not acknowledge a ping in this time is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted, for example because no file descriptors are left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often the log says that connections are refused.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The connection on which a request came.
pub(crate) fn connection_of<T>(request: &Request<T>) -> &Arc<Connection> {
    request.extensions().get().expect("every request comes on a connection")
}

/// All connections of a server.
pub(crate) struct Connections {
    broker: Broker,
    response_budget: Arc<ResponseBudget>,
    request_share_bytes: usize,
    open_max_count: usize,
    permits: Arc<Semaphore>,
    socket_permits: Arc<Semaphore>,
    /// Connections that may be strangers, the oldest first.
    newcomers: Vec<Weak<Connection>>,
    windows: Arc<Semaphore>,
    streams_max_count: u32,
    handshake_max: Duration,
    threads: usize,
    /// When the log last said that connections are refused.
    logged_at: Option<Instant>,
}

impl Connections {
    pub(crate) fn new(
        broker: Broker,
        options: &Options,
        response_budget: Arc<ResponseBudget>,
        request_share_bytes: usize,
    ) -> Connections {
        let windows = options.windows_bytes_max.min(Semaphore::MAX_PERMITS);
        Connections {
            broker,
            response_budget,
            request_share_bytes,
            open_max_count: options.connections_max_count,
            permits: Arc::new(Semaphore::new(options.connections_max_count)),
            socket_permits: Arc::new(Semaphore::new(SOCKET_CONNECTIONS_MAX_COUNT)),
            newcomers: Vec::new(),
            windows: Arc::new(Semaphore::new(windows)),
            streams_max_count: options.connection_streams_max_count,
            handshake_max: Duration::from_millis(options.handshake_ms_max),
            threads: options.threads_count,
            logged_at: None,
        }
    }

    /// Serves until `stopped` is ready. Then accepts no more connections, and returns when the last one has ended. Each
    /// request carries its [`Connection`] in its extensions. Dropping the future closes all connections.
    pub(crate) async fn serve<S>(
        mut self,
        listeners: Listeners,
        service: S,
        stopped: impl Future<Output = ()>,
    ) where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send + 'static,
    {
        let stopping = CancellationToken::new();
        let workers = Workers::start("grpc", self.threads, || {});
        // A wave of handshakes must not hold up the connections that are open.
        let handshakes = Workers::start(
            "tls",
            usize::from(self.broker.tls().is_some()),
            mq_broker::auth::yield_to_clients,
        );
        let mut open = JoinSet::new();
        let mut stopped = pin!(stopped);
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut stopped => break,
                Some(_) = open.join_next() => continue,
                accepted = listeners.accept() => accepted,
            };
            let (incoming, session) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.warn(&format!("could not accept a connection: {error}"));
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            // Dropping a connection closes it: the client learns at once that it should try another broker.
            let Some(permit) = self.acquire_permit(&incoming).await else { continue };
            let response_share_bytes = self.response_budget.share_bytes();
            let connection =
                Arc::new(Connection::new(session, response_share_bytes, self.request_share_bytes));
            self.response_budget.add(&connection);
            self.add_newcomer(&connection);
            let ((builder, window), worker) = (self.builder(), workers.assign());
            let runtime = worker.runtime.clone();
            let serving = Serving {
                broker: self.broker.clone(),
                connection,
                builder,
                handshakes: handshakes.assign().runtime,
                handshake_max: self.handshake_max,
                stopping: stopping.clone(),
            };
            let service = service.clone();
            let serving = async move {
                let _held = (permit, window, worker);
                serving.connection.close.run_until_cancelled(serving.run(incoming, service)).await;
            };
            open.spawn_on(serving, &runtime);
        }
        drop(listeners);
        stopping.cancel();
        while open.join_next().await.is_some() {}
    }

    async fn acquire_permit(&mut self, incoming: &Incoming) -> Option<OwnedSemaphorePermit> {
        if let Incoming::Socket(_) = incoming {
            return Arc::clone(&self.socket_permits).try_acquire_owned().ok();
        }
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Some(permit);
        }
        if let Some(stranger) = self.choose_stranger() {
            stranger.close.cancel();
            return timeout(EVICTION_WAIT, Arc::clone(&self.permits).acquire_owned()).await.ok()?.ok();
        }
        self.warn(&format!(
            "connections are refused: as many are open as may be ({}); raise limits.connections_max, and the limit on \
             open files if that is lower",
            self.open_max_count
        ));
        None
    }

    /// The connection that must give way to a new one.
    fn choose_stranger(&self) -> Option<Arc<Connection>> {
        if self.broker.authority().mode() != Mode::Enforce {
            return None;
        }
        let newcomers = self.newcomers.iter().filter_map(Weak::upgrade);
        let mut strangers =
            Vec::from_iter(newcomers.filter(|it| !it.is_admitted() && !it.close.is_cancelled()));
        let chosen = mq_broker::auth::choose_eviction(strangers.iter().map(|it| it.session.address.ip()))?;
        Some(strangers.swap_remove(chosen))
    }

    fn add_newcomer(&mut self, connection: &Arc<Connection>) {
        if self.newcomers.len() >= 2 * (self.open_max_count + SOCKET_CONNECTIONS_MAX_COUNT) {
            self.newcomers.retain(|weak| weak.upgrade().is_some_and(|it| !it.is_admitted()));
        }
        self.newcomers.push(Arc::downgrade(connection));
    }

    /// Many connections may be refused in a short time, but only a few of them are logged.
    fn warn(&mut self, line: &str) {
        if self.logged_at.is_none_or(|logged_at| logged_at.elapsed() >= REFUSAL_LOG_INTERVAL) {
            self.logged_at = Some(Instant::now());
            tracing::warn!("{line}");
        }
    }

    /// The HTTP settings of a new connection, with the permit for its flow-control window.
    fn builder(&self) -> (Builder<TokioExecutor>, Option<OwnedSemaphorePermit>) {
        let most = u32::try_from(self.windows.available_permits() / WINDOW_PART).unwrap_or(u32::MAX);
        let window = most.min(CONNECTION_WINDOW_BYTES_MAX);
        let taken = Arc::clone(&self.windows).try_acquire_many_owned(window).ok();
        let taken = taken.filter(|_| window > WINDOW_BYTES_MIN);
        let window = if taken.is_some() { window } else { WINDOW_BYTES_MIN };
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .http1() // grpc-web
            .timer(TokioTimer::new())
            .header_read_timeout(self.handshake_max)
            .max_buf_size(HTTP1_BUFFER_BYTES_MAX);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_frame_size(window.clamp(FRAME_BYTES_MIN, FRAME_BYTES_MAX))
            .initial_stream_window_size(window.min(STREAM_WINDOW_BYTES_MAX))
            .initial_connection_window_size(window)
            .max_concurrent_streams(self.streams_max_count)
            .max_header_list_size(HEADER_LIST_BYTES_MAX)
            .max_send_buf_size(SEND_BUFFER_BYTES_MAX)
            .max_local_error_reset_streams(LOCAL_ERROR_RESETS_MAX_COUNT)
            .max_pending_accept_reset_streams(PENDING_ACCEPT_RESETS_MAX_COUNT)
            .keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        (builder, taken)
    }
}

/// What is needed to serve one connection.
struct Serving {
    broker: Broker,
    connection: Arc<Connection>,
    builder: Builder<TokioExecutor>,
    /// The runtime for the handshake of TLS.
    handshakes: Handle,
    handshake_max: Duration,
    stopping: CancellationToken,
}

impl Serving {
    /// Serves the connection until it ends. Errors are the client's mistakes, and nothing here depends on them.
    async fn run<S>(&self, incoming: Incoming, service: S)
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send + 'static,
    {
        let deadline = Instant::now() + self.handshake_max;
        let opened =
            timeout_at(deadline, incoming.open(&self.broker, &self.connection.session, &self.handshakes));
        let Some(Ok(Ok((stream, client)))) = self.stopping.run_until_cancelled(opened).await else { return };
        let connection = Arc::clone(&self.connection);
        let service = tower::ServiceBuilder::new()
            .map_request(move |request: Request<hyper::body::Incoming>| {
                let mut request = request.map(Body::new);
                request.extensions_mut().insert(Arc::clone(&connection));
                request.extensions_mut().insert(client.clone());
                request
            })
            .service(service);
        let handshake_done = CancellationToken::new();
        let stream = TokioIo::new(HandshakeStream::new(stream, handshake_done.clone()));
        let mut served = pin!(self.builder.serve_connection(stream, TowerToHyperService::new(service)));
        let handshake_is_late = async {
            if timeout_at(deadline, handshake_done.cancelled()).await.is_ok() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            _ = &mut served => return,
            () = handshake_is_late => return,
            () = self.stopping.cancelled() => {}
            () = self.until_overstayed() => {}
        }
        served.as_mut().graceful_shutdown();
        if timeout(STRANGER_PATIENCE, &mut served).await.is_err() && !self.is_stranger() {
            let _ = served.await;
        }
    }

    /// Completes when the connection has been open for a while, and is a stranger.
    async fn until_overstayed(&self) {
        while !self.connection.is_admitted() {
            sleep(self.handshake_max).await;
            if self.is_stranger() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    fn is_stranger(&self) -> bool {
        !self.connection.is_admitted() && self.broker.authority().mode() == Mode::Enforce
    }
}
