//! The state machine of a partition: appends records, acknowledges them and deletes old ones. The replica around it
//! deals with Raft and the disk, and publishes the view that reads are served by.

pub(crate) mod acks;
mod archive;
mod cleanup;
pub mod control;

mod delete;
mod jobs;
mod keys;
mod markers;
mod packed;
mod produce;
mod producers;
mod queue_driver;
mod queue_limits;
mod queue_needs;
pub(crate) mod reads;
pub(crate) mod retention;
mod snapshots;
mod ticks;
mod topic_state;

pub(crate) use archive::Compacting;
pub use control::{Control, ControlError};
pub(crate) use packed::PackedPartition;
pub use producers::ProducerTable;
pub(crate) use producers::{REMEMBERED_MS_MIN, RESERVED_PRODUCERS_BYTES};
pub(crate) use topic_state::TopicState;

use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::segments::Segments;
use crate::state_machine::{AppliedEntry, Context, StateMachine};
use crate::turn::Turn;
use crate::writes::Writes;
use crate::{Event, WriteNumber};
use acks::{PendingRequest, PendingRequests, ProposalKind};
use archive::LocalLog;
use bytes::Bytes;
use keys::Keys;
use mq_model::Alarm;
use mq_model::api::{self, NO_LEADER_RETRY_MS, RequestId};
use mq_model::archive::Request as ArchiveRequest;
use mq_model::groups::{Marker, Producer};
use mq_model::pressure::{StateBytes, StateKind};
use mq_model::schedules::OfferTick;
use mq_raft::{Kind, Limits, PayloadCheck};
use mq_types::batch::ValidatedBatch;
use mq_types::persist::{InstallSnapshot, RecoveredReplica, ReplicaHealth, Snapshot, Trim};
use mq_types::{Body, EntryMeta, Index, Offset, QuorumId, Term};
use producers::Producers;
use queue_driver::Queues;
use reads::ReadIndexes;
use std::sync::Arc;
use ticks::Ticks;

/// The memory of an entry of the object list, with its name.
const OBJECT_BYTES: usize = 160;

/// The state of a partition on one of its replicas.
#[derive(Default)]
pub(crate) struct Partition {
    /// `None`: no metadata has arrived yet, or it does not list the partition.
    topic: Option<Arc<TopicState>>,
    /// The high watermark, as of the last applied entry. Never goes back.
    high_watermark: Offset,
    /// The log start, as of the last applied entry. Never goes back.
    log_start: Offset,
    /// Produce requests that arrived in this turn, or that wait until this leader serves.
    produces: Vec<(RequestId, api::Produce)>,
    /// Markers to propose in this turn. That of an orphan comes with the state that its producer must still have.
    markers: Vec<(RequestId, Marker, Option<api::ProducerState>)>,
    /// Copies of records to propose in this turn, with the offsets of their originals.
    copies: Vec<(RequestId, Vec<u64>, ValidatedBatch)>,
    /// The ticks of schedules that were offered in this turn.
    offered_ticks: Vec<(RequestId, Box<OfferTick>)>,
    /// Control entries to propose in this turn, with the request to reply to. Those of retention have no request.
    controls: Vec<(Option<RequestId>, Control)>,
    /// Entries built in this turn that Raft has not accepted yet.
    proposals: Vec<produce::Proposal>,
    in_flight: produce::InFlight,
    pub(crate) producers: Producers,
    keys: Keys,
    ticks: Ticks,
    pub(crate) queues: Queues,
    pub(crate) archive: archive::Archive,
    /// Whether this leader has appended an entry with the time that the wall clock should show, since the clock was
    /// set back. See [`Partition::note_set_back`].
    has_noted_set_back: bool,
    pending_requests: PendingRequests,
    /// Requests to reply to at the end of this turn, after the new view is published.
    ready_replies: Vec<PendingRequest>,
    reads: ReadIndexes,
}

impl Partition {
    /// A partition without producers, whose records below `high_watermark` are committed.
    pub(crate) fn new(log_start: Offset, high_watermark: Offset) -> Partition {
        Partition { high_watermark: high_watermark.max(log_start), log_start, ..Partition::default() }
    }

    /// The partition of a recovered replica.
    pub(crate) fn recover(found: &RecoveredReplica, high_watermark: Offset) -> Partition {
        let is_lost = matches!(found.health, ReplicaHealth::Lost(_));
        let mut partition = Partition::new(found.start.log_start, high_watermark);
        if is_lost {
            partition.producers = Producers::lost(high_watermark);
        } else {
            partition.recover_state(found);
        }
        partition
    }

    /// Takes the topic's name, state and configuration from new metadata.
    pub(crate) fn set_topic(&mut self, topic: Arc<TopicState>, writes: &mut Writes) {
        let bytes_max = |topic: &TopicState| retention::segment_bytes_max(&topic.config, topic.segment_bytes);
        if self.topic.as_deref().map(bytes_max) != Some(bytes_max(&topic)) {
            writes.set_segment_size(bytes_max(&topic));
        }
        self.topic = Some(topic);
    }

    /// Takes a new version of the topic if that gives the partition nothing to do, and returns whether it has. Queues
    /// also act on the revision, which tells them that a queue missing from the topic was deleted.
    pub(crate) fn renew_topic(&mut self, topic: &Arc<TopicState>) -> bool {
        self.queues.pack().is_some() && topic.replace_equivalent(&mut self.topic)
    }

    /// The topic, unless it is unknown or in the trash.
    pub(crate) fn live_topic(&self) -> Option<&TopicState> {
        self.topic.as_deref().filter(|topic| !topic.in_trash)
    }

    /// The topic, if the log is to be compacted and rolled.
    pub(crate) fn maintained_topic(&self) -> Option<&TopicState> {
        self.topic.as_deref().filter(|topic| topic.is_maintained)
    }

    /// Makes the queues and the keys run in this turn if time alone has given them something to do.
    pub(crate) fn check_timers(&mut self, status: &ReplicaStatus, turn: &Turn) {
        self.queues.check(self.topic.as_deref().filter(|topic| !topic.in_trash), status.serving, turn);
        self.follow_keys(status, false, turn);
    }

    /// When [`Partition::check_timers`] must be called next.
    pub(crate) fn alarm(&self) -> Alarm {
        self.queues.alarm(self.live_topic()).earlier(self.keys.alarm())
    }

    /// Lets the keys follow this replica's role. `is_needed`: a request with keys has come.
    fn follow_keys(&mut self, status: &ReplicaStatus, is_needed: bool, turn: &Turn) {
        let served = self.topic.as_deref().filter(|topic| status.serving && !topic.is_closed);
        let window_ms =
            served.map(|topic| topic.config.key_window_ms.unwrap_or(turn.options.groups.key_window_ms));
        let term =
            if status.leadership.role == mq_raft::Role::Leader { status.leadership.term } else { Term(0) };
        self.keys.follow(window_ms, term, is_needed, turn);
    }

    /// Frees the room that past requests have needed. The whole log must be applied, so that no batch is in flight.
    pub(crate) fn release_memory(&mut self) {
        if self.is_quiet() {
            (self.pending_requests, self.in_flight, self.producers.in_flight) = Default::default();
        }
    }

    /// Proposes to forget the producers that can no longer retry. The caller knows that of all batches below `old_end`.
    pub(crate) fn forget_idle_producers(&mut self, old_end: Offset) {
        let is_open = self.topic.as_deref().is_some_and(|topic| !topic.is_closed);
        if is_open && let Some(offset) = self.producers.forgettable_end(old_end) {
            self.controls.push((None, Control::ForgetProducers { offset }));
        }
    }

    /// The metadata no longer lists the topic.
    pub(crate) fn clear_topic(&mut self) {
        self.topic = None;
    }

    /// Applies a new log start. Returns the number of the write that makes the new log start durable; `None`: the log
    /// start is that high already, or the trim waits for a rebuild.
    fn apply_log_start(
        &mut self,
        offset: Offset,
        index: Index,
        context: &mut Context,
    ) -> Option<WriteNumber> {
        let Context { status, writes, turn } = context;
        assert!(
            offset <= self.high_watermark,
            "a control entry lets the log start at {offset}, beyond the high watermark {}",
            self.high_watermark
        );
        if offset <= self.log_start {
            return None;
        }
        let offset = if mq_types::planted!("replicas_trim_differently")
            && status.replica.broker().0.is_multiple_of(2)
        {
            Offset(offset.0 + 1).min(self.high_watermark)
        } else {
            offset
        };
        self.log_start = offset;
        turn.event(Event::Trimmed { quorum: status.quorum, log_start: offset });
        if status.is_rebuilding {
            // The deleted entries may be the only source of a complete state, for this replica and for the others.
            writes.defer_trim(index, offset);
            return None;
        }
        let number = writes.hold_commit_until_next(index);
        self.trim(offset, status, writes);
        Some(number)
    }

    fn trim(&mut self, log_start: Offset, status: &ReplicaStatus, writes: &mut Writes) {
        self.ensure_snapshot(log_start, status, writes);
        // Segments without records go with the trim too. Those that are not applied yet may hold orders, and must stay.
        writes.hold_commit_until_next(status.applied.next());
        writes.trim(Trim::Offset(log_start));
    }

    fn reply_to_reads(&mut self, status: &ReplicaStatus, turn: &mut Turn) {
        if self.reads.is_empty() {
            return;
        }
        let ready =
            if status.is_read_only() { self.reads.take_all() } else { self.reads.take_ready(status.applied) };
        for id in ready {
            let (archive, log) = self.archive_and_log();
            if let Some(reply) = archive.confirmed_reply(&log, id, status.leadership.term) {
                turn.reply(id, Ok(api::Reply::Archive(reply)));
                continue;
            }
            let (log_start, high_watermark) = (self.log_start, self.high_watermark);
            turn.reply(
                id,
                Ok(api::Reply::ReadIndex { log_start, high_watermark, term: status.leadership.term }),
            );
        }
        if status.leadership.role != mq_raft::Role::Leader {
            for id in self.reads.take_all() {
                turn.reply(id, Err(turn.not_leader(status.leadership)));
            }
        }
    }

    /// What the archive sees of this partition.
    pub(crate) fn local_log(&self) -> LocalLog<'_> {
        LocalLog {
            topic: self.topic.as_deref(),
            log_start: self.log_start,
            last_stable: self.last_stable(),
            high_watermark: self.high_watermark,
            transactions: self.producers.transactions(),
            queues: self.queues.state(),
            keys: &self.keys.table,
            ticks: &self.ticks,
        }
    }

    /// The archive, to change it, beside what it sees.
    pub(crate) fn archive_and_log(&mut self) -> (&mut archive::Archive, LocalLog<'_>) {
        let log = LocalLog {
            topic: self.topic.as_deref(),
            log_start: self.log_start,
            last_stable: self.last_stable(),
            high_watermark: self.high_watermark,
            transactions: self.producers.transactions(),
            queues: self.queues.state(),
            keys: &self.keys.table,
            ticks: &self.ticks,
        };
        (&mut self.archive, log)
    }

    /// Takes a request of a backup or a restore.
    pub(crate) fn archive_request(
        &mut self,
        id: RequestId,
        request: ArchiveRequest,
        status: &ReplicaStatus,
        segments: &Segments,
        turn: &mut Turn,
    ) {
        if archive::is_load(&request) {
            return self.archive.loads.push((id, request));
        }
        let health = self.check_health(status);
        let (archive, log) = self.archive_and_log();
        archive.follow_leadership(status, turn);
        match health.and_then(|()| archive.request(&log, id, request, status, segments, turn)) {
            Ok(Some(reply)) => turn.reply(id, Ok(api::Reply::Archive(reply))),
            Ok(None) => self.read_index(id, turn),
            Err(error) => turn.reply(id, Err(error)),
        }
    }
}

impl StateMachine for Partition {
    fn raft_options(&self) -> (Kind, Limits, PayloadCheck) {
        (Kind::Records, Limits::PARTITION, |message| {
            control::check_payload(message).and(snapshots::check_payload(message))
        })
    }

    fn recount(&self) {
        self.queues.recount();
    }

    fn state_bytes(&self) -> StateBytes {
        let mut bytes = self.queues.state_bytes();
        bytes += self.producers.state_bytes();
        bytes[StateKind::Keys] = self.keys.size_bytes();
        bytes[StateKind::Segments] += self.archive.list.finals.len() * OBJECT_BYTES;
        bytes
    }

    fn is_quiet(&self) -> bool {
        !self.is_busy() && !self.queues.has_pulls()
    }

    fn is_busy(&self) -> bool {
        !self.pending_requests.is_empty()
            || !self.reads.is_empty()
            || !self.ready_replies.is_empty()
            || self.queues.is_busy()
            || self.keys.has_lookups()
            || self.has_proposals()
    }

    fn request(&mut self, id: RequestId, request: api::Request, status: &ReplicaStatus, turn: &mut Turn) {
        match request {
            api::Request::Produce(produce) => self.produces.push((id, produce)),
            api::Request::FindKeys(lookup) => match self.check_serving(status, turn) {
                Ok(()) => {
                    self.follow_keys(status, true, turn);
                    self.keys.look_up(id, lookup);
                    self.keys.answer_lookups(status, turn);
                }
                Err(error) => turn.reply(id, Err(error)),
            },
            api::Request::OfferTick(offer) => self.offered_ticks.push((id, offer)),
            api::Request::LastTicks { schedules, .. } => {
                let found = schedules.iter().filter_map(|name| self.ticks.get(name).cloned());
                turn.reply(
                    id,
                    self.check_serving(status, turn).map(|()| api::Reply::LastTicks(found.collect())),
                );
            }
            api::Request::Mark { marker, .. } => self.markers.push((id, marker, None)),
            api::Request::EndOrphan { seen, is_commit, .. } => {
                let producer = Producer { id: seen.id, epoch: seen.epoch.into() };
                self.markers.push((
                    id,
                    Marker { producer, number: Marker::OF_OPERATOR, is_commit },
                    Some(seen),
                ));
            }
            api::Request::Queue { request, .. } => match self.check_queue_request(&request, status, turn) {
                Ok(()) => self.queues.request(id, request),
                Err(error) => turn.reply(id, Err(error)),
            },
            api::Request::Copy { originals, batch, .. } => self.copies.push((id, originals, batch)),
            api::Request::Producers { .. } => {
                turn.reply(id, self.producer_states(status, turn).map(api::Reply::Producers));
            }
            api::Request::ReadIndex { .. } => self.read_index(id, turn),
            api::Request::DeleteRecords { before, validate_only, .. } => {
                self.delete_records(id, before, validate_only, status, turn);
            }
            api::Request::Controller(_)
            | api::Request::Archive { .. }
            | api::Request::CleanUp { .. }
            | api::Request::Group { .. }
            | api::Request::TransferLeader { .. } => {
                turn.reply(id, Err(api::Error::MISROUTED));
            }
        }
    }

    fn has_proposals(&self) -> bool {
        !(self.produces.is_empty()
            && self.markers.is_empty()
            && self.copies.is_empty()
            && self.offered_ticks.is_empty()
            && self.controls.is_empty())
            || self.queues.has_work()
            || self.keys.has_proposal()
            || self.archive.has_proposals()
    }

    fn build_entries(&mut self, status: &ReplicaStatus, builder: &mut Option<EntryBuilder>, turn: &mut Turn) {
        let (offsets, topic) =
            (self.log_start..self.last_stable(), self.topic.as_deref().filter(|it| !it.in_trash));
        self.queues.run(topic, (offsets, self.high_watermark), status, builder.as_mut(), turn);
        self.build_all(status, builder, turn);
        if let Some(builder) = builder.as_mut().filter(|builder| !builder.is_empty()) {
            self.queues.build_deferred(builder);
        }
    }

    fn build_deferred(&mut self, builder: &mut EntryBuilder) {
        self.queues.build_deferred(builder);
    }

    fn proposed(&mut self, taken: bool, status: &ReplicaStatus, turn: &mut Turn) {
        if !taken {
            self.queues.abandon(status.quorum, turn);
            self.keys.withdraw(turn);
        }
        self.entries_proposed(taken, status, turn);
    }

    fn apply(&mut self, meta: &EntryMeta, body: Option<&Body>, context: &mut Context) {
        // After a restart the high watermark may equal the log start, which may lie inside a batch.
        assert!(
            meta.base_offset >= self.high_watermark
                || meta.end_offset() <= self.high_watermark
                || self.high_watermark == self.log_start,
            "entry {} overlaps the high watermark {}",
            meta.index,
            self.high_watermark
        );
        self.high_watermark = self.high_watermark.max(meta.end_offset());
        self.in_flight.committed(meta.index);
        let trim_write = match self.apply_to_state(meta, body) {
            Some(Control::SetLogStart { offset }) => self.apply_log_start(offset, meta.index, context),
            _ => None,
        };
        let Context { status, turn, .. } = context;
        if meta.kind == mq_types::EntryKind::NoOp {
            self.producers.note_election(status.quorum, meta.term, turn);
            self.check_timers(status, turn); // a new leader takes no batch before it knows their lengths
        }
        while let Some(pending) = self.pending_requests.settled_by(meta) {
            let is_own_entry =
                pending.term == meta.term || mq_types::planted!("pending_request_ignores_term");
            match (pending.kind, trim_write) {
                _ if !is_own_entry => turn.reply(pending.id, Err(turn.not_leader(status.leadership))),
                (ProposalKind::LogStart, Some(number)) => {
                    self.pending_requests.await_trim(number, pending.id);
                }
                _ => self.ready_replies.push(pending),
            }
        }
    }

    fn oldest_pending_term(&self) -> Option<Term> {
        self.pending_requests.oldest_term()
    }

    fn give_up_pending(&mut self, leads_in: Option<Term>, turn: &mut Turn) {
        for pending in self.pending_requests.abandoned(leads_in) {
            let why = "this replica stopped leading before the records were committed";
            turn.reply(pending.id, Err(api::Error::OutcomeUnknown { why }));
        }
    }

    fn snapshot_installed(&mut self, snapshot: InstallSnapshot, turn: &mut Turn) {
        self.give_up_pending(None, turn); // the snapshot does not tell which entries it stands for
        self.producers = Producers::from_snapshot(snapshot.image.as_deref());
        self.restore_queues(snapshot.image.as_deref());
        self.restore_tables(snapshot.image.as_deref());
        let start = snapshot.start;
        self.log_start = self.log_start.max(start.log_start);
        self.high_watermark = self.high_watermark.max(start.base_offset).max(self.log_start);
    }

    fn encode_state(&self, applied: Index) -> Option<Bytes> {
        self.is_state_as_of(applied).then(|| self.encode())
    }

    fn adopt_state(&mut self, state: &Snapshot, later: &[AppliedEntry], context: &mut Context) -> bool {
        let Context { status, writes, turn } = context;
        let Some(complete) = Partition::caught_up(&state.data, later, status.applied) else { return false };
        self.queues.abandon(status.quorum, turn); // their leader has planned by the old state
        self.queues.restore(complete.queues.state().clone());
        self.producers.adopt(complete.producers);
        self.keys.replace(complete.keys.table);
        self.keys.note_change(0);
        self.ticks.adopt(complete.ticks);
        self.archive.list = complete.archive.list;
        self.archive.list.is_unsaved = true;
        // On a full disk, a snapshot would hold up the trims behind it.
        if !turn.admission.disk_full {
            self.take_snapshot(status, writes);
        }
        self.check_timers(status, turn);
        true
    }

    fn end_turn(&mut self, status: &ReplicaStatus, writes: &mut Writes, turn: &mut Turn) {
        if !status.is_rebuilding
            && let Some(log_start) = writes.resume_trim()
        {
            self.trim(log_start, status, writes);
        }
        for pending in std::mem::take(&mut self.ready_replies) {
            self.reply(pending, status, turn);
        }
        if status.leadership.role != mq_raft::Role::Leader {
            self.pending_requests.deposed();
            self.in_flight.clear();
            self.has_noted_set_back = false;
        }
        self.reply_to_reads(status, turn);
        self.follow_keys(status, false, turn);
        self.keys.answer_lookups(status, turn);
        self.queues.end_turn(self.topic.as_deref().filter(|topic| !topic.in_trash), status, turn);
        if !status.withholds_state {
            self.producers.handle_missed_batches(status, turn);
        }
    }

    fn clock_was_behind(&mut self, status: &ReplicaStatus) {
        self.note_time(status);
    }

    fn abandon(&mut self, quorum: QuorumId, turn: &mut Turn) {
        let has_moved = !turn.image.is_known() || turn.image.partition(quorum).is_some();
        let name = self.topic.as_deref().map(|topic| topic.name.clone()).unwrap_or_default();
        let refusal = match has_moved {
            true => api::Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS },
            false => api::Error::UnknownTopic { topic: name },
        };
        self.queues.abandon(quorum, turn);
        self.keys.refuse_lookups(&refusal, turn);
        self.copies.drain(..).for_each(|(id, ..)| turn.reply(id, Err(refusal.clone())));
        self.offered_ticks.drain(..).for_each(|(id, _)| turn.reply(id, Err(refusal.clone())));
        let produces =
            self.produces.drain(..).map(|(id, _)| id).chain(self.markers.drain(..).map(|(id, ..)| id));
        let controls = self.controls.drain(..).filter_map(|(id, _)| id);
        for id in produces.chain(controls).chain(self.reads.take_all()).chain(self.archive.abandon()) {
            turn.reply(id, Err(refusal.clone()));
        }
        // A replica that is being deleted has no `end_turn`, which would send the ready replies.
        let waiting = self.ready_replies.drain(..).chain(self.pending_requests.abandoned(None));
        let waiting = waiting.map(|pending| pending.id);
        for id in waiting.chain(self.pending_requests.trimmed(WriteNumber(u64::MAX))) {
            let why = "this replica was deleted before the records were committed";
            turn.reply(id, Err(api::Error::OutcomeUnknown { why }));
        }
    }

    fn log_start(&self) -> Offset {
        self.log_start
    }

    fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    fn entries_durable(&mut self, last_index: Index) {
        self.ready_replies.extend(self.pending_requests.synced(last_index));
    }

    fn write_durable(&mut self, number: WriteNumber, turn: &mut Turn) {
        for id in self.pending_requests.trimmed(number) {
            turn.reply(id, Ok(api::Reply::Deleted { log_start: self.log_start }));
        }
    }

    fn tick(&mut self, turn: &mut Turn) -> Vec<u64> {
        let mut contexts = Vec::from_iter(self.queues.read_index_to_ask(true));
        if !self.reads.is_empty() {
            for id in self.reads.take_expired(turn.now.monotonic_ms) {
                let retry_after_ms = NO_LEADER_RETRY_MS;
                turn.reply(id, Err(api::Error::NoLeader { retry_after_ms }));
            }
            contexts.extend(self.reads.ask_again(turn.now.monotonic_ms));
        }
        contexts
    }

    fn read_index_to_ask(&mut self, now_ms: u64) -> Option<u64> {
        self.reads.ask(now_ms).or_else(|| self.queues.read_index_to_ask(false))
    }

    fn read_index_confirmed(&mut self, context: u64, index: Index) {
        self.reads.confirm(context, index);
        self.queues.read_index_confirmed(context);
    }
}
