//! Whether the first start in a data directory is still to be completed.
//!
//! A start that fails or is killed before it has applied the state file must not turn a new cluster into an existing one,
//! which would serve without that file. So the directory has an empty marker file until then.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The file that the data directory of every format has.
const META_FILE: &str = "broker.meta";
const MARKER_FILE: &str = ".first-start";

/// Whether a broker has ever started in this directory.
pub(crate) fn has_broker(data_dir: &Path) -> bool {
    data_dir.join(META_FILE).exists()
}

/// Whether the directory has the marker, or is new and so would get it.
pub(crate) fn is_pending(data_dir: &Path) -> bool {
    !has_broker(data_dir) || data_dir.join(MARKER_FILE).exists()
}

/// Stores the marker durably if the directory is new.
pub(crate) fn mark_if_new(data_dir: &Path) -> io::Result<()> {
    if has_broker(data_dir) {
        return Ok(());
    }
    fs::create_dir_all(data_dir)?;
    File::create(data_dir.join(MARKER_FILE))?;
    File::open(data_dir)?.sync_all()
}

/// Removes the marker durably, if the directory has it.
pub(crate) fn complete(data_dir: &Path) -> io::Result<()> {
    match fs::remove_file(data_dir.join(MARKER_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| File::open(data_dir)?.sync_all()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_directory_gets_a_marker_and_keeps_it_until_it_is_removed() {
        let scratch = tempfile::tempdir().unwrap();
        let data_dir = &scratch.path().join("data");
        assert!(is_pending(data_dir));
        mark_if_new(data_dir).unwrap();

        File::create(data_dir.join(META_FILE)).unwrap();
        assert!(is_pending(data_dir));

        complete(data_dir).unwrap();
        mark_if_new(data_dir).unwrap();
        assert!(!is_pending(data_dir));
    }
}
