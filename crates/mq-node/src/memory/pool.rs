//! Divides the pool into budgets and caches, and reports their usage.

use super::budget::{Budget, Lender};
use super::buffers::Buffers;
use super::cache::{Cache, CacheEntries, CachePart};
use super::gauge::Gauge;
use super::limit::MemoryLimit;
use super::purpose::Purpose;
use super::waiting::Waiting;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The memory pool of one broker. Clones are handles of the same pool, and the default has no limit.
#[derive(Clone)]
pub struct MemoryPool {
    limit: MemoryLimit,
    lender: Arc<Lender>,
    budgets: Arc<Mutex<Vec<(Purpose, Budget)>>>,
    pub(crate) gauge: Arc<Gauge>,
    pub(super) waiting: Arc<Waiting>,
}

impl MemoryPool {
    /// The pool of a process with this limit.
    pub fn new(limit: MemoryLimit) -> MemoryPool {
        MemoryPool {
            limit,
            lender: Lender::new(limit.pool_bytes()),
            budgets: Arc::default(),
            gauge: Arc::default(),
            waiting: Arc::default(),
        }
    }

    /// The limit of the whole process.
    pub fn limit(&self) -> MemoryLimit {
        self.limit
    }

    /// Adds a budget that never exceeds `cap_bytes`. Its reserve is permanent, so budgets are created only at startup.
    pub fn budget(&self, purpose: Purpose, cap_bytes: usize) -> Budget {
        let budget = Budget::new(&self.lender, cap_bytes, self.set_aside(purpose, cap_bytes));
        self.budgets.lock().push((purpose, budget.clone()));
        budget
    }

    /// Adds reusable buffers of at most `cap_bytes` in all. The pool cannot evict them, so they get only their reserve.
    pub fn buffers(&self, cap_bytes: usize) -> Buffers {
        let reserve_bytes = Purpose::Buffers.reserve_bytes(self.limit.pool_bytes());
        Buffers::new(self.budget(Purpose::Buffers, cap_bytes.min(reserve_bytes)))
    }

    /// Adds a cache of at most `cap_bytes`. Like budgets, caches are created only at startup.
    pub fn cache<T: CacheEntries>(&self, cap_bytes: usize) -> Arc<Cache<T>> {
        Cache::new(&self.lender.idle, cap_bytes, self.set_aside(Purpose::Caches, cap_bytes))
    }

    /// Adds a permanent cache of at most `cap_bytes`, which has one part for each of its owners.
    pub fn cache_parts(&self, cap_bytes: usize, owners_count: usize) -> Vec<CachePart> {
        CachePart::all(&self.lender.idle, cap_bytes, self.set_aside(Purpose::Caches, cap_bytes), owners_count)
    }

    /// The bytes in use, by [`Purpose::label`].
    pub fn usage(&self) -> BTreeMap<&'static str, usize> {
        let mut usage = BTreeMap::from([(Purpose::Caches.label(), self.lender.idle.cached_bytes())]);
        for (purpose, budget) in self.budgets.lock().iter() {
            *usage.entry(purpose.label()).or_default() += budget.used_bytes();
        }
        usage
    }

    /// The memory of the requests that have been received and are not handled yet. Idle connections keep their flow-control
    /// windows without filling them, so the windows count only if some records wait.
    pub(super) fn input_bytes(&self, are_records_waiting: bool) -> usize {
        let holds_input = |purpose: Purpose| {
            purpose.is_for_requests() || (purpose == Purpose::Windows && are_records_waiting)
        };
        let budgets = self.budgets.lock();
        budgets
            .iter()
            .filter(|(purpose, _)| holds_input(*purpose))
            .map(|(_, budget)| budget.used_bytes())
            .sum()
    }

    /// Leaves room for this much stored state, and empties the caches while memory is short.
    pub(super) fn give_way(&self, state_bytes: usize, is_short: bool) {
        let taken_bytes = self.limit.state_in_pool_bytes(state_bytes);
        self.lender.update(|ledger| ledger.set_pressure(taken_bytes, is_short));
    }

    /// Sets a reserve aside, and returns its size.
    fn set_aside(&self, purpose: Purpose, cap_bytes: usize) -> usize {
        let reserve_bytes = purpose.reserve_bytes(self.limit.pool_bytes()).min(cap_bytes);
        self.lender.update(|ledger| ledger.set_aside(reserve_bytes));
        reserve_bytes
    }
}

impl Default for MemoryPool {
    fn default() -> MemoryPool {
        MemoryPool::new(MemoryLimit::default())
    }
}

impl fmt::Debug for MemoryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryPool").field("limit", &self.limit).finish_non_exhaustive()
    }
}
