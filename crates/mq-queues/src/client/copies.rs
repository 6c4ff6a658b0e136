//! Builds the copies of stored records that a broker appends.

use crate::RecordInfo;
use mq_model::api::{Error, Request};
use mq_types::batch::{BatchBuilder, NewRecord, Record, ValidateOptions, validate};
use mq_types::{Compression, Offset, QuorumId};

/// The copies of records that pin a queue's log, to be appended to that log again.
#[derive(Debug, Default)]
pub struct CopyBatch {
    builder: BatchBuilder,
    originals: Vec<u64>,
}

impl CopyBatch {
    /// Adds a copy of the record that queues know by `offset`. Offsets must ascend.
    pub fn push(&mut self, offset: Offset, record: &Record, appended_at_ms: i64) {
        let headers = RecordInfo::of(record, appended_at_ms).headers_of_copy(offset);
        let changes = headers.each_ref().map(|(key, value)| (*key, Some(value.as_str())));
        if with_new_record(record, &changes, |record| self.builder.push(record)).is_ok() {
            self.originals.push(offset.0);
        }
    }

    /// The request that appends the copies, and their size in bytes; `None`: there are none.
    ///
    /// # Errors
    /// The copies are no valid batch.
    pub fn finish(mut self, quorum: QuorumId) -> Result<Option<(Request, usize)>, Error> {
        if self.originals.is_empty() {
            return Ok(None);
        }
        let built = self.builder.finish(Compression::None);
        // The originals have kept the limits. With its added headers, a copy may exceed them.
        let options = ValidateOptions { size_bytes_max: usize::MAX, decompressed_bytes_max: usize::MAX };
        let batch =
            validate(&built, &options).map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
        Ok(Some((Request::Copy { quorum, originals: self.originals, batch }, built.len_bytes())))
    }
}

/// Calls `take` with a record to append that is like this one, but has these headers replaced, or with `None` removed.
pub fn with_new_record<T>(
    record: &Record,
    changes: &[(&str, Option<&str>)],
    take: impl FnOnce(&NewRecord<'_>) -> T,
) -> T {
    let kept = record.headers.iter().filter(|header| changes.iter().all(|(key, _)| header.key != *key));
    let added = changes.iter().filter_map(|(key, value)| Some((*key, Some((*value)?.as_bytes()))));
    let headers =
        Vec::from_iter(kept.map(|header| (header.key.as_str(), header.value.as_deref())).chain(added));
    let Record { timestamp_ms, key, value, .. } = record;
    take(&NewRecord {
        timestamp_ms: *timestamp_ms,
        key: key.as_deref(),
        value: value.as_deref(),
        headers: &headers,
    })
}
