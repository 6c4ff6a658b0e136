//! Stands between a store and all its users on this broker: each failure reaches health and the log, whoever meets it, and a
//! store on the broker's own disk leaves room for the logs.

use bytes::Bytes;
use bytesize::ByteSize;
use mq_archive::Archive;
use mq_types::store::{Pending, Store, StoreError, Stored};
use parking_lot::Mutex;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// For how long health shows a failure. Whoever is held up by it tries again sooner.
const SHOWN_FOR: Duration = Duration::from_secs(15);
/// At most one failure is logged in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Producers are refused at the disk's reserve, so objects stop at this many reserves.
const RESERVES_LEFT: u64 = 2;

/// The last failure of any store of this broker.
#[derive(Default)]
pub(super) struct Failures {
    last: Mutex<Option<(Instant, String)>>,
    logged_at: Mutex<Option<Instant>>,
}

impl Failures {
    pub(super) fn note(&self, cause: &str) {
        *self.last.lock() = Some((Instant::now(), cause.to_owned()));
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::warn!(cause, "an operation of the store has failed");
        }
    }

    /// Stops showing a failure that has a finding of its own by now.
    pub(super) fn forget(&self, cause: &str) {
        self.last.lock().take_if(|(_, last)| last == cause);
    }

    /// The store is back.
    pub(super) fn forget_all(&self) {
        *self.last.lock() = None;
    }

    pub(super) fn recent(&self) -> Option<String> {
        let last = self.last.lock();
        last.as_ref().filter(|(at, _)| at.elapsed() < SHOWN_FOR).map(|(_, cause)| cause.clone())
    }
}

/// The disk that a store shares with the logs.
pub(super) struct OwnDisk {
    data_dir: PathBuf,
    pub(super) reserve_bytes: AtomicU64,
    /// The size of the objects that are being written.
    writing_bytes: AtomicU64,
}

/// Counts an object as being written until it is dropped.
struct Writing {
    disk: Arc<OwnDisk>,
    size_bytes: u64,
}

impl Drop for Writing {
    fn drop(&mut self) {
        self.disk.writing_bytes.fetch_sub(self.size_bytes, Ordering::Relaxed);
    }
}

impl OwnDisk {
    pub(super) fn new(data_dir: PathBuf) -> OwnDisk {
        OwnDisk { data_dir, reserve_bytes: AtomicU64::new(0), writing_bytes: AtomicU64::new(0) }
    }

    /// Checks that the disk has room for so many bytes of objects.
    pub(super) fn check_room(&self, size_bytes: u64) -> Result<(), String> {
        let measured = rustix::fs::statvfs(&self.data_dir);
        let measured = measured.map_err(|error| format!("the broker's disk cannot be measured: {error}"))?;
        let kept_bytes = RESERVES_LEFT * self.reserve_bytes.load(Ordering::Relaxed);
        let room_bytes = (measured.f_bavail * measured.f_frsize).saturating_sub(kept_bytes);
        if size_bytes <= room_bytes {
            return Ok(());
        }
        Err(format!(
            "{} do not fit: the store is on the broker's own disk, which has room for {} besides the {} that stay free for \
             the logs; free disk space, or set store.url",
            ByteSize(size_bytes),
            ByteSize(room_bytes),
            ByteSize(kept_bytes)
        ))
    }

    fn begin_writing(self: &Arc<Self>, size_bytes: u64) -> Result<Writing, StoreError> {
        let others_bytes = self.writing_bytes.fetch_add(size_bytes, Ordering::Relaxed);
        let writing = Writing { disk: Arc::clone(self), size_bytes };
        self.check_room(others_bytes + size_bytes).map_err(StoreError::Failed)?;
        Ok(writing)
    }
}

pub(super) struct Watched {
    pub(super) store: Arc<dyn Store>,
    pub(super) failures: Arc<Failures>,
    pub(super) own_disk: Option<Arc<OwnDisk>>,
}

impl Watched {
    fn watch<T: 'static>(&self, operation: Pending<T>) -> Pending<T> {
        let failures = Arc::clone(&self.failures);
        Box::pin(async move {
            let outcome = operation.await;
            if let Err(error @ (StoreError::Failed(_) | StoreError::NoDirectory(_))) = &outcome {
                failures.note(&error.to_string());
            }
            outcome
        })
    }
}

impl Store for Watched {
    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        self.put_slowly(key, parts, 0)
    }

    fn put_slowly(&self, key: &str, parts: Vec<Bytes>, duration_ms: u64) -> Pending<()> {
        // Manifests and claims always go through: without them, the collector could not make room.
        let own_disk = self.own_disk.as_ref().filter(|_| Archive::is_object_key(key));
        let size_bytes = parts.iter().map(|part| part.len() as u64).sum();
        let writing = match own_disk.map(|disk| disk.begin_writing(size_bytes)).transpose() {
            Ok(writing) => writing,
            Err(error) => return self.watch(Box::pin(std::future::ready(Err(error)))),
        };

        let put = self.store.put_slowly(key, parts, duration_ms);
        self.watch(Box::pin(async move {
            let _writing = writing;
            put.await
        }))
    }

    fn get(&self, key: &str, bytes: Option<Range<u64>>) -> Pending<Bytes> {
        self.watch(self.store.get(key, bytes))
    }

    fn list(&self, directory: &str) -> Pending<Vec<Stored>> {
        self.watch(self.store.list(directory))
    }

    fn list_after(&self, directory: &str, after: &str) -> Pending<Vec<Stored>> {
        self.watch(self.store.list_after(directory, after))
    }

    fn list_top(&self) -> Pending<Vec<String>> {
        self.watch(self.store.list_top())
    }

    fn delete(&self, key: &str) -> Pending<()> {
        self.watch(self.store.delete(key))
    }
}
