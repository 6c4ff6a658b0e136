//! Installs mq outside the checkout in each way, with the scripts of `tests/install`.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::{
    cargo::{command, execute, succeeds},
    chaos,
    dist::{self, Dist, Release},
    static_build::Architecture,
};

/// Runs a script that takes the repository. Returns whether it has passed.
pub(crate) fn test_repository(metadata: &Metadata, script: &str) -> Result<bool> {
    succeeds(script_command(metadata, script).arg(&metadata.workspace_root))
}

/// Builds a release with this profile, and uses each of its files. Returns whether all have passed.
pub(crate) fn test_release(metadata: &Metadata, profile: &str) -> Result<bool> {
    let release = dist::run(metadata, &Dist { profile: profile.to_owned(), native: false })?;
    let mut passed = succeeds(script_command(metadata, "contents").arg(&release.directory))?;
    for architecture in Architecture::ALL {
        let files = [
            ("tarball", release.tarball(architecture)),
            ("debian", release.debian_package(architecture)),
            ("image", release.image()),
        ];
        for (script, file) in files {
            println!("\n{script}, for {}:", architecture.name);
            let mut script = script_command(metadata, script);
            script.env("MQ_ARCHITECTURE", architecture.package_name);
            passed &=
                succeeds(script.env("MQ_EMULATOR", architecture.emulator().unwrap_or_default()).arg(file))?;
        }
    }

    let mut libraries = script_command(metadata, "libraries");
    libraries.arg(release.tarball(Architecture::NATIVE)).arg(metadata.workspace_root.join("proto/examples"));
    passed &= succeeds(&mut libraries)?;
    Ok(test_emulated(metadata, &release)? && passed)
}

/// The programs of the other architecture open the stored fixtures, and share a cluster and its files with native brokers.
fn test_emulated(metadata: &Metadata, release: &Release) -> Result<bool> {
    let emulator = Architecture::FOREIGN.emulator().context("a foreign architecture has an emulator")?;
    let unpacked = tempfile::tempdir()?;
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "-xzf"]).arg(release.tarball(Architecture::FOREIGN));
    execute(tar.current_dir(&unpacked))?;
    for program in ["mqd", "mqctl"] {
        write_launcher(unpacked.path(), program, &emulator)?;
    }
    chaos::other_architecture(metadata, unpacked.path())
}

/// Writes a script that emulates `bin/PROGRAM`, so that the machine needs no handler for foreign programs.
fn write_launcher(prefix: &Path, program: &str, emulator: &str) -> Result<()> {
    let launcher = prefix.join(program);
    fs::write(&launcher, format!("#!/bin/sh\nexec {emulator} \"${{0%/*}}/bin/{program}\" \"$@\"\n"))?;
    Ok(fs::set_permissions(launcher, fs::Permissions::from_mode(0o755))?)
}

fn script_command(metadata: &Metadata, script: &str) -> Command {
    command(metadata, metadata.workspace_root.join(format!("tests/install/{script}.sh")))
}
