//! Keeps a consumer's automatic commits behind the records that its client was asked to send before them.
//!
//! An application may send its results without awaiting them. If their input were committed first, a crash would lose both.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use super::{BatchDelivery, Flushing, Shared, delivery::WatchedBatch};
use crate::error::ClientError;

type Entries = Mutex<VecDeque<Entry>>;

/// The consumers of a client, to which its producers report each new batch.
#[derive(Debug, Default)]
pub(crate) struct Ledger(Mutex<Vec<Weak<Entries>>>);

/// The batches that one consumer's next commit must not overtake.
#[derive(Debug)]
pub(crate) struct EarlierSends {
    new: Arc<Entries>,
    /// The batches that a commit is waiting for. Later ones do not join, so a wait that is often cancelled still ends.
    awaited: Option<VecDeque<Entry>>,
}

#[derive(Clone, Debug)]
struct Entry {
    batch: WatchedBatch,
    producer: Weak<Shared>,
}

impl Entry {
    fn is_harmless(&self) -> bool {
        self.batch.has_outcome() && self.batch.unobserved_failure().is_none()
    }
}

impl Ledger {
    pub(crate) fn subscribe(&self) -> EarlierSends {
        let new = Arc::default();
        let mut consumers = lock(&self.0);
        consumers.retain(|consumer| consumer.strong_count() > 0);
        consumers.push(Arc::downgrade(&new));
        EarlierSends { new, awaited: None }
    }

    pub(super) fn add(&self, delivery: &BatchDelivery, producer: &Arc<Shared>) {
        for consumer in lock(&self.0).iter().filter_map(Weak::upgrade) {
            let mut entries = lock(&consumer);
            // Pruning only when the deque would grow takes constant time for each batch.
            if entries.len() == entries.capacity() {
                entries.retain(|entry| !entry.is_harmless());
                let kept_count = entries.len();
                entries.reserve(kept_count);
            }
            entries.push_back(Entry { batch: delivery.watch(), producer: Arc::downgrade(producer) });
        }
    }
}

impl EarlierSends {
    /// Forgets the batches that have their outcomes. The consumer has nothing to commit, so no failure among them concerns it.
    pub(crate) fn forget_settled(&mut self) {
        lock(&self.new).retain(|entry| !entry.batch.has_outcome());
    }

    /// Waits until the batches have their outcomes, and returns a failure that the application has not seen. The future can be
    /// dropped at any time, as long as no records are returned before the next call.
    pub(crate) async fn settle(&mut self) -> Result<(), ClientError> {
        let awaited = self.awaited.get_or_insert_with(|| std::mem::take(&mut lock(&self.new)));
        for entry in awaited.iter_mut().filter(|entry| !entry.batch.has_outcome()) {
            let producer = entry.producer.upgrade();
            let _flushing = producer.as_deref().map(Flushing::begin);
            entry.batch.wait_for_outcome().await;
        }

        let failure = awaited.iter().find_map(|entry| entry.batch.unobserved_failure());
        self.awaited = None;
        failure.map_or(Ok(()), Err)
    }

    /// Whether a call of [`EarlierSends::settle`] was cancelled.
    pub(crate) fn is_settling(&self) -> bool {
        self.awaited.is_some()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
