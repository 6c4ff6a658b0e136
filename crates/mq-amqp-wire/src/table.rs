//! Tables: the headers of messages, and the arguments of declarations. The letters of the types are RabbitMQ's, which
//! all clients use, and not those of the specification.

use bytes::{BufMut, Bytes};

use crate::field::{DecodeError, Field, Reader, Writer, put_long, put_short_text};

/// How deeply tables and arrays may contain each other. Reading, writing and dropping them is recursive.
pub const NESTING_MAX_COUNT: usize = 32;

/// A value in a table or an array.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the numbers are named after their types")]
pub enum Value {
    Bool(bool),
    I8(i8),
    U8(u8),
    I16(i16),
    U16(u16),
    I32(i32),
    U32(u32),
    I64(i64),
    F32(f32),
    F64(f64),
    /// The number of decimal places, and the digits.
    Decimal(u8, u32),
    /// Usually UTF-8, but clients put anything there.
    Text(Bytes),
    Array(Vec<Value>),
    /// Seconds since 1970.
    Timestamp(u64),
    Table(Table),
    Void,
    Bytes(Bytes),
}

impl Value {
    /// An integer of any width: clients choose the width by the value.
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Value::I8(number) => Some(number.into()),
            Value::U8(number) => Some(number.into()),
            Value::I16(number) => Some(number.into()),
            Value::U16(number) => Some(number.into()),
            Value::I32(number) => Some(number.into()),
            Value::U32(number) => Some(number.into()),
            Value::I64(number) => Some(number),
            _ => None,
        }
    }

    /// A text that is UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::Text(text) => str::from_utf8(text).ok(),
            _ => None,
        }
    }

    fn read(reader: &mut Reader, depth: usize) -> Result<Value, DecodeError> {
        Ok(match reader.read::<u8>()? {
            b't' => Value::Bool(reader.read::<u8>()? != 0),
            b'b' => Value::I8(reader.read::<u8>()?.cast_signed()),
            b'B' => Value::U8(reader.read()?),
            b's' | b'U' => Value::I16(reader.read::<u16>()?.cast_signed()),
            b'u' => Value::U16(reader.read()?),
            b'I' => Value::I32(reader.read::<u32>()?.cast_signed()),
            b'i' => Value::U32(reader.read()?),
            b'l' | b'L' => Value::I64(reader.read::<u64>()?.cast_signed()),
            b'f' => Value::F32(f32::from_bits(reader.read()?)),
            b'd' => Value::F64(f64::from_bits(reader.read()?)),
            b'D' => Value::Decimal(reader.read()?, reader.read()?),
            b'S' => Value::Text(reader.read()?),
            b'x' => Value::Bytes(reader.read()?),
            b'T' => Value::Timestamp(reader.read()?),
            b'V' => Value::Void,
            b'A' | b'F' if depth == NESTING_MAX_COUNT => return Err(DecodeError::TooDeep),
            b'F' => Value::Table(Table::read_entries(reader.read()?, depth + 1)?),
            b'A' => {
                let (mut items, mut values) = (Reader::new(reader.read()?), Vec::new());
                while !items.is_at_end() {
                    values.push(Value::read(&mut items, depth + 1)?);
                }
                Value::Array(values)
            }
            unknown => return Err(DecodeError::UnknownValue(unknown)),
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        let mut put = |letter: u8, bytes: &[u8]| {
            out.push(letter);
            out.extend_from_slice(bytes);
        };
        match self {
            Value::Bool(flag) => put(b't', &[u8::from(*flag)]),
            Value::I8(number) => put(b'b', &number.to_be_bytes()),
            Value::U8(number) => put(b'B', &number.to_be_bytes()),
            Value::I16(number) => put(b's', &number.to_be_bytes()),
            Value::U16(number) => put(b'u', &number.to_be_bytes()),
            Value::I32(number) => put(b'I', &number.to_be_bytes()),
            Value::U32(number) => put(b'i', &number.to_be_bytes()),
            Value::I64(number) => put(b'l', &number.to_be_bytes()),
            Value::F32(number) => put(b'f', &number.to_be_bytes()),
            Value::F64(number) => put(b'd', &number.to_be_bytes()),
            Value::Timestamp(seconds) => put(b'T', &seconds.to_be_bytes()),
            Value::Void => put(b'V', &[]),
            Value::Decimal(places, digits) => {
                put(b'D', &[*places]);
                out.put_u32(*digits);
            }
            Value::Text(bytes) => nest(b'S', out, |out| out.put_slice(bytes)),
            Value::Bytes(bytes) => nest(b'x', out, |out| out.put_slice(bytes)),
            Value::Table(table) => nest(b'F', out, |out| table.write_entries(out)),
            Value::Array(values) => nest(b'A', out, |out| values.iter().for_each(|value| value.write(out))),
        }
    }
}

/// Writes a value that begins with its length.
fn nest(letter: u8, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    out.extend_from_slice(&[letter, 0, 0, 0, 0]);
    let start = out.len();
    write(out);
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Text(Bytes::copy_from_slice(text.as_bytes()))
    }
}

/// Named values, in the order in which they came.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Table(pub Vec<(String, Value)>);

impl Table {
    /// The first value of that name.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// Replaces the value of that name, or adds it at the end.
    pub fn set(&mut self, name: &str, value: Value) {
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, old)) => *old = value,
            None => self.0.push((name.to_owned(), value)),
        }
    }

    /// Removes all values of that name, and returns the first.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        let removed = self.0.extract_if(.., |(known, _)| known == name);
        removed.map(|(_, value)| value).reduce(|first, _| first)
    }

    /// The entries, without the length that precedes them in a frame. An empty table has no bytes.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::new();
        self.write_entries(&mut out);
        out.into()
    }

    /// Reads what [`Table::to_bytes`] writes.
    pub fn from_bytes(bytes: Bytes) -> Result<Table, DecodeError> {
        Table::read_entries(bytes, 1)
    }

    fn read_entries(bytes: Bytes, depth: usize) -> Result<Table, DecodeError> {
        let (mut reader, mut entries) = (Reader::new(bytes), Vec::new());
        while !reader.is_at_end() {
            entries.push((reader.read()?, Value::read(&mut reader, depth)?));
        }
        Ok(Table(entries))
    }

    fn write_entries(&self, out: &mut Vec<u8>) {
        for (name, value) in &self.0 {
            put_short_text(out, name);
            value.write(out);
        }
    }
}

impl<'a> FromIterator<(&'a str, Value)> for Table {
    fn from_iter<I: IntoIterator<Item = (&'a str, Value)>>(entries: I) -> Table {
        Table(entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }
}

impl Field for Table {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Table::from_bytes(reader.read()?)
    }

    fn write(&self, writer: &mut Writer<'_, impl BufMut>) {
        put_long(writer.out(), &self.to_bytes());
    }
}
