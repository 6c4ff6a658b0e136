//! Files and the input of `produce` as editors and spreadsheets save them. Records in JSON, and in any format with
//! `--text`, are decoded. Other records stay bytes, because scripts pipe binary ones; there the user is told once what
//! looks like a mistake.

use std::{
    fs,
    io::{self, BufRead, Read},
    path::Path,
};

use anyhow::Context;
use encoding_rs::{Encoding, UTF_8};
use mq_client::ProducerRecord;
use mq_types::text::{self, Decoder, TextError};

const UTF8_BOM: &[u8] = "\u{feff}".as_bytes();

/// The whole text of a file.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    read_file(path, text::decode)
}

/// The one line of a file with a password or a token.
pub(crate) fn read_secret(path: &Path) -> anyhow::Result<String> {
    read_file(path, text::decode_line)
}

fn read_file(path: &Path, decode: fn(&[u8]) -> Result<String, TextError>) -> anyhow::Result<String> {
    let text = fs::read(path).and_then(|bytes| Ok(decode(&bytes)?));
    text.with_context(|| format!("could not read {}", path.display()))
}

/// Reads text in any form that [`Decoder`] knows as UTF-8 with `\n`.
pub struct Decoded<R> {
    input: R,
    decoder: Decoder,
    text: String,
    /// How much of `text` was read.
    position: usize,
    /// How the input has ended. An error is returned only after the text before it.
    end: Option<Result<(), TextError>>,
}

impl<R> Decoded<R> {
    /// Decodes this input.
    pub fn new(input: R) -> Decoded<R> {
        Decoded { input, decoder: Decoder::default(), text: String::new(), position: 0, end: None }
    }
}

impl<R: BufRead> BufRead for Decoded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.position == self.text.len() {
            if let Some(end) = self.end {
                end?;
                break;
            }
            self.text.clear();
            self.position = 0;
            let piece = self.input.fill_buf()?;
            let size_bytes = piece.len();
            let is_last = piece.is_empty();
            let decoded = self.decoder.push(piece, is_last, &mut self.text);
            if is_last || decoded.is_err() {
                self.end = Some(decoded);
            }
            self.input.consume(size_bytes);
        }
        Ok(&self.text.as_bytes()[self.position..])
    }

    fn consume(&mut self, size_bytes: usize) {
        self.position += size_bytes;
    }
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size_bytes = Read::read(&mut self.fill_buf()?, buffer)?;
        self.consume(size_bytes);
        Ok(size_bytes)
    }
}

/// What an editor has probably added to lines that are sent as bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Artifact {
    /// The input is in UTF-16.
    Utf16,
    /// A byte order mark.
    Bom,
    /// A carriage return, which ends lines on Windows and in some exports.
    Crlf,
    /// A line with nothing on it.
    EmptyLine,
}

impl Artifact {
    /// What the byte order mark at the start of the input shows.
    pub fn at_start(start: &[u8]) -> Option<Artifact> {
        let (encoding, _) = Encoding::for_bom(start)?;
        Some(if encoding == UTF_8 { Artifact::Bom } else { Artifact::Utf16 })
    }

    /// What a record shows that was read from one line.
    pub fn in_record(record: &ProducerRecord) -> Option<Artifact> {
        let last_header = record.headers.last().and_then(|header| header.value.as_deref());
        let fields = [record.key.as_deref(), record.value.as_deref(), last_header];
        if fields.iter().flatten().any(|field| field.contains(&b'\r')) {
            return Some(Artifact::Crlf);
        }
        fields.iter().flatten().any(|field| field.starts_with(UTF8_BOM)).then_some(Artifact::Bom)
    }

    /// What to tell the user who has it in the record with this number.
    pub fn message(self, number: u64) -> String {
        match self {
            Artifact::Utf16 => {
                "the input looks like UTF-16, and is split into records as bytes; --text converts it to UTF-8"
                    .to_owned()
            }
            Artifact::Bom => {
                format!(
                    "record {number} begins with a byte order mark (BOM), which is sent with it; --text drops it"
                )
            }
            Artifact::Crlf => format!(
                "record {number} has a carriage return (CRLF or CR), which is sent with it; --text reads it as a line end"
            ),
            Artifact::EmptyLine => {
                format!("record {number} is an empty line, and is sent as a record; --text skips empty lines")
            }
        }
    }
}
