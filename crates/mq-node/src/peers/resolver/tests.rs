//! Slow, failing and changing lookups, in virtual time.

use super::*;
use std::collections::VecDeque;
use tokio::time::sleep;

/// Each lookup takes the next entry: its duration in seconds, and the port of its result or `None` for a failure.
fn scripted(script: &[(u64, Option<u16>)]) -> Resolver {
    let script = Mutex::new(VecDeque::from(script.to_vec()));
    let look_up = move |_| {
        let (seconds, port) = script.lock().pop_front().expect("no further lookup is expected");
        let result = port.map(|port| vec![SocketAddr::from(([127, 0, 0, 1], port))]);
        sleep(Duration::from_secs(seconds)).map(|()| result.ok_or(io::Error::other("no such name"))).boxed()
    };
    Resolver { look_up: Box::new(look_up), lookups: Mutex::default() }
}

async fn port(resolver: &Resolver) -> Option<u16> {
    Some(resolver.resolve("peer:1").await.ok()?[0].port())
}

#[tokio::test(start_paused = true)]
async fn only_the_first_slow_lookup_is_awaited_and_a_new_address_is_still_found() {
    let resolver = scripted(&[(5, Some(1)), (5, Some(2)), (5, None), (5, None)]);
    assert_eq!(tokio::join!(port(&resolver), port(&resolver)), (Some(1), Some(1)));

    for expected in [1, 2, 2] {
        assert_eq!(port(&resolver).await, Some(expected));
        assert_eq!(port(&resolver).await, Some(expected));
        sleep(Duration::from_secs(6)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_prompt_result_is_used_at_once() {
    let script = [(0, None), (0, Some(1)), (0, Some(2)), (0, None), (0, Some(3))];
    let resolver = scripted(&script);
    for (_, expected) in script {
        assert_eq!(port(&resolver).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_that_outlasts_its_caller_serves_the_next_one() {
    let resolver = scripted(&[(20, Some(1))]);
    assert_eq!(port(&resolver).await, None);
    assert_eq!(port(&resolver).await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn the_number_of_names_is_limited() {
    let resolver = scripted(&[(1, Some(1)); NAMES_MAX_COUNT + 1]);
    for number in 0..=NAMES_MAX_COUNT {
        resolver.resolve(&format!("peer:{number}")).await.expect("the name exists");
    }
    assert_eq!(resolver.lookups.lock().len(), NAMES_MAX_COUNT);
    assert!(!resolver.lookups.lock().contains_key("peer:0"));
}
