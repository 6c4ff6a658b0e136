//! Lets clients in that name several brokers at once.
//!
//! gRPC's library for C, which Python and C++ use, sends the target `ipv4:A:1,B:2` as `:authority`. HTTP's library resets
//! such a request. So all but the first address are overwritten before it reads them. The length stays, which keeps the
//! frames and the tables of header compression right.

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS_FRAME: u8 = 1;
/// How that library writes the field's name. No valid value has the line feed that is its length.
const NAME: &[u8] = b"\x40\x0a:authority";

/// Where in a client's bytes the next one is.
#[derive(Clone, Copy)]
pub(crate) enum AddressLists {
    Preface { at: usize },
    OtherProtocol,
    Head { at: usize, head: [u8; FRAME_HEAD_BYTES] },
    Payload { left_bytes: usize, field: Option<Field> },
}

#[derive(Clone, Copy)]
pub(crate) enum Field {
    Name {
        at: usize,
    },
    Length,
    /// A length of 127 to 254 has a second byte.
    LongLength,
    Value {
        left_bytes: u8,
        is_after_comma: bool,
    },
}

impl AddressLists {
    pub(crate) const START: AddressLists = AddressLists::Preface { at: 0 };
    const FRAME: AddressLists = AddressLists::Head { at: 0, head: [0; FRAME_HEAD_BYTES] };

    /// Takes the next bytes of the connection.
    pub(crate) fn shorten(&mut self, mut bytes: &mut [u8]) {
        while let Some(&byte) = bytes.first() {
            let count;
            (*self, count) = match *self {
                Self::Preface { at } if at == PREFACE.len() => (Self::FRAME, 0),
                Self::Preface { at } if byte == PREFACE[at] => (Self::Preface { at: at + 1 }, 1),
                Self::Preface { .. } | Self::OtherProtocol => (Self::OtherProtocol, bytes.len()),
                Self::Head { at: FRAME_HEAD_BYTES, head: [high, middle, low, kind, ..] } => {
                    let left_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
                    (
                        Self::Payload {
                            left_bytes,
                            field: (kind == HEADERS_FRAME).then_some(Field::Name { at: 0 }),
                        },
                        0,
                    )
                }
                Self::Head { at, mut head } => {
                    head[at] = byte;
                    (Self::Head { at: at + 1, head }, 1)
                }
                Self::Payload { left_bytes: 0, .. } => (Self::FRAME, 0),
                Self::Payload { left_bytes, field } => {
                    let count = left_bytes.min(bytes.len());
                    let field = field.map(|field| bytes[..count].iter_mut().fold(field, Field::after));
                    (Self::Payload { left_bytes: left_bytes - count, field }, count)
                }
            };
            bytes = &mut bytes[count..];
        }
    }
}

impl Field {
    fn after(self, byte: &mut u8) -> Field {
        match (self, *byte) {
            (Field::Name { at }, next) if NAME[at..] == [next] => Field::Length,
            (Field::Name { at }, next) if NAME[at] == next => Field::Name { at: at + 1 },
            (Field::Length, 127) => Field::LongLength,
            (Field::Length, left_bytes @ ..127) => Field::Value { left_bytes, is_after_comma: false },
            (Field::LongLength, more @ ..128) => {
                Field::Value { left_bytes: 127 + more, is_after_comma: false }
            }
            (Field::Value { left_bytes: left @ 1.., is_after_comma }, next) => {
                let is_after_comma = is_after_comma || next == b',';
                *byte = if is_after_comma { b'0' } else { next };
                Field::Value { left_bytes: left - 1, is_after_comma }
            }
            (_, next) => Field::Name { at: (next == NAME[0]).into() },
        }
    }
}

#[cfg(test)]
mod tests;
