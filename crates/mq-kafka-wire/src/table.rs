//! The notation of the message tables, and what it expands to.
//!
//! A field is one line. All parts after the type are optional, but their order is fixed:
//!
//! ```text
//! name: Type = default, versions 3..=7, nullable 5.., tag 0;
//! ```
//!
//! - `default`: if it is not that of the type.
//! - `versions`: those that have the field, if not all do.
//! - `nullable`: those in which an `Option` may be null, if not all. In the others, `None` is written as empty.
//! - `tag`: the field comes after the others, under this number, and only if it differs from its default. Tags must
//!   ascend within a struct.
//!
//! A struct expands to little more than two lists, of its fields and of their values. The reader and the writer walk
//! these, so their code exists once.

/// One line of a table.
pub(crate) struct Field {
    /// With the name of its struct, for errors.
    pub(crate) name: &'static str,
    pub(crate) present_in: fn(version: i16) -> bool,
    pub(crate) nullable_in: fn(version: i16) -> bool,
    pub(crate) tag: Option<u32>,
}

/// Declares `KEY` and `API` in a module that has a `Request` and a `Response`.
macro_rules! api {
    ($name:ident, key $key:literal, versions $versions:expr $(, flexible from $flexible:literal)?) => {
        /// The number of this API in the header of a request.
        pub const KEY: i16 = $key;

        /// The name and the versions of this API.
        pub const API: $crate::Api = $crate::Api {
            key: KEY,
            name: stringify!($name),
            versions: $versions,
            flexible_from: $crate::table::first!($($flexible,)? i16::MAX),
        };

        impl $crate::Request for Request {
            const API: $crate::Api = API;
            type Response = Response;
        }
    };
}

/// Declares structs, with their `Default` and `Message`.
macro_rules! structs {
    ($(
        $(#[$attribute:meta])*
        $name:ident {$(
            $field:ident: $type:ty $(= $default:expr)?
            $(, versions $versions:expr)? $(, nullable $nullable:expr)? $(, tag $tag:literal)?;
        )*}
    )*) => {$(
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs, reason = "the names are those of Kafka's protocol guide, which explains them")]
        pub struct $name {
            $(pub $field: $type,)*
        }

        impl $name {
            const FIELDS: &[$crate::table::Field] = &[$($crate::table::Field {
                name: concat!(stringify!($name), ".", stringify!($field)),
                present_in: $crate::table::first!($(|v| ($versions).contains(&v),)? $crate::table::always),
                nullable_in: $crate::table::first!($(|v| ($nullable).contains(&v),)? $crate::table::always),
                tag: $crate::table::first!($(Some($tag),)? None),
            }),*];
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::table::first!($($default,)? Default::default())),* }
            }
        }

        impl $crate::Message for $name {
            fn read(reader: &mut $crate::Reader) -> Result<Self, $crate::DecodeError> {
                let mut message = Self::default();
                reader.fields(Self::FIELDS, &mut [$(&mut message.$field),*])?;
                Ok(message)
            }

            fn write(&self, writer: &mut $crate::Writer) {
                let tags_set = [$($((self.$field != Self::default().$field).then_some($tag),)?)*];
                writer.fields(Self::FIELDS, &[$(&self.$field),*], &tags_set);
            }
        }

        #[cfg(test)]
        impl $crate::tests::Random for $name {
            fn random(source: &mut $crate::tests::Source) -> Self {
                let (mut fields, default) = (Self::FIELDS.iter(), Self::default());
                Self { $($field: source.field(fields.next().unwrap(), default.$field)),* }
            }
        }
    )*};
}

/// The first of its arguments: an optional part of a line if it is there, or else what stands for it.
macro_rules! first {
    ($first:expr $(, $otherwise:expr)?) => {
        $first
    };
}

pub(crate) use {api, first, structs};

pub(crate) fn always(_version: i16) -> bool {
    true
}
