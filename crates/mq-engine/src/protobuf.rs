//! Declares structs that are Protobuf messages, with the tag of each field behind it, as in a `.proto` file:
//!
//! ```text
//! messages! {
//!     pub struct Seek {
//!         pub group: String = 1,
//!         pub offsets: Vec<PartitionOffset> = 2,
//!         #[prost(enumeration = "GroupKind", tag = "3")]
//!         pub kind: i32,
//!     }
//! }
//! ```
//!
//! The type of a field decides its encoding, by the table in `encoding!`. A field with another encoding has prost's own
//! attribute, and no tag behind it. Every struct is `Clone`, `Debug`, `Default` and `Eq`.
//!
//! Messages are stored, and sent between brokers, so a row of the table must never change.

macro_rules! messages {
    ($($(#[$attribute:meta])* $visibility:vis struct $name:ident { $($fields:tt)* })+) => {
        $(message!([$(#[$attribute])* $visibility struct $name] [] $($fields)*);)+
    };
}

/// Declares one struct. Takes its head, the fields that have prost's attribute already, and the remaining fields.
macro_rules! message {
    ([$($head:tt)*] [$($done:tt)*]) => {
        #[derive(Clone, PartialEq, Eq, prost::Message)]
        $($head)* { $($done)* }
    };
    // The next field has a tag behind it: look up its encoding.
    (
        $head:tt $done:tt
        $(#[$doc:meta])* $visibility:vis $name:ident: $type:ident $(<$($of:ident),+>)? = $tag:tt, $($rest:tt)*
    ) => {
        encoding!(
            $type $(<$($of),+>)?;
            $tag $head $done [$(#[$doc])* $visibility $name: $type $(<$($of),+>)?,] $($rest)*
        );
    };
    // The encoding was found.
    (($($encoding:tt)+) $tag:tt $head:tt [$($done:tt)*] [$($field:tt)+] $($rest:tt)*) => {
        message!($head [$($done)* #[prost($($encoding)+, tag = $tag)] $($field)+] $($rest)*);
    };
    // The next field has prost's attribute.
    ($head:tt [$($done:tt)*] $(#[$attribute:meta])* $visibility:vis $name:ident: $type:ty, $($rest:tt)*) => {
        message!($head [$($done)* $(#[$attribute])* $visibility $name: $type,] $($rest)*);
    };
}

/// The encoding of each type, in prost's words. A type that is not listed must be a message.
macro_rules! encoding {
    (Vec<u8>; $($rest:tt)*) => { message!((bytes = "vec") $($rest)*); };
    (Bytes; $($rest:tt)*) => { message!((bytes = "bytes") $($rest)*); };
    (BTreeMap<String, String>; $($rest:tt)*) => { message!((btree_map = "string, string") $($rest)*); };
    (BTreeMap<String, $of:ident>; $($rest:tt)*) => { message!((btree_map = "string, message") $($rest)*); };
    (Option<$of:ident>; $($rest:tt)*) => { encoding!($of, optional; $($rest)*); };
    (Vec<$of:ident>; $($rest:tt)*) => { encoding!($of, repeated; $($rest)*); };
    (bool $(, $label:ident)?; $($rest:tt)*) => { message!((bool $(, $label)?) $($rest)*); };
    (i32 $(, $label:ident)?; $($rest:tt)*) => { message!((int32 $(, $label)?) $($rest)*); };
    (i64 $(, $label:ident)?; $($rest:tt)*) => { message!((int64 $(, $label)?) $($rest)*); };
    (u32 $(, $label:ident)?; $($rest:tt)*) => { message!((uint32 $(, $label)?) $($rest)*); };
    (u64 $(, $label:ident)?; $($rest:tt)*) => { message!((uint64 $(, $label)?) $($rest)*); };
    (String $(, $label:ident)?; $($rest:tt)*) => { message!((string $(, $label)?) $($rest)*); };
    ($other:ident, $label:ident; $($rest:tt)*) => { message!((message, $label) $($rest)*); };
    ($other:ident; $($rest:tt)*) => { message!((message, required) $($rest)*); };
}
