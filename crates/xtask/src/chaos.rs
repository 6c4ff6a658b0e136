//! Runs the tests of `tests/cluster/chaos` beyond what `cargo test` does: with more faults, or with other builds.

use std::{
    env, fs,
    io::{BufRead, BufReader},
    path::{self, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;

use crate::{
    cargo::{build_programs, cargo_command, command, execute},
    variant::Variant,
};

/// The last release, from which clusters must be able to upgrade one broker at a time.
const RELEASED_COMMIT: &str = "d76e1a206729a7881e4815a8b862a1c3cb043011";
/// Names a directory with that release's `mqd`, which then need not be built.
const RELEASED_DIR_VARIABLE: &str = "MQ_OLD_BIN_DIR";

/// Runs all scenarios with this share of their full number of faults. Returns whether they passed, and adds the last
/// line of each to `results`.
pub(crate) fn faults(metadata: &Metadata, percent: u32, results: &mut String) -> Result<bool> {
    let scenarios = ["--", "chaos::", "--include-ignored", "--skip", "upgrades::"];
    run(test_command(metadata)?.args(scenarios).env("MQ_CHAOS_PERCENT", percent.to_string()), results)
}

/// Runs the tests of upgrades: from the released build to the present one, and from that to one that supports one more
/// level. Returns whether they passed, and adds their last lines to `results`.
///
/// # Errors
/// Cargo cannot be started, or a build fails.
pub fn upgrade(metadata: &Metadata, results: &mut String) -> Result<bool> {
    let mut test = test_command(metadata)?;
    match released_build(metadata)? {
        Some(dir) => _ = test.env(RELEASED_DIR_VARIABLE, dir),
        None => {
            let line =
                format!("skipped: the upgrade from {RELEASED_COMMIT}, which is not in git's history here\n");
            eprint!("{line}");
            results.push_str(&line);
        }
    }
    eprintln!("building mqd with the next level");
    let next = Variant::prepare(metadata, "next-level", "mq_next_level")?.build("mqd")?;
    test.env("MQ_NEXT_BIN_DIR", next);
    run(test.args(["--test", "release", "--no-fail-fast", "--", "--ignored", "upgrade"]), results)
}

/// The directory with the `mqd` of [`RELEASED_COMMIT`], which is built once and kept. `None`: git lacks that commit.
fn released_build(metadata: &Metadata) -> Result<Option<PathBuf>> {
    if let Some(dir) = env::var_os(RELEASED_DIR_VARIABLE) {
        let dir = path::absolute(dir).with_context(|| format!("{RELEASED_DIR_VARIABLE} is no path"))?;
        ensure!(dir.join("mqd").exists(), "{RELEASED_DIR_VARIABLE}: there is no mqd in {}", dir.display());
        return Ok(Some(dir));
    }
    let dir = metadata.target_directory.join("released").join(RELEASED_COMMIT).into_std_path_buf();
    if dir.join("mqd").exists() {
        return Ok(Some(dir));
    }
    let git = || command(metadata, "git");
    let found = git().args(["cat-file", "-e", RELEASED_COMMIT]).output();
    if !found.is_ok_and(|found| found.status.success()) {
        return Ok(None);
    }
    eprintln!("building mqd of {RELEASED_COMMIT}");
    let source = dir.join("source");
    fs::create_dir_all(&source).with_context(|| format!("cannot make {}", source.display()))?;
    execute(git().args(["archive", RELEASED_COMMIT, "--output"]).arg(source.join("source.tar")))?;
    execute(Command::new("tar").args(["--extract", "--file", "source.tar"]).current_dir(&source))?;
    let build = ["build", "--locked", "--bin", "mqd", "--target-dir", "target"];
    execute(cargo_command(metadata).args(build).current_dir(&source))?;
    fs::rename(source.join("target/debug/mqd"), dir.join("mqd")).context("cargo has left no mqd")?;
    fs::remove_dir_all(&source).with_context(|| format!("cannot remove {}", source.display()))?;
    Ok(Some(dir))
}

/// Builds the programs, and returns the command that tests them.
fn test_command(metadata: &Metadata) -> Result<Command> {
    build_programs(metadata)?;
    let mut test = cargo_command(metadata);
    test.args(["test", "--workspace", "--test", "cluster"]);
    Ok(test)
}

fn run(test: &mut Command, results: &mut String) -> Result<bool> {
    let mut child = test.stderr(Stdio::piped()).spawn().context("cannot start cargo")?;
    for line in BufReader::new(child.stderr.take().expect("it is a pipe")).lines().map_while(Result::ok) {
        eprintln!("{line}");
        if line.starts_with("survived ") || line.starts_with("skipped: ") {
            results.extend([&line, "\n"]);
        }
    }
    Ok(child.wait().context("cannot wait for cargo")?.success())
}
