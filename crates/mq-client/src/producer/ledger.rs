//! Keeps a consumer's automatic commits behind the records that its client was asked to send before them.
//!
//! An application may send its results without awaiting them. If their input were committed first, a crash would lose both.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use super::{BatchDelivery, Shared, delivery::WatchedBatch};
use crate::error::ClientError;

type Entries = Mutex<VecDeque<Entry>>;

/// The consumers of a client, to which its producers report each new batch.
#[derive(Debug, Default)]
pub(crate) struct Ledger(Mutex<Vec<Weak<Entries>>>);

/// The batches that one consumer's next commit must not overtake.
#[derive(Debug)]
pub(crate) struct EarlierSends {
    new: Arc<Entries>,
    /// The batches that a postponed commit is waiting for. Later ones do not join, or a busy producer would postpone it for ever.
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

    /// Makes a commit wait for all batches so far, and has them sent without lingering.
    pub(crate) fn begin_settling(&mut self) {
        let mut new = std::mem::take(&mut *lock(&self.new));
        let unsettled = new.iter().filter(|entry| !entry.batch.has_outcome());
        for producer in unsettled.filter_map(|entry| entry.producer.upgrade()) {
            producer.accumulator().close_open_batches();
            producer.wake.notify_one();
        }
        self.awaited.get_or_insert_default().append(&mut new);
    }

    /// Whether a commit is waiting for batches.
    pub(crate) fn is_settling(&self) -> bool {
        self.awaited.is_some()
    }

    /// Waits until the batches of the waiting commit have their outcomes. The future can be dropped at any time.
    pub(crate) async fn settled(&mut self) {
        let Some(awaited) = &mut self.awaited else { return };
        // The consumer polls this for each response, so it must not look at the same successful batches again and again.
        while awaited.front().is_some_and(Entry::is_harmless) {
            awaited.pop_front();
        }
        for entry in awaited.iter_mut().filter(|entry| !entry.batch.has_outcome()) {
            entry.batch.wait_for_outcome().await;
        }
    }

    /// Ends the wait after [`EarlierSends::settled`], and returns a failure that the application has not seen.
    pub(crate) fn finish_settling(&mut self) -> Result<(), ClientError> {
        let awaited = self.awaited.take().unwrap_or_default();
        assert!(awaited.iter().all(|entry| entry.batch.has_outcome()), "a commit would overtake a batch");
        awaited.iter().find_map(|entry| entry.batch.unobserved_failure()).map_or(Ok(()), Err)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
