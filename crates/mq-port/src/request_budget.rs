//! The memory that requests may take while they arrive. It is taken before a request is read, so that clients that all
//! send large requests at once wait for each other instead of filling the memory.
//!
//! A few clients can take all of it by announcing large requests and sending them slowly. So requests of ordinary size have a
//! *reserve* besides. A connection that holds some of that, and does not send its request, is closed when others need it.

use crate::connection::Connection;
use crate::limits::ENVELOPE_BYTES;
use mq_broker::memory::{Budget, MemoryPool, Permit, Purpose};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// A connection may take this part of the budget, and the reserve is as large.
const SHARES: usize = 8;
/// The largest request of ordinary size, in bytes: most clients of Kafka send at most 1 MiB.
pub const ORDINARY_BYTES_MAX: usize = (1 << 20) + ENVELOPE_BYTES;
/// When a request has waited this long for the reserve, slow connections are closed.
const PATIENCE: Duration = Duration::from_millis(500);
/// A connection is slow when a request has held some of the reserve for this long without arriving.
const SLOW_AFTER: Duration = Duration::from_secs(3);

/// Chooses which of three budgets of the memory pool a request draws from. The pool alone counts the bytes and queues the
/// requests; this type adds the rules that concern connections.
#[derive(Clone, Debug)]
pub struct RequestBudget {
    bytes: Budget,
    /// `None` if the budget is too small to have one.
    reserve: Option<Arc<Reserve>>,
    /// Has room for one [`Overdraft`].
    overdrafts: Budget,
    message_bytes_max: usize,
    /// The most that one connection gets.
    share_bytes: usize,
}

#[derive(Debug)]
struct Reserve {
    bytes: Budget,
    /// Connections that have yet to send a whole request wait for the reserve one at a time, so that those which have sent one
    /// wait behind few of them.
    turnstile: tokio::sync::Mutex<()>,
    /// The requests that hold some and have not arrived, the oldest first, each with the token that closes its connection.
    arriving: Mutex<BTreeMap<u64, (Instant, CancellationToken)>>,
    last_number: AtomicU64,
}

/// A connection's whole share, lent in one piece for as long as any of its requests uses it.
///
/// A connection that interleaves messages is not read while it waits for a permit, so its incomplete messages keep theirs.
/// Such connections could wait for each other, or for themselves, for ever. The one with the overdraft never waits.
#[derive(Default)]
pub struct Overdraft(Weak<Permit>);

/// Memory that a request may take; given back when dropped.
pub struct RequestPermit {
    _of_share: OwnedSemaphorePermit,
    of_budget: Option<Permit>,
    overdraft: Option<Arc<Permit>>,
    arrival: Option<Arrival>,
    connection: Arc<Connection>,
}

/// A request that is listed as arriving until this is dropped.
struct Arrival {
    reserve: Arc<Reserve>,
    number: u64,
}

impl RequestPermit {
    /// Notes that the whole request is here. How long it is held from now on is up to the broker.
    pub fn arrived(&mut self) {
        self.arrival = None;
        self.connection.has_sent_request.store(true, Ordering::Relaxed);
    }

    /// Gives back what counts against all connections. The request goes on counting against its own.
    pub fn keep_share_only(&mut self) {
        self.of_budget.take();
        self.overdraft.take();
    }
}

impl RequestBudget {
    /// A budget for this many messages of the largest size at the same time.
    pub fn new(memory: &MemoryPool, message_bytes_max: usize, messages_max: usize) -> RequestBudget {
        let share_bytes = message_bytes_max.saturating_mul((messages_max / SHARES).max(1));
        let message_bytes_max = message_bytes_max.min(u32::MAX as usize); // what a semaphore gives at once
        let bytes_max = message_bytes_max.saturating_mul(messages_max);
        assert!(bytes_max > 0, "{messages_max} messages of {message_bytes_max} bytes leave no room at all");
        let reserve_bytes = message_bytes_max.saturating_mul(messages_max / SHARES);
        let reserve = (reserve_bytes > 0).then(|| {
            Arc::new(Reserve {
                bytes: memory.budget(Purpose::OrdinaryRequests, reserve_bytes),
                turnstile: tokio::sync::Mutex::default(),
                arriving: Mutex::default(),
                last_number: AtomicU64::new(0),
            })
        });
        let bytes = memory.budget(Purpose::Requests, bytes_max);
        let overdrafts = memory.budget(Purpose::InterleavedRequests, share_bytes);
        RequestBudget { bytes, reserve, overdrafts, message_bytes_max, share_bytes }
    }

    /// The size of the largest message that is taken, in bytes.
    pub fn message_bytes_max(&self) -> usize {
        self.message_bytes_max
    }

    /// The most that one connection gets, in bytes: at least one message of the largest size.
    pub fn share_bytes(&self) -> usize {
        self.share_bytes
    }

    /// Waits for a permit of this many bytes, at most the size of the largest message. Call [`RequestPermit::arrived`] when
    /// the message is here.
    pub fn acquire(
        &self,
        connection: &Arc<Connection>,
        bytes: usize,
    ) -> impl Future<Output = RequestPermit> + Send + use<> {
        self.acquire_for_many(connection, bytes.min(self.message_bytes_max))
    }

    /// The same as [`RequestBudget::acquire`] for a request that has many messages. It may take its connection's whole share,
    /// and more of the budget.
    pub fn acquire_for_many(
        &self,
        connection: &Arc<Connection>,
        bytes: usize,
    ) -> impl Future<Output = RequestPermit> + Send + use<> {
        let permits = u32::try_from(bytes.min(self.share_bytes)).unwrap_or(u32::MAX);
        let of_share = Arc::clone(&connection.request_share).acquire_many_owned(permits);
        let budget = self.bytes.clone();
        let reserve = if bytes <= ORDINARY_BYTES_MAX { self.reserve.clone() } else { None };
        let connection = Arc::clone(connection);
        async move {
            let of_share = of_share.await.expect("the semaphore is never closed");
            let of_reserve = async { Some(Box::pin(reserve?.acquire(&connection, bytes)).await) };
            let (of_budget, arrival) = tokio::select! {
                biased;
                taken = budget.acquire(bytes) => (taken, None),
                Some((taken, arrival)) = of_reserve => (taken, Some(arrival)),
            };
            RequestPermit {
                _of_share: of_share,
                of_budget: Some(of_budget),
                overdraft: None,
                arrival,
                connection,
            }
        }
    }

    /// The same as [`RequestBudget::acquire`] for a connection that holds permits for incomplete messages. These and the new
    /// message must fit into its share.
    pub async fn acquire_another(
        &self,
        connection: &Arc<Connection>,
        bytes: usize,
        overdraft: &mut Overdraft,
    ) -> RequestPermit {
        let bytes = bytes.min(self.message_bytes_max);
        let of_share = Arc::clone(&connection.request_share).acquire_many_owned(bytes as u32).await;
        let mut permit = RequestPermit {
            _of_share: of_share.expect("the semaphore is never closed"),
            of_budget: None,
            overdraft: None,
            arrival: None,
            connection: Arc::clone(connection),
        };

        let held = overdraft.0.upgrade();
        let overdrawing = async {
            match held {
                Some(held) => held,
                None => Arc::new(self.overdrafts.acquire(self.share_bytes).await),
            }
        };
        tokio::select! {
            biased;
            taken = self.bytes.acquire(bytes) => permit.of_budget = Some(taken),
            taken = overdrawing => {
                overdraft.0 = Arc::downgrade(&taken);
                permit.overdraft = Some(taken);
            }
        }
        permit
    }
}

impl Reserve {
    async fn acquire(self: Arc<Self>, connection: &Connection, bytes: usize) -> (Permit, Arrival) {
        let is_new = !connection.has_sent_request.load(Ordering::Relaxed);
        let turn = if is_new { Some(self.turnstile.lock().await) } else { None };
        let mut waiting = std::pin::pin!(self.bytes.acquire(bytes));
        let taken = loop {
            tokio::select! {
                taken = &mut waiting => break taken,
                () = sleep(PATIENCE) => self.close_slow(),
            }
        };
        drop(turn);

        let number = self.last_number.fetch_add(1, Ordering::Relaxed);
        self.arriving.lock().insert(number, (Instant::now(), connection.close.clone()));
        (taken, Arrival { reserve: Arc::clone(&self), number })
    }

    fn close_slow(&self) {
        let arriving = self.arriving.lock();
        let slow = arriving.values().take_while(|(since, _)| since.elapsed() >= SLOW_AFTER);
        let open = Vec::from_iter(slow.map(|(_, close)| close.clone()).filter(|close| !close.is_cancelled()));
        drop(arriving);
        if !open.is_empty() {
            tracing::warn!(
                count = open.len(),
                "connections are closed: they do not send the requests that they have begun, and others need the room"
            );
        }
        open.iter().for_each(CancellationToken::cancel);
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.reserve.arriving.lock().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::session;
    use futures::FutureExt;

    const LARGEST_BYTES: usize = 2 * ORDINARY_BYTES_MAX;

    fn connect(budget: &RequestBudget) -> Arc<Connection> {
        Arc::new(Connection::new(session(), crate::tests::responses(0), budget.share_bytes()))
    }

    /// A budget whose main part is announced and never sent. Its reserve has room for two ordinary requests.
    fn used_up() -> (RequestBudget, RequestPermit) {
        let budget = RequestBudget::new(&MemoryPool::default(), LARGEST_BYTES, SHARES);
        let all = budget.acquire_for_many(&connect(&budget), usize::MAX).now_or_never().expect("it is free");
        (budget, all)
    }

    #[tokio::test]
    async fn large_requests_that_do_not_arrive_hold_up_no_ordinary_one() {
        let (budget, _all) = used_up();
        assert!(budget.acquire(&connect(&budget), ORDINARY_BYTES_MAX + 1).now_or_never().is_none());
        assert!(budget.acquire(&connect(&budget), ORDINARY_BYTES_MAX).now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_reserve_is_taken_from_slow_senders_and_goes_to_a_known_client_before_a_crowd() {
        let (budget, _all) = used_up();
        let (known, waiting_for_disk) = (connect(&budget), connect(&budget));
        budget.acquire(&known, 1).await.arrived();
        let mut stored = budget.acquire(&waiting_for_disk, ORDINARY_BYTES_MAX).await;
        stored.arrived();
        for _ in 0..100 {
            let slow = connect(&budget);
            let permit = budget.acquire(&slow, ORDINARY_BYTES_MAX);
            tokio::spawn(async move { (permit.await, slow.close.cancelled().await).1 });
        }
        tokio::task::yield_now().await;

        let begun = Instant::now();
        budget.acquire(&known, ORDINARY_BYTES_MAX).await;
        assert!((SLOW_AFTER..3 * SLOW_AFTER).contains(&begun.elapsed()), "{:?}", begun.elapsed());
        assert!(!waiting_for_disk.close.is_cancelled());
    }
}
