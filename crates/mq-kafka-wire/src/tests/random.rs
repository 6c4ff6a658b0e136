//! Random messages of any table. The same version and seed give the same message.

use std::fmt::Debug;

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::table::Field;
use crate::{ErrorCode, Records, Uuid};

/// A type that a table can have.
pub(crate) trait Random: Debug + PartialEq {
    fn random(source: &mut Source) -> Self;
}

/// Random numbers, and the version for which they are drawn.
pub(crate) struct Source {
    numbers: ChaCha8Rng,
    version: i16,
    /// Whether fields that the version lacks get values too.
    all_fields: bool,
    /// Whether the field that is being made may be null.
    nullable: bool,
}

/// A message in which the fields that `version` lacks have their defaults.
pub(super) fn message<M: Random>(version: i16, seed: u64) -> M {
    M::random(&mut Source::new(version, seed, false))
}

/// The same as [`message`], but with values in the fields that `version` lacks.
pub(super) fn message_with_all_fields<M: Random>(version: i16, seed: u64) -> M {
    M::random(&mut Source::new(version, seed, true))
}

impl Source {
    fn new(version: i16, seed: u64, all_fields: bool) -> Self {
        Self { numbers: ChaCha8Rng::seed_from_u64(seed), version, all_fields, nullable: false }
    }

    /// Draws a value even if it is not used, so that `all_fields` does not change the other fields.
    pub(crate) fn field<T: Random>(&mut self, field: &Field, default: T) -> T {
        self.nullable = (field.nullable_in)(self.version);
        let value = T::random(self);
        let is_present = self.all_fields || (field.present_in)(self.version);
        let is_left_out = field.tag.is_some() && self.numbers.random_ratio(1, 3);
        if is_present && !is_left_out { value } else { default }
    }
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Random for $type {
            fn random(source: &mut Source) -> Self {
                source.numbers.random()
            }
        }
    )*};
}

numbers!(bool, i8, i16, i32, i64, f64);

impl Random for Uuid {
    fn random(source: &mut Source) -> Self {
        Self(source.numbers.random())
    }
}

/// A code without a name, which prints as its number.
impl Random for ErrorCode {
    fn random(source: &mut Source) -> Self {
        Self(source.numbers.random_range(1000..=i16::MAX))
    }
}

/// Letters only, so that it prints as one word. Some are long enough for a varint of two bytes.
impl Random for String {
    fn random(source: &mut Source) -> Self {
        let lengths = if source.numbers.random_ratio(1, 20) { 125..130 } else { 0..6 };
        let length = source.numbers.random_range(lengths);
        (0..length).map(|_| source.numbers.random_range('a'..='z')).collect()
    }
}

impl Random for Bytes {
    fn random(source: &mut Source) -> Self {
        String::random(source).into()
    }
}

impl Random for Records {
    fn random(source: &mut Source) -> Self {
        let part = Bytes::random(source);
        Self(if part.is_empty() { Vec::new() } else { vec![part] })
    }
}

impl<T: Random> Random for Vec<T> {
    fn random(source: &mut Source) -> Self {
        (0..source.numbers.random_range(0..=2)).map(|_| T::random(source)).collect()
    }
}

impl<T: Random> Random for Option<T> {
    fn random(source: &mut Source) -> Self {
        let is_null = source.nullable && source.numbers.random_ratio(1, 4);
        (!is_null).then(|| T::random(source))
    }
}
