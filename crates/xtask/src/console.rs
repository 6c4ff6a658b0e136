//! The console is a project of npm, whose scripts build, check and test it. `cargo build` needs none of this, because the
//! bundle is committed.

use std::{env, process::Command};

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::cargo::{build_programs, command, execute, succeeds};

/// The project, from the root of the repository.
pub(crate) const DIRECTORY: &str = "crates/mq-http/console";

/// Writes the bundle anew.
///
/// # Errors
/// The packages cannot be installed.
pub fn build(metadata: &Metadata) -> Result<bool> {
    install(metadata)?;
    succeeds(npm(metadata).args(["run", "build"]))
}

/// Lints sources and tests, checks the types of the sources, and compares the committed bundle with a new one.
pub(crate) fn check(metadata: &Metadata) -> Result<bool> {
    install(metadata)?;
    succeeds(npm(metadata).args(["run", "check"]))
}

/// Runs one project of Playwright against the debug build.
pub(crate) fn test(metadata: &Metadata, project: &str) -> Result<bool> {
    build_programs(metadata)?;
    install(metadata)?;
    let mut npm = npm(metadata);
    npm.env("CARGO_TARGET_DIR", &metadata.target_directory).env_remove("MQ_BIN_DIR");
    succeeds(npm.args(["test", "--", "--project", project]))
}

/// Why [`check`] cannot run on this machine.
pub(crate) fn missing_for_check() -> Option<&'static str> {
    (!is_installed("npm")).then_some("npm is not installed")
}

/// Why [`test()`] cannot run on this machine.
pub(crate) fn missing_for_test() -> Option<&'static str> {
    let has_browser = is_installed("chromium") || env::var_os("MQ_CHROMIUM").is_some();
    missing_for_check()
        .or((!has_browser).then_some("chromium is not on the path, and MQ_CHROMIUM names no other"))
        .or((!is_installed("curl")).then_some("curl is not installed"))
}

fn is_installed(program: &str) -> bool {
    env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .any(|directory| directory.join(program).is_file())
}

fn install(metadata: &Metadata) -> Result<()> {
    execute(npm(metadata).args(["ci", "--include=dev", "--prefer-offline"]))
}

fn npm(metadata: &Metadata) -> Command {
    let mut npm = command(metadata, "npm");
    npm.current_dir(metadata.workspace_root.join(DIRECTORY));
    npm
}
