//! The state machine that a replica applies its log to: a partition's records, the cluster's metadata, or groups.
//!
//! A [`crate::replica::Replica`] knows Raft, the disk and the members of its quorum; a [`StateMachine`] knows what the
//! entries mean. They interact through this trait. A replica rarely needs to know which kind it has.

use crate::WriteNumber;
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::turn::Turn;
use crate::writes::Writes;
use bytes::Bytes;
use mq_model::api::{self, RequestId};
use mq_model::pressure::StateBytes;
use mq_raft::{Kind, Limits, PayloadCheck};
use mq_types::persist::{InstallSnapshot, Snapshot};
use mq_types::{Body, EntryMeta, Index, Offset, QuorumId, Term};

/// A committed entry, as [`StateMachine::apply`] gets it.
pub(crate) type AppliedEntry = (EntryMeta, Option<Body>);

/// What a state machine reads and adds to while it applies entries.
pub(crate) struct Context<'a> {
    pub(crate) status: &'a ReplicaStatus,
    pub(crate) writes: &'a mut Writes,
    pub(crate) turn: &'a mut Turn,
}

/// A state machine on a Raft log. The order of calls within a turn is: `request` for each request, `build_entries`,
/// `proposed`, `read_index_to_ask`, `apply` for each committed entry, `end_turn`.
pub(crate) trait StateMachine {
    /// How Raft replicates the log, its limits, and the check that refuses a peer's entries and snapshots that this
    /// version cannot apply.
    fn raft_options(&self) -> (Kind, Limits, PayloadCheck);

    /// Asserts that the counts which the machine keeps are those of what they count.
    fn recount(&self) {}

    /// The estimated memory of the state that clients can make grow.
    fn state_bytes(&self) -> StateBytes {
        StateBytes::default()
    }

    /// Whether no request waits for a reply.
    fn is_quiet(&self) -> bool;

    /// Whether a request waits that needs ticks. The pull of an idle consumer needs only an alarm.
    fn is_busy(&self) -> bool {
        !self.is_quiet()
    }

    /// Takes a client's request. The reply comes at once if the request is refused or needs no log entry.
    fn request(&mut self, id: RequestId, request: api::Request, status: &ReplicaStatus, turn: &mut Turn);

    /// Whether `build_entries` has anything to do.
    fn has_proposals(&self) -> bool;

    /// Turns the requests of this turn into entries, or refuses them. `builder` is `None` if this replica does not
    /// lead.
    fn build_entries(&mut self, status: &ReplicaStatus, builder: &mut Option<EntryBuilder>, turn: &mut Turn);

    /// Builds the entries that nobody waits for, and that have therefore waited for another write. Raft accepts them.
    fn build_deferred(&mut self, _builder: &mut EntryBuilder) {}

    /// Raft has accepted all entries of this turn (`taken`) or none of them.
    fn proposed(&mut self, taken: bool, status: &ReplicaStatus, turn: &mut Turn);

    /// Applies a committed entry that is durable here. `body` is `None` for a batch, which is applied without looking
    /// at its records, and for a membership change that has just taken effect.
    fn apply(&mut self, meta: &EntryMeta, body: Option<&Body>, context: &mut Context);

    /// An install snapshot has replaced the log. Everything up to the snapshot's index is committed.
    fn snapshot_installed(&mut self, snapshot: InstallSnapshot, turn: &mut Turn);

    /// The state, as a snapshot has it; `None`: it covers other entries than those up to `applied`.
    fn encode_state(&self, applied: Index) -> Option<Bytes>;

    /// Replaces the state by a complete one, and applies the `later` entries to that. The last of them is the last applied
    /// entry. Returns false, and changes nothing, if the state is of no use.
    fn adopt_state(&mut self, state: &Snapshot, later: &[AppliedEntry], context: &mut Context) -> bool;

    /// Ends the turn, after the replica's view is published: replies to requests, and publishes new metadata.
    fn end_turn(&mut self, status: &ReplicaStatus, writes: &mut Writes, turn: &mut Turn);

    /// The term of the oldest proposed entry that a request waits for.
    fn oldest_pending_term(&self) -> Option<Term>;

    /// Replies "outcome unknown" to the requests that wait for an entry of another term than `leads_in`.
    fn give_up_pending(&mut self, leads_in: Option<Term>, turn: &mut Turn);

    /// The replica is being deleted: replies to all waiting requests.
    fn abandon(&mut self, quorum: QuorumId, turn: &mut Turn);

    /// The log start; 0 for a log without records.
    fn log_start(&self) -> Offset {
        Offset(0)
    }

    /// The first offset not yet committed; 0 for a log without records.
    fn high_watermark(&self) -> Offset {
        Offset(0)
    }

    /// All entries up to this index are durable here, whether committed or not.
    fn entries_durable(&mut self, _last_index: Index) {}

    /// The wall clock has jumped forward. If it was wrong before the jump, entries appended until now have times that
    /// are too early.
    fn clock_was_behind(&mut self, status: &ReplicaStatus);

    /// The write of this number is durable.
    fn write_durable(&mut self, _number: WriteNumber, _turn: &mut Turn) {}

    /// About 100 ms have passed. Returns the read indexes to request from Raft again, by their contexts.
    fn tick(&mut self, _turn: &mut Turn) -> Vec<u64> {
        Vec::new()
    }

    /// The context of the read index to ask Raft for, if requests of this turn need one.
    fn read_index_to_ask(&mut self, _now_ms: u64) -> Option<u64> {
        None
    }

    /// Raft has confirmed the read index with this context: reads that see all entries up to `index` are linearizable.
    fn read_index_confirmed(&mut self, _context: u64, _index: Index) {}
}
