//! Runs the README's first command, and checks that it shares its build with the tests. A feature of a dependency that
//! only tests switch on would make a newcomer wait for the same crates twice.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use cargo_metadata::Metadata;

use crate::{
    cargo::{artifacts, cargo_command, succeeds},
    test_runner,
};

/// Returns whether the demo has passed.
pub(crate) fn run(metadata: &Metadata) -> Result<bool> {
    let of_tests = test_runner::build(metadata)?;
    let files_of_tests = BTreeSet::from_iter(of_tests.iter().flat_map(|artifact| &artifact.filenames));

    let mut unshared = artifacts(cargo_command(metadata).args(["build", "--bin", "mqd"]))?;
    unshared.extend(test_runner::build_short(metadata)?);
    unshared.retain(|artifact| !artifact.filenames.iter().all(|file| files_of_tests.contains(file)));
    let names = Vec::from_iter(unshared.iter().map(|artifact| &artifact.target.name));
    ensure!(
        names.is_empty(),
        "the demo or the short suite builds its own {names:?}; give all builds the same features in Cargo.toml \
         (compare `cargo tree --format '{{p}} {{f}}'` with and without --workspace)"
    );

    succeeds(cargo_command(metadata).args(["run", "--bin", "mqd", "--", "demo", "--brokers", "3"]))
}
