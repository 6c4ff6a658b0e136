//! The HTTP connections of a server: how much each client may send ahead, and when a connection is closed.
//!
//! In HTTP/2 a client may send as many bytes ahead as its flow-control window allows, whether anybody reads them or
//! not. All windows therefore come out of one budget. A new connection gets a part of what is left: a large window
//! while few connections are open, a small one when there are many.

use crate::connection::Connection;
use crate::handshake_stream::HandshakeStream;
use crate::http_listeners::{Incoming, Stream, incoming};
use crate::listeners::{Ports, serve_each};
use crate::pool::{ConnectionSlot, Pool};
use crate::request_body;
use http::{Request, Response, Version};
use hyper::body::Body;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use mq_broker::memory::Permit;
use mq_broker::tls::Port;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, UnixListener};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::body::Body as RequestBody;
use tower::{BoxError, Service, ServiceExt};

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
/// Header lists beyond this are refused, in bytes. A token that names 200 groups has 10 to 20 KiB.
const HEADER_LIST_BYTES_MAX: u32 = 32 << 10;
/// The size of each buffer of an HTTP/1 connection, in bytes.
const HTTP1_BUFFER_BYTES_MAX: usize = 64 << 10;
/// How long a connection of HTTP/1 is kept without a request. A POST that crosses the close cannot be repeated safely, so this
/// is longer than proxies keep theirs: nginx and AWS for 60 s, Google for 600 s.
const HTTP1_IDLE_TIME_MAX: Duration = Duration::from_secs(620);
/// How much of one stream's responses HTTP/2 buffers beyond the message that is being sent, in bytes.
const SEND_BUFFER_BYTES_MAX: usize = 64 << 10;
/// Streams that we reset after a client's error, before the connection is closed.
const LOCAL_ERROR_RESETS_MAX_COUNT: usize = 100;
/// Streams reset by the client before we accepted them, before the connection is closed; at least as many as may be open.
/// While the broker stalls, a well-behaved client resets each call whose deadline passes, and may begin another.
const PENDING_ACCEPT_RESETS_MAX_COUNT: usize = 512;
/// A connection without traffic is pinged this often.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// A connection of HTTP/2 is closed if the client's host accepts no data, such as a ping, for this long.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(30);

/// A protocol on top of HTTP.
#[derive(Clone, Copy, Debug)]
pub struct HttpProtocol {
    /// The listener's name in sessions, e.g. `grpc`.
    pub name: &'static str,
    /// Decides what TLS offers.
    pub port: Port,
    /// The log's words for a client that speaks no HTTP, after "is disconnected from".
    pub wrong_port: &'static str,
    /// A connection whose client does not answer a ping in this time is closed.
    pub ping_timeout: Duration,
}

/// Serves HTTP/2 and HTTP/1 until the front end stops and the last connection has ended. Each request carries its
/// [`HttpClient`](crate::HttpClient). On `socket`, root and the user of this process are administrators without a login.
/// `held` are connections to the ports from which nothing was read yet.
pub async fn serve_http<S, B>(
    Ports { pool, listeners, stopping }: Ports,
    socket: Option<UnixListener>,
    held: Vec<(TcpStream, SocketAddr)>,
    protocol: HttpProtocol,
    service: S,
) where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
{
    let (pool, stopping) = (&pool, &stopping);
    let serve = move |slot: ConnectionSlot, incoming| {
        let (builder, window) = builder(pool, protocol);
        let (pool, connection) = (Arc::clone(pool), Arc::clone(&slot.connection));
        let serving = Serving { pool, connection, builder, protocol, stopping: stopping.clone() };
        let service = service.clone();
        async move {
            let _held = (slot, window);
            serving.connection.close.run_until_cancelled(serving.run(incoming, service)).await;
        }
    };
    serve_each(pool, protocol.name, incoming(pool, listeners, socket, held, protocol.name), stopping, serve)
        .await;
}

/// The HTTP settings of a new connection, with the permit for its flow-control window.
fn builder(pool: &Pool, protocol: HttpProtocol) -> (Builder<TokioExecutor>, Option<Permit>) {
    let most = u32::try_from(pool.windows.available_bytes() / WINDOW_PART).unwrap_or(u32::MAX);
    let window = most.min(CONNECTION_WINDOW_BYTES_MAX);
    let taken = pool.windows.try_acquire(window as usize);
    let taken = taken.filter(|_| window > WINDOW_BYTES_MIN);
    let window = if taken.is_some() { window } else { WINDOW_BYTES_MIN };
    // Each connection keeps a read buffer of this size, which only a permit accounts for.
    let frame_bytes = if taken.is_some() { window.min(FRAME_BYTES_MAX) } else { FRAME_BYTES_MIN };
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1() // grpc-web
        .timer(TokioTimer::new())
        .header_read_timeout(HTTP1_IDLE_TIME_MAX)
        .max_buf_size(HTTP1_BUFFER_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_frame_size(frame_bytes)
        .initial_stream_window_size(window.min(STREAM_WINDOW_BYTES_MAX))
        .initial_connection_window_size(window)
        .max_concurrent_streams(pool.limits.connection_streams_max_count)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .max_send_buf_size(SEND_BUFFER_BYTES_MAX)
        .max_local_error_reset_streams(LOCAL_ERROR_RESETS_MAX_COUNT)
        .max_pending_accept_reset_streams(
            PENDING_ACCEPT_RESETS_MAX_COUNT.max(pool.limits.connection_streams_max_count as usize),
        )
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(protocol.ping_timeout);
    (builder, taken)
}

/// What is needed to serve one connection.
struct Serving {
    pool: Arc<Pool>,
    connection: Arc<Connection>,
    builder: Builder<TokioExecutor>,
    protocol: HttpProtocol,
    stopping: CancellationToken,
}

impl Serving {
    /// Serves the connection until it ends. Errors are the client's mistakes, and nothing here depends on them.
    async fn run<S, B>(&self, incoming: Incoming, service: S)
    where
        S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send + 'static,
        B: Body<Data: Send, Error: Into<BoxError>> + Send + 'static,
    {
        let deadline = Instant::now() + self.pool.limits.handshake_max();
        let opened =
            timeout_at(deadline, incoming.open(&self.pool, self.protocol.port, Arc::clone(&self.connection)));
        let Some(Ok(Ok((stream, client)))) = self.stopping.run_until_cancelled(opened).await else { return };
        let client = Arc::new(client);
        let handshake_done = CancellationToken::new();
        let first_request = handshake_done.clone();
        let service = service.map_request(move |mut request: Request<hyper::body::Incoming>| {
            if request.version() < Version::HTTP_2 {
                first_request.cancel();
            }
            request.extensions_mut().insert(Arc::clone(&client));
            request_body::wrap(request)
        });
        let stream = TokioIo::new(HandshakeStream::new(stream, handshake_done.clone(), detect_dead_host));
        let mut served = pin!(self.builder.serve_connection(stream, TowerToHyperService::new(service)));
        let handshake_is_late = async {
            if timeout_at(deadline, handshake_done.cancelled()).await.is_ok() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            ended = &mut served => {
                if ended.is_err_and(|error| is_another_protocol(&*error)) {
                    let (address, wrong_port) = (self.connection.session.address, self.protocol.wrong_port);
                    self.pool.warn(&format!("the client at {address} is disconnected from {wrong_port}"));
                }
                return;
            }
            () = handshake_is_late => return,
            () = self.stopping.cancelled() => {}
            () = self.pool.until_overstayed(&self.connection) => {}
        }
        served.as_mut().graceful_shutdown();
        if timeout(STRANGER_PATIENCE, &mut served).await.is_err() && !self.pool.is_stranger(&self.connection)
        {
            let _ = served.await;
        }
    }
}

/// The kernel of a blocked process still acknowledges pings, so a dead host can be detected before the ping timeout. HTTP/1
/// is exempt, because its clients pause a response by not reading the socket.
fn detect_dead_host(stream: &Stream) {
    if let Stream::Left(stream) = stream {
        // If this fails, the ping timeout still applies.
        _ = stream.with_socket(|socket| {
            mq_broker::platform().set_unacknowledged_timeout(socket.as_fd(), UNACKNOWLEDGED_MAX)
        });
    }
}

/// Whether a connection has ended because its first bytes are no HTTP.
fn is_another_protocol(error: &(dyn std::error::Error + 'static)) -> bool {
    error.downcast_ref::<hyper::Error>().is_some_and(|error| error.is_parse() && !error.is_parse_too_large())
}
