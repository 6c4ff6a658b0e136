//! Errors, divided by what the caller can do next.
//!
//! When a broker refuses a request, it gives a reason in the trailers and status details, which [`Failure`] holds. An
//! error without a reason came from the transport or a proxy, and the outcome of the request is unknown.

use std::{collections::BTreeMap, error::Error, fmt, io, time::Duration};

use mq_proto::v1::{ErrorReason, ItemError, ProduceResponse};
use prost::Message;
use tonic::{Code, Status, metadata::MetadataMap};
use tonic_types::StatusExt;

/// Why a call or one item of a stream has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// The endpoint does not have the form `host:port` or `http://host:port`. Nothing was sent.
    #[error("{endpoint:?} is not an endpoint: write host:port, e.g. 127.0.0.1:9650")]
    BadEndpoint {
        /// The invalid endpoint.
        endpoint: String,
    },
    /// The client id has characters that are not allowed in request metadata. Nothing was sent.
    #[error("{client_id:?} is not a client id: use visible ASCII characters")]
    BadClientId {
        /// The invalid client id.
        client_id: String,
    },
    /// The certificates or the key in the options cannot be used. Nothing was sent.
    #[error("TLS cannot be set up: {cause}")]
    BadTls {
        /// What is wrong.
        cause: String,
    },
    /// No broker could be reached. Nothing was sent, so it is safe to try again.
    #[error("{}", describe_attempts(.attempts))]
    Unreachable {
        /// The endpoints that were tried, in this order.
        attempts: Vec<Attempt>,
    },
    /// The broker refused, and gave a reason.
    #[error("{0}")]
    Refused(Box<Failure>),
    /// There was no response before the deadline. The outcome is unknown.
    #[error("no response from {endpoint} within {} s: the outcome of the request is unknown", seconds(*.waited))]
    TimedOut {
        /// The broker's endpoint.
        endpoint: String,
        /// How long the client waited.
        waited: Duration,
    },
    /// The connection broke, or a proxy responded instead of the broker. The outcome is unknown.
    #[error(
        "the connection to {endpoint} failed: {message} ({code:?}); the outcome of the request is unknown"
    )]
    Transport {
        /// The broker's endpoint.
        endpoint: String,
        /// The gRPC code.
        code: Code,
        /// The error message of the transport.
        message: String,
    },
    /// The record is larger than the topic allows. Nothing was sent.
    #[error(
        "the record has {size_bytes} bytes; the topic's max.message.bytes is {max_bytes}: send less, or raise that"
    )]
    RecordTooLarge {
        /// The size of the record's key, value and headers, in bytes.
        size_bytes: usize,
        /// The topic's `max.message.bytes`.
        max_bytes: usize,
    },
    /// The batch is larger than the topic allows. Nothing was sent.
    #[error(
        "the batch has {size_bytes} bytes; the topic's max.message.bytes is {max_bytes}: send smaller batches, or raise that"
    )]
    BatchTooLarge {
        /// The size of the batch before compression, in bytes.
        size_bytes: usize,
        /// The topic's `max.message.bytes`.
        max_bytes: usize,
    },
    /// An attempt may have appended the record, and the producer could not find out: its `delivery_timeout` has passed,
    /// or a retry was permanently rejected. The outcome is unknown.
    #[error(
        "an attempt may have appended the records, and after {} s that is still unknown: read the partition to find out{}",
        seconds(*.waited),
        last_error_text(.last.as_deref())
    )]
    InDoubt {
        /// How long the producer tried, from `send` on.
        waited: Duration,
        /// The error of the last attempt, which says nothing about the earlier ones.
        last: Option<Box<ClientError>>,
    },
    /// The record could not be delivered within the producer's `delivery_timeout`. It was certainly not appended.
    #[error("not appended: still undelivered after {} s{}", seconds(*.waited), last_error_text(.last.as_deref()))]
    DeliveryTimedOut {
        /// How long the producer tried, from `send` on.
        waited: Duration,
        /// The error of the last attempt, if there was one.
        last: Option<Box<ClientError>>,
    },
    /// The response does not match the request, because of a bug in the broker or another protocol version.
    #[error("unexpected response from {endpoint}: {what}")]
    UnexpectedAnswer {
        /// The broker's endpoint.
        endpoint: String,
        /// The problem with the response.
        what: &'static str,
    },
}

/// An error that the client raises itself, in the form of a broker's refusal.
pub(crate) fn refusal(reason: ErrorReason, message: String) -> ClientError {
    ClientError::Refused(Box::new(Failure { reason, message, ..Failure::default() }))
}

/// A failed attempt to connect to an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The endpoint, as `host:port`.
    pub endpoint: String,
    /// The cause, e.g. "connection refused".
    pub cause: String,
}

/// The reason and the details with which a broker has refused a request.
#[derive(Clone, Debug, Default)]
pub struct Failure {
    /// The reason; `Unspecified` if this client is too old to know it.
    pub reason: ErrorReason,
    /// For people: what happened and what to do about it.
    pub message: String,
    /// Details, under the keys that `error.proto` lists with the reason.
    pub metadata: BTreeMap<String, String>,
    /// Whether to send the request again: it was definitely not executed, and may succeed later.
    pub retriable: bool,
    /// How long to wait before sending again; zero: no pause is needed.
    pub retry_after: Duration,
    /// With `PARTLY_APPENDED`: the result of each partition, if the broker has sent it.
    pub produced: Option<ProduceResponse>,
}

impl ClientError {
    /// The broker's reason; `Unspecified` if no broker gave one.
    pub fn reason(&self) -> ErrorReason {
        self.failure().map_or(ErrorReason::Unspecified, |failure| failure.reason)
    }

    /// The name of the error: the broker's reason, such as `NO_LEADER`, or a name for errors of this client.
    pub fn name(&self) -> &'static str {
        match self {
            ClientError::BadEndpoint { .. } => "BAD_ENDPOINT",
            ClientError::BadClientId { .. } => "BAD_CLIENT_ID",
            ClientError::BadTls { .. } => "BAD_TLS",
            ClientError::Unreachable { .. } => "UNREACHABLE",
            ClientError::Refused(failure) => failure.name(),
            ClientError::TimedOut { .. } => "TIMED_OUT",
            ClientError::Transport { .. } => "TRANSPORT",
            ClientError::RecordTooLarge { .. } => "RECORD_TOO_LARGE",
            ClientError::BatchTooLarge { .. } => "BATCH_TOO_LARGE",
            ClientError::InDoubt { .. } => "IN_DOUBT",
            ClientError::DeliveryTimedOut { .. } => "DELIVERY_TIMED_OUT",
            ClientError::UnexpectedAnswer { .. } => "UNEXPECTED_ANSWER",
        }
    }

    /// The broker's reason with its details, if the broker refused the request.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            ClientError::Refused(failure) => Some(failure),
            _ => None,
        }
    }

    /// Whether to send the request again: it was definitely not executed, and may succeed later.
    pub fn retriable(&self) -> bool {
        match self {
            ClientError::Refused(failure) => failure.retriable,
            ClientError::Unreachable { .. } => true,
            _ => false,
        }
    }

    /// How long to wait before sending again; zero: no pause is needed.
    pub fn retry_after(&self) -> Duration {
        self.failure().map_or(Duration::ZERO, |failure| failure.retry_after)
    }

    /// Whether the request may have been carried out, although it has failed. Sending it again could do the same twice.
    pub fn outcome_unknown(&self) -> bool {
        match self {
            ClientError::Transport { .. }
            | ClientError::TimedOut { .. }
            | ClientError::InDoubt { .. }
            | ClientError::UnexpectedAnswer { .. } => true,
            ClientError::Refused(failure) => failure.reason == ErrorReason::OutcomeUnknown,
            _ => false,
        }
    }

    /// Whether a request that may be carried out twice is worth another attempt.
    pub fn may_pass(&self) -> bool {
        self.retriable() || (self.outcome_unknown() && !self.is_unknown_call())
    }

    /// Whether a group has removed the member because it kept a revoked partition for too long.
    pub(crate) fn is_eviction(&self) -> bool {
        matches!(self, ClientError::Refused(failure) if failure.metadata("setting") == Some("rebalance_timeout_ms"))
    }

    /// Whether the broker does not know the call, for example because it is older than this client.
    pub(crate) fn is_unknown_call(&self) -> bool {
        matches!(self, ClientError::Transport { code: Code::Unimplemented, .. })
    }

    /// Whether the broker has refused because a leader is being elected, or is another one than the client thought.
    pub(crate) fn is_about_leader(&self) -> bool {
        matches!(self.reason(), ErrorReason::NoLeader | ErrorReason::NotLeader)
    }

    /// Whether a partition has refused a batch because it does not follow the last one of its producer.
    pub(crate) fn is_about_sequence(&self) -> bool {
        matches!(
            self.reason(),
            ErrorReason::OutOfOrderSequence | ErrorReason::UnknownProducer | ErrorReason::FencedEpoch
        )
    }

    /// Converts the status of a failed call. A status without a reason comes from the transport or a proxy.
    pub(crate) fn from_status(endpoint: &str, status: &Status, waited: Duration) -> ClientError {
        let endpoint = endpoint.to_owned();
        if let Some(failure) = Failure::from_status(status) {
            return ClientError::Refused(Box::new(failure));
        }
        if has_cause::<tonic::ConnectError>(status) {
            return Attempt { endpoint, cause: root_cause(status) }.into();
        }
        if status.code() == Code::DeadlineExceeded || has_cause::<tonic::TimeoutExpired>(status) {
            return ClientError::TimedOut { endpoint, waited };
        }
        ClientError::Transport { endpoint, code: status.code(), message: transport_message(status) }
    }
}

impl From<Attempt> for ClientError {
    fn from(attempt: Attempt) -> ClientError {
        ClientError::Unreachable { attempts: vec![attempt] }
    }
}

impl From<ItemError> for ClientError {
    fn from(item: ItemError) -> ClientError {
        ClientError::Refused(Box::new(Failure {
            reason: item.reason(),
            message: item.message,
            metadata: item.metadata,
            retriable: item.retriable,
            retry_after: milliseconds(item.retry_after_ms),
            produced: None,
        }))
    }
}

impl Failure {
    /// The detail under this key.
    pub fn metadata(&self, key: &str) -> Option<&str> {
        self.metadata.get(key).map(String::as_str)
    }

    /// The reason's name without its prefix.
    fn name(&self) -> &'static str {
        let name = self.reason.as_str_name();
        name.strip_prefix(REASON_PREFIX).unwrap_or(name)
    }

    /// Reads the reason and its details from a status. `None` if the status does not come from a broker: then neither
    /// the trailers nor the details have a reason.
    fn from_status(status: &Status) -> Option<Failure> {
        let info = status.get_details_error_info();
        let trailers = status.metadata();
        let word = trailer(trailers, "mq-reason").or(info.as_ref().map(|info| info.reason.as_str()))?;
        let retry_after = match trailer(trailers, "mq-retry-after-ms").and_then(|value| value.parse().ok()) {
            Some(ms) => milliseconds(ms),
            None => status.get_details_retry_info().and_then(|info| info.retry_delay).unwrap_or_default(),
        };
        Some(Failure {
            reason: parse_reason(word),
            message: status.message().to_owned(),
            retriable: trailer(trailers, "mq-retriable") == Some("true"),
            retry_after,
            metadata: info.map(|info| info.metadata.into_iter().collect()).unwrap_or_default(),
            produced: produced(status),
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.name();
        match self.message.is_empty() {
            true => f.write_str(word),
            false => write!(f, "{} ({word})", self.message),
        }
    }
}

/// What a cause begins with if TLS has refused something.
const TLS_FAILED: &str = "TLS has failed";
const REASON_PREFIX: &str = "ERROR_REASON_";

fn parse_reason(word: &str) -> ErrorReason {
    ErrorReason::from_str_name(word)
        .or_else(|| ErrorReason::from_str_name(&format!("{REASON_PREFIX}{word}")))
        .unwrap_or_default()
}

fn produced(status: &Status) -> Option<ProduceResponse> {
    let details = tonic_types::Status::decode(status.details()).ok()?.details;
    let any = details.iter().find(|any| any.type_url.ends_with("/mq.v1.ProduceResponse"))?;
    ProduceResponse::decode(any.value.as_slice()).ok()
}

fn trailer<'a>(trailers: &'a MetadataMap, key: &str) -> Option<&'a str> {
    trailers.get(key)?.to_str().ok()
}

/// A duration from a message. Negative numbers are invalid and count as 0.
fn milliseconds(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

fn has_cause<E: Error + 'static>(error: &(dyn Error + 'static)) -> bool {
    chain(error).any(<dyn Error>::is::<E>)
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error: &&'a (dyn Error + 'static)| (*error).source())
}

/// A text for the first cause of an error.
pub(crate) fn root_cause(error: &(dyn Error + 'static)) -> String {
    let root = chain(error).last().expect("a chain begins with its error");
    match root.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => "connection refused".to_owned(),
        Some(io::ErrorKind::TimedOut) => "timed out".to_owned(),
        Some(io::ErrorKind::InvalidData) => format!("{TLS_FAILED}: {root}"),
        _ => root.to_string(),
    }
}

/// A text for an error of the transport. The status itself often says only "transport error", so its cause is used.
fn transport_message(status: &Status) -> String {
    match status.source() {
        Some(source) => root_cause(source),
        None => status.message().to_owned(),
    }
}

fn describe_attempts(attempts: &[Attempt]) -> String {
    let tried: Vec<String> =
        attempts.iter().map(|a| format!("could not reach {}: {}", a.endpoint, a.cause)).collect();
    let question = match attempts.iter().any(|attempt| attempt.cause.starts_with(TLS_FAILED)) {
        true => "does that broker use TLS, with a certificate for this host name from a trusted CA?",
        false => "is mqd running?",
    };
    format!("{}; {question}", tried.join("; "))
}

/// A time for a message, in seconds with at most three decimals.
pub(crate) fn seconds(time: Duration) -> f64 {
    time.as_millis() as f64 / 1e3
}

fn last_error_text(last: Option<&ClientError>) -> String {
    last.map(|error| format!("; last: {error}")).unwrap_or_default()
}

#[cfg(test)]
mod tests;
