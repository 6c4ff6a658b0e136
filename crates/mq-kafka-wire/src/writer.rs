//! Writes messages. It cannot fail, and does not copy large bytes.

use bytes::{Buf, Bytes};

use crate::Frame;
use crate::table::Field;
use crate::value::Value;

/// Smaller bytes are copied, which costs less than one more part in a vectored write.
const SHARED_BYTES_MIN: usize = 4096;

/// A message as far as it is written.
#[derive(Debug)]
pub struct Writer {
    pub(crate) flexible: bool,
    version: i16,
    copied: Vec<u8>,
    /// Large bytes, each with the position in `copied` where it belongs.
    shared: Vec<(usize, Bytes)>,
}

impl Writer {
    pub(crate) fn new(version: i16, flexible: bool) -> Self {
        Self { flexible, version, copied: Vec::new(), shared: Vec::new() }
    }

    /// The bytes that `write` writes, after their length.
    pub(crate) fn frame(version: i16, flexible: bool, write: impl FnOnce(&mut Self)) -> Frame {
        let mut writer = Self::new(version, flexible);
        writer.put(&[0; 4]);
        write(&mut writer);
        let length = checked_length(writer.size_bytes() - 4);
        writer.copied[..4].copy_from_slice(&length.to_be_bytes());
        writer.into_parts()
    }

    /// All that was written, in one piece.
    pub(crate) fn into_bytes(self) -> Bytes {
        let mut parts = self.into_parts();
        parts.copy_to_bytes(parts.remaining())
    }

    /// Writes a struct: `values` are those of `fields`, in the same order. `tags_set` has the tags of those that
    /// differ from their defaults.
    pub(crate) fn fields(&mut self, fields: &[Field], values: &[&dyn Value], tags_set: &[Option<u32>]) {
        let version = self.version;
        let present = fields.iter().zip(values).filter(|(field, _)| (field.present_in)(version));
        let mut tagged = Vec::new();
        for (field, value) in present {
            let nullable = (field.nullable_in)(version);
            match field.tag {
                None => value.write_to(self, nullable),
                Some(tag) if tags_set.contains(&Some(tag)) => {
                    let mut content = Self::new(version, self.flexible);
                    value.write_to(&mut content, nullable);
                    tagged.push((tag, content.into_bytes()));
                }
                Some(_) => {}
            }
        }
        if self.flexible {
            self.varint(tagged.len());
            for (tag, content) in tagged {
                self.varint(tag as usize);
                self.varint(content.len());
                self.put(&content);
            }
        }
    }

    /// The length of an array or of bytes. Flexible versions add one to it, so that 0 can mean null.
    pub(crate) fn length(&mut self, length: usize) {
        if self.flexible {
            self.varint(length + 1);
        } else {
            self.put(&checked_length(length).to_be_bytes());
        }
    }

    /// Writes `parts` as one value.
    pub(crate) fn bytes(&mut self, parts: &[Bytes]) {
        self.length(parts.iter().map(Bytes::len).sum());
        for part in parts {
            if part.len() < SHARED_BYTES_MIN {
                self.put(part);
            } else {
                self.shared.push((self.copied.len(), part.clone()));
            }
        }
    }

    /// Cuts a text that the version cannot hold: it may quote a client, who must not be able to cause a panic.
    pub(crate) fn string(&mut self, mut text: &str) {
        if self.flexible {
            self.length(text.len());
        } else {
            text = &text[..text.floor_char_boundary(i16::MAX as usize)];
            self.put(&(text.len() as i16).to_be_bytes());
        }
        self.put(text.as_bytes());
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) {
        self.copied.extend_from_slice(bytes);
    }

    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.copied.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.copied.push(value as u8);
    }

    fn size_bytes(&self) -> usize {
        self.copied.len() + self.shared.iter().map(|(_, part)| part.len()).sum::<usize>()
    }

    fn into_parts(self) -> Frame {
        let copied = Bytes::from(self.copied);
        let mut frame = Frame::default();
        let mut start = 0;
        for (position, part) in self.shared {
            frame.push(copied.slice(start..position));
            frame.push(part);
            start = position;
        }
        frame.push(copied.slice(start..));
        frame
    }
}

fn checked_length(length: usize) -> i32 {
    i32::try_from(length).expect("whoever makes a message keeps it below 2 GiB")
}
