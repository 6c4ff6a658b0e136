//! The Helm chart in `deploy/chart`, from which `deploy/kubernetes.yaml` is rendered.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use cargo_metadata::Metadata;

use crate::{
    cargo::{command, execute, output_of, succeeds},
    static_build::{self, Architecture},
};

const MANIFEST: &str = "deploy/kubernetes.yaml";
const MANIFEST_VALUES: &str = "deploy/kubernetes.values.yaml";
/// Values that make the chart render each of its objects.
const ALL_VALUES: &str = "tests/kubernetes/all.values.yaml";
/// With the tag `latest`, a kubelet would try to pull the image.
const IMAGE: &str = "mq-chart-test:1";
/// The programs of the test's cluster. Debian has the first three and `containernetworking-plugins`; conda-forge has the others.
const CLUSTER_PROGRAMS: [&str; 12] = [
    "catatonit",
    "containerd",
    "iptables",
    "coredns",
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-proxy",
    "kube-scheduler",
    "kubectl",
    "kubelet",
    "minio",
];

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
    if output_of(Command::new("docker").arg("info")).is_err() {
        return Some("Docker is not running");
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let is_installed =
        |program: &&str| env::split_paths(&path).any(|directory| directory.join(program).exists());
    if !CLUSTER_PROGRAMS.iter().all(is_installed) || !Path::new("/usr/lib/cni/ptp").exists() {
        return Some("Kubernetes' programs are not installed; see docs/internals/testing.md");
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

/// Lints and packages the chart, and returns whether the committed manifest is the one that it renders.
pub(crate) fn check(metadata: &Metadata) -> Result<bool> {
    for values in ["--set=image=mq", &format!("--values={ALL_VALUES}")] {
        execute(command(metadata, "helm").args(["lint", "--strict", "deploy/chart", values]))?;
    }

    package(metadata, tempfile::tempdir()?.path())?;

    let is_current = fs::read_to_string(metadata.workspace_root.join(MANIFEST))? == render(metadata)?;
    if !is_current {
        println!("{MANIFEST} differs from the chart; run `cargo xtask chart`");
    }
    Ok(is_current)
}

/// Writes the chart's archive into a directory, and returns its path.
pub(crate) fn package(metadata: &Metadata, directory: &Path) -> Result<PathBuf> {
    output_of(command(metadata, "helm").args(["package", "deploy/chart", "--destination"]).arg(directory))?;
    let archive = directory.join(format!("mq-{}.tgz", env!("CARGO_PKG_VERSION")));
    ensure!(archive.exists(), "deploy/chart/Chart.yaml and Cargo.toml have different versions");
    Ok(archive)
}

/// Builds the image with this profile, installs the chart's archive, and runs its pods.
pub(crate) fn test(metadata: &Metadata, profile: &str) -> Result<bool> {
    let programs = static_build::build(metadata, profile, Architecture::NATIVE)?;
    let mut docker = command(metadata, "docker");
    execute(docker.args(["build", "-q", "-f", "deploy/Dockerfile", "-t", IMAGE]).arg(programs))?;
    let outside = tempfile::tempdir()?;
    let archive = package(metadata, outside.path())?;

    let mut python = command(metadata, "python3");
    python.args(["-B", "tests/kubernetes/chart.py", IMAGE]).arg(archive);
    succeeds(python.arg(metadata.target_directory.join("tmp/kubernetes")))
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
