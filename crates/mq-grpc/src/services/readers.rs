//! Limits a stream's reader to the client's credit. FetchStream and Consume are built on this.
//!
//! Records cost credit, and wait while there is none. Errors cost nothing and do not wait.

mod short_batches;

use self::short_batches::{ReadBatch, ShortBatches};
use super::consumer::format;
use super::cursor::{self, PartitionEncoder};
use super::record;
use crate::call::Call;
use mq_broker::TopicPartition;
use mq_broker::api::{Error, invalid};
use mq_broker::reader::{Failure, OnError, PartitionRequest, Read, Reader, Response};
use mq_port::{FollowedPartitions, ResponsePermit};
use mq_proto::v1;
use std::time::Duration;
use tokio::sync::watch;

/// The memory for a response with an error, in bytes.
const ERROR_BYTES: usize = 2 << 10;

/// The size of a stream's next response. The partition's limit in bytes applies too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadLimit {
    /// At most this many bytes, unless the first record is larger.
    Bytes(usize),
    /// This many records, or as many as there are after the wait.
    Records { count: usize, wait: Duration },
}

/// The readers of all partitions of a stream.
pub(crate) struct Readers {
    call: Call,
    format: v1::BatchFormat,
    /// The credit that is left, in bytes; `None`: the client does not limit the stream.
    credit_bytes: Option<i64>,
    /// The size of the next response, if it is to be smaller than its partition allows.
    read_limit: Option<watch::Receiver<ReadLimit>>,
    short_batches: ShortBatches,
    reader: Reader,
    /// Permits for as many partitions as the stream has had at the most.
    followed: FollowedPartitions,
}

/// The result of a pass over the partitions.
pub(crate) enum Next {
    Response(Box<v1::FetchedPartition>, ResponsePermit),
    /// Nothing can be sent now.
    Wait,
}

impl Readers {
    /// Readers without partitions, with the format and the first credit that a client has asked for.
    pub(crate) fn new(
        call: Call,
        on_error: OnError,
        batch_format: i32,
        credit_bytes: i64,
    ) -> Result<Readers, Error> {
        if credit_bytes < 0 {
            return Err(invalid(
                "credit_bytes",
                format!("{credit_bytes} is negative; specify bytes, or 0 to disable flow control"),
            ));
        }
        Ok(Readers {
            reader: Reader::new(&call.broker, &call.budget, on_error),
            call,
            format: format(batch_format)?,
            credit_bytes: (credit_bytes > 0).then_some(credit_bytes),
            read_limit: None,
            short_batches: ShortBatches::default(),
            followed: FollowedPartitions::default(),
        })
    }

    /// From now on, credit is counted as reads are limited: by `record::decoded_bytes`. A limit that follows from the
    /// credit would otherwise be far too low for small records.
    pub(crate) fn limit_reads(&mut self, limit: watch::Receiver<ReadLimit>) {
        self.read_limit = Some(limit);
    }

    pub(crate) fn has_credit(&self) -> bool {
        self.reader.has_credit
    }

    pub(crate) fn grant(&mut self, bytes: i64) {
        self.credit_bytes = self.credit_bytes.map(|balance| balance.saturating_add(bytes));
        self.reader.has_credit = self.credit_bytes.is_none_or(|credit| credit > 0);
    }

    /// Adds a partition, or continues at another offset. Its responses carry `correlation_id` from now on.
    pub(crate) fn seek(&mut self, asked: PartitionRequest, correlation_id: i64) -> Result<(), Error> {
        self.short_batches.forget(&asked.to);
        self.reader.seek(asked, correlation_id);
        self.call.check_count(self.partitions_count())
    }

    fn partitions_count(&self) -> usize {
        self.reader.partitions_count() + self.short_batches.paused_count()
    }

    /// Acquires the permits for the partitions that seeks have added.
    pub(crate) fn follow(&mut self) -> Result<(), Error> {
        let more = self.partitions_count().saturating_sub(self.followed.count());
        self.call.budget.follow(more, &mut self.followed)
    }

    pub(crate) fn remove(&mut self, partition: &TopicPartition) {
        self.reader.remove(partition);
        self.short_batches.forget(partition);
    }

    /// Reads the partitions in turn, until one has a response that can be sent now.
    pub(crate) async fn next_response(&mut self) -> Next {
        let limit = self.read_limit.as_ref().map_or(ReadLimit::Bytes(usize::MAX), |limit| *limit.borrow());
        let (bytes_max, batch_count) = match limit {
            ReadLimit::Bytes(bytes_max) => (bytes_max, None),
            ReadLimit::Records { count, .. } => (usize::MAX, Some(count)),
        };
        self.short_batches.resume(&mut self.reader, &self.call.broker);

        // Each repetition has taken a partition from the reader.
        let (response, correlation_id, permit) = loop {
            let mut encoder = PartitionEncoder::new(self.format).with_batch_count(batch_count);
            match self.reader.read(&mut encoder, bytes_max).await {
                Ok(None) => return Next::Wait,
                Ok(Some(Response { read, permit, correlation_id })) => {
                    let response = encoder.into_message(&read);
                    if !self.holds_back(&response.records, &read, limit) {
                        break (response, correlation_id, permit);
                    }
                    self.call.broker.refund(read.charge);
                }
                Err(failure) => {
                    let Failure { request, correlation_id, error } = *failure;
                    let offset = cursor::named_offset(request.start);
                    let failed = cursor::failed(&self.call.broker, &request.to, offset, &error);
                    break (failed, correlation_id, self.call.budget.acquire(ERROR_BYTES).await);
                }
            }
        };

        let cost_bytes = match self.read_limit {
            None => cursor::payload_bytes(&response),
            Some(_) => response.records.iter().map(record::decoded_bytes).sum(),
        };
        let credit_bytes = i32::try_from(cost_bytes).unwrap_or(i32::MAX);
        self.grant(-i64::from(credit_bytes));
        Next::Response(Box::new(v1::FetchedPartition { credit_bytes, correlation_id, ..response }), permit)
    }

    /// Whether these records are dropped, to be read again in a fuller batch.
    fn holds_back(&mut self, records: &[v1::Record], read: &Read, limit: ReadLimit) -> bool {
        let (ReadLimit::Records { count, wait }, Some(first)) = (limit, records.first()) else {
            return false;
        };
        let is_at_end = read.cursor.offset() >= read.bounds.end(self.call.broker.isolation());
        let batch = ReadBatch {
            first_offset: first.offset,
            end: &read.cursor,
            missing_count: if is_at_end { count - records.len() } else { 0 },
            bytes_max: self.call.stream_bytes_max(),
        };
        self.short_batches.hold_back(&mut self.reader, &batch, wait)
    }

    /// Waits until a partition may have a response that can be sent.
    pub(crate) async fn wait(&self) {
        tokio::select! {
            () = self.reader.wait() => {}
            () = self.short_batches.wait(&self.call.broker) => {}
        }
    }
}

/// The bytes that a client grants.
pub(crate) fn credit_bytes(credit: v1::Credit) -> Result<i64, Error> {
    (credit.bytes >= 0).then_some(credit.bytes).ok_or_else(|| {
        invalid("credit.bytes", format!("{} is negative; credit is only ever added", credit.bytes))
    })
}

/// The client's number for a seek.
pub(crate) fn correlation_id(seek: &v1::Seek) -> Result<i64, Error> {
    (seek.correlation_id > 0).then_some(seek.correlation_id).ok_or_else(|| {
        invalid("seek.correlation_id", "give a number above 0; responses carry it from then on")
    })
}
