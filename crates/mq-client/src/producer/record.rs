//! The records that [`Producer::send`] takes.
//!
//! [`Producer::send`]: super::Producer::send

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use mq_proto::v1::{Header, Record};

/// The most bytes that a record takes in a batch besides its key, value and headers: attributes, timestamp, offset and
/// five lengths.
const RECORD_OVERHEAD_BYTES: usize = 36;
/// The most bytes that a header takes besides its key and value: two lengths.
const HEADER_OVERHEAD_BYTES: usize = 10;

/// A record to produce.
#[derive(Clone, Debug, Default)]
pub struct ProducerRecord {
    /// The partition to append to. `None`: the key decides. Without a key too, the record joins the batch that is being
    /// filled with records without keys.
    pub partition: Option<i32>,
    /// The key. `None` is not the same as an empty key.
    pub key: Option<Bytes>,
    /// The value. `None` makes the record a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// The headers in their order. Keys may repeat.
    pub headers: Vec<Header>,
    /// The timestamp, in ms since the Unix epoch. `None`: the time of this machine's clock.
    pub timestamp_ms: Option<i64>,
}

/// A copy of a record that was read, with its timestamp.
impl From<Record> for ProducerRecord {
    fn from(Record { key, value, headers, timestamp, .. }: Record) -> ProducerRecord {
        let timestamp_ms = timestamp
            .map(|time| time.seconds.saturating_mul(1_000).saturating_add(i64::from(time.nanos / 1_000_000)));
        ProducerRecord { partition: None, key, value, headers, timestamp_ms }
    }
}

impl ProducerRecord {
    /// A record with only a value.
    pub fn value(value: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord { value: Some(value.into()), ..ProducerRecord::default() }
    }

    /// Sets the key.
    #[must_use]
    pub fn with_key(self, key: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord { key: Some(key.into()), ..self }
    }

    /// Keeps queues from delivering the record until this time has passed, counted from now.
    #[must_use]
    pub fn with_delay(self, delay: Duration) -> ProducerRecord {
        let since_epoch = UNIX_EPOCH.elapsed().unwrap_or_default();
        self.with_number_header("mq-deliver-at", since_epoch.saturating_add(delay).as_millis())
    }

    /// Makes the record expire in a queue if no worker has received it in time.
    #[must_use]
    pub fn with_ttl(self, ttl: Duration) -> ProducerRecord {
        self.with_number_header("mq-ttl-ms", ttl.as_millis())
    }

    /// Makes queues with the config `priority.max` deliver the record before those with a lower priority.
    #[must_use]
    pub fn with_priority(self, priority: u8) -> ProducerRecord {
        self.with_number_header("mq-priority", priority.into())
    }

    fn with_number_header(mut self, key: &str, number: u128) -> ProducerRecord {
        // Brokers refuse a header whose number does not fit.
        let number = i64::try_from(number).unwrap_or(i64::MAX);
        self.headers.retain(|header| header.key != key);
        self.headers.push(Header { key: key.to_owned(), value: Some(number.to_string().into()) });
        self
    }

    /// The record as a request carries it, without its partition.
    pub(crate) fn into_message(self) -> Record {
        let timestamp = self.timestamp_ms.map(|ms| prost_types::Timestamp {
            seconds: ms.div_euclid(1_000),
            nanos: (ms.rem_euclid(1_000) * 1_000_000) as i32,
        });
        Record { key: self.key, value: self.value, headers: self.headers, timestamp, offset: 0 }
    }

    pub(super) fn check_queue_headers(&self) -> Result<(), String> {
        let check =
            |header: &Header| mq_types::queue_header::check(header.key.as_bytes(), header.value.as_deref());
        self.headers.iter().try_for_each(check)
    }

    /// The size of key, value and headers, in bytes: never more than the record takes in a batch.
    pub(super) fn own_bytes(&self) -> usize {
        let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|h| h.key.len() + length(&h.value)).sum();
        length(&self.key) + length(&self.value) + headers
    }

    /// The record's part of the buffer, in bytes: never less than the record takes in a batch.
    pub(super) fn size_bytes(&self) -> usize {
        self.own_bytes() + RECORD_OVERHEAD_BYTES + self.headers.len() * HEADER_OVERHEAD_BYTES
    }
}
