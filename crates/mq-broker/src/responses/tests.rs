//! Which connections are closed when the memory for responses is used up.

use super::slow_clients::STALLED_AFTER;
use super::{AHEAD_PATIENCE, ResponseShare, SMALL_RESPONSE_BYTES, SlowClients};
use mq_auth::Session;
use mq_node::memory::{Budget, MemoryPool, Purpose};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(60);

/// A budget with shares of 100 bytes.
struct Shared {
    bytes: Budget,
    slow_clients: Arc<SlowClients>,
}

impl Shared {
    fn new(size_bytes: usize) -> Shared {
        Shared {
            bytes: MemoryPool::default().budget(Purpose::Responses, size_bytes),
            slow_clients: Arc::default(),
        }
    }

    fn close_stalled(&self) {
        self.slow_clients.close_stalled(&self.bytes);
    }
}

fn connect(budget: &Shared) -> Arc<ResponseShare> {
    ResponseShare::new(Session::local("test"), budget.bytes.clone(), 100, &budget.slow_clients)
}

#[test]
fn a_permit_grows_within_its_share_and_its_budget_and_gives_all_back() {
    let budget = Shared::new(150);
    let (greedy, other) = (connect(&budget), connect(&budget));
    let whole_share = greedy.try_acquire_stalling(1_000).expect("the budget is free");
    assert!(greedy.clock.lock().waiting_since().is_some());

    let mut permit = other.empty_permit();
    assert!(permit.try_resize(50) && !permit.try_resize(51));
    assert_eq!([greedy.used_bytes(), other.used_bytes()], [100, 50]);

    drop((whole_share, permit));
    assert_eq!([greedy.used_bytes(), other.used_bytes(), budget.bytes.used_bytes()], [0; 3]);
    assert_eq!(greedy.clock.lock().waiting_since(), None);
}

#[tokio::test]
async fn a_response_that_finds_no_memory_closes_a_connection_once_that_is_stalled() {
    let budget = Shared::new(100);
    let (stalled, waiting) = (connect(&budget), connect(&budget));
    let began = Instant::now();
    let permit = stalled.acquire(100).await;
    let closed = async {
        stalled.close.cancelled().await;
        drop(permit);
    };
    timeout(LONG, async { tokio::join!(closed, waiting.acquire(1)) }).await.expect("it gets its memory");
    assert!(began.elapsed() >= Duration::from_secs(3), "a client may pause for so long");
    assert!(!waiting.close.is_cancelled());
}

#[tokio::test]
async fn the_longest_stalled_connections_are_closed_until_half_of_the_budget_is_free() {
    let budget = Shared::new(800);
    let calls: Vec<_> = (0..10).map(|_| connect(&budget)).collect();
    let mut permits = vec![calls[0].acquire(0).await]; // the oldest, but it keeps nothing from others
    for call in calls[1..].iter().rev() {
        permits.push(call.acquire(80).await);
    }
    sleep(STALLED_AFTER).await;
    budget.close_stalled();
    let closed: Vec<_> = (0..10).filter(|&number| calls[number].close.is_cancelled()).collect();
    assert_eq!(closed, [6, 7, 8, 9], "80 bytes were free, and these have 320");
}

#[tokio::test]
async fn a_long_poll_is_not_stalled_but_gives_its_memory_up_when_others_need_it() {
    let budget = Shared::new(100);
    let (polling, idle) = (connect(&budget), connect(&budget));
    let _permit = polling.acquire(100).await;
    let needed = async {
        sleep(STALLED_AFTER).await;
        budget.close_stalled();
    };
    let mut without_memory = std::pin::pin!(idle.long_poll(sleep(LONG)));
    assert!(futures::poll!(&mut without_memory).is_pending());
    assert_eq!(tokio::join!(polling.long_poll(sleep(LONG)), needed).0, None);
    assert!(!polling.close.is_cancelled());
    assert!(futures::poll!(&mut without_memory).is_pending());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_receives_does_not_wait_behind_a_crowd_and_none_is_refused() {
    let budget = Shared::new(100);
    let (known, new) = (connect(&budget), connect(&budget));
    drop(known.acquire(1).await);
    for _ in 0..20 {
        let stalled = connect(&budget);
        tokio::spawn(async move { (stalled.acquire(100).await, stalled.close.cancelled().await).1 });
    }
    tokio::task::yield_now().await;

    let began = Instant::now();
    known.acquire_in_time(100).await.expect("it gets its memory");
    assert!(began.elapsed() < 3 * STALLED_AFTER, "{:?}", began.elapsed());
    new.acquire_in_time(100).await.expect("it waits while the others are closed");
    assert!(began.elapsed() > 10 * STALLED_AFTER);
}

#[tokio::test(start_paused = true)]
async fn responses_that_are_sent_ahead_never_use_up_the_budget() {
    let budget = Shared::new(800);
    let mut permits = Vec::new();
    for (waited, expected_count) in [(Duration::ZERO, 4), (AHEAD_PATIENCE, 6), (100 * AHEAD_PATIENCE, 6)] {
        while let Some(call) = Some(connect(&budget)).filter(|call| call.may_send_ahead(100, waited)) {
            permits.push(call.acquire(100).await);
        }
        assert_eq!(permits.len(), expected_count);
    }
    assert!(timeout(Duration::ZERO, connect(&budget).acquire(100)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn responses_get_small_when_half_of_the_budget_is_in_use() {
    let budget = Shared::new(800);
    let mut permits = Vec::new();
    for _ in 0..5 {
        assert_eq!(connect(&budget).fit(1 << 20), 1 << 20);
        permits.push(connect(&budget).acquire(100).await);
    }
    assert_eq!([1 << 20, 5].map(|bytes| connect(&budget).fit(bytes)), [SMALL_RESPONSE_BYTES, 5]);
}

#[tokio::test(start_paused = true)]
async fn health_reports_closed_connections_for_a_while() {
    let budget = Shared::new(100);
    let call = connect(&budget);
    let _permit = call.acquire(100).await;
    assert_eq!(call.slow_clients.finding("broker 1"), None);

    sleep(STALLED_AFTER).await;
    budget.close_stalled();
    assert_eq!(call.slow_clients.finding("broker 1").expect("it was closed").code, "SLOW_CLIENTS_CLOSED");
    sleep(Duration::from_secs(300)).await;
    assert_eq!(call.slow_clients.finding("broker 1"), None);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_not_closed_for_the_time_that_the_broker_takes_to_read() {
    let budget = Shared::new(100);
    let call = connect(&budget);
    let mut permit = call.acquire(100).await;
    let close_later = async || {
        sleep(STALLED_AFTER).await;
        budget.close_stalled();
    };

    permit.while_reading(close_later()).await;
    budget.close_stalled();
    assert!(!call.close.is_cancelled());

    close_later().await;
    assert!(call.close.is_cancelled());
}

#[test]
fn connections_that_have_ended_are_forgotten() {
    let budget = Shared::new(800);
    let _open = connect(&budget);
    for _ in 0..1_000 {
        connect(&budget);
    }
    let known = budget.slow_clients.shares.lock();
    assert!(known.len() < 20, "{} are known", known.len());
    assert_eq!(known.alive().len(), 1);
}
