//! `cargo xtask ci --only lint`: the usual linter for each file that is not Rust, and the usual type checker for those
//! that are not tests. Files that are older than these checks are listed in `lint-exempt.txt`, which may only shrink.

use std::{
    ffi::OsStr,
    fs,
    io::{ErrorKind, Read},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::{console, tidy};

const EXEMPT: &str = "crates/xtask/lint-exempt.txt";
/// Source code in a language that has no tools in [`LANGUAGES`] yet.
const UNCHECKED_EXTENSIONS: [&str; 14] =
    ["c", "cc", "cpp", "cs", "ex", "h", "hpp", "kt", "lua", "php", "pl", "rb", "scala", "swift"];

struct Language {
    extensions: &'static [&'static str],
    linters: &'static [Tool],
    type_checkers: &'static [Tool],
}

/// A program, and its arguments before the name of a file. `SCRATCH` stands for a directory for what the program writes.
struct Tool {
    command: &'static str,
    /// Text in the output that means a finding, for programs that then still exit with 0.
    finding: Option<&'static str>,
}

const fn tool(command: &'static str) -> Tool {
    Tool { command, finding: None }
}

const CHECKSTYLE: Tool = Tool { command: "checkstyle -c /google_checks.xml", finding: Some("[WARN]") };

/// Puts the jars of a `pom.xml` on the class path of the other tools.
const MAVEN: Tool = tool(
    "mvn --quiet dependency:copy-dependencies -DoutputDirectory=SCRATCH -DmarkersDirectory=SCRATCH --file",
);

/// The Go, Java and TypeScript under these paths can be compiled only with a client library. So they get only the tools that
/// read one file here, and the step `languages`, which builds the libraries, runs `go vet`, `javac -Xlint` and `tsc` on them.
const LIBRARY_PROJECTS: [&str; 12] = [
    "benches/features/growth/",
    "benches/features/java/",
    "benches/features/main.go",
    "benches/features/node/",
    "benches/jobs/",
    "proto/examples/go/",
    "proto/examples/java/",
    "proto/examples/node/",
    "proto/go/",
    "proto/java/",
    "proto/node/",
    "tests/clients/languages/drivers/",
];
/// The outputs of the Node.js builds, in a checkout where they have run.
const OUTPUTS: [&str; 3] = ["proto/examples/node/build/", "proto/node/dist/", "proto/node/src/generated/"];

const GO_VET: Tool = tool("go vet");

const LANGUAGES: [Language; 5] = [
    Language {
        extensions: &["py", "pyi"],
        linters: &[tool("ruff check --no-cache")],
        type_checkers: &[tool(
            "mypy --strict --ignore-missing-imports --follow-imports=silent --cache-dir SCRATCH",
        )],
    },
    Language { extensions: &["sh", "bash"], linters: &[tool("shellcheck")], type_checkers: &[] },
    // `go vet` checks types too.
    Language {
        extensions: &["go"],
        linters: &[Tool { command: "gofmt -l", finding: Some(".go") }, GO_VET],
        type_checkers: &[],
    },
    Language {
        extensions: &["java"],
        linters: &[CHECKSTYLE],
        type_checkers: &[tool("javac -Xlint:all,-path -Werror -proc:none -d SCRATCH")],
    },
    Language {
        extensions: &["js", "mjs", "cjs", "jsx", "ts", "mts", "tsx"],
        linters: &[tool("biome lint --error-on-warnings --colors=off")],
        type_checkers: &[tool(
            "tsc --ignoreConfig --noEmit --strict --allowJs --checkJs --skipLibCheck --module nodenext",
        )],
    },
];

/// What the checks have found.
#[derive(Debug, Default)]
pub struct Report {
    /// The files that were given to a tool.
    pub checked: Vec<String>,
    /// Each finding begins with the path of its file.
    pub findings: Vec<String>,
    /// The tools that are not installed, each with the file that it should have checked.
    pub skipped: Vec<String>,
}

/// Checks the repository and prints the findings. Returns true if there are none.
pub(crate) fn run(metadata: &Metadata) -> Result<bool> {
    let root = metadata.workspace_root.as_std_path();
    let exempt = fs::read_to_string(root.join(EXEMPT)).with_context(|| format!("cannot read {EXEMPT}"))?;
    let report = check(root, &exempt, metadata.target_directory.join("lint").as_std_path())?;
    report.skipped.iter().chain(&report.findings).for_each(|line| println!("{line}"));
    println!("lint: {} findings in {} files", report.findings.len(), report.checked.len());
    Ok(report.findings.is_empty())
}

/// Checks every file below `root` that has no line in `exempt`. The tools write into the directory `scratch`.
///
/// # Errors
/// A file cannot be read, or a tool that is installed cannot be started.
pub fn check(root: &Path, exempt: &str, scratch: &Path) -> Result<Report> {
    fs::create_dir_all(scratch).with_context(|| format!("cannot create {}", scratch.display()))?;
    let exempt: Vec<&str> =
        exempt.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let mut report = Report::default();
    for gone in exempt.iter().filter(|file| !root.join(file).exists()) {
        report.findings.push(format!("{gone}: there is no such file any more; delete its line in {EXEMPT}"));
    }
    let mut files = tidy::files(root)?;
    files.extend(root.join(".ci").read_dir().into_iter().flatten().flatten().map(|entry| entry.path()));
    files.sort();
    files.retain(|path| !OUTPUTS.iter().any(|output| path.starts_with(root.join(output))));

    let is_new = |path: &&PathBuf| !exempt.iter().any(|file| root.join(file) == **path);
    let java_files = files.iter().filter(|path| extension(path) == Some("java")).filter(is_new);
    let is_java_clean = passes_checkstyle(&Vec::from_iter(java_files.map(|path| path.as_os_str())), scratch)?;

    for path in &files {
        let file = path.strip_prefix(root).expect("the walk starts at the root").to_string_lossy();
        let Some(extension) = extension(path).filter(|_| !exempt.contains(&&*file)) else { continue };
        if UNCHECKED_EXTENSIONS.contains(&extension) {
            report.findings.push(format!("{file}: add this language's linter to crates/xtask/src/lint.rs"));
        }
        let Some(language) = LANGUAGES.iter().find(|known| known.extensions.contains(&extension)) else {
            continue;
        };
        if file.starts_with(console::DIRECTORY) && language.extensions.contains(&"ts") {
            continue; // the step `console` checks these as one project
        }
        let is_test = file.split('/').any(|part| part == "tests");
        let needs_jars = extension == "java" && !is_test && path.with_file_name("pom.xml").exists();
        if needs_jars && !MAVEN.check(&path.with_file_name("pom.xml"), &file, scratch, &mut report)? {
            continue;
        }
        let is_built_elsewhere = LIBRARY_PROJECTS.iter().any(|directory| file.starts_with(directory));
        let linters = if extension == "java" && is_java_clean { &[] } else { language.linters };
        let linters = linters.iter().filter(|tool| !is_built_elsewhere || tool.command != GO_VET.command);
        let type_checkers = if is_test || is_built_elsewhere { &[] } else { language.type_checkers };
        for tool in linters.chain(type_checkers) {
            tool.check(path, &file, scratch, &mut report)?;
        }
        report.checked.push(file.into_owned());
    }
    Ok(report)
}

/// Checkstyle takes seconds to start, so it first gets all files at once. They are checked one by one only to attribute a
/// finding.
fn passes_checkstyle(files: &[&OsStr], scratch: &Path) -> Result<bool> {
    let mut report = Report::default();
    let has_run = files.is_empty() || CHECKSTYLE.run(scratch, files, "", scratch, &mut report)?;
    Ok(has_run && report.findings.is_empty())
}

/// The extension of a file. A script without one gets that of its interpreter.
fn extension(path: &Path) -> Option<&str> {
    if let Some(extension) = path.extension() {
        return extension.to_str();
    }
    let mut start = Vec::new();
    fs::File::open(path).ok()?.take(80).read_to_end(&mut start).ok()?;
    let start = String::from_utf8_lossy(&start);
    let interpreter = start.lines().next()?.strip_prefix("#!")?;
    let known = [("python", "py"), ("node", "js"), ("perl", "pl"), ("ruby", "rb"), ("sh", "sh")];
    known.iter().find(|(name, _)| interpreter.contains(name)).map(|(_, extension)| *extension)
}

impl Tool {
    /// Runs in the directory of the file, where Go finds its module and Node its packages. Returns whether the tool is
    /// installed.
    fn check(&self, path: &Path, file: &str, scratch: &Path, report: &mut Report) -> Result<bool> {
        self.run(
            path.parent().expect("a file is in a directory"),
            path.file_name().as_slice(),
            file,
            scratch,
            report,
        )
    }

    /// Runs with `arguments` as the last ones. What the tool finds is reported for `file`.
    fn run(
        &self,
        directory: &Path,
        arguments: &[&OsStr],
        file: &str,
        scratch: &Path,
        report: &mut Report,
    ) -> Result<bool> {
        let mut words = self.command.split(' ');
        let program = words.next().expect("a command has a first word");
        let mut command = Command::new(program);
        command.args(words.map(|word| word.replace("SCRATCH", &scratch.to_string_lossy())));
        command.env("CLASSPATH", format!(".:{}/*", scratch.display()));
        // Optimising would take the compilers longer than the checks.
        command.env("GOFLAGS", "-buildvcs=false '-gcflags=all=-N -l -dwarf=false'");
        command.env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC");
        command.args(arguments).current_dir(directory);
        let output = match command.stdin(Stdio::null()).output() {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                report.skipped.push(format!("{file}: skipped: {program} is not installed"));
                return Ok(false);
            }
            output => output.with_context(|| format!("cannot start {program}"))?,
        };
        let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        if !output.status.success() || self.finding.is_some_and(|text| printed.contains(text)) {
            report.findings.push(format!("{file}: {program} says:\n{}", printed.trim_end()));
        }
        Ok(true)
    }
}
