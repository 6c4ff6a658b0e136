//! The properties of a message: 16 flags that say which are present, then those that are.

use bytes::{BufMut, Bytes};

use crate::field::{DecodeError, Field, Reader, Writer, put_short};

macro_rules! properties {
    ($($(#[$doc:meta])* $bit:literal $name:ident: $kind:ty = $read:path, $write:path;)*) => {
        /// What a publisher says about its message. Short strings are bytes: clients use binary ids.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Properties {
            $($(#[$doc])* pub $name: Option<$kind>,)*
        }

        impl Properties {
            /// Writes the flags, then the fields.
            pub fn write(&self, out: &mut impl BufMut) {
                out.put_u16($(u16::from(self.$name.is_some()) << $bit)|*);
                let mut writer = Writer::new(out);
                $(if let Some(value) = &self.$name {
                    $write(value, &mut writer);
                })*
            }

            /// Reads what [`Properties::write`] writes.
            pub fn read(bytes: Bytes) -> Result<Properties, DecodeError> {
                let mut reader = Reader::new(bytes);
                let flags: u16 = reader.read()?;
                let properties = Properties {
                    $($name: if flags & 1 << $bit == 0 { None } else { Some($read(&mut reader)?) },)*
                };
                reader.finish().map(|()| properties)
            }
        }
    };
}

properties! {
    /// The MIME type of the body.
    15 content_type: Bytes = Reader::short, write_short;
    /// How the body is compressed.
    14 content_encoding: Bytes = Reader::short, write_short;
    /// For applications, and for exchanges that route by headers.
    13 headers: crate::Table = Field::read, Field::write;
    /// 1 is transient, 2 is persistent.
    12 delivery_mode: u8 = Field::read, Field::write;
    /// Higher goes first.
    11 priority: u8 = Field::read, Field::write;
    /// Ties a reply to its request.
    10 correlation_id: Bytes = Reader::short, write_short;
    /// The queue for the reply.
    9 reply_to: Bytes = Reader::short, write_short;
    /// How long the message may wait, as decimal milliseconds.
    8 expiration: Bytes = Reader::short, write_short;
    /// The application's id of the message.
    7 message_id: Bytes = Reader::short, write_short;
    /// Seconds since 1970.
    6 timestamp: u64 = Field::read, Field::write;
    /// The application's type of the message; `type` in the specification.
    5 kind: Bytes = Reader::short, write_short;
    /// The publisher's user, which the broker checks.
    4 user_id: Bytes = Reader::short, write_short;
    /// The publishing application.
    3 app_id: Bytes = Reader::short, write_short;
    /// Has no meaning any more.
    2 cluster_id: Bytes = Reader::short, write_short;
}

fn write_short(bytes: &[u8], writer: &mut Writer<'_, impl BufMut>) {
    put_short(writer.out(), bytes);
}
