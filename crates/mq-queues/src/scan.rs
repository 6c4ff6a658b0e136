//! Scans: the shell reads records ahead of their delivery, and tells the leader what it must know of each. So the bytes
//! of records never enter the engine.

use mq_amqp_wire::packed::AMQP_HEADER;
use mq_model::queues::{APPENDED_AT_HEADER, COPY_OF_HEADER};
use mq_queue_filter::Condition;
use mq_types::batch::Record;
use mq_types::queue_header::{self, DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
use mq_types::{Offset, QuorumId, partitioner};
use std::ops::Range;
use std::sync::Arc;

/// Asks the shell to read committed records as a reader of committed transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The partition.
    pub quorum: QuorumId,
    /// The queue that wants to know.
    pub queue: u64,
    /// Where to read. Both ends may lie inside batches. The shell may stop early.
    pub locations: Range<Offset>,
    /// How far these locations are behind the offsets by which the queue knows the records.
    pub(crate) distance: u64,
    /// The queue's filter when the scan was asked for.
    pub filter: Option<Arc<Condition>>,
    /// The other filters for which consumers waited then.
    pub(crate) wishes: Arc<[Arc<Condition>]>,
}

impl Scan {
    /// What the shell reports of a record that it has read.
    pub fn describe(&self, record: &Record, appended_at_ms: i64) -> RecordInfo {
        let is_unwanted = self.filter.as_ref().is_some_and(|filter| !filter.matches(record));
        let is_wished = is_unwanted && self.wishes.iter().any(|wish| wish.matches(record));
        RecordInfo { is_unwanted, is_wished, ..RecordInfo::of(record, appended_at_ms) }
    }

    /// The offset by which the queue knows the record at this location.
    pub(crate) fn offset_at(&self, location: Offset) -> Offset {
        Offset(location.0.saturating_sub(self.distance))
    }
}

/// What a scan has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scanned {
    /// The records in order. Other locations below `until` have none.
    pub records: Vec<RecordInfo>,
    /// The first location that was not read.
    pub until: Offset,
}

/// What a queue needs to know of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordInfo {
    /// Where the record was read.
    pub location: Offset,
    /// The size of its key, value and headers.
    pub size_bytes: u32,
    /// The size of its value.
    pub value_bytes: u32,
    /// The hash of its key; 0: it has none. Keys with the same hash share one order.
    pub key: u64,
    /// When it was appended, in ms since the Unix epoch.
    pub appended_at_ms: i64,
    /// See [`APPENDED_AT_HEADER`].
    pub original_appended_at_ms: Option<i64>,
    /// See [`DELIVER_AT_HEADER`].
    pub due_ms: Option<i64>,
    /// See [`TTL_HEADER`].
    pub ttl_ms: Option<i64>,
    /// See [`PRIORITY_HEADER`].
    pub priority: u8,
    /// Whether one of the last three headers cannot have the effect that its producer has meant.
    pub has_invalid_header: bool,
    /// Whether it does not match [`Scan::filter`].
    pub is_unwanted: bool,
    /// Whether it is unwanted, and matches a filter for which a consumer waits.
    pub is_wished: bool,
    /// Whether its key is the routing key of an AMQP message.
    pub has_routing_key: bool,
}

impl RecordInfo {
    /// Reads a record's sizes and headers. A header whose value is not a number from 0 up counts as absent.
    pub fn of(record: &Record, appended_at_ms: i64) -> RecordInfo {
        let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
        let mut size_bytes = length(&record.key) + length(&record.value);
        let (mut due_ms, mut ttl_ms, mut priority, mut original_appended_at_ms) = (None, None, None, None);
        let mut has_invalid_header = false;
        for header in &record.headers {
            size_bytes += header.key.len() + length(&header.value) + size_of_val(header);
            let field = match header.key.as_str() {
                DELIVER_AT_HEADER => &mut due_ms,
                TTL_HEADER => &mut ttl_ms,
                PRIORITY_HEADER => &mut priority,
                APPENDED_AT_HEADER => &mut original_appended_at_ms,
                _ => continue,
            };
            *field = header.value.as_deref().and_then(queue_header::number);
            has_invalid_header |= field.is_none() && header.key != APPENDED_AT_HEADER;
        }
        let hash =
            |key: &[u8]| u64::from(partitioner::murmur2(key).cast_unsigned()) | (key.len() as u64 + 1) << 32;
        RecordInfo {
            location: record.offset,
            size_bytes: u32::try_from(size_bytes).unwrap_or(u32::MAX),
            value_bytes: u32::try_from(length(&record.value)).unwrap_or(u32::MAX),
            key: record.key.as_deref().map_or(0, hash),
            appended_at_ms,
            original_appended_at_ms,
            is_unwanted: false,
            is_wished: false,
            has_routing_key: record.headers.iter().any(|header| header.key == AMQP_HEADER),
            due_ms,
            ttl_ms,
            priority: priority.map_or(0, |priority| u8::try_from(priority).unwrap_or(u8::MAX)),
            has_invalid_header: has_invalid_header || due_ms.is_some_and(queue_header::is_time_in_seconds),
        }
    }

    /// When the record that queues know by this offset was appended first. The header counts only for a record that is
    /// read from a copy: a client that produces a copy's headers again makes a new record, with its whole time to live.
    pub fn first_appended_at_ms(&self, offset: Offset) -> i64 {
        let is_copy = self.location != offset && !mq_types::planted!("copy_restarts_time_to_live");
        self.original_appended_at_ms.filter(|_| is_copy).unwrap_or(self.appended_at_ms)
    }

    /// The headers to set on a copy of the record that queues know by this offset.
    pub fn headers_of_copy(&self, offset: Offset) -> [(&'static str, String); 2] {
        let appended_at_ms = self.first_appended_at_ms(offset);
        [(COPY_OF_HEADER, offset.to_string()), (APPENDED_AT_HEADER, appended_at_ms.to_string())]
    }
}
