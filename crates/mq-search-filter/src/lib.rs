//! The filters of searches, such as `refund header.type=paid value.total>100`. A filter is no script: it takes time in
//! proportion to the record, and can do nothing but match. docs/use/search.md has the language.

mod json;
mod parse;

use memchr::memmem::Finder;
use mq_amqp_wire::packed::{AMQP_HEADER, unpack};
use mq_types::batch::Record;
use regex::bytes::Regex;
use std::cell::LazyCell;
use std::cmp::Ordering;

pub use parse::InvalidFilter;

/// A filter matches a record if all terms of one of its alternatives do.
#[derive(Debug)]
pub struct Filter {
    alternatives: Vec<Vec<Term>>,
}

#[derive(Debug)]
struct Term {
    field: Field,
    test: Test,
    is_negated: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Field {
    /// The key, the value, or the value of any header.
    Any,
    /// The key, or what this path leads to in its JSON.
    Key(Vec<String>),
    Value(Vec<String>),
    Header(String),
    Offset,
    Partition,
    Timestamp,
}

#[derive(Debug)]
enum Test {
    Contains(Box<Finder<'static>>),
    Matches(Regex),
    IsNull,
    Number(fn(Ordering) -> bool, Number),
    Text(fn(Ordering) -> bool, String),
}

/// Whole numbers are compared exactly: as floats, ids of 64 bits would equal their neighbours.
#[derive(Clone, Copy, Debug)]
struct Number {
    whole: Option<i128>,
    real: f64,
}

impl Filter {
    /// Whether a record of this partition matches.
    pub fn matches(&self, partition: u32, record: &Record) -> bool {
        let of_amqp = LazyCell::new(|| {
            let packed = record.headers.iter().find(|header| header.key == AMQP_HEADER);
            packed.and_then(|header| unpack(header.value.as_ref()?)).unwrap_or_default()
        });
        let headers = || {
            let own = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
            let unpacked = std::iter::once(&of_amqp).flat_map(|of_amqp| of_amqp.iter());
            own.chain(unpacked.map(|(key, value)| (&**key, value.as_deref())))
        };
        let holds = |term: &Term| term.holds(partition, record, headers()) != term.is_negated;
        self.alternatives.iter().any(|terms| terms.iter().all(holds))
    }
}

impl Term {
    /// `headers` are the record's own, and then those of its AMQP message.
    fn holds<'a>(
        &self,
        partition: u32,
        record: &Record,
        mut headers: impl Iterator<Item = (&'a str, Option<&'a [u8]>)>,
    ) -> bool {
        let passes = |content: Option<&[u8]>| self.test.passes(content);
        let passes_at = |content: Option<&[u8]>, path: &[String]| match path {
            [] => passes(content),
            path => {
                let found = content.and_then(|document| json::find(document, path));
                found.is_some_and(|found| passes(json::content(found).as_deref().map(str::as_bytes)))
            }
        };
        let passes_number = |number: i64| passes(Some(number.to_string().as_bytes()));
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        match &self.field {
            Field::Any => passes(value) || passes(key) || headers.any(|(_, value)| passes(value)),
            Field::Key(path) => passes_at(key, path),
            Field::Value(path) => passes_at(value, path),
            Field::Header(name) => headers.any(|(key, value)| key == name && passes(value)),
            Field::Offset => passes_number(record.offset.as_i64()),
            Field::Partition => passes_number(partition.into()),
            Field::Timestamp => passes_number(record.timestamp_ms),
        }
    }
}

impl Test {
    /// `None` stands for null.
    fn passes(&self, content: Option<&[u8]>) -> bool {
        let Some(content) = content else { return matches!(self, Test::IsNull) };
        match self {
            Test::Contains(finder) => as_written_or_unescaped(content, |text| finder.find(text).is_some()),
            Test::Matches(regex) => as_written_or_unescaped(content, |text| regex.is_match(text)),
            Test::IsNull => false,
            Test::Number(accepts, operand) => {
                let number = str::from_utf8(content).ok().and_then(Number::parse);
                number.and_then(|number| number.compare(*operand)).is_some_and(accepts)
            }
            Test::Text(accepts, operand) => accepts(content.cmp(operand.as_bytes())),
        }
    }
}

/// Only what looks like JSON is unescaped.
fn as_written_or_unescaped(content: &[u8], passes: impl Fn(&[u8]) -> bool) -> bool {
    let is_json = || matches!(content.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'));
    passes(content) || (is_json() && json::unescaped(content).is_some_and(|plain| passes(&plain)))
}

impl Number {
    fn parse(text: &str) -> Option<Number> {
        let real = text.parse().ok().filter(|real: &f64| real.is_finite())?;
        Some(Number { whole: text.parse().ok(), real })
    }

    fn compare(self, other: Number) -> Option<Ordering> {
        match (self.whole, other.whole) {
            (Some(one), Some(other)) => Some(one.cmp(&other)),
            _ => self.real.partial_cmp(&other.real),
        }
    }
}

#[cfg(test)]
mod tests;
