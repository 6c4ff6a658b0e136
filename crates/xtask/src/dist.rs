//! `cargo xtask dist`: a tarball and a Debian package with the static programs, completions and man pages. Debug symbols
//! go into a tarball of their own; debuggers and profilers find them beside the programs.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use cargo_metadata::Metadata;

use crate::cargo::{command, execute, output_of};

const PROGRAMS: [&str; 2] = ["mqd", "mqctl"];
/// For each shell, where it looks for the completions of `PROGRAM`, below `share`.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/PROGRAM"),
    ("fish", "fish/vendor_completions.d/PROGRAM.fish"),
    ("zsh", "zsh/vendor-completions/_PROGRAM"),
];
/// Files of the repository, and their places below the prefix, which is `/usr` or `/usr/local`.
const FILES: [(&str, &str); 6] = [
    ("deploy/mqd.service", "lib/systemd/system/mqd.service"),
    ("deploy/mq.sysusers", "lib/sysusers.d/mq.conf"),
    ("deploy/mqd.example.toml", "share/doc/mq/mqd.example.toml"),
    ("README.md", "share/doc/mq/README.md"),
    ("CHANGELOG.md", "share/doc/mq/CHANGELOG.md"),
    ("LICENSE", "share/doc/mq/copyright"),
];

/// The files that were made.
#[derive(Debug)]
pub struct Packages {
    /// The tarball with the programs.
    pub tarball: PathBuf,
    /// The tarball with their debug symbols.
    pub symbols: PathBuf,
    /// The Debian package; `None` on a machine without dpkg.
    pub debian: Option<PathBuf>,
}

impl Packages {
    /// All files.
    #[must_use]
    pub fn files(&self) -> Vec<&PathBuf> {
        [&self.tarball, &self.symbols].into_iter().chain(&self.debian).collect()
    }
}

/// Builds the programs with this profile, and packs them into `target/packages`.
///
/// # Errors
/// A program does not build, or `objcopy` (binutils) or `tar` is missing.
pub fn run(metadata: &Metadata, profile: &str) -> Result<Packages> {
    let (root, target) = (metadata.workspace_root.as_std_path(), metadata.target_directory.as_std_path());
    execute(command(metadata, root.join("deploy/build.sh")).arg(profile).env("CARGO_TARGET_DIR", target))?;
    let (out, version) = (target.join("packages"), version(metadata)?);
    if out.exists() {
        fs::remove_dir_all(&out).with_context(|| format!("cannot delete {}", out.display()))?;
    }
    let name = format!("mq-{version}-{}-linux", env::consts::ARCH);
    let (prefix, symbols) = (out.join(&name), out.join(format!("{name}-symbols")));
    for program in PROGRAMS {
        add_program(&target.join("static"), program, &prefix, &symbols)?;
    }
    for (file, place) in FILES {
        fs::copy(root.join(file), with_directory(prefix.join(place))?)
            .with_context(|| format!("cannot copy {file}"))?;
    }
    execute(Command::new("cp").arg("-r").arg(root.join("docs")).arg(prefix.join("share/doc/mq")))?;
    let debian = debian_package(root, &prefix, &out, &version)?;
    Ok(Packages { tarball: pack(&prefix)?, symbols: pack(&symbols)?, debian })
}

/// Every commit is a release, so the time of the commit orders the packages of one version.
fn version(metadata: &Metadata) -> Result<String> {
    let mqd = metadata.workspace_packages().into_iter().find(|package| package.name == "mqd");
    let version = &mqd.context("the workspace has no crate mqd")?.version;
    let mut git = command(metadata, "git");
    git.args(["log", "-1", "--format=+%cd.%h", "--date=format-local:%Y%m%d%H%M%S"]).env("TZ", "UTC");
    Ok(format!("{version}{}", output_of(&mut git).unwrap_or_default().trim()))
}

/// Writes a program with its completions and man pages below `prefix`, and its debug symbols below `symbols`.
fn add_program(built: &Path, name: &str, prefix: &Path, symbols: &Path) -> Result<()> {
    let (built, program) = (built.join(name), with_directory(prefix.join("bin").join(name))?);
    let symbols = with_directory(symbols.join(format!("bin/{name}.debug")))?;
    execute(Command::new("objcopy").arg("--only-keep-debug").arg(&built).arg(&symbols))?;
    let link = format!("--add-gnu-debuglink={}", symbols.display());
    execute(Command::new("objcopy").args(["--strip-debug", &link]).arg(&built).arg(&program))?;
    for (shell, place) in COMPLETIONS {
        let script = output_of(Command::new(&program).args(["generate", "completion", shell]))?;
        let place = with_directory(prefix.join("share").join(place.replace("PROGRAM", name)))?;
        fs::write(&place, script).with_context(|| format!("cannot write {}", place.display()))?;
    }
    output_of(Command::new(&program).args(["generate", "man"]).arg(prefix.join("share/man/man1"))).map(drop)
}

fn debian_package(root: &Path, prefix: &Path, out: &Path, version: &str) -> Result<Option<PathBuf>> {
    let Ok(architecture) = output_of(Command::new("dpkg").arg("--print-architecture")) else {
        println!("the Debian package: skipped: dpkg is not installed");
        return Ok(None);
    };
    let (architecture, tree) = (architecture.trim(), out.join("debian"));
    let copy = |from: &Path, to: &str| {
        execute(Command::new("cp").arg("-r").arg(from).arg(with_directory(tree.join(to))?))
    };
    copy(prefix, "usr")?;
    copy(&root.join("deploy/debian"), "DEBIAN")?;
    // All keys are comments, so a later version's defaults apply, and keys that an operator adds are no duplicates.
    let example = fs::read_to_string(root.join("deploy/mqd.example.toml"))?;
    fs::write(with_directory(tree.join("etc/mq/mqd.toml"))?, commented_out(&example))?;
    execute(Command::new("gzip").args(["-9", "--no-name", "--recursive"]).arg(tree.join("usr/share/man")))?;
    let control = fs::read_to_string(tree.join("DEBIAN/control"))?;
    fs::write(
        tree.join("DEBIAN/control"),
        control.replace("VERSION", version).replace("ARCHITECTURE", architecture),
    )?;
    set_modes(&tree)?;
    let package = out.join(format!("mq_{version}_{architecture}.deb"));
    output_of(
        Command::new("dpkg-deb").args(["--root-owner-group", "-Zgzip", "--build"]).arg(&tree).arg(&package),
    )?;
    fs::remove_dir_all(&tree)?;
    Ok(Some(package))
}

/// A configuration file with its sections, in which each key is a comment.
fn commented_out(example: &str) -> String {
    let line = |line: &str| match line.starts_with(|first: char| first.is_ascii_lowercase()) {
        true => format!("#{}\n", line.trim_end_matches(" # default")),
        false => format!("{line}\n"),
    };
    example.lines().map(line).collect()
}

/// Replaces a directory by a tarball.
fn pack(directory: &Path) -> Result<PathBuf> {
    set_modes(directory)?;
    let name = directory.file_name().context("a directory has a name")?;
    let tarball = directory.with_added_extension("tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--sort=name", "-czf"]).arg(&tarball);
    execute(tar.arg("-C").arg(directory.with_file_name("")).arg(name))?;
    fs::remove_dir_all(directory)?;
    Ok(tarball)
}

/// Makes the modes of the files independent of the builder's umask.
fn set_modes(directory: &Path) -> Result<()> {
    execute(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(directory))
}

/// Creates the directory of a file that is about to be written.
fn with_directory(file: PathBuf) -> Result<PathBuf> {
    let directory = file.parent().context("a file is in a directory")?;
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    Ok(file)
}
