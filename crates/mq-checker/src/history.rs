//! The history of a cluster: events in the order in which one observer saw them.
//!
//! The recorder takes facts from where they are certain: what a client sent and was told, what a disk has really
//! synced, what message left a replica. The recorder does not judge. Facts must be able to express every mistake that
//! a cluster can make.
//!
//! A partition is identified by its quorum, whose id is never reused. A topic that is deleted and created again has
//! other partitions.

mod groups;

pub use crate::compaction::{CompactionFact, KeyedRecord};
pub use groups::{Assignment, GroupFact, GroupId, GroupPartition, MemberId};
use mq_types::message::MessageKind;
use mq_types::persist::{Membership, ReplicaHealth, TrimPoint, Vote};
use mq_types::{EntryKind, Index, Offset, QuorumId, ReplicaId, Term, TermHistory, TopicId};
use std::ops::Range;

/// One fact, and when it was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Microseconds since the history began. Never decreases.
    pub at_us: u64,
    /// What was seen.
    pub fact: Fact,
}

/// Identifies one call of a client, from its request to its answer. Unique in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

/// Identifies one reader, which has its own next offset in each partition that it reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId(pub u32);

/// Identifies one ordered connection from a client to a broker. What is sent on it arrives in order or not at all. A
/// new connection is a new stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(pub u32);

/// Identifies a producer. In each partition its records have successive sequence numbers, from any first number on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// The run of the workload. Records of an earlier run have other producers.
    pub run: u32,
    /// The producer's number in the run.
    pub id: u32,
    /// The incarnation of the producer. Later incarnations have higher epochs.
    pub epoch: u32,
}

/// The identity of a record, as its bytes show it.
///
/// Readers compute length and hash from the bytes that they read. So a record that was altered has an identity that
/// no producer has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    /// The producer that sent the record.
    pub producer: Producer,
    /// The sequence number among the producer's records in this partition.
    pub sequence: u64,
    /// The size of the whole record in bytes.
    pub length_bytes: u32,
    /// A hash of the record.
    pub hash: u32,
}

/// A record and the offset at which it was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacedRecord {
    /// The record's offset.
    pub offset: Offset,
    /// The record's identity.
    pub identity: Identity,
}

/// The durability that the answer to a produce promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// None.
    None,
    /// The leader's disk has the records.
    Leader,
    /// A majority has the records durably, so they are never lost. Only these count as acknowledged.
    Majority,
}

/// What can be seen of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The retention policy of a partition from now on.
    Policy {
        /// The partition.
        quorum: QuorumId,
        /// Whether the topic's settings allow the log start to move by itself.
        retention: bool,
    },
    /// The deletion of the partition's topic was requested. From now on its records may be gone.
    Deleted {
        /// The partition.
        quorum: QuorumId,
    },

    /// The deletion of a topic was requested. From now on groups may forget it.
    TopicDeleted(TopicId),
    /// Something was seen of a consumer group.
    Group {
        /// The group.
        group: GroupId,
        /// What was seen.
        fact: GroupFact,
    },
    /// The leader of a coordinator has been given a tick, so it runs and can hear from members.
    CoordinatorTicked {
        /// The coordinator.
        quorum: QuorumId,
        /// The leader's term.
        term: Term,
    },
    /// A fact about this compacted partition.
    Compaction(QuorumId, CompactionFact),

    /// A client sends a batch.
    ProduceSent(ProduceSent),
    /// A client learns the outcome of a produce, or gives up waiting.
    ProduceEnded {
        /// The call.
        call: CallId,
        /// The outcome.
        outcome: ProduceOutcome,
    },

    /// A client requests records.
    FetchAsked {
        /// The call.
        call: CallId,
        /// The reader.
        session: SessionId,
        /// The partition.
        quorum: QuorumId,
        /// The replica that is asked.
        replica: ReplicaId,
        /// The first offset to read.
        next_offset: Offset,
    },
    /// A fetch ends.
    FetchAnswered {
        /// The call.
        call: CallId,
        /// The answer.
        answer: FetchAnswer,
    },
    /// A reader moves to another offset: by its own decision, or because its next offset was out of range.
    Seek {
        /// The reader.
        session: SessionId,
        /// The partition.
        quorum: QuorumId,
        /// The new offset.
        next_offset: Offset,
    },

    /// A client requests the end offset of a partition.
    LatestAsked {
        /// The call.
        call: CallId,
        /// The partition.
        quorum: QuorumId,
    },
    /// A client receives the end offset. A request without an answer has no such fact.
    LatestAnswered {
        /// The call.
        call: CallId,
        /// The offset after the last committed record.
        latest: Offset,
    },

    /// A client requests the deletion of records.
    DeleteAsked {
        /// The call.
        call: CallId,
        /// The partition.
        quorum: QuorumId,
        /// Records below this offset are to be deleted; `None` means all committed records.
        before: Option<Offset>,
    },
    /// A client learns that the records are deleted. A request without an answer has no such fact, but may still be
    /// carried out.
    DeleteDone {
        /// The call.
        call: CallId,
        /// The log start after the deletion.
        log_start: Offset,
        /// The term of the leader that answered.
        term: Term,
    },

    /// A replica of a partition publishes a new view to its readers.
    Published {
        /// The partition.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The replica's term.
        term: Term,
        /// The leader, as far as the replica knows.
        leader: Option<ReplicaId>,
        /// Whether the replica answers clients: it leads, and has committed an entry in its own term.
        serving: bool,
        /// The log start: the first offset that can still be read.
        log_start: Offset,
        /// The high watermark: the offset after the last committed record.
        high_watermark: Offset,
    },

    /// A replica starts with what its disk has. It is an initial replica, one that was added later, or a restarted
    /// one.
    Started(StartedReplica),
    /// A replica is deleted for good. Its id must never be used again.
    ReplicaDeleted {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// The disk of a replica is lost with everything on it. Acknowledgements sent before may still arrive, and count.
    /// If a replica with the same id appears again, its state and messages are ignored.
    DiskLost {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
    },
    /// A replica gives its disk a change of its log. The change is not durable yet.
    Written {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// Where the log begins after an install snapshot. The snapshot replaces the log before the entries are
        /// appended.
        install: Option<TrimPoint>,
        /// The appended entries. The log is cut before the first of them.
        entries: Vec<EntryFact>,
    },
    /// A replica replaces corrupt entries that no member needs any more by empty ones. It may later send these to a replica
    /// that got their effects with an install snapshot.
    Filled {
        /// The quorum.
        quorum: QuorumId,
        /// The empty entries.
        entries: Vec<EntryFact>,
    },
    /// A replica's disk has synced the log up to `last`, and the install snapshot if the write had one.
    LogDurable {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The last index of the write. If the write had only an install snapshot, the index before the new log.
        last: Index,
        /// The term of that entry. Later writes may have replaced the entry already.
        term: Term,
    },
    /// A replica's disk has synced a term and vote.
    VoteDurable {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The term and vote.
        vote: Vote,
    },
    /// A replica's disk has synced the members after an applied membership change. They are in force there now.
    MembershipApplied {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The members.
        membership: Membership,
    },
    /// A replica takes entries for committed: it has stored, sent or applied this commit index.
    Committed {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The commit index.
        through: Index,
    },
    /// A replica sends a message to another broker.
    MessageSent {
        /// The quorum.
        quorum: QuorumId,
        /// The sender.
        from: ReplicaId,
        /// The receiver.
        to: ReplicaId,
        /// The kind of message.
        kind: MessageKind,
        /// The sender's term; 0 if this kind of message has none.
        term: Term,
        /// The message's index.
        index: Index,
        /// Whether the message is a rejection.
        reject: bool,
    },

    /// All faults have ended. From now on everything must work again within the deadlines.
    Healed {
        /// The partitions that must acknowledge a batch sent from now on.
        partitions: Vec<QuorumId>,
        /// The readers that must reach the end.
        readers: Vec<(SessionId, QuorumId)>,
    },
    /// The log of a replica at the end of the history.
    FinalLog(FinalLog),
}

/// A batch that a client sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceSent {
    /// The call. Each attempt has its own.
    pub call: CallId,
    /// The client.
    pub client: u32,
    /// The partition.
    pub quorum: QuorumId,
    /// The ordered connection that carries the batch, if there is one. Batches acknowledged on it have offsets in the
    /// order in which they were sent.
    pub stream: Option<StreamId>,
    /// Whether the producer is idempotent: the cluster must recognize repeated attempts, and store each record at
    /// most once and in sequence.
    pub idempotent: bool,
    /// The number of this attempt to send the records, from 1.
    pub attempt: u32,
    /// The records, with successive sequence numbers.
    pub records: Vec<Identity>,
}

/// The outcome of a produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProduceOutcome {
    /// All records are stored.
    Ok {
        /// The offset of the first record.
        base_offset: Offset,
        /// The term of the leader that appended the records.
        term: Term,
        /// The durability that was promised.
        durability: Durability,
    },
    /// This attempt has appended no record, and will append none.
    Fail,
    /// A failure because an earlier attempt is stored: DUPLICATE_SEQUENCE.
    AlreadyStored,
    /// A failure because the leader of this term lacks earlier records of the producer: OUT_OF_ORDER_SEQUENCE.
    OutOfOrder(Term),
    /// A failure because the leader of this term has another next offset than the batch expects.
    ConditionFailed(Term),
    /// Unknown, because of a timeout or a lost connection or leader. The records may even be appended later.
    Info,
}

/// The answer to a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchAnswer {
    /// Records, possibly none.
    Records {
        /// The records, without those before the requested offset.
        records: Vec<PlacedRecord>,
        /// The high watermark, as the replica knew it.
        high_watermark: Offset,
        /// The log start, as the replica knew it.
        log_start: Offset,
        /// The replica's term.
        term: Term,
    },
    /// OFFSET_OUT_OF_RANGE.
    OutOfRange {
        /// The high watermark, as the replica knew it.
        high_watermark: Offset,
        /// The log start, as the replica knew it.
        log_start: Offset,
        /// The replica's term.
        term: Term,
    },
    /// Any other error, or no answer. Nothing was read.
    Refused,
}

/// One entry of a log, without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryFact {
    /// The entry's index.
    pub index: Index,
    /// The entry's term.
    pub term: Term,
    /// The kind of payload.
    pub kind: EntryKind,
    /// The first offset after the entry.
    pub end_offset: Offset,
    /// A hash of the payload.
    pub hash: u32,
}

/// A replica as its disk has it at a start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartedReplica {
    /// The quorum.
    pub quorum: QuorumId,
    /// The replica.
    pub replica: ReplicaId,
    /// The stored term and vote.
    pub vote: Vote,
    /// How far the replica's data may be trusted.
    pub health: ReplicaHealth,
    /// Whether the log may have lost acknowledged entries at its end.
    pub has_uncertain_tail: bool,
    /// The stored members.
    pub membership: Membership,
    /// Where the log begins.
    pub start: TrimPoint,
    /// The term of every entry.
    pub term_history: TermHistory,
    /// The last entry's index; `start.prev_index` if there is none.
    pub last_index: Index,
}

/// The log of a replica at the end of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalLog {
    /// The partition.
    pub quorum: QuorumId,
    /// The replica.
    pub replica: ReplicaId,
    /// The last index that is applied in the fields below. Replicas that have applied the same index must agree on
    /// all of them.
    pub applied: Index,
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The high watermark: the offset after the last committed record.
    pub high_watermark: Offset,
    /// The records in between.
    pub content: FinalContent,
}

/// The records of a final log. At least one replica of each partition must list them; a hash is enough for the
/// others. A replica with a damaged disk gives hashes of the ranges that it can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FinalContent {
    /// The records, in order.
    Records(Vec<PlacedRecord>),
    /// The running hash of all records.
    Hash(RunningHash),
    /// The running hash of each readable range.
    Parts(Vec<(Range<Offset>, RunningHash)>),
}

/// A hash over records and their offsets. The hash of a prefix can be subtracted, so hashes of different ranges can
/// be compared where they overlap, if one side has the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunningHash(pub u64);

impl RunningHash {
    /// Adds a record.
    pub fn add(&mut self, placed: &PlacedRecord) {
        let Identity { producer, sequence, length_bytes, hash } = placed.identity;
        let words = [
            placed.offset.0,
            u64::from(producer.run) << 32 | u64::from(producer.id),
            u64::from(producer.epoch) << 32 | u64::from(length_bytes),
            sequence,
            u64::from(hash),
        ];
        let mixed = words.iter().fold(0x9e37_79b9_7f4a_7c15, |state, word| mix(state ^ word));
        self.0 = self.0.wrapping_add(mixed);
    }
}

/// The finalizer of SplitMix64, which spreads every bit over all.
fn mix(mut word: u64) -> u64 {
    word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ word >> 31
}
