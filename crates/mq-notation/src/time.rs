//! Parses times as people write them (`consume -o @…`, `produce -f %d`): a date, a date with a time, or a number since
//! 1970.

use std::time::Duration;

use jiff::{Timestamp, civil::DateTime, civil::date, fmt::friendly::SpanParser, tz::TimeZone};

/// Parses a time to ms since the Unix epoch. Without a zone the time is local, as `date` prints it.
pub fn parse_ms(text: &str) -> Option<i64> {
    parse_ms_in(text, &TimeZone::system())
}

/// Like [`parse_ms`], with an explicit zone for times that have none.
pub fn parse_ms_in(text: &str, zone: &TimeZone) -> Option<i64> {
    if let Some(number) = digits(text) {
        return Some(epoch_ms(number));
    }
    // Minutes are required: otherwise `@2026-01-31T12:30` could be read as a range from 12:00 to offset 30. A zone in
    // brackets is refused, because the parser below would ignore it and the time would be wrong by hours.
    let is_date = text.len() == "2026-01-31".len();
    if !(is_date || text.contains(':')) || text.contains('[') {
        return None;
    }
    let with_zone = text.parse::<Timestamp>();
    let at = with_zone.or_else(|_| zone.to_timestamp(text.parse::<DateTime>()?)).ok()?;
    Some(at.as_millisecond())
}

/// Why a text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a duration such as 500ms, 1h 30m or 7d, with larger units first and no fraction of a day")]
pub struct DurationError;

/// Parses a duration such as `1h 30m`. A day has 24 hours. Months and years count from 1 January 2000, so one
/// of them has its greatest length.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let span = SpanParser::new().parse_span(text.trim());
    let signed = span.and_then(|span| span.to_duration(date(2000, 1, 1)));
    signed.and_then(Duration::try_from).map_err(|_| DurationError)
}

/// Parses a number of digits only: `+5` and `1_000` are refused.
pub(crate) fn digits(text: &str) -> Option<i64> {
    let only_digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| only_digits)
}

/// Converts a number since the Unix epoch to ms. Its size tells whether it is in seconds (`date +%s`), milliseconds,
/// microseconds or nanoseconds.
fn epoch_ms(number: i64) -> i64 {
    // In seconds this is the year 5138, in milliseconds 1973.
    const SMALLEST_MS: i64 = 100_000_000_000;
    if number < SMALLEST_MS {
        return number * 1_000;
    }
    let mut ms = number;
    while ms >= SMALLEST_MS * 1_000 {
        ms /= 1_000;
    }
    ms
}

/// A timestamp in ms since the Unix epoch; -1 if it is unknown.
pub fn timestamp_ms(timestamp: Option<&prost_types::Timestamp>) -> i64 {
    timestamp.map_or(-1, |at| at.seconds.saturating_mul(1000).saturating_add(i64::from(at.nanos / 1_000_000)))
}

/// The timestamp for ms since the Unix epoch.
pub fn timestamp_of_ms(ms: i64) -> prost_types::Timestamp {
    let nanos = (ms.rem_euclid(1000) * 1_000_000) as i32; // below a second, so it fits
    prost_types::Timestamp { seconds: ms.div_euclid(1000), nanos }
}
