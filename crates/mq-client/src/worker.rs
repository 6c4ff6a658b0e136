//! Runs a handler for each job of a queue. A [`QueueConsumer`](crate::QueueConsumer) keeps the session and the locks, and
//! the `dispatcher` starts the handlers and turns their results into acks.

mod dispatcher;
mod job;
mod progress;

use std::{pin::pin, sync::Arc, time::Duration};

use futures::FutureExt;
use mq_proto::v1::ErrorReason;

pub use self::job::{FencingToken, Job, postpone, reject, retry_after};
use self::{dispatcher::Dispatcher, job::check_duration, progress::ProgressReporter};
use crate::{
    client::Client,
    error::{ClientError, refusal},
    handler::HandlerError,
    queue_consumer::QueueOptions,
};

/// The options of a worker.
#[derive(Clone, Debug)]
pub struct WorkOptions {
    /// How many handlers run at once.
    pub concurrency: u32,
    /// The most jobs that run or wait, up to 65,536. Within that, the broker sends about a second of work in advance.
    /// `None`: 100, or `concurrency` if that is more.
    pub prefetch: Option<u32>,
    /// How long a handler may take before its job is signalled and delivered again. `None`: the queue's `lock.ms` if that
    /// is set, or else 30 minutes.
    pub hold: Option<Duration>,
    /// How long a stop waits for the running handlers. Then they are signalled and left behind, and their jobs are handed
    /// back without using an attempt. `None`: it waits until they have ended.
    pub stop_timeout: Option<Duration>,
}

impl Default for WorkOptions {
    fn default() -> Self {
        WorkOptions { concurrency: 1, prefetch: None, hold: None, stop_timeout: None }
    }
}

impl WorkOptions {
    fn queue_options(&self) -> Result<QueueOptions, ClientError> {
        let defaults = QueueOptions::default();
        let concurrency = self.concurrency;
        let records_max = self.prefetch.unwrap_or(defaults.records_max.max(concurrency));
        if !(1..=records_max).contains(&concurrency) {
            let message = format!(
                "concurrency is {concurrency} and prefetch {records_max}; choose 1 <= concurrency <= prefetch"
            );
            return Err(refusal(ErrorReason::InvalidRequest, message));
        }
        self.hold.map_or(Ok(()), |hold| check_duration("the hold time", hold))?;

        Ok(QueueOptions {
            records_max,
            // With a limit, large jobs would leave handlers idle.
            bytes_max: u64::MAX,
            hold_max: self.hold.unwrap_or_default(),
            reconnect_timeout: Duration::MAX,
            ..defaults
        })
    }
}

impl Client {
    /// Runs `handler` for each job of the group's queues on these topics, at least once and each in a task of its own. A
    /// queue that does not exist is created. See the [example](crate#working-on-a-queue).
    ///
    /// A job is accepted when its handler has succeeded and the handler's sends are stored. It is retried as the queue is
    /// configured if the handler fails or panics, or if a send fails that the handler has neither awaited nor flushed. The
    /// errors of [`retry_after`], [`postpone`] and [`reject`] choose another outcome. Sends of tasks that the handler has
    /// spawned do not belong to the job.
    ///
    /// The worker reconnects until `stop` completes or an error is permanent. Then it hands back the jobs that have not
    /// begun, waits for the handlers, and returns when their acks are durable. Dropping the future aborts the handlers, and
    /// each of their jobs uses an attempt.
    pub async fn work<Handled: Future<Output = Result<(), HandlerError>> + Send + 'static>(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
        options: WorkOptions,
        stop: impl Future,
        handler: impl Fn(Job) -> Handled + Send + Sync + 'static,
    ) -> Result<(), ClientError> {
        let mut stop = pin!(stop.map(drop));
        let topics = topics.into_iter().map(|topic| topic.as_ref().to_owned()).collect();
        let queue_options = options.queue_options()?;
        let consumer = tokio::select! {
            biased;
            () = &mut stop => return Ok(()),
            consumer = self.worker_consumer(group, topics, queue_options) => consumer?,
        };

        let handler = Arc::new(move |job| handler(job).boxed());
        let hook = self.options().handler_hook.clone();
        let reporter = ProgressReporter::new(self.clone(), group);
        Dispatcher::new(consumer, handler, hook, reporter, &options).run(stop).await
    }
}
