//! Tells the code that works on a queue's record that it should stop.

use std::{fmt, sync::Arc};

use mq_proto::v1::LossCause;
use tokio::sync::SetOnce;

/// Why the work on a record should stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SignalCause {
    /// The lock was released by an operator or has ended with its session, so another worker may have the record.
    Lost,
    /// The hold time has passed.
    TimedOut,
    /// An operator or a [`JobHandle`](crate::JobHandle) has cancelled the record.
    Cancelled,
    /// The worker has reached its [`stop_timeout`](crate::WorkOptions::stop_timeout), and has handed the job back.
    Stopping,
}

impl From<LossCause> for SignalCause {
    fn from(cause: LossCause) -> SignalCause {
        match cause {
            LossCause::Unspecified => SignalCause::Lost,
            LossCause::TimedOut => SignalCause::TimedOut,
            LossCause::Cancelled => SignalCause::Cancelled,
        }
    }
}

impl fmt::Display for SignalCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SignalCause::Lost => "the job's lock was lost",
            SignalCause::TimedOut => "the job has timed out",
            SignalCause::Cancelled => "the job was cancelled",
            SignalCause::Stopping => "the worker is stopping",
        })
    }
}

impl std::error::Error for SignalCause {}

/// Is raised once, when the work on a record should stop. It interrupts nothing by itself. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct JobSignal(Arc<SetOnce<SignalCause>>);

impl JobSignal {
    /// The cause, if the signal was raised.
    pub fn cause(&self) -> Option<SignalCause> {
        self.0.get().copied()
    }

    /// Waits until the signal is raised. The future can be dropped at any time.
    pub async fn raised(&self) -> SignalCause {
        *self.0.wait().await
    }

    /// The first cause counts.
    pub(crate) fn raise(&self, cause: SignalCause) {
        let _ = self.0.set(cause);
    }
}
