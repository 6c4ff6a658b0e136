//! The tarball and the Debian package of one architecture, with the static programs, completions and man pages. Debug
//! symbols go into a tarball of their own; debuggers and profilers find them beside the programs.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use super::{Release, contents::LICENSES, copy_file, with_directory};
use crate::{
    cargo::{execute, output_of},
    static_build::Architecture,
};

pub(super) const PROGRAMS: [&str; 2] = ["mqd", "mqctl"];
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

/// Fills the directory `prefix` with the files that are the same for all architectures. `built` has the native programs.
pub(super) fn write_common_files(release: &Release, built: &Path, prefix: &Path) -> Result<()> {
    for (file, place) in FILES {
        copy_file(&release.root.join(file), prefix.join(place))?;
    }
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(release.root.join("docs")).arg(release.directory.join(LICENSES));
    execute(copy.arg(prefix.join("share/doc/mq")))?;

    for name in PROGRAMS {
        let program = || Command::new(built.join(name));
        for (shell, place) in COMPLETIONS {
            let script = output_of(program().args(["generate", "completion", shell]))?;
            let place = with_directory(prefix.join("share").join(place.replace("PROGRAM", name)))?;
            fs::write(&place, script).with_context(|| format!("cannot write {}", place.display()))?;
        }
        output_of(program().args(["generate", "man"]).arg(prefix.join("share/man/man1")))?;
    }
    Ok(())
}

/// Packs the programs in `built` together with the files in `common`. Returns the directory from which the tarball was
/// made, which is beside `common`.
pub(super) fn pack(
    release: &Release,
    architecture: Architecture,
    built: &Path,
    common: &Path,
) -> Result<PathBuf> {
    let name = release.tarball_name(architecture);
    let prefix = common.with_file_name(&name);
    let symbols = common.with_file_name(format!("{name}-symbols"));
    execute(Command::new("cp").arg("-r").arg(common).arg(&prefix))?;
    let objcopy = || Command::new(architecture.tool("objcopy"));
    for name in PROGRAMS {
        let program = with_directory(prefix.join("bin").join(name))?;
        let symbols = with_directory(symbols.join(format!("bin/{name}.debug")))?;
        execute(objcopy().arg("--only-keep-debug").arg(built.join(name)).arg(&symbols))?;
        let link = format!("--add-gnu-debuglink={}", symbols.display());
        execute(objcopy().args(["--strip-debug", &link]).arg(built.join(name)).arg(program))?;
    }

    write_tarball(release, &prefix)?;
    write_tarball(release, &symbols)?;
    if output_of(Command::new("dpkg-deb").arg("--version")).is_ok() {
        write_debian_package(release, architecture, &prefix)?;
    } else {
        println!("the Debian package: skipped: dpkg is not installed");
    }
    Ok(prefix)
}

fn write_debian_package(release: &Release, architecture: Architecture, prefix: &Path) -> Result<()> {
    let tree = prefix.with_added_extension("debian");
    let copy = |from: &Path, to: &str| {
        execute(Command::new("cp").arg("-r").arg(from).arg(with_directory(tree.join(to))?))
    };
    copy(prefix, "usr")?;
    copy(&release.root.join("deploy/debian"), "DEBIAN")?;
    // All keys are comments, so a later version's defaults apply, and keys that an operator adds are no duplicates.
    let example = fs::read_to_string(release.root.join("deploy/mqd.example.toml"))?;
    fs::write(with_directory(tree.join("etc/mq/mqd.toml"))?, commented_out(&example))?;
    execute(Command::new("gzip").args(["-9", "--no-name", "--recursive"]).arg(tree.join("usr/share/man")))?;

    let control = fs::read_to_string(tree.join("DEBIAN/control"))?
        .replace("VERSION", &release.version)
        .replace("ARCHITECTURE", architecture.package_name)
        .replace("SIZE_KIB", &installed_size_kib(&tree)?.to_string());
    fs::write(tree.join("DEBIAN/control"), control)?;
    fs::write(tree.join("DEBIAN/md5sums"), md5sums(&tree)?)?;
    set_modes(&tree)?;

    let mut dpkg = Command::new("dpkg-deb");
    dpkg.args(["--root-owner-group", "-Zgzip", "--build"]).arg(&tree);
    output_of(dpkg.arg(release.debian_package(architecture))).map(drop)
}

/// As Debian's policy specifies, each file is rounded up to whole KiB, and each directory counts as one.
fn installed_size_kib(tree: &Path) -> Result<u64> {
    let mut find = Command::new("find");
    find.args(["etc", "usr", "-type", "f", "-printf", "%s\n", "-o", "-printf", "1\n"]).current_dir(tree);
    output_of(&mut find)?.lines().map(|size_bytes| Ok(size_bytes.parse::<u64>()?.div_ceil(1024))).sum()
}

/// The checksums for `dpkg --verify` and debsums. Those of `etc` are omitted, because dpkg records them for conffiles.
fn md5sums(tree: &Path) -> Result<String> {
    let files = output_of(Command::new("find").args(["usr", "-type", "f"]).current_dir(tree))?;
    output_of(Command::new("md5sum").args(BTreeSet::from_iter(files.lines())).current_dir(tree))
}

/// A configuration file with its sections, in which each key is a comment.
fn commented_out(example: &str) -> String {
    let line = |line: &str| match line.starts_with(|first: char| first.is_ascii_lowercase()) {
        true => format!("#{}\n", line.trim_end_matches(" # default")),
        false => format!("{line}\n"),
    };
    example.lines().map(line).collect()
}

/// Writes a tarball with the name of this directory.
fn write_tarball(release: &Release, directory: &Path) -> Result<()> {
    set_modes(directory)?;
    let name = directory.file_name().context("a directory has a name")?;
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--sort=name", "-czf"]);
    tar.arg(release.directory.join(name).with_added_extension("tar.gz"));
    execute(tar.arg("-C").arg(directory.with_file_name("")).arg(name))
}

/// Makes the modes of the files independent of the builder's umask.
fn set_modes(directory: &Path) -> Result<()> {
    execute(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(directory))
}
