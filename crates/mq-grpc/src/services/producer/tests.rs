//! The timeout of a request, and its error when several batches have failed.

use super::{timeout, worse};
use mq_broker::api::Error;
use std::time::Duration;

#[test]
fn an_unknown_outcome_outweighs_a_final_error_and_that_a_retriable_one() {
    let retriable = Error::NoLeader { retry_after_ms: 1 };
    let last = Error::UnknownTopic { topic: "orders".to_owned() };
    let unknown = Error::OutcomeUnknown { why: "no response" };
    for (lighter, heavier) in [(&retriable, &last), (&retriable, &unknown), (&last, &unknown)] {
        assert_eq!(&worse(None, lighter.clone()), lighter);
        assert_eq!(&worse(Some(lighter.clone()), heavier.clone()), heavier);
        assert_eq!(&worse(Some(heavier.clone()), lighter.clone()), heavier);
    }
}

#[test]
fn a_request_may_shorten_the_brokers_timeout_but_not_lengthen_it() {
    for (asked_ms, expected_ms) in [(0, 30_000), (7, 7), (30_001, 30_000)] {
        assert_eq!(timeout(&mq_port::Limits::default(), asked_ms), Ok(Duration::from_millis(expected_ms)));
    }
}
