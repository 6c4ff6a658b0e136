//! A group of tasks that end together.

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Clones are handles of the same group.
#[derive(Clone, Default)]
pub(super) struct Tasks {
    cancelled: CancellationToken,
    /// Each running task holds a receiver.
    running: watch::Sender<()>,
}

impl Tasks {
    /// A group that also ends when `cancelled` is.
    pub(super) fn until(cancelled: &CancellationToken) -> Tasks {
        Tasks { cancelled: cancelled.child_token(), ..Tasks::default() }
    }

    /// Runs `work` as a part of the group. `None`: the group has ended first.
    pub(super) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let _running = self.running.subscribe();
        self.cancelled.run_until_cancelled(work).await
    }

    /// Runs `work` on a task of its own.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let (running, cancelled) = (self.running.subscribe(), self.cancelled.clone());
        tokio::spawn(async move {
            cancelled.run_until_cancelled(work).await;
            drop(running);
        });
    }

    /// Tells all tasks to end.
    pub(super) fn cancel(&self) {
        self.cancelled.cancel();
    }

    /// Ends all tasks, and waits until they have dropped what they own.
    pub(super) async fn end(&self) {
        self.cancel();
        self.running.closed().await;
    }
}
