//! The connections of all ports: how many may be open, which thread serves each, and their handshakes of TLS.
//!
//! While rules are enforced, a connection on which nobody has logged in is a *stranger*. It is closed after a while, and
//! at once if a new connection needs its slot. So strangers cannot keep users out by taking all connections.

use crate::call_budget::FollowLimit;
use crate::connection::Connection;
use crate::limits::{ENVELOPE_BYTES, Limits};
use crate::request_budget::RequestBudget;
use crate::workers::{WorkerSlot, Workers};
use mq_broker::access::Mode;
use mq_broker::api::Error;
use mq_broker::memory::{Budget, Purpose};
use mq_broker::responses::{RETRY_AFTER_MS, ResponseShare};
use mq_broker::tls::{self, Accepted, Port, Stream};
use mq_broker::{Broker, Session, WeakList};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Requests of the largest size that may arrive at the same time. Further ones wait.
const LARGEST_REQUESTS_ARRIVING_MAX_COUNT: usize = 16;
/// Connections on the socket in the data directory. They do not count among the others, so that an operator gets in when
/// the ports are full.
const LOCAL_CONNECTIONS_MAX_COUNT: usize = 16;
/// Further connections on the gRPC port when all others are taken. They serve only the calls of operators, and the oldest
/// gives way to a new one.
const OPERATOR_CONNECTIONS_MAX_COUNT: usize = 16;
/// How long a new connection waits for the stranger's connection that is closed for it.
const EVICTION_WAIT: Duration = Duration::from_millis(100);
/// How often the log says that connections are refused.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The connections of all ports of one broker. Dropping this ends their threads.
pub struct Pool {
    /// The broker that the clients call.
    pub broker: Broker,
    /// The limits of all ports.
    pub limits: Limits,
    /// The memory for requests.
    pub request_budget: RequestBudget,
    /// The memory for responses.
    responses: Budget,
    /// The partitions that readers may follow.
    pub follow_limit: FollowLimit,
    /// The flow-control windows of HTTP/2, in bytes.
    pub(crate) windows: Budget,
    permits: Arc<Semaphore>,
    local_permits: Arc<Semaphore>,
    operator_permits: Arc<Semaphore>,
    /// The connections that have had those, the oldest first.
    of_operators: Mutex<VecDeque<CancellationToken>>,
    call_permits: Arc<Semaphore>,
    /// Connections that may be strangers, the oldest first.
    newcomers: Mutex<WeakList<Connection>>,
    /// When the log last said that connections are refused.
    logged_at: Mutex<Option<Instant>>,
    workers: Workers,
    /// A thread of low priority, so that a wave of handshakes does not hold up the connections that are open.
    handshakes: Workers,
}

/// A connection's slot in the pool, which is free again when this is dropped.
pub struct ConnectionSlot {
    /// The connection.
    pub connection: Arc<Connection>,
    pub(crate) worker: WorkerSlot,
    _permit: OwnedSemaphorePermit,
}

impl Drop for ConnectionSlot {
    /// Work that outlives the socket may keep the [`Connection`], which must not be listed as open any more.
    fn drop(&mut self) {
        self.connection.close.cancel();
    }
}

/// The room that a new connection has got.
struct Admission {
    permit: OwnedSemaphorePermit,
    /// The usual slots are taken, and this is one of the few for operators.
    is_for_operators: bool,
}

impl Pool {
    /// Starts the threads. Must be called on a runtime.
    pub fn new(broker: Broker, limits: Limits) -> Arc<Pool> {
        crate::pauses::start_detector();
        let message_bytes_max = limits.request_bytes_max + ENVELOPE_BYTES;
        Arc::new(Pool {
            request_budget: RequestBudget::new(
                broker.memory(),
                message_bytes_max,
                LARGEST_REQUESTS_ARRIVING_MAX_COUNT,
            ),
            responses: broker
                .memory()
                .budget(Purpose::Responses, limits.responses_bytes_max.max(limits.response_share_bytes())),
            follow_limit: FollowLimit::new(limits.followed_partitions_max_count),
            permits: Arc::new(Semaphore::new(limits.connections_max_count)),
            local_permits: Arc::new(Semaphore::new(LOCAL_CONNECTIONS_MAX_COUNT)),
            operator_permits: Arc::new(Semaphore::new(OPERATOR_CONNECTIONS_MAX_COUNT)),
            of_operators: Mutex::default(),
            call_permits: Arc::new(Semaphore::new(limits.calls_max_count)),
            windows: broker.memory().budget(Purpose::Windows, limits.windows_bytes_max),
            newcomers: Mutex::default(),
            logged_at: Mutex::default(),
            workers: Workers::start("clients", limits.threads_count, || {}),
            handshakes: Workers::start(
                "tls",
                usize::from(broker.tls().is_some()),
                mq_broker::auth::yield_to_clients,
            ),
            broker,
            limits,
        })
    }

    /// A slot for a new connection. `None`: there is none; close it, so that its client tries another broker at once.
    pub(crate) async fn admit(&self, session: Session) -> Option<ConnectionSlot> {
        let is_on_grpc_port = &*session.listener == "grpc";
        let Admission { permit, is_for_operators } = self.find_room(&session, is_on_grpc_port).await?;
        let share_bytes = self.limits.response_share_bytes();
        let responses = ResponseShare::new(
            session.clone(),
            self.responses.clone(),
            share_bytes,
            self.broker.slow_clients(),
        );
        let mut connection = Connection::new(session, responses, self.request_budget.share_bytes());
        connection.is_for_operators = is_for_operators;
        if is_for_operators {
            self.of_operators.lock().push_back(connection.close.clone());
        } else if !connection.session.is_local() {
            connection.counted =
                Some(Mutex::new(self.broker.connections().open(self.limits.connections_max_count)));
        }
        connection.listed =
            Some(self.broker.list_connection(connection.session.clone(), connection.close.clone()));
        // Asked after the listing, so that a withdrawal either is seen here or closes the connection. The gRPC port stays
        // open for health and the console.
        if self.broker.withdrawal().is_some() && !(connection.session.is_local() || is_on_grpc_port) {
            return None;
        }
        let connection = Arc::new(connection);
        self.newcomers.lock().add(&connection, |it| !it.is_admitted());
        Some(ConnectionSlot { connection, worker: self.workers.assign(), _permit: permit })
    }

    /// Makes the handshake of TLS, if the broker has certificates. The result belongs to the caller's runtime. The
    /// caller limits how long this may take.
    ///
    /// # Errors
    /// The handshake has failed.
    pub async fn open(
        &self,
        port: Port,
        socket: std::net::TcpStream,
        session: &Session,
    ) -> io::Result<Accepted> {
        let Some(tls) = self.broker.tls().cloned() else {
            let socket = TcpStream::from_std(socket)?;
            return Ok(Accepted::Allowed(match port {
                Port::RocketMq => Box::pin(tls::accept_with_throwaway_certificate(socket)).await?,
                _ => Stream::Left(socket),
            }));
        };
        let mut handshake = JoinSet::new(); // ends the task when this future is dropped
        let accepting = async move { tls.accept(port, TcpStream::from_std(socket)?).await };
        handshake.spawn_on(accepting, &self.handshakes.assign().runtime);
        let authority = self.broker.authority();
        match handshake.join_next().await.expect("it was just spawned")? {
            Ok(Accepted::Allowed(mut stream)) => tls::adopt(&mut stream).map(|()| Accepted::Allowed(stream)),
            Ok(Accepted::NeedsTls(socket)) => {
                authority.audit_refused_connection(session, &"it does not speak TLS");
                Ok(Accepted::NeedsTls(TcpStream::from_std(socket.into_std()?)?))
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData {
                    authority.audit_refused_connection(session, &error);
                }
                Err(error)
            }
        }
    }

    /// The permit for a call on HTTP: one of the connection's own, or one of those that all connections share. Calls that
    /// wait to log in leave half of those to the clients that are in.
    ///
    /// # Errors
    /// Too many calls are open.
    pub fn open_call(&self, connection: &Connection) -> Result<OwnedSemaphorePermit, Error> {
        let most = self.limits.calls_max_count;
        let permit = Arc::clone(&connection.reserved_calls).try_acquire_owned().ok().or_else(|| {
            let is_scarce = self.call_permits.available_permits() <= most / 2;
            Arc::clone(&self.call_permits)
                .try_acquire_owned()
                .ok()
                .filter(|_| !(is_scarce && self.is_stranger(connection)))
        });
        permit.inspect(|_| connection.call_accepted()).ok_or_else(|| {
            connection.call_rejected();
            let problem = format!("no more than {most} calls may be open (limits.calls_max)");
            Error::Overloaded { problem, retry_after_ms: RETRY_AFTER_MS }
        })
    }

    /// Completes when the connection has been open for the time of a handshake, and is a stranger.
    pub async fn until_overstayed(&self, connection: &Connection) {
        while !connection.is_admitted() {
            sleep(self.limits.handshake_max()).await;
            if self.is_stranger(connection) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Whether rules are enforced, and nobody has logged in on this connection.
    pub fn is_stranger(&self, connection: &Connection) -> bool {
        !connection.is_admitted() && self.broker.authority().mode() == Mode::Enforce
    }

    /// Logs a line about a connection that is refused. Many may be refused in a short time, but only a few are logged.
    pub fn warn(&self, line: &str) {
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|logged_at| logged_at.elapsed() >= REFUSAL_LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::warn!("{line}");
        }
    }

    /// Logs that a client has run into a limit of this `kind`, and has health say so if that goes on.
    pub fn refuse(&self, session: &Session, kind: &'static str, why: &str) {
        self.broker.note_refusal(session, kind, why);
        self.warn(why);
    }

    /// Why a connection gets no slot, or one [for operators](Connection::is_for_operators).
    pub fn why_full(&self) -> String {
        format!(
            "the connection limit is reached ({}); raise limits.connections_max, and the limit on open files if that is lower",
            self.limits.connections_max_count
        )
    }

    async fn find_room(&self, session: &Session, is_on_grpc_port: bool) -> Option<Admission> {
        if session.is_local() {
            let permit = Arc::clone(&self.local_permits).try_acquire_owned().ok()?;
            return Some(Admission { permit, is_for_operators: false });
        }
        if let Some(permit) = self.acquire_permit().await {
            return Some(Admission { permit, is_for_operators: false });
        }
        if is_on_grpc_port {
            let permit = self.acquire_for_operator().await?;
            return Some(Admission { permit, is_for_operators: true });
        }
        self.refuse(session, "connections", &format!("connections are refused: {}", self.why_full()));
        None
    }

    async fn acquire_permit(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            return Some(permit);
        }
        self.choose_stranger()?.close.cancel();
        timeout(EVICTION_WAIT, Arc::clone(&self.permits).acquire_owned()).await.ok()?.ok()
    }

    async fn acquire_for_operator(&self) -> Option<OwnedSemaphorePermit> {
        {
            let mut open = self.of_operators.lock();
            open.retain(|close| !close.is_cancelled());
            if open.len() >= OPERATOR_CONNECTIONS_MAX_COUNT {
                open.pop_front()?.cancel();
            }
        }
        timeout(EVICTION_WAIT, Arc::clone(&self.operator_permits).acquire_owned()).await.ok()?.ok()
    }

    /// The connection that must give way to a new one.
    fn choose_stranger(&self) -> Option<Arc<Connection>> {
        if self.broker.authority().mode() != Mode::Enforce {
            return None;
        }
        let mut strangers = self.newcomers.lock().alive();
        strangers.retain(|it| !it.is_admitted() && !it.close.is_cancelled());
        let chosen = mq_broker::auth::choose_eviction(strangers.iter().map(|it| it.session.address.ip()))?;
        Some(strangers.swap_remove(chosen))
    }
}
