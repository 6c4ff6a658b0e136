//! `cargo xtask fuzz`: runs every target of `tests/fuzz` in parallel for some minutes, looking for new failing inputs.
//! Known inputs (the corpora) are replayed by plain tests, so fuzzing is no part of `cargo xtask test`.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, bail};
use cargo_metadata::Metadata;

use crate::cargo::cargo_program;

/// The directory of the fuzz targets, relative to the repository.
const TARGETS: &str = "tests/fuzz/fuzz_targets";
/// Limits for every target. `malloc_limit_mb` catches a length read from untrusted input that is allocated unchecked.
const FUZZER_OPTIONS: [&str; 4] =
    ["-rss_limit_mb=2048", "-malloc_limit_mb=64", "-timeout=20", "-max_len=8192"];

/// Targets that run whole recoveries. They read no lengths from strangers, so the address sanitizer, which counts
/// allocations, finds nothing there; without it they run ten times as often.
const WITHOUT_SANITIZER: [&str; 3] = ["log_operations", "segment_recovery", "state_log"];

/// Fuzzes all targets, or the one named `only`; returns false if a target failed. Where cargo-fuzz or the nightly
/// toolchain is missing, prints the reason and returns true.
///
/// # Errors
/// The fuzzer cannot be built or started, or there is no such target.
pub fn run(metadata: &Metadata, minutes: u32, only: Option<&str>) -> Result<bool> {
    if let Some(why) = skip_reason() {
        println!("skipped: {why}");
        return Ok(true);
    }
    let root = metadata.workspace_root.as_std_path();
    let mut names = targets(&root.join(TARGETS))?;
    names.retain(|name| only.is_none_or(|only| name == only));
    if names.is_empty() {
        bail!("no target of this name in {TARGETS}");
    }
    let build_dir = metadata.target_directory.as_std_path().join("fuzz");
    for name in &names {
        let built = fuzz(root, &build_dir, "build", name).status().context("cannot start cargo fuzz")?;
        if !built.success() {
            bail!("the target {name} does not compile");
        }
    }
    let mut running = Vec::new();
    for name in names {
        running.push((start_fuzzer(root, &build_dir, &name, minutes)?, name));
    }
    let mut clean = true;
    for (mut child, name) in running {
        let passed = child.wait().context("a fuzzer cannot be waited for")?.success();
        let log = log(&build_dir, &name);
        println!(
            "{name}: {}; see {}",
            if passed { "nothing found" } else { "FOUND SOMETHING" },
            log.display()
        );
        clean &= passed;
    }
    Ok(clean)
}

/// Why fuzzing is impossible on this machine; `None` if it is possible.
fn skip_reason() -> Option<&'static str> {
    let works = |arguments: &[&str]| {
        let mut command = nightly();
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    if !works(&["--version"]) {
        return Some("the nightly toolchain is not installed (rustup toolchain install nightly)");
    }
    (!works(&["fuzz", "--version"]))
        .then_some("cargo-fuzz is not installed (cargo install cargo-fuzz --locked)")
}

/// The names of all fuzz targets, sorted.
fn targets(directory: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(directory).with_context(|| format!("cannot list {}", directory.display()))?;
    let paths = entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<PathBuf>, _>>()?;
    let mut names: Vec<String> =
        paths.iter().filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect();
    names.sort();
    Ok(names)
}

/// Starts a target on its seed inputs, its corpus, and what earlier runs have added.
fn start_fuzzer(root: &Path, build_dir: &Path, name: &str, minutes: u32) -> Result<Child> {
    let corpus = build_dir.join("corpus").join(name);
    fs::create_dir_all(&corpus).with_context(|| format!("cannot make {}", corpus.display()))?;
    let seeds = ["run", "--quiet", "--package", "mq-fuzz", "--bin", name, "--", "--seeds"];
    let seeded = Command::new(cargo_program()).args(seeds).arg(&corpus).current_dir(root).status();
    if !seeded.context("cannot start cargo")?.success() {
        bail!("the inputs to begin with cannot be written");
    }
    let log = log(build_dir, name);
    let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    println!("{name}: {minutes} minutes, told in {}", log.display());
    let mut command = fuzz(root, build_dir, "run", name);
    command.arg(&corpus).arg(root.join("tests/fuzz/corpus").join(name)).arg("--");
    command.args(FUZZER_OPTIONS).arg(format!("-max_total_time={}", u64::from(minutes) * 60));
    let (out, errors) = (file.try_clone()?, file);
    command.stdin(Stdio::null()).stdout(out).stderr(errors).spawn().context("cannot start cargo fuzz")
}

fn log(build_dir: &Path, name: &str) -> PathBuf {
    build_dir.join(format!("{name}.log"))
}

/// A `cargo fuzz` command for one target. Builds go into a target directory of their own for each sanitizer.
fn fuzz(root: &Path, build_dir: &Path, action: &str, name: &str) -> Command {
    let sanitizer = if WITHOUT_SANITIZER.contains(&name) { "none" } else { "address" };
    let mut command = nightly();
    command.args(["fuzz", action, "--fuzz-dir", "tests/fuzz", "--sanitizer", sanitizer, "--target-dir"]);
    command.arg(build_dir.join(sanitizer)).arg(name);
    // Link-time optimization takes minutes, and gains nothing here.
    command.env("CARGO_PROFILE_RELEASE_LTO", "off").current_dir(root);
    command
}

/// The cargo of the nightly toolchain, which the sanitizers need.
fn nightly() -> Command {
    let mut command = Command::new("cargo");
    command.env("RUSTUP_TOOLCHAIN", "nightly").env_remove("CARGO").env_remove("RUSTC");
    command
}
