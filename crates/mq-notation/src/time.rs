//! Parses times as people write them (`consume -o @…`, `produce -f %d`): a date, a date with a time, or a number since
//! 1970.

use std::time::Duration;

use humantime::DurationError;
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};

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

/// Parses a duration such as `1h 30m`. Its terms are added here, because humantime panics if a carry overflows.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let ends_term = |(at, sign): &(usize, char)| {
        sign.is_ascii_digit() && text[..*at].trim_end().ends_with(char::is_alphabetic)
    };
    let (mut start, mut sum) = (0, Duration::ZERO);
    for end in text.char_indices().filter(ends_term).map(|(at, _)| at).chain([text.len()]) {
        let term = humantime::parse_duration(&text[std::mem::replace(&mut start, end)..end])?;
        sum = sum.checked_add(term).ok_or(DurationError::NumberOverflow)?;
    }
    Ok(sum)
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
