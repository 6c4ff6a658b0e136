//! What a data directory holds, read without asking its broker. If the broker runs, a part may be missing or seem bad.

use mq_log::OsDisk;
use mq_log::inspect::{Finding, Item, Problem, inspect};
use mq_tests::cluster::BROKERS;
use mq_types::persist::{Membership, ReplicaHealth};
use mq_types::{EntryKind, Index, Offset, QuorumId, ReplicaId, Term};
use mq_wait::require;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(super) const FRAME_HEADER_BYTES: u64 = 64;

/// An entry, or a run of entries that compaction has emptied.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    /// Where the frame is in its file. Of a run of emptied entries, only the frame's header.
    pub(super) bytes: Range<u64>,
    pub(super) indexes: Range<Index>,
    /// `None`: the entries were emptied, and so are committed.
    pub(super) term: Option<Term>,
    pub(super) base_offset: Offset,
    pub(super) is_data: bool,
}

pub(super) struct Segment {
    pub(super) file: PathBuf,
    pub(super) frames: Vec<Frame>,
}

pub(super) struct Replica {
    pub(super) id: ReplicaId,
    health: ReplicaHealth,
    membership: Membership,
    /// The highest commit index that the files show.
    pub(super) commit: Index,
    /// The oldest first. The last one is the active segment.
    pub(super) segments: Vec<Segment>,
}

impl Replica {
    /// Whether this replica has the entries of another replica's frame, or a snapshot in their place.
    pub(super) fn has(&self, frame: &Frame) -> bool {
        let mut own_frames = self.segments.iter().rev().flat_map(|segment| &segment.frames);
        frame.indexes.end <= self.commit.next()
            || own_frames.any(|own| own.indexes == frame.indexes && own.term == frame.term)
    }
}

pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) replicas: BTreeMap<QuorumId, Replica>,
    /// Where each file of a replica stops to verify.
    bad_places: Vec<(PathBuf, u64)>,
}

impl Directory {
    pub(super) fn read(path: &Path) -> Directory {
        let mut directory =
            Directory { path: path.to_owned(), replicas: BTreeMap::new(), bad_places: Vec::new() };
        let mut current = QuorumId::CONTROLLER;
        let read =
            inspect(&OsDisk::read_only(path), Path::new(""), &mut |item| directory.note(item, &mut current));
        if read.is_err() {
            directory.replicas.clear(); // the broker has replaced its state logs meanwhile
        }
        directory
    }

    fn note(&mut self, item: Item, current: &mut QuorumId) {
        match item {
            Item::Replica { health: ReplicaHealth::Deleted, .. } => {}
            Item::Replica { quorum, replica: id, health, start, membership, .. } => {
                let (commit, segments) = (start.prev_index, Vec::new());
                self.replicas.insert(quorum, Replica { id, health, membership, commit, segments });
                *current = quorum;
            }
            Item::Segment { file, .. } => {
                let segment = Segment { file: self.path.join(file), frames: Vec::new() };
                self.replicas
                    .get_mut(current)
                    .expect("a replica comes before its files")
                    .segments
                    .push(segment);
            }
            Item::Entry { position, meta, len_bytes, commit, .. } => {
                let bytes = position.0..position.0 + FRAME_HEADER_BYTES + u64::from(len_bytes);
                let (indexes, term) = (meta.index..meta.index.next(), Some(meta.term));
                self.note_frame(
                    *current,
                    Frame {
                        bytes,
                        indexes,
                        term,
                        base_offset: meta.base_offset,
                        is_data: meta.kind == EntryKind::Data,
                    },
                    commit,
                );
            }
            Item::Gap { position, indexes, offsets, .. } => {
                let (bytes, commit) = (position.0..position.0 + FRAME_HEADER_BYTES, Index(indexes.end.0 - 1));
                self.note_frame(
                    *current,
                    Frame { bytes, indexes, term: None, base_offset: offsets.start, is_data: true },
                    commit,
                );
            }
            // The broker has replaced the file since its state was read. No flip removes a file.
            Item::Finding(Finding { problem: Problem::Missing, .. }) => {}
            // A flip in the last frame of an idle log can look like a torn write.
            Item::Torn { file, position, .. } | Item::Finding(Finding { file, position, .. }) => {
                self.bad_places.push((self.path.join(file), position.0));
            }
        }
    }

    fn note_frame(&mut self, quorum: QuorumId, frame: Frame, commit: Index) {
        let replica = self.replicas.get_mut(&quorum).expect("a replica comes before its files");
        replica.commit = replica.commit.max(commit);
        replica.segments.last_mut().expect("a segment comes before its frames").frames.push(frame);
    }

    /// Whether a file verifies up to this byte and with it. What follows may seem bad, if the broker is writing it.
    pub(super) fn verifies(&self, file: &Path, position: u64) -> bool {
        !self.bad_places.iter().any(|(bad_file, bad_position)| bad_file == file && *bad_position <= position)
    }

    /// Checks that this broker has a sound replica of each quorum, whose voters are the replicas in `all` directories.
    pub(super) fn check_sound(&self, all: &[Directory; BROKERS]) -> Result<(), String> {
        require(!self.replicas.is_empty(), "the state logs cannot be read")?;
        for quorum in all.iter().flat_map(|directory| directory.replicas.keys()) {
            let replica =
                self.replicas.get(quorum).ok_or_else(|| format!("no replica of quorum {quorum}"))?;
            let Replica { health, membership, .. } = replica;
            let mut found = all.iter().filter_map(|directory| directory.replicas.get(quorum));
            let has_all_voters = membership.voters.len() == BROKERS
                && membership.voters_outgoing.is_empty()
                && found.all(|other| membership.voters.contains(&other.id));
            if *health != ReplicaHealth::Sound || !has_all_voters {
                return Err(format!(
                    "replica {} of quorum {quorum} is {health:?}, with {membership:?}",
                    replica.id
                ));
            }
        }
        Ok(())
    }
}
