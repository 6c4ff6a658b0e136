//! Lets concurrent jobs for one topic share `Enqueue` requests.
//!
//! Jobs wait while a few requests of their topic are in flight, and then leave together. The task of a request retries its own
//! jobs, and meanwhile makes room for other requests. Only one job with a given ID is under way at a time, because a retry could
//! otherwise overtake a later job and replace it.

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use mq_proto::v1::{EnqueueRequest, EnqueuedJob, ErrorReason, NewJob};
use prost::Message;
use tokio::{
    runtime::Handle,
    sync::oneshot,
    time::{Instant, timeout},
};
use tonic::Request;

use crate::{client::Client, connection::Connection, error::ClientError, keyed::CALL_TIME_MAX};

const REQUEST_JOBS_MAX: usize = 1_000;
/// A single job may be larger.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The most requests of a topic that have had no response yet.
const NEW_REQUESTS_MAX: usize = 3;
/// Includes the requests that are being retried. A broker allows 256 streams on a connection, which other calls need too.
const OPEN_REQUESTS_MAX: usize = 32;
/// A response waits for all partitions of its request. This limits for how long an unavailable one holds up the others.
const BROKER_TIMEOUT_MS: i32 = 2_000;

type Outcome = Result<EnqueuedJob, ClientError>;

/// The jobs of a client that have no outcome yet.
#[derive(Debug)]
pub(crate) struct Enqueuer {
    /// The runtime of the client's connections. That of one caller could end while a request has the jobs of others.
    runtime: Handle,
    /// A topic without jobs and requests has no entry.
    topics: Mutex<HashMap<String, TopicJobs>>,
    key_prefix: String,
    key_count: AtomicU64,
}

/// Each job has a caller that awaits it, so the callers limit the sizes.
#[derive(Debug, Default)]
struct TopicJobs {
    ready: VecDeque<Pending>,
    /// For the ID of each job that is ready or in a request, the later jobs with that ID.
    successors: HashMap<String, VecDeque<Pending>>,
    /// True while a task has been spawned, and has not taken its jobs yet.
    is_gathering: bool,
    new_count: usize,
    open_count: usize,
}

#[derive(Debug)]
struct Pending {
    job: NewJob,
    /// True if an attempt may have stored the job.
    is_in_doubt: bool,
    reply: oneshot::Sender<Outcome>,
}

impl Enqueuer {
    pub(crate) fn new() -> Enqueuer {
        Enqueuer {
            runtime: Handle::current(),
            topics: Mutex::default(),
            key_prefix: uuid::Uuid::new_v4().simple().to_string(),
            key_count: AtomicU64::new(0),
        }
    }

    /// A text that no other call of any client returns.
    pub(super) fn unique_key(&self) -> String {
        format!("{}{:x}", self.key_prefix, self.key_count.fetch_add(1, Ordering::Relaxed))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, TopicJobs>> {
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) async fn enqueue(client: &Client, topic: &str, job: NewJob) -> Outcome {
    let began = Instant::now();
    let (reply, outcome) = oneshot::channel();
    change(client, topic, |jobs| jobs.add(Pending { job, is_in_doubt: false, reply }));

    match timeout(CALL_TIME_MAX, outcome).await {
        Ok(Ok(outcome)) => outcome,
        _ => Err(ClientError::InDoubt { waited: began.elapsed(), last: None }),
    }
}

/// Changes the state of a topic, and begins a request if one may leave afterwards.
fn change<T>(client: &Client, topic: &str, change: impl FnOnce(&mut TopicJobs) -> T) -> T {
    let mut topics = client.enqueuer.lock();
    let jobs = match topics.get_mut(topic) {
        Some(jobs) => jobs,
        None => topics.entry(topic.to_owned()).or_default(),
    };
    let result = change(jobs);

    if jobs.may_begin_request() {
        jobs.is_gathering = true;
        jobs.new_count += 1;
        jobs.open_count += 1;
        drop(topics);
        client.enqueuer.runtime.spawn(run_request(client.clone(), topic.to_owned()));
    } else if jobs.open_count == 0 {
        assert!(jobs.successors.is_empty(), "a job is neither ready nor in a request");
        topics.remove(topic);
    }
    result
}

impl TopicJobs {
    fn add(&mut self, pending: Pending) {
        if let Some(successors) = self.successors.get_mut(&pending.job.id) {
            successors.push_back(pending);
        } else {
            self.successors.insert(pending.job.id.clone(), VecDeque::new());
            self.ready.push_back(pending);
        }
    }

    /// Lets the next job with this ID leave.
    fn release(&mut self, id: &str) {
        match self.successors.get_mut(id).and_then(VecDeque::pop_front) {
            Some(next) => self.ready.push_back(next),
            None => _ = self.successors.remove(id),
        }
    }

    fn may_begin_request(&self) -> bool {
        !self.is_gathering
            && !self.ready.is_empty()
            && self.new_count < NEW_REQUESTS_MAX
            && self.open_count < OPEN_REQUESTS_MAX
    }

    /// Takes the jobs of one request. There are none if all of their callers have gone.
    fn gather(&mut self) -> Vec<Pending> {
        self.is_gathering = false;

        let mut gathered = Vec::new();
        let mut size_bytes = 0;
        while let Some(next) = self.ready.pop_front() {
            if next.reply.is_closed() {
                self.release(&next.job.id);
                continue;
            }
            size_bytes += next.job.encoded_len();
            if !gathered.is_empty() && (size_bytes > REQUEST_BYTES_MAX || gathered.len() == REQUEST_JOBS_MAX)
            {
                self.ready.push_front(next);
                break;
            }
            gathered.push(next);
        }
        gathered
    }
}

/// Sends the jobs that are ready, until each has its outcome.
async fn run_request(client: Client, topic: String) {
    // The callers that one response has woken add their next jobs first. No time passes if there are none.
    tokio::task::yield_now().await;
    let mut unfinished = change(&client, &topic, TopicJobs::gather);
    let began = Instant::now();
    let mut backoff = client.backoff();
    let mut is_new = true;

    loop {
        let outcomes = attempt_all(&client, &topic, &unfinished).await;
        let mut ended = Vec::new();
        let mut failed = Vec::new();
        for (mut pending, outcome) in unfinished.into_iter().zip(outcomes) {
            match outcome {
                Err(error) if error.may_pass() && !pending.reply.is_closed() => {
                    pending.is_in_doubt |= error.outcome_unknown();
                    failed.push((pending, error));
                }
                outcome => ended.push((pending, outcome)),
            }
        }
        finish(&client, &topic, ended, began);
        if std::mem::take(&mut is_new) {
            change(&client, &topic, |jobs| jobs.new_count -= 1);
        }

        let Some(pause) = failed.iter().map(|(_, error)| error.retry_after()).max() else { break };
        if !backoff.wait(pause).await {
            let ended = failed.into_iter().map(|(pending, error)| (pending, Err(error))).collect();
            finish(&client, &topic, ended, began);
            break;
        }
        unfinished = failed.into_iter().map(|(pending, _)| pending).collect();
    }
    change(&client, &topic, |jobs| jobs.open_count -= 1);
}

/// Hands the outcomes to their callers.
fn finish(client: &Client, topic: &str, ended: Vec<(Pending, Outcome)>, began: Instant) {
    change(client, topic, |jobs| ended.iter().for_each(|(pending, _)| jobs.release(&pending.job.id)));

    for (pending, outcome) in ended {
        let outcome = match outcome {
            // A refusal says nothing about the attempts before it.
            Err(error) if pending.is_in_doubt => {
                Err(ClientError::InDoubt { waited: began.elapsed(), last: Some(Box::new(error)) })
            }
            outcome => outcome,
        };
        let _ = pending.reply.send(outcome); // the caller may have gone
    }
}

/// Returns an outcome for each job. A request that one job may have spoilt is halved until that job fails alone.
async fn attempt_all(client: &Client, topic: &str, jobs: &[Pending]) -> Vec<Outcome> {
    let mut outcomes = Vec::with_capacity(jobs.len());
    let mut parts = vec![jobs];
    while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
        let send = |broker, time_left| attempt(client, broker, topic, part, time_left);
        match client.command_with(send).await {
            Ok(enqueued) => outcomes.extend(enqueued.into_iter().map(into_outcome)),
            Err(error)
                if part.len() > 1
                    && matches!(error.reason(), ErrorReason::InvalidRequest | ErrorReason::BatchTooLarge) =>
            {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            Err(error) => outcomes.extend(std::iter::repeat_n(Err(error), part.len())),
        }
    }
    outcomes
}

async fn attempt(
    client: &Client,
    broker: Connection,
    topic: &str,
    jobs: &[Pending],
    time_left: Duration,
) -> Result<Vec<EnqueuedJob>, ClientError> {
    let mut request = Request::new(EnqueueRequest {
        topic: topic.to_owned(),
        jobs: jobs.iter().map(|pending| pending.job.clone()).collect(),
        timeout_ms: BROKER_TIMEOUT_MS,
    });
    request.set_timeout(time_left);

    let enqueued =
        broker.job().enqueue(request).await.map_err(|status| broker.error(&status))?.into_inner().jobs;
    if enqueued.len() != jobs.len() {
        return Err(client.unexpected("Enqueue without an outcome for each job"));
    }
    client.note_missing_leader(&broker, enqueued.iter().filter_map(|job| job.error.clone()));
    Ok(enqueued)
}

fn into_outcome(job: EnqueuedJob) -> Outcome {
    match job.error {
        Some(error) => Err(error.into()),
        None => Ok(job),
    }
}
