//! Builds the static programs, for either of the architectures that a release has.

use std::{env, path::PathBuf};

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::cargo::{command, execute};

/// A processor architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Architecture {
    /// The name that Rust, GCC and QEMU use.
    pub(crate) name: &'static str,
    /// The name that Debian and container images use.
    pub(crate) package_name: &'static str,
}

const X86_64: Architecture = Architecture { name: "x86_64", package_name: "amd64" };
const AARCH64: Architecture = Architecture { name: "aarch64", package_name: "arm64" };

impl Architecture {
    /// The architecture of this machine.
    pub(crate) const NATIVE: Self = if cfg!(target_arch = "aarch64") { AARCH64 } else { X86_64 };
    /// The architecture that this machine cross-compiles for and emulates.
    pub(crate) const FOREIGN: Self = if cfg!(target_arch = "aarch64") { X86_64 } else { AARCH64 };
    /// Both architectures.
    pub(crate) const ALL: [Self; 2] = [Self::NATIVE, Self::FOREIGN];

    /// The name of a program of GCC or binutils that works on files of this architecture.
    pub(crate) fn tool(self, name: &str) -> String {
        if self == Self::NATIVE { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.name) }
    }

    /// The emulator that this machine needs to run programs of this architecture.
    pub(crate) fn emulator(self) -> Option<String> {
        (self != Self::NATIVE).then(|| format!("qemu-{}-static", self.name))
    }
}

/// Builds `mqd` and `mqctl` with this profile, and returns their directory.
pub(crate) fn build(metadata: &Metadata, profile: &str, architecture: Architecture) -> Result<PathBuf> {
    let target = metadata.target_directory.as_std_path();
    let mut build = command(metadata, metadata.workspace_root.join("deploy/build.sh"));
    execute(build.args([profile, architecture.name]).env("CARGO_TARGET_DIR", target))?;
    Ok(match architecture.name {
        env::consts::ARCH => target.join("static"),
        name => target.join(format!("static-{name}")),
    })
}
