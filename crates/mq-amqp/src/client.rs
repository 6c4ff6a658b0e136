//! What all tasks of an open connection share.

use crate::memory::Memory;
use crate::outbox::Outbox;
use mq_broker::BrokerSession;
use mq_broker::memory::WaitingMemory;
use mq_exchanges::VirtualHost;
use mq_port::{CallBudget, Connection, Pool};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// What the client and the broker have agreed on.
pub(crate) struct Negotiated {
    pub(crate) channels_max: u16,
    pub(crate) frame_bytes_max: u32,
    pub(crate) heartbeat: Option<Duration>,
    /// Whether the client understands a `basic.cancel` from the broker.
    pub(crate) accepts_cancel: bool,
    /// Whether the client understands `connection.blocked`.
    pub(crate) accepts_blocked: bool,
}

/// The broker's end of a connection.
pub(crate) struct Listener {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) has_tls: bool,
}

/// A client that has logged in and opened a virtual host.
pub(crate) struct Client {
    pub(crate) pool: Arc<Pool>,
    pub(crate) connection: Arc<Connection>,
    pub(crate) budget: CallBudget,
    pub(crate) memory: Memory,
    pub(crate) broker: BrokerSession,
    pub(crate) host: VirtualHost,
    pub(crate) negotiated: Negotiated,
    pub(crate) outbox: Arc<Outbox>,

    pub(crate) listener: Listener,
    /// See [`crate::Amqp::consumer_timeout`].
    pub(crate) consumer_timeout: Duration,
    /// Whether the client was told that the broker is blocked.
    pub(crate) is_told_blocked: AtomicBool,
}

impl Client {
    /// Counts memory that only storing frees, if publishers are blocked. Otherwise the memory is freed in a moment, and
    /// counting it would slow every message down.
    pub(crate) fn count_if_blocked(&self, size_bytes: usize) -> Option<WaitingMemory> {
        self.host.is_blocked().then(|| self.pool.broker.memory().count_waiting(size_bytes))
    }

    /// A queue as texts name it.
    pub(crate) fn describe(&self, queue: &str) -> String {
        self.host.named("queue", queue)
    }
}
