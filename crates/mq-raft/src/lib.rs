//! One member of one quorum: a Raft state machine without I/O, around the `raft` crate's `RawNode`.
//!
//! The owner of a [`Member`] (`mq-engine`) reports what happens and then takes [`Work`] until there is none. Durability
//! rests on the order of `Work`'s fields and on the numbers of its writes.
//!
//! ```text
//!   tick, step, propose ───►┐
//!   persisted, log_read ───►│ Member ──► Work { persist, send_now, send_after_persist, log_reads, committed, … }
//!   applied, trimmed ──────►│
//!   membership_applied ────►┘
//! ```
//!
//! No clock, no randomness, no I/O. No other crate uses the `raft` crate. Payloads are not interpreted here, and only
//! the newest entries are kept in memory, for peers that lag a little; the log itself belongs to `mq-log`.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod cached_entry;
mod convert;
mod log_read;
mod member;
mod membership;
mod message_checks;
mod options;
mod peers;
mod storage;
mod work;

pub use log_read::{LogRead, LogReadFailed, LogReadId};
pub use member::{Member, PackedMember, Priority, ProposeError};
pub use membership::{MembershipTarget, ProposeMembershipError};
pub use message_checks::{ProtocolViolation, StepError};
pub use options::{ELECTION_TICKS, HEARTBEAT_TICKS, Kind, Limits, Options, PayloadCheck};
pub use peers::Peer;
pub use work::{Committed, Leadership, MembershipChange, Persist, ReadIndex, Role, SendAfterPersist, Work};
