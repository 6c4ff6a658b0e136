//! Sends the progress that handlers report, without making them wait.

use std::{
    collections::{HashMap, hash_map::Entry},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use mq_proto::v1::ReportProgressRequest;
use tokio::runtime::Handle;

use crate::client::Client;

/// The longest text that a broker takes.
const PROGRESS_BYTES_MAX: usize = 1_024;

/// Serves all jobs of a worker.
pub(super) struct ProgressReporter {
    client: Client,
    group: String,
    /// Lets a handler report from a thread that has no runtime.
    runtime: Handle,
    /// The lock token of each job that has a call in flight, with the text that is to follow.
    next_texts: Mutex<HashMap<Bytes, Option<String>>>,
}

/// A handler that logs its job should not get the state of the whole client.
impl fmt::Debug for ProgressReporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProgressReporter").finish_non_exhaustive()
    }
}

impl ProgressReporter {
    pub(super) fn new(client: Client, group: &str) -> ProgressReporter {
        ProgressReporter {
            client,
            group: group.to_owned(),
            runtime: Handle::current(),
            next_texts: Mutex::default(),
        }
    }

    pub(super) fn report(self: &Arc<Self>, lock_token: &Bytes, mut text: String) {
        text.truncate(text.floor_char_boundary(PROGRESS_BYTES_MAX));

        let is_first = self.lock().insert(lock_token.clone(), Some(text)).is_none();
        if is_first {
            self.runtime.spawn(Arc::clone(self).send_all(lock_token.clone()));
        }
    }

    async fn send_all(self: Arc<Self>, lock_token: Bytes) {
        while let Some(progress) = self.take_text(&lock_token) {
            let request =
                ReportProgressRequest { group: self.group.clone(), lock_token: lock_token.clone(), progress };
            // Progress may be lost, and the worker's stream tells the handler of a lost lock.
            let _ = self.client.command(request, rpc!(job.report_progress)).await;
        }
    }

    /// Forgets the job if it has no further text.
    fn take_text(&self, lock_token: &Bytes) -> Option<String> {
        let mut next_texts = self.lock();
        let Entry::Occupied(mut entry) = next_texts.entry(lock_token.clone()) else { return None };
        entry.get_mut().take().or_else(|| entry.remove())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Bytes, Option<String>>> {
        self.next_texts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
