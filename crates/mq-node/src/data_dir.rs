//! The data directory: the lock that keeps other processes out, and `broker.meta`, which says whose directory it is.
//!
//! The lock is held for as long as the broker runs. The files below `state/` and `quorums/` belong to `mq-log`.
//!
//! ```text
//! broker.meta, little endian
//!  0 magic "mqbroker"      8 version u16     10 cluster_created u8 (0, 1)    11 length of the cluster id u8
//! 12 crc32 u32 of all other bytes            16 broker id u32                20 directory id, 16 bytes
//! 36 cluster id, UTF-8; empty: the broker belongs to no cluster yet
//! ```
//!
//! `cluster_created` makes it safe to repeat a first start that was interrupted: the file is written with 0 before
//! quorum 0 is created, and with 1 once quorum 0 is durable. So a directory that has lost its quorum 0 is never taken
//! for a new one. A broker that joins a cluster writes 1 at once.

pub(crate) mod cuts;
pub(crate) mod flipped_byte;
mod foreign_files;
mod logs;
pub(crate) mod lost_majority;
mod read_only;
mod small_files;

pub use foreign_files::ConfiguredFiles;

use crate::clock::{self, Clock};
use crate::data_dir::flipped_byte::checksum;
use bytes::Bytes;
use mq_peer::Roster;
use mq_types::{BrokerId, DirectoryId, Level, Levels};
use parking_lot::Mutex;
use small_files::{decode_or_correct, replace_file};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

const LOCK: &str = "lock";
const META: &str = "broker.meta";
const ROSTER: &str = "roster";
/// The name of the file that says that `mqd recover` has begun.
pub(crate) const RECOVERING: &str = "recovering";
/// Directories with a broker's data. They must be empty or absent where `broker.meta` is missing.
const DATA_DIRECTORIES: [&str; 2] = ["state", "quorums"];

const MAGIC: &[u8; 8] = b"mqbroker";
const VERSION: u16 = 1;
const HEAD_BYTES: usize = 36;
const CLUSTER_ID_BYTES_MAX: usize = u8::MAX as usize;

/// A broker that does not start cannot know whether its directory has the last copy of a partition.
const MOVE_AWAY: &str = "Only if other brokers serve all its partitions, you can instead move the data directory \
                         away, keep it, and start again. As a last resort, `mqctl log dump DIR --records` prints its \
                         records for a new cluster";

/// Why a data directory cannot be used. Nothing in it was changed.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The file system refused an operation.
    #[error("could not {action} {}: {error}; {}", .path.display(), advice(.error))]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error. It is part of the message, so not named `source`: programs that print causes would print
        /// it twice.
        error: io::Error,
    },
    /// A symbolic link leads nowhere.
    #[error(
        "{} is a symbolic link to {}, which cannot be reached ({error}); make that directory, mount its disk, or remove the \
         link",
        .link.display(), .target.display()
    )]
    DanglingLink {
        /// The link: the data directory, or a directory above it.
        link: PathBuf,
        /// The path that the link points to.
        target: PathBuf,
        /// The system's error; part of the message, as above.
        error: io::Error,
    },
    /// A file has the name of the data directory.
    #[error("{} is not a directory; the data directory must be one, or not exist yet", .path.display())]
    NotADirectory {
        /// The path of the file.
        path: PathBuf,
    },
    /// The directory of a new broker has files that no broker creates.
    #[error(
        "{} holds other files ({found}) and no broker's data; give mqd a directory of its own: an empty one, or one that \
         does not exist yet",
        .path.display()
    )]
    Occupied {
        /// The data directory.
        path: PathBuf,
        /// Names of some of these files.
        found: String,
    },
    /// The configuration names a file that the broker would overwrite, or that would overwrite one of the broker's.
    #[error("{key} is {}, but {} belongs to the broker; choose another name", .path.display(), .own.display())]
    OwnFile {
        /// The key in the configuration.
        key: &'static str,
        /// The key's value.
        path: PathBuf,
        /// The broker's file or directory.
        own: PathBuf,
    },
    /// Another process holds the lock.
    #[error(
        "another mqd is using the data directory {}; stop it first, or give this one a directory of its own",
        .path.display()
    )]
    Locked {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory has a broker's data, but no `broker.meta` that says whose.
    #[error(
        "{} has a {found}/ but no broker.meta, so the broker that owns this data is unknown; restore broker.meta. \
         {MOVE_AWAY}",
        .path.display()
    )]
    MetaMissing {
        /// The data directory.
        path: PathBuf,
        /// The name of a directory with data.
        found: &'static str,
    },
    /// `broker.meta` is damaged, or not written by mq.
    #[error("{} is damaged ({problem}); restore it from a copy. {MOVE_AWAY}", .path.display())]
    MetaDamaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        problem: &'static str,
    },
    /// `roster` is damaged.
    #[error(
        "{} is damaged; on a single broker, or for `mqd recover`, move only this file away. If other brokers serve \
         all its partitions, move the whole data directory away, keep it, and start again",
        .path.display()
    )]
    RosterDamaged {
        /// The file.
        path: PathBuf,
    },
    /// A newer version of mq wrote `broker.meta`.
    #[error("{} has format version {version}, and this mq reads up to {VERSION}: start a newer mq", .path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The version of its format.
        version: u16,
    },
    /// The directory has format 1, and the copy of a segment would not fit on its disk.
    #[error(
        "{} has format 1, and its conversion needs {needed_bytes} bytes of free space, but there are {available_bytes}; \
         free some, or delete records with the mq that wrote it, and start again",
        .path.display()
    )]
    NoRoomToConvert {
        /// The data directory.
        path: PathBuf,
        /// The free space that the conversion needs.
        needed_bytes: u64,
        /// The free space that there is.
        available_bytes: u64,
    },
    /// The cluster has a level that this version does not support.
    #[error(
        "{} belongs to a cluster with level {level}, and this mq supports {}: start a version that supports it",
        .path.display(), Levels::SUPPORTED
    )]
    OtherLevel {
        /// The data directory.
        path: PathBuf,
        /// The cluster's level.
        level: Level,
    },
    /// The directory is half way from one cluster to another.
    #[error("`mqd recover` was interrupted in {}; run it again", .path.display())]
    Recovering {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory belongs to another broker.
    #[error(
        "{} belongs to broker {recorded}, and this is broker {asked}; start it with --broker-id {recorded}, or give it \
         another directory",
        .path.display()
    )]
    OtherBroker {
        /// The data directory.
        path: PathBuf,
        /// The broker id in `broker.meta`.
        recorded: BrokerId,
        /// The id that this broker was started with.
        asked: BrokerId,
    },
}

/// The content of `broker.meta`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meta {
    pub(crate) cluster_id: String,
    /// The broker's id.
    pub broker_id: BrokerId,
    pub(crate) directory_id: DirectoryId,
    /// Quorum 0 is durable, and is never created again.
    pub(crate) cluster_created: bool,
}

impl Meta {
    /// For a new directory, whose id is drawn here.
    pub(crate) fn fresh(broker_id: BrokerId) -> Meta {
        let directory_id = DirectoryId(uuid::Uuid::new_v4().into_bytes());
        Meta { cluster_id: String::new(), broker_id, directory_id, cluster_created: false }
    }
}

/// The data directory of a running broker. No other process can use it until this is dropped.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    meta: Meta,
    /// Held while `broker.meta` is read or written, so that a correction never replaces a newer file.
    meta_file: Mutex<()>,
    /// The system releases the lock when the file is closed, however this process ends.
    _lock: File,
}

impl DataDir {
    /// Creates the directory if it is missing, locks it, and reads `broker.meta`. In an empty directory, writes
    /// `broker.meta` with the ids in `fresh`, which the caller has drawn.
    pub(crate) fn open(path: &Path, fresh: &Meta) -> Result<DataDir, DataDirError> {
        DataDir::open_with(path, fresh, &[])
    }

    /// Like [`DataDir::open`], but a new directory may hold the `configured` files, whose paths are relative to it.
    fn open_with(path: &Path, fresh: &Meta, configured: &[PathBuf]) -> Result<DataDir, DataDirError> {
        assert!(!fresh.cluster_created, "a cluster is created by quorum 0, not by opening a directory");
        create(path)?;
        foreign_files::refuse(path, configured)?;
        let lock = lock(path)?;
        let meta = match fs::read(path.join(META)) {
            Ok(bytes) => decode_or_correct(path, META, &bytes, decode, encode)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                refuse_data_without_meta(path)?;
                replace_file(path, META, &encode(fresh))?;
                fresh.clone()
            }
            Err(error) => return Err(failed("read", &path.join(META))(error)),
        };
        if path.join(RECOVERING).exists() {
            return Err(DataDirError::Recovering { path: path.to_owned() });
        }
        if meta.broker_id != fresh.broker_id {
            let (recorded, asked) = (meta.broker_id, fresh.broker_id);
            return Err(DataDirError::OtherBroker { path: path.to_owned(), recorded, asked });
        }
        Ok(DataDir { path: path.to_owned(), meta, meta_file: Mutex::default(), _lock: lock })
    }

    /// Creates or replaces a small file, durably.
    pub(crate) fn write_file(&self, name: &str, bytes: &[u8]) -> Result<(), DataDirError> {
        replace_file(&self.path, name, bytes)
    }

    /// Deletes a file, durably.
    pub(crate) fn remove_file(&self, name: &str) -> Result<(), DataDirError> {
        let file = self.path.join(name);
        fs::remove_file(&file).map_err(failed("delete", &file))?;
        sync_directory(&self.path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The content of `broker.meta` when the directory was opened.
    pub(crate) fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Opens the file `clock`.
    pub(crate) fn open_clock(&self, pause_ms: u64) -> Result<Clock, DataDirError> {
        let failed = failed("read or write", &self.path.join(clock::NAME));
        Clock::open(&self.path, !self.meta.cluster_created, pause_ms).map_err(failed)
    }

    /// Reads `broker.meta` again, and corrects a flipped byte in the file.
    pub(crate) fn read_meta(&self) -> Result<Meta, DataDirError> {
        let _held = self.meta_file.lock();
        read_meta(&self.path)
    }

    /// Replaces `broker.meta`, durably.
    pub(crate) fn write_meta(&self, meta: &Meta) -> Result<(), DataDirError> {
        let _held = self.meta_file.lock();
        replace_file(&self.path, META, &encode(meta))
    }

    /// Reads the file `roster`, and checks that this version supports the cluster's level.
    pub(crate) fn read_roster(&self) -> Result<Roster, DataDirError> {
        read_roster(&self.path, |bytes| {
            decode_or_correct(&self.path, ROSTER, bytes, decode_roster, Roster::encode)
        })
    }

    /// Replaces the file `roster`, durably.
    pub(crate) fn write_roster(&self, roster: &Roster) -> Result<(), DataDirError> {
        replace_file(&self.path, ROSTER, &roster.encode())
    }
}

/// Creates the directory and all missing directories above it, durably. Otherwise a power cut could remove the
/// directory's name, and with it everything synced inside.
fn create(path: &Path) -> Result<(), DataDirError> {
    // The parent of a relative path of one component is the empty path, which means the working directory.
    let parent_of = |path: &Path| match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => PathBuf::from("."),
        Some(parent) => parent.to_owned(),
        None => path.to_owned(),
    };
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    path.ancestors().try_for_each(refuse_dangling_link)?;
    if fs::metadata(path).is_ok_and(|found| !found.is_dir()) {
        return Err(DataDirError::NotADirectory { path: path.to_owned() });
    }
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    fs::create_dir_all(path).map_err(failed("create", path))?;
    missing.into_iter().rev().try_for_each(|made| sync_directory(&parent_of(made)))
}

/// Without this check, creating the directory would fail with "File exists", which helps nobody.
fn refuse_dangling_link(path: &Path) -> Result<(), DataDirError> {
    match (fs::read_link(path), fs::metadata(path)) {
        (Ok(target), Err(error)) => Err(DataDirError::DanglingLink { link: path.to_owned(), target, error }),
        _ => Ok(()),
    }
}

fn lock(path: &Path) -> Result<File, DataDirError> {
    let file = path.join(LOCK);
    let mut options = OpenOptions::new();
    let lock = options.read(true).write(true).create(true).truncate(false).open(&file);
    take_lock(path, lock.map_err(failed("open", &file))?)
}

fn take_lock(path: &Path, lock: File) -> Result<File, DataDirError> {
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(DataDirError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(error)) => Err(failed("lock", &path.join(LOCK))(error)),
    }
}

/// Refuses a directory that has a broker's data but no `broker.meta`. A new cluster there would hide the old data.
fn refuse_data_without_meta(path: &Path) -> Result<(), DataDirError> {
    for found in DATA_DIRECTORIES {
        let directory = path.join(found);
        match fs::read_dir(&directory).map(|mut entries| entries.next()) {
            Ok(Some(_)) => return Err(DataDirError::MetaMissing { path: path.to_owned(), found }),
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed("read", &directory)(error));
            }
            Ok(None) | Err(_) => {}
        }
    }
    Ok(())
}

fn sync_directory(path: &Path) -> Result<(), DataDirError> {
    let directory = File::open(path).map_err(failed("open", path))?;
    directory.sync_all().map_err(failed("sync", path))
}

fn read_meta(path: &Path) -> Result<Meta, DataDirError> {
    let file = path.join(META);
    decode_or_correct(path, META, &fs::read(&file).map_err(failed("read", &file))?, decode, encode)
}

fn read_roster(
    path: &Path,
    decode: impl Fn(&[u8]) -> Result<Roster, DataDirError>,
) -> Result<Roster, DataDirError> {
    let file = path.join(ROSTER);
    let roster = match fs::read(&file) {
        Ok(bytes) => decode(&bytes)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Roster::default(),
        Err(error) => return Err(failed("read", &file)(error)),
    };
    match roster.cluster_level.filter(|level| !Levels::SUPPORTED.contains(*level)) {
        Some(level) => Err(DataDirError::OtherLevel { path: path.to_owned(), level }),
        None => Ok(roster),
    }
}

fn decode_roster(path: &Path, bytes: &[u8]) -> Result<Roster, DataDirError> {
    Roster::decode(&Bytes::copy_from_slice(bytes))
        .map_err(|_| DataDirError::RosterDamaged { path: path.to_owned() })
}

fn encode(meta: &Meta) -> Vec<u8> {
    let cluster_id = meta.cluster_id.as_bytes();
    let length = u8::try_from(cluster_id.len()).expect("a handshake refuses longer cluster ids");
    let mut bytes = Vec::with_capacity(HEAD_BYTES + cluster_id.len());
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&[u8::from(meta.cluster_created), length]);
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&meta.broker_id.0.to_le_bytes());
    bytes.extend_from_slice(&meta.directory_id.0);
    bytes.extend_from_slice(cluster_id);
    let checksum = checksum(&bytes);
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    assert!(bytes.len() <= HEAD_BYTES + CLUSTER_ID_BYTES_MAX);
    bytes
}

fn decode(path: &Path, bytes: &[u8]) -> Result<Meta, DataDirError> {
    let damaged = |problem| DataDirError::MetaDamaged { path: path.to_owned(), problem };
    let (head, cluster_id) = bytes.split_at_checked(HEAD_BYTES).ok_or(damaged("it is too short"))?;
    if head[..8] != MAGIC[..] {
        return Err(damaged("it does not begin with \"mqbroker\""));
    }
    let version = u16::from_le_bytes([head[8], head[9]]);
    if version > VERSION {
        return Err(DataDirError::NewerFormat { path: path.to_owned(), version });
    }
    if u32::from_le_bytes([head[12], head[13], head[14], head[15]]) != checksum(bytes) {
        return Err(damaged("its checksum does not match"));
    }
    if cluster_id.len() != usize::from(head[11]) {
        return Err(damaged("its length is wrong"));
    }
    let cluster_id = std::str::from_utf8(cluster_id).map_err(|_| damaged("its cluster id is not text"))?;
    let broker_id = BrokerId(u32::from_le_bytes([head[16], head[17], head[18], head[19]]));
    let directory_id = DirectoryId::from_slice(&head[20..HEAD_BYTES]).expect("the range has 16 bytes");
    Ok(Meta { cluster_id: cluster_id.to_owned(), broker_id, directory_id, cluster_created: head[10] == 1 })
}

/// What to do about an error of the file system.
fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => {
            "its file system is mounted read-only: mount it writable, or name another data directory"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "there is no space left for this user: free some, or name another data directory"
        }
        io::ErrorKind::NotADirectory => "a part of this path is a file: name another data directory",
        _ => {
            "the directory must exist or be creatable, and all in it must be readable and writable by this user"
        }
    }
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError + use<> {
    let path = path.to_owned();
    move |error| DataDirError::Io { action, path, error }
}

#[cfg(test)]
mod tests;
