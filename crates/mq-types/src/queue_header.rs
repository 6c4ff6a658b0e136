//! The headers with which a producer tells queues how to treat a record.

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
