//! A data directory for a dry run. Unlike a start, this neither creates `lock` nor writes corrected files back.

use super::{
    DataDir, DataDirError, LOCK, META, Meta, ROSTER, decode, decode_roster, failed, flipped_byte, lock,
    read_meta, read_roster, take_lock,
};
use mq_peer::Roster;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The directory of a stopped broker.
pub(super) struct ReadOnlyDataDir {
    pub(super) path: PathBuf,
    pub(super) meta: Meta,
    pub(super) roster: Roster,
    /// `None`: there is no such file, so no broker was running.
    lock: Option<File>,
}

impl ReadOnlyDataDir {
    pub(super) fn open(path: &Path) -> Result<ReadOnlyDataDir, DataDirError> {
        // NFS grants an exclusive lock only on a writable descriptor, which a read-only mount refuses.
        let writable = File::options().read(true).write(true).open(path.join(LOCK));
        let lock = match writable.or_else(|_| File::open(path.join(LOCK))) {
            Ok(file) => Some(take_lock(path, file)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed("open", &path.join(LOCK))(error)),
        };

        let file = path.join(META);
        let meta = decode_in_memory(&file, &fs::read(&file).map_err(failed("read", &file))?, decode)?;
        let roster = read_roster(path, |bytes| decode_in_memory(&path.join(ROSTER), bytes, decode_roster))?;
        Ok(ReadOnlyDataDir { path: path.to_owned(), meta, roster, lock })
    }

    /// Opens the directory for writing, without releasing its lock.
    pub(super) fn into_writable(self) -> Result<DataDir, DataDirError> {
        let held = self.lock.map_or_else(|| lock(&self.path), Ok)?;
        let meta = read_meta(&self.path)?;
        Ok(DataDir { path: self.path, meta, meta_file: Mutex::default(), _lock: held })
    }
}

fn decode_in_memory<T>(
    file: &Path,
    bytes: &[u8],
    decode: fn(&Path, &[u8]) -> Result<T, DataDirError>,
) -> Result<T, DataDirError> {
    decode(file, bytes)
        .or_else(|error| flipped_byte::correct(file, bytes, |tried| decode(file, tried).ok()).ok_or(error))
}
