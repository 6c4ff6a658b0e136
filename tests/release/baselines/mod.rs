//! Programs keep working: what mq offers to them is compared with the baselines in `tests/baselines`, whose README has
//! the rules. The pages in `docs/reference` are made from the same sources, and compared too.

mod admin_routes;
mod baseline;
mod configs;
mod exit_codes;
mod flags;
mod http_routes;
mod json;
mod metrics;
mod names;
mod open_metrics;
mod promtool;
mod protos;
mod reference;
mod versions;

use std::path::{Path, PathBuf};

use mq_wait::wait_for;

/// The path of a file in the repository.
fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in the repository").join(path)
}

/// Whether the baselines and pages are to be written.
fn is_updating() -> bool {
    std::env::var_os("MQ_UPDATE").is_some_and(|value| value == "1")
}

/// The Rust files in a directory and below it.
fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    let paths = entries.map(|entry| entry.expect("the directory can be listed").path());
    let files = paths.flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn parse_rust(path: &Path) -> syn::File {
    syn::parse_file(&read(path)).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
