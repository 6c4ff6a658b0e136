//! The calls with an idempotency key, which the client repeats until it knows their outcome.

use std::time::Duration;

use mq_proto::v1;
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use crate::{
    client::Client, error::ClientError, hooks::OutcomeCallback, producer::ProducerRecord, shared_calls,
    steering::SteeredCall,
};

/// How long a call may take with all its attempts. Brokers remember a key for at least twice as long.
pub(crate) const CALL_TIME_MAX: Duration = Duration::from_secs(60);

/// The options of [`Client::produce_once`] and [`Client::produce_atomic`].
#[derive(Clone, Debug, Default)]
pub struct KeyedOptions {
    idempotency_key: Option<String>,
    compression: v1::Compression,
    commit: Option<v1::GroupOffsets>,
}

impl KeyedOptions {
    /// Sets the key, so that the application may repeat the call too, for five minutes by default. Unless the call is atomic,
    /// the key also selects the partition of the records without a key, which wait if that is unavailable. Without this, each
    /// call gets a random key, and such records avoid unavailable partitions.
    #[must_use]
    pub fn with_idempotency_key(self, key: impl Into<String>) -> KeyedOptions {
        KeyedOptions { idempotency_key: Some(key.into()), ..self }
    }

    /// Sets the codec in which the records are stored. Default: that of each topic.
    #[must_use]
    pub fn with_compression(self, compression: v1::Compression) -> KeyedOptions {
        KeyedOptions { compression, ..self }
    }

    /// Commits these offsets together with the records, which makes the call atomic.
    #[must_use]
    pub fn with_commit(self, commit: v1::GroupOffsets) -> KeyedOptions {
        KeyedOptions { commit: Some(commit), ..self }
    }

    fn key(&self) -> String {
        self.idempotency_key.clone().unwrap_or_else(|| uuid::Uuid::new_v4().to_string())
    }
}

/// Where the records of a call are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// The partition of each record, in the order of the call.
    pub partitions: Vec<i32>,
    /// The offset of each record.
    pub offsets: Vec<i64>,
    /// Whether another attempt with this key has stored records.
    pub is_repeat: bool,
}

impl Client {
    /// Appends records once. Unlike the send of a [`Producer`](crate::Producer), this call can also be repeated by another
    /// process, with [`KeyedOptions::with_idempotency_key`]. Concurrent calls share requests, and are stored in any order.
    ///
    /// After an error, the records of some partitions may be stored. A call with the same key stores the others.
    pub async fn produce_once(
        &self,
        topic: &str,
        records: impl IntoIterator<Item = ProducerRecord>,
        options: KeyedOptions,
    ) -> Result<Stored, ClientError> {
        let writes = records.into_iter().map(|record| (topic, record));
        if options.commit.is_some() {
            return self.produce_atomic(writes, options).await;
        }

        let (writes, callbacks) = self.apply_send_hook(writes);
        let write = by_topic(writes).pop().unwrap_or_default();
        let mut request = v1::ProduceOnceRequest { idempotency_key: options.key(), ..Default::default() };
        topic.clone_into(&mut request.topic);
        request.records = write.records;
        request.partitions = write.partitions;
        request.compression = options.compression.into();

        let outcome = if options.idempotency_key.is_some() {
            let request = &request;
            let attempt =
                |broker, time_left| async move { shared_calls::send(&broker, request, time_left).await };
            self.repeat(|| self.command_with(attempt)).await
        } else {
            let steered = &Mutex::new(SteeredCall::new(&self.outages, request));
            let attempt =
                |broker, time_left| async move { steered.lock().await.attempt(&broker, time_left).await };
            self.repeat(|| self.command_with(attempt)).await
        };
        let response = report(outcome, callbacks)?;
        Ok(Stored {
            partitions: response.partitions,
            offsets: response.offsets,
            is_repeat: response.is_repeat,
        })
    }

    /// Appends records, each to its topic, and commits the offsets of [`KeyedOptions::with_commit`]: all or nothing.
    ///
    /// After an error nothing is stored, unless [`ClientError::outcome_unknown`].
    pub async fn produce_atomic(
        &self,
        writes: impl IntoIterator<Item = (impl AsRef<str>, ProducerRecord)>,
        options: KeyedOptions,
    ) -> Result<Stored, ClientError> {
        let (writes, callbacks) = self.apply_send_hook(writes);
        let request = v1::ProduceAtomicRequest {
            idempotency_key: options.key(),
            writes: by_topic(writes),
            commit: options.commit,
            compression: options.compression.into(),
        };

        let outcome = self.repeat(|| self.command(request.clone(), rpc!(producer.produce_atomic))).await;
        let response = report(outcome, callbacks)?;
        Ok(Stored {
            partitions: response.partitions,
            offsets: response.offsets,
            is_repeat: response.is_repeat,
        })
    }

    fn apply_send_hook<Topic: AsRef<str>>(
        &self,
        writes: impl IntoIterator<Item = (Topic, ProducerRecord)>,
    ) -> (Vec<(Topic, ProducerRecord)>, Vec<OutcomeCallback>) {
        let mut writes = Vec::from_iter(writes);
        let Some(hook) = &self.options().send_hook else { return (writes, Vec::new()) };
        let callbacks =
            writes.iter_mut().filter_map(|(topic, record)| hook.apply(topic.as_ref(), record)).collect();
        (writes, callbacks)
    }

    /// Makes a call until it succeeds or cannot, also after an unknown outcome and while no broker is up.
    async fn repeat<Res, Called: Future<Output = Result<Res, ClientError>>>(
        &self,
        call: impl Fn() -> Called,
    ) -> Result<Res, ClientError> {
        let began = Instant::now();
        let mut backoff = self.backoff();
        let mut is_in_doubt = false;
        loop {
            let attempt = timeout(CALL_TIME_MAX.saturating_sub(began.elapsed()), call());
            let error = match attempt.await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => error,
                Err(_) => return Err(ClientError::InDoubt { waited: began.elapsed(), last: None }),
            };

            if error.may_pass() && backoff.wait(error.retry_after()).await {
                is_in_doubt |= error.outcome_unknown();
            } else if is_in_doubt {
                // A refusal says nothing about the attempts before it.
                return Err(ClientError::InDoubt { waited: began.elapsed(), last: Some(Box::new(error)) });
            } else {
                return Err(error);
            }
        }
    }
}

/// Passes the outcome of a call to the send hook's callbacks.
pub(crate) fn report<Res>(
    outcome: Result<Res, ClientError>,
    callbacks: impl IntoIterator<Item = OutcomeCallback>,
) -> Result<Res, ClientError> {
    for callback in callbacks {
        callback(outcome.as_ref().map(drop));
    }
    outcome
}

/// One message for each run of records that have the same topic.
fn by_topic(writes: impl IntoIterator<Item = (impl AsRef<str>, ProducerRecord)>) -> Vec<v1::TopicRecords> {
    let mut all = Vec::<v1::TopicRecords>::new();
    for (topic, record) in writes {
        if all.last().is_none_or(|last| last.topic != topic.as_ref()) {
            let mut write = v1::TopicRecords::default();
            topic.as_ref().clone_into(&mut write.topic);
            all.push(write);
        }

        let write = all.last_mut().expect("the topic has its message");
        write.partitions.push(record.partition.unwrap_or(-1));
        write.records.push(record.into_message());
    }

    for write in &mut all {
        if write.partitions.iter().all(|partition| *partition == -1) {
            write.partitions.clear();
        }
    }
    all
}
