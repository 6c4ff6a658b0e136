//! The filter of a queue: a condition on a record's headers in SQL92, as RocketMQ has it.
//!
//! A comparison with a header that is missing, or that is no number where one is compared, is *unknown*. So is its negation,
//! and only what is true matches. Where RocketMQ delivers more than that, so does this: what does not match is settled for good.

mod headers;
mod parse;
mod tokens;

use headers::Headers;
use memchr::memmem;
use mq_types::batch::Record;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// The longest condition.
pub const TEXT_BYTES_MAX: usize = 64 << 10;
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

#[derive(Clone, Debug)]
enum Expression {
    Constant(bool),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
    IsNull(Operand),
    /// True if the left side has one of these orders to the right one.
    Compare(Operand, &'static [Ordering], Operand),
    /// The texts are apart, since a list of tags can have thousands.
    In {
        operand: Operand,
        texts: BTreeSet<Vec<u8>>,
        others: Vec<Constant>,
    },
    /// False for a missing header, whether it is negated or not.
    Search {
        operand: Operand,
        place: Place,
        text: String,
        is_negated: bool,
    },
}

#[derive(Clone, Debug)]
enum Operand {
    Header(String),
    Constant(Constant),
    /// A condition in parentheses.
    Truth(Box<Expression>),
}

/// Where a text is searched.
#[derive(Clone, Copy, Debug)]
enum Place {
    Anywhere,
    Start,
    End,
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
        let tags = BTreeSet::from_iter(tags).into_iter();
        format!(
            "TAGS IN ({})",
            Vec::from_iter(tags.map(|tag| format!("'{}'", tag.replace('\'', "''")))).join(",")
        )
    }

    /// The condition that all records match.
    pub fn always() -> Condition {
        Condition { text: "TRUE".to_owned(), root: Expression::Constant(true) }
    }

    /// The text that was parsed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the condition is true of this record. Of several headers with one key, the last counts.
    pub fn matches(&self, record: &Record) -> bool {
        self.root.truth(&Headers::of(record)) == Some(true)
    }
}

impl PartialEq for Condition {
    fn eq(&self, other: &Condition) -> bool {
        self.text == other.text
    }
}

impl Eq for Condition {}

impl Expression {
    fn truth(&self, headers: &Headers<'_>) -> Option<bool> {
        match self {
            Expression::Constant(truth) => Some(*truth),
            Expression::Not(inner) => inner.truth(headers).map(|truth| !truth),
            Expression::All(parts) => decided_by(false, parts.iter().map(|part| part.truth(headers))),
            Expression::Any(parts) => decided_by(true, parts.iter().map(|part| part.truth(headers))),
            Expression::IsNull(operand) => Some(operand.text(headers).is_none()),
            Expression::Compare(left, wanted, right) => compare(left, wanted, right, headers),
            Expression::In { operand, texts, others } => {
                let text = operand.text(headers)?;
                let equalities = others.iter().map(|other| Some(other.order_of(&text)?.is_eq()));
                decided_by(true, [Some(texts.contains(&*text))].into_iter().chain(equalities))
            }
            Expression::Search { operand, place, text, is_negated } => {
                let is_found = |within: Cow<'_, [u8]>| place.has(&within, text.as_bytes());
                Some(operand.text(headers).is_some_and(|within| is_found(within) != *is_negated))
            }
        }
    }
}

fn compare(left: &Operand, wanted: &[Ordering], right: &Operand, headers: &Headers<'_>) -> Option<bool> {
    let order = match (left, right) {
        (_, Operand::Constant(constant)) => constant.order_of(&left.text(headers)?)?,
        (Operand::Constant(constant), _) => constant.order_of(&right.text(headers)?)?.reverse(),
        _ => return compare_headers(left.text(headers), wanted, right.text(headers)),
    };
    Some(wanted.contains(&order))
}

/// Two headers are equal as texts, also if both are missing, and ordered as numbers.
fn compare_headers(
    left: Option<Cow<'_, [u8]>>,
    wanted: &[Ordering],
    right: Option<Cow<'_, [u8]>>,
) -> Option<bool> {
    let asks_for_order = wanted.contains(&Ordering::Less) != wanted.contains(&Ordering::Greater);
    if asks_for_order {
        let order = Number::parse(&left?)?.compare(Number::parse(&right?)?)?;
        return Some(wanted.contains(&order));
    }
    let is_known = left.is_some() || right.is_none();
    is_known.then(|| (left == right) == wanted.contains(&Ordering::Equal))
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

impl Operand {
    /// `None`: it is missing or unknown.
    fn text<'a>(&'a self, headers: &'a Headers<'_>) -> Option<Cow<'a, [u8]>> {
        let of_flag = |flag: bool| Cow::Borrowed(if flag { &b"true"[..] } else { b"false" });
        match self {
            Operand::Header(name) => headers.get(name),
            Operand::Truth(inner) => inner.truth(headers).map(of_flag),
            Operand::Constant(Constant::Flag(flag)) => Some(of_flag(*flag)),
            Operand::Constant(Constant::Text(text)) => Some(text.as_bytes().into()),
            Operand::Constant(Constant::Number(Number { whole, nearest })) => {
                Some(whole.map_or(format!("{nearest:e}"), |whole| whole.to_string()).into_bytes().into())
            }
        }
    }
}

impl Place {
    fn has(self, within: &[u8], text: &[u8]) -> bool {
        match self {
            Place::Anywhere => memmem::find(within, text).is_some(),
            Place::Start => within.starts_with(text),
            Place::End => within.ends_with(text),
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
        let text = str::from_utf8(Some(text).filter(|text| text.len() <= NUMBER_BYTES_MAX)?).ok()?.trim();
        Some(Number {
            whole: text.parse().ok(),
            nearest: text.parse().ok().filter(|it: &f64| it.is_finite())?,
        })
    }

    fn negated(self) -> Number {
        Number { whole: self.whole.and_then(i128::checked_neg), nearest: -self.nearest }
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
