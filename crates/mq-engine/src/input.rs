//! The inputs of an engine. The shell reports facts; the engine decides what follows from them.

use crate::PeerMessage;
use crate::effect::{LogReadId, WriteNumber};
use mq_model::api::{self, RequestId};
use mq_model::archive::{Object, ObjectName};
use mq_model::image::Image;
use mq_queues::Scan;
use mq_types::compaction::CompactionReport;
use mq_types::healing::{HealReport, Place};
use mq_types::persist::LogStatus;
use mq_types::{BrokerId, Entry, QuorumId, ReplicaId};
use std::sync::Arc;

/// An input of an engine.
#[derive(Debug)]
pub enum Input {
    /// About 100 ms have passed.
    Tick,
    /// A client's request. Exactly one [`crate::Effect::Reply`] with this id follows.
    Request {
        /// The shell's id for the request.
        id: RequestId,
        /// The request.
        request: api::Request,
    },
    /// A write and all earlier ones of the same quorum are durable.
    Persisted {
        /// The quorum.
        quorum: QuorumId,
        /// The number that [`crate::Effect::Persist`] carried.
        number: WriteNumber,
        /// The log's start and segments; `None`: the write has not changed them.
        status: Option<LogStatus>,
    },
    /// The result of a [`crate::Effect::ReadLog`].
    LogRead {
        /// The quorum.
        quorum: QuorumId,
        /// The replica whose log was read. Ignored if that replica has been replaced since.
        replica: ReplicaId,
        /// The id of the log read.
        read: LogReadId,
        /// The entries from the first index on, in order; at least one, possibly fewer than asked for. `None`: they
        /// could not be read, because they were trimmed or are corrupt.
        entries: Option<Vec<Entry>>,
    },
    /// The result of a [`crate::Effect::Scan`].
    Scanned {
        /// The scan.
        scan: Scan,
        /// What it has found, or why it has failed.
        outcome: Result<mq_queues::Scanned, String>,
    },
    /// The result of a [`crate::Effect::Inspect`].
    Inspected {
        /// The partition.
        quorum: QuorumId,
        /// Those of the objects that the store has, in their order.
        present: Vec<Object>,
    },
    /// The result of a [`crate::Effect::Upload`].
    Uploaded {
        /// The partition.
        quorum: QuorumId,
        /// The name in the order.
        name: ObjectName,
        /// The object that the store has now, or what has failed.
        outcome: Result<Object, String>,
    },
    /// This broker has looked for the archive's identity in its store. It uploads and evicts only while that is there.
    ArchiveSeen {
        /// Whether it was found.
        is_seen: bool,
    },
    /// The progress of a [`crate::Effect::Compact`].
    Compaction {
        /// The quorum.
        quorum: QuorumId,
        /// The replica. Ignored if it has been replaced since.
        replica: ReplicaId,
        /// What has happened.
        report: CompactionReport,
    },
    /// A read or a scrub has found corruption in a replica's files. The same place may be reported any number of times.
    Damaged {
        /// The quorum.
        quorum: QuorumId,
        /// The replica. Ignored if it has been replaced since.
        replica: ReplicaId,
        /// The corrupt file. A segment that has left the log is ignored.
        place: Place,
    },
    /// The end of a [`crate::Effect::Verify`]. All that it has found was reported as [`Input::Damaged`] before.
    Verified {
        /// The quorum.
        quorum: QuorumId,
        /// The replica. Ignored if it has been replaced since.
        replica: ReplicaId,
        /// Whether everything was read. If not, the engine asks again after a pause.
        is_complete: bool,
    },
    /// The progress of a [`crate::Effect::Heal`].
    Healing {
        /// The quorum.
        quorum: QuorumId,
        /// The replica. Ignored if it has been replaced since.
        replica: ReplicaId,
        /// What has happened.
        report: HealReport,
    },
    /// Appends of a quorum to another broker may have been lost, or were dropped because too many were waiting.
    Unreachable {
        /// The quorum.
        quorum: QuorumId,
        /// The broker.
        broker: BrokerId,
    },
    /// A message from another broker, or from another shard of this one ([`crate::Effect::Send`]). The shell has
    /// checked the sender's identity.
    Peer(PeerMessage),
    /// The cluster's metadata has changed. For all shards but shard 0, which makes the image.
    Image(Arc<Image>),
    /// Free disk space has fallen below the reserve, or is above it again.
    DiskRoom {
        /// Whether there is room. If not, records and new partitions are refused with DISK_FULL.
        available: bool,
    },
    /// Another broker's process has ended, or has been silent for long. Its followers campaign at once. The report may
    /// be wrong or late; but a message of that broker that follows the report undoes it.
    PeerDown {
        /// The broker.
        broker: BrokerId,
    },
    /// This broker's wall clock has begun or ceased to differ much from those of the other brokers.
    ClockSkew {
        /// Whether it differs. If so, the broker deletes nothing by age, and leads only where no other can.
        is_skewed: bool,
    },
    /// No broker with a version below [`mq_types::Level::OLDEST_SERVED`] has been connected for a while. The shell repeats
    /// this for the controller's shard until it gets an image.
    NoOlderPeer,
    /// This broker's disk or network has become worse than those of the other brokers, or has recovered.
    Fitness {
        /// If not, the broker leads only where no other can.
        is_fit: bool,
    },
    /// The memory pressure of this broker has changed. The shell derives it from [`crate::Engine::state_bytes`] of all
    /// shards, and from the memory that it measures.
    Memory(mq_model::pressure::Pressure),
    /// The broker will stop soon. It goes on serving, gives away its leadership and takes no more.
    /// [`crate::Engine::has_handed_over`] tells when that is done.
    HandOver,
    /// The broker is stopping: requests in flight are answered, new records are refused.
    Stop,
}
