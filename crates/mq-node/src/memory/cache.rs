//! Caches that shrink before any request has to wait.
//!
//! Beyond their reserves, caches divide the memory that no budget has borrowed. A budget that borrows some evicts their
//! oldest entries before it returns the permit. A cache that only its owner can change follows the same rule a moment later,
//! through a [`CachePart`].

use parking_lot::{Mutex, RwLock};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// The contents of a [`Cache`]. Entries must not own permits, since the pool evicts them while it hands one out.
pub trait CacheEntries: Default + Send + 'static {
    /// An evicted entry, which is freed outside the cache's lock.
    type Evicted;

    /// The number of entries.
    fn count(&self) -> usize;
    /// The memory of all entries.
    fn size_bytes(&self) -> usize;
    /// Removes the entry that was added first.
    fn pop_oldest(&mut self) -> Option<Self::Evicted>;
}

/// A cache of any type, as the pool sees it.
trait Shrinkable: Send + Sync {
    fn used_bytes(&self) -> usize;
    fn shrink(&self);
}

/// The memory that is neither reserved nor borrowed, and the caches that use it.
pub(super) struct IdleMemory {
    size_bytes: AtomicUsize,
    caches: RwLock<Vec<Weak<dyn Shrinkable>>>,
    /// The number of caches that divide the memory, including those that consist of [`CachePart`]s.
    caches_count: AtomicUsize,
    /// The memory of all [`CachePart`]s.
    parts_bytes: AtomicUsize,
}

impl IdleMemory {
    pub(super) fn new(size_bytes: usize) -> IdleMemory {
        IdleMemory {
            size_bytes: size_bytes.into(),
            caches: RwLock::default(),
            caches_count: 0.into(),
            parts_bytes: 0.into(),
        }
    }

    pub(super) fn set(&self, size_bytes: usize) {
        self.size_bytes.store(size_bytes, Ordering::Relaxed);
    }

    pub(super) fn shrink_caches(&self) {
        self.caches.read().iter().filter_map(Weak::upgrade).for_each(|cache| cache.shrink());
    }

    pub(super) fn cached_bytes(&self) -> usize {
        let caches = self.caches.read();
        let caches_bytes: usize =
            caches.iter().filter_map(Weak::upgrade).map(|cache| cache.used_bytes()).sum();
        caches_bytes + self.parts_bytes.load(Ordering::Relaxed)
    }

    fn share_bytes(&self) -> usize {
        self.size_bytes.load(Ordering::Relaxed) / self.caches_count.load(Ordering::Relaxed)
    }
}

/// How much memory a cache may have.
struct Allowance {
    cap_bytes: usize,
    reserve_bytes: usize,
    idle: Arc<IdleMemory>,
}

impl Allowance {
    fn new(idle: &Arc<IdleMemory>, cap_bytes: usize, reserve_bytes: usize) -> Allowance {
        idle.caches_count.fetch_add(1, Ordering::Relaxed);
        Allowance { cap_bytes, reserve_bytes, idle: Arc::clone(idle) }
    }

    /// What the pool can spare for the cache now.
    fn spared_bytes(&self) -> usize {
        self.reserve_bytes + self.idle.share_bytes()
    }

    fn bytes_max(&self) -> usize {
        self.cap_bytes.min(self.spared_bytes())
    }
}

/// One of the equal parts of a cache whose entries are kept by their owners, such as the shards.
pub struct CachePart {
    whole: Arc<Allowance>,
    parts_count: usize,
    used_bytes: usize,
}

impl CachePart {
    pub(super) fn all(
        idle: &Arc<IdleMemory>,
        cap_bytes: usize,
        reserve_bytes: usize,
        parts_count: usize,
    ) -> Vec<CachePart> {
        let whole = Arc::new(Allowance::new(idle, cap_bytes, reserve_bytes));
        (0..parts_count)
            .map(|_| CachePart { whole: Arc::clone(&whole), parts_count, used_bytes: 0 })
            .collect()
    }

    /// To be called at least every second. `shrink` evicts the oldest entries down to the given size, and returns the size
    /// of the rest.
    pub fn fit(&mut self, shrink: impl FnOnce(usize) -> usize) {
        let bytes_max = self.whole.bytes_max() / self.parts_count;
        let used_bytes = shrink(bytes_max);
        assert!(used_bytes <= bytes_max, "a cache keeps {used_bytes} bytes, and may have {bytes_max}");

        if used_bytes != self.used_bytes {
            // Atomic additions wrap, so this also subtracts.
            let added_bytes = used_bytes.wrapping_sub(self.used_bytes);
            self.whole.idle.parts_bytes.fetch_add(added_bytes, Ordering::Relaxed);
            self.used_bytes = used_bytes;
        }
    }
}

/// A cache in the pool's memory.
pub struct Cache<T> {
    entries: Mutex<T>,
    /// The size of `entries`, so that a budget takes their lock only to evict.
    used_bytes: AtomicUsize,
    allowance: Allowance,
}

impl<T: CacheEntries> Cache<T> {
    pub(super) fn new(idle: &Arc<IdleMemory>, cap_bytes: usize, reserve_bytes: usize) -> Arc<Cache<T>> {
        let allowance = Allowance::new(idle, cap_bytes, reserve_bytes);
        let cache = Arc::new(Cache { entries: Mutex::default(), used_bytes: 0.into(), allowance });
        idle.caches.write().push(Arc::<Cache<T>>::downgrade(&cache));
        cache
    }

    /// Looks at the entries.
    pub fn read<R>(&self, look: impl FnOnce(&T) -> R) -> R {
        look(&self.entries.lock())
    }

    /// Changes the entries, and evicts those that no longer fit. The newest one stays until a budget needs its memory:
    /// otherwise a large batch would be decompressed again for each of its records.
    pub fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        self.update_keeping(1, change)
    }

    fn update_keeping<R>(&self, kept_count: usize, change: impl FnOnce(&mut T) -> R) -> R {
        let mut evicted = Vec::new();
        let mut entries = self.entries.lock();
        let result = change(&mut entries);

        let bytes_max = self.allowance.bytes_max();
        while entries.size_bytes() > bytes_max && entries.count() > kept_count {
            evicted.push(entries.pop_oldest().expect("the cache has entries"));
        }
        self.used_bytes.store(entries.size_bytes(), Ordering::Relaxed);

        drop(entries);
        drop(evicted);
        result
    }
}

impl<T: CacheEntries> Shrinkable for Cache<T> {
    fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    fn shrink(&self) {
        if self.used_bytes() > self.allowance.spared_bytes() {
            self.update_keeping(0, |_| {});
        }
    }
}
