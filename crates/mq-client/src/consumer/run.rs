//! Runs a handler for each record of a consumer, and lets the application choose what becomes of a record that fails.

use std::{
    fmt,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use mq_proto::v1::{BatchFormat, ErrorReason};
use tokio::{task::coop::consume_budget, time::sleep};

use super::{Consumer, dead_letter, inbox::Batching, partitions::key};
use crate::{
    error::{ClientError, refusal},
    handler::{HandlerError, ReceivedRecord, RunError, run_handler},
    producer::Input,
};

/// The choices of [`Consumer::run`] for a record whose handler has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recovery {
    /// Runs the handler again after this delay, during which the consumer handles no other record. A shutdown or the
    /// revocation of the partition ends the delay, and leaves the record uncommitted.
    Retry(Duration),
    /// Commits the record.
    Skip,
    /// Stores a copy in this topic, with the headers of a dead letter, and then commits the record.
    DeadLetter(String),
    /// Ends the consumer with [`RunError::Handler`].
    Stop,
}

type ChooseRecovery = dyn Fn(&ReceivedRecord, &HandlerError, u32) -> Recovery + Send + Sync;

/// Chooses what becomes of a record whose handler has failed.
#[derive(Clone)]
pub struct ErrorHandler(Arc<ChooseRecovery>);

impl ErrorHandler {
    /// The function gets the record, the error, and how often this consumer has failed on the record, counted from 1.
    pub fn new(
        choose: impl Fn(&ReceivedRecord, &HandlerError, u32) -> Recovery + Send + Sync + 'static,
    ) -> ErrorHandler {
        ErrorHandler(Arc::new(choose))
    }
}

impl fmt::Debug for ErrorHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ErrorHandler").finish_non_exhaustive()
    }
}

impl Consumer {
    /// Calls `handler` for one record at a time until `stop` completes, and then closes the consumer.
    ///
    /// A record is committed when the sends of its handler are stored. If one of them fails and the handler has neither
    /// awaited nor flushed it, the consumer ends with that error. If the handler fails or panics,
    /// [`ConsumerOptions::error_handler`](super::ConsumerOptions::error_handler) decides.
    pub async fn run<Handled: Future<Output = Result<(), HandlerError>> + Send>(
        mut self,
        stop: impl Future,
        mut handler: impl FnMut(ReceivedRecord) -> Handled + Send,
    ) -> Result<(), RunError> {
        let ran = self.handle_all(pin!(stop.map(drop)), &mut handler).await;
        let closed = self.close().await;
        ran.and(closed.map_err(RunError::from))
    }

    async fn handle_all<Handled: Future<Output = Result<(), HandlerError>> + Send>(
        &mut self,
        mut stop: Pin<&mut impl Future<Output = ()>>,
        handler: &mut (impl FnMut(ReceivedRecord) -> Handled + Send),
    ) -> Result<(), RunError> {
        self.prepare_for_handler()?;
        loop {
            let fetched = tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                fetched = self.next_records() => fetched?,
            };
            let Some(record) = fetched.records.into_iter().next() else { continue };
            let input = Input { partition: key(fetched.topic_partition.as_ref()), offset: record.offset };
            let named = fetched.topic_partition.unwrap_or_default();
            let received = ReceivedRecord { topic: named.topic, partition: named.partition, record };

            for failure_count in 1.. {
                let Err(error) = self.handle_once(handler, &received, &input).await else { break };
                let choose = self.error_handler.as_ref();
                match choose.map_or(Recovery::Stop, |choose| (choose.0)(&received, &error, failure_count)) {
                    Recovery::Retry(delay) => tokio::select! {
                        biased;
                        () = &mut stop => return Ok(()),
                        revoked = self.serve_until_revoked() => {
                            revoked?;
                            break;
                        }
                        () = sleep(delay) => {}
                    },
                    Recovery::Skip => break,
                    Recovery::DeadLetter(topic) => {
                        dead_letter::send(&self.client, &topic, self.stream.group(), &received, &error)
                            .await?;
                        break;
                    }
                    Recovery::Stop => return Err(received.failed_with(error)),
                }
            }
            self.mark_processed();

            // A handler that never waits would otherwise starve the connection and the stop signal.
            consume_budget().await;
        }
    }

    fn prepare_for_handler(&mut self) -> Result<(), ClientError> {
        let Some(sends) = self.earlier_sends.as_mut().filter(|_| self.format != BatchFormat::KafkaV2) else {
            let message =
                "Consumer::run needs a commit_interval and decoded records; otherwise use Consumer::next";
            return Err(refusal(ErrorReason::InvalidRequest, message.to_owned()));
        };

        // Other futures of this task have nothing to do with the consumer.
        sends.new.stop_following();
        // Between any two records, the consumer can then commit, and release revoked partitions.
        self.partitions.inbox.batching = Some(Batching { records_max: 1, wait_max: Duration::ZERO });
        Ok(())
    }

    async fn handle_once<Handled: Future<Output = Result<(), HandlerError>> + Send>(
        &mut self,
        handler: &mut (impl FnMut(ReceivedRecord) -> Handled + Send),
        received: &ReceivedRecord,
        input: &Input,
    ) -> Result<(), HandlerError> {
        let hook = self.client.options().handler_hook.as_ref().map(|hook| (hook, received));
        let handling = async move { handler(received.clone()).await };
        let (result, results) = run_handler(hook, handling.boxed()).await;

        if let Some(sends) = &self.earlier_sends {
            sends.new.ledger().add_results(results, input);
        }
        result
    }

    /// Commits, releases and reconnects until the partition of the current record is taken away. That record then counts
    /// as not returned. The future can be dropped at any time.
    async fn serve_until_revoked(&mut self) -> Result<(), ClientError> {
        while self.partitions.owns_current_records() {
            if self.stream.has_joined() {
                self.send_due()?;
            }
            self.receive_or_settle().await?;
        }
        self.partitions.put_back_current_records();
        Ok(())
    }
}
