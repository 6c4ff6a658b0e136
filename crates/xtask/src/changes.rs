//! Which crates `cargo xtask test --quick` tests: those with changed files, and all that depend on them.

use std::{collections::BTreeSet, path::Path};

use cargo_metadata::{DependencyKind, Metadata, Package};

use crate::cargo::{command, output_of};

/// Stands for a change that can affect every crate.
const EVERYTHING: &str = "Cargo.toml";
/// Files outside a crate's directory from which it is built, by the beginning of their path.
const INPUTS: [(&str, &str); 5] = [
    ("proto/mq/v1", "mq-proto"),
    ("proto/mq/peer", "mq-peer"),
    ("proto/mq/store/v1/state_log.proto", "mq-log"),
    ("proto/mq/store", "mq-model"),
    ("deploy", "mqd"),
];

/// The files with changes that are not committed; if there are none, those of the last commit.
pub(crate) fn changed_files(metadata: &Metadata) -> Vec<String> {
    let git = |arguments: &[&str]| output_of(command(metadata, "git").args(arguments));
    let changed_since = |commit| git(&["diff", "--name-only", "--no-renames", "--relative", "-z", commit]);
    let listed = changed_since("HEAD").and_then(|changed| {
        let uncommitted = changed + &git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
        if uncommitted.is_empty() { changed_since("HEAD~") } else { Ok(uncommitted) }
    });
    let listed = listed.unwrap_or_else(|error| {
        println!("every crate counts as changed: {error:#}");
        EVERYTHING.to_owned()
    });
    listed.split_terminator('\0').map(str::to_owned).collect()
}

/// The crates whose tests a change of these files can affect. The paths are relative to the repository.
#[must_use]
pub fn affected_crates(metadata: &Metadata, files: &[String]) -> BTreeSet<String> {
    let packages = metadata.workspace_packages();
    let names = packages.iter().map(|package| package.name.to_string());
    if files.iter().any(|file| file == EVERYTHING || file == "Cargo.lock") {
        return names.collect();
    }
    let users_of = |crates: &BTreeSet<String>, also_in_tests: bool| -> Vec<String> {
        let uses = |package: &Package| {
            let mut used = package.dependencies.iter().filter(|used| crates.contains(&used.name));
            used.any(|used| also_in_tests || used.kind != DependencyKind::Development)
        };
        packages.iter().filter(|package| uses(package)).map(|package| package.name.to_string()).collect()
    };
    let mut affected: BTreeSet<String> = files.iter().filter_map(|file| owner(metadata, file)).collect();
    // No chain of dependencies is longer than the number of crates.
    for _ in &packages {
        affected.extend(users_of(&affected, false));
    }
    // A dev-dependency changes a crate's tests, and nothing that others use of the crate.
    affected.extend(users_of(&affected, true));
    affected
}

/// The innermost crate that has this file.
fn owner(metadata: &Metadata, file: &str) -> Option<String> {
    let path = metadata.workspace_root.join(file);
    let owners = metadata.workspace_packages().into_iter().filter(|package| {
        package.manifest_path.parent().is_some_and(|directory| path.starts_with(directory))
    });
    let innermost = owners.max_by_key(|package| package.manifest_path.components().count());
    let input = || INPUTS.iter().find(|(prefix, _)| Path::new(file).starts_with(prefix));
    innermost.map(|package| package.name.to_string()).or_else(|| input().map(|(_, name)| (*name).to_owned()))
}
