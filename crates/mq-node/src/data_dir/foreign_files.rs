//! Tells which files in a data directory are the broker's own, which ones its configuration has put there, and which
//! ones are foreign.

use super::{DATA_DIRECTORIES, DataDir, DataDirError, LOCK, META, Meta, RECOVERING, ROSTER, failed};
use crate::clock;
use mq_types::BrokerId;
use std::ffi::OsStr;
use std::fs;
use std::path::{Component, Path, PathBuf};

/// What a broker creates in its data directory, besides [`DATA_DIRECTORIES`].
const OTHER_OWN_FILES: [&str; 13] = [
    LOCK,
    META,
    ROSTER,
    RECOVERING,
    mq_types::SOCKET_FILE,
    "ballast",
    "deleting",
    "quarantine",
    mq_log::repair::CUTS_DIRECTORY,
    mq_log::format_1::MARKER,
    mq_log::ScrubProgress::FILE_NAME,
    clock::NAME,
    crate::security::key_cache::NAME,
];
/// A directory that new file systems have at their root.
const LOST_AND_FOUND: &str = "lost+found";
/// Foreign files that an error message names.
const FOREIGN_FILES_SHOWN_MAX_COUNT: usize = 3;
/// Symbolic links that are followed in a row, as in Linux.
const LINKS_MAX_COUNT: usize = 40;

/// The files and directories that the configuration names inside the data directory, such as the audit log. The data
/// directory is often the only place where a service or a container can keep a file.
#[derive(Debug)]
pub struct ConfiguredFiles {
    data_dir: PathBuf,
    /// Relative to the data directory.
    inside: Vec<PathBuf>,
}

impl ConfiguredFiles {
    /// Picks those of `files` that lie in the data directory. Each comes with its key in the configuration. Changes
    /// nothing on the disk.
    ///
    /// # Errors
    /// One of the files has the place of a file of the broker, so that one would overwrite the other.
    pub fn find(data_dir: &Path, files: &[(&'static str, PathBuf)]) -> Result<ConfiguredFiles, DataDirError> {
        let mut inside = Vec::new();
        for (key, path) in files {
            for relative in paths_inside(data_dir, path) {
                if let Some(name) = relative.iter().next().filter(|name| is_own(name)) {
                    return Err(DataDirError::OwnFile { key, path: path.clone(), own: data_dir.join(name) });
                }
                inside.push(relative);
            }
        }
        Ok(ConfiguredFiles { data_dir: data_dir.to_owned(), inside })
    }

    /// Makes a new data directory this broker's, so that the start does not take the configured files for foreign ones.
    /// Call this before creating any of them. Does nothing if none lies there.
    ///
    /// # Errors
    /// The directory cannot be used, for example because it holds foreign files too.
    pub fn claim_data_dir(&self, broker_id: BrokerId) -> Result<(), DataDirError> {
        if self.inside.is_empty() || self.data_dir.join(META).exists() {
            return Ok(());
        }
        DataDir::open_with(&self.data_dir, &Meta::fresh(broker_id), &self.inside).map(drop)
    }

    /// Creates the missing directories between the data directory and this file, if the file lies there.
    ///
    /// # Errors
    /// The file system has refused.
    pub fn create_directory_of(&self, file: &Path) -> Result<(), DataDirError> {
        let inside = paths_inside(&self.data_dir, file);
        let mut parents = inside.iter().filter_map(|relative| relative.parent());
        parents.try_for_each(|parent| super::create(&self.data_dir.join(parent)))
    }
}

/// Refuses a directory with files that no broker creates, such as a folder of documents: in a data directory, deleting
/// a file loses records. Hidden files, those that a file system has at its root, and `configured` ones are accepted.
pub(super) fn refuse(path: &Path, configured: &[PathBuf]) -> Result<(), DataDirError> {
    if path.join(META).exists() {
        return Ok(());
    }
    let mut foreign_files = foreign_files(path, Path::new(""), configured)?;
    if foreign_files.is_empty() {
        return Ok(());
    }
    foreign_files.sort();
    let more = foreign_files.len() > FOREIGN_FILES_SHOWN_MAX_COUNT;
    foreign_files.truncate(FOREIGN_FILES_SHOWN_MAX_COUNT);
    let found = foreign_files.join(", ") + if more { ", …" } else { "" };
    Err(DataDirError::Occupied { path: path.to_owned(), found })
}

/// The foreign files in a directory, which is given relative to the data directory.
fn foreign_files(
    data_dir: &Path,
    directory: &Path,
    configured: &[PathBuf],
) -> Result<Vec<String>, DataDirError> {
    let path = data_dir.components().chain(directory.components()).collect::<PathBuf>();
    let mut found = Vec::new();
    for entry in fs::read_dir(&path).map_err(failed("read", &path))? {
        let entry = entry.map_err(failed("read", &path))?;
        let name = entry.file_name();
        let relative = directory.join(&name);
        let is_accepted = is_own(relative.as_os_str())
            || name == LOST_AND_FOUND
            || relative == Path::new(crate::archive::StoreOptions::DEFAULT_DIRECTORY)
            || name.as_encoded_bytes().starts_with(b".")
            || configured.iter().any(|file| is_same_or_rotated(&relative, file));
        if is_accepted {
            continue;
        }
        if !configured.iter().any(|file| file.starts_with(&relative)) {
            found.push(relative.display().to_string());
        } else if entry.file_type().map_err(failed("read", &path))?.is_dir() {
            found.extend(foreign_files(data_dir, &relative, configured)?);
        }
    }
    Ok(found)
}

/// Whether a broker creates a file of this name. Small files are written as `NAME.new` first.
fn is_own(name: &OsStr) -> bool {
    let name = name.to_str().map(|name| name.strip_suffix(".new").unwrap_or(name));
    name.is_some_and(|name| DATA_DIRECTORIES.contains(&name) || OTHER_OWN_FILES.contains(&name))
}

/// Whether `found` is this file, or an older part of it such as `audit.log.2.gz` or `audit.log-20260101`. Those stay
/// when the data of a broker is wiped.
fn is_same_or_rotated(found: &Path, file: &Path) -> bool {
    let suffix = found.as_os_str().as_encoded_bytes().strip_prefix(file.as_os_str().as_encoded_bytes());
    matches!(suffix, Some([] | [b'.' | b'-', b'0'..=b'9', ..]))
}

/// The paths, relative to the data directory, by which `file` lies inside: as it is written, and where its symbolic
/// links lead.
fn paths_inside(data_dir: &Path, file: &Path) -> Vec<PathBuf> {
    let data_dir = resolve(data_dir, LINKS_MAX_COUNT);
    let written = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    let inside = |path: PathBuf| {
        let above = path.ancestors().skip(1).find(|above| resolve(above, LINKS_MAX_COUNT) == data_dir)?;
        let relative = path.strip_prefix(above).ok()?;
        let leads_down = relative.components().all(|part| matches!(part, Component::Normal(_)));
        leads_down.then(|| relative.to_owned())
    };
    [written, resolve(file, LINKS_MAX_COUNT)].into_iter().filter_map(inside).collect()
}

/// The absolute path without `..` and symbolic links. Unlike [`fs::canonicalize`], accepts parts that do not exist yet.
fn resolve(path: &Path, links_max_count: usize) -> PathBuf {
    let mut resolved = PathBuf::new();
    for part in std::path::absolute(path).as_deref().unwrap_or(path).components() {
        if part == Component::ParentDir {
            resolved.pop();
            continue;
        }
        let next = resolved.join(part);
        resolved = match (fs::canonicalize(&next), fs::read_link(&next)) {
            (Ok(existing), _) => existing,
            // A link to itself fails with another error, and is not followed.
            (Err(error), Ok(target))
                if error.kind() == std::io::ErrorKind::NotFound && links_max_count > 0 =>
            {
                resolve(&resolved.join(target), links_max_count - 1)
            }
            _ => next,
        };
    }
    resolved
}

#[cfg(test)]
mod tests;
