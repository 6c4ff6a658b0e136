//! Keeps the client within Kafka's quotas and the operator's rate limit.
//!
//! A broker enforces a quota by reporting a throttle time and muting the connection for that long. The client has several
//! connections to each broker, and using another one would take bandwidth from the applications that share the quota. So a
//! throttle time delays every request to that broker.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    num::NonZeroU64,
    time::Duration,
};

use mq_kafka_wire::{
    describe_acls, describe_configs, describe_share_group_offsets, fetch, list_groups, list_offsets,
    metadata, offset_fetch, offset_for_leader_epoch,
};
use tokio::{
    sync::{Mutex, Notify},
    time::{Instant, sleep_until, timeout_at},
};

/// The bounds of the size of a fetch. Kafka sends a larger batch too if it is the first.
const FETCH_BYTES_MAX: u64 = 16 << 20;
const THROTTLED_FETCH_BYTES_MIN: u64 = 16 << 10;
/// Under a rate limit, one fetch asks for this fraction of a second's bytes, so that the load on Kafka is even.
const LIMITED_FETCHES_PER_SECOND: u64 = 2;
/// The longest throttle time that is honored, so that one wrong response cannot suspend the client for days.
const THROTTLE_TIME_MAX: Duration = Duration::from_secs(300);

/// A response that can tell the client to slow down. The client sends only requests that have such a response.
pub(super) trait Throttling {
    fn throttle_time(&self) -> Duration;
}

macro_rules! throttling {
    ($($api:ident),*) => {$(
        impl Throttling for $api::Response {
            fn throttle_time(&self) -> Duration {
                Duration::from_millis(self.throttle_time_ms.try_into().unwrap_or(0)).min(THROTTLE_TIME_MAX)
            }
        }
    )*};
}

throttling!(
    describe_acls,
    describe_configs,
    describe_share_group_offsets,
    fetch,
    list_groups,
    list_offsets,
    metadata,
    offset_fetch,
    offset_for_leader_epoch
);

/// What the brokers have reported about their quotas, by address.
#[derive(Default)]
pub(crate) struct Quotas {
    throttled_until: RefCell<BTreeMap<String, Instant>>,
    fetch_bytes: RefCell<BTreeMap<String, u64>>,
    throttled_total: Cell<Duration>,
}

impl Quotas {
    /// The sum of the times for which each broker has throttled the client.
    pub(crate) fn throttled_total(&self) -> Duration {
        self.throttled_total.get()
    }

    /// Returns when the broker accepts requests again. A concurrent response may extend the wait.
    pub(super) async fn wait_for(&self, address: &str) {
        while let Some(until) = self.throttle_end(address) {
            sleep_until(until).await;
        }
    }

    pub(super) fn note_throttle_time(&self, address: &str, throttle_time: Duration) {
        let now = Instant::now();
        let until = now + throttle_time;
        let added = until.saturating_duration_since(self.throttle_end(address).unwrap_or(now));
        if !added.is_zero() {
            self.throttled_until.borrow_mut().insert(address.to_owned(), until);
            self.throttled_total.set(self.throttled_total.get() + added);
        }
    }

    fn throttle_end(&self, address: &str) -> Option<Instant> {
        self.throttled_until.borrow().get(address).copied().filter(|until| *until > Instant::now())
    }

    /// The size of the next fetch from a broker.
    pub(super) fn fetch_bytes(&self, address: &str) -> u64 {
        self.fetch_bytes.borrow().get(address).copied().unwrap_or(FETCH_BYTES_MAX)
    }

    /// Kafka discards the records of a fetch that would exceed the quota. While other clients use a part of the quota, a
    /// large fetch would never succeed, so the size shrinks until one does.
    pub(super) fn note_fetch(&self, address: &str, is_discarded: bool) {
        let present = self.fetch_bytes(address);
        let next = if is_discarded { present / 4 } else { present + present / 8 };
        let next = next.clamp(THROTTLED_FETCH_BYTES_MIN, FETCH_BYTES_MAX);
        self.fetch_bytes.borrow_mut().insert(address.to_owned(), next);
    }
}

/// Limits the bytes that are fetched from all brokers together.
///
/// The size of a response is unknown until it arrives. A fetch therefore reserves the size that it asks for, and settles the
/// difference afterwards. Idle time earns no credit, so there are no bursts.
pub(super) struct RateLimit {
    bytes_per_second: NonZeroU64,
    /// When all bytes so far are paid for.
    paid_at: Cell<Instant>,
    /// Held by the fetch that is next, so that fetches begin in the order of their arrival.
    turn: Mutex<()>,
    settled: Notify,
}

impl RateLimit {
    pub(super) fn new(bytes_per_second: NonZeroU64) -> RateLimit {
        RateLimit {
            bytes_per_second,
            paid_at: Cell::new(Instant::now()),
            turn: Mutex::default(),
            settled: Notify::new(),
        }
    }

    /// Waits until earlier fetches are paid for, and returns how many of the wanted bytes this one may ask for.
    pub(super) async fn reserve(&self, wanted_bytes: u64) -> u64 {
        let _turn = self.turn.lock().await;
        while Instant::now() < self.paid_at.get() {
            let _elapsed = timeout_at(self.paid_at.get(), self.settled.notified()).await;
        }

        let reserved_bytes =
            wanted_bytes.min(self.bytes_per_second.get().div_ceil(LIMITED_FETCHES_PER_SECOND));
        self.paid_at.set(Instant::now() + self.time_for(reserved_bytes));
        reserved_bytes
    }

    pub(super) fn settle(&self, reserved_bytes: u64, received_bytes: u64) {
        self.paid_at.set(self.paid_at.get() + self.time_for(received_bytes) - self.time_for(reserved_bytes));
        self.settled.notify_waiters();
    }

    fn time_for(&self, size_bytes: u64) -> Duration {
        Duration::from_secs_f64(size_bytes as f64 / self.bytes_per_second.get() as f64)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_fetches_pay_for_the_bytes_that_they_receive() {
        // A response may be empty, as large as was asked, or one batch that is larger.
        for (received_bytes, expected_seconds) in [(0, 0), (500, 5), (3_000, 30)] {
            let limit = RateLimit::new(NonZeroU64::new(1_000).unwrap());
            tokio::time::sleep(Duration::from_secs(100)).await;
            let begun = Instant::now();
            let fetch = async |_number: u32| {
                let reserved_bytes = limit.reserve(FETCH_BYTES_MAX).await;
                assert_eq!(reserved_bytes, 500);
                tokio::task::yield_now().await;
                limit.settle(reserved_bytes, received_bytes);
            };
            join_all((0..11).map(fetch)).await;
            assert_eq!(begun.elapsed().as_secs(), expected_seconds, "{received_bytes} bytes each");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttle_time_delays_only_its_broker_and_is_never_shortened() {
        let (quotas, begun) = (Quotas::default(), Instant::now());
        for seconds in [2, 5, 1, 0] {
            quotas.note_throttle_time("busy", Duration::from_secs(seconds));
        }
        quotas.wait_for("other").await;
        assert_eq!(begun.elapsed().as_secs(), 0);
        quotas.wait_for("busy").await;
        assert_eq!(begun.elapsed().as_secs(), 5);
        assert_eq!(quotas.throttled_total().as_secs(), 5);
    }
}
