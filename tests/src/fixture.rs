//! The archives in `tests/fixtures`: data directories that released builds have written.

use crate::process::{run, scratch};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The path of something in `tests/fixtures`, such as `format-2/single.tar.gz`.
pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

/// Unpacks an archive of `tests/fixtures` into a new directory on the real file system, which is removed when dropped.
pub fn unpack(name: &str) -> tempfile::TempDir {
    let dir = scratch();
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--no-same-owner", "--file"]).arg(path(name)).arg("-C").arg(dir.path());
    run(&mut tar).unwrap_or_else(|error| panic!("cannot unpack {name}: {error}"));
    dir
}

/// Packs these entries of `dir` into an archive of `tests/fixtures`. The ballast and the admin socket are left out, and
/// so are the owners of the files.
pub fn pack(name: &str, dir: &Path, entries: &[impl AsRef<Path>]) {
    let archive = path(name);
    std::fs::create_dir_all(archive.parent().expect("an archive is in a directory"))
        .expect("the source tree is writable");
    let mut tar = Command::new("tar");
    tar.args(["--create", "--use-compress-program=gzip -9n", "--sort=name"])
        .args(["--owner=0", "--group=0", "--numeric-owner", "--exclude=ballast", "--exclude=admin.sock"])
        .arg("--file")
        .arg(archive)
        .arg("-C")
        .arg(dir)
        .args(entries.iter().map(AsRef::as_ref));
    run(&mut tar).unwrap_or_else(|error| panic!("cannot pack {name}: {error}"));
}
