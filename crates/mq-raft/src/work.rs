//! The output of a member: what its owner must do, and in which order.

use crate::LogRead;
use mq_types::persist::{InstallSnapshot, Membership, Vote};
use mq_types::{Body, Entry, EntryMeta, Index, Message, ReplicaId, Term};

/// What the owner must do, in the order of the fields.
///
/// Start each step before the next one; only `send_after_persist` waits for a write to finish. The owner may combine
/// several works into one round, if each field keeps its order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// What to write durably.
    pub persist: Option<Persist>,
    /// Messages to send at once. They depend on no write in flight.
    pub send_now: Vec<Message>,
    /// Messages to send when a write is durable.
    pub send_after_persist: Option<SendAfterPersist>,
    /// Entries to read from the log, for peers that need entries which are no longer in memory. Pass the result of
    /// each to `Member::log_read`.
    pub log_reads: Vec<LogRead>,
    /// Committed entries to apply, in order. All of them are durable here. Membership entries among them have taken
    /// effect already and need nothing.
    pub committed: Vec<Committed>,
    /// A committed membership change. Apply every entry before it, record the new members durably, then call
    /// [`crate::Member::membership_applied`]. Until then no further entries are delivered.
    pub membership: Option<MembershipChange>,
    /// Role, leader and term, if any of them has changed.
    pub leadership: Option<Leadership>,
    /// Confirmed read indexes.
    pub read_indexes: Vec<ReadIndex>,
}

impl Work {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.persist.is_none()
            && self.send_now.is_empty()
            && self.send_after_persist.is_none()
            && self.log_reads.is_empty()
            && self.committed.is_empty()
            && self.membership.is_none()
            && self.leadership.is_none()
            && self.read_indexes.is_empty()
    }
}

/// One write. Everything in it is reported as durable together, after all writes with smaller numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// The number of the write, to be passed to `Member::persisted`. Numbers grow, with gaps.
    pub number: u64,
    /// The new term or vote.
    pub vote: Option<Vote>,
    /// The install snapshot that replaces the whole log, the members, and the image if there is one. The member
    /// ignores all input until this is durable; then every entry up to the new start counts as applied.
    pub install: Option<InstallSnapshot>,
    /// Entries to append. If the first one's index is in the log already, the log is cut before it.
    pub entries: Vec<Entry>,
}

/// Messages to send when a write is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendAfterPersist {
    /// The write that must be durable, with all writes before it. It may be one of an earlier work.
    pub number: u64,
    /// The messages, in order.
    pub messages: Vec<Message>,
}

/// A committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Index, term, offset and time of the entry.
    pub meta: EntryMeta,
    /// The payload; `None` for data, which is applied without looking at the records.
    pub body: Option<Body>,
}

/// A committed membership change, to be recorded before it takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipChange {
    /// Index, term, offset and time of the entry.
    pub meta: EntryMeta,
    /// The members after the change; `conf_index` is the entry's index.
    pub membership: Membership,
}

/// The role of a member in its quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Asks for votes or pre-votes.
    Candidate,
    /// Leads the quorum.
    Leader,
}

/// The role of a member, and the leader and term that it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The member's role.
    pub role: Role,
    /// The leader, if it is known.
    pub leader: Option<ReplicaId>,
    /// The current term, durable or not.
    pub term: Term,
}

/// A confirmed read index. A replica that has applied `index` has everything that was committed when the read index
/// was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndex {
    /// The context that was passed to `Member::read_index`.
    pub context: u64,
    /// The index that must be applied before reading.
    pub index: Index,
}
