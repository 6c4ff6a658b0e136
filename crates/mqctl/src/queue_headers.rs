//! The headers that queues act on, as people write them. A broker accepts only whole numbers.

use mq_client::v1::Header;
use mq_types::queue_header::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER, number};

use crate::exit::usage;
use crate::units::{due_ms, duration_ms};

/// The headers of the flags `-H`, as they are written.
pub(crate) fn from_flags(flags: &[(String, String)]) -> Vec<Header> {
    flags.iter().cloned().map(|(key, value)| Header { key, value: Some(value.into()) }).collect()
}

/// Applies [`normalize`] to the headers of the flags `-H`. A value that cannot be understood is a usage error.
pub(crate) fn normalized(mut headers: Vec<Header>) -> anyhow::Result<Vec<Header>> {
    headers.iter_mut().try_for_each(normalize).map_err(|problem| usage(format!("-H {problem}")))?;
    Ok(headers)
}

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
