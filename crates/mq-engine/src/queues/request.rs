//! Requests to the leader of a partition about one of its queues. They are their own format between brokers.

use mq_types::Offset;
use prost::{Enumeration, Message, Oneof};

/// For how long a leader keeps a consumer and its locks after its last pull has arrived, in ms.
pub const LEASE_MS: u64 = 10_000;
/// The longest that a pull waits for records, in ms. So a consumer that always pulls keeps its lease.
pub const PULL_WAIT_MS_MAX: u32 = 3_000;
/// The most records that one peek lists.
pub const PEEK_ITEMS_MAX: u32 = 1_000;

/// A request about one queue in one partition.
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    /// The queue's id in the image.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// What to do; `None`: something that this version does not know.
    #[prost(oneof = "Operation", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14")]
    pub operation: Option<Operation>,
}

/// What a request does. Changes are answered when they are committed.
#[derive(Clone, PartialEq, Oneof)]
pub enum Operation {
    /// Locks ready records.
    #[prost(message, tag = "2")]
    Pull(Pull),
    /// Says what has become of locked records.
    #[prost(message, tag = "3")]
    Acknowledge(Acknowledge),
    /// Counts records and consumers: [`Operation::DESCRIBE`] or [`Operation::DESCRIBE_AS_USE`].
    #[prost(bool, tag = "4")]
    Describe(bool),
    /// Lists records without locking them.
    #[prost(message, tag = "5")]
    Peek(Peek),
    /// Settles these records, whatever their state: an operator cancels them, or their dead letters are passed on.
    #[prost(message, tag = "6")]
    Settle(Offsets),
    /// Makes these dead records ready again, with no attempts and no time to live. No offsets: all of them.
    #[prost(message, tag = "7")]
    Redrive(Offsets),
    /// Settles all records that are ready or parked, or with `true` all that are dead. Locked ones stay.
    #[prost(bool, tag = "8")]
    Purge(bool),
    /// Forgets all states: the records from this offset on are ready, and all others settled.
    #[prost(uint64, tag = "9")]
    Restart(u64),
    /// Adds to the leader's totals, and changes no record.
    #[prost(message, tag = "10")]
    CountDiscards(super::Discards),
    /// Changes a consumer's prefetch while its pull waits, and ends that pull.
    #[prost(message, tag = "11")]
    SetPrefetch(PrefetchChange),
    /// Asks whether a consumer may give the queue this filter, or with an empty one none. The reply counts 1 if it may.
    #[prost(string, tag = "12")]
    WantFilter(String),
    /// Settles a record in all present and future queues. The request's queue means nothing.
    #[prost(message, tag = "13")]
    Recall(Recall),
    /// Decides on a half message. The reply counts 0 if an earlier decision has been carried out already.
    #[prost(message, tag = "14")]
    Resolve(Resolve),
}

impl Operation {
    /// Leaves the queue as idle as it is.
    pub const DESCRIBE: Operation = Operation::Describe(false);
    /// Counts as a use of the queue (`idle.max.ms`).
    pub const DESCRIBE_AS_USE: Operation = Operation::Describe(true);

    /// The request for the queue with this id.
    pub fn on(self, queue: u64) -> Request {
        Request { queue, operation: Some(self) }
    }
}

impl Request {
    /// Whether the request does no harm twice. A pull is not repeated: its successor says that the reply was lost.
    pub fn is_repeatable(&self) -> bool {
        use Operation::{Acknowledge, Describe, Peek, Recall, Resolve, Settle, WantFilter};
        matches!(
            self.operation,
            Some(Acknowledge(_) | Describe(_) | Peek(_) | Settle(_) | WantFilter(_) | Recall(_) | Resolve(_))
        )
    }

    /// Whether the leader may hold the request for seconds.
    pub fn is_pull(&self) -> bool {
        matches!(self.operation, Some(Operation::Pull(_)))
    }
}

messages! {
    /// Asks for records.
    pub struct Pull {
        /// Without this, the locks belong to nobody: they last until they expire, or until the leader changes.
        pub presence: Option<Presence> = 1,
        /// How many records to lock at most. 0: only say whether there are any.
        pub records_max: u32 = 2,
        /// How many bytes of records to lock at most. The first record may be larger.
        pub bytes_max: u64 = 3,
        /// How long to wait if no record is ready; at most [`PULL_WAIT_MS_MAX`].
        pub wait_ms: u32 = 4,
        /// How long the locks last. 0: as the queue's `lock.ms` says.
        pub lock_ms: u32 = 5,
        /// A subscriber's prefetch, which holds until it sends another. Without a presence, and with no `records_max`:
        /// how many records the caller will pull when it is told that there are any.
        pub prefetch: Option<Prefetch> = 6,
        /// Random; 0: the locks get no [`Token::secret`]. Leaders of versions before 0.9 take it as their secret.
        #[prost(fixed64, tag = "7")]
        pub secret: u64,
        /// Without a presence: the broker that hands the records out. If that is down, they expire without an attempt.
        pub broker: Option<u32> = 8,
        /// The [`QueueInfo::filter_hash`](crate::controller::QueueInfo::filter_hash) that the caller knows. A leader whose
        /// metadata is behind would otherwise settle what the new filter wants.
        pub filter_hash: u32 = 9,
    }

    /// How much a consumer may hold. The leader takes the consumer's locks off, and so knows its credit between two
    /// pulls.
    #[derive(Copy)]
    pub struct Prefetch {
        /// Records.
        pub records: u64 = 1,
        /// Bytes of their keys, values and headers. The last record may exceed them.
        pub bytes: u64 = 2,
        /// Rises with each change, since requests overtake each other.
        pub revision: u64 = 3,
        /// The consumer takes no more than it holds: its client does not read, or other partitions have used up its
        /// credit.
        pub is_stalled: bool = 4,
    }

    /// A consumer's new prefetch.
    #[derive(Copy)]
    pub struct PrefetchChange {
        /// The consumer.
        pub consumer: ConsumerId = 1,
        /// What it may hold.
        pub prefetch: Prefetch = 2,
    }

    /// A consumer's sign of life. [`Holder`](crate::client::holder::Holder) fills it in.
    pub struct Presence {
        /// The consumer.
        pub consumer: ConsumerId = 1,
        /// The number of this pull. A pull ends those before it, and one that comes late is ignored.
        pub sequence: u64 = 2,
        /// The number of the last pull whose reply the consumer has got. What later replies have locked is taken back.
        pub answered: u64 = 3,
        /// A [`Role`].
        #[prost(enumeration = "Role", tag = "4")]
        pub role: i32,
        /// The locks that the consumer holds. Needed only by a leader that does not know the consumer.
        pub held: Option<Tokens> = 5,
        /// Who the consumer is, for people. Sent together with `held`.
        pub label: String = 6,
        /// Consumers of lower priority get only the records for which this one has no credit.
        #[prost(sint32, tag = "7")]
        pub priority: i32,
        /// With [`Role::Gone`]: the consumer has not failed, its broker has ended it. No attempt is counted.
        pub is_interrupted: bool = 8,
        /// With [`Role::Holder`]: in a queue with a single consumer, its successor waits until it holds nothing.
        pub is_finishing: bool = 9,
    }

    /// Identifies a consumer in the cluster. Ids are ordered by their numbers, which should rise with time.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct ConsumerId {
        /// Unique on its broker, also across restarts.
        pub number: u64 = 1,
        /// The broker that the consumer is connected to. Its locks end when that broker is down.
        pub broker: u32 = 2,
    }

    /// Identifies one delivery of a record. `(term, number)` only grows, so applications can fence with it.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct Token {
        /// The term of the leader that has locked the record.
        pub term: u64 = 1,
        /// The number of the lock in that term.
        pub number: u64 = 2,
        /// The record.
        pub offset: u64 = 3,
        /// How many attempts had failed before. A later leader sees by this whether the delivery has ended since.
        pub attempts: u32 = 4,
        /// A signature of the other fields. Only the consumer is told, so that nobody else can settle the record.
        #[prost(fixed64, tag = "5")]
        pub secret: u64,
    }

    /// A record to recall.
    #[derive(Copy)]
    pub struct Recall {
        /// The record.
        pub offset: u64 = 1,
        /// The due time that the caller's broker has read in the record, in ms since the Unix epoch.
        pub due_ms: i64 = 2,
    }

    /// A decision on a half message.
    #[derive(Copy)]
    pub struct Resolve {
        /// The half message, in its companion.
        pub offset: u64 = 1,
        /// `false`: it is rolled back.
        pub is_commit: bool = 2,
    }

    /// Some tokens.
    pub struct Tokens {
        /// The tokens.
        pub tokens: Vec<Token> = 1,
    }

    /// Some records.
    pub struct Offsets {
        /// The offsets of the records.
        pub offsets: Vec<u64> = 1,
    }

    /// Acks, which are carried out in order.
    pub struct Acknowledge {
        /// The acks.
        pub acks: Vec<Ack> = 1,
    }

    /// One verdict on some deliveries.
    pub struct Ack {
        /// The deliveries.
        pub tokens: Vec<Token> = 1,
        /// A [`Verdict`].
        #[prost(enumeration = "Verdict", tag = "2")]
        pub verdict: i32,
        /// With `Release`, the time until the next delivery; with `Renew`, how long the lock lasts from now on. `None`:
        /// as the queue's configs say.
        pub delay_ms: Option<u32> = 3,
        /// With `Reject`, why.
        pub reason: String = 4,
        /// With `Release`: the client has only gone away. If the leader has changed since the delivery, that may be
        /// why, and no attempt is counted.
        pub is_implied: bool = 5,
    }

    /// Asks which records a queue has not settled.
    pub struct Peek {
        /// The first offset to list.
        pub from: u64 = 1,
        /// How many to list at most; at most [`PEEK_ITEMS_MAX`].
        pub items_max: u32 = 2,
        /// A [`Selection`].
        #[prost(enumeration = "Selection", tag = "3")]
        pub selection: i32,
    }
}

/// What a consumer is to its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Role {
    /// The consumer holds locks, and does not count among the queue's consumers.
    Holder = 0,
    /// The consumer waits for records.
    Subscriber = 1,
    /// The consumer waits for records, and no other subscriber may.
    Exclusive = 2,
    /// The consumer has ended. Its records are released.
    Gone = 3,
}

impl FromIterator<Offset> for Offsets {
    fn from_iter<I: IntoIterator<Item = Offset>>(offsets: I) -> Offsets {
        Offsets { offsets: offsets.into_iter().map(|offset| offset.0).collect() }
    }
}

impl Ack {
    /// This verdict on these deliveries, without a delay or a reason.
    pub fn new(verdict: Verdict, tokens: Vec<Token>) -> Ack {
        Ack { tokens, verdict: verdict.into(), ..Ack::default() }
    }
}

/// What a consumer says about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Verdict {
    /// The consumer needs more time.
    Renew = 0,
    /// The record is done.
    Accept = 1,
    /// The attempt has failed, and another may succeed.
    Release = 2,
    /// No attempt can succeed.
    Reject = 3,
    /// The consumer gives the record back without having failed. No attempt is counted.
    Return = 4,
    /// The record has not reached the client, for example because it could not be read. It is looked up anew.
    Unsent = 5,
}

/// Which records a peek lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Selection {
    /// All records that are not settled.
    All = 0,
    /// Records that are ready, and not locked.
    Ready = 1,
    /// Records that are locked.
    Locked = 2,
    /// Records that are parked.
    Parked = 3,
    /// Records that are dead.
    Dead = 4,
    /// Records that hold back so much of the log that they should be appended again.
    Pinning = 5,
    /// Half messages that are committed, and have yet to be copied to their topic.
    Committed = 6,
}
