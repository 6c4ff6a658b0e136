//! The packages of the Python, Node.js and Java libraries. Go and Rust programs take theirs from the repository.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};

use super::{Release, copy_file};
use crate::cargo::execute;

/// Where each packaging tool finds a licence to include.
const LICENSE_PLACES: [&str; 3] =
    ["python/LICENSE", "node/LICENSE", "java/src/main/resources/META-INF/LICENSE"];

/// Builds in `copy`, a new copy of `proto`, so that the checkout stays as it is.
pub(super) fn pack(release: &Release, copy: &Path) -> Result<()> {
    println!("packing the client libraries");
    execute(Command::new("cp").arg("-r").arg(release.root.join("proto")).arg(copy))?;
    for output in ["java/target", "node/dist"].map(|output| copy.join(output)) {
        if output.exists() {
            fs::remove_dir_all(output)?;
        }
    }
    for place in LICENSE_PLACES {
        copy_file(&release.root.join("LICENSE"), copy.join(place))?;
    }
    let tool = |language: &str, program: &str| {
        let mut command = Command::new(program);
        command.current_dir(copy.join(language));
        command
    };

    let out = &release.directory;
    execute(tool("python", "pip3").args(["wheel", "--quiet", "--no-deps", ".", "--wheel-dir"]).arg(out))?;
    execute(tool("node", "npm").args(["ci", "--silent", "--no-audit", "--ignore-scripts"]))?;
    execute(tool("node", "npm").args(["pack", "--silent", "--pack-destination"]).arg(out))?;
    execute(tool("java", "mvn").args(["--quiet", "--batch-mode", "package"]))?;

    let mut outputs = fs::read_dir(copy.join("java/target"))?.flatten().map(|entry| entry.path());
    let jar = outputs.find(|file| file.extension().is_some_and(|extension| extension == "jar"));
    let jar = jar.context("Maven has left no jar")?;
    let published = out.join(jar.file_name().context("a file has a name")?);
    // Maven learns the jar's dependencies from its pom.
    copy_file(&copy.join("java/pom.xml"), published.with_extension("pom"))?;
    copy_file(&jar, published)
}
