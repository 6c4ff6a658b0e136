//! The SBOM's components for the libraries that the compilers link into the programs, which no lock file lists.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::{cargo::output_of, static_build::Architecture};

/// Rust's standard library, and the C library and GCC's runtime library of each architecture.
pub(super) fn components(repository: &Path) -> Result<Vec<Value>> {
    let printed = output_of(Command::new("rustc").arg("--version").current_dir(repository))?;
    let version = printed.split_whitespace().nth(1).context("rustc has printed no version")?;
    let purl = format!("pkg:generic/rust-std@{version}");
    let mut rust = component("rust-std", version, "MIT OR Apache-2.0", &purl);
    rust["cpe"] = cpe("rust-lang:rust", version);

    let mut components = vec![rust];
    for architecture in Architecture::ALL {
        components.push(c_library(architecture)?);
        components.push(gcc_library(architecture)?);
    }
    Ok(components)
}

fn c_library(architecture: Architecture) -> Result<Value> {
    let macros = gcc(architecture, &["-E", "-dM", "-include", "features.h", "-x", "c", "/dev/null"])?;
    let value = |name: &str| {
        let definition = format!("#define {name} ");
        let value = macros.lines().find_map(|line| line.strip_prefix(&definition));
        value.with_context(|| format!("the C library for {} is not the GNU C Library", architecture.name))
    };
    let version = format!("{}.{}", value("__GLIBC__")?, value("__GLIBC_MINOR__")?);

    let mut library = linked_archive(architecture, "libc.a", "glibc", &version, "LGPL-2.1-or-later")?;
    library["cpe"] = cpe("gnu:glibc", &version);
    Ok(library)
}

fn gcc_library(architecture: Architecture) -> Result<Value> {
    let version = gcc(architecture, &["-dumpfullversion"])?;
    linked_archive(architecture, "libgcc.a", "libgcc", &version, "GPL-3.0-or-later WITH GCC-exception-3.1")
}

/// The component for a static library in the compiler's search path.
fn linked_archive(
    architecture: Architecture,
    file: &str,
    name: &str,
    version: &str,
    license: &str,
) -> Result<Value> {
    let purl = format!("pkg:generic/{name}@{version}?arch={}", architecture.name);
    let mut library = component(name, version, license, &purl);

    // A distribution fixes vulnerabilities without changing the upstream version, so only its own version tells what is fixed.
    let path = gcc(architecture, &[&format!("-print-file-name={file}")])?;
    if let Some(package) = debian_package_of(&path) {
        library["properties"] = json!([{"name": "mq:debian-package", "value": package}]);
    }
    Ok(library)
}

/// Returns `NAME VERSION`, or `None` if no package has installed the file.
fn debian_package_of(path: &str) -> Option<String> {
    let path = fs::canonicalize(path).ok()?;
    let owners = output_of(Command::new("dpkg-query").arg("--search").arg(path)).ok()?;
    let (package, _) = owners.split_once(": ")?;
    output_of(Command::new("dpkg-query").args(["--show", "--showformat=${Package} ${Version}", package])).ok()
}

fn gcc(architecture: Architecture, arguments: &[&str]) -> Result<String> {
    Ok(output_of(Command::new(architecture.tool("gcc")).args(arguments))?.trim().to_owned())
}

fn component(name: &str, version: &str, license: &str, purl: &str) -> Value {
    json!({
        "bom-ref": purl,
        "type": "library",
        "name": name,
        "version": version,
        "licenses": [{"expression": license}],
        "purl": purl,
    })
}

/// The name by which scanners look up the vulnerabilities of software that has no package registry.
fn cpe(vendor_and_product: &str, version: &str) -> Value {
    format!("cpe:2.3:a:{vendor_and_product}:{version}:*:*:*:*:*:*:*").into()
}
