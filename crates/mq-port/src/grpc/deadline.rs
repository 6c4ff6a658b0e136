//! The deadline of a call, from its header `grpc-timeout`. The client ignores a later response.

use http::HeaderMap;
use std::time::Duration;

/// Time reserved for the response to reach the caller: a tenth of the caller's timeout, at most this.
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(100);
/// The longest value that gRPC allows, in digits.
const DIGITS_MAX: usize = 8;

/// How long the work on a call may take; `None` if the call has no deadline.
pub fn time_left(headers: &HeaderMap) -> Option<Duration> {
    let timeout = parse(headers.get("grpc-timeout")?.to_str().ok()?)?;
    Some(timeout - (timeout / 10).min(RESPONSE_TIME_MAX))
}

/// Parses `grpc-timeout`. The gRPC protocol ("gRPC over HTTP2") allows up to 8 digits and a unit.
fn parse(value: &str) -> Option<Duration> {
    let (digits, unit) = value.split_at_checked(value.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > DIGITS_MAX || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
