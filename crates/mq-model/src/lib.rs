//! What the crates of a broker say to each other: requests and replies, the cluster's metadata, and stored messages.
//!
//! The rules that decide on these are in `mq-controller`, `mq-groups`, `mq-queues` and `mq-engine`.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

pub mod access;
pub mod amqp;
pub mod api;
pub mod archive;
pub mod config;
pub mod controller;
mod feature;
pub mod groups;
pub mod image;
pub mod invariants;
pub mod keys;
pub mod old_levels;
pub mod pattern;
pub mod pressure;
pub mod queues;
pub mod schedules;
pub mod shares;
pub mod store;
mod time;
pub mod wire;

pub use feature::Feature;
#[cfg(mq_next_level)]
pub use feature::NEXT_LEVEL;
pub use time::{Alarm, Now};
