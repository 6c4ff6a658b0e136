//! Ways to damage a [`SizedLog`], and what an inspection then says. A forgery has a checksum that matches.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::Disk;
use mq_log::inspect::{Item, Problem, inspect};
use std::path::Path;

/// Where a segment file holds its salt.
const SALT: std::ops::Range<usize> = 96..112;

impl SizedLog {
    pub(crate) fn remove(&self, file: &Path) {
        self.disk.unlink(file).expect("it exists");
    }

    pub(crate) fn remove_directory(&self) {
        self.disk.rename(&partition_dir(), Path::new("elsewhere")).expect("it exists");
    }

    pub(crate) fn damage(&self, file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        self.disk.damage(file, change).expect("it exists");
    }

    /// Flips a bit in the checksum of the frame with this index.
    pub(crate) fn damage_frame(&self, index: u64) {
        let place = self.items("").into_iter().find_map(|item| match item {
            Item::Entry { file, position, meta, .. } if meta.index.0 == index => Some((file, position)),
            _ => None,
        });
        let (file, position) = place.expect("the log has this index");
        self.damage(&file, |bytes| bytes[position.0 as usize] ^= 1);
    }

    /// Damages the block at this position in both copies of the state log.
    pub(crate) fn damage_state(&self, position: u64) {
        for copy in state_copies() {
            self.damage(copy, |bytes| bytes[position as usize] ^= 1);
        }
    }

    /// Sets bytes of a segment header, each given by its position and value.
    pub(crate) fn forge_header(&self, file: &Path, changes: &[(usize, u8)]) {
        self.damage(file, |bytes| {
            changes.iter().for_each(|&(at, value)| bytes[at] = value);
            let checksum = crc32fast::hash(&bytes[4..64 + usize::from(bytes[4])]);
            bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        });
    }

    /// Sets a field of the data frame at this position of the first segment.
    pub(crate) fn forge_frame(&self, position: usize, field_at: usize, value: u64) {
        self.damage(&first_segment(), |bytes| {
            bytes[position + field_at..][..8].copy_from_slice(&value.to_le_bytes());
            let checksum = crc32fast::hash(&[&bytes[SALT], &bytes[position..][4..125]].concat());
            bytes[position..][..4].copy_from_slice(&checksum.to_le_bytes());
        });
    }

    /// Lets a point of the first segment's index refer to another position.
    pub(crate) fn forge_point(&self, number: usize, position: u64) {
        let segment = bytes_of(&self.disk, &first_segment());
        self.damage(&first_index_file(), |bytes| {
            let point = &mut bytes[32 + 48 * number..];
            point[32..40].copy_from_slice(&position.to_le_bytes());
            let checksum = crc32fast::hash(&[&segment[SALT], &point[..40]].concat());
            point[40..44].copy_from_slice(&checksum.to_le_bytes());
        });
    }

    pub(crate) fn items(&self, path: impl AsRef<Path>) -> Vec<Item> {
        let mut items = Vec::new();
        inspect(&self.disk, path.as_ref(), &mut |item| items.push(item)).expect("it can be listed");
        items
    }

    /// The findings below this path, each as its position and problem.
    pub(crate) fn problems(&self, path: impl AsRef<Path>) -> Vec<(u64, Problem)> {
        let problem = |item| match item {
            Item::Finding(finding) => Some((finding.position.0, finding.problem)),
            _ => None,
        };
        self.items(path).into_iter().filter_map(problem).collect()
    }

    /// The version of every replica's state record.
    pub(crate) fn versions(&self) -> Vec<u64> {
        let version = |item| if let Item::Replica { version, .. } = item { Some(version) } else { None };
        self.items("").into_iter().filter_map(version).collect()
    }
}
