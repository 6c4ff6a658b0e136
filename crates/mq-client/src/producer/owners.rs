//! To whom a send belongs. One caller's failed or stalled send must not repeat or delay the work of another.
//!
//! A send in a handler belongs to that handler, on whichever client it is made. Any other send belongs to its task, which
//! learns of a failure by flushing. The commits of a consumer without a handler wait for the sends of the task that reads it.

use std::{
    cell::RefCell,
    collections::HashMap,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, RwLock},
    thread::{self, ThreadId},
};

use tokio::task;

use super::ledger::{Entry, Ledger};

tokio::task_local! {
    static HANDLER_SENDS: RefCell<Ledger>;
}

type SharedLedger = Arc<Mutex<Ledger>>;

/// The ledgers of the consumers that each caller reads.
static CONSUMERS: LazyLock<RwLock<HashMap<Caller, Vec<SharedLedger>>>> = LazyLock::new(RwLock::default);

/// A task, or a thread that blocks on a future.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Caller {
    Task(task::Id),
    Thread(ThreadId),
}

impl Caller {
    pub(super) fn current() -> Caller {
        task::try_id().map_or_else(|| Caller::Thread(thread::current().id()), Caller::Task)
    }

    /// `None` in a handler, because one task may run many handlers.
    pub(super) fn outside_handlers() -> Option<Caller> {
        in_handler(|_| ()).is_none().then(Caller::current)
    }
}

/// Runs a handler, and returns the sends that it has made.
pub(crate) async fn with_own_sends<T>(handling: impl Future<Output = T>) -> (T, Ledger) {
    let collecting = async { (handling.await, HANDLER_SENDS.with(RefCell::take)) };
    HANDLER_SENDS.scope(RefCell::default(), collecting).await
}

/// Calls `action` with the sends of the running handler, if there is one.
pub(super) fn in_handler<T>(action: impl FnOnce(&mut Ledger) -> T) -> Option<T> {
    HANDLER_SENDS.try_with(|sends| action(&mut sends.borrow_mut())).ok()
}

/// Adds a send to the ledgers of the consumers that this caller reads.
pub(super) fn add_to_consumers(caller: Caller, entry: impl Fn() -> Entry) {
    let consumers = CONSUMERS.read().unwrap_or_else(PoisonError::into_inner);
    for ledger in consumers.get(&caller).into_iter().flatten() {
        lock(ledger).add(entry());
    }
}

/// Collects the sends of the task that reads a consumer.
#[derive(Debug, Default)]
pub(crate) struct ReaderSends {
    ledger: SharedLedger,
    reader: Option<Caller>,
}

impl ReaderSends {
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Collects the sends of the current task from now on, instead of those of the previous one.
    pub(crate) fn follow_current_task(&mut self) {
        let caller = Caller::current();
        if self.reader == Some(caller) {
            return;
        }

        self.stop_following();
        self.reader = Some(caller);
        let mut consumers = CONSUMERS.write().unwrap_or_else(PoisonError::into_inner);
        consumers.entry(caller).or_default().push(Arc::clone(&self.ledger));
    }

    pub(crate) fn stop_following(&mut self) {
        let Some(reader) = self.reader.take() else { return };
        let mut consumers = CONSUMERS.write().unwrap_or_else(PoisonError::into_inner);
        let ledgers = consumers.get_mut(&reader).expect("a followed task has an entry");
        ledgers.retain(|ledger| !Arc::ptr_eq(ledger, &self.ledger));
        if ledgers.is_empty() {
            consumers.remove(&reader);
        }
    }
}

impl Drop for ReaderSends {
    fn drop(&mut self) {
        self.stop_following();
    }
}

pub(super) fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}
