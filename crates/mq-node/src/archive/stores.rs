//! The stores of this broker, and what it knows of their state.

use super::watched::{Failures, OwnDisk, Watched};
use crate::memory::{Budget, MemoryPool, Purpose};
use crate::replicas::views::Views;
use crate::routing::Images;
use crate::shards::inbox::Inboxes;
use mq_archive::{Archive, ArchiveError, Packer, RemoteReader, Status};
use mq_engine::{Input, PartitionView};
use mq_model::archive::ObjectId;
use mq_model::image::Damage;
use mq_store::{Access, Location};
use mq_types::store::Store;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::Semaphore;

/// The memory for objects that are being uploaded.
const UPLOADS_BYTES_MAX: usize = 192 << 20;

/// How many uploads in the background run at once. The others wait without memory, so a backup's uploads pass them.
const BACKGROUND_UPLOADS_COUNT_MAX: usize = 1;

/// For how many partitions objects are inspected at once.
const INSPECTIONS_COUNT_MAX: usize = 8;

/// The options of backups and tiered topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreOptions {
    /// The store. Default: none, but for a single broker [`StoreOptions::DEFAULT_DIRECTORY`].
    pub location: Option<Location>,
    /// The store with the backups of other clusters. Default: the same.
    pub restore_location: Option<Location>,
    /// How both are reached.
    pub access: Access,
    /// Other credentials for the second one.
    pub restore_credentials_file: Option<PathBuf>,
    /// The size at which an object is full. Default 64 MiB.
    pub object_bytes: u64,
    /// How often the collector runs, and for how long garbage stays at least. Default an hour.
    pub collect_interval_ms: u64,
}

impl StoreOptions {
    /// The store of a single broker, in its data directory.
    pub const DEFAULT_DIRECTORY: &str = "archive";
}

impl Default for StoreOptions {
    fn default() -> StoreOptions {
        StoreOptions {
            location: None,
            restore_location: None,
            access: Access::default(),
            restore_credentials_file: None,
            object_bytes: mq_model::archive::OBJECT_BYTES_DEFAULT,
            collect_interval_ms: 3_600_000,
        }
    }
}

/// The stores of this broker.
pub struct Stores {
    /// Where the store is.
    pub location: Option<Location>,
    /// `None` unless the store is on the file system of the data directory.
    own_disk: Option<Arc<OwnDisk>>,
    /// Whether the store is in the data directory, and no other disk is mounted there.
    pub is_in_data_dir: bool,
    /// The store.
    pub own: Option<Arc<dyn Store>>,
    /// The store with the backups of other clusters, if that is another one.
    pub foreign: Option<Arc<dyn Store>>,
    /// The store with the backups of other clusters, without the record of failures. See [`mq_archive::Keeper::notice_store`].
    pub(super) unwatched_foreign: Option<Arc<dyn Store>>,
    pub(super) collect_interval_ms: u64,
    pub(super) images: Arc<Images>,
    pub(super) remote: RemoteReader,
    pub(super) failures: Arc<Failures>,
    /// The damage that this broker has met, and not passed on yet.
    pub(super) unreported: Mutex<BTreeMap<ObjectId, Damage>>,
    pub(super) inspections: Semaphore,
    pub(super) background_uploads: Semaphore,
    pub(super) upload_room: Budget,
    pub(super) packer: Packer,
    pub(super) uploaded_bytes: Counter,
    pub(super) failed_uploads: Counter,
    pub(super) deleted_objects: Counter,
    pub(super) deleted_bytes: Counter,
    pub(super) deleted_manifests: Counter,
    /// Whether the last look has found the archive; `None`: there was none yet.
    seen: Mutex<Option<Result<(), String>>>,
    /// Empty unless this broker leads the controller.
    pub(crate) status: Mutex<Status>,
}

impl Stores {
    /// Reads the credentials, and calls no store. `is_alone`: the broker has no seeds.
    pub(crate) fn open(
        options: &StoreOptions,
        data_dir: &Path,
        is_alone: bool,
        images: Arc<Images>,
        memory: &MemoryPool,
    ) -> Result<Stores, String> {
        // A broker that was alone keeps its directory when others join, or its evicted records would be out of reach.
        let default =
            Some(data_dir.join(StoreOptions::DEFAULT_DIRECTORY)).filter(|path| is_alone || path.is_dir());
        let location = options.location.clone().or(default.map(Location::Directory));
        let credentials_file =
            options.restore_credentials_file.clone().or_else(|| options.access.credentials_file.clone());
        let foreign_access = Access { credentials_file, ..options.access.clone() };
        let device = |path: &Path| {
            Some(std::path::absolute(path).ok()?.ancestors().find_map(|it| it.metadata().ok())?.dev())
        };
        let is_on_own_disk =
            matches!(&location, Some(Location::Directory(path)) if device(path) == device(data_dir));
        let own_disk = is_on_own_disk.then(|| Arc::new(OwnDisk::new(data_dir.to_owned())));
        let is_in_data_dir = is_on_own_disk
            && matches!(&location, Some(Location::Directory(path)) if is_within(path, data_dir));

        let failures = Arc::<Failures>::default();
        let own = location.as_ref().map(|it| mq_store::open(it, &options.access)).transpose()?;
        let foreign =
            options.restore_location.as_ref().map(|it| mq_store::open(it, &foreign_access)).transpose()?;
        let watch = |store, own_disk| -> Arc<dyn Store> {
            Arc::new(Watched { store, failures: Arc::clone(&failures), own_disk })
        };
        Ok(Stores {
            unwatched_foreign: foreign.clone().or_else(|| own.clone()),
            own: own.map(|store| watch(store, own_disk.clone())),
            foreign: foreign.map(|store| watch(store, None)),
            own_disk,
            is_in_data_dir,
            location,
            collect_interval_ms: options.collect_interval_ms,
            images,
            remote: RemoteReader::new(
                memory
                    .limit()
                    .fit(RemoteReader::USUAL_CACHE_BYTES, crate::memory::shares::TIERED_READS_DIVISOR),
            ),
            failures,
            unreported: Mutex::default(),
            inspections: Semaphore::new(INSPECTIONS_COUNT_MAX),
            background_uploads: Semaphore::new(BACKGROUND_UPLOADS_COUNT_MAX),
            upload_room: memory.budget(Purpose::Uploads, UPLOADS_BYTES_MAX),
            packer: Packer::default(),
            uploaded_bytes: Counter::default(),
            failed_uploads: Counter::default(),
            deleted_objects: Counter::default(),
            deleted_bytes: Counter::default(),
            deleted_manifests: Counter::default(),
            seen: Mutex::default(),
            status: Mutex::default(),
        })
    }

    /// The cluster's archive, which need not exist yet.
    ///
    /// # Errors
    /// This broker has no store.
    pub fn archive(&self) -> Result<Archive, ArchiveError> {
        let store = self.own.clone().ok_or(ArchiveError::NoStore)?;
        Ok(Archive { store, id: self.images.current().archive_id().to_owned() })
    }

    /// The archive with this id, which may be another cluster's.
    ///
    /// # Errors
    /// This broker has no store.
    pub fn archive_with(&self, id: &str) -> Result<Archive, ArchiveError> {
        let foreign = self.foreign.as_ref().filter(|_| id != self.images.current().archive_id());
        let store = foreign.or(self.own.as_ref()).cloned().ok_or(ArchiveError::NoStore)?;
        Ok(Archive { store, id: id.to_owned() })
    }

    /// Whether the store is lost together with this broker's data.
    pub fn is_on_own_disk(&self) -> bool {
        self.own_disk.is_some()
    }

    pub(crate) fn set_disk_reserve(&self, reserve_bytes: u64) {
        self.own_disk.iter().for_each(|disk| disk.reserve_bytes.store(reserve_bytes, Ordering::Relaxed));
    }

    /// Checks that a store on this broker's disk has room for what the next backup would upload from here.
    ///
    /// # Errors
    /// The backup does not fit; the text has the numbers.
    pub fn check_room_for_backup(&self, views: &Views) -> Result<(), String> {
        let Some(disk) = &self.own_disk else { return Ok(()) };
        let image = self.images.current();
        let is_backed_up =
            |quorum| image.partition(quorum).is_some_and(|(topic, _)| image.is_backed_up(topic));
        let led = views.select(|quorum, view| view.serving && quorum.is_partition() && is_backed_up(quorum));
        disk.check_room(led.iter().map(|(_, view)| unlisted_bytes(view)).sum())
    }

    /// Looks for the archive, and tells the engines of a change.
    pub(crate) async fn look(&self, inboxes: &Inboxes) -> Result<(), String> {
        let found = async { self.archive()?.check_identity().await }.await.map_err(|error| error.to_string());
        let mut seen = self.seen.lock();
        if seen.replace(found.clone()).map(|before| before.is_ok()) != Some(found.is_ok()) {
            inboxes.iter().for_each(|inbox| inbox.push([Input::ArchiveSeen { is_seen: found.is_ok() }]));
            match &found {
                Ok(()) => {
                    self.failures.forget_all();
                    tracing::info!("the store has this cluster's archive");
                }
                Err(problem) => {
                    tracing::warn!(problem, "nothing is uploaded or evicted until the store works");
                }
            }
        }
        found
    }

    /// Why the store or an upload fails, and about how many bytes this broker has yet to upload.
    pub(crate) fn problem_and_waiting_bytes(&self, views: &Views) -> (Option<String>, u64) {
        let image = self.images.current();
        if !image.catalog.is_open() {
            return (None, 0);
        }
        let uploading =
            views.select(|_, view| view.archive.waiting_bytes > 0 || view.archive.problem.is_some());
        let of_upload = uploading.iter().find_map(|(quorum, view)| {
            let problem = view.archive.problem.as_ref()?;
            Some(format!("{}: {problem}", crate::shards::events::partition_name(&image, *quorum)?))
        });
        let problem =
            self.seen.lock().clone().and_then(Result::err).or(of_upload).or_else(|| self.failures.recent());
        (problem, uploading.iter().map(|(_, view)| view.archive.waiting_bytes).sum())
    }
}

/// Whether a path, which need not exist yet, leads into this directory, also through links.
fn is_within(path: &Path, directory: &Path) -> bool {
    let resolve =
        |path: &Path| std::path::absolute(path).ok()?.ancestors().find_map(|it| it.canonicalize().ok());
    resolve(path).zip(resolve(directory)).is_some_and(|(path, directory)| path.starts_with(directory))
}

/// About how many bytes of a log no object has, if its records are of one size.
fn unlisted_bytes(view: &PartitionView) -> u64 {
    let local_start = view.log_start.max(view.archive.evicted_below);
    let local_count = view.high_watermark.0.saturating_sub(local_start.0);
    let unlisted_count = view.high_watermark.0.saturating_sub(view.archive.listed_end.max(local_start).0);
    (u128::from(view.size_bytes) * u128::from(unlisted_count) / u128::from(local_count.max(1))) as u64
}
