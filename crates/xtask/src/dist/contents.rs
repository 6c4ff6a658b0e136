//! Lists the third-party code in the programs: its licences, and a software bill of materials (SBOM).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::{Metadata, MetadataCommand, Package};
use serde_json::Value;

use super::{Release, copy_file, runtimes, with_directory};
use crate::{
    cargo::{cargo_command, execute, output_of},
    static_build::Architecture,
};

/// The name of the file with the licences.
pub(super) const LICENSES: &str = "third-party-licenses.txt";
const CONSOLE: &str = "crates/mq-http/console";
/// A file whose name begins with one of these, in any case, has licence terms.
const LICENSE_NAMES: [&str; 5] = ["copying", "copyright", "licence", "license", "notice"];
/// Where Debian and Ubuntu keep the terms of the C library.
const C_LIBRARY_TERMS: [&str; 2] = ["/usr/share/doc/libc6/copyright", "/usr/share/common-licenses/LGPL-2.1"];

const HEADING: &str = "\
Third-party software in mqd and mqctl

The programs contain the Rust standard library (MIT OR Apache-2.0) and the libraries below, all unmodified. The source of each
Rust crate, including those under the MPL-2.0, is published in Rust's package registry under the name and version given here.

They are linked statically with the C library of the build machine, normally the GNU C Library (LGPL-2.1-or-later). To link
them with another version, build them from mq's source code with deploy/build.sh. They also contain GCC's runtime library
(GPL-3.0-or-later WITH GCC-exception-3.1).
";

/// The crates that are linked into the programs, for any architecture.
pub(super) fn shipped_crates(metadata: &Metadata) -> Result<Vec<Package>> {
    let mut tree = cargo_command(metadata);
    tree.args([
        "tree",
        "--locked",
        "--package=mqd",
        "--package=mqctl",
        "--edges=normal,no-proc-macro",
        "--prefix=none",
    ]);
    tree.args(
        Architecture::ALL.map(|architecture| format!("--target={}-unknown-linux-gnu", architecture.name)),
    );
    let tree = output_of(&mut tree)?;
    // A line is "NAME vVERSION", followed by remarks in parentheses.
    let shipped = BTreeSet::from_iter(tree.lines().filter_map(|line| line.split(" (").next()));

    let mut crates = MetadataCommand::new().current_dir(&metadata.workspace_root).exec()?.packages;
    crates.retain(|it| shipped.contains(&*format!("{} v{}", it.name, it.version)));
    Ok(crates)
}

pub(super) fn write_licenses(release: &Release, crates: &[Package]) -> Result<()> {
    let mut document = format!("{HEADING}\n== Rust crates\n\n");
    // Most crates have the same few texts, so each is printed once.
    let mut users_by_text = BTreeMap::<String, BTreeSet<String>>::new();
    for package in crates.iter().filter(|package| package.source.is_some()) {
        let name = format!("{} {}", package.name, package.version);
        let license = package.license.as_ref().with_context(|| format!("{name} names no licence"))?;
        let files = license_files(package.manifest_path.with_file_name("").as_std_path())?;
        if files.is_empty() && !package.authors.is_empty() {
            writeln!(document, "{name}: {license}, by {}", package.authors.join(", "))?;
        } else {
            writeln!(document, "{name}: {license}")?;
        }
        for file in files {
            let text = String::from_utf8_lossy(&fs::read(file)?).replace('\r', "");
            users_by_text.entry(text.trim().to_owned()).or_default().insert(name.clone());
        }
    }
    for (text, users) in users_by_text {
        writeln!(document, "\n== {}\n\n{text}", Vec::from_iter(users).join(", "))?;
    }

    writeln!(document, "\n{}", fs::read_to_string(release.root.join(CONSOLE).join("dist/licenses.txt"))?)?;
    for text in C_LIBRARY_TERMS.iter().filter_map(|file| fs::read_to_string(file).ok()) {
        writeln!(document, "== The GNU C Library\n\n{text}")?;
    }
    fs::write(release.directory.join(LICENSES), document).context("cannot write the licences")
}

/// Searches subdirectories too, where crates keep the terms of the C code that they include.
fn license_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if entry.file_type()?.is_dir() {
            files.extend(license_files(&entry.path())?);
        } else if LICENSE_NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".rs") {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// Syft reads lock files. It gets a copy of Cargo's in `scratch`, without the crates of tests and tools.
pub(super) fn write_sbom(release: &Release, crates: &[Package], scratch: &Path) -> Result<()> {
    let mut lock: toml::Table = fs::read_to_string(release.root.join("Cargo.lock"))?.parse()?;
    let locked =
        lock.get_mut("package").and_then(toml::Value::as_array_mut).context("Cargo.lock has no packages")?;
    locked.retain(|entry| {
        let has = |key: &str, value: &str| entry[key].as_str() == Some(value);
        crates.iter().any(|it| has("name", &it.name) && has("version", &it.version.to_string()))
    });
    ensure!(locked.len() == crates.len(), "Cargo.lock lacks some crates of the programs");
    fs::write(with_directory(scratch.join("Cargo.lock"))?, lock.to_string())?;
    copy_file(&release.root.join(CONSOLE).join("package-lock.json"), scratch.join("package-lock.json"))?;

    let sbom = release.directory.join(format!("mq-{}.cdx.json", release.version));
    let mut syft = Command::new("syft");
    syft.args(["scan", "dir:.", "--quiet", "--source-name=mq", "--source-version", &release.version]);
    syft.arg(format!("--output=cyclonedx-json={}", sbom.display())).current_dir(scratch);
    // By default, Syft asks its makers' server for updates, and lists the lock files with their paths on this machine.
    execute(syft.env("SYFT_CHECK_FOR_APP_UPDATE", "false").env("SYFT_FILE_METADATA_SELECTION", "none"))?;

    let mut document: Value = serde_json::from_slice(&fs::read(&sbom)?)?;
    let components = document["components"].as_array_mut().context("Syft has listed no components")?;
    components.extend(runtimes::components(&release.root)?);
    fs::write(sbom, document.to_string()).context("cannot write the SBOM")
}
