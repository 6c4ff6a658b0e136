//! Objects as partitions list them, and the order to upload one.

use super::{Object, ObjectName};
use mq_types::outcomes::Outcomes;
use mq_types::persist::TrimPoint;
use mq_types::{Offset, QuorumId, ReplicaId};
use std::ops::Range;
use std::sync::Arc;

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
    /// The number of the backup whose packs the object may join; `None`: the object gets its own key.
    pub packed_for_backup: Option<u64>,
    /// Whether nothing waits for the object. The shell keeps such uploads from delaying the others.
    pub is_background: bool,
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
