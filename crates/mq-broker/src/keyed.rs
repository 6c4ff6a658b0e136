//! Calls with an idempotency key, as front ends hand them over. `session/keyed` carries them out, by the rules of
//! `mq-model/keys/placing`, or for atomic calls by those of `mq-groups/client/attempt`.

pub(crate) mod drained;
pub(crate) mod fingerprint;
pub(crate) mod lanes;
pub(crate) mod layout;

pub use mq_model::keys::placing::Placed as KeyedAnswer;

use bytes::Bytes;
use mq_model::groups::Commit;
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord, RecordHeader};
use std::time::Duration;

/// Records that are stored once, however often they are sent.
#[derive(Clone, Debug)]
pub struct KeyedProduce {
    /// Empty: the member and the offsets of `commit` stand for it.
    pub idempotency_key: String,
    /// The topics of the records, each named once.
    pub topics: Vec<String>,
    /// The records. Those of one partition keep their order.
    pub records: Vec<SentRecord>,
    /// `None`: that of each topic.
    pub compression: Option<Compression>,
    /// Whether the records and `commit` are all or nothing.
    pub is_atomic: bool,
    /// The offsets that an atomic call commits.
    pub commit: Option<Commit>,
    /// How long each batch may take.
    pub timeout: Duration,
}

impl KeyedProduce {
    /// The longest idempotency key.
    pub const KEY_BYTES_MAX: usize = 255;

    /// The size of the records' keys, values and headers.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.records.iter().map(SentRecord::payload_bytes).sum()
    }
}

/// A record as its client has sent it.
#[derive(Clone, Debug, Default)]
pub struct SentRecord {
    /// An index in [`KeyedProduce::topics`].
    pub topic: u32,
    /// `None`: the key chooses.
    pub partition: Option<u32>,
    /// `None`: the broker's time.
    pub timestamp_ms: Option<i64>,
    /// `None`: null.
    pub key: Option<Bytes>,
    /// `None`: null.
    pub value: Option<Bytes>,
    /// In their order.
    pub headers: Vec<RecordHeader>,
}

impl SentRecord {
    /// Lends the record in the form that a batch takes.
    pub(crate) fn with_fields<T>(&self, now_ms: i64, use_fields: impl FnOnce(&NewRecord<'_>) -> T) -> T {
        let headers = self.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()));
        use_fields(&NewRecord {
            timestamp_ms: self.timestamp_ms.unwrap_or(now_ms),
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &Vec::from_iter(headers),
        })
    }

    /// Adds the record unless the batch is full. A first record that is too large is left for the leader to refuse.
    pub(crate) fn push_within(&self, batch: &mut BatchBuilder, now_ms: i64, max_bytes: usize) -> bool {
        self.with_fields(now_ms, |fields| {
            (batch.is_empty() || batch.size_bytes_with(fields) <= max_bytes) && batch.push(fields).is_ok()
        })
    }

    /// The size of the key, the value and the headers.
    pub(crate) fn payload_bytes(&self) -> usize {
        let size = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        let headers_bytes: usize =
            self.headers.iter().map(|header| header.key.len() + size(&header.value)).sum();
        size(&self.key) + size(&self.value) + headers_bytes
    }
}
