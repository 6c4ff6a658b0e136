//! The threads that connections are served on, usually one for each core, each with a runtime of its own.
//!
//! All work of a connection is done on one thread, so that a response wakes no other thread. On a runtime that shares
//! tasks among its threads, each response of a quiet connection wakes several threads, which costs more than the
//! response itself. A new connection goes to the thread with the fewest connections, and stays there.

use std::sync::Arc;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The threads. Dropping this ends them, and all tasks on them.
pub(crate) struct Workers {
    workers: Vec<Worker>,
    _ended: DropGuard,
}

struct Worker {
    runtime: Handle,
    /// Counts the connections: there is one reference for each, and this one.
    connections: Arc<()>,
}

/// A connection's assignment to a thread. Counts as one connection there until it is dropped.
pub(crate) struct WorkerSlot {
    pub(crate) runtime: Handle,
    _counted: Arc<()>,
}

impl Workers {
    /// Starts this many threads, each of which first calls `prepare`. Without any, or if the system refuses all of them,
    /// connections are served on the caller's runtime.
    pub(crate) fn start(name: &str, threads: usize, prepare: fn()) -> Workers {
        let ended = CancellationToken::new();
        let start = |number: usize| {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let handle = runtime.handle().clone();
            let ended = ended.clone();
            std::thread::Builder::new().name(format!("{name}-{number}")).spawn(move || {
                prepare();
                runtime.block_on(ended.cancelled());
            })?;
            Ok::<_, std::io::Error>(handle)
        };
        let mut workers = Vec::with_capacity(threads);
        for number in 0..threads {
            match start(number) {
                Ok(runtime) => workers.push(Worker { runtime, connections: Arc::default() }),
                Err(error) => {
                    tracing::warn!(%error, number, "the system gave no thread to serve connections on");
                }
            }
        }
        if workers.is_empty() {
            workers.push(Worker { runtime: Handle::current(), connections: Arc::default() });
        }
        Workers { workers, _ended: ended.drop_guard() }
    }

    /// Assigns a new connection to the thread with the fewest connections.
    pub(crate) fn assign(&self) -> WorkerSlot {
        let worker = self.workers.iter().min_by_key(|worker| Arc::strong_count(&worker.connections));
        let worker = worker.expect("there is at least one");
        WorkerSlot { runtime: worker.runtime.clone(), _counted: Arc::clone(&worker.connections) }
    }
}
