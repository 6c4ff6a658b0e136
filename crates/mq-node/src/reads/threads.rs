//! The threads that read the logs.
//!
//! The allocator keeps several MiB for every thread that has allocated read buffers, and each runtime has a blocking pool
//! of its own. A broker with little memory therefore runs all reads on one small pool.

use crate::memory::shares;
use crate::options::Limits;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

/// Runs reads that may block.
pub(crate) struct ReadThreads {
    /// How many reads may run at the same time.
    pub(crate) count: usize,
    /// Only its blocking pool is used. `None`: reads use that of their caller's runtime.
    own: Option<Runtime>,
}

impl ReadThreads {
    pub(crate) fn new(limits: &Limits) -> ReadThreads {
        let count = limits.memory.fit(limits.fetch_reads_max, shares::BYTES_PER_LOG_READ);
        let own = limits.memory.is_tight().then(|| {
            let built =
                Builder::new_current_thread().max_blocking_threads(count).thread_name("reads").build();
            built.expect("a runtime without drivers needs nothing from the system")
        });
        ReadThreads { count, own }
    }

    /// Runs `work`. Any tasks that `work` spawns run on `runtime`.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        runtime: &Handle,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let Some(own) = &self.own else { return runtime.spawn_blocking(work) };
        let runtime = runtime.clone();
        own.spawn_blocking(move || {
            let _entered = runtime.enter();
            work()
        })
    }
}

impl Drop for ReadThreads {
    /// Dropping a runtime would wait for its threads, which a task must not do.
    fn drop(&mut self) {
        if let Some(own) = self.own.take() {
            own.shutdown_background();
        }
    }
}
