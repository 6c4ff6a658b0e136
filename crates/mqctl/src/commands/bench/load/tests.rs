//! Which errors end a bench.

use mq_client::{ClientError, Failure, v1::ErrorReason};

use super::is_permanent;

#[test]
fn a_bench_goes_on_through_errors_that_may_pass() {
    let refused = |reason, retriable| {
        ClientError::Refused(Box::new(Failure { reason, retriable, ..Failure::default() }))
    };
    for (error, ends) in [
        (refused(ErrorReason::UnknownTopic, false), true),
        (refused(ErrorReason::DiskFull, true), false),
        (refused(ErrorReason::OutcomeUnknown, false), false),
        (ClientError::DeliveryTimedOut { waited: super::DELIVERY_TIMEOUT, last: None }, false),
    ] {
        assert_eq!(is_permanent(&error), ends, "{error:?}");
    }
}
