//! Installs the programs of other languages under `target/tmp/originals`, and runs them.

use mq_tests::originals::Server;
use mq_tests::toolchain::{run_to_success, shell};
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) const PYTHON: &str = "python3 -c 'import pip, sys; assert sys.version_info >= (3, 11)'";
pub(crate) const JAVA: &str = "mvn --version";
pub(crate) const MICROMAMBA: &str = "micromamba --version";
/// Ends a program that hangs.
const PROGRAM_SECONDS_MAX: &str = "3600";

pub(crate) fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("originals").join(path)
}

/// Where the packages of this name are installed.
pub(crate) fn installed(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("originals").join(name)
}

pub(crate) fn command(line: &str) -> Command {
    shell(line)
}

/// Installs the packages of a requirements file, and returns their interpreter.
fn python(name: &str, requirements: &str, options: &[&str]) -> PathBuf {
    let (mut create, mut install) =
        (command("python3 -m venv --without-pip"), command("python3 -m pip --python"));
    // The directory may have a `.python-version`.
    create.arg(installed(name)).current_dir(source(requirements).with_file_name(""));
    install
        .arg(installed(name))
        .args(["install", "--no-compile"])
        .args(options)
        .arg("-r")
        .arg(source(requirements));
    [create, install].into_iter().for_each(run_to_success);
    installed(name).join("bin/python")
}

/// Installs the dependencies of a directory in `frameworks`, and returns the command `java` with them on its class path.
pub(crate) fn java(name: &str) -> Command {
    let pom = source("frameworks").join(name).join("pom.xml");
    let mut install = command("mvn --quiet dependency:copy-dependencies --file");
    install.arg(pom).arg(format!("-DoutputDirectory={}", installed(name).display()));
    run_to_success(install);
    let mut java = Command::new("java");
    java.args([
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    ]);
    java.arg("--class-path").arg(installed(name).join("*"));
    java
}

/// Runs a program with its output passed through. Returns whether it has succeeded in time.
fn succeeds(program: &Command) -> bool {
    let mut bounded = command("timeout --signal KILL");
    bounded.arg(PROGRAM_SECONDS_MAX).arg(program.get_program()).args(program.get_args());
    bounded.status().expect("there is a shell").success()
}

pub(crate) fn differential(arguments: &[&str]) -> bool {
    comparison("differential.py", arguments)
}

/// Runs a script that needs the codecs of pika and kafka-python.
pub(crate) fn comparison(script: &str, arguments: &[&str]) -> bool {
    let python = python("differential", "requirements.txt", &["--no-deps"]);
    succeeds(Command::new(python).arg(source(script)).args(arguments))
}

pub(crate) fn celery(address: &str) -> bool {
    let python = python("celery", "frameworks/requirements.txt", &[]);
    succeeds(Command::new(python).arg(source("frameworks/celery_tasks.py")).arg(address))
}

pub(crate) fn migration(kafka: &Server) -> bool {
    let mut script = Command::new(python("migration", "frameworks/migration/requirements.txt", &[]));
    script.arg(source("frameworks/migration/migration.py"));
    script.arg(mq_tests::process::program("mqd").with_file_name(""));
    succeeds(script.arg(installed("kafka")).arg(kafka.address.to_string()))
}

pub(crate) fn java_program(name: &str, file: &str, arguments: &[&str]) -> bool {
    succeeds(java(name).arg(source("frameworks").join(name).join(file)).args(arguments))
}
