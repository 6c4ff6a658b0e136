//! Corruption that a read or a scrub has found, and how it is told to people.

use crate::format::paths::ReplicaFile;
use crate::{Disk, Reader};
use mq_types::healing::Place;
use mq_types::{Offset, Position};
use std::fmt;
use std::path::PathBuf;

/// A corrupt range of a segment, a sparse index or a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRange {
    /// What has to be healed. A sparse index is healed with its segment.
    pub place: Place,
    /// The file, relative to the disk's root.
    pub file: PathBuf,
    /// The position of the corrupt frame or index point.
    pub position: Position,
    /// The first offset that cannot be read because of the corrupt frame.
    pub offset: Offset,
    /// The first offset after the corrupt range that can be read. The same as `offset` if the range holds no records.
    pub end_offset: Offset,
}

impl CorruptRange {
    /// Whether the range is in a sparse index, which reads can do without.
    pub fn is_in_index(&self) -> bool {
        matches!(self.replica_file(), Some(ReplicaFile::Index { .. }))
    }

    /// Whether records cannot be read because of the range. A segment's header counts for all offsets of the segment,
    /// but reads do without it.
    pub fn has_records(&self) -> bool {
        self.offset < self.end_offset && self.position.0 > 0
    }

    fn replica_file(&self) -> Option<ReplicaFile> {
        ReplicaFile::parse(self.file.file_name()?.to_str()?)
    }
}

impl fmt::Display for CorruptRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, end) = (self.offset.0, self.end_offset.0);
        write!(f, "{} is damaged at byte {}: ", self.file.display(), self.position)?;
        match end.saturating_sub(first) {
            _ if self.place == Place::Snapshot => write!(f, "a snapshot, without records"),
            _ if self.is_in_index() => write!(f, "an index, without records"),
            _ if self.position.0 == 0 => write!(f, "a segment's header, without records"),
            0 => write!(f, "an entry without records, before offset {first}"),
            1 => write!(f, "offset {first} cannot be read from it"),
            _ => write!(f, "offsets {first} to {} cannot be read from it", end - 1),
        }
    }
}

impl<D: Disk> Reader<D> {
    /// Whether the file of this range still belongs to the log. Healing and trims take files out of it.
    pub fn has_file_of(&self, range: &CorruptRange) -> bool {
        match range.place {
            Place::Segment(number) => self.lists_number(number),
            Place::Snapshot => self.snapshot_file().is_some_and(|(_, file)| file == range.file),
        }
    }
}
