//! Lets any broker answer any call: what needs the leader is forwarded to it, in one hop.
//!
//! Reading order: `call` and `calls` (what can be asked), `leaders` (whom to ask, and when to ask again), `calling` and
//! `serving` (the two ends of a connection), `windows` (their limits), `watches` (readers that wait), `codec`.

mod call;
mod calling;
pub mod calls;
mod codec;
mod leader;
mod leaders;
mod serving;
mod watches;
mod windows;

pub use call::{Call, Request};
pub(crate) use calling::call;
pub use leader::Leader;
pub use leaders::{Router, is_not_leading};
pub(crate) use serving::serve;

use crate::memory::{Budget, MemoryPool, Permit, Purpose};
use crate::options::Limits;
use crate::partition::Bounds;
use mq_auth::Session;
use mq_model::api::{Error, Isolation};
use mq_types::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// How many frames are written to a socket at once.
const FRAMES_PER_WRITE_MAX_COUNT: usize = 64;

/// A client, and what it wants to happen when another broker leads.
#[derive(Clone)]
pub struct Caller {
    /// Who is calling.
    pub session: Session,
    /// The client finds leaders itself: its calls fail at once unless this broker leads.
    pub only_leader: Option<BrokerId>,
    /// Until when calls wait for a leader; `None`: each one for `Limits::leaders_wait_ms`.
    pub waits_until: Option<Instant>,
    /// Which records the client reads.
    pub isolation: Isolation,
    /// The client reads from this broker's follower replica while that keeps up, although it gets records later there.
    pub prefers_follower: bool,
    /// The bounds that came with the client's last read of the partition, if it reads on in the same stream.
    pub told_bounds: Option<Bounds>,
    /// Lets batches be appended although the partition lacks their producer's batch before.
    pub offer: Option<mq_types::batch::Offer>,
    /// Whether the client is exempt from the built-in default of `max.message.bytes`.
    pub waives_default_size_limit: bool,
    /// Whether the front end has built the batches from single records, which may then share a batch with those of others.
    pub joins_batches: bool,
}

impl Caller {
    /// A caller that follows leaders and reads all records.
    pub fn new(session: Session) -> Caller {
        Caller {
            session,
            only_leader: None,
            waits_until: None,
            isolation: Isolation::Uncommitted,
            prefers_follower: false,
            told_bounds: None,
            offer: None,
            waives_default_size_limit: false,
            joins_batches: false,
        }
    }

    /// Whether the calls go to whichever broker leads.
    pub fn follows_leader(&self) -> bool {
        self.only_leader.is_none()
    }

    /// The same caller, whose calls do not wait for a leader.
    pub fn without_waiting(&self) -> Caller {
        Caller { waits_until: Some(Instant::now()), ..self.clone() }
    }
}

/// What a broker needs to call others, and to be called.
pub struct Forwarding {
    pub(crate) leaders: Arc<leaders::Leaders>,
    pub(crate) watches: watches::Watches,
    limits: Limits,
    /// The newest connection to each peer, which may have ended.
    lines: Mutex<BTreeMap<BrokerId, Arc<calling::Line>>>,
    /// For each peer, locked while one of its connections is served. Otherwise the first batch of a new connection
    /// could overtake the last one of the old.
    served: Mutex<BTreeMap<BrokerId, Arc<tokio::sync::Mutex<()>>>>,
    /// The memory of the batches that are kept for their next leader. Such batches must not take the permits of
    /// batches that are appended here, or two brokers that forward to each other could leave each other no room.
    kept_bytes: Budget,
    /// Each connection, in both directions, holds a receiver until its caller needs no more answers.
    unfinished: watch::Sender<()>,
}

impl Forwarding {
    pub(crate) fn new(limits: &Limits, memory: &MemoryPool) -> Forwarding {
        Forwarding {
            leaders: Arc::default(),
            watches: watches::Watches::default(),
            limits: *limits,
            lines: Mutex::default(),
            served: Mutex::default(),
            kept_bytes: memory.budget(Purpose::ForwardedBatches, limits.produce_inflight_bytes_max),
            unfinished: watch::Sender::default(),
        }
    }

    /// The permits to keep a batch of this size until a leader has taken it.
    pub(crate) fn keep(&self, bytes: usize) -> Result<Permit, Error> {
        let bytes_max = self.limits.produce_inflight_bytes_max;
        let problem = || {
            format!(
                "no more than {bytes_max} bytes of batches may wait for other brokers (limits.produce_inflight_bytes_max)"
            )
        };
        self.kept_bytes.admit(bytes, problem)
    }

    /// For a stopping broker: waits until its connections can be closed without leaving an outcome unknown.
    pub(crate) async fn finished(&self) {
        self.unfinished.closed().await;
    }
}
