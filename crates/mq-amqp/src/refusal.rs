//! The ways in which a connection or a consumer ends. The reply codes are in `mq-exchanges`.

use mq_amqp_wire::{DecodeError, Method};
use mq_broker::api::Error;
use mq_exchanges::refusal::{
    ACCESS_REFUSED, COMMAND_INVALID, CONNECTION_FORCED, Code, FRAME_ERROR, INTERNAL_ERROR, NOT_FOUND,
    RESOURCE_ERROR, Refusal, SYNTAX_ERROR,
};
use mq_types::ErrorReason;
use std::fmt::Display;

/// The class and number of the method that is refused.
pub(crate) type MethodId = (u16, u16);
/// For refusals that no method has caused.
pub(crate) const NO_METHOD: MethodId = (0, 0);
pub(crate) const UPDATE_SECRET: MethodId = (10, 70);
pub(crate) const BASIC_PUBLISH: MethodId = (60, 40);
pub(crate) const TX_COMMIT: MethodId = (90, 20);

/// Turns a reply code into the end of a connection.
pub(crate) trait Ends {
    /// Ends the connection, whatever the code.
    fn ends(self, why: impl Display) -> Ending;
}

impl Ends for Code {
    fn ends(self, why: impl Display) -> Ending {
        Ending::Refused(self.because(why), NO_METHOD)
    }
}

/// For a method that only a server sends, or that is not for this channel.
pub(crate) fn unexpected(method: &Method) -> Refusal {
    COMMAND_INVALID.because(format_args!("unexpected '{}'", method.name()))
}

/// Why a consumer cannot begin or go on. `queue` is the queue as texts name it.
pub(crate) fn of_consumer(error: &Error, queue: &str) -> Refusal {
    use ErrorReason::{Forbidden, Overloaded, QueueInUse, SessionExpired, Unauthenticated};
    match error.reason() {
        _ if error.reason().is_gone() => NOT_FOUND.because(format_args!("no {queue}")),
        QueueInUse => ACCESS_REFUSED.because(format_args!("{queue} in exclusive use")),
        Forbidden | Unauthenticated | SessionExpired => ACCESS_REFUSED.because(error),
        Overloaded => RESOURCE_ERROR.because(error),
        _ => INTERNAL_ERROR.because(error),
    }
}

/// Why a frame was not carried out.
pub(crate) enum Failure {
    /// The reply code says whether the channel is closed, or the connection.
    Refused(Refusal),
    Fatal(Ending),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

impl From<Ending> for Failure {
    fn from(ending: Ending) -> Failure {
        Failure::Fatal(ending)
    }
}

/// Why a connection ends.
pub(crate) enum Ending {
    /// The client has sent `connection.close`.
    Asked,
    /// The client is told why.
    Refused(Refusal, MethodId),
    /// The client cannot be told why, so only the log is.
    Dropped(String),
    /// The socket is closed or broken.
    Lost,
}

impl Ending {
    /// What the client is sent last.
    pub(crate) fn close_method(&self) -> Option<Method> {
        match *self {
            Ending::Asked => Some(Method::ConnectionCloseOk),
            Ending::Refused(Refusal { code, ref text, .. }, (class, method)) => {
                Some(Method::ConnectionClose { code, text: text.clone(), class, method })
            }
            Ending::Dropped(_) | Ending::Lost => None,
        }
    }

    /// What the log should say, if anything.
    pub(crate) fn warning(&self) -> Option<&str> {
        match self {
            Ending::Refused(refusal, _) if !refusal.is(CONNECTION_FORCED) => Some(&refusal.text),
            Ending::Dropped(why) => Some(why),
            _ => None,
        }
    }
}

impl From<std::io::Error> for Ending {
    fn from(_: std::io::Error) -> Ending {
        Ending::Lost
    }
}

impl From<tokio::task::JoinError> for Ending {
    fn from(error: tokio::task::JoinError) -> Ending {
        INTERNAL_ERROR.ends(error)
    }
}

impl From<DecodeError> for Ending {
    fn from(error: DecodeError) -> Ending {
        match error {
            DecodeError::UnknownMethod(class, method) => {
                Ending::Refused(COMMAND_INVALID.because(error), (class, method))
            }
            DecodeError::NotText | DecodeError::UnknownValue(_) | DecodeError::TooDeep => {
                SYNTAX_ERROR.ends(error)
            }
            _ => FRAME_ERROR.ends(error),
        }
    }
}
