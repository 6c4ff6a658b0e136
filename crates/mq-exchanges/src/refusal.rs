//! AMQP's reply codes. Texts follow RabbitMQ's, because clients show them, and some programs compare them.

use mq_broker::api::Error;
use mq_types::ErrorReason;
use std::fmt::Display;

/// Why a method is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// AMQP's reply code.
    pub code: u16,
    /// The whole text, which begins with the name of the code.
    pub text: String,
    /// The broker's error, if the refusal is for one. Other protocols than AMQP tell more kinds of these apart.
    pub cause: Option<Box<Error>>,
}

/// A reply code with its name.
#[derive(Clone, Copy)]
pub struct Code(u16, &'static str);

macro_rules! codes {
    ($($number:literal $name:ident,)*) => {
        $(#[doc = concat!("The reply code ", $number, ".")]
        pub const $name: Code = Code($number, stringify!($name));)*
    };
}

codes! {
    320 CONNECTION_FORCED,
    403 ACCESS_REFUSED,
    404 NOT_FOUND,
    405 RESOURCE_LOCKED,
    406 PRECONDITION_FAILED,
    501 FRAME_ERROR,
    502 SYNTAX_ERROR,
    503 COMMAND_INVALID,
    504 CHANNEL_ERROR,
    505 UNEXPECTED_FRAME,
    506 RESOURCE_ERROR,
    530 NOT_ALLOWED,
    540 NOT_IMPLEMENTED,
    541 INTERNAL_ERROR,
}

impl Code {
    /// A refusal with this code.
    pub fn because(self, why: impl Display) -> Refusal {
        Refusal { code: self.0, text: format!("{} - {why}", self.1), cause: None }
    }
}

impl Refusal {
    /// Whether the refusal has this code.
    pub fn is(&self, code: Code) -> bool {
        self.code == code.0
    }

    /// Whether the refusal closes the connection, and not only its channel.
    pub fn closes_connection(&self) -> bool {
        self.code >= 500
    }

    /// The text without the name of the code.
    pub fn reason(&self) -> &str {
        self.text.split_once(" - ").map_or(&self.text, |(_, reason)| reason)
    }

    pub(crate) fn caused_by(self, error: Error) -> Refusal {
        Refusal { cause: Some(Box::new(error)), ..self }
    }

    pub(crate) fn not_found(named: impl Display) -> Refusal {
        NOT_FOUND.because(format_args!("no {named}"))
    }

    pub(crate) fn inequivalent(
        argument: &str,
        named: &str,
        received: impl Display,
        current: impl Display,
    ) -> Refusal {
        PRECONDITION_FAILED.because(format_args!(
            "inequivalent arg '{argument}' for {named}: received {received} but current is {current}"
        ))
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        use ErrorReason::*;
        let code = match error.reason() {
            Unauthenticated | Forbidden | SessionExpired | QueueInUse => ACCESS_REFUSED,
            UnknownTopic | UnknownQueue => NOT_FOUND,
            InvalidRequest | BatchTooLarge | CorruptBatch | TopicExists => PRECONDITION_FAILED,
            DiskFull | Overloaded => RESOURCE_ERROR,
            _ => INTERNAL_ERROR,
        };
        code.because(&error).caused_by(error)
    }
}
