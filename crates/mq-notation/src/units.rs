//! Durations and sizes with a unit, where a broker takes a number of milliseconds or bytes.

use crate::time::{parse_duration, parse_ms};
use bytesize::ByteSize;
use jiff::{SignedDuration, Timestamp};
use std::time::Duration;

/// A time in 2001. A number that means an earlier one is a delay, or a date without its dashes.
const EARLIEST_DUE_MS: i64 = 1_000_000_000_000;

/// Parses a duration such as `7d` or `1h 30m`. A fraction of a millisecond is refused: rounded to 0, a retention would
/// delete everything.
pub fn duration_ms(text: &str) -> Option<i64> {
    let duration = parse_duration(text).ok()?;
    i64::try_from(duration.as_millis()).ok().filter(|_| duration.subsec_nanos().is_multiple_of(1_000_000))
}

/// Parses the interval of a schedule. The broker checks its limits.
///
/// # Errors
/// The text is no duration, or is zero, which stands for no interval in the API.
pub fn interval_ms(text: &str) -> Result<i64, &'static str> {
    duration_ms(text).filter(|ms| *ms > 0).ok_or("expected an interval such as 30s, 1h 30m or 7d")
}

/// A duration as [`duration_ms`] reads it, such as `1h 30m`.
pub fn duration_text(ms: i64) -> String {
    format!("{:#}", SignedDuration::from_millis(ms))
}

/// Parses a size such as `1GB` (10⁹ bytes) or `1GiB` (2³⁰ bytes).
pub fn size_bytes(text: &str) -> Option<i64> {
    i64::try_from(text.parse::<ByteSize>().ok()?.0).ok()
}

/// The value of a topic's or queue's config as brokers of every version and Kafka's clients read it: without a unit. A
/// value that is not understood is left for the broker to refuse.
pub fn config_value(key: &str, value: &str) -> String {
    let has_unit = value.ends_with(|last: char| last.is_ascii_alphabetic());
    let number = match key.rsplit('.').next() {
        Some("ms") if has_unit => duration_ms(value),
        Some("bytes") if has_unit => size_bytes(value),
        _ => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// The time at which a delay that begins now will end, in ms since the Unix epoch.
pub fn ms_from_now(delay: Duration) -> i64 {
    i64::try_from(delay.as_millis()).unwrap_or(i64::MAX).saturating_add(Timestamp::now().as_millisecond())
}

/// Parses a time, or with a minus sign the time that long ago, to ms since the Unix epoch. Either may begin with `@`.
///
/// # Errors
/// The text is neither.
pub fn past_ms(text: &str) -> Result<i64, &'static str> {
    let text = text.trim_start_matches('@');
    let time_ms = match text.strip_prefix('-') {
        Some(ago) => duration_ms(ago).map(|ms| Timestamp::now().as_millisecond() - ms),
        None => parse_ms(text),
    };
    time_ms.ok_or("expected a time such as @-1h or @2026-03-01T12:00:00")
}

/// Parses the time at which a record is due to ms since the Unix epoch. 0 means at once.
///
/// # Errors
/// The text is no time, or a number so small that it was meant as a delay.
pub fn due_ms(text: &str) -> Result<i64, &'static str> {
    parse_ms(text)
        .filter(|ms| *ms == 0 || *ms >= EARLIEST_DUE_MS)
        .ok_or("write a time, such as 2026-01-31T12:00:00Z or a number since 1970; for a delay use --delay")
}
