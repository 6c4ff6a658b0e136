//! Converts records between the API's messages and stored batches.

use super::convert::{from_ms, to_ms};
use bytes::{Bytes, BytesMut};
use mq_broker::FetchedRecords;
use mq_broker::api::{Error, SizeLimit, invalid};
use mq_proto::v1;
use mq_types::batch::{BatchBuilder, NewRecord, ProducerIdentity, Record};
use mq_types::{Batch, Compression};
use prost::Message;

/// The most that a nested message takes beyond its own bytes: a tag and a length.
pub(crate) const FRAMING_BYTES: usize = 6;

/// Records are copied out of their buffers if the buffers are more than this many times larger than the records.
/// Otherwise a few records would keep a whole decompressed batch in memory.
const WASTE_FACTOR_MAX: usize = 2;
/// The most memory that a response of decoded records takes, as a multiple of its size: the response as it is sent, and
/// the buffers that the records were read into.
pub(crate) const HELD_FACTOR_MAX: usize = 1 + WASTE_FACTOR_MAX;

/// The decoded records of one partition's response.
#[derive(Default)]
pub(crate) struct Decoded {
    pub(crate) records: Vec<v1::Record>,
    /// The leader epoch of the last record; 0 without records.
    pub(crate) leader_epoch: i32,
    /// The size of the records in the response and of their messages in memory together, in bytes.
    pub(crate) size_bytes: usize,
    /// The size of the buffers that the records are slices of, in bytes.
    buffers_bytes: usize,
}

impl Decoded {
    /// Takes records until the response has `bytes_max` or `records_max`, but at least one. True if the response had no
    /// room for the next record, which then stays in `fetched`.
    pub(crate) fn take(
        &mut self,
        fetched: &mut FetchedRecords,
        bytes_max: usize,
        records_max: usize,
    ) -> Result<bool, Error> {
        let is_full = loop {
            let (record, leader_epoch) = match fetched.next_record() {
                Ok(Some(record)) => record,
                Ok(None) => break false,
                Err(error) if self.records.is_empty() => return Err(error),
                // The records before the bad one are good. The next read begins at the bad one, and reports it.
                Err(_) => break false,
            };
            let offset = record.offset;
            let message = message(record);
            let size_bytes = decoded_bytes(&message);
            let has_room = self.size_bytes + size_bytes <= bytes_max && self.records.len() < records_max;
            if !has_room && !self.records.is_empty() {
                fetched.put_back(offset);
                break true;
            }
            self.size_bytes += size_bytes;
            self.leader_epoch = leader_epoch;
            self.records.push(message);
        };
        self.buffers_bytes += fetched.buffers_bytes();
        Ok(is_full)
    }

    /// Copies the records out of their buffers if the buffers are much larger. Returns the memory that the response
    /// takes until it is sent, in bytes: for the records as they were read, and as they are sent.
    pub(crate) fn release_large_buffers(&mut self) -> usize {
        if self.buffers_bytes > self.size_bytes * WASTE_FACTOR_MAX {
            copy_out(self.records.iter_mut());
            self.buffers_bytes = 0;
        }
        self.size_bytes + self.buffers_bytes.max(self.size_bytes)
    }
}

/// Copies keys, values and headers into buffers of their own.
pub(crate) fn copy_out<'a>(records: impl Iterator<Item = &'a mut v1::Record>) {
    let fields = |record: &mut v1::Record, act: &mut dyn FnMut(&mut Bytes)| {
        let values = record.headers.iter_mut().filter_map(|header| header.value.as_mut());
        record.key.as_mut().into_iter().chain(record.value.as_mut()).chain(values).for_each(act);
    };
    let mut all = BytesMut::new();
    for record in records {
        fields(record, &mut |field| {
            all.extend_from_slice(field);
            *field = all.split().freeze();
        });
    }
}

/// The keys and values of a record's headers, for [`mq_broker::check_queue_headers`].
pub(crate) fn headers(record: &v1::Record) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    record.headers.iter().map(|header| (header.key.as_bytes(), header.value.as_deref()))
}

/// Builds a batch of these records. It may have `bytes_max` before compression.
pub(crate) fn encode<'a>(
    records: impl Iterator<Item = &'a v1::Record>,
    producer: Option<ProducerIdentity>,
    compression: Compression,
    now_ms: i64,
    bytes_max: u64,
) -> Result<Batch, Error> {
    let mut builder = BatchBuilder::new();
    for record in records {
        let headers: Vec<(&str, Option<&[u8]>)> =
            record.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref())).collect();
        let timestamp_ms =
            record.timestamp.as_ref().map(|time| to_ms("records.timestamp", time)).transpose()?;
        let record = NewRecord {
            timestamp_ms: timestamp_ms.unwrap_or(now_ms),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let size_bytes = builder.size_bytes_with(&record) as u64;
        if size_bytes > bytes_max {
            let (limit, size_bytes) = (SizeLimit::Batch, Some(size_bytes));
            return Err(Error::BatchTooLarge { limit, size_bytes, max_bytes: bytes_max });
        }
        builder.push(&record).map_err(|error| invalid("records", error.to_string()))?;
    }
    Ok(builder.finish_as(producer, compression))
}

/// The size of a record in a message, in bytes; at most a few bytes too high.
pub(crate) fn size_bytes(record: &v1::Record) -> usize {
    record.encoded_len() + FRAMING_BYTES
}

/// The size of a record in a response and of its message in memory together, in bytes. Reads are limited by it.
pub(crate) fn decoded_bytes(record: &v1::Record) -> usize {
    size_bytes(record) + size_of::<v1::Record>() + record.headers.len() * size_of::<v1::Header>()
}

pub(crate) fn message(record: Record) -> v1::Record {
    v1::Record {
        key: record.key,
        value: record.value,
        headers: record
            .headers
            .into_iter()
            .map(|header| v1::Header { key: header.key, value: header.value })
            .collect(),
        timestamp: Some(from_ms(record.timestamp_ms)),
        offset: record.offset.as_i64(),
    }
}

#[cfg(test)]
mod tests;
