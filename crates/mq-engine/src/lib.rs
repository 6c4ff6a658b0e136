//! The rules of a broker: a deterministic state machine without I/O.
//!
//! An [`Engine`] holds all replicas of one shard. A turn takes [`Input`]s and returns [`Effect`]s, which the shell
//! around the engine carries out in the order given. An engine never awaits, locks, spawns, reads a clock or draws a
//! random number: every turn carries the time, and ids come from the shell.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

pub mod access;
mod alarms;
pub mod api;
pub mod archive;
mod catch_up;
pub mod client;
mod clock;
pub mod controller;
mod controller_driver;
mod effect;
mod engine;
mod event;
pub mod fetch;
pub mod groups;
mod input;
mod invariants;
#[cfg(mq_next_level)]
mod next_level;
mod options;
pub mod partition;
mod partition_view;
mod peer;
mod pulses;
pub mod queues;
mod recovery;
mod replica;
mod replica_table;
mod replicas;
mod running_clock;
mod segments;
pub mod shares;
mod state_machine;
pub mod store;
mod ticks;
mod turn;
mod wake_queue;
mod writes;

pub use catch_up::CatchUpLimits;
pub use clock::ClockNote;
pub use effect::{Effect, LogReadId, WriteNumber};
pub use engine::{Engine, OpenError};
pub use event::Event;
pub use input::{Input, Now, RequestId};
pub use options::{ELECTION_TIMEOUT_MS, Options};
pub use partition_view::{Completeness, LogEnd, MemberView, PartitionView};
pub use peer::{
    EntryRefusal, EntryReply, EntryRequest, PeerMessage, Pulse, Recipient, StateContent, StateMessage,
    StateOffer,
};
pub use wake_queue::SleepLimits;
