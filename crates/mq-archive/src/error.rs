//! Why work with an archive has failed.

use mq_model::api::Error;
use mq_types::store::StoreError;
use mq_types::{Level, Levels, Offset, QuorumId};
use std::ops::Range;

/// When a client should try again after the store has failed, in ms.
const STORE_RETRY_MS: u32 = 1_000;

/// Why work with an archive has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what each variant and field is")]
pub enum ArchiveError {
    #[error(
        "no object store is configured; start all brokers with the same --store (store.url), a bucket or a shared directory"
    )]
    NoStore,
    #[error("{cause}")]
    StoreFailed { cause: String },
    #[error(
        "the store lacks {key}: it is not shared by all brokers, it is not mounted, or a lifecycle rule deletes its \
         objects; if it is permanently lost, run `mqctl store replace`"
    )]
    NoIdentity { key: String },
    #[error("readers wait for {size_bytes} bytes from the store already")]
    TooManyDownloads { size_bytes: usize },
    #[error("{cause}")]
    ControllerFailed { cause: String },
    #[error("{name}: {cause}")]
    QuorumFailed { quorum: QuorumId, name: String, cause: String },
    #[error("the log cannot be read: {cause}")]
    LogUnreadable { cause: String },
    #[error(
        "backup {number} needs room for {name}, and a disk of the standby is full; free disk space there, or purge a topic \
         or delete records on the primary"
    )]
    NoRoom { number: u64, name: String },
    /// The cluster has changed under an attempt. The next one can succeed.
    #[error("{what}")]
    Overtaken { what: &'static str },

    #[error("{key} is missing in the store")]
    Missing { key: String },
    #[error("{key} is corrupt in the store")]
    Corrupt { key: String },
    #[error(
        "objects that are missing in the store, or have another size: {count}; the first is {key}, with the offsets {} to {} \
         of {partition}", offsets.start, offsets.end.0 - 1
    )]
    ObjectsMissing { count: usize, key: String, partition: String, offsets: Range<Offset> },
    #[error("no object has the offsets {} to {}; trim them to continue without them", offsets.start, offsets.end.0 - 1)]
    NotCovered { offsets: Range<Offset> },
    #[error("transaction outcomes are unknown because of corruption; delete the records below offset {end}")]
    OutcomesUnknown { end: Offset },
    #[error("the queues of topic {topic:?} cannot be read")]
    QueuesCorrupt { topic: String },
    #[error("backup {number} cannot be read: {cause}; run `mqctl backup delete {number}`")]
    BackupUnreadable { number: u64, cause: Box<ArchiveError> },

    #[error("{key} has format {found}, and this version reads format {known}; use a newer mq")]
    NewerFormat { key: String, found: u32, known: u32 },
    #[error(
        "{key} is from a cluster of level {level}, and this version supports {}; use a newer mq",
        Levels::SUPPORTED
    )]
    NewerLevel { key: String, level: Level },
    #[error("the backup has level {backup}, and the cluster {cluster}; run `mqctl cluster raise-level`")]
    ClusterLevelTooLow { backup: Level, cluster: Level },
    #[error("the store has no backups")]
    NoBackups,
    #[error("the store has no such backup; see `mqctl backup list`")]
    NoSuchBackup,
    #[error("backup {number} has no topic {topic:?}; try an earlier one")]
    NoSuchTopic { number: u64, topic: String },
    #[error("{why}: {}", candidates.join("; "))]
    Ambiguous { why: &'static str, candidates: Vec<String> },
    #[error(
        "backup {number} lacks {lacks}; restore another backup, or the rest of this one with --skip-damaged"
    )]
    Incomplete { number: u64, lacks: String },
    #[error("{cause}; `mqctl backup verify --deep` lists all damage, and --skip-damaged restores the rest")]
    RestoreMetDamage { cause: Box<ArchiveError> },
    #[error("a standby cannot apply backup {number}: {why}")]
    NotForStandby { number: u64, why: String },
}

impl ArchiveError {
    /// Whether the same work can succeed later without any change to the archive.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            ArchiveError::NoStore
                | ArchiveError::StoreFailed { .. }
                | ArchiveError::NoIdentity { .. }
                | ArchiveError::TooManyDownloads { .. }
                | ArchiveError::ControllerFailed { .. }
                | ArchiveError::QuorumFailed { .. }
                | ArchiveError::LogUnreadable { .. }
                | ArchiveError::NoRoom { .. }
                | ArchiveError::Overtaken { .. }
        )
    }

    /// Whether the store works, and an object in it is missing or corrupt.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            ArchiveError::Missing { .. } | ArchiveError::Corrupt { .. } | ArchiveError::ObjectsMissing { .. }
        )
    }

    /// The error for a client that has read from this offset.
    pub fn of_read(self, offset: Offset) -> Error {
        if self.is_temporary() {
            Error::Overloaded { problem: self.to_string(), retry_after_ms: STORE_RETRY_MS }
        } else {
            Error::CorruptLog { offset, what: self.to_string() }
        }
    }

    pub(crate) fn corrupt(key: &str) -> ArchiveError {
        ArchiveError::Corrupt { key: key.to_owned() }
    }
}

/// The text of an error of the cluster, without the advice for clients to try again.
pub(crate) fn cause_of(error: Error) -> String {
    match error {
        Error::Overloaded { problem, .. } => problem,
        error => error.to_string(),
    }
}

impl From<StoreError> for ArchiveError {
    fn from(error: StoreError) -> ArchiveError {
        match error {
            StoreError::Missing(key) => ArchiveError::Missing { key },
            StoreError::NoDirectory(_) => ArchiveError::StoreFailed { cause: error.to_string() },
            StoreError::Failed(cause) => ArchiveError::StoreFailed { cause },
        }
    }
}

impl From<Error> for ArchiveError {
    fn from(error: Error) -> ArchiveError {
        ArchiveError::ControllerFailed { cause: cause_of(error) }
    }
}
