//! Lets all waits of a client share one `AwaitJobs` stream.
//!
//! A task opens the stream for the first wait, and ends when there has been none for a while. If the stream breaks, the task
//! opens another and sends the open waits again. Each caller has its own timeout, and repeats a wait that the broker has ended.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mq_proto::v1::{AwaitJobsRequest, AwaitJobsResponse, ErrorReason, JobAnswer, JobRef, JobStatus, JobWait};
use tokio::{
    runtime::Handle,
    sync::{Notify, oneshot},
    time::{Instant, sleep},
};
use tonic::Status;

use crate::{
    call::Call, client::Client, connection::Connection, error::ClientError, jitter::jittered,
    reader::RETRY_PAUSE,
};

/// The longest wait that is sent. A broker keeps a wait until then, even if its caller has gone.
const WAIT_TIME_MAX: Duration = Duration::from_secs(60);
const MESSAGE_WAITS_MAX: usize = 1_000;
/// For how long the stream stays open without waits, so that consecutive calls need no new connection.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);
/// A broker that knows no leader may be cut off, so the stream moves to another. If a partition is unavailable everywhere,
/// this limits how often all waits are sent again.
const MOVE_INTERVAL_MIN: Duration = Duration::from_secs(5);

type Answer = Result<JobStatus, ClientError>;

/// The open waits of a client.
#[derive(Debug)]
pub(crate) struct Waits {
    /// The runtime of the client's connections. That of one caller could end while others wait.
    runtime: Handle,
    state: Mutex<State>,
    wake_task: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// By correlation ID. Each wait has a caller that awaits it, so the callers limit the size.
    open: BTreeMap<i64, OpenWait>,
    last_id: i64,
    /// The waits up to this ID were sent on the present stream.
    sent_id: i64,
    has_task: bool,
}

#[derive(Debug)]
struct OpenWait {
    job: JobRef,
    ends_at: Instant,
    reply: oneshot::Sender<Answer>,
}

/// Removes a wait when its caller has gone.
struct Registration<'a> {
    waits: &'a Waits,
    id: i64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.waits.lock().open.remove(&self.id);
    }
}

impl Waits {
    pub(crate) fn new() -> Waits {
        Waits { runtime: Handle::current(), state: Mutex::default(), wake_task: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the job's status when it has ended, or else after `time_left` or [`WAIT_TIME_MAX`].
pub(super) async fn ask(client: &Client, job: JobRef, time_left: Duration) -> Answer {
    let waits = &*client.waits;
    let (reply, answer) = oneshot::channel();
    let wait = OpenWait { job, ends_at: Instant::now() + time_left.min(WAIT_TIME_MAX), reply };

    let _registration = {
        let mut state = waits.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.open.insert(id, wait);
        if !std::mem::replace(&mut state.has_task, true) {
            waits.runtime.spawn(run(client.clone()));
        }
        Registration { waits, id }
    };
    waits.wake_task.notify_one();

    let ended = |_| Err(client.brokers.best().error(&Status::cancelled("the task of the waits has ended")));
    answer.await.unwrap_or_else(ended)
}

async fn run(client: Client) {
    loop {
        {
            let mut state = client.waits.lock();
            if state.open.is_empty() {
                state.has_task = false;
                return;
            }
            state.sent_id = 0;
        }

        let broker = client.brokers.best();
        let Err(error) = serve_stream(&client, &broker).await else { continue };
        client.brokers.note_failure(&broker, &error);

        if error.may_pass() || error.reason() == ErrorReason::ResponsesNotRead {
            // A broker that stops asks for a long pause, which another broker does not need.
            let pause =
                if error.is_about_leader() { RETRY_PAUSE } else { error.retry_after().max(RETRY_PAUSE) };
            sleep(jittered(pause)).await;
        } else {
            for wait in std::mem::take(&mut client.waits.lock().open).into_values() {
                let _ = wait.reply.send(Err(error.clone())); // the caller may have gone
            }
        }
    }
}

/// Sends the waits and hands out the answers, until the stream is idle or must be given up.
async fn serve_stream(client: &Client, broker: &Connection) -> Result<(), ClientError> {
    let await_jobs = |broker: Connection, requests| async move { broker.job().await_jobs(requests).await };
    let mut call =
        Call::<AwaitJobsRequest, AwaitJobsResponse>::open(&client.brokers, broker, await_jobs).await?;
    let opened_at = Instant::now();
    let mut used_at = opened_at;

    loop {
        {
            let mut state = client.waits.lock();
            // If the channel is full, the rest follows after the next response or probe.
            while state.has_unsent()
                && let Ok(permit) = call.actions.try_reserve()
            {
                permit.send(state.next_request());
            }
            if !state.open.is_empty() {
                used_at = Instant::now();
            } else if used_at.elapsed() >= IDLE_TIME_MAX {
                return Ok(());
            }
        }

        let response = tokio::select! {
            response = call.receive(&client.brokers) => response?,
            () = client.waits.wake_task.notified() => {
                // The callers that one response has woken add their waits first. No time passes if there are none.
                tokio::task::yield_now().await;
                continue;
            }
        };

        let mut missing_leader = None;
        for answer in response.unwrap_or_default().answers {
            missing_leader = hand_out(client, answer).or(missing_leader);
        }
        if let Some(error) = missing_leader
            && opened_at.elapsed() >= MOVE_INTERVAL_MIN
            && client.brokers.has_other_than(broker)
        {
            return Err(error);
        }
    }
}

/// Ends a wait. Returns its error if the broker has found no leader.
fn hand_out(client: &Client, JobAnswer { correlation_id, status, error }: JobAnswer) -> Option<ClientError> {
    let answer = match error {
        Some(error) => Err(ClientError::from(error)),
        None => status.ok_or_else(|| client.unexpected("AwaitJobs with neither a status nor an error")),
    };
    let missing_leader = answer.as_ref().err().filter(|error| error.is_about_leader()).cloned();

    let wait = client.waits.lock().open.remove(&correlation_id)?;
    let _ = wait.reply.send(answer); // the caller may have gone
    missing_leader
}

impl State {
    fn has_unsent(&self) -> bool {
        self.open.last_key_value().is_some_and(|(id, _)| *id > self.sent_id)
    }

    fn next_request(&mut self) -> AwaitJobsRequest {
        let now = Instant::now();
        let mut waits = Vec::new();
        for (&correlation_id, wait) in self.open.range(self.sent_id + 1..).take(MESSAGE_WAITS_MAX) {
            // If this were rounded down, the broker would answer just before the caller's timeout.
            let wait_ms = wait.ends_at.duration_since(now).as_nanos().div_ceil(1_000_000) as i32;
            waits.push(JobWait { correlation_id, job: Some(wait.job.clone()), wait_ms });
            self.sent_id = correlation_id;
        }
        AwaitJobsRequest { waits }
    }
}
