//! The rules of a broker: a deterministic state machine without I/O.
//!
//! An [`Engine`] holds all replicas of one shard. A turn takes [`Input`]s and returns [`Effect`]s, which the shell
//! around the engine carries out in the order given. An engine never awaits, locks, spawns, reads a clock or draws a
//! random number: every turn carries the time, and ids come from the shell.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod alarms;
mod catch_up;
mod clock;
mod controller_driver;
mod coordinator_driver;
mod effect;
mod engine;
mod event;
pub mod fetch;
mod input;
mod limit_watch;
#[cfg(mq_next_level)]
mod next_level;
mod options;
pub mod partition;
mod partition_view;
mod peer;
mod pulses;
mod recovery;
mod replica;
mod replica_table;
mod replicas;
mod running_clock;
mod segments;
mod state_machine;
mod survivors;
mod ticks;
mod turn;
mod wake_queue;
mod writes;

pub use catch_up::CatchUpLimits;
pub use clock::ClockNote;
pub use effect::{Effect, LogReadId, WriteNumber};
pub use engine::{Engine, OpenError};
pub use event::Event;
pub use input::Input;
pub use options::{ELECTION_TIMEOUT_MS, Options};
pub use partition_view::{Completeness, LogEnd, MemberView, PartitionView};
pub use peer::{
    EntryRefusal, EntryReply, EntryRequest, PeerMessage, Pulse, Recipient, StateContent, StateMessage,
    StateOffer,
};
pub use survivors::{Answers, GivenUp, HasMajority, Survivors};
pub use wake_queue::SleepLimits;
