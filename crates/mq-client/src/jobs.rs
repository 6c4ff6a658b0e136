//! Jobs as their producers see them: enqueueing with an ID, and the status, the result and the control of a job.
//!
//! `enqueuer` lets concurrent jobs share requests, and `waits` lets all waits of a client share one stream.

mod enqueuer;
mod handle;
mod waits;

use std::time::Duration;

use bytes::Bytes;
use mq_proto::v1::{ErrorReason, NewJob};
use tokio::time::Instant;

pub use self::handle::{JobError, JobHandle};
pub(crate) use self::{enqueuer::Enqueuer, waits::Waits};
use crate::{
    client::Client,
    error::{ClientError, refusal},
    keyed::{KeyedOptions, report},
    producer::ProducerRecord,
};

/// The options of [`Client::enqueue`] and [`Client::call`].
#[derive(Clone, Debug, Default)]
pub struct EnqueueOptions {
    id: Option<String>,
    replace: bool,
    idempotency_key: Option<String>,
    group: String,
}

impl EnqueueOptions {
    /// Sets the job's ID, of 1 to 255 bytes. While a job with this ID is unfinished, no second one is stored. The ID
    /// chooses the partition, so in a topic with several partitions the record must not have a key.
    #[must_use]
    pub fn with_id(self, id: impl Into<String>) -> EnqueueOptions {
        EnqueueOptions { id: Some(id.into()), ..self }
    }

    /// Makes the job take the place of an unfinished one with its ID. If that is running, this job starts afterwards.
    #[must_use]
    pub fn with_replace(self, replace: bool) -> EnqueueOptions {
        EnqueueOptions { replace, ..self }
    }

    /// Sets the idempotency key, so that the application may repeat the call even after the job has ended. Without this,
    /// only the library's own retries are recognised.
    #[must_use]
    pub fn with_idempotency_key(self, key: impl Into<String>) -> EnqueueOptions {
        EnqueueOptions { idempotency_key: Some(key.into()), ..self }
    }

    /// See [`JobHandle::with_group`].
    #[must_use]
    pub fn with_group(self, group: impl Into<String>) -> EnqueueOptions {
        EnqueueOptions { group: group.into(), ..self }
    }
}

impl Client {
    /// Stores a job, and returns its handle. Concurrent calls share requests. Those with the same ID count in the order in
    /// which they were first polled. If the future is dropped, the job may still be stored.
    ///
    /// A job without an ID is appended by [`Client::produce_once`]. Its outcome is kept only if a wait begins before its end.
    pub async fn enqueue(
        &self,
        topic: &str,
        mut record: ProducerRecord,
        options: EnqueueOptions,
    ) -> Result<JobHandle, ClientError> {
        let Some(id) = options.id else { return self.enqueue_without_id(topic, record, options).await };
        if record.partition.is_some() {
            let message =
                "a job has both an ID and a partition; leave out the partition, which the ID chooses";
            return Err(refusal(ErrorReason::InvalidRequest, message.to_owned()));
        }

        let callback = self.options().send_hook.as_ref().and_then(|hook| hook.apply(topic, &mut record));
        let job = NewJob {
            id: id.clone(),
            record: Some(record.into_message()),
            replace: options.replace,
            idempotency_key: options.idempotency_key.unwrap_or_else(|| self.enqueuer.unique_key()),
        };
        let stored = report(enqueuer::enqueue(self, topic, job).await, callback)?;

        Ok(self.job(topic, &id).with_group(options.group).at(stored.partition, stored.offset, stored.existed))
    }

    async fn enqueue_without_id(
        &self,
        topic: &str,
        record: ProducerRecord,
        options: EnqueueOptions,
    ) -> Result<JobHandle, ClientError> {
        if options.replace {
            let message = "only a job with an ID can replace another; set one with EnqueueOptions::with_id";
            return Err(refusal(ErrorReason::InvalidRequest, message.to_owned()));
        }

        let mut keyed = KeyedOptions::default();
        if let Some(key) = options.idempotency_key {
            keyed = keyed.with_idempotency_key(key);
        }
        let stored = self.produce_once(topic, [record], keyed).await?;

        let ([partition], [offset]) = (&stored.partitions[..], &stored.offsets[..]) else {
            return Err(self.unexpected("ProduceMany without the position of a record"));
        };
        Ok(self.job_at(topic, *partition, *offset).with_group(options.group))
    }

    /// The handle of the newest job with this ID. This makes no call.
    pub fn job(&self, topic: &str, id: &str) -> JobHandle {
        JobHandle::new(self.clone(), topic, id)
    }

    /// The handle of the job at this position. This makes no call.
    pub fn job_at(&self, topic: &str, partition: i32, offset: i64) -> JobHandle {
        JobHandle::new(self.clone(), topic, "").at(partition, offset, false)
    }

    /// Enqueues a job, with a random ID unless the options have one, and returns its [result](JobHandle::result). The
    /// timeout covers both steps, and does not cancel the job.
    pub async fn call(
        &self,
        topic: &str,
        record: ProducerRecord,
        mut options: EnqueueOptions,
        timeout: Duration,
    ) -> Result<Option<Bytes>, JobError> {
        let began = Instant::now();
        options.id.get_or_insert_with(|| self.enqueuer.unique_key());

        let job = handle::within(timeout, self.enqueue(topic, record, options)).await?;
        match job.result(timeout.saturating_sub(began.elapsed())).await {
            Err(JobError::TimedOut { .. }) => Err(JobError::TimedOut { waited: timeout }),
            result => result,
        }
    }
}
