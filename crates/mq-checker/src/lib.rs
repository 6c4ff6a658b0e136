//! Checks whether a cluster has kept its guarantees, from a record of what was seen of it.
//!
//! A recorder writes down a [`history`]. The [`Checker`] reads it once, event by event, and reports each violation at
//! the first event that shows it. No search is needed, because the cluster itself says which offset each record has.
//! The checker does not know whether the cluster is simulated or real. Clients that are told no offsets have a judge of
//! their own, in [`deliveries`].
//!
//! ```
//! use mq_checker::history::{Event, Fact};
//! use mq_checker::{Checker, Deadlines};
//!
//! let mut checker = Checker::new(Deadlines::default());
//! let fact = Fact::Policy { quorum: mq_types::QuorumId(1024), retention: false };
//! assert!(checker.observe(&Event { at_us: 0, fact }).is_empty());
//! assert!(checker.finish().is_empty());
//! ```

mod checker;
mod compaction;
pub mod deliveries;
mod final_logs;
mod found_records;
mod groups;
pub mod history;
mod liveness;
mod log_start;
mod order;
mod partition;
pub mod payload;
mod raft;
mod reads;
mod retries;
mod sent;
mod violation;

pub use checker::{Checker, Counts};
pub use liveness::Deadlines;
pub use violation::{Check, Violation};
