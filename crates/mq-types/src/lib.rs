//! Shared types: ids, record batches, log entries, and the durable state of replicas.
//!
//! The whole project uses one word for one thing. Where Kafka or Raft have another word for it, that is in brackets.
//!
//! Logs:
//! - **record**: a key, a value, headers and a timestamp. Producers send records, consumers read them.
//! - **tombstone**: a record without a value. It deletes the earlier records of its key when a log is compacted.
//! - **batch**: records that are stored together, in the bytes of a Kafka RecordBatch v2. A batch is one entry.
//! - **entry**: one element of a replicated log: a batch, a control entry, a command, a change of members, or a no-op
//!   (see [`EntryKind`]).
//! - **control entry**: an entry by which a partition's leader sets the log start or changes its queues (not Kafka's
//!   control batch).
//! - **index**: the number of an entry in its log, from 1 (Raft's log index).
//! - **offset**: the number of a record in its partition, from 0. Appended records have no gaps between their offsets;
//!   compaction may leave some.
//! - **span**: how many offsets an entry takes.
//! - **position**: a byte position in a file.
//! - **term**: the number of a leadership, which grows with every election (Kafka's leader epoch).
//! - **segment**: one file of a log. Entries are appended to the newest segment, which is the **active** one; the
//!   others are **sealed**.
//! - **frame**: an entry as it is stored in a segment, with a header and a checksum. Between brokers, the unit in
//!   which they send.
//! - **sparse index**: a file beside each segment. Each of its **points** gives the position of one frame.
//! - **salt**: random bytes of a segment. The checksums of its frames cover them, so a frame is valid in no other file.
//! - **roll**: to seal the active segment and begin a new one.
//! - **trim**: to delete the oldest entries of a log, in whole segments. The log then begins at a
//!   [`persist::TrimPoint`].
//! - **cut**: to discard the newest entries of a log, mostly because the leader has other entries at their indexes.
//! - **dead** frame: a frame that was cut. It is still in its file, but no longer part of the log.
//! - **compaction**: to delete records whose key has a newer value. A **pass** rewrites the sealed segments of a log;
//!   the log is then **clean** up to an offset, and **dirty** from there on.
//! - **gap**: successive entries of which compaction has removed all records. They are stored as one frame.
//! - **log start**: the first offset that can still be read (Kafka's log start offset).
//! - **high watermark**: the offset after the last committed record. Consumers read up to it.
//! - **plausible** append time: neither in the future nor earlier than a plausible time before it. Other times come
//!   from a wall clock that was wrong (see [`append_times`]).
//! - **idempotent** producer: it has an id and an epoch, and gives its records in each partition **sequence** numbers.
//! - **epoch**: a number of a producer or of a group's member that only rises. Outdated requests are **fenced**:
//!   refused.
//! - **unknown outcome**: a request may or may not have been carried out. Its batch is then **in doubt**.
//! - **producer table**: the latest batches of a partition's idempotent producers, by which a retry is recognised as a
//!   **duplicate**.
//! - **transaction**: records and offsets of groups that are **committed** or **aborted** together. The producer has a
//!   **transactional id**. Until the transaction ends it is **open**, and its offsets are **staged**.
//! - **marker**: the batch that ends a transaction in one partition (Kafka's control batch).
//! - **last stable offset**: where the oldest open transaction begins, or else the high watermark.
//! - **synced index**: the last index of a log that is known to be durable on this broker.
//! - **state record**: what must be durable of a replica besides its log: term, vote, members, the list of segments.
//!
//! Replication:
//! - **quorum**: one Raft group with all its members. Quorum 0 keeps the cluster metadata, and every partition has a
//!   quorum of its own. More than half of the voters are a **majority**, never a quorum.
//! - **replica**: one broker's copy of a quorum's log, with its Raft state. Its id consists of the broker's id and an
//!   **allocation number**, which the controller counts up for each broker.
//! - **member**: a replica that belongs to its quorum's configuration: a **voter**, or a **learner**, which receives
//!   the log without a vote.
//! - **initial replicas**: the replicas with which a quorum is created, all of them voters. A replica that is added
//!   later begins empty, as a learner.
//! - **state machine**: what the committed entries of a quorum are applied to: a partition, the controller or a
//!   coordinator. A partition has no commands.
//! - **controller**: quorum 0, which keeps the cluster metadata (Kafka's KRaft controller).
//! - **image**: the cluster metadata as of one index. Its **revision** is the index of the last command in it.
//! - **assignment**: the replicas that the controller wants a quorum to have. The members follow step by step.
//! - **snapshot**: a state machine as of one index: the image, a coordinator's groups, or a partition's producer
//!   table and queues.
//! - **install snapshot**: a leader's message to a replica that needs trimmed entries (Raft's InstallSnapshot). It says
//!   where the replica's log begins now and who the members are, and holds a snapshot. A
//!   partition's records are not in it.
//! - **accepted** replica: the controller has bound its id to one data directory. Before that it neither votes nor
//!   acknowledges.
//! - **damaged** replica: a corrupt entry was found in its log. It votes, but leads only if no sound replica can.
//! - **lost** replica: it may have forgotten a vote or an entry that it acknowledged. It never votes or acknowledges
//!   again.
//! - **sound** replica: neither damaged nor lost.
//! - **promise** of a replica: a vote or an acknowledgement that it has given.
//! - **removed** member, **deleted** replica: a member is removed from its quorum, and then the replica's data is
//!   deleted from its broker.
//! - **serving** replica: it leads, and has applied an entry of its own term. Before that it does not know yet which
//!   entries are committed, so it does not serve reads.
//! - **log read**: a leader reads entries from its log to send them to a peer. Consumers **fetch**.
//!
//! Brokers:
//! - **broker**: one server process.
//! - **peer**: another broker of the cluster, or another member of a quorum.
//! - **seeds**: the addresses of the brokers that **found** a cluster, and through which others **join** it.
//! - **level**: the version of what brokers send and store (Kafka's metadata version; see [`level`]).
//! - **shard**: one engine on one thread, with a part of the broker's replicas.
//! - **shell**: the code around the engines, with threads, disk, clock and network: `mq-broker`, or `mq-sim` in tests.
//! - **turn**: one call of an engine, with all inputs that are waiting for it.
//! - **round**: all writes of one or more turns, which are synced together (group commit).
//! - **view**: what clients may see of a partition on one broker, such as its leader, log start and high watermark.
//! - **trash**: deleted topics that can still be restored.
//! - **reserve**: free disk space that is kept for everything but records. A broker with less refuses records.
//! - **ballast**: a file that only takes up space, and gives it up when the disk is full.
//! - **session**: who a client is, its address, and the listener that it has connected to. Every client's call has one.
//!
//! Access:
//! - **user**: who a client is once it has **logged in**, by password, token or certificate (Kafka's principal).
//! - **rule**: allows or denies a user, a **role** or everybody an **operation** on a **resource** (Kafka's ACL).
//! - **administrator**: a user with the role `admin`. Only administrators change users, roles, rules and quotas.
//! - **mode**: a cluster is **open**, **observes** who would be refused, or **enforces** its rules.
//! - **authority**: the part of a broker that logs clients in and judges their calls. A **CA** signs certificates.
//!
//! Groups:
//! - **group**: a consumer group, never a Raft group. Its **members** share the partitions of their **subscriptions**.
//! - **static** member: it has an instance id, by which it keeps its partitions over a restart.
//! - **coordinator**: one of the eight quorums that keep groups and their offsets.
//! - **fact**: a change in a coordinator's log. The leader's **draft** is the committed state plus the proposed facts.
//! - **rebalance**: the **assignor** divides the partitions anew. A partition that moves is first **revoked** by the
//!   coordinator, and then **released** by its member.
//! - **classic** group: one of its members, the group's *leader*, assigns. In a rebalance all members **join** the next
//!   **generation**, and then **sync** to get their assignments.
//! - **session timeout**: after this long without a heartbeat, a member is removed.
//! - **lease**: the time after a heartbeat in which a member may read: two thirds of its session timeout.
//! - **committed offset**: the next offset that a group is to read. Members **commit** it, operators **seek** it.
//! - **lag**: how far a committed offset is behind the high watermark.
//!
//! Queues:
//! - **queue**: a group that consumes a topic by record (Kafka's share group). Consumers **pull** records, hold a **lock**
//!   on each, and **acknowledge** it by its **token**. **Credit** is how much a consumer may hold (AMQP's prefetch).
//! - **settled** record: its queue never delivers it again. The others are the queue's **backlog**: **ready**, **locked**,
//!   **parked** until they are due, or **dead** letters, which an operator can **redrive**.
//! - **order**: a change of a backlog in the partition's log.
//! - **mark**: no record at or above this offset has been delivered.
//! - **scan**: a read by which the leader learns the sizes, keys, priorities and times of the next records.
//! - **location**: the offset at which a record of a queue is read: its own, or that of its newest **copy**.
//!
//! Index, offset, position and term have a type each, so that they cannot be confused. This crate does no I/O and has
//! neither clocks nor randomness.

pub mod append_times;
pub mod batch;
pub mod compaction;
pub mod compression;
pub mod crc32c;
pub mod entry;
pub mod error_reason;
pub mod ids;
pub mod level;
pub mod message;
pub mod name;
pub mod outcomes;
pub mod partitioner;
pub mod persist;
pub mod planted;
pub mod term_history;
pub mod timestamp;

pub use append_times::AppendTimes;
pub use batch::{Batch, BatchError};
pub use compression::Compression;
pub use entry::{Body, Entry, EntryKind, EntryMeta};
pub use error_reason::ErrorReason;
pub use ids::{
    BrokerId, DirectoryId, Index, Offset, PartitionId, Position, QuorumId, ReplicaId, SegmentNumber, ShardId,
    Term, TopicId,
};
pub use level::{Level, Levels};
pub use message::Message;
pub use term_history::TermHistory;

/// The socket in a data directory on which its broker serves the gRPC API to an administrator, without a login.
pub const SOCKET_FILE: &str = "admin.sock";
