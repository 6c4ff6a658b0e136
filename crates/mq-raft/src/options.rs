//! The options of a member, and its limits.
//!
//! Time is counted in ticks. The owner chooses how long a tick lasts; the broker uses 100 ms.

use mq_types::{Message, QuorumId, ReplicaId, Term};

/// Ticks between two heartbeats of a leader.
pub const HEARTBEAT_TICKS: usize = 3;
/// The default of [`Options::election_ticks`], and its lowest value.
pub const ELECTION_TICKS: usize = 15;
/// How many ticks of head start each member has over the next in an early campaign.
pub(crate) const TICKS_BETWEEN_CANDIDATES: usize = 2;
/// Committed entries that the `raft` crate reports at once, in encoded bytes without payloads. A rough limit.
pub(crate) const COMMITTED_BYTES_PER_WORK_MAX: u64 = 256 * 1024;
/// Committed entries that one work delivers, in entries. Many can wait behind a membership change.
pub(crate) const COMMITTED_ENTRIES_PER_WORK_MAX: usize = 16 * 1024;
/// Appends in flight to a learner, in messages. A learner that catches up must not crowd out the voters.
pub(crate) const LEARNER_APPENDS_IN_FLIGHT_MAX: usize = 4;

/// What a quorum replicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Records. Followers learn of a commit with the next append or heartbeat, which saves a message per commit.
    Records,
    /// Commands, with snapshots of the image that they lead to. Followers are told of a commit at once, because they
    /// act on it. Those of a coordinator do not, and learn of it as those of records do.
    Commands,
}

/// How much a member sends and keeps in memory.
///
/// The first two limits make a window: how much a peer is sent before it answers, and so how much the broker may have
/// to hold for it. Each heartbeat response allows one more append, because those in the window may be lost. A peer
/// that was reported as unreachable is sent one append until it answers.
///
/// The windows and caches of many partitions add up, and the owner must limit the sums: it delays log reads, shrinks
/// caches, and as a last resort drops messages that wait for a peer and reports the peer as unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The payload of one append, in bytes. A single larger entry is sent alone.
    pub append_bytes_max: u64,
    /// Appends in flight to one peer, in messages. A leader sends one append per turn, so many small ones can be in
    /// flight to a distant peer.
    pub appends_in_flight_max: usize,
    /// Applied entries kept in memory for peers that lag a little, in bytes. Entries that are not applied are always
    /// kept. A member without peers keeps no applied entries.
    pub cached_bytes_max: usize,
}

impl Limits {
    /// For partitions, and later for consumer groups: a window of 32 MiB, or of 32 batches if these are larger than 1
    /// MiB.
    pub const PARTITION: Limits =
        Limits { append_bytes_max: 1 << 20, appends_in_flight_max: 32, cached_bytes_max: 4 << 20 };
    /// For the controller's quorum: a window of 16 MiB, with room for many small commands in messages of their own.
    pub const CONTROLLER: Limits =
        Limits { append_bytes_max: 64 << 10, appends_in_flight_max: 256, cached_bytes_max: 4 << 20 };
}

/// Refuses a peer's message with an entry or a snapshot that the state machine cannot apply, and says what is wrong
/// with it. Once such an entry is committed, the replica can only stop: skipping it would let replicas diverge.
pub type PayloadCheck = fn(&Message) -> Result<(), String>;

/// The options of a member.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The quorum.
    pub quorum: QuorumId,
    /// The replica.
    pub replica: ReplicaId,
    /// What the quorum replicates.
    pub kind: Kind,
    /// A random number, new at every start of the broker. It varies the election timeouts, and tells this run's read
    /// indexes from those of an earlier run, whose answers may still arrive.
    pub seed: u64,
    /// The shortest election timeout, in ticks. Each replica adds up to as many ticks again, different in every term.
    pub election_ticks: usize,
    /// How much the member sends and keeps in memory.
    pub limits: Limits,
    /// Checks the payload of every message from a peer.
    pub check_payload: PayloadCheck,
}

impl Options {
    /// The election timeout of this replica in this term. The same options give the same timeouts, so that a run can
    /// be repeated. Two replicas that campaigned at the same time get different timeouts in the next term.
    pub(crate) fn election_timeout_ticks(&self, term: Term) -> usize {
        let mixed = mix(self.seed ^ mix(self.replica.0 ^ mix(term.0)));
        self.election_ticks + (mixed % self.election_ticks as u64) as usize
    }

    /// For how many ticks a transfer of leadership may hold up proposals.
    pub(crate) fn transfer_ticks_max(&self) -> usize {
        self.election_ticks / 3
    }
}

/// The finalizer of SplitMix64 (Steele, Lea, Flood: "Fast Splittable Pseudorandom Number Generators").
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
