//! The names of files and directories in the data directory.
//!
//! ```text
//! state/<shard>/<generation>.a  .b                 the state records of a shard's replicas, in two copies
//! state/<shard>/<set>-<salt>-<pages>.journal       its journal, while it is used and after a crash
//! state/<shard>/receipts                           how much of its files is known to have been synced
//! quorums/<quorum>-<replica>/<first_index>-<number>.seg  .idx
//! quorums/<quorum>-<replica>/<first_index>-<number>.<generation>.seg  .idx      written by compaction
//! quorums/<quorum>-<replica>/<index>.snap
//! deleting/<quorum>-<replica>/                     deleted replicas, until their files are deleted
//! deleting/<quorum>-<replica>-<name of a file>     files that a log no longer needs, until they are deleted
//! quarantine/<quorum>-<replica>/                   what a repair has cut off, kept for examination
//! quarantine/<quorum>-<replica>.kept<number>/      a whole replica that had diverged, or was given up
//! quarantine/state-<shard>-<generation>.a  .b      state logs that were corrupt in both copies
//! quarantine/state-<shard>-<name of a journal>     a journal that could not be replayed whole, or was put back
//! quarantine/quorums-<quorum>-<replica>…           a file or directory that no state record explains
//! quarantine/quorums-<quorum>-<replica>-<index>.snap.missing      an empty file: a start did not find this snapshot
//! converting                                       exists while a directory of format 1 is converted
//! ```

use crate::deletion::DeletingItem;
use mq_types::{Index, QuorumId, ReplicaId, SegmentNumber, ShardId};
use std::path::{Path, PathBuf};

pub(crate) const STATE: &str = "state";
pub(crate) const QUORUMS: &str = "quorums";
pub(crate) const DELETING: &str = "deleting";
pub(crate) const QUARANTINE: &str = "quarantine";
pub(crate) const RECEIPTS: &str = "receipts";

/// The extensions of the two copies of a state log.
pub(crate) const STATE_COPIES: [&str; 2] = ["a", "b"];

pub(crate) fn replica_name(quorum: QuorumId, replica: ReplicaId) -> String {
    format!("{quorum}-{replica}")
}

pub(crate) fn parse_replica_name(name: &str) -> Option<(QuorumId, ReplicaId)> {
    let (quorum, replica) = name.split_once('-')?;
    let ids = (QuorumId(quorum.parse().ok()?), ReplicaId(replica.parse().ok()?));
    (replica_name(ids.0, ids.1) == name).then_some(ids)
}

pub(crate) fn replica_dir(quorum: QuorumId, replica: ReplicaId) -> PathBuf {
    Path::new(QUORUMS).join(replica_name(quorum, replica))
}

pub(crate) fn deleting_dir(quorum: QuorumId, replica: ReplicaId) -> PathBuf {
    deleting_path(DeletingItem { quorum, replica, file: None })
}

/// Where a replica or a file waits in `deleting/`.
pub(crate) fn deleting_path(item: DeletingItem) -> PathBuf {
    let replica = replica_name(item.quorum, item.replica);
    Path::new(DELETING).join(match item.file {
        Some(file) => format!("{replica}-{}", file.name()),
        None => replica,
    })
}

/// The replica or file that has this name in `deleting/`.
pub(crate) fn parse_deleting_name(name: &str) -> Option<DeletingItem> {
    let mut parts = name.splitn(3, '-');
    let (quorum, replica) = parse_replica_name(&format!("{}-{}", parts.next()?, parts.next()?))?;
    let file = match parts.next() {
        Some(file) => Some(ReplicaFile::parse(file)?),
        None => None,
    };
    Some(DeletingItem { quorum, replica, file })
}

pub(crate) fn quarantine_dir(quorum: QuorumId, replica: ReplicaId) -> PathBuf {
    Path::new(QUARANTINE).join(replica_name(quorum, replica))
}

/// A file in a replica's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaFile {
    Segment { first_index: Index, number: SegmentNumber },
    Index { first_index: Index, number: SegmentNumber },
    Snapshot { index: Index },
}

impl ReplicaFile {
    pub(crate) fn name(self) -> String {
        let stem = |first_index: Index, number: SegmentNumber| match number.generation() {
            0 => format!("{:020}-{number}", first_index.0),
            generation => format!("{:020}-{}.{generation}", first_index.0, number.sequence()),
        };
        match self {
            ReplicaFile::Segment { first_index, number } => stem(first_index, number) + ".seg",
            ReplicaFile::Index { first_index, number } => stem(first_index, number) + ".idx",
            ReplicaFile::Snapshot { index } => format!("{:020}.snap", index.0),
        }
    }

    pub(crate) fn parse(name: &str) -> Option<ReplicaFile> {
        let (stem, ending) = name.rsplit_once('.')?;
        let file = if ending == "snap" {
            ReplicaFile::Snapshot { index: Index(stem.parse().ok()?) }
        } else {
            let (first_index, number) = stem.split_once('-')?;
            let first_index = Index(first_index.parse().ok()?);
            let (sequence, generation) = number.split_once('.').unwrap_or((number, "0"));
            let number = SegmentNumber::new(sequence.parse().ok()?, generation.parse().ok()?);
            match ending {
                "seg" => ReplicaFile::Segment { first_index, number },
                "idx" => ReplicaFile::Index { first_index, number },
                _ => return None,
            }
        };
        (file.name() == name).then_some(file)
    }
}

pub(crate) fn state_dir(shard: ShardId) -> PathBuf {
    Path::new(STATE).join(shard.to_string())
}

/// The two copies of a shard's state log.
pub(crate) fn state_log_copies(shard: ShardId, generation: u64) -> [PathBuf; 2] {
    STATE_COPIES.map(|copy| state_dir(shard).join(format!("{generation}.{copy}")))
}

/// The generation of the state log with this name.
pub(crate) fn parse_state_name(name: &str) -> Option<u64> {
    let (generation, copy) = name.split_once('.')?;
    let parsed: u64 = generation.parse().ok()?;
    (STATE_COPIES.contains(&copy) && parsed.to_string() == generation).then_some(parsed)
}

/// The fields in the name of a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JournalName {
    /// The set of state logs that the journal belongs to.
    pub(crate) set: u64,
    pub(crate) salt: u64,
    pub(crate) pages_count: u64,
}

impl JournalName {
    /// Far more than any configuration allows.
    const PAGES_MAX_COUNT: u64 = 1 << 22;

    pub(crate) fn name(self) -> String {
        format!("{}-{:016x}-{}.journal", self.set, self.salt, self.pages_count)
    }

    pub(crate) fn parse(name: &str) -> Option<JournalName> {
        let mut parts = name.strip_suffix(".journal")?.split('-');
        let parsed = JournalName {
            set: parts.next()?.parse().ok()?,
            salt: u64::from_str_radix(parts.next()?, 16).ok()?,
            pages_count: parts.next()?.parse().ok()?,
        };
        let has_size = (1..=JournalName::PAGES_MAX_COUNT).contains(&parsed.pages_count);
        (has_size && parsed.name() == name).then_some(parsed)
    }
}
