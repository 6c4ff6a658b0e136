//! Where the planted bugs are written down.
//!
//! A bug that only changes a condition stands in the code, as `planted!("name")`. A bug that needs code of its own would
//! make a function harder to read, so it is a patch in `crates/mq-sim/planted`. The hunt builds a patched copy of the
//! workspace. Patches use `planted!` too, so one build serves all bugs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The source text before the name of a planted bug.
const PLANTED: &str = "planted!(\"";
/// The directory of the patches. Each is a unified diff of one file, with paths from the workspace's root.
const PATCHES: &str = "crates/mq-sim/planted";
/// Directories that no build reads.
const NOT_SOURCES: [&str; 3] = [".git", "node_modules", "target"];

/// The root of the workspace from which this program was built.
pub(super) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// All planted bugs: the name of each, and the files that have it when they are patched.
pub(super) fn planted() -> BTreeMap<String, Vec<String>> {
    let mut files = Vec::new();
    list_sources(&workspace().join("crates"), &mut files);

    let mut texts = Vec::new();
    for path in files {
        let file = path.strip_prefix(workspace()).unwrap_or(&path).display().to_string();
        texts.push((file, fs::read_to_string(&path).expect("a source file can be read")));
    }
    for patch in patches().expect("the patches can be read") {
        texts.push((patch.file, patch.text));
    }
    texts.sort();

    let mut planted: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (file, text) in texts {
        for name in bug_names(&text) {
            let places = planted.entry(name.to_owned()).or_default();
            if !places.contains(&file) {
                places.push(file.clone());
            }
        }
    }
    planted
}

fn bug_names(text: &str) -> impl Iterator<Item = &str> {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let quoted = code.flat_map(|line| line.split(PLANTED).skip(1)).filter_map(|after| after.split_once('"'));
    quoted.map(|(name, _)| name).filter(|name| !name.is_empty())
}

/// Lists the source files below a directory, without following links.
fn list_sources(dir: &Path, files: &mut Vec<PathBuf>) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for (path, kind) in entries.filter_map(|entry| Some((entry.path(), entry.file_type().ok()?))) {
        if kind.is_dir() && !path.ends_with("target") && !path.ends_with("tests") {
            list_sources(&path, files);
        } else if kind.is_file() && path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

struct Patch {
    path: PathBuf,
    text: String,
    /// The file that is patched, from the workspace's root.
    file: String,
}

impl Patch {
    fn read(path: PathBuf) -> io::Result<Patch> {
        let text = fs::read_to_string(&path)?;
        let parsed = diffy::Patch::from_str(&text).map_err(|error| bad_patch(&path, error))?;
        let file = parsed.original().ok_or_else(|| bad_patch(&path, "it names no file"))?.to_owned();
        Ok(Patch { path, text, file })
    }

    /// The file's text with the bugs.
    fn apply(&self) -> io::Result<String> {
        let source = fs::read_to_string(workspace().join(&self.file));
        let source = source.map_err(|error| bad_patch(&self.path, error))?;
        let parsed = diffy::Patch::from_str(&self.text).expect("it was parsed when it was read");
        diffy::apply(&source, &parsed).map_err(|error| bad_patch(&self.path, error))
    }
}

fn bad_patch(path: &Path, reason: impl std::fmt::Display) -> io::Error {
    let help = "docs/internals/testing.md says how to renew it";
    io::Error::other(format!("{} does not apply: {reason}; {help}", path.display()))
}

fn patches() -> io::Result<Vec<Patch>> {
    fs::read_dir(workspace().join(PATCHES))?.map(|entry| Patch::read(entry?.path())).collect()
}

/// The text of each patched file, by its path.
fn patched_files() -> io::Result<BTreeMap<PathBuf, String>> {
    let mut patched = BTreeMap::new();
    for patch in patches()? {
        if patched.insert(workspace().join(&patch.file), patch.apply()?).is_some() {
            return Err(bad_patch(&patch.path, "its file has another patch"));
        }
    }
    Ok(patched)
}

/// Makes `copy` a copy of the workspace with all patches applied. `target` is left out.
pub(super) fn copy_patched(target: &Path, copy: &Path) -> io::Result<()> {
    Copier { patched: patched_files()?, target: target.canonicalize()? }.copy_dir(&workspace(), copy)
}

struct Copier {
    patched: BTreeMap<PathBuf, String>,
    /// The target directory. It contains the copy, and may have any name.
    target: PathBuf,
}

impl Copier {
    fn copy_dir(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir_all(to)?;
        remove_stale(from, to)?;

        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let path = entry.path();
            let name = entry.file_name();
            if NOT_SOURCES.iter().any(|skipped| name == *skipped) {
                continue;
            }

            let kind = entry.file_type()?;
            if kind.is_file() {
                self.copy_file(&path, &to.join(name))?;
            } else if kind.is_dir() && path.canonicalize()? != self.target {
                self.copy_dir(&path, &to.join(name))?;
            }
        }
        Ok(())
    }

    /// Leaves an equal file alone, or cargo would build its crate again.
    fn copy_file(&self, from: &Path, to: &Path) -> io::Result<()> {
        let bytes = match self.patched.get(from) {
            Some(text) => text.clone().into_bytes(),
            None => fs::read(from)?,
        };
        if fs::read(to).is_ok_and(|old| old == bytes) {
            return Ok(());
        }
        fs::write(to, bytes)
    }
}

/// Removes from `to` what `from` no longer has.
fn remove_stale(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(to)? {
        let entry = entry?;
        if from.join(entry.file_name()).exists() {
            continue;
        }

        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_patch_applies() {
        let patched = patched_files().unwrap_or_else(|error| panic!("{error}"));
        assert!(!patched.is_empty());

        for (path, text) in patched {
            assert!(text != fs::read_to_string(&path).unwrap(), "{} is unchanged", path.display());
        }
    }
}
