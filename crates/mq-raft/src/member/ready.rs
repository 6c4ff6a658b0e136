//! Turns what the `raft` crate has ready into [`Work`]. This is the one place that orders messages after writes.
//!
//! Two rules decide when a message may leave:
//! - A message of a follower or candidate waits until every write given out so far is durable. `full_disk.rs` has the
//!   one exception.
//! - A message of a leader waits only until the leader's term and vote are durable. The `raft` crate does not wait for
//!   that when a sole voter elects itself; after a crash the same term could then have a second leader.

use super::{Member, WriteInFlight};
use crate::options::COMMITTED_ENTRIES_PER_WORK_MAX;
use crate::work::{Committed, Leadership, Persist, ReadIndex, Role, SendAfterPersist, Work};
use crate::{convert, membership};
use mq_types::message::MessageKind;
use mq_types::persist::Vote;
use mq_types::{Body, Entry, EntryKind, Index, Message, Term};
use raft::{ReadState, Ready, StateRole, eraftpb};

impl Member {
    /// Whether [`Member::take_work`] would return any work.
    pub fn has_work(&self) -> bool {
        let has_ready = self.node.has_ready() && !self.is_install_in_flight();
        has_ready || self.node.store().has_log_reads() || self.can_deliver()
    }

    /// Returns what the owner must do now. Call it until it returns nothing: each call delivers a bounded number of
    /// committed entries, and any input may cause more work.
    pub fn take_work(&mut self) -> Work {
        let mut work = Work::default();
        if self.node.has_ready() && !self.is_install_in_flight() {
            let ready = self.node.ready();
            self.process_ready(ready, &mut work);
        }
        work.log_reads = self.node.mut_store().take_log_reads();
        self.deliver_committed(&mut work);
        work
    }

    /// Turns a `Ready` of the `raft` crate into work. `RawNode` must not be used otherwise until
    /// `advance_append_async` has taken the `Ready` back.
    fn process_ready(&mut self, mut ready: Ready, work: &mut Work) {
        let number = ready.number();
        let leads = self.is_leader();
        let install = self.begin_install(&ready);
        let entries = self.append_new(&ready.take_entries());
        assert!(install.is_none() || entries.is_empty(), "an install snapshot came with entries");
        let vote = self.current_vote();
        assert!(
            vote.term >= self.written_vote.term,
            "the term falls from {} to {}",
            self.written_vote.term,
            vote.term
        );
        let messages = if leads { ready.take_messages() } else { ready.take_persisted_messages() };
        self.note_committed(&ready.take_committed_entries());
        work.read_indexes = self.own_read_indexes(&ready.take_read_states());
        self.node.advance_append_async(ready);

        let new_vote = (vote != self.written_vote).then_some(vote);
        if new_vote.is_some() || install.is_some() || !entries.is_empty() {
            self.written_vote = vote;
            self.writes_in_flight.push_back(WriteInFlight { number, vote: new_vote });
            work.persist = Some(Persist { number, vote: new_vote, install, entries });
        }
        let mut messages = self.outgoing_messages(messages);
        messages.iter_mut().for_each(|message| self.mark_for_transfer(message));
        messages.iter_mut().for_each(|message| self.withhold_records(message));
        let term_is_durable = self.durable_vote == vote;
        match self.writes_in_flight.back() {
            None => {
                assert!(term_is_durable, "no write is in flight, but term {} is not durable", vote.term);
                work.send_now = messages;
                self.node.on_persist_ready(number);
            }
            Some(_) if leads && term_is_durable || mq_types::planted!("sends_before_persist") => {
                work.send_now = messages;
            }
            Some(newest) => {
                let overtakes = |message: &mut Message| term_is_durable && self.reports_full_disk(message);
                work.send_now = messages.extract_if(.., overtakes).collect();
                if !messages.is_empty() {
                    work.send_after_persist = Some(SendAfterPersist { number: newest.number, messages });
                }
            }
        }
        work.leadership = self.new_leadership();
    }

    /// Appends new entries to the storage in memory, and completes those that the `raft` crate made itself.
    fn append_new(&mut self, entries: &[eraftpb::Entry]) -> Vec<Entry> {
        let committed = self.committed;
        let storage = self.node.mut_store();
        let append = |entry: &eraftpb::Entry| {
            assert!(entry.index > committed.0, "entry {} replaces a committed one", entry.index);
            let entry = convert::entry_from_raft(entry)
                .unwrap_or_else(|| convert::entry_made_by_raft(entry, storage.log_end()));
            storage.append(&entry);
            entry
        };
        entries.iter().map(append).collect()
    }

    /// Records newly committed entries. They come without payloads; [`Member::deliver_committed`] adds these.
    fn note_committed(&mut self, stripped: &[eraftpb::Entry]) {
        for entry in stripped {
            let index = Index(entry.index);
            assert_eq!(index, self.committed.next(), "committed entries leave a gap");
            let term = self.node.store().term(index);
            assert_eq!(term, Some(Term(entry.term)), "entry {index} is committed in another term");
            self.committed = index;
        }
    }

    fn can_deliver(&self) -> bool {
        self.pending_change.is_none() && self.delivered < self.committed
    }

    /// Delivers committed entries up to the next membership change. The change itself is delivered apart, after them.
    fn deliver_committed(&mut self, work: &mut Work) {
        let conf_index = self.membership().conf_index;
        while self.can_deliver() && work.committed.len() < COMMITTED_ENTRIES_PER_WORK_MAX {
            let index = self.delivered.next();
            let cached = self.node.store().cached(index);
            let cached = cached.unwrap_or_else(|| panic!("entry {index} is committed but not in memory"));
            let meta = cached.meta;
            let body = if meta.kind == EntryKind::Data { None } else { cached.body.clone() };
            assert!(
                body.is_some() || meta.kind == EntryKind::Data,
                "entry {index} is committed, but its payload is not in memory"
            );
            match body {
                Some(Body::Membership(encoded)) if index > conf_index => {
                    let is_stripped = mq_types::planted!("membership_applied_without_payload");
                    let encoded = if is_stripped { Default::default() } else { encoded };
                    work.membership = Some(self.begin_membership_change(meta, &encoded));
                }
                body => {
                    work.committed.push(Committed { meta, body });
                    self.delivered = index;
                }
            }
        }
    }

    /// Selects the read indexes that this member requested in this run. Answers to requests of an earlier run
    /// may still arrive.
    fn own_read_indexes(&self, states: &[ReadState]) -> Vec<ReadIndex> {
        let number = |state: &ReadState, at: usize| {
            let bytes = state.request_ctx.get(at * 8..(at + 1) * 8)?;
            Some(u64::from_le_bytes(bytes.try_into().expect("8 bytes")))
        };
        let own = |state: &&ReadState| {
            number(state, 0) == Some(self.options.replica.0) && number(state, 1) == Some(self.options.seed)
        };
        let read_index =
            |state: &ReadState| Some(ReadIndex { context: number(state, 2)?, index: Index(state.index) });
        states.iter().filter(own).filter_map(read_index).collect()
    }

    fn outgoing_messages(&self, messages: Vec<eraftpb::Message>) -> Vec<Message> {
        if !self.is_accepted {
            return Vec::new();
        }
        let complete = |entry: &eraftpb::Entry| self.node.store().entry(Index(entry.index), Term(entry.term));
        let offer = |to| {
            let offer = self.node.store().install_snapshot()?;
            membership::contains(&offer.membership, to).then_some(offer)
        };
        let convert = |message| convert::message_from_raft(self.options.quorum, message, complete, offer);
        messages.into_iter().filter_map(convert).map(|message| self.annotate(message)).collect()
    }

    /// Adds what peers need to know and the `raft` crate does not tell them, in fields that it leaves unused.
    fn annotate(&self, mut message: Message) -> Message {
        if message.kind == MessageKind::Heartbeat && self.has_committed_in_term() {
            message.index = self.commit();
            self.mark_follower_ahead(&mut message);
        }
        self.mark_uncertain_tail(&mut message);
        message
    }

    fn current_vote(&self) -> Vote {
        let raft = &self.node.raft;
        Vote { term: Term(raft.term), voted_for: convert::replica(raft.vote) }
    }

    fn new_leadership(&mut self) -> Option<Leadership> {
        let role = match self.node.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower => Role::Follower,
        };
        let now = Leadership { role, leader: self.leader(), term: self.term() };
        let changed = now != self.reported_leadership;
        self.reported_leadership = now;
        changed.then_some(now)
    }
}
