//! What all APIs and all messages have in common.

use std::ops::RangeInclusive;

use crate::{DecodeError, Reader, Writer};

/// One kind of request, with its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    /// The number in the header of a request.
    pub key: i16,
    /// Kafka's name, such as `ListOffsets`.
    pub name: &'static str,
    /// The versions that the tables describe.
    pub versions: RangeInclusive<i16>,
    /// The first version with varints as lengths and with tagged fields; `i16::MAX` if there is none.
    pub flexible_from: i16,
}

impl Api {
    pub(crate) fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }
}

/// A request, a response, or a struct within one.
pub trait Message: Sized {
    /// Reads the fields that the reader's version has.
    fn read(reader: &mut Reader) -> Result<Self, DecodeError>;

    /// Writes the fields that the writer's version has.
    fn write(&self, writer: &mut Writer);
}

/// The request of an API.
pub trait Request: Message {
    /// The API that it belongs to.
    const API: Api;

    /// What it is answered with.
    type Response: Message;
}
