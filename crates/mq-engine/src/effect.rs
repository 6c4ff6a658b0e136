//! The effects of an engine: what its shell has to do.
//!
//! The shell carries effects out in the order given, and need not hold any back. The engine itself waits for
//! [`crate::Input::Persisted`] before it sends a message or a reply that depends on a write being durable.

use crate::{ClockNote, Event, PartitionView, PeerMessage, Recipient};
use mq_model::api::{self, RequestId};
use mq_model::archive::Inspection;
use mq_model::image::Image;
use mq_model::queues::Summary;
use mq_types::compaction::CompactionOrder;
use mq_types::healing::HealOrder;
use mq_types::persist::ReplicaWrite;
use mq_types::{Entry, Index, Offset, QuorumId, ReplicaId};
use std::sync::Arc;

/// The number of a write within its replica. Grows by 1 with each write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteNumber(pub u64);

/// Identifies a log read within its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogReadId(pub u64);

/// An effect, which the shell has to carry out.
#[derive(Debug)]
pub enum Effect {
    /// Make a write durable, then report [`crate::Input::Persisted`]. Writes of one quorum are carried out in order.
    Persist {
        /// The number of the write.
        number: WriteNumber,
        /// The write.
        write: Box<ReplicaWrite>,
    },
    /// Pass a message to the engines of [`PeerMessage::shards`] on another broker, or on this one, as
    /// [`crate::Input::Peer`]. The message may get lost.
    Send {
        /// The broker that gets the message.
        to: Recipient,
        /// The message.
        message: PeerMessage,
    },
    /// Read log entries for a peer, then report [`crate::Input::LogRead`], even if the read fails. The engine limits how
    /// many reads are in flight ([`crate::CatchUpLimits`]).
    ReadLog {
        /// The quorum.
        quorum: QuorumId,
        /// The replica whose log is read.
        replica: ReplicaId,
        /// The id of the log read.
        read: LogReadId,
        /// The first index to read.
        from: Index,
        /// The first index not to read.
        until: Index,
        /// Stop after about this many bytes of payload, but return at least one entry.
        size_bytes_max: usize,
    },
    /// Compact a log, away from the shard's thread, and report [`crate::Input::Compaction`]. A replica orders no other
    /// pass before this one has ended.
    Compact(CompactionOrder),
    /// Run this replica's pass of compaction before all that are not hurried, because the healing of a replica waits for it.
    /// The shell may end another pass for that, as failed. The pass may have ended already.
    HurryCompaction {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Scrub a replica's log and its snapshot at once, report each find as [`crate::Input::Damaged`], and end with
    /// [`crate::Input::Verified`], even if the scrub fails.
    Verify {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Rewrite a damaged segment, away from the shard's thread, and report [`crate::Input::Healing`]. A replica has one
    /// pass at a time, of healing or of compaction.
    Heal(HealOrder),
    /// Let a pass go on that has reported [`mq_types::healing::HealReport::Needs`]. Each such report is answered once.
    Supply {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The first entries of the hole, at least one. `None`: give the pass up.
        entries: Option<Vec<Entry>>,
    },
    /// Read records for a queue, then report [`crate::Input::Scanned`], even if the read fails. A queue asks for one
    /// scan at a time.
    Scan(mq_queues::Scan),
    /// Get permits for a queue with a rate limit. The shell may give up, since the queue asks again.
    Borrow(mq_queues::Borrowing),
    /// Copy batches into the store, then report [`crate::Input::Uploaded`]. The next order may follow at once, so a
    /// failure is reported after a pause.
    Upload(Box<mq_model::archive::Upload>),
    /// Read the index of each object, then report [`crate::Input::Inspected`], after a pause if any was not found. The shell
    /// reports damage to the partition's leader and to the catalog.
    Inspect(Box<Inspection>),
    /// The queues that this broker leads in a partition stand like this now; none: it leads them no more. The shell
    /// shows them in its metrics, passes on their dead letters, copies records that pin the log, and deletes queues
    /// that are abandoned.
    Queues {
        /// The partition.
        quorum: QuorumId,
        /// One summary for each queue.
        summaries: Vec<Summary>,
    },
    /// Ask all coordinators how far groups have read this partition, then request [`api::Request::CleanUp`]. The shell may
    /// give up, since the next pass of retention asks again.
    AskGroups {
        /// The partition.
        quorum: QuorumId,
        /// The offset below which all queues have settled all records.
        settled_until: Offset,
    },
    /// Serve reads of the quorum by this view from now on. Precedes all replies that depend on the view.
    Publish {
        /// The quorum.
        quorum: QuorumId,
        /// The view.
        view: PartitionView,
    },
    /// Reply to a request.
    Reply {
        /// The request.
        id: RequestId,
        /// The reply, or the error.
        outcome: api::Outcome,
    },
    /// The cluster's metadata has changed: pass the image to all other shards and to the broker's request routing.
    Image(Arc<Image>),
    /// Store a note on the wall clock, and pass it to the engines of the next process ([`crate::Options::clock`]).
    /// Shard 0 asks for this about once a minute. If a note gets lost, deletion by age may pause after the restart.
    NoteClock(ClockNote),
    /// A replica was deleted: drop the partition's view and the log's reader.
    ReplicaDeleted {
        /// The quorum.
        quorum: QuorumId,
    },
    /// Log an event for the operator.
    Event(Event),
}
