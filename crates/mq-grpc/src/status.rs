//! The only place where an error becomes a gRPC status.
//!
//! A failed call carries its reason three times: in google.rpc status details, in plain trailers (`mq-reason`,
//! `mq-retriable`, `mq-retry-after-ms`) for clients without google/rpc, and in the message.

use mq_broker::BrokerSession;
use mq_broker::api::{Error, invalid};
use mq_proto::v1;
use mq_types::ErrorReason;
use prost::Message;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tonic_types::pb;

/// The domain of our reasons in google.rpc.ErrorInfo.
const DOMAIN: &str = "mq";
/// The trailer with the reason's name.
const REASON: &str = "mq-reason";
/// The longest message, in bytes. Messages quote what clients sent, which may be long, and many gRPC clients refuse
/// trailers over 8 KiB, and the reason with them.
const MESSAGE_BYTES_MAX: usize = 512;
/// The longest value in the metadata, in bytes.
const VALUE_BYTES_MAX: usize = 256;
/// The largest ProduceResponse that fits into trailers with the rest, in bytes.
const RESPONSE_BYTES_MAX: usize = 3 << 10;
/// After how long to try again when a broker has stopped, in ms. By then another broker leads, or this one is back.
const RETRY_STOPPING_MS: u32 = 1_000;

/// The result of a call, or of a part of its work.
pub(crate) type Answer<T> = Result<T, Failure>;

/// Why a call fails. The broker's metrics must count each error once.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The error is not counted yet: this front end has found it, or a lookup that counts nothing. `?` makes this.
    Rejected(Error),
    /// See [`counted`].
    Counted(Error),
    /// The status goes to the client as it is.
    Status(Status),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Rejected(error)
    }
}

impl Failure {
    /// Counts the error, unless it is counted already.
    pub(crate) fn into_status(self, broker: &BrokerSession) -> Status {
        match self {
            Failure::Rejected(error) => rejection_status(broker, &error),
            Failure::Counted(error) => status(&error),
            Failure::Status(status) => status,
        }
    }

    /// Counts a failure that the client is not told of.
    pub(crate) fn count(self, broker: &BrokerSession) {
        drop(self.into_status(broker));
    }
}

/// The failure for an error that the broker has counted already, as it does with those of its calls.
pub(crate) fn counted(error: Error) -> Failure {
    Failure::Counted(error)
}

/// The status for an error that the broker has counted already.
pub fn status(error: &Error) -> Status {
    build(item_error(error), None)
}

/// The status of a request that this front end rejects without asking the broker. The rejection is counted among the
/// broker's errors.
pub(crate) fn rejection_status(broker: &BrokerSession, error: &Error) -> Status {
    broker.count_rejection(error);
    status(error)
}

/// Counts an error of this front end that goes on among errors of the broker, which are counted already.
pub(crate) fn rejected(broker: &BrokerSession, error: Error) -> Error {
    broker.count_rejection(&error);
    error
}

/// The status of a request of which some batches were appended and others were not. The details say which, unless they
/// are too large for trailers.
pub(crate) fn partly_appended(error: &Error, response: &v1::ProduceResponse) -> Status {
    let fits = response.encoded_len() <= RESPONSE_BYTES_MAX;
    build(item_error(error), fits.then(|| any("mq.v1.ProduceResponse", response)))
}

/// The failure of a call that ends because the broker stops. The client should try again, here or on another broker.
pub(crate) fn stopping() -> Failure {
    counted(Error::NoLeader { retry_after_ms: RETRY_STOPPING_MS })
}

pub(crate) fn bad_page_token() -> Error {
    invalid("page_token", "it was not returned by this call; start with an empty one")
}

/// The failure of a stream whose next request could not be read. A message that cannot be decoded is the client's
/// mistake, and is reported with a reason.
pub(crate) fn unreadable(broken: Status) -> Failure {
    match broken.code() {
        // OUT_OF_RANGE is how the gRPC library refuses a message above its size limit.
        Code::InvalidArgument | Code::OutOfRange if broken.metadata().get(REASON).is_none() => {
            invalid("message", broken.message()).into()
        }
        _ => Failure::Status(broken),
    }
}

/// The message for an error of one item of a request or of a stream.
pub(crate) fn item_error(error: &Error) -> v1::ItemError {
    let reason = error.reason();
    v1::ItemError {
        reason: i32::from(reason.number()),
        message: message(error),
        metadata: metadata(error).collect(),
        retriable: reason.retriable(),
        retry_after_ms: i32::try_from(error.retry_after_ms()).unwrap_or(i32::MAX),
    }
}

/// The status of a stream that ends with the error of one item. The error is counted already.
pub(crate) fn item_status(error: v1::ItemError) -> Status {
    build(error, None)
}

fn build(error: v1::ItemError, detail: Option<prost_types::Any>) -> Status {
    let v1::ItemError { reason, message, metadata, retry_after_ms, .. } = error;
    let reason = ErrorReason::ALL.iter().copied().find(|known| i32::from(known.number()) == reason);
    let reason = reason.expect("the error was made by `item_error`");
    let retry_after_ms = retry_after_ms.unsigned_abs();

    let info = pb::ErrorInfo {
        reason: reason.name().to_owned(),
        domain: DOMAIN.to_owned(),
        metadata: metadata.into_iter().collect(),
    };
    let mut details = vec![any("google.rpc.ErrorInfo", &info)];
    if reason.retriable() {
        let delay = std::time::Duration::from_millis(retry_after_ms.into());
        let retry = pb::RetryInfo { retry_delay: prost_types::Duration::try_from(delay).ok() };
        details.push(any("google.rpc.RetryInfo", &retry));
    }
    details.extend(detail);
    let code = grpc_code(reason);
    let rich = pb::Status { code: code as i32, message: message.clone(), details };
    Status::with_details_and_metadata(
        code,
        message,
        rich.encode_to_vec().into(),
        trailers(reason, retry_after_ms),
    )
}

fn message(error: &Error) -> String {
    shorten(error.to_string(), MESSAGE_BYTES_MAX)
}

fn metadata(error: &Error) -> impl Iterator<Item = (String, String)> {
    error.metadata().into_iter().map(|(key, value)| (key.to_owned(), shorten(value, VALUE_BYTES_MAX)))
}

/// Shortens a text to `bytes_max` bytes, with an ellipsis at the end.
fn shorten(mut text: String, bytes_max: usize) -> String {
    const ELLIPSIS: &str = "…";
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max - ELLIPSIS.len()));
        text.push_str(ELLIPSIS);
    }
    text
}

fn any(name: &str, message: &impl Message) -> prost_types::Any {
    prost_types::Any { type_url: format!("type.googleapis.com/{name}"), value: message.encode_to_vec() }
}

fn trailers(reason: ErrorReason, retry_after_ms: u32) -> MetadataMap {
    let mut trailers = MetadataMap::new();
    trailers.insert(REASON, tonic::metadata::MetadataValue::from_static(reason.name()));
    trailers
        .insert("mq-retriable", (if reason.retriable() { "true" } else { "false" }).parse().expect("ASCII"));
    trailers.insert("mq-retry-after-ms", retry_after_ms.into());
    trailers
}

/// Adds a reason to failures that come from the gRPC library, not from a service: unknown calls and messages that
/// cannot be decoded. Without a reason, a client would think that a proxy had answered.
pub(crate) fn add_reason<Body>(
    broker: &BrokerSession,
    mut response: http::Response<Body>,
) -> http::Response<Body> {
    let headers = response.headers_mut();
    if headers.contains_key(REASON) {
        return response;
    }
    let Some(failure) = Status::from_header_map(headers) else { return response };
    let error = match failure.code() {
        Code::Unimplemented => Error::Unimplemented { what: "this call".to_owned() },
        Code::InvalidArgument => invalid("message", "it cannot be read"),
        // The message is too large. The code is replaced too, because to our clients it means an offset.
        Code::OutOfRange => {
            let refusal = rejection_status(broker, &invalid("message", failure.message()));
            refusal.add_header(headers).expect("our statuses are valid headers");
            return response;
        }
        _ => return response,
    };
    broker.count_rejection(&error);
    headers.extend(trailers(error.reason(), error.retry_after_ms()).into_headers());
    response
}

/// The gRPC code of a reason, as documented in error.proto.
fn grpc_code(reason: ErrorReason) -> Code {
    match reason {
        ErrorReason::InvalidRequest | ErrorReason::BatchTooLarge | ErrorReason::CorruptBatch => {
            Code::InvalidArgument
        }
        ErrorReason::Unauthenticated | ErrorReason::SessionExpired => Code::Unauthenticated,
        ErrorReason::Forbidden => Code::PermissionDenied,
        ErrorReason::Unimplemented => Code::Unimplemented,
        ErrorReason::Internal => Code::Internal,
        ErrorReason::Overloaded
        | ErrorReason::QuotaExceeded
        | ErrorReason::ResponsesNotRead
        | ErrorReason::QueueFull
        | ErrorReason::DiskFull => Code::ResourceExhausted,
        ErrorReason::NotLeader | ErrorReason::NoLeader | ErrorReason::OffsetNotAvailable => Code::Unavailable,
        ErrorReason::OutcomeUnknown => Code::Unknown,
        ErrorReason::CorruptLog => Code::DataLoss,
        ErrorReason::UnknownTopic
        | ErrorReason::UnknownPartition
        | ErrorReason::UnknownBroker
        | ErrorReason::UnknownGroup
        | ErrorReason::UnknownMember
        | ErrorReason::UnknownQueue
        | ErrorReason::UnknownSchedule
        | ErrorReason::UnknownUser
        | ErrorReason::UnknownRole => Code::NotFound,
        ErrorReason::TopicExists
        | ErrorReason::UserExists
        | ErrorReason::RoleExists
        | ErrorReason::DuplicateSequence => Code::AlreadyExists,
        ErrorReason::TopicIdMismatch
        | ErrorReason::OutOfOrderSequence
        | ErrorReason::UnknownProducer
        | ErrorReason::FencedEpoch
        | ErrorReason::UnexpectedNextOffset
        | ErrorReason::TransactionNotOpen
        | ErrorReason::GroupNotEmpty
        | ErrorReason::GroupKindMismatch
        | ErrorReason::InstanceInUse
        | ErrorReason::RebalanceInProgress
        | ErrorReason::QueueInUse
        | ErrorReason::JobNotPending
        | ErrorReason::LockLost => Code::FailedPrecondition,
        ErrorReason::PartlyAppended => Code::Aborted,
        ErrorReason::OffsetOutOfRange => Code::OutOfRange,
    }
}

#[cfg(test)]
mod tests;
