//! A job as a client sends it. Its record repeats all of that in headers, so that the judge can read it in the log.

use bytes::Bytes;
use mq_model::queues::{DELIVER_AT_HEADER, JobName, NewJob};
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};

#[derive(Clone, Copy, Debug)]
pub(crate) struct SentJob {
    /// `None`: the job is an ordinary record, which is found by its position.
    pub(crate) name: Option<JobName>,
    /// The same in all repeats of one call, and never 0.
    pub(crate) call: u64,
    pub(crate) replaces: bool,
    pub(crate) due_ms: Option<i64>,
}

impl SentJob {
    /// The name with this number, which is not 0. Pairs of names differ only in the bits that the table does not index.
    pub(crate) fn name_of(number: u32) -> JobName {
        JobName { high: u64::from(number / 2), low: number }
    }

    /// What a broker tells the partition of a job with a name.
    pub(crate) fn announcement(self) -> Option<NewJob> {
        Some(NewJob { name: self.name?, call: self.call, replaces: self.replaces, due_ms: self.due_ms })
    }

    pub(crate) fn record(self) -> Record {
        let numbers = [
            ("name", self.name.map(|name| i64::from(name.low))),
            ("call", Some(self.call.cast_signed())),
            ("replaces", self.replaces.then_some(1)),
            (DELIVER_AT_HEADER, self.due_ms),
        ];
        let headers = numbers.into_iter().filter_map(|(key, number)| {
            Some(RecordHeader { key: key.to_owned(), value: Some(number?.to_string().into()) })
        });
        Record {
            offset: Offset(0),
            timestamp_ms: 0,
            key: Some(Bytes::from_static(&[0; 2])),
            value: Some(Bytes::from_static(&[0; 200])),
            headers: headers.collect(),
        }
    }

    pub(super) fn of(record: &Record) -> SentJob {
        let number = |key: &str| {
            let value = record.headers.iter().find(|header| header.key == key)?.value.as_deref()?;
            mq_types::queue_header::number(value)
        };
        SentJob {
            name: number("name").map(|number| SentJob::name_of(number as u32)),
            call: number("call").expect("the topic has only jobs").cast_unsigned(),
            replaces: number("replaces").is_some(),
            due_ms: number(DELIVER_AT_HEADER),
        }
    }
}
