//! Which connections are closed when the memory for responses is used up.

use super::{CallBudget, ResponseBudget, STALLED_AFTER};
use crate::Connection;
use crate::tests::session;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(60);

fn connect(budget: &Arc<ResponseBudget>) -> CallBudget {
    let connection = Arc::new(Connection::new(session(), budget.share_bytes(), 0));
    budget.add(&connection);
    CallBudget::new(Arc::clone(budget), connection)
}

#[tokio::test]
async fn a_response_that_finds_no_memory_closes_a_connection_once_that_is_stalled() {
    let budget = Arc::new(ResponseBudget::new(100, 50, 0));
    let (stalled, waiting) = (connect(&budget), connect(&budget));
    let began = Instant::now();
    let permit = stalled.acquire(100).await;
    let closed = async {
        stalled.connection.close.cancelled().await;
        drop(permit);
    };
    timeout(LONG, async { tokio::join!(closed, waiting.acquire(1)) }).await.expect("it gets its memory");
    assert!(began.elapsed() >= Duration::from_secs(3), "a client may pause for so long");
    assert!(!waiting.connection.close.is_cancelled());
}

#[tokio::test]
async fn the_longest_stalled_connections_are_closed_until_half_of_the_budget_is_free() {
    let budget = Arc::new(ResponseBudget::new(800, 1, 0));
    let calls: Vec<_> = (0..10).map(|_| connect(&budget)).collect();
    let mut permits = vec![calls[0].acquire(0).await]; // the oldest, but it keeps nothing from others
    for call in calls[1..].iter().rev() {
        permits.push(call.acquire(80).await);
    }
    sleep(STALLED_AFTER).await;
    budget.close_stalled();
    let closed: Vec<_> = (0..10).filter(|&number| calls[number].connection.close.is_cancelled()).collect();
    assert_eq!(closed, [6, 7, 8, 9], "80 bytes were free, and these have 320");
}

#[tokio::test]
async fn a_long_poll_is_not_stalled_but_gives_its_memory_up_when_others_need_it() {
    let budget = Arc::new(ResponseBudget::new(100, 50, 0));
    let (polling, idle) = (connect(&budget), connect(&budget));
    let _permit = polling.acquire(100).await;
    let needed = async {
        sleep(STALLED_AFTER).await;
        budget.close_stalled();
    };
    let mut without_memory = std::pin::pin!(idle.long_poll(sleep(LONG)));
    assert!(futures::poll!(&mut without_memory).is_pending());
    assert_eq!(tokio::join!(polling.long_poll(sleep(LONG)), needed).0, None);
    assert!(!polling.connection.close.is_cancelled());
    assert!(futures::poll!(&mut without_memory).is_pending());
}

#[test]
fn connections_that_have_ended_are_forgotten() {
    let budget = Arc::new(ResponseBudget::new(800, 1, 0));
    let _open = connect(&budget);
    for _ in 0..1_000 {
        connect(&budget);
    }
    let known = budget.connections.lock();
    assert!(known.len() < 20, "{} are known", known.len());
    assert_eq!(known.iter().filter_map(std::sync::Weak::upgrade).count(), 1);
}
