//! The input format of `produce -f`: how input is split into records. `%v` is the value, `%k` the key, `%p` the
//! partition, `%h` headers as `a=1,b=2` and `%d` the timestamp. Each field ends at the literal text that follows it,
//! for most formats `\n` at the end of a record. Bytes are not converted. The format `json` reads JSON objects instead,
//! see [`crate::json_input`].

use std::io::{self, BufRead};

use bytes::Bytes;
use mq_client::{ProducerRecord, v1};
use mq_notation::json_record::CopyPlacement;

use crate::{
    json_input,
    record_format::{FormatError, FormatToken, JSON, tokenize},
    time::parse_ms,
};

/// The largest field, in bytes. Without this limit, a file that lacks the separator would fill the memory.
pub const FIELD_BYTES_MAX: usize = 64 << 20;

/// Why input could not be split into records.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// Reading the input failed.
    #[error("could not read the input")]
    Read(#[from] io::Error),
    /// A field is not followed by its separator.
    #[error("record {record} of the input has no {expected:?} after %{field}")]
    NoSeparator {
        /// The record's number, from 1.
        record: u64,
        /// The missing separator.
        expected: String,
        /// The letter of the field.
        field: char,
    },
    /// The literal text before the first field is missing.
    #[error("record {record} of the input does not begin with {expected:?}")]
    NoPrefix {
        /// The record's number, from 1.
        record: u64,
        /// The missing text.
        expected: String,
    },
    /// An empty line stands where the literal text before the first field is expected.
    #[error("record {record} of the input is an empty line, and does not begin with {expected:?}")]
    EmptyLine {
        /// The record's number, from 1.
        record: u64,
        /// The missing text.
        expected: String,
    },
    /// The partition is not a number.
    #[error("record {record} of the input: {text:?} is not a partition")]
    BadPartition {
        /// The record's number, from 1.
        record: u64,
        /// The text read instead.
        text: String,
    },
    /// The timestamp cannot be parsed.
    #[error(
        "record {record} of the input: {text:?} is not a time: write 2026-01-31T12:00:00Z or a number since 1970"
    )]
    BadTime {
        /// The record's number, from 1.
        record: u64,
        /// The text read instead.
        text: String,
    },
    /// A header lacks its `=`, or its name is empty or not UTF-8.
    #[error(
        "record {record} of the input: {text:?} is not a header: write name=value, and a comma between several"
    )]
    BadHeader {
        /// The record's number, from 1.
        record: u64,
        /// The text read instead.
        text: String,
    },
    /// A header that queues act on has a value that cannot be understood.
    #[error("record {record} of the input: {problem}")]
    BadQueueHeader {
        /// The record's number, from 1.
        record: u64,
        /// The header, and what to write instead.
        problem: String,
    },
    /// The line is not a record in JSON.
    #[error(
        "record {record} of the input: {problem}; expected one JSON object a line, as `consume -f json` prints them"
    )]
    BadJson {
        /// The record's number, from 1.
        record: u64,
        /// What is wrong with the line.
        problem: String,
    },
    /// A field is larger than [`FIELD_BYTES_MAX`].
    #[error("record {record} of the input is larger than {FIELD_BYTES_MAX} bytes: is the separator right?")]
    TooLarge {
        /// The record's number, from 1.
        record: u64,
    },
}

/// A parsed format of `produce -f`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InputFormat {
    /// One JSON object per line.
    Json(CopyPlacement),
    /// Fields with separators.
    Fields(Fields),
}

/// The fields and separators of an input format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fields {
    prefix: Vec<u8>,
    /// The letter of each field, and its separator. The field with an empty separator extends to the end of the input.
    fields: Vec<(char, Vec<u8>)>,
}

impl InputFormat {
    /// Parses the argument of `-f`.
    pub fn parse(format: &str) -> Result<InputFormat, FormatError> {
        if format == JSON {
            return Ok(InputFormat::Json(CopyPlacement::ByKey));
        }
        let mut prefix = Vec::new();
        let mut fields: Vec<(char, Vec<u8>)> = Vec::new();
        for token in tokenize(format, "kvphd", "%k %v %p %h %d %%")? {
            match token {
                FormatToken::Literal(bytes) => match fields.last_mut() {
                    Some((_, end)) => *end = bytes,
                    None => prefix = bytes,
                },
                FormatToken::Field(letter) => {
                    if let Some((first, _)) = fields.last().filter(|(_, end)| end.is_empty()) {
                        return Err(FormatError::NoSeparator { first: *first, second: letter });
                    }
                    if fields.iter().any(|(field, _)| *field == letter) {
                        return Err(FormatError::FieldTwice { letter });
                    }
                    fields.push((letter, Vec::new()));
                }
            }
        }
        match fields.is_empty() {
            true => Err(FormatError::NoField),
            false => Ok(InputFormat::Fields(Fields { prefix, fields })),
        }
    }

    /// Whether the format has this field. JSON counts as having none, since there each field is optional.
    pub fn has(&self, letter: char) -> bool {
        matches!(self, InputFormat::Fields(Fields { fields, .. }) if fields.iter().any(|(field, _)| *field == letter))
    }

    /// Whether each record ends with a line.
    pub fn reads_lines(&self) -> bool {
        match self {
            InputFormat::Json(_) => true,
            InputFormat::Fields(fields) => fields.record_end().ends_with(b"\n"),
        }
    }

    /// Whether a `\r` stands in the text between the fields.
    pub fn expects_carriage_return(&self) -> bool {
        let InputFormat::Fields(Fields { prefix, fields }) = self else { return false };
        fields.iter().map(|(_, end)| end).chain([prefix]).any(|text| text.contains(&b'\r'))
    }

    /// Whether this record was read from a line with spaces at most, as only a format with one field and nothing else does.
    pub fn is_empty_line(&self, record: &ProducerRecord) -> bool {
        let InputFormat::Fields(Fields { prefix, fields }) = self else { return false };
        let [(_, end)] = fields.as_slice() else { return false };
        let field = record.value.as_ref().or(record.key.as_ref());
        let is_blank = field.is_some_and(|field| field.trim_ascii().is_empty());
        is_blank && prefix.is_empty() && matches!(end.as_slice(), b"\n" | b"\r\n")
    }

    /// Reads the next record; `None` at the end of the input. `number` is the record's number for messages, from 1.
    pub fn read(&self, input: &mut impl BufRead, number: u64) -> Result<Option<ProducerRecord>, InputError> {
        match self {
            InputFormat::Json(placement) => json_input::read(input, number, *placement),
            InputFormat::Fields(fields) => fields.read(input, number),
        }
    }
}

impl Fields {
    fn record_end(&self) -> &[u8] {
        &self.fields.last().expect("a format without a field is refused when parsed").1
    }

    /// See [`InputFormat::read`]. The end of the input also ends the last field, so that a last line without a newline
    /// is a record. Empty lines are skipped if a record has several fields on its line.
    fn read(&self, input: &mut impl BufRead, number: u64) -> Result<Option<ProducerRecord>, InputError> {
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        self.skip_prefix(input, number)?;
        let record_end = self.record_end();
        let mut record = ProducerRecord::default();
        for (i, (field, end)) in self.fields.iter().enumerate() {
            let mut bytes = Vec::new();
            let ended = read_until(input, end, &mut bytes, number)?;
            if i == 0 && self.prefix.is_empty() && !contains(end, record_end) {
                bytes.drain(..empty_lines_bytes(&bytes, record_end));
                if bytes.is_empty() && !ended {
                    return Ok(None);
                }
            }
            // Without this check, a line that lacks its tab would be merged with the next line.
            let runs_over = !contains(end, record_end) && contains(&bytes, record_end);
            if i + 1 < self.fields.len() && (!ended || runs_over) {
                let expected = String::from_utf8_lossy(end).into_owned();
                return Err(InputError::NoSeparator { record: number, expected, field: *field });
            }
            match field {
                'k' => record.key = Some(Bytes::from(bytes)),
                'v' => record.value = Some(Bytes::from(bytes)),
                'p' => record.partition = Some(partition(&bytes, number)?),
                'h' => record.headers = headers(&bytes, number)?,
                'd' => record.timestamp_ms = timestamp_ms(&bytes, number)?,
                letter => unreachable!("%{letter} is refused when parsed"),
            }
        }
        Ok(Some(record))
    }

    fn skip_prefix(&self, input: &mut impl BufRead, number: u64) -> Result<(), InputError> {
        let mut found = vec![0; self.prefix.len()];
        let read = input.read_exact(&mut found);
        match read {
            Ok(()) if found == self.prefix => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error.into()),
            _ => {
                let expected = String::from_utf8_lossy(&self.prefix).into_owned();
                Err(match empty_lines_bytes(&found, self.record_end()) {
                    0 => InputError::NoPrefix { record: number, expected },
                    _ => InputError::EmptyLine { record: number, expected },
                })
            }
        }
    }
}

/// How many of the first bytes are empty lines, in a format whose records end with `record_end`.
fn empty_lines_bytes(bytes: &[u8], record_end: &[u8]) -> usize {
    let mut rest = bytes;
    while let (b"\n", [b'\n', after @ ..]) | (b"\n" | b"\r\n", [b'\r', b'\n', after @ ..]) =
        (record_end, rest)
    {
        rest = after;
    }
    bytes.len() - rest.len()
}

/// Whether `bytes` contains `part`. An empty `part` is contained in everything.
fn contains(bytes: &[u8], part: &[u8]) -> bool {
    part.is_empty() || bytes.windows(part.len()).any(|window| window == part)
}

/// Reads up to the separator `end`, and drops the separator. Returns false if the input ended first.
pub(crate) fn read_until(
    input: &mut impl BufRead,
    end: &[u8],
    into: &mut Vec<u8>,
    number: u64,
) -> Result<bool, InputError> {
    let Some(&last) = end.last() else {
        input.read_to_end(into)?;
        return Ok(true);
    };
    loop {
        let buffer = input.fill_buf()?;
        if buffer.is_empty() {
            return Ok(false);
        }
        let (found, taken) = match buffer.iter().position(|&byte| byte == last) {
            Some(position) => (true, position + 1),
            None => (false, buffer.len()),
        };
        into.extend_from_slice(&buffer[..taken]);
        input.consume(taken);
        if found && into.ends_with(end) {
            into.truncate(into.len() - end.len());
            return Ok(true);
        }
        if into.len() > FIELD_BYTES_MAX {
            return Err(InputError::TooLarge { record: number });
        }
    }
}

fn partition(bytes: &[u8], record: u64) -> Result<i32, InputError> {
    let text = String::from_utf8_lossy(bytes);
    let number = text.trim().parse().ok().filter(|&number: &i32| number >= 0);
    number.ok_or_else(|| InputError::BadPartition { record, text: text.into_owned() })
}

/// Parses `a=1,b=2`, as `consume -f %h` prints headers. Empty text means no headers.
fn headers(bytes: &[u8], record: u64) -> Result<Vec<v1::Header>, InputError> {
    let header = |part: &[u8]| {
        let equals = part.iter().position(|&byte| byte == b'=')?;
        let key = std::str::from_utf8(&part[..equals]).ok().filter(|key| !key.is_empty())?;
        Some(v1::Header { key: key.to_owned(), value: Some(Bytes::copy_from_slice(&part[equals + 1..])) })
    };
    let parts = bytes.split(|&byte| byte == b',').filter(|_| !bytes.is_empty());
    let bad =
        |part: &[u8]| InputError::BadHeader { record, text: String::from_utf8_lossy(part).into_owned() };
    parts.map(|part| header(part).ok_or_else(|| bad(part))).collect()
}

/// Parses a time as `consume -o @…` does. `-1`, which `consume -f %d` prints for an unknown time, gives `None`: the
/// client's clock sets the timestamp then.
fn timestamp_ms(bytes: &[u8], record: u64) -> Result<Option<i64>, InputError> {
    let text = String::from_utf8_lossy(bytes);
    match text.trim() {
        "-1" => Ok(None),
        time => {
            parse_ms(time).map(Some).ok_or_else(|| InputError::BadTime { record, text: text.into_owned() })
        }
    }
}
