//! A call, as the services get it: who calls, the memory for the responses, and what all calls share.

use crate::services::convert::isolation;
use crate::services::group::budget::WaitingRequests;
use crate::status::{Answer, stopping};
use http::{Extensions, HeaderMap};
use mq_broker::BrokerSession;
use mq_broker::api::{Error, invalid};
use mq_broker::memory::MemoryPool;
use mq_port::{CallBudget, Limits};
use mq_types::TopicId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The size of a response if the request does not say, in bytes.
pub(crate) const FETCH_BYTES_DEFAULT: usize = 1 << 20;

/// What all calls of a server share.
pub(crate) struct Shared {
    pub(crate) limits: Limits,
    /// Cancelled when the broker stops: long polls are answered, and streams end.
    pub(crate) stopping: CancellationToken,
    pub(crate) waiting: WaitingRequests,
    /// For each topic, how many requests had records without keys. With one count for all topics, a client that
    /// alternates between two of them would always hit the same partitions.
    pub(crate) keyless_counts: Mutex<BTreeMap<TopicId, u32>>,
}

impl Shared {
    pub(crate) fn new(limits: Limits, memory: &MemoryPool) -> Shared {
        Shared {
            limits,
            stopping: CancellationToken::new(),
            waiting: WaitingRequests::new(memory),
            keyless_counts: Mutex::default(),
        }
    }
}

/// A call, as its request carries it to the services.
#[derive(Clone)]
pub(crate) struct Call {
    /// The broker, as this call's client calls it.
    pub(crate) broker: BrokerSession,
    /// The memory that the call's responses may take.
    pub(crate) budget: CallBudget,
    pub(crate) shared: Arc<Shared>,
    pub(crate) flags: Flags,
}

/// Options that travel as request headers. A new option is a field of its request instead.
#[derive(Clone, Copy, Default)]
pub(crate) struct Flags {
    /// The locks of Pull outlast a restart.
    pub(crate) keeps_locks: bool,
    /// The member of a Consume stream leaves its group when the stream breaks.
    pub(crate) leaves_on_disconnect: bool,
    /// `ImportDefinitionsRequest.allow_collisions`, as mqctl 0.15 sends it.
    pub(crate) allows_collisions: bool,
    /// A Consume or Receive stream fails if the member that it names is no longer in its group.
    pub(crate) resumes_member: bool,
}

impl Flags {
    pub(crate) fn parse(headers: &HeaderMap) -> Result<Flags, Error> {
        let flag = |name: &'static str| match headers.get(name).map(http::HeaderValue::as_bytes) {
            None | Some(b"false" | b"0") => Ok(false),
            Some(b"true" | b"1") => Ok(true),
            Some(_) => Err(invalid(name, "expected true or false")),
        };
        Ok(Flags {
            keeps_locks: flag("mq-keep-locks")?,
            leaves_on_disconnect: flag("mq-leave-on-disconnect")?,
            allows_collisions: flag("mq-allow-collisions")?,
            resumes_member: flag("mq-resume-member")?,
        })
    }
}

impl Call {
    /// The call that a request with these extensions has begun.
    pub(crate) fn of(extensions: &Extensions) -> Call {
        extensions.get::<Call>().expect("every request comes through the layer of calls").clone()
    }

    /// The same call, for reading many partitions in turn: one without a leader fails at once, and holds up no other.
    pub(crate) fn for_reading(self) -> Call {
        Call { broker: self.broker.waiting_for_leaders(Duration::ZERO), ..self }
    }

    /// The same call, with the isolation level that its request asks for.
    pub(crate) fn with_isolation(self, level: i32) -> Result<Call, Error> {
        Ok(Call { broker: self.broker.reading(isolation(level)?), ..self })
    }

    /// Comes before each append that the client waits for. See [`mq_port::Fence::hold`].
    pub(crate) async fn hold_after_pause(&self) {
        self.budget.connection().fence.hold().await;
    }

    /// Does work that is broken off when the broker stops.
    pub(crate) async fn until_stopping<T>(&self, work: impl Future<Output = Answer<T>>) -> Answer<T> {
        self.shared.stopping.run_until_cancelled(work).await.ok_or_else(stopping)?
    }

    /// Rejects a request that names no partition, or too many.
    pub(crate) fn check_count(&self, count: usize) -> Result<(), Error> {
        let most = self.shared.limits.request_partitions_max_count;
        if (1..=most).contains(&count) {
            return Ok(());
        }
        let problem = format!("{count} are named; expected 1 to {most} (limits.request_partitions_max)");
        Err(invalid("partitions", problem))
    }

    /// The largest response on a stream, in bytes.
    pub(crate) fn stream_bytes_max(&self) -> usize {
        FETCH_BYTES_DEFAULT.min(self.shared.limits.response_bytes_max)
    }
}
