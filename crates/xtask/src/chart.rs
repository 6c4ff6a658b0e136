//! The Helm chart in `deploy/chart`, from which `deploy/kubernetes.yaml` is rendered.

use std::{fs, process::Command};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::cargo::{command, execute, output_of, succeeds};

const MANIFEST: &str = "deploy/kubernetes.yaml";
const MANIFEST_VALUES: &str = "deploy/kubernetes.values.yaml";
/// Values that make the chart render each of its objects.
const ALL_VALUES: &str = "tests/kubernetes/all.values.yaml";
const IMAGE: &str = "mq-chart-test";

const HEADING: &str = "\
# Three brokers on three nodes, for Kubernetes 1.28 or newer. Set the image and the size of the volumes first, and
# create the secrets as docs/operate/kubernetes.md says. All ports have TLS, and rules are enforced from the first moment.
#
# `cargo xtask chart` renders this file from the Helm chart, which needs no secrets to be made by hand.
";

/// Why the chart cannot be checked on this machine.
pub(crate) fn missing_for_check() -> Option<&'static str> {
    output_of(Command::new("helm").arg("version")).is_err().then_some("Helm is not installed")
}

/// Why the chart cannot be installed on this machine.
pub(crate) fn missing_for_test() -> Option<&'static str> {
    let lacks = |program: &str, argument: &str| output_of(Command::new(program).arg(argument)).is_err();
    if lacks("docker", "info") {
        return Some("Docker is not running");
    }
    let lacks_server = ["etcd", "kube-apiserver", "kube-controller-manager"]
        .iter()
        .any(|program| lacks(program, "--version"));
    if lacks_server || lacks("kubectl", "--help") {
        return Some("etcd, kubectl or Kubernetes' servers are not installed");
    }
    missing_for_check()
}

/// `cargo xtask chart`.
///
/// # Errors
/// Helm is missing, or the chart does not render.
pub fn write_manifest(metadata: &Metadata) -> Result<()> {
    fs::write(metadata.workspace_root.join(MANIFEST), render(metadata)?)
        .with_context(|| format!("cannot write {MANIFEST}"))
}

/// Lints the chart, and returns whether the committed manifest is the one that it renders.
pub(crate) fn check(metadata: &Metadata) -> Result<bool> {
    for values in ["--set=image=mq", &format!("--values={ALL_VALUES}")] {
        execute(command(metadata, "helm").args(["lint", "--strict", "deploy/chart", values]))?;
    }

    let is_current = fs::read_to_string(metadata.workspace_root.join(MANIFEST))? == render(metadata)?;
    if !is_current {
        println!("{MANIFEST} differs from the chart; run `cargo xtask chart`");
    }
    Ok(is_current)
}

/// Builds the image with this profile, installs the chart, and runs its pods.
pub(crate) fn test(metadata: &Metadata, profile: &str) -> Result<bool> {
    let target = &metadata.target_directory;
    let mut build = command(metadata, metadata.workspace_root.join("deploy/build.sh"));
    execute(build.arg(profile).env("CARGO_TARGET_DIR", target))?;
    let mut docker = command(metadata, "docker");
    execute(docker.args(["build", "-q", "-f", "deploy/Dockerfile", "-t", IMAGE]).arg(target.join("static")))?;

    let mut python = command(metadata, "python3");
    succeeds(python.args(["-B", "tests/kubernetes/chart.py", IMAGE]).arg(target.join("tmp/kubernetes")))
}

fn render(metadata: &Metadata) -> Result<String> {
    let rendered = output_of(command(metadata, "helm").args([
        "template",
        "mq",
        "deploy/chart",
        "--values",
        MANIFEST_VALUES,
    ]))?;
    // Versions of Helm differ in the blank lines between objects.
    let lines = rendered.lines().filter(|line| !line.is_empty() && !line.starts_with("# Source: "));
    Ok(lines.fold(HEADING.to_owned(), |text, line| text + line + "\n"))
}
