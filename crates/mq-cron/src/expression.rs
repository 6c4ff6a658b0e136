//! A cron expression and the local times that it matches, without a time zone.
//!
//! croner parses the fields and searches the calendar. It never sees a zone, because its rules for daylight saving time
//! differ from those of Debian's cron: it takes `30 0-4/2 * * *` for a wildcard, which may be skipped or repeated.

use croner::parser::CronParser;
use jiff::civil::DateTime;

/// Enough to list every value of every field.
const EXPRESSION_BYTES_MAX: usize = 1024;

/// The name and the values of each field, for error messages.
const FIELDS: [(&str, &str); 6] = [
    ("second", "0-59"),
    ("minute", "0-59"),
    ("hour", "0-23"),
    ("day-of-month", "1-31 or L"),
    ("month", "1-12 or JAN-DEC"),
    ("day-of-week", "0-7 or SUN-SAT"),
];
const WEEKDAY_INDEX: usize = 5;

/// A valid cron expression.
#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pattern: Box<croner::Cron>,
    has_fixed_times: bool,
}

impl Expression {
    /// Parses an expression, or returns the reason for refusing it.
    pub(crate) fn parse(text: &str) -> Result<Expression, String> {
        let fields = split(text)?;
        for (index, field) in fields.iter().enumerate() {
            check_field(index, field)?;
        }

        // As in Debian's cron, a date must match both day fields if one of them begins with a star, even `*/2`.
        let [_, minute, hour, day, _, weekday] = fields;
        let needs_both_days = is_wildcard(day) || is_wildcard(weekday);
        let pattern = compile(fields, needs_both_days).map_err(|error| error.to_string())?;

        let has_fixed_times = !is_wildcard(minute) && !is_wildcard(hour);
        Ok(Expression { pattern: Box::new(pattern), has_fixed_times })
    }

    /// True if neither the minute nor the hour field begins with a star.
    pub(crate) fn has_fixed_times(&self) -> bool {
        self.has_fixed_times
    }

    /// The first matching local time strictly after `local`.
    pub(crate) fn next_after(&self, local: DateTime) -> Option<DateTime> {
        let inclusive = false;
        self.pattern.find_next_occurrence(&local, inclusive).ok()
    }

    /// The last matching local time at or before `local`.
    pub(crate) fn latest_until(&self, local: DateTime) -> Option<DateTime> {
        let inclusive = true;
        self.pattern.find_previous_occurrence(&local, inclusive).ok()
    }
}

/// The six fields of an expression, of which the first is the second.
fn split(text: &str) -> Result<[&str; 6], String> {
    if text.len() > EXPRESSION_BYTES_MAX {
        let size_bytes = text.len();
        return Err(format!(
            "the cron expression has {size_bytes} bytes; the limit is {EXPRESSION_BYTES_MAX}"
        ));
    }

    let fields: Vec<&str> = text.split_ascii_whitespace().collect();
    match fields[..] {
        [nickname] if nickname.starts_with('@') => split(expand(nickname)?),
        [minute, hour, day, month, weekday] => Ok(["0", minute, hour, day, month, weekday]),
        [second, minute, hour, day, month, weekday] => Ok([second, minute, hour, day, month, weekday]),
        _ => Err(format!(
            "a cron expression needs 5 fields (minute hour day-of-month month day-of-week), or 6 with leading \
             seconds, but this one has {}",
            fields.len()
        )),
    }
}

/// The fields that a nickname stands for.
fn expand(nickname: &str) -> Result<&'static str, String> {
    match nickname.to_ascii_lowercase().as_str() {
        "@hourly" => Ok("0 * * * *"),
        "@daily" | "@midnight" => Ok("0 0 * * *"),
        "@weekly" => Ok("0 0 * * 0"),
        "@monthly" => Ok("0 0 1 * *"),
        "@yearly" | "@annually" => Ok("0 0 1 1 *"),
        _ => Err(format!(
            "the cron nickname {nickname:?} is not supported: use @hourly, @daily, @weekly, @monthly or @yearly"
        )),
    }
}

/// Parses one field on its own, because croner's errors do not name the field.
fn check_field(index: usize, field: &str) -> Result<(), String> {
    let (name, values) = FIELDS[index];

    if let Some(item) = field.split(',').find(|item| is_ambiguous(index, item)) {
        return Err(format!(
            "{item:?} in the {name} field is ambiguous: write a numeric range, as in 1-5 or 1-5/2"
        ));
    }

    let mut alone = ["*"; 6];
    alone[index] = field;
    let needs_both_days = false;

    // croner would split at Unicode spaces, and take the rest of the field for a year.
    let is_printable_ascii = field.bytes().all(|byte| byte.is_ascii_graphic());
    if is_printable_ascii && compile(alone, needs_both_days).is_ok() {
        return Ok(());
    }

    Err(format!(
        "the {name} field {field:?} is invalid: use {values}, with *, lists, ascending ranges or steps"
    ))
}

/// True for list items on which implementations of cron disagree: whether `/5` is a wildcard, whether `MON/2` includes
/// Sunday, and whether `0-SUN` is one day or seven.
fn is_ambiguous(index: usize, item: &str) -> bool {
    let range = item.split('/').next().unwrap_or(item);
    let has_step = item.contains('/');
    if index != WEEKDAY_INDEX {
        return has_step && range.is_empty();
    }

    match range.split_once('-') {
        Some((first, last)) => first.parse() == Ok(0) && last.eq_ignore_ascii_case("SUN"),
        None => has_step && !is_wildcard(range),
    }
}

fn is_wildcard(field: &str) -> bool {
    field.starts_with(['*', '?'])
}

fn compile(fields: [&str; 6], needs_both_days: bool) -> Result<croner::Cron, croner::CronError> {
    // "Sloppy" ranges are steps from a single value, such as `5/15`.
    let parser = CronParser::builder().sloppy_ranges(true).dom_and_dow(needs_both_days).build();
    parser.parse(&fields.join(" "))
}
