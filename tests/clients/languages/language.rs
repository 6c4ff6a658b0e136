//! How the programs of each language are built and started: with the commands of `proto/examples/README.md`, in a copy
//! of `proto` under the target directory.

use mq_tests::process::program;
use mq_tests::toolchain::{run_to_success, shell, why_skipped};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The broker in the commands of the README.
const README_BROKER: &str = "127.0.0.1:9650";

pub(crate) struct Language {
    /// Its heading in the README, and in lower case its directory.
    pub(crate) name: &'static str,
    /// The files that the manual shows.
    examples: &'static [&'static str],
    /// `None` for Rust, whose programs cargo has built with the workspace.
    tools: Option<Tools>,
}

struct Tools {
    /// Commands that succeed where the language is installed.
    probes: &'static [&'static str],
    /// Where the scenario is put among the examples, to be built with them.
    scenario_path: &'static str,
    /// Installs what only the scenario needs.
    scenario_install: Option<&'static str>,
    scenario_command: &'static str,
}

pub(crate) const LANGUAGES: [Language; 5] = [
    Language {
        name: "Python",
        examples: &["producer.py", "consumer.py"],
        tools: Some(Tools {
            probes: &["python3 -m ensurepip --version"],
            scenario_path: "scenario.py",
            scenario_install: Some(".venv/bin/pip install grpcio-reflection==1.86.0"),
            scenario_command: ".venv/bin/python -u scenario.py",
        }),
    },
    Language {
        name: "Go",
        examples: &["producer/main.go", "consumer/main.go"],
        tools: Some(Tools {
            probes: &["go version", "npx --version"],
            scenario_path: "scenario/scenario.go",
            scenario_install: None,
            scenario_command: "bin/scenario",
        }),
    },
    Language {
        name: "Java",
        examples: &["src/main/java/Producer.java", "src/main/java/Consumer.java"],
        tools: Some(Tools {
            probes: &["javac --version", "mvn --version"],
            scenario_path: "src/main/java/Scenario.java",
            scenario_install: None,
            scenario_command: "java -XX:TieredStopAtLevel=1 -cp 'target/classes:target/dependency/*' Scenario",
        }),
    },
    Language {
        name: "Node",
        examples: &["producer.js", "consumer.js"],
        tools: Some(Tools {
            probes: &["npm --version"],
            scenario_path: "scenario.js",
            scenario_install: None,
            scenario_command: "node scenario.js",
        }),
    },
    Language { name: "Rust", examples: &["producer.rs", "consumer.rs"], tools: None },
];

/// The complete applications, which are installed like the examples of a language.
pub(crate) const APPLICATIONS: Language = Language {
    name: "Applications",
    examples: &[],
    tools: Some(Tools {
        probes: &["python3 -m ensurepip --version"],
        scenario_path: "deployment.py",
        scenario_install: None,
        scenario_command: ".venv/bin/python -u deployment.py",
    }),
};

impl Language {
    /// The examples that `docs/use/grpc.md` does not show word for word, each as a whole code block.
    pub(crate) fn examples_not_shown(&self) -> Vec<PathBuf> {
        let page = read("docs/use/grpc.md");
        let blocks = || page.split("```").filter_map(|block| block.split_once('\n')).map(|(_, code)| code);
        let paths = self.examples.iter().map(|file| self.examples_dir().join(file));
        paths.filter(|path| !blocks().any(|code| code == read(path))).collect()
    }

    /// Why the language is skipped, if it is not installed.
    pub(crate) fn why_skipped(&self) -> Option<String> {
        why_skipped(self.tools.as_ref()?.probes)
    }

    /// Installs the packages, generates the stubs and compiles the programs. Panics if any of it fails.
    pub(crate) fn build(&self) {
        let Some(tools) = &self.tools else { return };
        if self.copy_root().exists() {
            fs::remove_dir_all(self.copy_root()).expect("the target directory is writable");
        }
        copy(&root().join("proto"), &self.copy_root().join("proto"));
        let scenario = self.copy_root().join(self.examples_dir()).join(tools.scenario_path);
        copy(&root().join("tests/clients/languages").join(scenario.file_name().expect("a file")), &scenario);

        let lines = self.readme_commands();
        let lines = lines.iter().map(String::as_str).filter(|line| !line.contains(README_BROKER));
        for line in lines.chain(tools.scenario_install) {
            run_to_success(self.command(line));
        }
    }

    /// The command that runs the scenario, without its arguments.
    pub(crate) fn scenario(&self) -> Command {
        let Some(tools) = &self.tools else {
            let mut command = Command::new(std::env::current_exe().expect("a process knows its program"));
            command.arg("scenario");
            return command;
        };
        self.command(tools.scenario_command)
    }

    /// The command that runs an example, such as `producer`.
    pub(crate) fn example(&self, name: &str, broker: &str) -> Command {
        let ending = format!(" {README_BROKER}");
        let lines = self.readme_commands();
        let line = lines
            .iter()
            .filter_map(|line| line.strip_suffix(&ending))
            .find(|line| line.to_lowercase().contains(name));
        let line = line.expect("the README says how to run each example");
        let mut command = match line.strip_prefix("cargo run --bin ") {
            // With the features of one package, cargo would build all dependencies again.
            Some(binary) => Command::new(program(binary)),
            None => self.command(line),
        };
        command.arg(broker);
        command
    }

    fn readme_commands(&self) -> Vec<String> {
        let readme = read("proto/examples/README.md");
        let section = readme.split("\n## ").find(|section| section.lines().next() == Some(self.name));
        let lines = section.expect("the README has a section for each language").lines();
        lines.filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned).collect()
    }

    fn examples_dir(&self) -> PathBuf {
        Path::new("proto/examples").join(self.name.to_lowercase())
    }

    fn copy_root(&self) -> PathBuf {
        Path::new(env!("CARGO_TARGET_TMPDIR")).join("languages").join(self.name.to_lowercase())
    }

    /// A command line in the directory of the examples.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = shell(line);
        // Without these, pip builds the Python package with the newest tools. The variable depends on pip's version.
        let pins = root().join("tests/clients/languages/constraints.txt");
        command.env("PIP_CONSTRAINT", &pins).env("PIP_BUILD_CONSTRAINT", &pins);
        command.current_dir(self.copy_root().join(self.examples_dir()));
        command
    }
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package lies in the repository")
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Copies a file or a directory, without what is left where somebody has tried the examples.
fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::create_dir_all(to.parent().expect("a file lies in a directory")).expect("it is writable");
        fs::copy(from, to).expect("the target directory is writable");
    } else if !read("proto/examples/.gitignore").lines().any(|ignored| from.ends_with(ignored)) {
        for entry in fs::read_dir(from).expect("the repository is readable") {
            let name = entry.expect("the repository is readable").file_name();
            copy(&from.join(&name), &to.join(&name));
        }
    }
}
