//! Starts the handlers of a worker, signals them, and turns their results into acks.
//!
//! A job is held from the start of its handler until its ack is queued. In between it may wait for its sends, and then
//! leaves its handler's place to the next job.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    future::pending,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt;
use mq_proto::v1::{Ack, AckAction, AckResult, Delivery, ErrorReason, LockedRecords};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::{
    WorkOptions,
    job::{Extension, FencingToken, Job, ResultSlot, chosen_ack, job_id, postponement},
    progress::ProgressReporter,
};
use crate::{
    error::ClientError,
    handler::{HandlerError, ReceivedRecord, reason_text, run_handler, warn},
    hooks::{HandlerHook, Handling},
    producer::Ledger,
    queue_consumer::{JobSignal, QueueConsumer, QueueEvent, SignalCause, ack, duration},
};

/// For how long a job is postponed whose earlier handlers have taken their share of the worker.
const CROWDED_DELAY_MS: i64 = 1_000;

type Handler = Arc<dyn Fn(Job) -> Handling<'static> + Send + Sync>;

/// Names a job in all its deliveries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Position {
    topic: Arc<str>,
    partition: i32,
    offset: i64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of {}/{}", self.offset, self.topic, self.partition)
    }
}

#[derive(Debug)]
struct HeldJob {
    position: Position,
    attempt: i32,
    lock_token: Bytes,
    signal: JobSignal,
    /// When the hold time ends; `None`: it has ended, or the handler has.
    timeout_at: Option<Instant>,
    is_running: bool,
    result: Option<ResultSlot>,
}

/// The result and the sends of a handler that has ended.
struct Ended {
    job_number: u64,
    result: Result<(), HandlerError>,
    sends: Ledger,
}

/// An extension that the broker has not confirmed yet.
struct SentExtension {
    ack_number: i64,
    lock_token: Bytes,
    reply: oneshot::Sender<Result<(), ClientError>>,
}

pub(super) struct Dispatcher {
    consumer: QueueConsumer,
    handler: Handler,
    hook: Option<HandlerHook>,
    reporter: Arc<ProgressReporter>,
    concurrency: usize,
    stop_timeout: Option<Duration>,
    jobs: HashMap<u64, HeldJob>,
    last_job_number: u64,
    running_count: usize,
    /// How many handlers are running for each job.
    running_counts: HashMap<Position, usize>,
    tasks: JoinSet<Ended>,
    /// No hold time ends before this.
    timeout_at: Option<Instant>,
    /// The acks of the present step. Consecutive successes without a result share one.
    acks: Vec<Ack>,
    extension_sender: mpsc::Sender<Extension>,
    extensions: mpsc::Receiver<Extension>,
    sent_extensions: VecDeque<SentExtension>,
}

impl Dispatcher {
    pub(super) fn new(
        consumer: QueueConsumer,
        handler: Handler,
        hook: Option<HandlerHook>,
        reporter: ProgressReporter,
        options: &WorkOptions,
    ) -> Dispatcher {
        let concurrency = options.concurrency as usize;
        let (extension_sender, extensions) = mpsc::channel(concurrency);
        Dispatcher {
            consumer,
            handler,
            hook,
            reporter: Arc::new(reporter),
            concurrency,
            stop_timeout: options.stop_timeout,
            jobs: HashMap::new(),
            last_job_number: 0,
            running_count: 0,
            running_counts: HashMap::new(),
            tasks: JoinSet::new(),
            timeout_at: None,
            acks: Vec::new(),
            extension_sender,
            extensions,
            sent_extensions: VecDeque::new(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), ClientError> {
        let mut is_stopping = false;
        let mut failure = None;
        let stop_timeout = self.stop_timeout;
        // The time counts from the first poll, which is the beginning of the stop.
        let mut stop_deadline = pin!(async move {
            match stop_timeout {
                Some(timeout) => sleep(timeout).await,
                None => pending().await,
            }
        });

        loop {
            let room = if is_stopping { 0 } else { self.concurrency - self.running_count };
            self.consumer.answer_and_ask(self.acks.drain(..), room);
            if is_stopping && self.jobs.is_empty() {
                break;
            }

            let timeout_at = self.timeout_at;
            tokio::select! {
                biased;
                () = &mut stop, if !is_stopping => {
                    is_stopping = true;
                    self.consumer.stop_and_give_back();
                }
                Some(joined) = self.tasks.join_next() => {
                    // A task catches its handler's panic, so it fails only when the runtime shuts down.
                    let others = std::iter::from_fn(|| self.tasks.try_join_next());
                    for ended in Vec::from_iter(std::iter::once(joined).chain(others).flatten()) {
                        self.handler_ended(ended);
                    }
                }
                () = &mut stop_deadline, if is_stopping => self.hand_back_all(),
                () = sleep_until(timeout_at.unwrap_or_else(Instant::now)), if timeout_at.is_some() => self.time_out(),
                Some(extension) = self.extensions.recv() => self.extend(extension),
                event = self.consumer.next_event(), if failure.is_none() => match event {
                    Ok(QueueEvent::Records(locked)) => self.begin_all(locked),
                    Ok(QueueEvent::Acknowledged(result)) => self.acknowledged(result),
                    Err(error) => {
                        self.jobs.values().for_each(|job| job.signal.raise(SignalCause::Lost));
                        is_stopping = true;
                        failure = Some(error);
                    }
                },
            }
        }

        match failure {
            Some(error) => Err(error),
            None => self.close().await,
        }
    }

    async fn close(self) -> Result<(), ClientError> {
        match self.consumer.close().await {
            Err(error) if error.reason() == ErrorReason::LockLost => {
                warn(format_args!("a job may run again: {error}"));
                Ok(())
            }
            closed => closed,
        }
    }

    fn begin_all(&mut self, LockedRecords { topic_partition, deliveries, lock_ms }: LockedRecords) {
        let named = topic_partition.unwrap_or_default();
        let topic = Arc::<str>::from(named.topic);
        let timeout_at = Instant::now() + duration(lock_ms);

        for delivery in deliveries {
            let offset = delivery.record.as_ref().map_or(0, |record| record.offset);
            let position = Position { topic: Arc::clone(&topic), partition: named.partition, offset };
            let signal = self.consumer.signal(&delivery.lock_token);
            // A job that hangs in every attempt would otherwise take all handlers.
            let is_crowded =
                self.running_counts.get(&position).is_some_and(|&count| count >= self.concurrency / 2);

            if signal.cause().is_some() {
                self.consumer.forget(ack(AckAction::Return, [delivery.lock_token]));
            } else if is_crowded {
                self.acks
                    .push(Ack { lock_tokens: vec![delivery.lock_token], ..postponement(CROWDED_DELAY_MS) });
            } else {
                self.begin(position, delivery, signal, timeout_at);
            }
        }
    }

    fn begin(&mut self, position: Position, delivery: Delivery, signal: JobSignal, timeout_at: Instant) {
        self.last_job_number += 1;
        let record = delivery.record.unwrap_or_default();
        let result = job_id(&record).map(|_| ResultSlot::default());
        let job = Job {
            topic: position.topic.to_string(),
            partition: position.partition,
            record,
            attempt: delivery.attempt,
            fencing_token: FencingToken { epoch: delivery.fence_epoch, number: delivery.fence_number },
            signal: signal.clone(),
            number: self.last_job_number,
            extensions: self.extension_sender.clone(),
            lock_token: delivery.lock_token.clone(),
            reporter: Arc::clone(&self.reporter),
            result: result.clone(),
        };
        self.tasks.spawn(run_job(job, Arc::clone(&self.handler), self.hook.clone()));

        self.running_count += 1;
        assert!(self.running_count <= self.concurrency, "a job has come without room for it");
        *self.running_counts.entry(position.clone()).or_default() += 1;
        self.wake_by(timeout_at);
        let held = HeldJob {
            position,
            attempt: delivery.attempt,
            lock_token: delivery.lock_token,
            signal,
            timeout_at: Some(timeout_at),
            is_running: true,
            result,
        };
        self.jobs.insert(self.last_job_number, held);
    }

    /// Is called a second time for a job that has had to wait for its sends.
    fn handler_ended(&mut self, mut ended: Ended) {
        let job = self.jobs.get_mut(&ended.job_number).expect("a job is held while it has a task");
        if std::mem::take(&mut job.is_running) {
            job.timeout_at = None;
            self.running_count -= 1;
            let (position, count) =
                self.running_counts.remove_entry(&job.position).expect("the handler was counted");
            if count > 1 {
                self.running_counts.insert(position, count - 1);
            }
        }

        if !ended.sends.is_settled() {
            self.tasks.spawn(async move {
                ended.sends.settled().await;
                ended
            });
            return;
        }

        let job = self.jobs.remove(&ended.job_number).expect("the job was just seen");
        match ended.sends.failure().map_or(ended.result, |error| Err(error.into())) {
            Ok(()) => self.accept(job),
            Err(error) => self.fail(job, &error),
        }
    }

    fn accept(&mut self, job: HeldJob) {
        let result = job.result.and_then(|slot| slot.replace(None));
        match self.acks.last_mut() {
            Some(last) if last.action() == AckAction::Accept && last.result.is_none() && result.is_none() => {
                last.lock_tokens.push(job.lock_token);
            }
            _ => self.acks.push(Ack { result, ..ack(AckAction::Accept, [job.lock_token]) }),
        }
    }

    fn fail(&mut self, job: HeldJob, error: &HandlerError) {
        // The handler has probably only obeyed its signal.
        if matches!(job.signal.cause(), Some(SignalCause::Lost | SignalCause::Cancelled)) {
            return self.consumer.forget(ack(AckAction::Return, [job.lock_token]));
        }

        let chosen = chosen_ack(error).unwrap_or_else(|| {
            warn(format_args!("attempt {} of the job at {} has failed: {error}", job.attempt, job.position));
            Ack { reason: reason_text(error), ..ack(AckAction::Release, []) }
        });
        self.answer(job, chosen);
    }

    fn answer(&mut self, job: HeldJob, chosen: Ack) {
        let ack = Ack { lock_tokens: vec![job.lock_token], ..chosen };
        match job.signal.cause() {
            None | Some(SignalCause::Stopping) => self.acks.push(ack),
            Some(_) => self.consumer.forget(ack),
        }
    }

    fn hand_back_all(&mut self) {
        // An aborted handler could not act on its signal.
        self.tasks.detach_all();
        for job in std::mem::take(&mut self.jobs).into_values() {
            job.signal.raise(SignalCause::Stopping);
            self.answer(job, ack(AckAction::Return, []));
        }
    }

    fn wake_by(&mut self, timeout_at: Instant) {
        self.timeout_at = Some(self.timeout_at.map_or(timeout_at, |earlier| earlier.min(timeout_at)));
    }

    fn time_out(&mut self) {
        let now = Instant::now();
        for job in self.jobs.values_mut() {
            if job.timeout_at.take_if(|timeout_at| *timeout_at <= now).is_some() {
                job.signal.raise(SignalCause::TimedOut);
                warn(format_args!(
                    "the handler of the job at {} has outlived its hold time, and occupies the worker until it returns",
                    job.position
                ));
            }
        }
        self.timeout_at = self.jobs.values().filter_map(|job| job.timeout_at).min();
    }

    fn extend(&mut self, Extension { job_number, duration, reply }: Extension) {
        let is_current = |job: &&mut HeldJob| job.is_running && job.signal.cause().is_none();
        let Some(job) = self.jobs.get_mut(&job_number).filter(is_current) else { return };

        let timeout_at = Instant::now() + duration;
        job.timeout_at = Some(timeout_at);
        let lock_token = job.lock_token.clone();
        let ack_number = self.consumer.set_hold_time(&lock_token, duration);
        self.sent_extensions.push_back(SentExtension { ack_number, lock_token, reply });
        self.wake_by(timeout_at);
    }

    fn acknowledged(&mut self, AckResult { correlation_id, failures }: AckResult) {
        let mut errors = HashMap::new();
        for failure in failures {
            let error = ClientError::from(failure.error.unwrap_or_default());
            errors.extend(failure.lock_tokens.into_iter().map(|token| (token, error.clone())));
        }

        let answered_count = self.sent_extensions.partition_point(|sent| sent.ack_number <= correlation_id);
        let answered = Vec::from_iter(self.sent_extensions.drain(..answered_count));
        let results = Vec::from_iter(answered.iter().map(|sent| errors.get(&sent.lock_token).cloned()));
        for (sent, error) in answered.into_iter().zip(results) {
            errors.remove(&sent.lock_token);
            // A handler that has given up waiting needs no reply.
            let _ = sent.reply.send(error.map_or(Ok(()), Err));
        }

        if let Some(error) = errors.values().next() {
            warn(format_args!(
                "{} jobs may run again, because their acks have failed: {error}",
                errors.len()
            ));
        }
    }
}

async fn run_job(job: Job, handler: Handler, hook: Option<HandlerHook>) -> Ended {
    let job_number = job.number;
    let received = hook.as_ref().map(|_| ReceivedRecord {
        topic: job.topic.clone(),
        partition: job.partition,
        record: job.record.clone(),
    });

    let handling = async move { handler(job).await };
    let (result, sends) = run_handler(hook.as_ref().zip(received.as_ref()), handling.boxed()).await;
    Ended { job_number, result, sends }
}
