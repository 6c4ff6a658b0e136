//! Replicas and partitions: a deterministic state machine without I/O.
//!
//! An [`Engine`] holds all replicas of one shard. A turn takes [`Input`]s and returns [`Effect`]s, which the shell
//! around the engine carries out in the order given. An engine never awaits, locks, spawns, reads a clock or draws a
//! random number: every turn carries the time, and ids come from the shell.
//!
//! A `replica` applies its log to a `partition`, or through a *driver* to the rules of `mq-controller` or `mq-groups`. A
//! partition has a driver for those of `mq-queues`.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod alarms;
mod catch_up;
mod clock;
mod controller_driver;
mod coordinator_driver;
mod dead_letter_topics;
mod effect;
mod engine;
mod event;
pub mod fetch;
mod input;
mod limit_watch;
mod log_reads;
mod machine;
#[cfg(mq_next_level)]
mod next_level;
mod options;
pub mod partition;
mod partition_view;
mod peer;
mod pressure;
mod producer_expiry;
mod pulses;
mod recovery;
mod replica;
mod replica_table;
mod replicas;
mod running_clock;
mod segments;
mod self_raise;
mod snapshot_schedule;
mod state_counts;
mod state_machine;
mod survivors;
mod ticks;
mod turn;
mod wake_queue;
mod writes;

pub use clock::ClockNote;
pub use effect::{Effect, LogReadId, WriteNumber};
pub use engine::Engine;
pub use event::Event;
pub use input::Input;
pub use options::{CatchUpLimits, ELECTION_TIMEOUT_MS, Options, SleepLimits};
pub use partition_view::{Completeness, LogEnd, MemberView, PartitionView};
pub use peer::{
    EntryRefusal, EntryReply, EntryRequest, PeerMessage, Pulse, Recipient, StateContent, StateMessage,
    StateOffer,
};
pub use recovery::OpenError;
pub use survivors::{Answers, GivenUp, HasMajority, Survivors};
