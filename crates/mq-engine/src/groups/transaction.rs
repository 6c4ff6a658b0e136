//! The requests and replies of transactions. Like those of groups, the types are their own wire format.
//!
//! A transactional id belongs to the coordinator that a group of that name would have. The coordinator decides, and
//! says what is left to do: an [`Ending`]. Any broker may carry that out, any number of times.

use super::{Commit, TopicPartition};

/// A request about a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TransactionRequest {
    /// The transactional id. For `StageOffsets` and `Mark`, the group. For `List` and `Overdue`, the last id of the page before.
    #[prost(string, tag = "1")]
    pub name: String,
    /// What is asked for.
    #[prost(oneof = "Action", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 15")]
    pub action: Option<Action>,
}

/// `Init`, `Enlist` and `End` may be replied to with `Reply::Endings`. Unless that has `ended`, they are to be
/// repeated once it is carried out.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Action {
    /// Replied to with `Reply::Producer`.
    #[prost(message, tag = "2")]
    Init(Init),
    /// Replied to with `Reply::Enlisted`.
    #[prost(message, tag = "3")]
    Enlist(Enlist),
    /// Replied to with `Reply::Producer`.
    #[prost(message, tag = "4")]
    End(End),
    /// All partitions and groups have committed this marker. Replied to with `Reply::Done`.
    #[prost(message, tag = "5")]
    Complete(Marker),
    /// Aborts the transactions that have timed out. Replied to with `Reply::Endings`: a page of these, and of those
    /// that nobody seems to work on.
    #[prost(message, tag = "6")]
    Overdue(()),
    /// Replied to with `Reply::Transactions`, which is empty if the id is unknown.
    #[prost(message, tag = "7")]
    Describe(()),
    /// Replied to with `Reply::Transactions`: a page of one coordinator's, without partitions. The last page is empty.
    #[prost(message, tag = "8")]
    List(()),
    /// Replied to with `Reply::Done`, or with `Reply::Ticket`.
    #[prost(message, tag = "9")]
    StageOffsets(StageOffsets),
    /// Commits or drops the offsets that a transaction has staged in a group. Replied to with `Reply::Done`.
    #[prost(message, tag = "10")]
    Mark(Marker),
    /// Replied to with `Reply::Endings`: for all offsets that are staged in one coordinator's groups, the group as the id,
    /// and the marker that would drop them. Never sent to another broker.
    #[prost(message, tag = "15")]
    ListStaged(()),
}

/// One instance of a transactional producer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Producer {
    /// The producer id.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The epoch, below 2^15.
    #[prost(int32, tag = "2")]
    pub epoch: i32,
}

impl Producer {
    /// The highest epoch that Kafka's clients expect.
    pub const EPOCH_MAX: i32 = i16::MAX as i32 - 1;
}

/// Gives a transactional id to a new producer. The old one is fenced, and its open transaction is aborted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Init {
    /// An id that was never given out.
    #[prost(int64, tag = "1")]
    pub producer_id: i64,
    /// For how long each transaction may stay open, in ms.
    #[prost(int32, tag = "2")]
    pub timeout_ms: i32,
    /// Who the caller has been so far, if it recovers from an error. A caller that is fenced stays so.
    #[prost(message, optional, tag = "3")]
    pub current: Option<Producer>,
}

/// Adds partitions and groups to the open transaction, or begins one. Each of them will get the marker.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Enlist {
    /// The caller.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// What to add.
    #[prost(message, required, tag = "2")]
    pub participants: Participants,
    /// Only check that all are in the open transaction already.
    #[prost(bool, tag = "3")]
    pub verify_only: bool,
}

/// What a transaction writes to.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Participants {
    /// The partitions that may have records of it.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<TopicPartition>,
    /// The groups that may have offsets of it.
    #[prost(string, repeated, tag = "2")]
    pub groups: Vec<String>,
}

/// Commits or aborts the open transaction. May be repeated after an unknown outcome.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct End {
    /// The caller.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// Whether to commit.
    #[prost(bool, tag = "2")]
    pub is_commit: bool,
    /// Who the caller is afterwards (KIP-890), so that its late requests cannot get into the next transaction: the next
    /// epoch, or a new id. `None`: it stays the same (KIP-98).
    #[prost(message, optional, tag = "3")]
    pub successor: Option<Producer>,
}

/// The end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Marker {
    /// The transaction's producer.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// The transaction's number among those of its producer id, from 1.
    #[prost(int32, tag = "2")]
    pub number: i32,
    /// Whether the transaction is committed.
    #[prost(bool, tag = "3")]
    pub is_commit: bool,
}

impl Marker {
    /// The number by which an operator ends whichever transaction the producer has open in a partition.
    pub const OF_OPERATOR: i32 = 0;
}

/// Offsets that a group gets if a transaction is committed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StageOffsets {
    /// Checked like any commit, but allowed without a member even if the group has some.
    #[prost(message, required, tag = "1")]
    pub commit: Commit,
    /// The transaction's producer.
    #[prost(int64, tag = "2")]
    pub producer_id: i64,
    /// The reply to an `Enlist` of the group.
    #[prost(int32, tag = "3")]
    pub number: i32,
    /// The last `Reply::Ticket` from before that `Enlist`, or 0. `None`: the caller does not know of tickets.
    #[prost(int64, optional, tag = "4")]
    pub ticket: Option<i64>,
}

/// A transaction that is decided. All these partitions and groups must commit its marker; then comes `Complete`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Ending {
    /// The transactional id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The decision.
    #[prost(message, required, tag = "2")]
    pub marker: Marker,
    /// The quorums of the partitions, without those of purged topics.
    #[prost(uint64, repeated, tag = "3")]
    pub quorums: Vec<u64>,
    /// The groups.
    #[prost(string, repeated, tag = "4")]
    pub groups: Vec<String>,
}

/// See [`Ending`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Endings {
    /// The transactions, by their ids.
    #[prost(message, repeated, tag = "1")]
    pub endings: Vec<Ending>,
    /// If the request was an `End`, and this is its own transaction: who the producer is from now on.
    #[prost(message, optional, tag = "2")]
    pub ended: Option<Producer>,
}

/// How far the present transaction of a transactional id has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum TransactionPhase {
    /// There is none.
    Idle = 0,
    /// The transaction takes records and offsets.
    Open = 1,
    /// The transaction is decided, and markers may be missing.
    Ending = 2,
}

/// What a coordinator knows of a transactional id. A part of the log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TransactionInfo {
    /// The only producer that may use the id.
    #[prost(message, required, tag = "1")]
    pub producer: Producer,
    /// Who that producer was before, for as long as it may not have heard of the change.
    #[prost(message, optional, tag = "2")]
    pub previous: Option<Producer>,
    /// For how long each transaction may stay open, in ms.
    #[prost(int32, tag = "3")]
    pub timeout_ms: i32,
    /// The number of the producer's last transaction; 0: it has had none.
    #[prost(int32, tag = "4")]
    pub number: i32,
    /// How far the last transaction has come.
    #[prost(enumeration = "TransactionPhase", tag = "5")]
    pub phase: i32,
    /// The last decision.
    #[prost(message, optional, tag = "6")]
    pub marker: Option<Marker>,
    /// Whether the coordinator has aborted the last transaction, and the producer may think that it is still open.
    #[prost(bool, tag = "7")]
    pub has_timed_out: bool,
    /// When the last transaction began, in ms since the Unix epoch.
    #[prost(int64, tag = "8")]
    pub began_at_ms: i64,
    /// When the producer or the phase last changed, in ms since the Unix epoch.
    #[prost(int64, tag = "9")]
    pub changed_at_ms: i64,
}

/// A transactional id as operators see it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TransactionDescription {
    /// The transactional id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The id's producer and its last transaction.
    #[prost(message, required, tag = "2")]
    pub info: TransactionInfo,
    /// The partitions of a transaction that is not complete.
    #[prost(message, repeated, tag = "3")]
    pub partitions: Vec<TopicPartition>,
}

/// See [`TransactionDescription`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TransactionPage {
    /// The transactional ids, in their order.
    #[prost(message, repeated, tag = "1")]
    pub transactions: Vec<TransactionDescription>,
}

impl TransactionRequest {
    pub(super) fn only_reads(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::Describe(())
                    | Action::List(())
                    | Action::ListStaged(())
                    | Action::Enlist(Enlist { verify_only: true, .. })
            )
        )
    }

    /// Whether the request may be carried out twice, also late. A late `Init` would fence its own successor, and a late
    /// `Enlist` or `End` could meet the next transaction.
    pub fn is_repeatable(&self) -> bool {
        self.only_reads()
            || matches!(self.action, Some(Action::Complete(_) | Action::Mark(_) | Action::Overdue(())))
    }

    pub(super) fn is_for_every_coordinator(&self) -> bool {
        matches!(self.action, Some(Action::List(()) | Action::ListStaged(()) | Action::Overdue(())))
    }
}

impl Action {
    /// The request for this action. See [`TransactionRequest::name`].
    pub fn on(self, name: &str) -> super::Request {
        super::Request::Transaction(TransactionRequest { name: name.to_owned(), action: Some(self) })
    }
}
