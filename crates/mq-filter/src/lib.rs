//! The filters of searches, such as `refund header.type=paid value.total>100`. A filter is no script: it takes time in
//! proportion to the record, and can do nothing but match. docs/use/search.md has the language.

mod json;
mod parse;

use memchr::memmem::Finder;
use mq_types::batch::Record;
use regex::bytes::Regex;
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
        let holds = |term: &Term| term.holds(partition, record) != term.is_negated;
        self.alternatives.iter().any(|terms| terms.iter().all(holds))
    }
}

impl Term {
    fn holds(&self, partition: u32, record: &Record) -> bool {
        let passes = |content: Option<&[u8]>| self.test.passes(content);
        let passes_at = |content: Option<&[u8]>, path: &[String]| match path {
            [] => passes(content),
            path => {
                let found = content.and_then(|document| json::find(document, path));
                found.is_some_and(|found| passes(json::content(found).as_deref().map(str::as_bytes)))
            }
        };
        let passes_number = |number: i64| passes(Some(number.to_string().as_bytes()));
        let (key, value, mut headers) =
            (record.key.as_deref(), record.value.as_deref(), record.headers.iter());
        match &self.field {
            Field::Any => passes(value) || passes(key) || headers.any(|it| passes(it.value.as_deref())),
            Field::Key(path) => passes_at(key, path),
            Field::Value(path) => passes_at(value, path),
            Field::Header(name) => headers.any(|it| it.key == *name && passes(it.value.as_deref())),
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
            Test::Contains(finder) => finder.find(content).is_some(),
            Test::Matches(regex) => regex.is_match(content),
            Test::IsNull => false,
            Test::Number(accepts, operand) => {
                let number = str::from_utf8(content).ok().and_then(Number::parse);
                number.and_then(|number| number.compare(*operand)).is_some_and(accepts)
            }
            Test::Text(accepts, operand) => accepts(content.cmp(operand.as_bytes())),
        }
    }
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
