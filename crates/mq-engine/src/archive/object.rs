//! Objects as partitions list them, and the order to upload one.

use mq_types::outcomes::Outcomes;
use mq_types::persist::TrimPoint;
use mq_types::{Offset, QuorumId, ReplicaId};
use std::ops::Range;
use std::sync::Arc;

messages! {
    /// Names an object within its partition. No name is used twice, and later uploads have greater names.
    #[derive(Copy, PartialOrd, Ord, Hash)]
    pub struct ObjectName {
        /// The term of the leader that has uploaded it, or [`ObjectName::RESTORED_TERM`].
        pub term: u64 = 1,
        /// Counts that leader's uploads.
        pub number: u64 = 2,
        /// Random, since the clones of a cluster go through the same terms.
        #[prost(fixed64, tag = "3")]
        pub salt: u64,
    }

    /// An immutable copy of the batches at some offsets of a partition.
    #[derive(Copy)]
    pub struct Object {
        /// The object's name.
        pub name: ObjectName = 1,
        /// The first offset. It may lie inside the first batch.
        pub base_offset: u64 = 2,
        /// The offset after the last one. Whatever the object has beyond that does not count.
        pub end_offset: u64 = 3,
        /// The size of the whole object.
        pub size_bytes: u64 = 4,
        /// The size of the index, with which the object ends.
        pub index_bytes: u32 = 5,
        /// The append time of the first batch, in ms since the Unix epoch; 0: there is none.
        pub first_appended_at_ms: i64 = 6,
        /// The latest append time of all batches.
        pub latest_appended_at_ms: i64 = 7,
        /// No record has a higher timestamp.
        pub highest_timestamp_ms: i64 = 8,
        /// Whether it ends below the last stable offset, and flags all aborted batches. Otherwise it is *partial*, and
        /// only backups need it.
        pub is_final: bool = 9,
        /// The leader epoch of the first batch.
        pub first_epoch: u32 = 10,
        /// The latest plausible time that the log had reached at the last batch; 0: unknown. Only the list has it. The entries
        /// which show that a clock was wrong are in no object, and retention would take new records for old ones.
        pub reached_ms: i64 = 11,
    }

    /// Objects in the order of their offsets.
    pub struct Objects {
        /// The objects.
        pub objects: Vec<Object> = 1,
    }
}

/// Names an object within its archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId {
    /// The object's partition.
    pub quorum: QuorumId,
    /// The name within that partition.
    pub name: ObjectName,
}

impl ObjectName {
    /// The term in the names of the objects that a restore has copied. No leader has it.
    pub const RESTORED_TERM: u64 = TrimPoint::INITIAL.prev_term.0;
}

impl Object {
    /// The id of this object of a partition.
    pub fn id(&self, quorum: QuorumId) -> ObjectId {
        ObjectId { quorum, name: self.name }
    }

    /// The term of the first batch, as readers get it.
    pub fn first_term(&self) -> mq_types::Term {
        mq_types::Term(self.name.term.min(self.first_epoch.into()))
    }

    /// The offsets that the object covers.
    pub fn offsets(&self) -> Range<Offset> {
        Offset(self.base_offset)..Offset(self.end_offset)
    }

    /// Shortens a list of objects, so that it covers no offset from `end` on.
    pub fn truncate(objects: &mut Vec<Object>, end: Offset) {
        objects.truncate(objects.partition_point(|object| object.base_offset < end.0));
        if let Some(last) = objects.last_mut() {
            last.end_offset = last.end_offset.min(end.0);
        }
    }
}

/// The order to copy committed batches of a replica into one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The partition.
    pub quorum: QuorumId,
    /// The replica whose log is read.
    pub replica: ReplicaId,
    /// The name of the new object.
    pub name: ObjectName,
    /// The object covers these offsets, or the first of them.
    pub offsets: Range<Offset>,
    /// The records below this offset are deleted. An object that replaces an older one covers their offsets without them.
    pub log_start: Offset,
    /// The object ends when it has about this size.
    pub size_bytes_max: u64,
    /// See [`Object::is_final`].
    pub is_final: bool,
    /// Which batches are flagged as aborted.
    pub outcomes: Outcomes,
}

/// The order to check that the store has some objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// The partition.
    pub quorum: QuorumId,
    /// The objects, in the order of their offsets.
    pub objects: Vec<Object>,
}

/// What readers and operators know of a partition's objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveView {
    /// The final objects.
    pub finals: Arc<Vec<Object>>,
    /// Records below this offset are not read from this replica's log.
    pub evicted_below: Offset,
    /// The end of the last listed object, final or partial.
    pub listed_end: Offset,
    /// About how many bytes this leader has yet to upload; 0 if it uploads only on request.
    pub waiting_bytes: u64,
    /// Why this leader's uploads do not go on.
    pub problem: Option<Arc<str>>,
}

impl ArchiveView {
    /// The final objects that end above this offset.
    pub fn finals_from(&self, offset: Offset) -> &[Object] {
        &self.finals[self.finals.partition_point(|object| object.end_offset <= offset.0)..]
    }
}
