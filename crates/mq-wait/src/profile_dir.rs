//! Where Cargo has put the programs of the running test's profile.

use std::path::{Path, PathBuf};

/// The directory `TARGET/PROFILE` of the running test or benchmark; `None`: it was built elsewhere, as the examples of the
/// documentation are. How far below that directory Cargo puts such a program depends on its version, but its lock file is there.
#[must_use]
pub fn profile_dir() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    program.ancestors().find(|dir| dir.join(".cargo-lock").is_file()).map(Path::to_owned)
}
