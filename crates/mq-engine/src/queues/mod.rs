//! Queues: a group consumes a topic by record instead of by position. Each record is locked by one consumer, and
//! acknowledged alone.
//!
//! ```text
//! parked --due--> ready --pull--> locked --accept--> settled
//!   ^              ^  ^              |  '--reject, attempts used up--> dead --redrive--.
//!   '--backoff-----'--|--release, lock expired, consumer gone                          |
//!                     '----------------------------------------------------------------'
//! ```
//!
//! The image says which queues a topic has. What has become of each record is part of its partition's state machine,
//! and changes by *commands* in the partition's log. Locks are only in the leader's memory.
//!
//! Reading order: `request` and `reply`, `backlog` (what every replica keeps), `command`, `state`, `service` (a replica's
//! queues), `leader`. Both shells use `scan`.

mod backlog;
mod command;
mod dead_path;
mod discards;
mod leader;
mod reply;
mod request;
mod scan;
mod service;
mod state;

use crate::controller::Feature;
pub use backlog::{Cause, Death};
pub use command::QueueCommands;
pub use dead_path::{DEAD_PATH_HEADER, DeadPath};
pub use discards::{DiscardCause, Discards};
pub use mq_condition::{Condition, TEXT_BYTES_MAX as FILTER_BYTES_MAX};
use mq_types::Level;
pub use reply::{ACK_AGE_BOUNDS_MS, ConsumerSummary, Delivery, Item, Peeked, Pulled, Reply, Summary, Totals};
pub use request::{
    Ack, Acknowledge, ConsumerId, LEASE_MS, Offsets, Operation, PEEK_ITEMS_MAX, PULL_WAIT_MS_MAX, Peek,
    Prefetch, PrefetchChange, Presence, Pull, Recall, Request, Resolve, Role, Selection, Token, Tokens,
    Verdict,
};
pub use scan::{
    APPENDED_AT_HEADER, COPY_OF_HEADER, DELIVER_AT_HEADER, PRIORITY_HEADER, RecordInfo, Scan, Scanned,
    TTL_HEADER,
};
pub(crate) use service::{NoQueues, Queues};
pub use state::QueueState;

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
/// [`Operation::Recall`].
pub const RECALLS: Feature = Feature { name: "recalling a record", level: Level::SIXTH };
/// [`Delivery::returns_count`]. An older replica would not count.
const RETURNS_COUNT: Feature = Feature { name: "the count of a record's returns", level: Level::SECOND };

/// After a search for expired locks, the next one waits a ms for each so many locks. Otherwise locks that expire one by one
/// would cost the square of their number.
pub(crate) const LOCKS_SEARCHED_PER_MS_COUNT: u64 = 1_024;

/// What a cluster must have before a queue gets this filter.
pub fn feature_of_filter(filter: &Condition) -> Feature {
    if filter.is_extended() { EXTENDED_FILTERS } else { FILTERS }
}
