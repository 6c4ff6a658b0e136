//! The headers that queues act on, as people write them. A broker reads only whole numbers, and delivers a record with
//! any other value as if it had no such header.

use mq_client::v1::Header;
use mq_types::queue_header::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER, number};

use crate::{time::parse_ms, units::duration_ms};

/// A time in 2001. A number that means an earlier one is a delay, or a date without its dashes.
const EARLIEST_DUE_MS: i64 = 1_000_000_000_000;

/// Rewrites the value of a header that queues act on to the number that they read. Leaves other headers alone.
///
/// # Errors
/// The value cannot be understood. The message says what to write.
pub fn normalize(header: &mut Header) -> Result<(), String> {
    let parse = match header.key.as_str() {
        DELIVER_AT_HEADER => due_ms,
        TTL_HEADER => ttl_ms,
        PRIORITY_HEADER => priority,
        _ => return Ok(()),
    };
    let text = String::from_utf8_lossy(header.value.as_deref().unwrap_or_default());
    let parsed = parse(text.trim()).map_err(|advice| format!("{}={text:?}: {advice}", header.key))?;
    header.value = Some(parsed.to_string().into());
    Ok(())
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

fn ttl_ms(text: &str) -> Result<i64, &'static str> {
    let parsed = number(text.as_bytes()).or_else(|| duration_ms(text));
    parsed.ok_or("write a duration, such as 5s, or a number of milliseconds")
}

fn priority(text: &str) -> Result<i64, &'static str> {
    number(text.as_bytes()).ok_or("write a number from 0 to 255; higher ones are delivered first")
}
