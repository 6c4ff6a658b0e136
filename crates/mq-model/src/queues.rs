//! What can be asked about a queue, the replies, and what is stored of its records. The rules are in `mq-queues`.

mod dead_path;
mod discards;
mod reply;
mod request;
mod status;

pub use crate::store::queues::queue_command::Change;
pub use crate::store::queues::reply::Reply;
pub use crate::store::queues::request::Operation;
pub use crate::store::queues::{
    Ack, Acknowledge, Cause, ConsumerId, ConsumerSummary, Death, Deferral, Delivery, Discard, DiscardCause,
    DiscardHistory, DiscardRecords, Discards, Failures, Item, KeptLock, KeptLocks, OffsetRange, Offsets,
    Peek, Peeked, Prefetch, PrefetchChange, Presence, ProvisionalRollback, Pull, Pulled, QueueCommand,
    QueueCommands, Recall, Request, Resolve, Role, Selection, Session, Status, Summary, Token, Tokens,
    Totals, TtlChange, TtlPeriod, Verdict,
};
pub use dead_path::{DEAD_PATH_HEADER, DeadPath};
pub use mq_queue_filter::{Condition, TEXT_BYTES_MAX as FILTER_BYTES_MAX};
pub use mq_types::queue_header::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
pub use reply::ACK_AGE_BOUNDS_MS;
pub use request::{LEASE_MS, PEEK_ITEMS_MAX, PULL_WAIT_MS_MAX};

use crate::Feature;
use mq_types::Level;

/// The header of a record that was appended again, with the offset of its original.
pub const COPY_OF_HEADER: &str = "mq-copy-of";

/// The header of such a copy that says when its original was appended: ms since the Unix epoch, in decimal digits.
pub const APPENDED_AT_HEADER: &str = "mq-appended-at";

/// [`mq_types::Batch::mark_as_copy`]. An older broker would show the copies to readers of the log.
pub const HIDDEN_COPIES: Feature = Feature { name: "a copy that only queues read", level: Level::SIXTEENTH };

/// [`Token::secret`]. An older broker would drop the secret from the acks that pass through it.
pub const LOCK_SECRETS: Feature = Feature { name: "a lock that cannot be guessed", level: Level::SECOND };

/// [`Operation::SetPrefetch`].
pub const PREFETCH_CHANGES: Feature = Feature { name: "a change of prefetch", level: Level::SECOND };

/// The config `filter`, and [`Operation::WantFilter`]. An older leader would deliver all records.
const FILTERS: Feature = Feature { name: "the filter of a queue", level: Level::SIXTH };

/// See [`Condition::is_extended`]. An older leader could not read such a filter, and would deliver all records.
const EXTENDED_FILTERS: Feature = Feature {
    name: "a filter above 4 KiB, or one with comments or with two headers in a comparison",
    level: Level::EIGHTH,
};

/// [`Operation::RollBackProvisionally`].
pub const PROVISIONAL_ROLLBACKS: Feature =
    Feature { name: "a provisional rollback", level: Level::FOURTEENTH };

/// [`Operation::Recall`].
pub const RECALLS: Feature = Feature { name: "recalling a record", level: Level::SIXTH };

/// [`Change::SetTtl`]. Without it, a changed `ttl.ms` applies to the backlog too.
pub const TTL_HISTORY: Feature =
    Feature { name: "a time to live that spares earlier records", level: Level::FOURTEENTH };

/// [`Operation::Discard`], and the commands that keep a [`DiscardHistory`].
pub const DISCARD_HISTORY: Feature =
    Feature { name: "the history of a queue's discards", level: Level::FOURTEENTH };

/// [`Status::failures`]. Without it, every failed delivery counts towards the delivery limit.
pub const OWN_FAILURES: Feature =
    Feature { name: "the count of a record's own failures", level: Level::FOURTEENTH };

/// [`Pull::keeps_locks`] and [`Change::KeepLocks`].
pub const KEPT_LOCKS: Feature = Feature { name: "a lock that outlasts a restart", level: Level::FOURTEENTH };

/// [`KeptLock::session`]. Without it, a new leader frees the locks that a resumed session does not name only after a lease.
pub const WORKER_SESSIONS: Feature = Feature { name: "the session of a kept lock", level: Level::FIFTEENTH };

/// [`Operation::ReleaseLocks`].
pub const LOCK_RELEASES: Feature =
    Feature { name: "releasing the locks of a queue", level: Level::FIFTEENTH };

/// A queue's sizes in bytes and its redeliveries, in the statistics that brokers exchange.
pub const DETAILED_STATISTICS: Feature =
    Feature { name: "a queue's size in bytes", level: Level::FOURTEENTH };

/// What a cluster must have before a queue gets this filter.
pub fn feature_of_filter(filter: &Condition) -> Feature {
    if filter.is_extended() { EXTENDED_FILTERS } else { FILTERS }
}
