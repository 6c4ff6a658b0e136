//! The state record of a replica: everything that must be durable besides its log, such as term, vote, members and
//! the list of segments. Besides records, state logs hold synced indexes, which tell how much of a log was durable.
//!
//! Both are Protobuf messages in the blocks of `state_log`. Every record holds the whole state, so only the one with
//! the highest version counts.

mod compaction;
mod journal_mark;
mod stored;

pub(crate) use journal_mark::{JournalMark, OpenJournal};

use crate::log::segment::SegmentEnd;
use crate::state_log;
use mq_types::compaction::CompactionState;
use mq_types::persist::{LostReason, Membership, ReplicaHealth, TrimPoint, Vote};
use mq_types::{Index, Offset, QuorumId, ReplicaId, SegmentNumber, Term};
use prost::Message;

/// The state record of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaState {
    pub(crate) quorum: QuorumId,
    pub(crate) replica: ReplicaId,
    /// Grows by 1 with every record of the replica.
    pub(crate) version: u64,
    pub(crate) vote: Vote,
    pub(crate) accepted: bool,
    pub(crate) health: ReplicaHealth,
    /// See [`mq_types::persist::RecoveredReplica::lost_tail_term`].
    pub(crate) lost_tail_term: Option<Term>,
    pub(crate) start: TrimPoint,
    pub(crate) membership: Membership,
    /// Whether the members came with an install snapshot and were newer than its last entry. Stays true when the log
    /// reaches their entry.
    pub(crate) members_are_ahead: bool,
    /// Whether the directory of this deleted replica goes to the quarantine.
    pub(crate) is_quarantined: bool,
    /// Oldest first. The last one is the active segment.
    pub(crate) segments: Vec<SegmentState>,
    pub(crate) snapshot_index: Option<Index>,
    pub(crate) compaction: CompactionState,
}

impl ReplicaState {
    /// The index of the membership entry that the recorded members come from. When the record was written, that entry
    /// was committed, and durable here. 0 if the log had not reached the entry yet, after an install snapshot.
    pub(crate) fn members_index(&self) -> Index {
        if self.members_are_ahead { Index(0) } else { self.membership.conf_index }
    }

    /// Whether the replica is the only member of its quorum, also during a membership change.
    pub(crate) fn is_sole_member(&self) -> bool {
        let membership = &self.membership;
        membership.voters == [self.replica]
            && membership.learners.is_empty()
            && membership.voters_outgoing.is_empty()
            && membership.learners_next.is_empty()
    }

    /// Whether another replica votes, and so a committed entry may be stored elsewhere too.
    pub(crate) fn has_other_voters(&self) -> bool {
        let mut voters = self.membership.voters.iter().chain(&self.membership.voters_outgoing);
        voters.any(|voter| *voter != self.replica)
    }

    /// The last index that compaction has rewritten. Recovery must not deliver entries up to here again.
    pub(crate) fn compacted_index(&self) -> Index {
        let last = self.segments.iter().rfind(|segment| segment.number.generation() > 0);
        last.and_then(|segment| segment.end).map_or(Index(0), |end| end.last_index)
    }

    /// Whether the fields fit together. A record whose fields do not was never written, even if its checksum matches.
    fn is_consistent(&self) -> bool {
        let start = &self.start;
        let begins = self.segments.first().is_some_and(|first| {
            (first.first_index.0.checked_sub(1), first.prev_term, first.base_offset)
                == (Some(start.prev_index.0), start.prev_term, start.base_offset)
        });
        let joins = self.segments.windows(2).all(|pair| {
            pair[0].number.sequence() < pair[1].number.sequence()
                && pair[0].first_index <= pair[1].first_index
                && pair[0].prev_term <= pair[1].prev_term
                && pair[0].end.is_some_and(|end| {
                    end.last_index.0.checked_add(1) == Some(pair[1].first_index.0)
                        && end.end_offset == pair[1].base_offset
                })
        });
        let newest = self.segments.last();
        begins
            && joins
            && newest.is_some_and(|newest| newest.base_offset.0 <= i64::MAX as u64)
            && self.version < u64::MAX
    }
}

/// A segment as the state record lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentState {
    pub(crate) number: SegmentNumber,
    pub(crate) first_index: Index,
    pub(crate) prev_term: Term,
    pub(crate) base_offset: Offset,
    /// The segment's end, so that recovery need not look for it; `None` for the active segment.
    pub(crate) end: Option<SegmentEnd>,
}

/// The last index of a replica's newest segment that is known to be durable. If recovery finds fewer entries, some
/// are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SyncedIndex {
    pub(crate) quorum: QuorumId,
    pub(crate) replica: ReplicaId,
    pub(crate) segment: SegmentNumber,
    pub(crate) index: Index,
    /// The commit index. Frames have it too, but that of the last frame is always below that frame.
    pub(crate) commit: Index,
}

/// The set of state logs that a file belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateLogSet {
    /// The number of shards, and of files in the set.
    pub(crate) shards: u16,
    /// Grows by 1 with every open of the data directory.
    pub(crate) number: u64,
}

/// The contents of one block in a state log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateBlock {
    /// Present in the first block of a file, and in no other.
    pub(crate) file_set: Option<StateLogSet>,
    pub(crate) records: Vec<ReplicaState>,
    pub(crate) synced_indexes: Vec<SyncedIndex>,
    pub(crate) journal: Option<JournalMark>,
}

impl StateBlock {
    /// The size of the block in a state log, header included.
    pub(crate) fn encoded_bytes(&self) -> u64 {
        (state_log::HEADER_BYTES + self.message().encoded_len()) as u64
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        for record in &self.records {
            assert!(record.is_consistent(), "this would not be read back: {record:?}");
        }
        let message = self.message();
        // Encode into a slice: prost appends byte by byte, which is slow with a vector.
        let mut payload = vec![0; message.encoded_len()];
        message.encode(&mut payload.as_mut_slice()).expect("it is as long as it said");
        payload
    }

    fn message(&self) -> stored::Block {
        stored::Block {
            file_set: self
                .file_set
                .map(|file_set| stored::FileSet { shards: file_set.shards.into(), set: file_set.number }),
            records: self.records.iter().map(stored::Record::from).collect(),
            synced_indexes: self.synced_indexes.iter().map(stored::SyncedIndex::from).collect(),
            journal: self.journal.as_ref().map(Into::into),
        }
    }

    /// Decodes a block; `None` if [`StateBlock::encode`] cannot have written these bytes.
    pub(crate) fn decode(payload: &[u8]) -> Option<StateBlock> {
        let message = stored::Block::decode(payload).ok()?;
        let file_set = match message.file_set {
            Some(stored::FileSet { shards, set }) if shards > 0 && set < u64::MAX => {
                Some(StateLogSet { shards: shards.try_into().ok()?, number: set })
            }
            Some(_) => return None,
            None => None,
        };
        Some(StateBlock {
            file_set,
            records: message.records.into_iter().map(stored::Record::into_state).collect::<Option<_>>()?,
            synced_indexes: message
                .synced_indexes
                .into_iter()
                .map(stored::SyncedIndex::into_synced_index)
                .collect(),
            journal: message.journal.map(Into::into),
        })
    }
}

/// The number of a health in state logs. These numbers never change.
fn health_number(health: ReplicaHealth) -> u32 {
    match health {
        ReplicaHealth::Sound => 0,
        ReplicaHealth::Damaged => 1,
        ReplicaHealth::Deleted => 2,
        ReplicaHealth::Lost(LostReason::CorruptEnd) => 16,
        ReplicaHealth::Lost(LostReason::MissingSegment) => 17,
        ReplicaHealth::Lost(LostReason::AcceptedElsewhere) => 18,
        ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged | LostReason::Diverged) => 19,
        ReplicaHealth::Lost(LostReason::BadSnapshot) => 20,
        ReplicaHealth::Lost(LostReason::UnknownState) => 21,
    }
}

fn health_from_number(number: u32, is_diverged: bool) -> Option<ReplicaHealth> {
    Some(match number {
        0 => ReplicaHealth::Sound,
        1 => ReplicaHealth::Damaged,
        2 => ReplicaHealth::Deleted,
        16 => ReplicaHealth::Lost(LostReason::CorruptEnd),
        17 => ReplicaHealth::Lost(LostReason::MissingSegment),
        18 => ReplicaHealth::Lost(LostReason::AcceptedElsewhere),
        19 if is_diverged => ReplicaHealth::Lost(LostReason::Diverged),
        19 => ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged),
        20 => ReplicaHealth::Lost(LostReason::BadSnapshot),
        21 => ReplicaHealth::Lost(LostReason::UnknownState),
        _ => return None,
    })
}

fn to_numbers(replicas: &[ReplicaId]) -> Vec<u64> {
    replicas.iter().map(|replica| replica.0).collect()
}

fn to_replicas(numbers: Vec<u64>) -> Vec<ReplicaId> {
    numbers.into_iter().map(ReplicaId).collect()
}

impl From<&ReplicaState> for stored::Record {
    fn from(state: &ReplicaState) -> stored::Record {
        let membership = &state.membership;
        stored::Record {
            quorum: state.quorum.0,
            replica: state.replica.0,
            version: state.version,
            term: state.vote.term.0,
            voted_for: state.vote.voted_for.map_or(0, |replica| replica.0),
            accepted: state.accepted,
            health: health_number(state.health),
            start: Some(stored::Start {
                prev_index: state.start.prev_index.0,
                prev_term: state.start.prev_term.0,
                prev_appended_at_ms: state.start.prev_appended_at_ms,
                base_offset: state.start.base_offset.0,
                log_start: state.start.log_start.0,
            }),
            membership: Some(stored::Membership {
                conf_index: membership.conf_index.0,
                voters: to_numbers(&membership.voters),
                learners: to_numbers(&membership.learners),
                voters_outgoing: to_numbers(&membership.voters_outgoing),
                learners_next: to_numbers(&membership.learners_next),
                auto_leave: membership.auto_leave,
            }),
            segments: state.segments.iter().map(stored::Segment::from).collect(),
            snapshot_index: state.snapshot_index.map(|index| index.0),
            members_are_ahead: state.members_are_ahead,
            is_diverged: state.health == ReplicaHealth::Lost(LostReason::Diverged),
            is_quarantined: state.is_quarantined,
            lost_tail_term: state.lost_tail_term.map(|term| term.0),
            compaction: (state.compaction != CompactionState::default()).then(|| state.compaction.into()),
        }
    }
}

impl stored::Record {
    fn into_state(self) -> Option<ReplicaState> {
        let start = self.start.unwrap_or_default();
        let membership = self.membership.unwrap_or_default();

        let state = ReplicaState {
            quorum: QuorumId(self.quorum),
            replica: ReplicaId(self.replica),
            version: self.version,
            vote: Vote {
                term: Term(self.term),
                voted_for: (self.voted_for != 0).then_some(ReplicaId(self.voted_for)),
            },
            accepted: self.accepted,
            health: health_from_number(self.health, self.is_diverged)?,
            start: TrimPoint {
                prev_index: Index(start.prev_index),
                prev_term: Term(start.prev_term),
                prev_appended_at_ms: start.prev_appended_at_ms,
                base_offset: Offset(start.base_offset),
                log_start: Offset(start.log_start),
            },
            membership: Membership {
                conf_index: Index(membership.conf_index),
                voters: to_replicas(membership.voters),
                learners: to_replicas(membership.learners),
                voters_outgoing: to_replicas(membership.voters_outgoing),
                learners_next: to_replicas(membership.learners_next),
                auto_leave: membership.auto_leave,
            },
            segments: self.segments.into_iter().map(stored::Segment::into_state).collect(),
            snapshot_index: self.snapshot_index.map(Index),
            members_are_ahead: self.members_are_ahead,
            is_quarantined: self.is_quarantined,
            lost_tail_term: self.lost_tail_term.map(Term),
            compaction: self.compaction.map(Into::into).unwrap_or_default(),
        };
        state.is_consistent().then_some(state)
    }
}

impl From<&SegmentState> for stored::Segment {
    fn from(segment: &SegmentState) -> stored::Segment {
        stored::Segment {
            number: segment.number.0,
            first_index: segment.first_index.0,
            prev_term: segment.prev_term.0,
            base_offset: segment.base_offset.0,
            end: segment.end.map(|end| stored::SegmentEnd {
                position: end.position,
                last_index: end.last_index.0,
                end_offset: end.end_offset.0,
                first_appended_at_ms: end.first_appended_at_ms,
                last_appended_at_ms: end.last_appended_at_ms,
            }),
        }
    }
}

impl stored::Segment {
    fn into_state(self) -> SegmentState {
        SegmentState {
            number: SegmentNumber(self.number),
            first_index: Index(self.first_index),
            prev_term: Term(self.prev_term),
            base_offset: Offset(self.base_offset),
            end: self.end.map(|end| SegmentEnd {
                position: end.position,
                last_index: Index(end.last_index),
                end_offset: Offset(end.end_offset),
                first_appended_at_ms: end.first_appended_at_ms,
                last_appended_at_ms: end.last_appended_at_ms,
            }),
        }
    }
}

impl From<&SyncedIndex> for stored::SyncedIndex {
    fn from(synced_index: &SyncedIndex) -> stored::SyncedIndex {
        stored::SyncedIndex {
            quorum: synced_index.quorum.0,
            replica: synced_index.replica.0,
            number: synced_index.segment.0,
            synced: synced_index.index.0,
            commit: synced_index.commit.0,
        }
    }
}

impl stored::SyncedIndex {
    fn into_synced_index(self) -> SyncedIndex {
        SyncedIndex {
            quorum: QuorumId(self.quorum),
            replica: ReplicaId(self.replica),
            segment: SegmentNumber(self.number),
            index: Index(self.synced),
            commit: Index(self.commit),
        }
    }
}

#[cfg(test)]
mod tests;
