//! The types that a field can have, and their encodings.

use std::fmt;

use bytes::Bytes;

use crate::{DecodeError, ErrorCode, Message, Reader, Writer};

/// The id of a topic or of a directory.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// Stands for "no id".
    pub const ZERO: Self = Self([0; 16]);
}

impl fmt::Debug for Uuid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Record batches, which this crate does not look into.
///
/// The parts are written one after the other. Reading gives one part, which shares the memory of the frame, or none if
/// there are no bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(pub Vec<Bytes>);

/// The value of a field. `nullable` says whether this version allows null, which matters to `Option` alone.
pub(crate) trait Value {
    fn read_from(&mut self, reader: &mut Reader, nullable: bool) -> Result<(), DecodeError>;
    fn write_to(&self, writer: &mut Writer, nullable: bool);
}

/// A value that can stand in an `Option`.
trait Nullable: Value + Default {
    /// The bytes that mean null in a flexible version, and in the others: mostly a length of -1.
    const NULL_FLEXIBLE: &[u8] = &[0];
    const NULL_FIXED: &[u8] = &[0xff; 4];
    /// The bytes before a value that is not null.
    const PRESENT: &[u8] = &[];

    fn null(flexible: bool) -> &'static [u8] {
        if flexible { Self::NULL_FLEXIBLE } else { Self::NULL_FIXED }
    }
}

impl Nullable for Bytes {}

impl Nullable for Records {}

impl<T: Value + Default> Nullable for Vec<T> {}

impl Nullable for String {
    const NULL_FIXED: &[u8] = &[0xff; 2];
}

impl<T: Message + Default> Nullable for T {
    const NULL_FLEXIBLE: &[u8] = &[0xff];
    const NULL_FIXED: &[u8] = &[0xff];
    const PRESENT: &[u8] = &[1];
}

impl<T: Nullable> Value for Option<T> {
    fn read_from(&mut self, reader: &mut Reader, nullable: bool) -> Result<(), DecodeError> {
        if nullable && reader.skip_if(T::null(reader.flexible)) {
            *self = None;
            return Ok(());
        }
        if nullable && !reader.skip_if(T::PRESENT) {
            return Err(reader.expected("1 before a struct, or -1 for null"));
        }
        self.insert(T::default()).read_from(reader, false)
    }

    fn write_to(&self, writer: &mut Writer, nullable: bool) {
        match self {
            None if nullable => writer.put(T::null(writer.flexible)),
            None => T::default().write_to(writer, false),
            Some(value) => {
                if nullable {
                    writer.put(T::PRESENT);
                }
                value.write_to(writer, false);
            }
        }
    }
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Value for $type {
            fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
                *self = Self::from_be_bytes(reader.fixed()?);
                Ok(())
            }

            fn write_to(&self, writer: &mut Writer, _: bool) {
                writer.put(&self.to_be_bytes());
            }
        }
    )*};
}

numbers!(i8, i16, u16, i32, i64, f64);

impl Value for bool {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        *self = reader.fixed()? != [0];
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        writer.put(&[u8::from(*self)]);
    }
}

impl Value for ErrorCode {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        self.0.read_from(reader, false)
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        self.0.write_to(writer, false);
    }
}

impl Value for Uuid {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        self.0 = reader.fixed()?;
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        writer.put(&self.0);
    }
}

impl Value for String {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        *self = reader.string()?;
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        writer.string(self);
    }
}

impl Value for Bytes {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        *self = reader.bytes()?;
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        writer.bytes(std::slice::from_ref(self));
    }
}

impl Value for Records {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        let bytes = reader.bytes()?;
        self.0 = if bytes.is_empty() { Vec::new() } else { vec![bytes] };
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        writer.bytes(&self.0);
    }
}

impl<T: Value + Default> Value for Vec<T> {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        // Nothing is reserved: the count is a mere claim until the elements have been read.
        self.clear();
        for _ in 0..reader.count()? {
            let mut element = T::default();
            element.read_from(reader, false)?;
            self.push(element);
        }
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        writer.length(self.len());
        for element in self {
            element.write_to(writer, false);
        }
    }
}

impl<T: Message> Value for T {
    fn read_from(&mut self, reader: &mut Reader, _: bool) -> Result<(), DecodeError> {
        *self = T::read(reader)?;
        Ok(())
    }

    fn write_to(&self, writer: &mut Writer, _: bool) {
        self.write(writer);
    }
}
