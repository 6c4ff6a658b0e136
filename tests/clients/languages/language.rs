//! How the programs of each language are built and started: with the commands of `proto/examples/README.md`, in a copy
//! of `proto` under the target directory.

use mq_tests::process::program;
use mq_tests::toolchain::{run_to_success, shell, why_skipped};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The broker in the commands of the README.
const README_BROKER: &str = "127.0.0.1:9650";
const EXAMPLES: [&str; 5] = ["producer", "consumer", "worker", "reader", "copier"];
/// The build outputs in a checkout where somebody has tried the libraries or the examples.
const OUTPUTS: [&str; 8] =
    [".venv", "__pycache__", "bin", "build", "dist", "generated", "node_modules", "target"];

pub(crate) struct Language {
    /// Its heading in the README, and in lower case its directory.
    pub(crate) name: &'static str,
    /// A page of `docs/use`, and the examples that it shows.
    shown: (&'static str, &'static [&'static str]),
    /// Commands that succeed where the language is installed. Rust has none: cargo builds its programs with the workspace.
    probes: &'static [&'static str],
    /// Files of this directory, and where each is put among the examples to be built with them.
    additions: &'static [(&'static str, &'static str)],
    /// Installs what only the tests need.
    install: Option<&'static str>,
    driver: &'static str,
    /// The commands of the step `package`. They include the type checks of all that needs the library's build.
    pub(crate) checks: &'static [&'static str],
}

const PYTHON: Language = Language {
    name: "Python",
    shown: ("python.md", &[]),
    probes: &["python3 -m ensurepip --version"],
    additions: &[
        ("drivers/driver.py", "driver.py"),
        ("drivers/obey.py", "obey.py"),
        ("drivers/schedules.py", "schedules.py"),
    ],
    install: Some(".venv/bin/pip install --no-compile pytest opentelemetry-sdk"),
    driver: ".venv/bin/python -u driver.py",
    checks: &[],
};

pub(crate) const LANGUAGES: [Language; 5] = [
    PYTHON,
    Language {
        name: "Go",
        shown: ("go.md", &["worker/main.go"]),
        probes: &["go version", "npx --version"],
        additions: &[
            ("drivers/driver.go", "driver/driver.go"),
            ("drivers/schedules.go", "driver/schedules.go"),
            ("drivers/driver.go.mod", "driver/go.mod"),
            ("drivers/driver.go.sum", "driver/go.sum"),
        ],
        install: Some("go build -C driver -o ../bin/ ."),
        driver: "bin/driver",
        checks: &[
            "go vet ./...",
            "go vet -C driver .",
            "go vet -C ../../go ./...",
            "go vet -C ../../go/mqotel .",
            "go test -C ../../go ./...",
            "go vet -C ../../../benches/features ./...",
            "go vet -C ../../../benches/jobs .",
            // The committed stubs must be those of the present `.proto` files.
            "cp -r ../../go/v1 ../../go/committed",
            "env GOFLAGS= go generate -C ../../go .",
            "diff -r ../../go/committed ../../go/v1",
            "rm -r ../../go/committed",
        ],
    },
    Language {
        name: "Java",
        shown: ("java.md", &["src/main/java/Worker.java"]),
        probes: &["javac --version", "mvn --version"],
        // The driver is a project of its own, so that the examples run without OpenTelemetry.
        additions: &[
            ("drivers/pom.xml", "driver/pom.xml"),
            ("drivers/Driver.java", "driver/src/main/java/Driver.java"),
            ("drivers/Remote.java", "driver/src/main/java/Remote.java"),
            ("drivers/Schedules.java", "driver/src/main/java/Schedules.java"),
            ("drivers/Checks.java", "driver/src/main/java/Checks.java"),
        ],
        install: Some("mvn --quiet --file driver compile dependency:copy-dependencies"),
        driver: "java -Dfile.encoding=UTF-8 -cp 'driver/target/classes:driver/target/dependency/*' Driver",
        checks: &[
            "java -cp 'driver/target/classes:driver/target/dependency/*' Driver throwaway t",
            "java -ea:mq... -cp 'driver/target/classes:driver/target/dependency/*' Checks",
            "java -cp driver/target/classes:$(ls driver/target/*/*.jar | grep -v dependency/grpc-api | paste -sd:) Checks outdated",
            // The generated code has warnings, so Maven cannot fail on those of the library.
            "javac -Xlint:all -Werror -cp 'driver/target/dependency/*' -d target/lint $(find ../../java/src -name '*.java')",
            "mvn --quiet --file ../../../benches/jobs/java compile",
            "mvn --quiet --file ../../../benches/features/java compile",
        ],
    },
    Language {
        name: "Node",
        shown: ("node.md", &["worker.ts"]),
        probes: &["npm --version"],
        additions: &[
            ("drivers/driver.ts", "driver.ts"),
            ("drivers/obey.ts", "obey.ts"),
            ("drivers/schedules.ts", "schedules.ts"),
            ("drivers/package.test.cjs", "package.test.cjs"),
            ("drivers/handlers.test.cjs", "handlers.test.cjs"),
            ("drivers/exit.test.cjs", "exit.test.cjs"),
            ("drivers/sender.test.cjs", "sender.test.cjs"),
        ],
        install: Some(
            "npm install --no-save ../../node/mq-client-0.1.16.tgz esbuild@0.28.2 \
             @opentelemetry/api@1.9.0 @opentelemetry/sdk-trace-node@2.12.2",
        ),
        driver: "node build/driver.js",
        checks: &[
            "node package.test.cjs",
            "node handlers.test.cjs",
            "node exit.test.cjs",
            "node sender.test.cjs",
            "npx esbuild package.test.cjs --bundle --minify --platform=node --outfile=../../../bundle.cjs",
            "node ../../../bundle.cjs",
            "npm install --prefix ../../../benches/jobs/node --no-save ../../node/mq-client-0.1.16.tgz",
            "npm run --prefix ../../../benches/jobs/node build",
            "npm install --prefix ../../../benches/features/node --no-save ../../node/mq-client-0.1.16.tgz",
            "npm run --prefix ../../../benches/features/node build",
        ],
    },
    Language {
        name: "Rust",
        shown: ("rust.md", &["worker.rs"]),
        probes: &[],
        additions: &[],
        install: None,
        ..PYTHON
    },
];

/// The examples without a library.
pub(crate) const STUBS: Language = Language {
    name: "Stubs",
    shown: ("grpc.md", &["producer.py", "consumer.py"]),
    additions: &[("drivers/stubs.py", "stubs.py")],
    install: Some(".venv/bin/pip install grpcio-reflection==1.86.1"),
    driver: ".venv/bin/python -u stubs.py",
    ..PYTHON
};

/// The complete applications, which are installed like the examples of a language.
pub(crate) const APPLICATIONS: Language = Language {
    name: "Applications",
    additions: &[("deployment.py", "deployment.py")],
    install: None,
    driver: ".venv/bin/python -u deployment.py",
    ..PYTHON
};

impl Language {
    /// The examples that the manual does not show word for word, each as a whole code block.
    pub(crate) fn examples_not_shown(&self) -> Vec<PathBuf> {
        let (page, files) = self.shown;
        let page = read(Path::new("docs/use").join(page));
        let blocks = || page.split("```").filter_map(|block| block.split_once('\n')).map(|(_, code)| code);
        let paths = files.iter().map(|file| self.examples_dir().join(file));
        paths.filter(|path| !blocks().any(|code| code == read(path))).collect()
    }

    /// Why the language is skipped, if it is not installed.
    pub(crate) fn why_skipped(&self) -> Option<String> {
        why_skipped(self.probes)
    }

    fn is_rust(&self) -> bool {
        self.probes.is_empty()
    }

    /// Installs the library and compiles the programs. Panics if any of it fails.
    pub(crate) fn build(&self) {
        if self.is_rust() {
            return;
        }
        if self.copy_root().exists() {
            fs::remove_dir_all(self.copy_root()).expect("the target directory is writable");
        }
        for directory in ["proto", "benches/features", "benches/jobs"] {
            copy(&root().join(directory), &self.copy_root().join(directory));
        }
        for (from, to) in self.additions {
            copy(
                &root().join("tests/clients/languages").join(from),
                &self.copy_root().join(self.examples_dir()).join(to),
            );
        }

        let lines = self.readme_commands();
        let starts_program =
            |line: &str| line.contains(README_BROKER) || EXAMPLES.iter().any(|name| runs(line, name));
        let lines = lines.iter().map(String::as_str).filter(|line| !starts_program(line));
        for line in lines.chain(self.install) {
            run_to_success(self.command(line));
        }
    }

    /// The command that runs the driver, without its arguments.
    pub(crate) fn driver(&self) -> Command {
        if !self.is_rust() {
            return self.command(self.driver);
        }
        let mut command = Command::new(std::env::current_exe().expect("a process knows its program"));
        command.arg("driver");
        command
    }

    /// The command that runs an example, such as `producer`.
    pub(crate) fn example(&self, name: &str) -> Command {
        let lines = self.readme_commands();
        let line =
            lines.iter().find(|line| runs(line, name)).expect("the README says how to run each example");
        match line.strip_prefix("cargo run --bin ") {
            // With the features of one package, cargo would build all dependencies again.
            Some(binary) => Command::new(program(binary)),
            None => self.command(line.trim_end_matches(README_BROKER)),
        }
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
        if self.name == "Go" {
            let flags = command.get_envs().find(|(name, _)| *name == "GOFLAGS").and_then(|(_, flags)| flags);
            let flags = format!("{} -race", flags.unwrap_or_default().display());
            command.env("GOFLAGS", flags).env("GORACE", "halt_on_error=1 atexit_sleep_ms=0");
        }
        // Optimising takes the JVM longer than these programs run.
        command.env("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
        command.current_dir(self.copy_root().join(self.examples_dir()));
        command
    }
}

/// Whether a command of the README runs this example.
fn runs(line: &str, example: &str) -> bool {
    line.to_lowercase().contains(example)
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
    } else if !OUTPUTS.iter().any(|output| from.ends_with(output)) {
        for entry in fs::read_dir(from).expect("the repository is readable") {
            let name = entry.expect("the repository is readable").file_name();
            copy(&from.join(&name), &to.join(&name));
        }
    }
}
