//! Threads that wait for the syncs of different files at the same time.
//!
//! A sync takes a round trip to the disk, which is milliseconds on network storage. A round that synced 50 files one after
//! the other would spend most of its time on those trips.
//!
//! The caller always works on its own syncs, and the threads only help. So a batch ends even if no thread can be started,
//! or if all threads are stuck in the syncs of other callers.

use super::{SyncError, SyncJob};
use std::collections::VecDeque;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// A thread ends when it has had no work for so long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// After this many batches, a thread ends as soon as it has no work. Otherwise all the threads of a burst would stay alive,
/// by taking turns at the few syncs that follow.
const BATCHES_PER_THREAD_COUNT: u64 = 256;
/// Far more than a sync needs, and too little for the kernel to use a huge page.
const STACK_BYTES: usize = 256 << 10;

/// The threads that all writers of a disk share. They are started on demand.
pub(super) struct SyncThreads {
    threads_max_count: usize,
    state: Mutex<PoolState>,
    has_requests: Condvar,
}

#[derive(Default)]
struct PoolState {
    /// One entry for each further thread that a batch could use, so at most `threads_max_count` for each caller.
    requests: VecDeque<Arc<Batch>>,
    threads_count: usize,
    /// How many of the threads are working on a batch.
    busy_count: usize,
}

/// The syncs of one call.
struct Batch {
    progress: Mutex<Progress>,
    has_ended: Condvar,
}

struct Progress {
    waiting: VecDeque<SyncJob>,
    running_count: usize,
    /// The first error or panic, if there was one.
    outcome: thread::Result<Result<(), SyncError>>,
}

impl SyncThreads {
    pub(super) fn new(threads_max_count: usize) -> Arc<SyncThreads> {
        Arc::new(SyncThreads { threads_max_count, state: Mutex::default(), has_requests: Condvar::new() })
    }

    /// See [`Disk::sync_together`](super::Disk::sync_together).
    pub(super) fn run(self: &Arc<Self>, syncs: Vec<SyncJob>) -> Result<(), SyncError> {
        let helpers_count = syncs.len().saturating_sub(1).min(self.threads_max_count);
        if helpers_count == 0 {
            return syncs.into_iter().try_for_each(|sync| sync());
        }

        let progress = Progress { waiting: syncs.into(), running_count: 0, outcome: Ok(Ok(())) };
        let batch = Arc::new(Batch { progress: Mutex::new(progress), has_ended: Condvar::new() });
        self.request_help(&batch, helpers_count);
        batch.work();

        lock(&self.state).requests.retain(|request| !Arc::ptr_eq(request, &batch));
        batch.wait()
    }

    fn request_help(self: &Arc<Self>, batch: &Arc<Batch>, helpers_count: usize) {
        let mut state = lock(&self.state);
        state.requests.extend(std::iter::repeat_n(batch, helpers_count).cloned());
        let wanted_count = (state.busy_count + state.requests.len()).min(self.threads_max_count);
        let missing_count = wanted_count.saturating_sub(state.threads_count);
        state.threads_count += missing_count;
        drop(state);

        for _ in 0..helpers_count {
            self.has_requests.notify_one();
        }
        for _ in 0..missing_count {
            let pool = Arc::clone(self);
            let builder = thread::Builder::new().name("sync".to_owned()).stack_size(STACK_BYTES);
            if builder.spawn(move || pool.help()).is_err() {
                lock(&self.state).threads_count -= 1;
            }
        }
    }

    /// The body of a thread.
    fn help(&self) {
        let mut state = lock(&self.state);
        for batches_count in 0.. {
            if batches_count < BATCHES_PER_THREAD_COUNT {
                let waited =
                    self.has_requests.wait_timeout_while(state, IDLE_TIMEOUT, |it| it.requests.is_empty());
                state = waited.unwrap_or_else(PoisonError::into_inner).0;
            }
            let Some(batch) = state.requests.pop_front() else { break };
            state.busy_count += 1;
            drop(state);

            batch.work();
            state = lock(&self.state);
            state.busy_count -= 1;
        }
        state.threads_count -= 1;
    }
}

impl std::fmt::Debug for SyncThreads {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "up to {} sync threads", self.threads_max_count)
    }
}

impl Batch {
    /// Runs syncs until none is left to begin.
    fn work(&self) {
        let mut progress = lock(&self.progress);
        while let Some(sync) = progress.waiting.pop_front() {
            progress.running_count += 1;
            drop(progress);
            // After an uncaught panic, the caller would wait for this sync forever.
            let outcome = panic::catch_unwind(AssertUnwindSafe(sync));

            progress = lock(&self.progress);
            progress.running_count -= 1;
            if matches!(progress.outcome, Ok(Ok(()))) && !matches!(outcome, Ok(Ok(()))) {
                progress.outcome = outcome;
                progress.waiting.clear();
            }
        }
        if progress.running_count == 0 {
            self.has_ended.notify_one();
        }
    }

    /// Waits for the syncs that other threads have begun.
    fn wait(&self) -> Result<(), SyncError> {
        let ended = self.has_ended.wait_while(lock(&self.progress), |progress| progress.running_count > 0);
        let mut progress = ended.unwrap_or_else(PoisonError::into_inner);
        assert!(progress.waiting.is_empty(), "a batch has ended before all its syncs began");
        std::mem::replace(&mut progress.outcome, Ok(Ok(())))
            .unwrap_or_else(|panic| panic::resume_unwind(panic))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
