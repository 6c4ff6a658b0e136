//! Consumer groups, their committed offsets, transactions and idempotency keys. Each belongs to one *coordinator*, a state
//! machine on a quorum.
//!
//! - `leader` has the rules. It judges requests on a draft of the state, and records what it decides as facts.
//! - `assignor` assigns partitions to members.
//! - `state` stores the facts, on every replica.
//!
//! Nothing here knows Raft. The engine proposes the facts, and holds back each answer until they are committed.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod assignor;
pub mod client;
mod leader;
mod options;
mod orphans;
mod patterns;
mod state;
mod validate;

pub use leader::Leader;
pub use leader::draft::{Answer, Decisions};
pub use options::{KEY_BYTES_MAX, KEY_WINDOW_MS_MAX, Options, STATE_BYTES_MAX};
pub use orphans::{orphan_outcome_in_group, orphan_outcome_in_partition};
pub use patterns::PatternMatcher;
pub use state::State;
