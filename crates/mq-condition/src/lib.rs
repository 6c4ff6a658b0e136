//! The filter of a queue: a condition on a record's headers in SQL92, as RocketMQ has it.
//!
//! A test of a header that is missing, or that is no number where one is compared, is *unknown*. So is its negation, and
//! only what is true matches.

mod parse;
mod tokens;

use memchr::memmem;
use mq_types::batch::Record;
use std::cmp::Ordering;

/// The longest condition.
const TEXT_BYTES_MAX: usize = 4_096;
/// A longer header is no number. This bounds the time of a comparison.
const NUMBER_BYTES_MAX: usize = 64;

/// A parsed condition. Two are equal if their texts are.
#[derive(Debug)]
pub struct Condition {
    text: String,
    root: Expression,
}

/// Why a text is no condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at character {position}: {problem}")]
pub struct InvalidCondition {
    /// Counted from 1.
    pub position: usize,
    /// What is wrong there.
    pub problem: &'static str,
}

#[derive(Debug)]
enum Expression {
    Constant(bool),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
    Test { header: String, test: Test },
}

#[derive(Debug)]
enum Test {
    IsNull,
    /// True if the header has one of these orders to the constant.
    Compare(&'static [Ordering], Constant),
    In(Vec<Constant>),
    Contains(String),
    StartsWith(String),
    EndsWith(String),
}

#[derive(Clone, Debug, PartialEq)]
enum Constant {
    Text(String),
    Number(Number),
    Flag(bool),
}

/// Whole numbers are compared exactly: ids of 64 bits differ in digits that a float lacks.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Number {
    whole: Option<i128>,
    nearest: f64,
}

impl Condition {
    /// The text of the condition that RocketMQ writes as `air || rail`. Empty for `*`, which is no condition.
    pub fn text_for_tags(expression: &str) -> String {
        if matches!(expression.trim(), "" | "*") {
            return String::new();
        }
        let tags = expression.split("||").map(str::trim).filter(|tag| !tag.is_empty());
        // Sorted, so that consumers which list the same tags in another order share one filter.
        let tags = std::collections::BTreeSet::from_iter(tags).into_iter();
        format!(
            "TAGS IN ({})",
            Vec::from_iter(tags.map(|tag| format!("'{}'", tag.replace('\'', "''")))).join(",")
        )
    }

    /// Whether the condition is true of this record. Of several headers with one key, the last counts.
    pub fn matches(&self, record: &Record) -> bool {
        self.root.truth(record) == Some(true)
    }
}

impl PartialEq for Condition {
    fn eq(&self, other: &Condition) -> bool {
        self.text == other.text
    }
}

impl Eq for Condition {}

impl Expression {
    fn truth(&self, record: &Record) -> Option<bool> {
        match self {
            Expression::Constant(truth) => Some(*truth),
            Expression::Not(inner) => inner.truth(record).map(|truth| !truth),
            Expression::All(parts) => decided_by(false, parts.iter().map(|part| part.truth(record))),
            Expression::Any(parts) => decided_by(true, parts.iter().map(|part| part.truth(record))),
            Expression::Test { header, test } => test.truth(
                record.headers.iter().rfind(|it| it.key == *header).and_then(|it| it.value.as_deref()),
            ),
        }
    }
}

/// OR with `decisive` true, and AND with false.
fn decided_by(decisive: bool, truths: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut are_all_known = true;
    for truth in truths {
        if truth == Some(decisive) {
            return truth;
        }
        are_all_known &= truth.is_some();
    }
    are_all_known.then_some(!decisive)
}

impl Test {
    fn truth(&self, value: Option<&[u8]>) -> Option<bool> {
        match self {
            Test::IsNull => Some(value.is_none()),
            Test::Compare(wanted, constant) => Some(wanted.contains(&constant.order_of(value?)?)),
            Test::In(list) => decided_by(true, list.iter().map(|it| Some(it.order_of(value?)?.is_eq()))),
            Test::Contains(text) => Some(memmem::find(value?, text.as_bytes()).is_some()),
            Test::StartsWith(text) => Some(value?.starts_with(text.as_bytes())),
            Test::EndsWith(text) => Some(value?.ends_with(text.as_bytes())),
        }
    }
}

impl Constant {
    /// How a header's value stands to this constant.
    fn order_of(&self, value: &[u8]) -> Option<Ordering> {
        match self {
            Constant::Text(text) => Some(value.cmp(text.as_bytes())),
            Constant::Flag(flag) => Some(value.eq_ignore_ascii_case(b"true").cmp(flag)),
            Constant::Number(number) => Number::parse(value)?.compare(*number),
        }
    }
}

impl Number {
    fn parse(text: &[u8]) -> Option<Number> {
        let text = str::from_utf8(Some(text).filter(|text| text.len() <= NUMBER_BYTES_MAX)?).ok()?;
        Some(Number {
            whole: text.parse().ok(),
            nearest: text.parse().ok().filter(|it: &f64| it.is_finite())?,
        })
    }

    fn compare(self, other: Number) -> Option<Ordering> {
        match self.whole.zip(other.whole) {
            Some((own, other)) => Some(own.cmp(&other)),
            None => self.nearest.partial_cmp(&other.nearest),
        }
    }
}

#[cfg(test)]
mod tests;
