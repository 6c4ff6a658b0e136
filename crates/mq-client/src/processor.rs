//! Exactly-once processing: receives records in a group, and stores their results together with their offset.

use std::{ops::Range, panic::AssertUnwindSafe, pin::pin, time::Duration};

use futures::FutureExt;
use mq_proto::v1::{
    ErrorReason, GroupOffsets, Processed, ReceiveRequest, ReceiveResponse, ReceiveStart,
    receive_request::Action,
};
use tokio::time::{sleep, timeout};

use crate::{
    call::Call,
    client::Client,
    connection::Connection,
    error::ClientError,
    handler::{HandlerError, ReceivedRecord, RunError, panic_error},
    jitter::jittered,
    keyed::KeyedOptions,
    producer::ProducerRecord,
    reader::RETRY_PAUSE,
};

/// How long a fenced member waits for the end of its call, which gives the reason.
const STATUS_WAIT: Duration = Duration::from_secs(1);

type ReceiveCall = Call<ReceiveRequest, ReceiveResponse>;

/// A member of a consumer group whose results are stored exactly once, whatever fails. See the
/// [example](crate#processing-exactly-once).
///
/// The application may get the same records more than once, so it should have no other effect than its results.
#[derive(Debug)]
pub struct Processor {
    client: Client,
    start: ReceiveStart,
    call: Option<ReceiveCall>,
    /// The offset of the records that the application has, until their results are stored.
    unfinished: Option<GroupOffsets>,
    /// The offsets of those records whose results are not stored yet.
    unfinished_offsets: Range<i64>,
    /// Whether `finish_through` has already committed the offset in `unfinished`.
    is_committed: bool,
}

impl Client {
    /// A processor for these topics, which must exist. It joins its group at the first [`Processor::next`].
    pub fn processor(&self, group: &str, topics: impl IntoIterator<Item = impl AsRef<str>>) -> Processor {
        let mut start = ReceiveStart::default();
        group.clone_into(&mut start.group);
        start.topics = topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect();
        start.atomic = true;
        Processor {
            client: self.clone(),
            start,
            call: None,
            unfinished: None,
            unfinished_offsets: 0..0,
            is_committed: false,
        }
    }
}

impl Processor {
    /// Asks for at most `records_max` records at a time. The broker holds a smaller batch back for up to `wait_max`, which
    /// may be 30 seconds at most.
    ///
    /// # Panics
    /// If `records_max` is zero, or the processor has joined its group.
    #[must_use]
    pub fn with_batches(mut self, records_max: usize, wait_max: Duration) -> Processor {
        assert!(records_max > 0, "a batch needs room for a record");
        assert!(self.call.is_none(), "options are set before `next`");
        self.start.max_records = i32::try_from(records_max).unwrap_or(i32::MAX);
        self.start.max_wait_ms = i32::try_from(wait_max.as_millis()).unwrap_or(i32::MAX);
        self
    }

    /// Sets how long one batch may take while another member waits for a partition. Default: that of the group.
    /// A member that takes longer, even in parts, is removed and gets an error. The next [`Processor::next`] joins again.
    ///
    /// # Panics
    /// If the processor has joined its group.
    #[must_use]
    pub fn with_rebalance_timeout(mut self, timeout: Duration) -> Processor {
        assert!(self.call.is_none(), "options are set before `next`");
        self.start.rebalance_timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        self
    }

    /// Passes batches of records to `handler` until `stop` completes, and stores the results that it returns, each with its
    /// topic. If the results of a batch are too large for one call, the handler gets half as many records.
    pub async fn run<
        Topic: AsRef<str>,
        Handled: Future<Output = Result<Vec<(Topic, ProducerRecord)>, HandlerError>>,
    >(
        mut self,
        stop: impl Future,
        mut handler: impl FnMut(Vec<ReceivedRecord>) -> Handled,
    ) -> Result<(), RunError> {
        let mut stop = pin!(stop.map(drop));
        let mut count_max = usize::MAX;
        loop {
            let batch = tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                batch = self.next() => batch?,
            };
            let named = batch.topic_partition.unwrap_or_default();
            let received =
                |record| ReceivedRecord { topic: named.topic.clone(), partition: named.partition, record };
            let records = Vec::from_iter(batch.records.into_iter().map(received));

            // Large results may have been an exception.
            count_max = count_max.saturating_mul(2);
            self.process(&records, &mut count_max, &mut handler).await?;
        }
    }

    /// Finishes a batch in parts of at most `count_max` records, and lowers that if need be.
    async fn process<
        Topic: AsRef<str>,
        Handled: Future<Output = Result<Vec<(Topic, ProducerRecord)>, HandlerError>>,
    >(
        &mut self,
        mut records: &[ReceivedRecord],
        count_max: &mut usize,
        handler: &mut impl FnMut(Vec<ReceivedRecord>) -> Handled,
    ) -> Result<(), RunError> {
        if records.is_empty() {
            self.finish(Vec::<(Topic, ProducerRecord)>::new()).await?;
        }

        while !records.is_empty() {
            let (part, rest) = records.split_at(records.len().min(*count_max));
            let handled = AssertUnwindSafe(async { handler(part.to_vec()).await }).catch_unwind().await;
            let handled = handled.unwrap_or_else(|panic| Err(panic_error(&*panic)));
            let results = handled.map_err(|error| part[0].failed_with(error))?;

            let stored = match rest.first() {
                Some(next) => self.store(results, self.commit_before(next.record.offset), None).await,
                None => self.finish(results).await,
            };
            match stored {
                Ok(true) => records = rest,
                Ok(false) => break,
                Err(error) if may_be_about_size(&error) && part.len() > 1 => {
                    *count_max = part.len() / 2;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// The commit of the unfinished records before this offset.
    fn commit_before(&self, next_offset: i64) -> GroupOffsets {
        let mut part = self.unfinished.clone().expect("a part is finished after `next`");
        part.offsets.iter_mut().for_each(|next| next.next_offset = next_offset);
        part
    }

    /// The next records of one partition; there may be none. If the last ones were not finished, the group gets them again.
    ///
    /// Waits for as long as no broker can be reached. The future can be dropped at any time.
    pub async fn next(&mut self) -> Result<ReceiveResponse, ClientError> {
        if self.unfinished.take().is_some() {
            self.call = None;
        }

        loop {
            let broker =
                self.call.as_ref().map_or_else(|| self.client.brokers.best(), |call| call.broker.clone());
            match self.receive(&broker).await {
                Ok(Some(response)) => return self.accept(&broker, response),
                Ok(None) => {}
                Err(error) => {
                    self.call = None;
                    self.client.brokers.note_failure(&broker, &error);
                    let may_retry = error.may_pass() || error.reason() == ErrorReason::ResponsesNotRead;
                    if !may_retry || error.is_eviction() {
                        return Err(error);
                    }
                    sleep(jittered(RETRY_PAUSE)).await;
                }
            }
        }
    }

    async fn receive(&mut self, broker: &Connection) -> Result<Option<ReceiveResponse>, ClientError> {
        if let Some(call) = &mut self.call {
            return call.receive(&self.client.brokers).await;
        }

        self.call = Some(Call::open(&self.client.brokers, broker, rpc!(group.receive)).await?);
        self.send(Action::Start(self.start.clone()));
        Ok(None)
    }

    fn accept(
        &mut self,
        broker: &Connection,
        response: ReceiveResponse,
    ) -> Result<ReceiveResponse, ClientError> {
        let first_offset = response.records.first().map_or(response.next_offset, |record| record.offset);
        self.unfinished_offsets = first_offset..response.next_offset;
        self.is_committed = false;
        self.unfinished.clone_from(&response.commit);
        if self.unfinished.is_none() {
            self.call = None;
            let what = "it does not support atomic calls; upgrade it";
            return Err(ClientError::UnexpectedAnswer { endpoint: broker.endpoint().to_owned(), what });
        }
        Ok(response)
    }

    /// Stores the results of the last records, each in its topic, and commits their offset: all or nothing.
    ///
    /// False: the member has lost the partition, or the cluster has not answered in time. Just go on with
    /// [`Processor::next`]: unless the results are stored, a member gets the records again.
    ///
    /// # Panics
    /// If there are no records to finish, or there are results although [`Processor::finish_through`] has finished all.
    pub async fn finish(
        &mut self,
        results: impl IntoIterator<Item = (impl AsRef<str>, ProducerRecord)>,
    ) -> Result<bool, ClientError> {
        let commit = self.unfinished.clone().expect("`finish` follows `next`");
        let is_stored = if self.is_committed {
            assert!(results.into_iter().next().is_none(), "no record is left for these results");
            true
        } else {
            self.store(results, commit, None).await?
        };
        if is_stored {
            self.unfinished = None;
            self.send(Action::Processed(Processed {}));
        }
        Ok(is_stored)
    }

    /// Like [`Processor::finish`], but only for the records up to and including the one at `offset`. Use this if the
    /// results of a batch are too large for one request, and end the batch with `finish`. After anything but true, the
    /// batch is over: continue with [`Processor::next`].
    ///
    /// # Panics
    /// If `offset` is not among the unfinished records.
    pub async fn finish_through(
        &mut self,
        offset: i64,
        results: impl IntoIterator<Item = (impl AsRef<str>, ProducerRecord)>,
    ) -> Result<bool, ClientError> {
        assert!(
            self.unfinished_offsets.contains(&offset),
            "offset {offset} is not among the unfinished records"
        );
        let part = self.commit_before(offset + 1);

        // The batch and the call are put back only on success. Otherwise a later commit could pass over this part.
        let whole = self.unfinished.take();
        let mut call = self.call.take();
        let is_stored = self.store(results, part, call.as_mut()).await?;
        if is_stored {
            self.unfinished = whole;
            self.unfinished_offsets.start = offset + 1;
            self.is_committed = self.unfinished_offsets.is_empty();
            self.call = call;
        }
        Ok(is_stored)
    }

    async fn store(
        &mut self,
        results: impl IntoIterator<Item = (impl AsRef<str>, ProducerRecord)>,
        commit: GroupOffsets,
        taken_call: Option<&mut ReceiveCall>,
    ) -> Result<bool, ClientError> {
        match self.client.produce_atomic(results, KeyedOptions::default().with_commit(commit)).await {
            Ok(_) => Ok(true),
            Err(error) if error.reason() == ErrorReason::FencedEpoch => {
                if let Some(call) = taken_call.or(self.call.take().as_mut()) {
                    check_not_evicted(&self.client, call).await?;
                }
                Ok(false)
            }
            Err(error) if error.may_pass() => {
                self.call = None;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// A call that does not take the action is given up.
    fn send(&mut self, action: Action) {
        let request = ReceiveRequest { action: Some(action) };
        self.call.take_if(|call| call.actions.try_send(request).is_err());
    }
}

/// A call with too many batches for one partition is refused as invalid.
fn may_be_about_size(error: &ClientError) -> bool {
    matches!(error.reason(), ErrorReason::BatchTooLarge | ErrorReason::InvalidRequest)
}

/// Fails if the call has ended with a rebalance timeout. Slow members that rejoined silently could evict each other for ever.
async fn check_not_evicted(client: &Client, call: &mut ReceiveCall) -> Result<(), ClientError> {
    let status = async {
        loop {
            if let Err(error) = call.receive(&client.brokers).await {
                break error;
            }
        }
    };
    timeout(STATUS_WAIT, status).await.ok().filter(ClientError::is_eviction).map_or(Ok(()), Err)
}
