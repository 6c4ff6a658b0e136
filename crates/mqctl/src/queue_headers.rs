//! The headers that queues act on, as people write them. A broker accepts only whole numbers.

use mq_client::v1::Header;
use mq_types::queue_header::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER, number};

use crate::units::{due_ms, duration_ms};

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

fn ttl_ms(text: &str) -> Result<i64, &'static str> {
    let parsed = number(text.as_bytes()).or_else(|| duration_ms(text));
    parsed.ok_or("write a duration, such as 5s, or a number of milliseconds")
}

fn priority(text: &str) -> Result<i64, &'static str> {
    number(text.as_bytes())
        .filter(|priority| *priority <= 255)
        .ok_or("write a number from 0 to 255; higher ones are delivered first")
}
