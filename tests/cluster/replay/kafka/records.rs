//! The steps that produce, fetch, search and trim the records of a partition.

use super::answer::{Answer, check, only};
use super::{Session, TIMEOUT_MS};
use crate::chaos::kafka_client::{batches, fetch_request, produce_request};
use crate::replay::polling::WAIT_LIMIT;
use crate::replay::recording::{items, number};
use mq_kafka_wire::delete_records::{self, DeleteRecordsPartition, DeleteRecordsTopic};
use mq_kafka_wire::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};
use mq_types::Compression;
use mq_types::batch::{Batch, BatchBuilder, NewRecord, Record, TimestampType};
use serde_json::{Value, json};
use std::time::Instant;

/// The codecs in the order of their numbers.
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
const DECOMPRESSED_BYTES_MAX: usize = 1 << 24;

impl Session {
    /// Builds a batch. Each of `records` is a timestamp, whether the record has a key, and the size of its value.
    pub(super) fn batch(&mut self, codec: usize, records: &Value) -> Batch {
        let mut builder = BatchBuilder::new();
        for record in items(records) {
            let key = self.records_count.to_be_bytes();
            self.records_count += 1;

            let value = vec![0; number(&record[2])];
            let record = NewRecord {
                timestamp_ms: self.start_ms + number::<i64>(&record[0]),
                key: (record[1] == true).then_some(&key[..]),
                value: Some(&value),
                headers: &[],
            };
            builder.push(&record).expect("the record fits");
        }
        builder.finish(CODECS[codec])
    }

    pub(super) fn produce(&mut self, version: i16, name: String, partition: i32, batch: &Batch) -> Answer {
        let leader = self.brokers.leader(&name, partition)?;
        let mut request = produce_request(partition, batch.to_bytes());
        request.topic_data[0].name = name;
        let response = leader.call(version, &request);

        let produced = only(&only(&response.responses).partition_responses);
        check(produced.error_code)?;
        Ok(json!([produced.base_offset, produced.log_append_time_ms != -1]))
    }

    /// Reads from an offset to the end. How many batches come in one response is the broker's choice.
    pub(super) fn fetch(&mut self, version: i16, name: &str, partition: i32, mut offset: i64) -> Answer {
        let begun = Instant::now();
        let mut records = Vec::new();
        while begun.elapsed() < WAIT_LIMIT {
            let mut request = fetch_request(&[(partition, offset)]);
            request.topics[0].topic = name.to_owned();
            let response = self.brokers.leader(name, partition)?.call(version, &request);
            let fetched = only(&only(&response.responses).partitions);
            check(fetched.error_code)?;

            for batch in batches(fetched) {
                for record in batch.records(DECOMPRESSED_BYTES_MAX).expect("the batch is well formed") {
                    let record = record.expect("the record is well formed");
                    if record.offset.0.cast_signed() >= offset {
                        records.push(self.show_record(&batch, &record));
                        offset = record.offset.0.cast_signed() + 1;
                    }
                }
            }
            if offset >= fetched.high_watermark {
                return Ok(json!([fetched.log_start_offset, fetched.high_watermark, records]));
            }
        }
        panic!("after {WAIT_LIMIT:?}, no fetch has returned the offset {offset}");
    }

    fn show_record(&self, batch: &Batch, record: &Record) -> Value {
        let timestamp = match batch.attributes().timestamp_type() {
            TimestampType::CreateTime => json!(record.timestamp_ms - self.start_ms),
            TimestampType::LogAppendTime => json!("appended"),
        };
        json!([record.offset.0, timestamp, record.value.as_ref().map(bytes::Bytes::len)])
    }

    pub(super) fn offset(
        &mut self,
        version: i16,
        name: String,
        partition_index: i32,
        position: &Value,
    ) -> Answer {
        let timestamp = match position.as_str() {
            Some("latest") => -1,
            Some("earliest") => -2,
            Some("max_timestamp") => -3,
            Some("earliest_local") => -4,
            _ => self.start_ms + number::<i64>(position),
        };
        let leader = self.brokers.leader(&name, partition_index)?;
        let partitions = vec![ListOffsetsPartition { partition_index, timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name, partitions }];
        let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
        let response = leader.call(version, &request);

        let found = only(&only(&response.topics).partitions);
        check(found.error_code)?;
        let found_ms = (found.timestamp != -1).then_some(found.timestamp - self.start_ms);
        Ok(json!([found.offset, found_ms]))
    }

    pub(super) fn trim(&mut self, version: i16, name: String, partition_index: i32, offset: i64) -> Answer {
        let leader = self.brokers.leader(&name, partition_index)?;
        let partitions = vec![DeleteRecordsPartition { partition_index, offset }];
        let topics = vec![DeleteRecordsTopic { name, partitions }];
        let response = leader.call(version, &delete_records::Request { topics, timeout_ms: TIMEOUT_MS });

        let trimmed = only(&only(&response.topics).partitions);
        check(trimmed.error_code)?;
        Ok(json!([trimmed.low_watermark]))
    }
}
