//! A client's connection: its shares of the memory budgets, its login, and how operators see it.

use crate::fence::Fence;
use mq_broker::api::Error;
use mq_broker::responses::ResponseShare;
use mq_broker::{BrokerSession, ConnectionId, CountedConnection, ListedConnection, Session};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Calls that each connection may have open, even if no more calls may be open on all connections together.
const RESERVED_CALLS_COUNT: usize = 4;
/// Partitions that each connection may follow, even if no more may be followed on all connections together.
const RESERVED_PARTITIONS_COUNT: usize = 16;
/// Calls in a row that are rejected because too many are open, before the connection is closed. Each rejection takes
/// memory until its client receives it.
const REJECTED_CALLS_MAX_COUNT: u64 = 32;

/// A client's connection.
#[derive(Debug)]
pub struct Connection {
    /// Where the client has connected from and to. Nobody is logged in in this session.
    pub session: Session,
    /// The memory that responses on this connection may take.
    pub responses: Arc<ResponseShare>,
    /// The part of the [`RequestBudget`](crate::RequestBudget) that requests on this connection may
    /// take, in bytes.
    pub request_share: Arc<Semaphore>,
    /// Open calls that count against this connection alone.
    pub reserved_calls: Arc<Semaphore>,
    /// Followed partitions that count against this connection alone.
    pub reserved_partitions: Arc<Semaphore>,
    /// Closes the connection, and ends all calls on it.
    pub close: CancellationToken,
    /// Stops the appends that the client has given up during a pause of the process.
    pub fence: Fence,
    /// Whether a call has got past the login.
    is_admitted: AtomicBool,
    /// Whether a request that took shared memory has arrived whole.
    pub(crate) has_sent_request: AtomicBool,
    /// Whether the ports were full, and the connection has one of the slots for operators.
    pub is_for_operators: bool,
    /// `None`: the connection does not count among those of the ports.
    pub(crate) counted: Option<Mutex<CountedConnection>>,
    /// `None`: the connection belongs to no pool.
    pub(crate) listed: Option<ListedConnection>,
    /// Calls that were rejected since the last one that was accepted.
    rejected_calls: AtomicU64,
}

impl Connection {
    /// A connection with these shares of the budgets.
    pub fn new(session: Session, responses: Arc<ResponseShare>, request_share_bytes: usize) -> Connection {
        Connection {
            session,
            request_share: Arc::new(Semaphore::new(request_share_bytes)),
            reserved_calls: Arc::new(Semaphore::new(RESERVED_CALLS_COUNT)),
            reserved_partitions: Arc::new(Semaphore::new(RESERVED_PARTITIONS_COUNT)),
            close: responses.close.clone(),
            responses,
            fence: Fence::new(),
            is_admitted: AtomicBool::new(false),
            has_sent_request: AtomicBool::new(false),
            is_for_operators: false,
            counted: None,
            listed: None,
            rejected_calls: AtomicU64::new(0),
        }
    }

    /// Lets a call in if its client is logged in and within its share, and charges its quota. A refusal is counted.
    pub(crate) fn admit(&self, client: &BrokerSession, call: &str) -> Result<(), Error> {
        let admitted = client.authority().admit_call(client.session(), call);
        admitted.and_then(|()| self.note_login(client)).inspect_err(|error| client.count_rejection(error))?;
        if let Some(listed) = &self.listed {
            listed.note_call(call);
        }
        client.count_request();
        Ok(())
    }

    /// Notes that this client has got past the login. The connection takes of the share of its first user.
    ///
    /// # Errors
    /// The user has its share of the broker's connections. This one stays a stranger.
    pub(crate) fn note_login(&self, client: &BrokerSession) -> Result<(), Error> {
        if let Some(listed) = &self.listed {
            listed.note_login(client.session());
        }
        if let Some(counted) = self.counted.as_ref().filter(|_| !self.is_admitted()) {
            let user = client.authority().user_with_share(client.session());
            counted.lock().charge(user)?;
        }
        self.is_admitted.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Whether a call has got past the login.
    pub fn is_admitted(&self) -> bool {
        self.is_admitted.load(Ordering::Relaxed)
    }

    /// The id under which operators see the connection.
    pub fn id(&self) -> Option<ConnectionId> {
        self.listed.as_ref().map(ListedConnection::id)
    }

    /// See [`ListedConnection::note_client_name`].
    pub fn note_client_name<'name>(&self, name: impl FnOnce() -> Option<&'name str>) {
        if let Some(listed) = &self.listed {
            listed.note_client_name(name);
        }
    }

    /// See [`ListedConnection::client_name`].
    pub fn client_name(&self) -> &str {
        self.listed.as_ref().map_or("", ListedConnection::client_name)
    }

    /// See [`ListedConnection::show_amqp`].
    pub fn show_amqp(&self, state: mq_broker::AmqpState) {
        if let Some(listed) = &self.listed {
            listed.show_amqp(state);
        }
    }

    /// See [`ListedConnection::close_reason`].
    pub fn close_reason(&self) -> Option<&str> {
        self.listed.as_ref()?.close_reason()
    }

    /// Notes that a call was accepted.
    pub fn call_accepted(&self) {
        self.rejected_calls.store(0, Ordering::Relaxed);
    }

    /// Notes that a call was rejected because too many are open. A client that goes on calling regardless loses its
    /// connection.
    pub fn call_rejected(&self) {
        if self.rejected_calls.fetch_add(1, Ordering::Relaxed) >= REJECTED_CALLS_MAX_COUNT {
            self.close.cancel();
        }
    }
}
