//! The admin HTTP port: metrics, liveness, readiness and the log level.
//!
//! The port is open from before recovery until the broker has stopped. It can change nothing but the log level.
//! Clients log in as on the gRPC port, and need the permission to describe the cluster, or to alter it. Web pages
//! are kept out as there.

use crate::config::LogLevel;
use crate::telemetry::LogLevelHandle;
use axum::Router;
use axum::extract::{DefaultBodyLimit, Extension, Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use mq_auth::{AuditedChange, ConnectionLogins, Permission, choose_eviction};
use mq_broker::access::{Mode, Operation};
use mq_broker::api::Error;
use mq_broker::tls::{self, Accepted, Port, Stream, Tls};
use mq_broker::{Acceptor, Broker, Session, StartProgress};
use mq_port::{HttpGuard, HttpOptions, Protection};
use parking_lot::Mutex;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tower::{Layer, ServiceExt};

/// Concurrent connections. A further one ends another, or idle strangers would keep health probes out.
const CONNECTIONS_MAX: usize = 32;
/// How long a connection may take to send the headers of a request.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection may take for the handshake of TLS.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the response to a request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest life of a connection, so that a client that reads too slowly does not occupy one for ever.
const CONNECTION_LIFE_MAX: Duration = Duration::from_secs(600);
/// The least time between two lines about clients of another protocol, which reconnect at once.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The largest body of a request, in bytes.
const BODY_BYTES_MAX: usize = 4 << 10;
/// The read buffer of a connection, in bytes.
const CONNECTION_BUFFER_BYTES_MAX: usize = 64 << 10;
/// The most problems that one response lists.
const PROBLEMS_MAX: usize = 100;
/// The format that `Metrics::encode` writes (<https://prometheus.io/docs/specs/om/open_metrics_spec/>).
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The state behind all routes.
pub(crate) struct Admin {
    /// Set once the broker has started.
    broker: OnceLock<Broker>,
    /// What the broker waits for until then.
    pub(crate) progress: StartProgress,
    level_handle: LogLevelHandle,
    tls: Option<Arc<Tls>>,
    public_health_checks: bool,
    guard: HttpGuard,
    /// When a client of another protocol was last logged.
    warned_at: Mutex<Option<Instant>>,
}

/// The client of a connection. Each of its requests carries it.
struct Client {
    /// `None`: the client should have used TLS.
    logins: Option<ConnectionLogins>,
    has_tls: bool,
    has_user: HasUser,
}

/// Whether a user has made an allowed request on a connection.
pub(crate) type HasUser = Arc<AtomicBool>;

/// An open connection.
struct Connection {
    ip: IpAddr,
    has_user: HasUser,
    task: JoinHandle<()>,
}

impl Admin {
    /// The state before the broker has started.
    pub(crate) fn new(
        level_handle: LogLevelHandle,
        tls: Option<Arc<Tls>>,
        public_health_checks: bool,
        http: HttpOptions,
    ) -> Admin {
        let guard = HttpGuard::new("admin", http);
        Admin {
            broker: OnceLock::new(),
            progress: StartProgress::default(),
            level_handle,
            tls,
            public_health_checks,
            guard,
            warned_at: Mutex::new(None),
        }
    }

    /// Reports that the broker has started. Call once.
    pub(crate) fn started(&self, broker: Broker) {
        assert!(self.broker.set(broker).is_ok(), "a broker starts once");
    }

    fn warn_of_wrong_port(&self, client: SocketAddr) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                "the client at {client} is disconnected from the admin port: it does not speak HTTP/1, which this \
                 port is for; clients use grpc.listen, kafka.listen or amqp.listen, and TLS needs tls.dir"
            );
        }
    }
}

/// Serves this listener until `stopped` is cancelled.
pub(crate) async fn serve(listener: TcpListener, admin: Arc<Admin>, stopped: CancellationToken) {
    let mut connections = Vec::new();
    let mut acceptor = Acceptor::new("admin", |context| listener.poll_accept(context));
    while let Some((stream, address)) = stopped.run_until_cancelled(acceptor.accept()).await {
        make_room(&mut connections).await;
        let (stopped, has_user) = (stopped.clone(), HasUser::default());
        let served = serve_connection(Arc::clone(&admin), stream, address, Arc::clone(&has_user));
        let task = tokio::spawn(async move {
            stopped.run_until_cancelled(tokio::time::timeout(CONNECTION_LIFE_MAX, served)).await;
        });
        connections.push(Connection { ip: address.ip(), has_user, task });
    }
}

/// If no place is free, ends the oldest connection of the address that has most. Those of users go last.
async fn make_room(connections: &mut Vec<Connection>) {
    connections.retain(|connection| !connection.task.is_finished());
    if connections.len() < CONNECTIONS_MAX {
        return;
    }
    let all = 0..connections.len();
    let strangers =
        Vec::from_iter(all.clone().filter(|at| !connections[*at].has_user.load(Ordering::Relaxed)));
    let candidates = if strangers.is_empty() { all.collect() } else { strangers };
    let chosen = choose_eviction(candidates.iter().map(|at| connections[*at].ip)).expect("the port is full");
    let task = connections.remove(candidates[chosen]).task;
    task.abort();
    let _ = task.await; // until the socket is closed, or a flood could use up the file descriptors
}

/// Other errors than a wrong protocol are ignored: hyper has answered invalid requests already, and nothing else depends on them.
pub(crate) async fn serve_connection(
    admin: Arc<Admin>,
    socket: TcpStream,
    address: SocketAddr,
    has_user: HasUser,
) {
    let session = Session::anonymous(address, "admin");
    let accepted = match &admin.tls {
        None => Accepted::Allowed(Stream::Left(socket)),
        Some(tls) => match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(Port::Admin, socket)).await {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
                let Some(broker) = admin.broker.get() else { return };
                return broker.authority().audit_refused_connection(&session, &error);
            }
            _ => return,
        },
    };
    let (logins, stream) = match accepted {
        Accepted::Allowed(stream) => {
            (Some(ConnectionLogins::new(session, tls::certificate_of(&stream))), stream)
        }
        Accepted::NeedsTls(socket) => (None, Stream::Left(socket)),
    };
    let client = Client { logins, has_tls: matches!(stream, Stream::Right(_)), has_user };
    let routes = routes(Arc::clone(&admin)).layer(Extension(Arc::new(client)));
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS_TIMEOUT)
        .max_buf_size(CONNECTION_BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes))
        .await;
    if served.is_err_and(|error| error.is_parse() && !error.is_parse_too_large()) {
        admin.warn_of_wrong_port(address);
    }
}

fn routes(admin: Arc<Admin>) -> Router {
    Router::new()
        .route("/livez", get(async || "alive\n"))
        .route("/readyz", get(ready))
        .route("/primary", get(primary))
        .route("/metrics", get(metrics))
        .route("/log-level", get(level).put(set_level))
        .fallback(async || {
            (StatusCode::NOT_FOUND, "there are /metrics, /livez, /readyz, /primary and /log-level\n")
        })
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn_with_state(Arc::clone(&admin), authorize))
        .layer(from_fn_with_state(Arc::clone(&admin), guard))
        .layer(from_fn(in_time))
        .with_state(admin)
}

/// Refuses the requests of foreign web pages, and answers the preflights of allowed ones, which carry no login.
async fn guard(
    State(admin): State<Arc<Admin>>,
    Extension(client): Extension<Arc<Client>>,
    request: Request,
    next: Next,
) -> Response {
    let is_enforced = match admin.broker.get() {
        Some(broker) => broker.authority().mode() == Mode::Enforce,
        // The mode is not known yet. A refused liveness probe would have a broker killed in the middle of its recovery.
        None => request.uri().path() == "/livez",
    };
    let protection = match (client.has_tls, is_enforced) {
        (true, _) => Protection::Tls,
        (false, true) => Protection::Login,
        (false, false) => Protection::None,
    };
    if let Err(refusal) = admin.guard.check(&request, protection) {
        return ([(header::CONNECTION, "close")], refusal.response()).into_response();
    }
    // The layer of CORS answers every OPTIONS with 200, which a load balancer's probe would take for "ready".
    if !request.headers().contains_key(header::ORIGIN) {
        return next.run(request).await;
    }
    let Ok(response) = admin.guard.cors([Method::GET, Method::PUT]).layer(next).oneshot(request).await;
    response
}

/// Lets a request through, with its [`Session`], if its client has the permission. A public health check has none.
async fn authorize(
    State(admin): State<Arc<Admin>>,
    Extension(client): Extension<Arc<Client>>,
    mut request: Request,
    next: Next,
) -> Response {
    let refuse =
        |status, why: &str| (status, [(header::CONNECTION, "close")], format!("{why}\n")).into_response();
    let Some(logins) = &client.logins else {
        return refuse(StatusCode::BAD_REQUEST, "this port needs TLS: use https://");
    };
    let is_check =
        request.method() == Method::GET && matches!(request.uri().path(), "/livez" | "/readyz" | "/primary");
    let is_public = is_check && admin.public_health_checks;
    let Some(broker) = admin.broker.get() else {
        // Users and rules are not known yet. A broker with TLS is taken to have some.
        return match is_public || (is_check && admin.tls.is_none()) {
            true => next.run(request).await,
            false => refuse(StatusCode::SERVICE_UNAVAILABLE, "the broker is starting"),
        };
    };
    let (authority, authorization) =
        (broker.authority(), request.headers_mut().remove(header::AUTHORIZATION));
    let session = logins.session(authority, authorization.as_ref().map(HeaderValue::as_bytes)).await;
    let operation = if request.method().is_safe() { Operation::Describe } else { Operation::Alter };
    let permission = Permission::cluster(operation);
    if is_public && (session.method().is_none() || !authority.allows(&session, permission)) {
        return next.run(request).await;
    }
    match authority.authorize(&session, permission) {
        Ok(()) => {
            if session.method().is_some() {
                client.has_user.store(true, Ordering::Relaxed);
            }
            request.extensions_mut().insert(session);
            next.run(request).await
        }
        Err(error @ Error::Forbidden { .. }) => refuse(StatusCode::FORBIDDEN, &error.to_string()),
        Err(error) => {
            let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"mq\"")];
            (challenge, refuse(StatusCode::UNAUTHORIZED, &error.to_string())).into_response()
        }
    }
}

async fn in_time(request: Request, next: Next) -> Response {
    match tokio::time::timeout(REQUEST_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => (StatusCode::REQUEST_TIMEOUT, "the request took too long\n").into_response(),
    }
}

/// Whether the broker is ready; if so, with its problems, which do not make it unready. A public check gets none.
async fn ready(State(admin): State<Arc<Admin>>, session: Option<Extension<Session>>) -> (StatusCode, String) {
    let unready = |why: &str| (StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
    let Some(broker) = admin.broker.get() else {
        let state = admin.progress.awaited().unwrap_or("its log shows its progress");
        return unready(&format!("the broker is starting: {state}\n"));
    };
    if broker.is_stopping() {
        return unready("the broker is stopping\n");
    }
    if let Some(fault) = broker.withdrawal() {
        return unready(&format!("the broker is disconnecting its clients: {fault}\n"));
    }
    if let Some(fault) = broker.authentication_fault() {
        return unready(&format!("the broker cannot authenticate clients: {fault}\n"));
    }
    if !broker.is_ready() {
        return unready("the broker's replicas are catching up\n");
    }
    let findings = session
        .into_iter()
        .flat_map(|Extension(session)| broker.with_session(session).diagnosis().broker_health());
    let findings = findings.map(|found| format!("{} {}: {}", found.code, found.subject, found.message));
    let lines = std::iter::once("ready".to_owned()).chain(at_most(PROBLEMS_MAX, findings.collect()));
    (StatusCode::OK, lines.collect::<Vec<_>>().join("\n") + "\n")
}

/// Whether the broker is ready and its cluster accepts writes, for a load balancer in front of a primary and its standby.
async fn primary(State(admin): State<Arc<Admin>>) -> (StatusCode, String) {
    match admin.broker.get().and_then(Broker::why_not_writable) {
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
        None => ready(State(admin), None).await,
    }
}

/// The first `lines_max` lines, followed by the number of lines left out.
fn at_most(lines_max: usize, mut lines: Vec<String>) -> Vec<String> {
    let rest = lines.len().saturating_sub(lines_max);
    lines.truncate(lines_max);
    if rest > 0 {
        lines.push(format!("and {rest} more"));
    }
    lines
}

async fn metrics(State(admin): State<Arc<Admin>>) -> Response {
    match admin.broker.get() {
        Some(broker) => ([(header::CONTENT_TYPE, METRICS_TYPE)], broker.metrics().encode()).into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the broker is starting\n").into_response(),
    }
}

async fn level(State(admin): State<Arc<Admin>>) -> String {
    format!("{}\n", admin.level_handle.level().as_str())
}

async fn set_level(
    State(admin): State<Arc<Admin>>,
    Extension(session): Extension<Session>,
    body: String,
) -> (StatusCode, String) {
    match body.trim().parse::<LogLevel>() {
        Ok(level) => {
            let before = admin.level_handle.level();
            admin.level_handle.set(level.clone());
            if admin.broker.get().is_some_and(|broker| broker.authority().mode() != Mode::Open) {
                AuditedChange::begin(&session, &format!("set the log's level to {}", level.as_str()))
                    .end(&Ok(()));
            }
            tracing::info!(before = before.as_str(), now = level.as_str(), "the log's level was changed");
            (StatusCode::OK, format!("{}\n", level.as_str()))
        }
        Err(error) => (StatusCode::BAD_REQUEST, format!("{:?} is not a level; {error}\n", body.trim())),
    }
}
