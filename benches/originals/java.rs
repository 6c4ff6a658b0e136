//! Installs jars, and runs their tools and our own Java programs.

use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/originals");

pub(crate) struct Java {
    /// The directory with the jars and our classes.
    installed: PathBuf,
}

impl Java {
    /// `directory` has the `pom.xml` and these programs.
    pub(crate) fn install(directory: &str, programs: &[&str], installed: PathBuf) -> Result<Java> {
        let sources = Path::new(SOURCES).join(directory);
        let mut maven = Command::new("mvn");
        maven.args(["--quiet", "dependency:copy-dependencies", "--file"]).arg(sources.join("pom.xml"));
        maven.arg(format!("-DoutputDirectory={}", installed.display()));
        output_of(maven.arg(format!("-DmarkersDirectory={}", installed.display())))?;
        let mut javac = Command::new("javac");
        javac.args(["-proc:none", "--class-path"]).arg(installed.join("*")).arg("-d").arg(&installed);
        output_of(javac.current_dir(sources).args(programs))?;
        Ok(Java { installed })
    }

    /// The JVM of a broker, with the heap and the collector of Kafka's start script.
    pub(crate) fn for_broker(&self) -> Command {
        let mut java = self.command();
        java.args(["-Xms1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]);
        java
    }

    /// Runs a class, which is the first of these words, and returns what it has printed.
    pub(crate) fn run(&self, words: &str) -> Result<String> {
        output_of(self.command().args(words.split_whitespace()))
    }

    pub(crate) fn command(&self) -> Command {
        let mut java = Command::new("java");
        java.args(["-Xmx1g", "--class-path"]).arg(format!("{0}:{0}/*", self.installed.display()));
        java
    }
}

/// The standard output of a program, which must succeed.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output =
        command.stdin(Stdio::null()).output().with_context(|| format!("cannot start {command:?}"))?;
    let [printed, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{command:?} has ended with {}:\n{printed}{errors}", output.status);
    Ok(printed.into_owned())
}

/// Those words of the last line that are numbers.
pub(crate) fn last_numbers(printed: &str) -> Vec<f64> {
    printed
        .lines()
        .last()
        .unwrap_or_default()
        .split([' ', ','])
        .filter_map(|word| word.parse().ok())
        .collect()
}
