//! Empty hidden files in the data directory, by which a start knows how the first start was configured.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The file that the data directory of every format has.
const META_FILE: &str = "broker.meta";

/// A fact about a data directory.
#[derive(Clone, Copy)]
pub(crate) enum Marker {
    /// The first start has not yet created the initial user and applied the state file. A start that fails or is killed
    /// must not turn a new cluster into an existing one, which would keep its open mode.
    FirstStart,
}

/// Whether a broker has ever started in this directory.
pub(crate) fn has_broker(data_dir: &Path) -> bool {
    data_dir.join(META_FILE).exists()
}

impl Marker {
    fn name(self) -> &'static str {
        match self {
            Marker::FirstStart => ".first-start",
        }
    }

    /// Whether the directory has the marker, or is new and so would get it.
    pub(crate) fn holds(self, data_dir: &Path) -> bool {
        !has_broker(data_dir) || data_dir.join(self.name()).exists()
    }

    /// Stores the marker durably if the directory is new.
    pub(crate) fn set_if_new(self, data_dir: &Path) -> io::Result<()> {
        if has_broker(data_dir) {
            return Ok(());
        }
        fs::create_dir_all(data_dir)?;
        File::create(data_dir.join(self.name()))?;
        File::open(data_dir)?.sync_all()
    }

    /// Removes the marker durably, if the directory has it.
    pub(crate) fn remove(self, data_dir: &Path) -> io::Result<()> {
        match fs::remove_file(data_dir.join(self.name())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(data_dir)?.sync_all()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_directory_gets_a_marker_and_keeps_it_until_it_is_removed() {
        let scratch = tempfile::tempdir().unwrap();
        let data_dir = &scratch.path().join("data");
        assert!(Marker::FirstStart.holds(data_dir));
        Marker::FirstStart.set_if_new(data_dir).unwrap();

        File::create(data_dir.join(META_FILE)).unwrap();
        assert!(Marker::FirstStart.holds(data_dir));

        Marker::FirstStart.remove(data_dir).unwrap();
        Marker::FirstStart.set_if_new(data_dir).unwrap();
        assert!(!Marker::FirstStart.holds(data_dir));
    }
}
