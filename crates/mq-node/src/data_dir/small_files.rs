//! Files that are read and written as a whole, such as `broker.meta` and `roster`.

use super::{DataDirError, ROSTER, failed, sync_directory};
use crate::data_dir::flipped_byte;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Writes a new file, syncs it, renames it and syncs the directory. After a crash, either the old or the new file is
/// there.
pub(super) fn replace_file(path: &Path, name: &str, bytes: &[u8]) -> Result<(), DataDirError> {
    let (new, file) = (path.join(format!("{name}.new")), path.join(name));
    // The roster has the broker's private key.
    let mode = if name == ROSTER { 0o600 } else { 0o666 };
    let created = File::options().write(true).create(true).truncate(true).mode(mode).open(&new);
    let mut written = created.map_err(failed("create", &new))?;
    written.write_all(bytes).map_err(failed("write", &new))?;
    written.sync_all().map_err(failed("sync", &new))?;
    fs::rename(&new, &file).map_err(failed("rename", &new))?;
    sync_directory(path)
}

/// Decodes the bytes of a small file. If one of them has flipped, corrects that byte, in the file too.
pub(super) fn decode_or_correct<T>(
    path: &Path,
    name: &str,
    bytes: &[u8],
    decode: fn(&Path, &[u8]) -> Result<T, DataDirError>,
    encode: fn(&T) -> Vec<u8>,
) -> Result<T, DataDirError> {
    let file = path.join(name);
    decode(&file, bytes).or_else(|error| {
        let corrected =
            flipped_byte::correct(&file, bytes, |tried| decode(&file, tried).ok()).ok_or(error)?;
        // A full disk must not stop the start: the next one corrects the byte again.
        if let Err(error) = replace_file(path, name, &encode(&corrected)) {
            tracing::warn!(%error, "could not write the corrected file");
        }
        Ok(corrected)
    })
}
