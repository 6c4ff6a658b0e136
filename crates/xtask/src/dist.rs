//! `cargo xtask dist`: all files of a release, in `target/packages`.

mod contents;
mod image;
mod libraries;
mod programs;
mod runtimes;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;
use clap::Args;

use crate::{
    cargo::{command, output_of},
    chart,
    static_build::{self, Architecture},
};

const CHECKSUMS: &str = "SHA256SUMS";

/// The arguments of `cargo xtask dist`.
#[derive(Debug, Args)]
pub struct Dist {
    /// The cargo profile; `release` builds in half the time, and gives slower programs.
    #[arg(long, default_value = "dist")]
    pub(crate) profile: String,
    /// Make only the tarball and the Debian package for this machine, which need nothing but binutils.
    #[arg(long)]
    pub(crate) native: bool,
}

/// The names and places of a release's files.
#[derive(Debug)]
pub struct Release {
    root: PathBuf,
    version: String,
    /// The directory with the files.
    pub(crate) directory: PathBuf,
}

impl Release {
    fn tarball_name(&self, architecture: Architecture) -> String {
        format!("mq-{}-{}-linux", self.version, architecture.name)
    }

    pub(crate) fn tarball(&self, architecture: Architecture) -> PathBuf {
        self.directory.join(self.tarball_name(architecture)).with_added_extension("tar.gz")
    }

    pub(crate) fn debian_package(&self, architecture: Architecture) -> PathBuf {
        self.directory.join(format!("mq_{}_{}.deb", self.version, architecture.package_name))
    }

    pub(crate) fn image(&self) -> PathBuf {
        self.directory.join(format!("mq-{}-image.tar", self.version))
    }

    /// All files, sorted.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn files(&self) -> Result<Vec<PathBuf>> {
        let entries = fs::read_dir(&self.directory)?.map(|entry| Ok(entry?.path()));
        let mut files = entries.collect::<Result<Vec<_>>>()?;
        files.sort();
        Ok(files)
    }
}

/// Builds a release.
///
/// # Errors
/// A tool is missing, or a part does not build.
pub fn run(metadata: &Metadata, dist: &Dist) -> Result<Release> {
    if !dist.native {
        require_tools()?;
    }
    let release = Release {
        root: metadata.workspace_root.clone().into(),
        version: version(metadata),
        directory: metadata.target_directory.join("packages").into(),
    };
    if release.directory.exists() {
        fs::remove_dir_all(&release.directory).context("cannot delete the previous packages")?;
    }
    fs::create_dir_all(&release.directory)?;
    let scratch = tempfile::tempdir_in(&metadata.target_directory)?;

    // The quick parts come first, so that none of them fails after the long builds.
    let crates = contents::shipped_crates(metadata)?;
    contents::write_licenses(&release, &crates)?;
    if !dist.native {
        contents::write_sbom(&release, &crates, &scratch.path().join("sbom"))?;
        chart::package(metadata, &release.directory)?;
        libraries::pack(&release, &scratch.path().join("proto"))?;
    }

    let architectures = if dist.native { &[Architecture::NATIVE][..] } else { &Architecture::ALL };
    let common = scratch.path().join("common");
    let mut prefixes = Vec::new();
    for &architecture in architectures {
        println!("building and packing the programs for {}", architecture.name);
        let built = static_build::build(metadata, &dist.profile, architecture)?;
        if architecture == Architecture::NATIVE {
            programs::write_common_files(&release, &built, &common)?;
        }
        prefixes.push((architecture, programs::pack(&release, architecture, &built, &common)?));
    }
    if !dist.native {
        image::pack(&release, &prefixes, &scratch.path().join("image"))?;
    }

    write_checksums(&release)?;
    Ok(release)
}

fn require_tools() -> Result<()> {
    let compiler = Architecture::FOREIGN.tool("gcc");
    let probes = [
        (&*compiler, "--version"),
        ("docker", "info"),
        ("dpkg-deb", "--version"),
        ("helm", "version"),
        ("mvn", "--version"),
        ("npm", "--version"),
        ("pip3", "--version"),
        ("syft", "--help"),
    ];
    let failing =
        probes.iter().filter(|(tool, argument)| output_of(Command::new(tool).arg(argument)).is_err());
    let missing = Vec::from_iter(failing.map(|(tool, _)| *tool));
    ensure!(
        missing.is_empty(),
        "a whole release needs {}, installed and working; run .ci/release, which installs the tools, or add --native",
        missing.join(", ")
    );
    Ok(())
}

/// Every commit is a release, so the time of the commit orders the packages of one version.
fn version(metadata: &Metadata) -> String {
    let mut git = command(metadata, "git");
    git.args(["log", "-1", "--format=+%cd.%h", "--date=format-local:%Y%m%d%H%M%S"]).env("TZ", "UTC");
    format!("{}{}", env!("CARGO_PKG_VERSION"), output_of(&mut git).unwrap_or_default().trim())
}

fn write_checksums(release: &Release) -> Result<()> {
    let files = release.files()?;
    let names = files.iter().filter_map(|file| file.file_name());
    let checksums = output_of(Command::new("sha256sum").args(names).current_dir(&release.directory))?;
    fs::write(release.directory.join(CHECKSUMS), checksums).context("cannot write the checksums")
}

/// Creates the directory of a file that is about to be written.
fn with_directory(file: PathBuf) -> Result<PathBuf> {
    let directory = file.parent().context("a file is in a directory")?;
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    Ok(file)
}

/// Copies a file, and creates the directory of the copy.
fn copy_file(from: &Path, to: PathBuf) -> Result<()> {
    fs::copy(from, with_directory(to)?).with_context(|| format!("cannot copy {}", from.display())).map(drop)
}
