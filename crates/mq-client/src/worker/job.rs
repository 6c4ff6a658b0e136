//! A job as its handler sees it, and the outcomes that the handler can choose.

use std::{
    error::Error,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use mq_proto::v1::{Ack, AckAction, ErrorReason, Record};
use tokio::sync::{mpsc, oneshot};

use super::progress::ProgressReporter;
use crate::{
    error::{ClientError, refusal},
    handler::{HandlerError, reason_text},
    queue_consumer::{JobSignal, SignalCause},
};

/// The longest hold time, extension or delay of a retry that the protocol can carry: about 24 days.
pub(super) const DURATION_MAX: Duration = Duration::from_millis(i32::MAX as u64);

const JOB_ID_HEADER: &str = "mq-job-id";
/// One byte more than a broker keeps, which is enough for it to record that a result was too large.
const SENT_RESULT_BYTES_MAX: usize = 65_537;

/// Is greater in each later delivery of a record. A database that refuses smaller tokens is safe from a handler that has
/// lost its job and does not know yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FencingToken {
    /// Is compared first.
    pub epoch: i64,
    /// Is compared if the epochs are equal.
    pub number: i64,
}

/// A record that is locked for one handler.
#[derive(Debug)]
pub struct Job {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The record, with its offset.
    pub record: Record,
    /// 1, plus the number of attempts that have failed.
    pub attempt: i32,
    /// Tells this delivery from earlier and later ones.
    pub fencing_token: FencingToken,
    /// Is raised when the handler should stop. A handler that succeeds nevertheless is still acknowledged, unless its
    /// worker has ended.
    pub signal: JobSignal,
    /// The worker's name for this delivery.
    pub(super) number: u64,
    pub(super) extensions: mpsc::Sender<Extension>,
    pub(super) lock_token: Bytes,
    pub(super) reporter: Arc<ProgressReporter>,
    /// `None`: the job has no ID, so a broker would not keep its result.
    pub(super) result: Option<ResultSlot>,
}

/// Where a handler leaves its result for the worker.
#[derive(Clone, Debug, Default)]
pub(super) struct ResultSlot(Arc<Mutex<Option<Bytes>>>);

impl ResultSlot {
    /// Returns the result that was there before.
    pub(super) fn replace(&self, result: Option<Bytes>) -> Option<Bytes> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), result)
    }
}

pub(super) fn job_id(record: &Record) -> Option<&[u8]> {
    record.headers.iter().rfind(|header| header.key == JOB_ID_HEADER)?.value.as_deref()
}

/// A handler's request for more time.
#[derive(Debug)]
pub(super) struct Extension {
    pub(super) job_number: u64,
    pub(super) duration: Duration,
    /// Is dropped if the worker no longer holds the job.
    pub(super) reply: oneshot::Sender<Result<(), ClientError>>,
}

impl Job {
    /// The ID with which the job was [enqueued](crate::Client::enqueue), if it has one.
    pub fn id(&self) -> Option<&str> {
        str::from_utf8(job_id(&self.record)?).ok()
    }

    /// Sets the result that is stored if the handler succeeds. A job without an ID keeps none. If the result has more than
    /// 64 KiB, the job still succeeds, but those who wait for the result get an error.
    pub fn set_result(&self, result: impl Into<Bytes>) {
        let Some(slot) = &self.result else { return };
        let mut result = result.into();
        result.truncate(SENT_RESULT_BYTES_MAX);
        slot.replace(Some(result));
    }

    /// Shows the first 1,024 bytes of `text` in the job's status while it runs. This neither waits nor fails. A later text may
    /// replace one that has not been sent yet, and a failover may lose it.
    pub fn progress(&self, text: impl Into<String>) {
        self.reporter.report(&self.lock_token, text.into());
    }

    /// Makes the hold time end after `duration` from now, and returns when the broker has confirmed that. Fails with
    /// `LOCK_LOST` once the signal is raised.
    pub async fn extend(&self, duration: Duration) -> Result<(), ClientError> {
        check_duration("the extension", duration)?;

        let (reply, confirmed) = oneshot::channel();
        let extending = async {
            self.extensions.send(Extension { job_number: self.number, duration, reply }).await.ok()?;
            confirmed.await.ok()
        };
        let lock_lost = |cause: SignalCause| Err(refusal(ErrorReason::LockLost, cause.to_string()));
        tokio::select! {
            biased;
            cause = self.signal.raised() => lock_lost(cause),
            extended = extending => extended.unwrap_or_else(|| lock_lost(SignalCause::Lost)),
        }
    }
}

pub(super) fn check_duration(what: &str, duration: Duration) -> Result<(), ClientError> {
    if (Duration::from_millis(1)..=DURATION_MAX).contains(&duration) {
        return Ok(());
    }
    Err(refusal(ErrorReason::InvalidRequest, format!("{what} is {duration:?}; choose from 1 ms to 24 days")))
}

/// A handler's error that says what becomes of its job.
#[derive(Debug, thiserror::Error)]
enum Verdict {
    #[error("{source}")]
    Retry { delay_ms: i32, source: HandlerError },
    #[error("the job was postponed")]
    Postpone { delay_ms: i64 },
    #[error("{source}")]
    Reject { source: HandlerError },
}

/// An error with which a handler uses an attempt, and has its job delivered again after `delay`. A delay of more than 24
/// days is refused, and the queue's backoff applies.
#[must_use]
pub fn retry_after(delay: Duration, error: impl Into<HandlerError>) -> HandlerError {
    let source = error.into();
    match i32::try_from(delay.as_millis()) {
        Ok(delay_ms) => Box::new(Verdict::Retry { delay_ms, source }),
        Err(_) => format!("{source}; a retry cannot wait for more than 24 days, so use postpone").into(),
    }
}

/// An error with which a handler has its job delivered again after `delay`, without using an attempt.
#[must_use]
pub fn postpone(delay: Duration) -> HandlerError {
    Box::new(Verdict::Postpone { delay_ms: i64::try_from(delay.as_millis()).unwrap_or(i64::MAX) })
}

/// An error with which a handler makes its job a dead letter at once.
#[must_use]
pub fn reject(error: impl Into<HandlerError>) -> HandlerError {
    Box::new(Verdict::Reject { source: error.into() })
}

/// The ack that a handler has chosen, without its token; `None`: the error is an ordinary failure. Other errors may wrap
/// the choice.
pub(super) fn chosen_ack(error: &HandlerError) -> Option<Ack> {
    let first: &(dyn Error + 'static) = error.as_ref();
    let mut chain = std::iter::successors(Some(first), |&error| error.source());
    let with_reason =
        |action: AckAction| Ack { action: action.into(), reason: reason_text(error), ..Ack::default() };

    Some(match *chain.find_map(<dyn Error>::downcast_ref)? {
        Verdict::Retry { delay_ms, .. } => {
            Ack { delay_ms: Some(delay_ms), ..with_reason(AckAction::Release) }
        }
        Verdict::Postpone { delay_ms } => postponement(delay_ms),
        Verdict::Reject { .. } => with_reason(AckAction::Reject),
    })
}

pub(super) fn postponement(postpone_ms: i64) -> Ack {
    Ack { action: AckAction::Postpone.into(), postpone_ms, ..Ack::default() }
}
