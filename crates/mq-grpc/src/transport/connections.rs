//! The HTTP connections of a server: how many may be open, how much each client may send ahead, and when a connection
//! is closed.
//!
//! In HTTP/2 a client may send as many bytes ahead as its flow-control window allows, whether anybody reads them or
//! not. All windows therefore come out of one budget. A new connection gets a part of what is left: a large window
//! while few connections are open, a small one when there are many.

use super::connection::Connection;
use super::response_budget::ResponseBudget;
use super::workers::Workers;
use crate::server::Options;
use http::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use mq_broker::Session;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, sleep};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::Service;

/// The name of this listener in the configuration.
const LISTENER: &str = "grpc";
/// How long a client may take to close its side of a connection after the broker has closed its own.
const LINGER_MAX: Duration = Duration::from_millis(500);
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
/// The length of the HTTP/2 preface ("PRI * HTTP/2.0" and so on), in bytes. No HTTP/1 request that we serve is shorter.
const PREFACE_BYTES: usize = 24;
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
    response_budget: Arc<ResponseBudget>,
    request_share_bytes: usize,
    open_max_count: usize,
    permits: Arc<Semaphore>,
    windows: Arc<Semaphore>,
    streams_max_count: u32,
    handshake_max: Duration,
    threads: usize,
}

impl Connections {
    pub(crate) fn new(
        options: &Options,
        response_budget: Arc<ResponseBudget>,
        request_share_bytes: usize,
    ) -> Connections {
        let windows = options.windows_bytes_max.min(Semaphore::MAX_PERMITS);
        Connections {
            response_budget,
            request_share_bytes,
            open_max_count: options.connections_max_count,
            permits: Arc::new(Semaphore::new(options.connections_max_count)),
            windows: Arc::new(Semaphore::new(windows)),
            streams_max_count: options.connection_streams_max_count,
            handshake_max: Duration::from_millis(options.handshake_ms_max),
            threads: options.threads_count,
        }
    }

    /// Serves until `stopped` is ready. Then accepts no more connections, and returns when the last one has ended. Each
    /// request carries its [`Connection`] in its extensions. Dropping the future closes all connections.
    pub(crate) async fn serve<S>(self, listener: TcpListener, service: S, stopped: impl Future<Output = ()>)
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send + 'static,
    {
        let stopping = CancellationToken::new();
        let workers = Workers::start(self.threads);
        let mut open = JoinSet::new();
        let mut stopped = pin!(stopped);
        let mut logged_at: Option<Instant> = None;
        // Many connections may be refused in a short time, but only a few of them are logged.
        let mut should_log = move || {
            let is_due = logged_at.is_none_or(|logged_at| logged_at.elapsed() >= REFUSAL_LOG_INTERVAL);
            logged_at = if is_due { Some(Instant::now()) } else { logged_at };
            is_due
        };
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut stopped => break,
                Some(_) = open.join_next() => continue,
                accepted = listener.accept() => accepted,
            };
            let accepted =
                accepted.and_then(|(stream, address)| stream.into_std().map(|stream| (stream, address)));
            let (stream, address) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    if should_log() {
                        tracing::warn!(%error, "the gRPC port could not accept a connection");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
                if should_log() {
                    tracing::warn!(
                        open = self.open_max_count,
                        "connections are refused: as many are open as may be; raise limits.connections_max, and the limit on \
                         open files if that is lower"
                    );
                }
                continue; // dropped, which closes it: the client learns at once that it should try another broker
            };
            let response_share_bytes = self.response_budget.share_bytes();
            let session = Session::anonymous(address, LISTENER);
            let connection =
                Arc::new(Connection::new(session, response_share_bytes, self.request_share_bytes));
            self.response_budget.add(&connection);
            let (service, stopping) = (service.clone(), stopping.clone());
            let (builder, window) = self.builder();
            let handshake_max = self.handshake_max;
            let worker = workers.assign();
            let runtime = worker.runtime.clone();
            let serving = async move {
                let _held = (permit, window, worker);
                // Made on the worker's thread, because a socket belongs to the runtime that it is made on.
                match TcpStream::from_std(stream) {
                    Ok(stream) => run(&builder, stream, &connection, service, stopping, handshake_max).await,
                    Err(error) => tracing::warn!(%error, "a connection could not be served"),
                }
            };
            open.spawn_on(serving, &runtime);
        }
        drop(listener);
        stopping.cancel();
        while open.join_next().await.is_some() {}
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

/// Serves one connection until it ends.
async fn run<S>(
    builder: &Builder<TokioExecutor>,
    stream: TcpStream,
    connection: &Arc<Connection>,
    service: S,
    stopping: CancellationToken,
    handshake_max: Duration,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    // With Nagle's algorithm, a small response would wait until the previous one is acknowledged: tens of milliseconds.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, client = %connection.session, "the connection ended before it began");
        return;
    }
    let named = Arc::clone(connection);
    let service = tower::ServiceBuilder::new()
        .map_request(move |request: Request<hyper::body::Incoming>| {
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(Arc::clone(&named));
            request
        })
        .service(service);
    let handshake_done = CancellationToken::new();
    let stream = HandshakeStream {
        stream,
        left_bytes: PREFACE_BYTES,
        handshake_done: handshake_done.clone(),
        linger: None,
    };
    let mut served = pin!(builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(service)));
    let mut handshake_timeout = pin!(async {
        if tokio::time::timeout(handshake_max, handshake_done.cancelled()).await.is_ok() {
            std::future::pending::<()>().await;
        }
    });
    let mut is_stopping = false;
    loop {
        tokio::select! {
            // Errors are the client's mistakes. hyper has answered them, and nothing here depends on them.
            _ = &mut served => return,
            () = connection.close.cancelled() => return,
            () = &mut handshake_timeout => return,
            () = stopping.cancelled(), if !is_stopping => {
                is_stopping = true;
                served.as_mut().graceful_shutdown();
            }
        }
    }
}

/// A socket that notices when its client has sent the first bytes of a protocol. If they do not come in time, the
/// connection is closed.
struct HandshakeStream {
    stream: TcpStream,
    /// How many of these bytes are still to come.
    left_bytes: usize,
    handshake_done: CancellationToken,
    /// Ends the wait for the client to close its side. `None`: this side is still open.
    linger: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for HandshakeStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if self.left_bytes > 0 {
            self.left_bytes = self.left_bytes.saturating_sub(buffer.filled().len() - before);
            if self.left_bytes == 0 {
                self.handshake_done.cancel();
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for HandshakeStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Discards what the client still sends. Closing a socket with unread data resets the connection, and the client
    /// could miss its last responses.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let HandshakeStream { stream, linger, .. } = self.get_mut();
        if linger.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
        }
        let linger = linger.get_or_insert_with(|| Box::pin(sleep(LINGER_MAX)));
        let mut discarded = [0; FRAME_BYTES_MIN as usize];
        while linger.as_mut().poll(context).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
