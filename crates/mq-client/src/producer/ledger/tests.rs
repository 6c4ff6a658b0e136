//! What a ledger keeps when sends fail for a long time.

use std::sync::Arc;

use mq_proto::v1::ErrorReason;

use super::*;
use crate::{BatchDelivery, error::refusal, producer::delivery::Share};

fn abandoned_failure(caller: Caller) -> Entry {
    let error = refusal(ErrorReason::InvalidRequest, String::new());
    let delivery = BatchDelivery::failed(error, Arc::new(Share::new(Some(caller))), "".into());
    Entry { batch: delivery.watch(), producer: Weak::new(), input: None, is_reported: false }
}

#[test]
fn one_failure_stands_for_all_of_its_caller() {
    let mut ledger = Ledger::default();
    for _ in 0..1_000 {
        ledger.add(abandoned_failure(Caller::current()));
    }

    assert!(ledger.entries.len() < 10, "{}", ledger.entries.len());
    assert!(ledger.take_failure_of(Some(Caller::current())).is_some());
    assert!(ledger.failure().is_none());
}

#[tokio::test]
async fn the_failures_of_ended_tasks_take_bounded_memory_and_are_still_reported() {
    let mut ledger = Ledger::default();
    for _ in 0..5 * FAILURES_MAX_COUNT {
        ledger.add(abandoned_failure(Caller::Task(tokio::spawn(async {}).id())));
    }
    assert!(ledger.entries.len() < 4 * FAILURES_MAX_COUNT, "{}", ledger.entries.len());

    ledger.forget_settled();
    assert!(ledger.failure().is_some());
}
