//! The headers with which a producer tells queues how to treat a record.

use std::ops::Range;

/// The header that says when a record may be delivered at the earliest: ms since the Unix epoch, in decimal digits.
pub const DELIVER_AT_HEADER: &str = "mq-deliver-at";
/// The header that says for how long a record may wait for a consumer: ms, in decimal digits.
pub const TTL_HEADER: &str = "mq-ttl-ms";
/// The header with a record's priority, in decimal digits. Higher ones are delivered first.
pub const PRIORITY_HEADER: &str = "mq-priority";
/// The header with a record's tag, which the filters of queues call `TAGS`.
pub const TAG_HEADER: &str = "mq-tag";
/// The header with the id of a RocketMQ message, which filters also call `UNIQ_KEY`.
pub const MESSAGE_ID_HEADER: &str = "mq-message-id";
/// The header with one of the keys by which RocketMQ's tools find a message. Filters call all of them together `KEYS`.
pub const MESSAGE_KEY_HEADER: &str = "mq-message-key";
/// The header with the host that has sent a RocketMQ message, which filters also call `__BORNHOST`.
pub const BORN_HOST_HEADER: &str = "mq-born-host";
/// The header with the only group of producers that may be asked about a half message.
pub const PRODUCER_GROUP_HEADER: &str = "mq-producer-group";

/// The number that queues read in the value of such a header; `None`: they ignore the header.
pub fn number(value: &[u8]) -> Option<i64> {
    str::from_utf8(value).ok()?.parse().ok().filter(|number| *number >= 0)
}

/// Whether a value of [`DELIVER_AT_HEADER`] was meant in seconds. In seconds these are the years 2001 to 5138; in
/// milliseconds they end in 1973, so the record is due at once.
pub fn is_time_in_seconds(number: i64) -> bool {
    (1_000_000_000..100_000_000_000).contains(&number)
}

/// Whether queues act on this header.
#[inline]
fn is_for_queues(key: &[u8]) -> bool {
    [DELIVER_AT_HEADER, TTL_HEADER, PRIORITY_HEADER].iter().any(|known| known.as_bytes() == key)
}

/// The times that [`DELIVER_AT_HEADER`] may have besides 0 (now) and `i64::MAX` (never): the years 1973 to 5138. Smaller
/// numbers are delays or seconds, and would be due at once. Larger ones are microseconds or nanoseconds, and would never be due.
const DUE_MS: Range<i64> = 100_000_000_000..100_000_000_000_000;

/// How much of an invalid value an error repeats, in bytes.
const SHOWN_BYTES_MAX: usize = 40;

/// Checks that queues would act on a header as its producer intends. Any other header is valid.
///
/// # Errors
/// The message names the header, its value, and what is expected.
#[inline]
pub fn check(key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
    if is_for_queues(key) {
        check_value(&String::from_utf8_lossy(key), value.unwrap_or_default())
    } else {
        Ok(())
    }
}

fn check_value(key: &str, value: &[u8]) -> Result<(), String> {
    let expected = match (key, number(value)) {
        (DELIVER_AT_HEADER, Some(due_ms)) if matches!(due_ms, 0 | i64::MAX) || DUE_MS.contains(&due_ms) => {
            return Ok(());
        }
        (TTL_HEADER, Some(_)) | (PRIORITY_HEADER, Some(0..=255)) => return Ok(()),
        (DELIVER_AT_HEADER, _) => "a Unix time in milliseconds, such as 1769860800000",
        (TTL_HEADER, _) => "a whole number of milliseconds, such as 60000",
        _ => "a whole number from 0 to 255",
    };

    let shown = String::from_utf8_lossy(&value[..value.len().min(SHOWN_BYTES_MAX)]);
    Err(format!("{key}={shown:?} is invalid; expected {expected}, as decimal text"))
}
