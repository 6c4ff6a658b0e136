//! The files of the replicas in a data directory, and damage to their segments.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The files of all replicas that have this extension. The broker may be running, so a directory that disappears
/// meanwhile is passed over.
pub fn replica_files(data_dir: &Path, extension: &'static str) -> impl Iterator<Item = PathBuf> {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = list(data_dir.join("quorums")).flat_map(list);
    files.filter(move |path| path.extension().is_some_and(|found| found == extension))
}

/// Flips a bit in the first copy of this text that a segment contains. Returns that segment, or `None` if there is none.
pub fn flip_bit(data_dir: &Path, text: &str) -> Option<PathBuf> {
    replica_files(data_dir, "seg").find_map(|path| {
        let bytes = fs::read(&path).ok()?;
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes())?;
        let file = fs::OpenOptions::new().write(true).open(&path).ok()?;
        file.write_all_at(&[bytes[at] ^ 1], at as u64).expect("the segment is writable");
        Some(path)
    })
}
