//! Reads the TOML file into keys and values with their line numbers.
//!
//! Whether a key exists and its value is valid is decided in [`super`].

use super::key::RawValue;
use super::message::shown;
use super::{Setting, Source, table};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use toml::de::{DeTable, DeValue};

/// The largest configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads all settings of the file, in order. If the file cannot be read or parsed, adds a problem and returns nothing.
pub(super) fn read(path: &Path, problems: &mut Vec<String>) -> Vec<Setting> {
    let text = match read_text(path) {
        Ok(text) => text,
        Err(source) => {
            problems.push(format!("could not read the configuration file {}: {source}", path.display()));
            return Vec::new();
        }
    };
    let lines = Lines::of(&text);
    match DeTable::parse(&text) {
        Ok(table) => {
            let mut found = Vec::new();
            flatten(table.get_ref(), "", &mut |key, at, raw| {
                let source = Source::File { path: path.to_owned(), line: lines.number(at) };
                found.push((at, Setting { key, raw, source }));
            });
            found.sort_by_key(|(at, _)| *at);
            found.into_iter().map(|(_, setting)| setting).collect()
        }
        Err(error) => {
            let line = lines.number(error.span().map_or(0, |span| span.start));
            let mut message = error.message().replace('\n', ", ");
            message.extend(text.lines().nth(line - 1).and_then(lookalike_in));
            problems.push(format!("{}:{line}: this is not TOML: {}", path.display(), shown(&message)));
            Vec::new()
        }
    }
}

/// Names a character that a web page or a word processor puts where TOML needs a plain space or quote.
fn lookalike_in(line: &str) -> Option<String> {
    let is_lookalike = |it: &char| !it.is_ascii() && (it.is_whitespace() || "“”„‘’\u{200b}".contains(*it));
    let code = u32::from(line.chars().find(is_lookalike)?);
    Some(format!("; the line has U+{code:04X}, which is no plain space or quote"))
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let message = format!("it is larger than {FILE_BYTES_MAX} bytes, so it is no configuration");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(mq_types::text::decode(&bytes)?)
}

/// Passes each key to `found` with its full name, its position in the text and its value. An unknown section is passed
/// as a key even if it is empty, so that a mistyped name is reported.
fn flatten(table: &DeTable<'_>, within: &str, found: &mut impl FnMut(String, usize, RawValue)) {
    for (name, value) in table.iter() {
        let at = name.span().start;
        let key = if within.is_empty() {
            name.get_ref().to_string()
        } else {
            format!("{within}.{}", name.get_ref())
        };
        match value.get_ref() {
            DeValue::Table(inner) if !inner.is_empty() => flatten(inner, &key, found),
            DeValue::Table(_) if table::is_section(&key) => {}
            value => found(key, at, raw(value)),
        }
    }
}

fn raw(value: &DeValue<'_>) -> RawValue {
    match value {
        DeValue::String(text) => RawValue::Text(text.to_string()),
        DeValue::Integer(number) => RawValue::Number(number.to_string()),
        DeValue::Boolean(on) => RawValue::Bool(*on),
        DeValue::Float(_) => RawValue::Other("a number with a fraction"),
        DeValue::Datetime(_) => RawValue::Other("a date"),
        DeValue::Array(values) => RawValue::List(values.iter().map(|value| raw(value.get_ref())).collect()),
        DeValue::Table(_) => RawValue::Other("a section"),
    }
}

/// The positions of all line ends in a text.
struct Lines(Vec<usize>);

impl Lines {
    fn of(text: &str) -> Lines {
        Lines(text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at).collect())
    }

    /// The number of the line, from 1, that contains the byte at this position.
    fn number(&self, at: usize) -> usize {
        self.0.partition_point(|end| *end < at) + 1
    }
}
