//! Refills the state of a replica from which corruption has hidden entries or a snapshot.
//!
//! The log and the vote of such a replica are intact, so it votes, acknowledges and takes entries as before. It counts as
//! damaged, asks the other members in turn for their state, and applies to that the entries that it has applied since.
//! Meanwhile it tries to get there from its own snapshot (`rebuild.rs`).
//!
//! | the replica of | has | if no member has a complete state |
//! |---|---|---|
//! | a partition | incomplete producers, outcomes of transactions, or queues | it goes on with what it has |
//! | the controller or a coordinator | no state at all, and applies nothing | it is lost |
//!
//! A replica *withholds* an incomplete state: it does not serve, sends no install snapshot, and stores a snapshot only if a
//! trim needs one. A partition does that until each other member has refused, or is *written off*: the metadata calls it lost
//! or removed, or an operator is removing its broker. A member that is merely down is waited for, however long.

mod rebuild;
mod recent;

use super::core::Core;
use super::desired_members::all_members;
use crate::partition::Partition;
use crate::recovery::lacks_machine;
use crate::state_machine::AppliedEntry;
use crate::turn::Turn;
use crate::{
    Completeness, Effect, EntryRefusal, EntryReply, EntryRequest, Event, LogReadId, PeerMessage, Recipient,
    StateContent, StateMessage, StateOffer,
};
use mq_model::image::{Image, ReportedHealth};
use mq_raft::Member;
use mq_types::persist::{RecoveredReplica, Snapshot};
use mq_types::{Body, Entry, EntryMeta, Index, Offset, QuorumId, ReplicaId, Term};
use rebuild::{Rebuild, Source};
use recent::RecentEntries;
use std::collections::BTreeSet;

/// The id of the log reads of a rebuild.
pub(super) const REBUILD_READ: LogReadId = LogReadId(u64::MAX);
/// How long a member has to answer before the next one is asked, in ms.
const ASK_INTERVAL_MS: u64 = 500;
/// The same, while a state has come that the log has yet to reach.
const ASK_WITH_OFFER_INTERVAL_MS: u64 = 5_000;
/// For how long members that are written off can still answer, in ms from when the quorum has a leader. A broker that is
/// being removed may be running.
const WRITTEN_OFF_WAIT_MS: u64 = 10_000;

/// Whether a replica looks for a complete state.
pub(super) enum Refill {
    NotNeeded,
    Searching(Box<Search>),
    /// No member has a complete state.
    GivenUp,
}

/// What follows from the review of a search.
pub(super) enum SearchStep {
    /// Nothing can be done now.
    Wait,
    /// Adopt the state on offer, if there is one, and ask the next member.
    GoOn,
    /// The search has ended without a state.
    GivenUp,
}

/// A complete state that the replica is to take.
pub(super) struct Adoption {
    /// The replica that it is from.
    pub(super) from: ReplicaId,
    pub(super) state: Snapshot,
    /// The entries that this replica has applied since.
    pub(super) later: Vec<AppliedEntry>,
}

/// The search for a complete state.
#[derive(Default)]
pub(super) struct Search {
    recent: RecentEntries,
    /// The members that are still to be asked in this round, the next one last.
    unasked: Vec<ReplicaId>,
    /// The members that have said in this round that they cannot help.
    refused: BTreeSet<ReplicaId>,
    /// On the monotonic clock; `None`: nobody was asked yet.
    next_ask_ms: Option<u64>,
    /// A complete state, and the replica that it is from.
    offer: Option<(ReplicaId, StateOffer)>,
    rebuild: Option<Rebuild>,
    /// When the wait for members that are written off ends, on the monotonic clock; `None`: the quorum has had no leader yet.
    written_off_at_ms: Option<u64>,
    /// A member that may have a complete state, and has not refused in the last round.
    awaited: Option<ReplicaId>,
    is_withheld: bool,
}

impl Search {
    /// Stops withholding once no complete state is to be expected. `candidates`: the members that are not written off.
    fn update_withholding(&mut self, candidates: &[ReplicaId], member: &Member, now_ms: u64) {
        if member.leader().is_some() {
            self.written_off_at_ms.get_or_insert(now_ms + WRITTEN_OFF_WAIT_MS);
        }
        let is_active = |id: &ReplicaId| member.peer(*id).is_some_and(|peer| peer.is_active());
        let awaited =
            candidates.iter().copied().filter(|id| !self.refused.contains(id)).min_by_key(is_active);
        if self.unasked.is_empty() && self.next_ask_ms.is_some_and(|next_ms| now_ms >= next_ms) {
            self.awaited = awaited;
        }
        let may_get_state = awaited.is_some() || self.offer.is_some() || self.rebuild.is_some();
        if !may_get_state && self.written_off_at_ms.is_some_and(|at_ms| now_ms >= at_ms) {
            self.is_withheld = false;
        }
    }
}

impl Refill {
    /// A search for a state as of `index_min` or a later entry.
    fn searching(index_min: Index, rebuild: Option<Rebuild>) -> Refill {
        let recent = RecentEntries::after(index_min);
        Refill::Searching(Box::new(Search { recent, rebuild, is_withheld: true, ..Search::default() }))
    }

    /// Takes an entry that the replica applies.
    pub(super) fn note_applied(&mut self, meta: &EntryMeta, body: Option<&Body>) {
        if let Refill::Searching(search) = self {
            search.recent.push(meta, body);
        }
    }

    /// Takes the result of the log read [`REBUILD_READ`].
    pub(super) fn log_read(&mut self, entries: Option<&[Entry]>) {
        if let Refill::Searching(search) = self {
            search.rebuild.take_if(|rebuild| !rebuild.take_read(entries));
        }
    }

    /// Whether the replica looks for a complete state, or has no state at all.
    pub(super) fn lacks_state(&self, core: &Core) -> bool {
        self.is_searching() || self.is_stateless(core)
    }

    /// Whether the replica must not serve its state, pass it on, or store it.
    pub(super) fn withholds_state(&self, core: &Core) -> bool {
        matches!(self, Refill::Searching(search) if search.is_withheld) || self.is_stateless(core)
    }

    pub(super) fn is_searching(&self) -> bool {
        matches!(self, Refill::Searching(_))
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        matches!(self, Refill::Searching(search) if search.rebuild.is_some())
    }

    /// Whether the state machine is an empty stand-in, which must get no entries.
    pub(super) fn is_stateless(&self, core: &Core) -> bool {
        !matches!(self, Refill::NotNeeded) && !core.quorum.is_partition()
    }

    /// Decides whether the search goes on, and takes the next step of the rebuild.
    pub(super) fn review(&mut self, core: &Core, turn: &mut Turn) -> SearchStep {
        let Refill::Searching(search) = self else { return SearchStep::Wait };
        let Some(member) = &core.member else {
            *self = Refill::GivenUp;
            return SearchStep::Wait;
        };
        if member.is_installing() || core.writes.is_marking_lost() {
            return SearchStep::Wait;
        }

        let others = other_members(member, core.replica);
        if let Some(partition) = core.machine.partition().filter(|_| search.is_withheld) {
            // What a leader has served already is not made worse by serving it again.
            let may_help = |id: &ReplicaId| {
                !partition.was_served_incomplete() && !is_written_off(&turn.image, core.quorum, *id)
            };
            let candidates = Vec::from_iter(others.iter().copied().filter(may_help));
            search.update_withholding(&candidates, member, turn.now.monotonic_ms);
        }

        let have_all_refused = search.offer.is_none()
            && search.rebuild.is_none()
            && others.iter().all(|id| search.refused.contains(id));
        if others.is_empty() || have_all_refused {
            *self = Refill::GivenUp;
            return SearchStep::GivenUp;
        }
        // The controller cannot wait for its own metadata.
        if !turn.image.is_known() && core.quorum != QuorumId::CONTROLLER {
            return SearchStep::Wait;
        }
        self.continue_rebuild(core, &others, turn);
        SearchStep::GoOn
    }

    /// The state on offer, once the replica has applied all that this one covers.
    pub(super) fn take_offer(&mut self, core: &Core) -> Option<Adoption> {
        let (Refill::Searching(search), Some(member)) = (self, &core.member) else { return None };
        // The sender has forgotten the aborted transactions below its log start, so their records must be gone here too.
        let log_start = core.machine.log_start();
        let is_reached = |(_, offer): &mut (ReplicaId, StateOffer)| {
            offer.index <= core.applied && offer.log_start <= log_start
        };
        let (from, offer) = search.offer.take_if(is_reached)?;
        let later = search.recent.since(offer.index)?.to_vec();

        // The terms differ if an operator has given up entries that the sender has.
        if member.term_history().term(offer.index).is_some_and(|term| term != offer.term) {
            search.refused.insert(from);
            return None;
        }
        Some(Adoption { from, state: Snapshot { index: offer.index, data: offer.data }, later })
    }

    /// The state machine had no use for the state of this replica.
    pub(super) fn reject(&mut self, from: ReplicaId) {
        if let Refill::Searching(search) = self {
            search.refused.insert(from);
        }
    }

    /// What the view says of a partition's state.
    pub(super) fn completeness(&self, core: &Core) -> Completeness {
        match (self, core.quorum.is_partition()) {
            (Refill::NotNeeded, _) | (_, false) => Completeness::Complete,
            (Refill::Searching(search), true) if search.is_withheld => {
                Completeness::Withheld { awaited: search.awaited.map(ReplicaId::broker) }
            }
            (Refill::Searching(_) | Refill::GivenUp, true) => Completeness::Incomplete,
        }
    }

    /// Begins the search if recovery has not found the whole state of a replica that is not lost.
    pub(super) fn check_recovered_state(&mut self, core: &Core, found: &RecoveredReplica) {
        if core.quorum.is_partition() {
            self.search_if_incomplete(core, || Rebuild::of(found));
        } else if lacks_machine(found) {
            *self = Refill::searching(core.applied, Rebuild::of(found));
        }
    }

    /// Begins the search if the state of a partition has turned out to be incomplete.
    pub(super) fn check_state(&mut self, core: &Core) {
        self.search_if_incomplete(core, || None);
    }

    fn search_if_incomplete(&mut self, core: &Core, rebuild: impl FnOnce() -> Option<Rebuild>) {
        if let (Refill::NotNeeded, Some(partition)) = (&*self, core.machine.partition())
            && !partition.has_complete_state()
            && !mq_types::planted!("incomplete_state_taken_as_complete")
        {
            // The entries that an install snapshot covers beyond the log may come compacted, without their producers.
            *self = Refill::searching(core.applied.max(partition.state_index()), rebuild());
        }
    }

    /// Asks the next member for its state, if that is due.
    pub(super) fn ask_next(&mut self, core: &Core, turn: &mut Turn) {
        let (Refill::Searching(search), Some(member)) = (&mut *self, &core.member) else { return };
        let now_ms = turn.now.monotonic_ms;
        match search.next_ask_ms {
            Some(next_ms) if now_ms < next_ms => return,
            Some(_) => {}
            None => turn.event(Event::StateIncomplete { quorum: core.quorum, replica: core.replica }),
        }
        let interval_ms = if search.offer.is_some() { ASK_WITH_OFFER_INTERVAL_MS } else { ASK_INTERVAL_MS };
        search.next_ask_ms = Some(now_ms + interval_ms);
        if search.unasked.is_empty() {
            search.unasked = other_members(member, core.replica);
            search.refused.clear();
        }
        let Some(to) = search.unasked.pop() else { return };
        let (index_min, start) = (search.recent.index_before(), member.start());
        let request =
            StateContent::Request { index_min, prev_index: start.prev_index, prev_term: start.prev_term };
        send_state_message(core, to, request, turn);
    }

    fn continue_rebuild(&mut self, core: &Core, others: &[ReplicaId], turn: &mut Turn) {
        let (Refill::Searching(search), Some(member)) = (&mut *self, &core.member) else { return };
        let (quorum, replica, index_min) = (core.quorum, core.replica, search.recent.index_before());
        if let Some(rebuild) = search.rebuild.take_if(|rebuild| rebuild.index() >= index_min) {
            search.offer = rebuild.finish(&mut search.recent).map(|offer| (replica, offer));
        }
        search.rebuild.take_if(|rebuild| rebuild.is_hopeless(member.start().prev_index, others));
        let Some(rebuild) = &mut search.rebuild else { return };
        let (first_index, end_index) = (rebuild.index().next(), index_min.next());
        match rebuild.next_source(turn.now.monotonic_ms, member.leader().is_some(), others) {
            Some(Source::OwnLog) => turn.push(Effect::ReadLog {
                quorum,
                replica,
                read: REBUILD_READ,
                from: first_index,
                until: end_index,
                size_bytes_max: rebuild::READ_BYTES_MAX,
            }),
            Some(Source::Member(to)) => {
                let request =
                    EntryRequest { quorum, from: replica, to, first_index, end_index, clean_end: Offset(0) };
                turn.push(Effect::Send {
                    to: Recipient::Broker(to.broker()),
                    message: PeerMessage::EntryRequest(request),
                });
            }
            None => {}
        }
    }

    /// Takes another member's request for this replica's state, or its answer to such a request.
    pub(super) fn state_message(&mut self, core: &Core, message: StateMessage, turn: &mut Turn) {
        let StateMessage { from, content, .. } = message;
        if let StateContent::Request { index_min, prev_index, prev_term } = content {
            if let Some(answer) = self.answer(core, from, index_min, (prev_index, prev_term)) {
                send_state_message(core, from, answer, turn);
            }
            return;
        }
        let (Refill::Searching(search), Some(member)) = (&mut *self, &core.member) else { return };
        if all_members(member.membership()).all(|id| id != from) {
            return;
        }
        if let StateContent::Offer(offer) = content {
            // A replica that lags would never reach the newest state.
            if search.offer.as_ref().is_none_or(|(_, held)| offer.index < held.index) {
                search.offer = Some((from, offer));
            }
        } else if search.refused.insert(from) && !search.unasked.is_empty() {
            search.next_ask_ms = Some(turn.now.monotonic_ms);
        }
    }

    /// Takes a member's reply to the request for commands that a rebuild cannot read.
    pub(super) fn rebuild_entries(&mut self, core: &Core, reply: EntryReply) {
        let (Refill::Searching(search), Some(member)) = (&mut *self, &core.member) else { return };
        let index_max = search.recent.index_before();
        let awaited = search.rebuild.as_mut().filter(|rebuild| rebuild.index().next() == reply.first_index);
        let Some(rebuild) = awaited else { return };
        let is_of_this_log = |entry: &Entry| {
            entry.index <= index_max && member.term_history().term(entry.index) == Some(entry.term)
        };
        match reply.entries {
            Err(EntryRefusal::NotYet) => {}
            Ok(entries) if entries.iter().all(is_of_this_log) => {
                rebuild.take_fetched(reply.from, Some(&entries));
            }
            _ => rebuild.take_fetched(reply.from, None),
        }
    }

    /// The answer to a request; `None`: this replica may be able to help later. `start`: index and term of the entry before
    /// the asker's log.
    fn answer(
        &self,
        core: &Core,
        asker: ReplicaId,
        index_min: Index,
        start: (Index, Term),
    ) -> Option<StateContent> {
        let Some(member) = &core.member else { return Some(StateContent::Refusal) };
        let is_complete =
            !self.is_stateless(core) && core.machine.partition().is_none_or(Partition::has_complete_state);
        let offers_any = core.quorum.is_partition() && mq_types::planted!("incomplete_state_offered");
        if !is_complete && !offers_any {
            let may_get_one = matches!(self, Refill::Searching(search)
                if search.rebuild.is_some() || search.offer.is_some());
            return (!may_get_one).then_some(StateContent::Refusal);
        }
        if core.applied < index_min {
            // A leader that has trimmed what this replica lacks can only replace this state by its own.
            let has_start =
                start.0 <= member.last_index() && member.term_history().term(start.0) == Some(start.1);
            let needs_install = core.applied < start.0 && !has_start;
            return (needs_install && member.leader() == Some(asker)).then_some(StateContent::Refusal);
        }
        Some(StateContent::Offer(StateOffer {
            index: core.applied,
            term: core.applied_term,
            log_start: core.machine.log_start(),
            data: core.machine.encode_state(core.applied)?,
        }))
    }
}

/// Whether the metadata says that this member has no state any more, or that an operator is removing its broker.
fn is_written_off(image: &Image, quorum: QuorumId, member: ReplicaId) -> bool {
    let Some(assignment) = image.assignment(quorum) else { return false };
    let mut listed = assignment.replicas.iter().chain(&assignment.removing);
    let Some(info) = listed.find(|info| info.replica == member) else {
        return image.was_removed(quorum, member);
    };
    let directory = image.brokers.get(&member.broker()).map(|broker| broker.directory);
    image.leaving.contains(&member.broker())
        || info.health == ReportedHealth::Lost
        || info.accepted_directory.is_some_and(|accepted| Some(accepted) != directory)
}

fn send_state_message(core: &Core, to: ReplicaId, content: StateContent, turn: &mut Turn) {
    let message = PeerMessage::State(StateMessage { quorum: core.quorum, from: core.replica, to, content });
    turn.push(Effect::Send { to: Recipient::Broker(to.broker()), message });
}

/// The other members, the best source last.
fn other_members(member: &Member, own: ReplicaId) -> Vec<ReplicaId> {
    let mut others = Vec::from_iter(all_members(member.membership()).filter(|id| *id != own));
    others.sort_by_key(|id| (Some(*id) == member.leader(), *id));
    others.dedup();
    others
}
