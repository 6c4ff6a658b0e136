//! Runs the tests of `tests/cluster/chaos` beyond what `cargo test` does: with more faults, or with other builds.

use std::{
    env, fs,
    io::{BufRead, BufReader},
    path::{self, Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;

use crate::{
    cargo::{build_programs, cargo_command, command, execute, output_of, succeeds},
    variant::Variant,
};

/// The releases from which clusters are upgraded. They have the levels 1, 14 and 15; only the last one serves meanwhile.
const RELEASED_COMMITS: [&str; 3] = [
    "26c40ea7c74fa8f93af5321b3faaf189426e4df1",
    "e63fa5b84a70b784aac056e604f4c4d74618b084",
    "66e62422ee3a538f398c15880b2eba7b07904202",
];
/// Part of the name of each test that starts a released build.
const RELEASED_TESTS: &str = "the_released_build";
/// Names a directory with the `mqd` of any release. If it is set, that one is tried instead of those above.
const RELEASED_DIR_VARIABLE: &str = "MQ_OLD_BIN_DIR";

/// The start of a scenario's last line.
const SURVIVED: &str = "survived ";
/// The start of the line that names the build of the following scenarios.
const HEADING: &str = "the upgrade ";

/// The part of a line of output that a summary repeats. The name of a test may stand before it.
pub(crate) fn result_in(line: &str) -> Option<&str> {
    let text = line.rsplit_once(" ... ").map_or(line, |(_, text)| text);
    (text.starts_with(SURVIVED) || text.starts_with(HEADING)).then_some(text)
}

/// Runs all scenarios with this share of their full number of faults. Returns whether they passed.
pub(crate) fn faults(metadata: &Metadata, percent: u32) -> Result<bool> {
    let scenarios = ["--", "chaos::", "--include-ignored", "--skip", "chaos::upgrade"];
    run(test_command(metadata)?.args(scenarios).env("MQ_CHAOS_PERCENT", percent.to_string()))
}

/// Runs the ignored tests of a module. Returns whether they passed.
pub(crate) fn ignored(metadata: &Metadata, module: &str) -> Result<bool> {
    run(test_command(metadata)?.args(["--", module, "--ignored", "--nocapture"]))
}

/// Runs the tests of upgrades: from each released build to the present one, and from that to one that supports one more
/// level. Returns whether they passed.
///
/// # Errors
/// Cargo cannot be started, a build fails, or git lacks a released commit.
pub fn upgrade(metadata: &Metadata) -> Result<bool> {
    let mut passed = true;
    for dir in released_builds(metadata)? {
        eprintln!("{HEADING}from {}:", dir.join("mqd").display());
        let mut test = upgrade_tests(metadata)?;
        passed &= run(test.arg(RELEASED_TESTS).env(RELEASED_DIR_VARIABLE, dir))?;
    }

    eprintln!("building mqd with the next level");
    let next = Variant::prepare(metadata, "next-level", "mq_next_level")?.build("mqd")?;
    eprintln!("{HEADING}to the next level:");
    let mut test = upgrade_tests(metadata)?;
    passed &= run(test.args(["upgrade", "--skip", RELEASED_TESTS]).env("MQ_NEXT_BIN_DIR", next))?;
    Ok(passed)
}

/// Runs the programs in `dir`, which are this version for another architecture. They open the fixtures, and then replace
/// native brokers under load, one at a time and in both directions. Returns whether the tests passed.
pub(crate) fn other_architecture(metadata: &Metadata, dir: &Path) -> Result<bool> {
    let mut mixed = test_command(metadata)?;
    mixed
        .args(["--", "--ignored", "--test-threads=1", "upgrades::the_released_build"])
        .env(RELEASED_DIR_VARIABLE, dir);
    let mut fixtures = cargo_command(metadata);
    fixtures.args(["test", "--workspace", "--test", "release", "--", "fixtures::", "format_1::"]);
    let fixtures_open = succeeds(fixtures.env("MQ_BIN_DIR", dir))?;
    Ok(run(&mut mixed)? && fixtures_open)
}

/// The command for the tests that need another build. The caller adds a filter.
fn upgrade_tests(metadata: &Metadata) -> Result<Command> {
    let mut test = test_command(metadata)?;
    test.args(["--test", "release", "--no-fail-fast", "--", "--ignored"]);
    Ok(test)
}

/// The directories with the `mqd` of each release.
fn released_builds(metadata: &Metadata) -> Result<Vec<PathBuf>> {
    if let Some(dir) = env::var_os(RELEASED_DIR_VARIABLE) {
        let dir = path::absolute(dir).with_context(|| format!("{RELEASED_DIR_VARIABLE} is no path"))?;
        ensure!(dir.join("mqd").exists(), "{RELEASED_DIR_VARIABLE}: there is no mqd in {}", dir.display());
        return Ok(vec![dir]);
    }
    RELEASED_COMMITS.iter().map(|commit| released_build(metadata, commit)).collect()
}

/// The directory with the `mqd` of a commit, which is built once and kept.
fn released_build(metadata: &Metadata, commit: &str) -> Result<PathBuf> {
    let dir = metadata.target_directory.join("released").join(commit).into_std_path_buf();
    if dir.join("mqd").exists() {
        return Ok(dir);
    }
    let git = || command(metadata, "git");
    output_of(git().args(["cat-file", "-e", commit]))
        .with_context(|| format!("this clone lacks commit {commit}; run `git fetch --unshallow`"))?;

    eprintln!("building mqd of {commit}");
    let source = dir.join("source");
    fs::create_dir_all(&source).with_context(|| format!("cannot make {}", source.display()))?;
    execute(git().args(["archive", commit, "--output"]).arg(source.join("source.tar")))?;
    execute(Command::new("tar").args(["--extract", "--file", "source.tar"]).current_dir(&source))?;
    let build = ["build", "--locked", "--bin", "mqd", "--target-dir", "target"];
    execute(cargo_command(metadata).args(build).current_dir(&source))?;
    fs::rename(source.join("target/debug/mqd"), dir.join("mqd")).context("cargo has left no mqd")?;
    fs::remove_dir_all(&source).with_context(|| format!("cannot remove {}", source.display()))?;
    Ok(dir)
}

/// Builds the programs, and returns the command that tests them.
fn test_command(metadata: &Metadata) -> Result<Command> {
    build_programs(metadata)?;
    let mut test = cargo_command(metadata);
    test.args(["test", "--workspace", "--test", "cluster"]);
    Ok(test)
}

/// Cargo also succeeds if a filter matches no test, so at least one scenario must say that it has survived.
fn run(test: &mut Command) -> Result<bool> {
    let mut child = test.stderr(Stdio::piped()).spawn().context("cannot start cargo")?;
    let mut has_survived = false;
    for line in BufReader::new(child.stderr.take().expect("it is a pipe")).lines().map_while(Result::ok) {
        eprintln!("{line}");
        has_survived |= line.starts_with(SURVIVED);
    }
    Ok(child.wait().context("cannot wait for cargo")?.success() && has_survived)
}
