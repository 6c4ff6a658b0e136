//! The requests and replies of transactions. Like those of groups, the types are their own wire format.
//!
//! A transactional id belongs to the coordinator that a group of that name would have. The coordinator decides, and
//! says what is left to do: an [`Ending`]. Any broker may carry that out, any number of times.

use super::{Commit, TopicPartition};

messages! {
    /// A request about a transaction.
    pub struct TransactionRequest {
        /// The transactional id. For `StageOffsets`, `Mark` and `LoadGroup`, the group. For `List`, `Overdue` and
        /// `SaveGroups`, the last name of the page before.
        pub name: String = 1,
        /// What is asked for.
        #[prost(oneof = "Action", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 15, 16, 17, 18, 19")]
        pub action: Option<Action>,
    }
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
    /// For a backup. Replied to with `Reply::Held`.
    #[prost(message, tag = "16")]
    Hold(super::HoldCommits),
    /// Ends the hold of the backup with this number. Replied to with `Reply::Released`, unless a commit has passed it.
    #[prost(uint64, tag = "17")]
    Release(u64),
    /// Replied to with `Reply::Saved`: a page of one coordinator's groups.
    #[prost(message, tag = "18")]
    SaveGroups(()),
    /// For a restore. Replied to with `Reply::Done`.
    #[prost(message, tag = "19")]
    LoadGroup(super::SavedGroup),
}

messages! {
    /// One instance of a transactional producer.
    #[derive(Copy)]
    pub struct Producer {
        /// The producer id.
        pub id: i64 = 1,
        /// The epoch, below 2^15.
        pub epoch: i32 = 2,
    }
}

impl Producer {
    /// The highest epoch that Kafka's clients expect.
    pub const EPOCH_MAX: i32 = i16::MAX as i32 - 1;
}

messages! {
    /// Gives a transactional id to a new producer. The old one is fenced, and its open transaction is aborted.
    pub struct Init {
        /// An id that was never given out.
        pub producer_id: i64 = 1,
        /// For how long each transaction may stay open, in ms.
        pub timeout_ms: i32 = 2,
        /// Who the caller has been so far, if it recovers from an error. A caller that is fenced stays so.
        pub current: Option<Producer> = 3,
    }

    /// Adds partitions and groups to the open transaction, or begins one. Each of them will get the marker.
    pub struct Enlist {
        /// The caller.
        pub producer: Producer = 1,
        /// What to add.
        pub participants: Participants = 2,
        /// Only check that all are in the open transaction already.
        pub verify_only: bool = 3,
    }

    /// What a transaction writes to.
    pub struct Participants {
        /// The partitions that may have records of it.
        pub partitions: Vec<TopicPartition> = 1,
        /// The groups that may have offsets of it.
        pub groups: Vec<String> = 2,
    }

    /// Commits or aborts the open transaction. May be repeated after an unknown outcome.
    pub struct End {
        /// The caller.
        pub producer: Producer = 1,
        /// Whether to commit.
        pub is_commit: bool = 2,
        /// Who the caller is afterwards (KIP-890), so that its late requests cannot get into the next transaction: the
        /// next epoch, or a new id. `None`: it stays the same (KIP-98).
        pub successor: Option<Producer> = 3,
    }

    /// The end of a transaction.
    #[derive(Copy)]
    pub struct Marker {
        /// The transaction's producer.
        pub producer: Producer = 1,
        /// The transaction's number among those of its producer id, from 1.
        pub number: i32 = 2,
        /// Whether the transaction is committed.
        pub is_commit: bool = 3,
    }
}

impl Marker {
    /// The number by which an operator ends whichever transaction the producer has open in a partition.
    pub const OF_OPERATOR: i32 = 0;
}

messages! {
    /// Offsets that a group gets if a transaction is committed.
    pub struct StageOffsets {
        /// Checked like any commit, but allowed without a member even if the group has some.
        pub commit: Commit = 1,
        /// The transaction's producer.
        pub producer_id: i64 = 2,
        /// The reply to an `Enlist` of the group.
        pub number: i32 = 3,
        /// The last `Reply::Ticket` from before that `Enlist`, or 0. `None`: the caller does not know of tickets.
        pub ticket: Option<i64> = 4,
    }

    /// A transaction that is decided. All these partitions and groups must commit its marker; then comes `Complete`.
    pub struct Ending {
        /// The transactional id.
        pub id: String = 1,
        /// The decision.
        pub marker: Marker = 2,
        /// The quorums of the partitions, without those of purged topics.
        pub quorums: Vec<u64> = 3,
        /// The groups.
        pub groups: Vec<String> = 4,
    }

    /// See [`Ending`].
    pub struct Endings {
        /// The transactions, by their ids.
        pub endings: Vec<Ending> = 1,
        /// If the request was an `End`, and this is its own transaction: who the producer is from now on.
        pub ended: Option<Producer> = 2,
    }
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

messages! {
    /// What a coordinator knows of a transactional id. A part of the log.
    #[derive(Copy)]
    pub struct TransactionInfo {
        /// The only producer that may use the id.
        pub producer: Producer = 1,
        /// Who that producer was before, for as long as it may not have heard of the change.
        pub previous: Option<Producer> = 2,
        /// For how long each transaction may stay open, in ms.
        pub timeout_ms: i32 = 3,
        /// The number of the producer's last transaction; 0: it has had none.
        pub number: i32 = 4,
        /// How far the last transaction has come.
        #[prost(enumeration = "TransactionPhase", tag = "5")]
        pub phase: i32,
        /// The last decision.
        pub marker: Option<Marker> = 6,
        /// Whether the coordinator has aborted the last transaction, and the producer may think that it is still open.
        pub has_timed_out: bool = 7,
        /// When the last transaction began, in ms since the Unix epoch.
        pub began_at_ms: i64 = 8,
        /// When the producer or the phase last changed, in ms since the Unix epoch.
        pub changed_at_ms: i64 = 9,
    }

    /// A transactional id as operators see it.
    pub struct TransactionDescription {
        /// The transactional id.
        pub id: String = 1,
        /// The id's producer and its last transaction.
        pub info: TransactionInfo = 2,
        /// The partitions of a transaction that is not complete.
        pub partitions: Vec<TopicPartition> = 3,
    }

    /// See [`TransactionDescription`].
    pub struct TransactionPage {
        /// The transactional ids, in their order.
        pub transactions: Vec<TransactionDescription> = 1,
    }
}

impl TransactionRequest {
    pub(super) fn only_reads(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::Describe(())
                    | Action::SaveGroups(())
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
            || matches!(
                self.action,
                Some(
                    Action::Complete(_)
                        | Action::Mark(_)
                        | Action::Hold(_)
                        | Action::Release(_)
                        | Action::LoadGroup(_)
                        | Action::Overdue(())
                )
            )
    }

    pub(super) fn is_release(&self) -> bool {
        matches!(self.action, Some(Action::Release(_)))
    }

    pub(super) fn is_for_every_coordinator(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::List(())
                    | Action::ListStaged(())
                    | Action::Overdue(())
                    | Action::Hold(_)
                    | Action::Release(_)
                    | Action::SaveGroups(())
            )
        )
    }
}

impl Action {
    /// The request for this action. See [`TransactionRequest::name`].
    pub fn on(self, name: &str) -> super::Request {
        super::Request::Transaction(TransactionRequest { name: name.to_owned(), action: Some(self) })
    }
}
