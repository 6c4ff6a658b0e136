//! The task that serves a queue consumer's stream, and how it meets the application's calls.
//!
//! The task and its connection run on a thread of the library. Workers often block their own runtime, and must keep
//! their locks meanwhile.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use tokio::{
    runtime::{Builder, Runtime},
    sync::Notify,
    task::JoinHandle,
    time::{Instant, sleep_until},
};

use super::{Locks, state::State, stream::Stream};
use crate::error::ClientError;

/// Serves all queue consumers of the process.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let built = Builder::new_multi_thread().worker_threads(1).thread_name("mq-queues").enable_all().build();
    built.expect("the system has room for a thread")
});

/// Dropping this ends the task, which first closes the session if it has a stream.
#[derive(Debug)]
pub(super) struct Task {
    shared: Arc<Shared>,
    running: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    inner: Mutex<Inner>,
    wake_task: Notify,
    wake_application: Notify,
}

#[derive(Debug)]
struct Inner {
    state: State,
    /// Why the stream has ended for good, until the application has been told.
    error: Option<ClientError>,
    /// A stream may create the queue anew, and locks records. So one is opened only while the application waits, or to
    /// finish the work of one that was interrupted.
    is_awaited: bool,
    must_end: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Task {
    pub(super) fn spawn(stream: Stream, state: State) -> Task {
        let inner = Mutex::new(Inner { state, error: None, is_awaited: false, must_end: false });
        let shared = Arc::new(Shared { inner, wake_task: Notify::new(), wake_application: Notify::new() });
        let running = RUNTIME.spawn(run(stream, Arc::clone(&shared)));
        Task { shared, running }
    }

    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let changed = change(&mut self.shared.lock().state);
        self.shared.wake_task.notify_one();
        changed
    }

    /// Waits until `take` finds something, or the stream ends for good. The future can be dropped at any time.
    pub(super) async fn wait_for<T>(
        &self,
        mut take: impl FnMut(&mut State) -> Option<T>,
    ) -> Result<T, ClientError> {
        loop {
            let found = {
                let mut inner = self.shared.lock();
                let found = take(&mut inner.state).map(Ok).or_else(|| inner.error.take().map(Err));
                inner.is_awaited = found.is_none();
                found
            };
            self.shared.wake_task.notify_one();
            match found {
                Some(found) => return found,
                None => self.shared.wake_application.notified().await,
            }
        }
    }

    /// Closes the session, and waits until the broker has released its records.
    pub(super) async fn end(&mut self) {
        self.shared.lock().must_end = true;
        if self.change(|state| state.has_started()) {
            let _ = (&mut self.running).await;
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let mut inner = self.shared.lock();
        inner.state.close();
        inner.must_end = true;
        self.shared.wake_task.notify_one();
    }
}

async fn run(mut stream: Stream, shared: Arc<Shared>) {
    let mut ticked_at = Instant::now();
    let mut must_resume = false;
    loop {
        let is_open = stream.is_open();
        let (tick_at, may_receive, is_busy) = {
            let mut inner = shared.lock();
            let now = Instant::now();
            if now >= ticked_at + inner.state.tick_interval() {
                inner.state.tick(now);
                stream.send_heartbeat_if_due(now);
                ticked_at = now;
            }
            inner.state.send_due(|action| stream.send(action));
            if inner.must_end {
                break;
            }
            let may_receive = is_open || inner.is_awaited || must_resume;
            (ticked_at + inner.state.tick_interval(), may_receive, inner.state.has_unfinished_work())
        };
        // An attempt to connect is not interrupted, or a busy application could keep it from ever succeeding.
        let received = tokio::select! {
            received = stream.receive(is_busy), if may_receive => received,
            () = shared.wake_task.notified(), if is_open || !may_receive => continue,
            () = sleep_until(tick_at), if is_open => continue,
        };
        let mut inner = shared.lock();
        if !stream.is_open() {
            inner.state.call_ended();
            if stream.locks() == Locks::InMemory {
                inner.state.lose_all();
            }
            inner.is_awaited = false;
            must_resume = received.is_ok() && inner.state.has_unfinished_work();
        } else if !is_open {
            if inner.must_end && !must_resume {
                return;
            }
            stream.start(inner.state.call_opened(), inner.state.held_tokens());
        }
        match received {
            Ok(Some(event)) => inner.state.receive(event, Instant::now()),
            Ok(None) if stream.is_open() => continue,
            Ok(None) => {}
            Err(error) => inner.error = Some(error),
        }
        drop(inner);
        shared.wake_application.notify_one();
    }
    stream.end().await;
}
