//! A store in memory, for tests and fuzz targets.

use bytes::Bytes;
use futures::future::ready;
use mq_types::store::{Pending, Store, StoreError, Stored};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// A store whose operations end at once, and never fail.
#[derive(Default)]
pub struct MemStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    downloaded_bytes: AtomicU64,
    gets_count: AtomicU64,
}

impl MemStore {
    /// How many reads there have been.
    pub fn gets_count(&self) -> u64 {
        self.gets_count.load(Ordering::Relaxed)
    }

    /// The bytes that all reads together have returned.
    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes.load(Ordering::Relaxed)
    }
}

impl Store for MemStore {
    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        let whole = if let [only] = &parts[..] { only.clone() } else { parts.concat().into() };
        self.objects.lock().insert(key.to_owned(), whole);
        Box::pin(ready(Ok(())))
    }

    fn get(&self, key: &str, bytes: Option<Range<u64>>) -> Pending<Bytes> {
        self.gets_count.fetch_add(1, Ordering::Relaxed);
        let Some(whole) = self.objects.lock().get(key).cloned() else {
            return Box::pin(ready(Err(StoreError::Missing(key.to_owned()))));
        };
        let asked = bytes.unwrap_or(0..u64::MAX);
        let end = asked.end.min(whole.len() as u64);
        let start = asked.start.min(end);

        self.downloaded_bytes.fetch_add(end - start, Ordering::Relaxed);
        Box::pin(ready(Ok(whole.slice(start as usize..end as usize))))
    }

    fn list(&self, directory: &str) -> Pending<Vec<Stored>> {
        let prefix = format!("{directory}/");
        let objects = self.objects.lock();
        let below = objects.iter().filter(|(key, _)| key.starts_with(&prefix));
        let stored = below.map(|(key, bytes)| Stored { key: key.clone(), size_bytes: bytes.len() as u64 });
        Box::pin(ready(Ok(stored.collect())))
    }

    fn list_top(&self) -> Pending<Vec<String>> {
        let objects = self.objects.lock();
        let names = BTreeSet::from_iter(objects.keys().filter_map(|key| key.split('/').next()));
        Box::pin(ready(Ok(names.into_iter().map(str::to_owned).collect())))
    }

    fn delete(&self, key: &str) -> Pending<()> {
        self.objects.lock().remove(key);
        Box::pin(ready(Ok(())))
    }
}
