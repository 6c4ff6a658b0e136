//! A copy of a data directory in memory, the kinds of its files, and the ways in which they are damaged.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Journal,
    NewestSegment,
    SealedSegment,
    Indexes,
    Snapshot,
    WholeReplica,
    GroupsSegment,
    GroupsSnapshot,
    MetadataSegment,
    MetadataSnapshot,
    OneStateCopy,
    BothStateCopies,
    Receipts,
    BrokerMeta,
    Roster,
    /// The files that no guarantee depends on.
    Expendable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    Truncated,
    Missing,
    Zeroed,
    /// A sector in the middle reads as garbage.
    Garbled,
    /// A directory takes the file's place, so that every read fails, even for root.
    Unreadable,
    OlderCopy,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Content {
    /// Without the zeros at the end, which make up most of a journal.
    bytes: Vec<u8>,
    len_bytes: u64,
}

impl Content {
    fn of(mut bytes: &[u8]) -> Content {
        let len_bytes = bytes.len() as u64;
        while let Some(rest) = bytes.strip_suffix(&[0; SECTOR_BYTES]) {
            bytes = rest;
        }
        Content { bytes: bytes.to_vec(), len_bytes }
    }

    fn write(&self, path: &Path) {
        let mut file = fs::File::create(path).expect("it is writable");
        file.write_all(&self.bytes).and_then(|()| file.set_len(self.len_bytes)).expect("it is writable");
    }
}

/// The files below a directory by their relative paths. `None` stands for a directory.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Files(BTreeMap<PathBuf, Option<Content>>);

impl Files {
    pub(super) fn read(root: &Path) -> Files {
        let mut files = Files::default();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(root.join(&directory)).into_iter().flatten().flatten() {
                let path = directory.join(entry.file_name());
                if entry.path().is_dir() {
                    files.0.insert(path.clone(), None);
                    directories.push(path);
                } else if let Ok(bytes) = fs::read(entry.path()) {
                    files.0.insert(path, Some(Content::of(&bytes)));
                }
            }
        }
        files
    }

    /// Replaces the directory by this copy.
    pub(super) fn restore(&self, root: &Path) {
        if root.exists() {
            fs::remove_dir_all(root).expect("it is writable");
        }
        fs::create_dir(root).expect("it is writable");
        for (path, content) in &self.0 {
            match content {
                Some(content) => content.write(&root.join(path)),
                None => fs::create_dir(root.join(path)).expect("it is writable"),
            }
        }
    }

    /// The files of a kind. Those of a partition belong to t/0, and those of a coordinator to that of the test's group.
    pub(super) fn of_kind(&self, kind: Kind) -> Vec<&Path> {
        let named = |beginning: &str, endings: &[&str]| {
            let files =
                self.0.iter().filter(|(_, content)| content.is_some()).filter_map(|(path, _)| path.to_str());
            let is_named =
                |name: &&str| name.starts_with(beginning) && endings.iter().any(|it| name.ends_with(it));
            Vec::from_iter(files.filter(is_named).map(Path::new))
        };
        let segments = named("quorums/1024-", &[".seg"]);
        match kind {
            Kind::Journal => named("state/", &[".journal"]),
            Kind::NewestSegment => Vec::from_iter(segments.last().copied()),
            Kind::SealedSegment => Vec::from_iter(segments.get(1).copied()),
            Kind::Indexes => named("quorums/1024-", &[".idx"]),
            Kind::Snapshot => named("quorums/1024-", &[".snap"]),
            Kind::WholeReplica => named("quorums/1024-", &[""]),
            Kind::GroupsSegment => named("quorums/4-", &[".seg"]),
            Kind::GroupsSnapshot => named("quorums/4-", &[".snap"]),
            Kind::MetadataSegment => named("quorums/0-", &[".seg"]),
            Kind::MetadataSnapshot => named("quorums/0-", &[".snap"]),
            Kind::OneStateCopy => named("state/", &[".a"]),
            Kind::BothStateCopies => named("state/", &[".a", ".b"]),
            Kind::Receipts => named("state/", &["receipts"]),
            Kind::BrokerMeta => named("broker.meta", &["meta"]),
            Kind::Roster => named("roster", &["roster"]),
            Kind::Expendable => named("", &["clock", "lock", "ballast", "history", "scrub.progress"]),
        }
    }

    /// Whether a file of this kind contains the text.
    pub(super) fn holds(&self, kind: Kind, text: &str) -> bool {
        self.of_kind(kind)
            .into_iter()
            .any(|path| String::from_utf8_lossy(&self.content(path).bytes).contains(text))
    }

    /// A file that does not exist counts as empty.
    fn content(&self, path: &Path) -> Content {
        self.0.get(path).cloned().flatten().unwrap_or_default()
    }

    /// Damages the files of a kind in `root`, to which this copy was restored.
    pub(super) fn damage(&self, root: &Path, kind: Kind, damage: Damage, older: &Files) {
        let paths = self.of_kind(kind);
        assert!(!paths.is_empty(), "there is no {kind:?}");
        for path in &paths {
            let file = root.join(path);
            let Content { mut bytes, len_bytes } = self.content(path);
            let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;

            fs::remove_file(&file).expect("it exists");
            match damage {
                Damage::Truncated => Content { bytes, len_bytes: middle as u64 }.write(&file),
                Damage::Missing => {}
                Damage::Zeroed => Content { bytes: Vec::new(), len_bytes }.write(&file),
                Damage::Garbled => {
                    bytes[middle..].iter_mut().take(SECTOR_BYTES).for_each(|byte| *byte ^= 0xA5);
                    Content { bytes, len_bytes }.write(&file);
                }
                Damage::Unreadable => fs::create_dir(&file).expect("it is writable"),
                Damage::OlderCopy => older.content(path).write(&file),
            }
        }
        if (kind, damage) == (Kind::WholeReplica, Damage::Missing) {
            fs::remove_dir_all(root.join(paths[0].parent().expect("it has one"))).expect("it exists");
        }
    }
}
