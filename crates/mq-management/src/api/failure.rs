//! The errors of the management API, with RabbitMQ's statuses and words. Some clients compare them.

use super::messages::Answer;
use mq_broker::api::Error;
use mq_exchanges::refusal::{ACCESS_REFUSED, NOT_FOUND, Refusal};
use mq_types::ErrorReason;
use serde_json::json;

/// Why a request has failed.
#[derive(Debug)]
pub struct Failure {
    status: u16,
    error: &'static str,
    reason: String,
}

pub(super) type Outcome<T = Answer> = Result<T, Failure>;

impl Failure {
    /// A failure with this status of HTTP, and RabbitMQ's word for it.
    pub fn new(status: u16, reason: impl Into<String>) -> Failure {
        let error = match status {
            401 => "not_authorised",
            404 => "not_found",
            500 => "internal_server_error",
            503 => "service_unavailable",
            _ => "bad_request",
        };
        Failure { status, error, reason: reason.into() }
    }

    /// The path names nothing.
    pub(super) fn no_object() -> Failure {
        Failure { status: 404, error: "Object Not Found", reason: "Not Found".to_owned() }
    }

    pub(super) fn page_out_of_range(reason: String) -> Failure {
        Failure { status: 400, error: "page_out_of_range", reason }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::new(status_of(error.reason()), error.to_string())
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        let status = match &refusal.cause {
            Some(cause) => status_of(cause.reason()),
            None if refusal.is(ACCESS_REFUSED) => 401,
            None if refusal.is(NOT_FOUND) => 404,
            None => 400,
        };
        Failure::new(status, refusal.reason())
    }
}

fn status_of(reason: ErrorReason) -> u16 {
    match reason {
        ErrorReason::Unauthenticated | ErrorReason::Forbidden | ErrorReason::SessionExpired => 401,
        ErrorReason::UnknownUser | ErrorReason::UnknownBroker => 404,
        ErrorReason::Internal | ErrorReason::CorruptLog => 500,
        _ if reason.is_gone() => 404,
        _ if reason.is_transient() => 503,
        _ => 400,
    }
}

impl From<Failure> for Answer {
    fn from(Failure { status, error, reason }: Failure) -> Answer {
        Answer { status, ..Answer::json(&json!({"error": error, "reason": reason})) }
    }
}
