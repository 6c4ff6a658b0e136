//! A build of our own crates with one more `cfg`, for the test of upgrades to the next level.
//!
//! A compiler wrapper sets the `cfg`. Cargo treats the wrapper as another compiler and never mixes its output with
//! normal builds, and the programs go into a directory of their own. So no variant can get into a program that is
//! shipped. Builds of external crates are shared with normal builds.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;

use crate::cargo::cargo_command;

/// The build directory and compiler wrapper of one variant.
pub(crate) struct Variant<'a> {
    metadata: &'a Metadata,
    dir: PathBuf,
    wrapper: PathBuf,
}

impl Variant<'_> {
    /// `dir` is relative to the target directory.
    pub(crate) fn prepare<'a>(metadata: &'a Metadata, dir: &str, cfg: &str) -> Result<Variant<'a>> {
        let dir = metadata.target_directory.join(dir).into_std_path_buf();
        fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        let wrapper = dir.join("rustc");
        let script = format!("#!/bin/sh\nexec \"$@\" --cfg '{cfg}'\n");
        write_program(&wrapper, &script).with_context(|| format!("cannot write {}", wrapper.display()))?;
        Ok(Variant { metadata, dir, wrapper })
    }

    /// Builds a program, and returns the directory that contains it.
    pub(crate) fn build(&self, program: &str) -> Result<PathBuf> {
        let built = self.cargo().args(["build", "--workspace", "--bin", program]).output();
        let built = built.context("cannot start cargo")?;
        ensure!(
            built.status.success(),
            "{program} does not compile: {}",
            String::from_utf8_lossy(&built.stderr)
        );
        Ok(self.dir.join("debug"))
    }

    /// A cargo that builds this variant.
    pub(crate) fn cargo(&self) -> Command {
        let mut command = cargo_command(self.metadata);
        command
            .env("RUSTC_WORKSPACE_WRAPPER", &self.wrapper)
            .env("CARGO_BUILD_BUILD_DIR", &self.metadata.target_directory)
            .env("CARGO_TARGET_DIR", &self.dir);
        command
    }
}

/// Writes an executable script unless it is there already with this text: touching it would make cargo rebuild
/// everything, as for a new compiler.
fn write_program(path: &Path, script: &str) -> io::Result<()> {
    if fs::read_to_string(path).is_ok_and(|there| there == script) {
        return Ok(());
    }
    fs::write(path, script)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
}
