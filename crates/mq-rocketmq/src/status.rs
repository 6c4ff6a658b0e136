//! RocketMQ's errors: a status in the response of a call that succeeds for gRPC.

use crate::wire::{Code, HeartbeatResponse, Status};
use mq_broker::BrokerSession;
use mq_broker::api::{Error, invalid};
use mq_types::ErrorReason;

pub(crate) type Answer<T> = Result<T, Refusal>;

/// Why a call, or one of its entries, has failed.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) code: Code,
    message: String,
    /// The broker counts the errors that it returns.
    is_counted: bool,
}

/// The refusal of a request that does not reach the broker.
pub(crate) fn refusal(code: Code, message: impl Into<String>) -> Refusal {
    Refusal { code, message: message.into(), is_counted: false }
}

/// Refuses a request unless a condition holds.
pub(crate) fn require(holds: bool, code: Code, message: &str) -> Answer<()> {
    if holds { Ok(()) } else { Err(refusal(code, message)) }
}

pub(crate) fn ok() -> Option<Status> {
    Some(Status { code: Code::Ok.into(), message: "OK".to_owned() })
}

/// The response of a call that returns nothing.
pub(crate) fn done() -> HeartbeatResponse {
    HeartbeatResponse { status: ok() }
}

pub(crate) fn status_of(broker: &BrokerSession, outcome: Answer<()>) -> Option<Status> {
    let Err(Refusal { code, message, is_counted }) = outcome else { return ok() };
    if !is_counted {
        broker.count_rejection(&invalid("request", &message));
    }
    Some(Status { code: code.into(), message })
}

/// The status of a response whose entries have these.
pub(crate) fn common<'a>(mut entries: impl Iterator<Item = &'a Status>) -> Option<Status> {
    let Some(first) = entries.next() else { return ok() };
    Some(match entries.all(|other| other.code == first.code) {
        true => first.clone(),
        false => {
            Status { code: Code::MultipleResults.into(), message: "see the status of each entry".to_owned() }
        }
    })
}

impl Refusal {
    /// The refusal for an error of the broker, with this code if it calls the request invalid.
    pub(crate) fn of(error: &Error, if_invalid: Code) -> Refusal {
        use ErrorReason as Reason;
        let code = match error.reason() {
            Reason::InvalidRequest | Reason::CorruptBatch => if_invalid,
            Reason::Unauthenticated | Reason::SessionExpired => Code::Unauthorized,
            Reason::Forbidden | Reason::QueueInUse => Code::Forbidden,
            Reason::UnknownTopic | Reason::UnknownPartition | Reason::TopicIdMismatch => Code::TopicNotFound,
            Reason::UnknownQueue => Code::ConsumerGroupNotFound,
            Reason::BatchTooLarge => Code::MessageBodyTooLarge,
            Reason::Overloaded | Reason::QuotaExceeded | Reason::QueueFull | Reason::DiskFull => {
                Code::TooManyRequests
            }
            Reason::NoLeader | Reason::NotLeader => Code::HaNotAvailable,
            Reason::OutcomeUnknown => Code::ProxyTimeout,
            Reason::Unimplemented => Code::NotImplemented,
            _ => Code::InternalServerError,
        };
        Refusal { code, message: error.to_string(), is_counted: true }
    }

    /// The refusal for an error that the broker has not counted.
    pub(crate) fn counting(broker: &BrokerSession, error: Error) -> Refusal {
        broker.count_rejection(&error);
        error.into()
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::of(&error, Code::BadRequest)
    }
}
