//! The errors of requests: a closed list with one variant for each reason that a client may see.
//!
//! Every message says what happened, with the numbers, and what to do about it. A protocol translates
//! [`Error::reason`] in one place.

use super::SizeLimit;
use mq_types::{BrokerId, ErrorReason, Offset, Term, TopicId};
use std::collections::BTreeMap;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A field of the request is not valid.
    #[error("{field}: {problem}")]
    InvalidRequest {
        /// The field's name as the client knows it.
        field: &'static str,
        /// What is wrong and what was expected.
        problem: String,
    },
    /// The client is not logged in.
    #[error("{why}")]
    Unauthenticated {
        /// What is missing or wrong.
        why: String,
    },
    /// The login with which a call began is not valid any more.
    #[error("the session has ended: {why}; call again")]
    SessionExpired {
        /// What has changed.
        why: &'static str,
    },
    /// No rule allows what the client wants to do, or a rule denies it.
    #[error("user {user:?} may not {permission}; an administrator can allow it")]
    Forbidden {
        /// The user.
        user: String,
        /// What is not allowed, e.g. `write topic:orders`.
        permission: String,
    },
    /// The user does not exist.
    #[error("there is no user {user:?}")]
    UnknownUser {
        /// The name in the request.
        user: String,
    },
    /// Another user has the name.
    #[error("user {user:?} exists already")]
    UserExists {
        /// The name.
        user: String,
    },
    /// The role does not exist.
    #[error("there is no role {role:?}")]
    UnknownRole {
        /// The name in the request.
        role: String,
    },
    /// Another role has the name.
    #[error("role {role:?} exists already")]
    RoleExists {
        /// The name.
        role: String,
    },
    /// This version cannot do what was asked for.
    #[error("{what} is not available in this version")]
    Unimplemented {
        /// What was asked for.
        what: String,
    },
    /// The broker has too much work waiting, or another change must be finished first.
    #[error("{problem}; try again in {retry_after_ms} ms")]
    Overloaded {
        /// What cannot be done now, and why, as a sentence.
        problem: String,
        /// When the client should try again.
        retry_after_ms: u32,
    },
    /// The client sends requests on a stream but does not receive the responses.
    #[error("{waiting} responses were not read for {waited_ms} ms; receive while sending")]
    ResponsesNotRead {
        /// How many responses wait.
        waiting: usize,
        /// How long they have been waiting.
        waited_ms: u64,
    },
    /// Another broker leads the quorum.
    #[error("this broker does not lead the partition; broker {leader} does, in epoch {term}")]
    NotLeader {
        /// The leader's broker.
        leader: BrokerId,
        /// The leader's address for gRPC clients; empty: unknown.
        endpoint: String,
        /// The leader's term.
        term: Term,
    },
    /// The quorum has no leader at the moment.
    #[error("there is no leader now; try again in {retry_after_ms} ms")]
    NoLeader {
        /// When the client should try again.
        retry_after_ms: u32,
    },
    /// The broker cannot tell whether the request was carried out.
    #[error("the outcome is unknown: {why}; the request may have been carried out")]
    OutcomeUnknown {
        /// What has happened.
        why: &'static str,
    },
    /// The disk has no room for new records.
    #[error(
        "a broker's disk is full; reads and deletions still work, and writes resume automatically when space is available"
    )]
    DiskFull,
    /// A broker that would store the request is short of memory. Clients see OVERLOADED.
    #[error("broker {broker} {}", crate::pressure::explanation(*.full))]
    MemoryFull {
        /// The leader or a follower.
        broker: BrokerId,
        /// The state that the request would add to; `None`: the broker's memory alarm is raised.
        full: Option<crate::pressure::StateKind>,
    },
    /// A stored record is corrupt on this broker.
    #[error("the stored log is corrupt at offset {offset}: {what}")]
    CorruptLog {
        /// The offset that cannot be read.
        offset: Offset,
        /// What is wrong, with the name of the file if it is known.
        what: String,
    },
    /// The topic does not exist, or is in the trash.
    #[error("there is no topic {topic:?}")]
    UnknownTopic {
        /// The topic's name, or its id if the request contains no name.
        topic: String,
    },
    /// The topic has no such partition.
    #[error("topic {topic:?} has no partition {partition}; it has {partition_count}, numbered from 0")]
    UnknownPartition {
        /// The topic's name.
        topic: String,
        /// The partition in the request.
        partition: i64,
        /// How many partitions the topic has.
        partition_count: u32,
    },
    /// The topic was deleted, and another one was created under its name.
    #[error("topic {topic:?} now has the id {found}, not {asked}: it was deleted and created again")]
    TopicIdMismatch {
        /// The topic's name.
        topic: String,
        /// The id in the request.
        asked: TopicId,
        /// The id of the present topic.
        found: TopicId,
    },
    /// Another topic has the name.
    #[error("topic {topic:?} exists already, with id {topic_id}")]
    TopicExists {
        /// The name.
        topic: String,
        /// The id of the topic that has the name.
        topic_id: TopicId,
    },
    /// The cluster has no such broker.
    #[error("there is no broker {broker}")]
    UnknownBroker {
        /// The broker in the request.
        broker: i64,
    },
    /// A batch or a request of a producer exceeds a size limit.
    #[error("{}; {} is {max_bytes}", .limit.exceeded(*.size_bytes), .limit.option())]
    BatchTooLarge {
        /// The limit that is exceeded.
        limit: SizeLimit,
        /// The size of what was sent; `None`: unknown, only that it exceeds the limit.
        size_bytes: Option<u64>,
        /// The limit's value.
        max_bytes: u64,
    },
    /// The batch is malformed.
    #[error("the batch is refused: {problem}")]
    CorruptBatch {
        /// What is wrong, with the numbers.
        problem: String,
    },
    /// The records were appended before, so many batches ago that their offsets are no longer known.
    #[error(
        "sequence {base_sequence} of producer {producer_id} is stored already, at an offset that is no longer known"
    )]
    DuplicateSequence {
        /// The producer's id.
        producer_id: i64,
        /// The sequence number of the batch's first record.
        base_sequence: i32,
    },
    /// The batch does not begin where the producer's last one has ended.
    #[error(
        "producer {producer_id} sent sequence {base_sequence}, but {expected_sequence} is next; send that first"
    )]
    OutOfOrderSequence {
        /// The producer's id.
        producer_id: i64,
        /// The sequence number of the batch's first record.
        base_sequence: i32,
        /// The sequence number that the partition would append.
        expected_sequence: i32,
    },
    /// The partition may have forgotten the producer, and so cannot tell whether the batch is a retry.
    #[error("the partition no longer has the state of producer {producer_id}; get a new producer id")]
    UnknownProducer {
        /// The producer's id.
        producer_id: i64,
    },
    /// The producer has appended with a higher epoch.
    #[error("epoch {epoch} of producer {producer_id} is fenced by epoch {current_epoch}; stop using it")]
    FencedProducer {
        /// The producer's id.
        producer_id: i64,
        /// The epoch of the batch.
        epoch: i16,
        /// The epoch of the producer's last batch.
        current_epoch: i16,
    },
    /// The producer may no longer use its transactional id.
    #[error("this producer of {id:?} {problem}")]
    FencedTransaction {
        /// The transactional id.
        id: String,
        /// The epoch of the id's present producer.
        current_epoch: i32,
        /// What has happened, as the rest of a sentence.
        problem: &'static str,
    },
    /// The request belongs to no open transaction.
    #[error("producer {producer_id} has no open transaction for this request: {problem}")]
    TransactionNotOpen {
        /// The producer's id.
        producer_id: i64,
        /// Why not.
        problem: &'static str,
    },
    /// The partition's next offset is not the one that the producer expected.
    #[error("the partition's next offset is {next_offset}, not {expected}; nothing was appended")]
    UnexpectedNextOffset {
        /// The next offset in the request.
        expected: Offset,
        /// The partition's next offset.
        next_offset: Offset,
    },
    /// The offset lies outside the log.
    #[error(
        "offset {asked} is out of range: the log starts at {log_start} and its high watermark is {high_watermark}"
    )]
    OffsetOutOfRange {
        /// The offset in the request.
        asked: i64,
        /// The log start: the first offset that can still be read.
        log_start: Offset,
        /// The high watermark: the offset after the last committed record.
        high_watermark: Offset,
    },
    /// The reader has records that an operator has given up, and other records have their offsets.
    #[error(
        "the log was truncated at offset {cut} by a recovery or a repair, and has new records before offset {asked}; \
         resume reading from offset {cut}"
    )]
    LogCut {
        /// The offset in the request.
        asked: i64,
        /// The first offset whose record the reader has not seen.
        cut: Offset,
        /// The log start.
        log_start: Offset,
        /// The high watermark.
        high_watermark: Offset,
    },
    /// The offset may be committed, but is not readable on this broker yet.
    #[error("offset {asked} is not readable yet; try again in {retry_after_ms} ms")]
    OffsetNotAvailable {
        /// The offset in the request.
        asked: Offset,
        /// When the client should try again.
        retry_after_ms: u32,
    },
    /// A produce request for several partitions has failed for some of them.
    #[error(
        "{appended} of the request's partitions were appended, {failed} have errors; the response says which"
    )]
    PartlyAppended {
        /// How many partitions were appended to.
        appended: usize,
        /// How many partitions have an error, which may be that their outcome is unknown.
        failed: usize,
    },
    /// A call with an idempotency key has stored some of its batches. A repeat stores the others.
    #[error(
        "{stored_count} of {batch_count} batches are stored, and a retry with the same key stores the others: {cause}"
    )]
    PartlyStored {
        /// How many batches are stored.
        stored_count: usize,
        /// How many batches the call has.
        batch_count: usize,
        /// Why the next batch has failed.
        cause: Box<Error>,
    },
    /// A partition cannot tell whether it has the records of a call with an idempotency key.
    #[error(
        "a partition no longer knows whether an earlier attempt with this key has stored its records; look for them before \
         you send them with another key"
    )]
    AttemptForgotten,
    /// A partition or a coordinator has one of several idempotency keys or jobs already. The caller's broker then looks them up.
    #[error("an idempotency key of this batch is known already")]
    KeyKnown,
    /// A keyed batch was routed by outdated metadata. The caller's broker then routes it again.
    #[error("the topic has got more partitions since this batch was routed")]
    PartitionsAdded {
        /// The lowest number of partitions that the partition accepts. It is reported as the current epoch.
        fence: u32,
    },
    /// The consumer group does not exist.
    #[error("there is no group {group:?}")]
    UnknownGroup {
        /// The group in the request.
        group: String,
    },
    /// The group has no such member, or the member has lost its place.
    #[error(
        "group {group:?} has no member {member:?}; one that has timed out or was removed must join again"
    )]
    UnknownMember {
        /// The group in the request.
        group: String,
        /// The member in the request.
        member: String,
    },
    /// The member has lost its place, because it has kept a revoked partition for too long.
    #[error(
        "member {member:?} was removed because it kept a revoked partition for more than {timeout_ms} ms, so its records \
         may be processed twice; raise rebalance_timeout_ms (default: groups.rebalance_timeout), or use smaller batches"
    )]
    RebalanceTimeout {
        /// The member in the request.
        member: String,
        /// The member's rebalance timeout.
        timeout_ms: u32,
    },
    /// The request is from an earlier session of the member, or about a partition that the member does not hold.
    #[error("member {member:?} has epoch {current_epoch}, and {problem}")]
    FencedMember {
        /// The member in the request.
        member: String,
        /// The member's epoch.
        current_epoch: i32,
        /// Why the request is out of date, and what to do.
        problem: String,
    },
    /// The request needs a group without members.
    #[error("group {group:?} still has members ({member_count}); stop them, or remove those that are dead")]
    GroupNotEmpty {
        /// The group in the request.
        group: String,
        /// How many members the group has.
        member_count: u32,
    },
    /// The members of the group use another protocol than the request.
    #[error(
        "the request is incompatible with group {group:?}: {problem}; configure all members alike, or use another group"
    )]
    GroupKindMismatch {
        /// The group in the request.
        group: String,
        /// What differs.
        problem: &'static str,
    },
    /// The members of a classic group are joining its next generation, or wait for their assignments.
    #[error("group {group:?} is rebalancing; join it again")]
    RebalanceInProgress {
        /// The group in the request.
        group: String,
    },
    /// Another static member has the instance name, and may still be reading.
    #[error(
        "instance {instance:?} is in use by member {member:?}; give each consumer its own name or, if that member \
         is dead, try again in {retry_after_ms} ms"
    )]
    InstanceInUse {
        /// The instance name in the request.
        instance: String,
        /// The member that has the name.
        member: String,
        /// When the name is free if the member stays silent.
        retry_after_ms: u32,
    },
    /// The lock of a delivery has ended.
    #[error(
        "the lock has ended, and another consumer may hold the record; renew locks, or request a longer lock duration"
    )]
    LockLost,
    /// A queue refuses what exceeds its length.
    #[error(
        "queue {group:?} has room for {room} more records (length.max, overflow=refuse); nothing was appended"
    )]
    QueueFull {
        /// The queue's group.
        group: String,
        /// How many records it would take.
        room: u64,
    },
    /// The topic has no such queue.
    #[error("topic {topic:?} has no queue {group:?}")]
    UnknownQueue {
        /// The queue's group.
        group: String,
        /// The topic.
        topic: String,
    },
    /// The request needs a queue without consumers, or an exclusive consumer has the queue.
    #[error("queue {group:?} is in use; stop its consumers first")]
    QueueInUse {
        /// The queue's group.
        group: String,
    },
    /// A job cannot be rescheduled.
    #[error("the job cannot be rescheduled, because {why}")]
    JobNotPending {
        /// What has become of the job.
        why: &'static str,
    },
    /// There is no such schedule, or the client may not see it.
    #[error("there is no schedule {name:?}")]
    UnknownSchedule {
        /// The schedule's name.
        name: String,
    },
    /// The error of another broker, to which the request was forwarded. Only its public parts travel, which cannot fill
    /// the fields of the other variants. So callers ask for [`Error::reason`] and for details such as
    /// [`Error::log_start`], and match no variant.
    #[error("{message}")]
    Remote {
        /// The other broker's [`Error::reason`].
        reason: ErrorReason,
        /// The other broker's message.
        message: String,
        /// The other broker's [`Error::metadata`].
        metadata: BTreeMap<String, String>,
        /// The other broker's [`Error::retry_after_ms`].
        retry_after_ms: u32,
    },
    /// The broker has a bug.
    #[error("internal error: {what}")]
    Internal {
        /// What should not have happened.
        what: &'static str,
    },
}
