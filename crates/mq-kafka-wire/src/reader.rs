//! Reads messages from bytes that nobody vouches for: it never panics, and believes no length.

use bytes::{Buf, Bytes};

use crate::table::Field;
use crate::value::Value;

/// The bytes are not a message of this API and version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot read {field}: expected {expected}")]
pub struct DecodeError {
    /// The innermost field that was being read, such as `TopicProduceData.name`.
    pub field: &'static str,
    /// What should have been there, and what was found.
    pub expected: String,
    /// Whether the message may be good, but has more elements than the caller allows.
    pub has_too_many_elements: bool,
}

/// The rest of a message, with what is needed to read it.
#[derive(Debug)]
pub struct Reader {
    pub(crate) rest: Bytes,
    pub(crate) flexible: bool,
    version: i16,
    /// The elements of all arrays so far. They have a limit of their own, because an element of one byte can take a
    /// hundred in memory.
    elements: usize,
    elements_max: usize,
    /// What is being read, for errors.
    field: &'static str,
}

impl Reader {
    pub(crate) fn new(rest: Bytes, version: i16, flexible: bool, elements_max: usize) -> Self {
        Self { rest, flexible, version, elements: 0, elements_max, field: "the header" }
    }

    /// Reads a struct: `values` are those of `fields`, in the same order.
    pub(crate) fn fields(
        &mut self,
        fields: &[Field],
        values: &mut [&mut dyn Value],
    ) -> Result<(), DecodeError> {
        let outer = self.field;
        for (field, value) in fields.iter().zip(values.iter_mut()) {
            if field.tag.is_none() && (field.present_in)(self.version) {
                self.field = field.name;
                value.read_from(self, (field.nullable_in)(self.version))?;
            }
        }
        if self.flexible {
            self.tagged_fields(fields, values)?;
        }
        self.field = outer;
        Ok(())
    }

    /// Reads the tagged fields that are among `fields`, and skips the others.
    pub(crate) fn tagged_fields(
        &mut self,
        fields: &[Field],
        values: &mut [&mut dyn Value],
    ) -> Result<(), DecodeError> {
        self.field = "tagged fields";
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let size_bytes = self.varint()?;
            let content = self.take(size_bytes as usize)?;
            let known = |field: &Field| field.tag == Some(tag) && (field.present_in)(self.version);
            if let Some(index) = fields.iter().position(known) {
                let after = std::mem::replace(&mut self.rest, content);
                self.field = fields[index].name;
                values[index].read_from(self, (fields[index].nullable_in)(self.version))?;
                self.field = "tagged fields";
                self.rest = after;
            }
        }
        Ok(())
    }

    /// The number of elements of an array.
    pub(crate) fn count(&mut self) -> Result<usize, DecodeError> {
        let count = self.length()?;
        if count > self.rest.len() {
            return Err(self.expected(format!("{count} elements, but {} bytes are left", self.rest.len())));
        }
        if count > self.elements_max - self.elements {
            let error =
                self.expected(format!("at most {} elements in all arrays together", self.elements_max));
            return Err(DecodeError { has_too_many_elements: true, ..error });
        }
        self.elements += count;
        Ok(count)
    }

    pub(crate) fn bytes(&mut self) -> Result<Bytes, DecodeError> {
        let size_bytes = self.length()?;
        self.take(size_bytes)
    }

    pub(crate) fn string(&mut self) -> Result<String, DecodeError> {
        let size_bytes = if self.flexible {
            self.length()?
        } else {
            let length = i16::from_be_bytes(self.fixed()?);
            self.not_negative(length.into())?
        };
        self.require(size_bytes)?;
        let text = str::from_utf8(&self.rest[..size_bytes]).map_err(|_| self.expected("UTF-8"))?.to_owned();
        self.rest.advance(size_bytes);
        Ok(text)
    }

    pub(crate) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.require(N)?;
        let mut bytes = [0; N];
        self.rest.copy_to_slice(&mut bytes);
        Ok(bytes)
    }

    /// Skips `prefix` if it comes next, and says whether it did.
    pub(crate) fn skip_if(&mut self, prefix: &[u8]) -> bool {
        let found = self.rest.starts_with(prefix);
        if found {
            self.rest.advance(prefix.len());
        }
        found
    }

    pub(crate) fn expected(&self, expected: impl Into<String>) -> DecodeError {
        DecodeError { field: self.field, expected: expected.into(), has_too_many_elements: false }
    }

    /// The length of an array or of bytes. Flexible versions add one to it, so that 0 can mean null.
    fn length(&mut self) -> Result<usize, DecodeError> {
        let length = if self.flexible {
            i64::from(self.varint()?) - 1
        } else {
            i32::from_be_bytes(self.fixed()?).into()
        };
        self.not_negative(length)
    }

    fn not_negative(&self, length: i64) -> Result<usize, DecodeError> {
        usize::try_from(length)
            .map_err(|_| self.expected(format!("a length of 0 or more, but found {length}")))
    }

    /// Seven bits in each byte, the lowest first; the eighth says that more follow.
    fn varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(value).map_err(|_| self.expected("a varint of at most 32 bits"));
            }
        }
        Err(self.expected("a varint of at most 5 bytes"))
    }

    fn take(&mut self, size_bytes: usize) -> Result<Bytes, DecodeError> {
        self.require(size_bytes)?;
        Ok(self.rest.split_to(size_bytes))
    }

    fn require(&self, size_bytes: usize) -> Result<(), DecodeError> {
        if size_bytes > self.rest.len() {
            return Err(self.expected(format!("{size_bytes} bytes, but {} are left", self.rest.len())));
        }
        Ok(())
    }
}
