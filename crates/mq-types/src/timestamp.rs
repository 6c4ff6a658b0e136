//! The valid range of record timestamps: the years 1 to 9999, in milliseconds since the Unix epoch.
//!
//! `google.protobuf.Timestamp` and the date types of many languages have this range. A single record outside of it
//! would make a whole response unreadable for their clients.

/// 0001-01-01T00:00:00Z.
pub const TIMESTAMP_MS_MIN: i64 = -62_135_596_800_000;
/// 9999-12-31T23:59:59.999Z.
pub const TIMESTAMP_MS_MAX: i64 = 253_402_300_799_999;
/// What Kafka's clients send for a record without a timestamp.
pub(crate) const NO_TIMESTAMP: i64 = -1;

/// Whether the timestamp lies in the years 1 to 9999.
pub fn is_timestamp_ms(timestamp_ms: i64) -> bool {
    (TIMESTAMP_MS_MIN..=TIMESTAMP_MS_MAX).contains(&timestamp_ms)
}
