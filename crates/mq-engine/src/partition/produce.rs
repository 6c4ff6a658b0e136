//! Produce requests: checks batches, assigns their offsets, and replies when they are durable.
//!
//! Batches are checked and proposed at the end of a turn, so the replica's role at that moment counts, not its role
//! when the request arrived.

use super::acks::{PendingRequest, ProposalKind};
use super::archive::{Built, build_load, may_load};
use super::jobs::{announce_jobs, check_jobs, jobs_of, knows_all_names};
use super::producers::{AppendedBatch, Original};
use super::queue_driver::Queues;
use super::{Control, Partition};
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::turn::{STOPPING_RETRY_MS, Turn};
use mq_model::api::{
    self, Acks, Durability, Error, NO_LEADER_RETRY_MS, Produced, Reply, RequestId, SizeLimit,
};
use mq_model::archive;
use mq_model::config::TopicConfig;
use mq_model::pressure::StateKind;
use mq_model::queues::{HIDDEN_COPIES, NewJobs};
use mq_model::schedules::OfferTick;
use mq_types::batch::CallKeys;
use mq_types::persist::ReplicaHealth;
use mq_types::{Batch, Body, Index, Offset};
use std::collections::VecDeque;
use std::sync::Arc;

/// How soon a client should retry after too many bytes were in flight, in ms: about the length of one write.
const OVERLOADED_RETRY_MS: u32 = 20;

/// A partition with fewer segments and objects accepts records even if a broker has no memory for more of them. Retention
/// keeps about nine segments, so this spares the topics that did not cause the shortage.
const RESERVED_SEGMENTS_COUNT: usize = 32;

/// Batches that were proposed and are not committed yet: their indexes and sizes.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    batches: VecDeque<(Index, usize)>,
    size_bytes: usize,
}

impl InFlight {
    fn add(&mut self, index: Index, size_bytes: usize) {
        self.batches.push_back((index, size_bytes));
        self.size_bytes += size_bytes;
    }

    pub(super) fn committed(&mut self, index: Index) {
        while let Some((_, size_bytes)) = self.batches.pop_front_if(|oldest| oldest.0 <= index) {
            self.size_bytes -= size_bytes;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = InFlight::default();
    }
}

/// An entry built in this turn that Raft has not accepted yet, or a duplicate of an entry in flight.
#[derive(Debug)]
pub(super) struct Proposal {
    /// The request to reply to; `None`: the entry comes from retention.
    pub(super) id: Option<RequestId>,
    pub(super) index: Index,
    /// The size of the batch that the entry adds; 0: none.
    pub(super) size_bytes: usize,
    pub(super) kind: ProposalKind,
}

/// What a leader does with a batch that it does not refuse.
enum Verdict {
    /// With the jobs of its records, if they have names.
    Append(Option<NewJobs>),
    Duplicate(Original),
    /// Decide when this leader serves.
    Wait,
}

impl Partition {
    /// Builds entries from the batches and control requests of this turn, or refuses them.
    pub(super) fn build_all(
        &mut self,
        status: &ReplicaStatus,
        builder: &mut Option<EntryBuilder>,
        turn: &mut Turn,
    ) {
        assert!(self.proposals.is_empty(), "every proposal was taken or refused in the turn that made it");
        let has_keys = self.produces.iter().any(|(_, produce)| idempotency_keys(produce).is_some());
        self.follow_keys(status, has_keys, turn);
        if let Some(builder) = builder {
            self.note_set_back(builder, turn);
            self.keys.begin_building(builder);
        }
        let mut in_flight_bytes = self.in_flight.size_bytes;
        for (id, produce) in std::mem::take(&mut self.produces) {
            let size_bytes = produce.batch.batch().len_bytes();
            match self.admit(&produce, in_flight_bytes, status, builder.as_ref(), turn) {
                Ok(Verdict::Append(jobs)) => {
                    in_flight_bytes += size_bytes;
                    let builder = builder.as_mut().expect("only a leader admits batches");
                    if let Some(jobs) = jobs {
                        announce_jobs(&mut self.queues, jobs, builder, turn);
                    }
                    self.append(id, produce, builder, turn);
                }
                Ok(Verdict::Duplicate(original)) => {
                    self.answer_duplicate(id, &produce, original, status, turn);
                }
                Ok(Verdict::Wait) => {
                    in_flight_bytes += size_bytes;
                    self.produces.push((id, produce));
                }
                Err(error) => turn.reply(id, Err(error)),
            }
        }
        self.keys.build_change(builder.as_mut(), turn);
        self.build_markers(status, builder, turn);
        self.build_copies(status, builder, turn);
        for (id, offer) in std::mem::take(&mut self.offered_ticks) {
            if let Err(error) =
                self.build_tick(id, *offer, &mut in_flight_bytes, status, builder.as_mut(), turn)
            {
                turn.reply(id, Err(error));
            }
        }
        self.build_loads(status, builder, turn);
        self.archive.build_list_change(self.log_start, status, builder, turn);
        for (id, control) in std::mem::take(&mut self.controls) {
            let Some(builder) = builder else {
                if let Some(id) = id {
                    turn.reply(id, Err(turn.not_leader(status.leadership)));
                }
                continue;
            };
            if self.archive.is_held(turn)
                && matches!(control, Control::SetLogStart { offset } if offset > self.log_start)
            {
                self.controls.extend(id.map(|_| (id, control))); // retention comes again by itself
                continue;
            }
            let index = builder.push(Body::Control(control.encode()));
            self.proposals.push(Proposal { id, index, size_bytes: 0, kind: ProposalKind::LogStart });
        }
    }

    /// While the wall clock is set back, a leader first appends a control entry that changes nothing (it repeats the
    /// present log start) but has the time that the clock should show.
    ///
    /// If the clock is wrong now, the entries after this one get times that are too early. This entry has the right
    /// time. Theirs are before it and so are implausible, and retention does not take them for old records. If the
    /// clock was wrong before it was set back, the time of this entry lies in the future, and retention ignores it.
    fn note_set_back(&mut self, builder: &mut EntryBuilder, turn: &Turn) {
        let Some(expected_wall_ms) = turn.expected_wall_ms else {
            self.has_noted_set_back = false;
            return;
        };
        if !std::mem::replace(&mut self.has_noted_set_back, true)
            && !mq_types::planted!("clock_set_back_not_noted")
        {
            let nothing_new = Control::SetLogStart { offset: self.log_start };
            builder.push_at(expected_wall_ms, Body::Control(nothing_new.encode()));
        }
    }

    fn admit(
        &mut self,
        produce: &api::Produce,
        in_flight_bytes: usize,
        status: &ReplicaStatus,
        builder: Option<&EntryBuilder>,
        turn: &Turn,
    ) -> Result<Verdict, Error> {
        if turn.admission.stopping && builder.is_some() {
            return Err(Error::NoLeader { retry_after_ms: STOPPING_RETRY_MS });
        }
        self.check_health(status)?;
        let config = *self.check_topic(status, turn)?;
        let builder = builder.ok_or_else(|| turn.not_leader(status.leadership))?;
        let (batch, call_keys) = (produce.batch.batch(), idempotency_keys(produce));
        let size_bytes = batch.len_bytes();
        if status.withholds_state {
            return Err(turn.not_leader(status.leadership)); // batches that waited would hold memory without a time limit
        }
        if !status.serving && !builder.has_majority_with_room() {
            return Err(turn.not_leader(status.leadership)); // a new leader has not heard from all followers yet
        }
        let may_be_fenced = turn.image.catalog.is_open();
        if !status.serving
            && (batch.producer().is_some() || call_keys.is_some() || may_be_fenced)
            && !mq_types::planted!("sequence_checked_before_serving")
        {
            // The log may hold batches of this producer or key that are not applied yet, or a fence.
            return check_in_flight(in_flight_bytes, size_bytes, turn).map(|()| Verdict::Wait);
        }
        let jobs = jobs_of(&produce.batch)?;
        if jobs.is_some() && !knows_all_names(&mut self.queues, status, builder) {
            return check_in_flight(in_flight_bytes, size_bytes, turn).map(|()| Verdict::Wait);
        }
        self.check_transaction(&produce.batch)?;
        // A duplicate is stored already, so none of the later refusals would be true of it.
        let (appended_at_ms, now_ms) = (builder.appended_at_ms(), turn.now.monotonic_ms);
        if let Some(original) = self.producers.check(&produce.batch, appended_at_ms, now_ms)? {
            return Ok(Verdict::Duplicate(original));
        }
        if let Some(call_keys) = call_keys {
            self.keys.check_new(call_keys, batch)?;
        }
        if let Some(jobs) = &jobs {
            check_jobs(&mut self.queues, jobs, builder, turn)?;
            self.queues.check_room_for_jobs(status.quorum, turn)?;
        }
        self.archive.check_not_handed_over(turn)?;
        check_gaps(produce)?;
        check_content(produce, config)?;
        if turn.admission.disk_full || !builder.has_majority_with_room() {
            return Err(Error::DiskFull);
        }
        // The shell holds back batches whose producers might not hear of a refusal.
        if produce.acks != Acks::None {
            turn.check_no_alarm(status.quorum)?;
            if status.segments_count + self.archive.list.finals.len() >= RESERVED_SEGMENTS_COUNT {
                turn.check_may_grow(status.quorum, StateKind::Segments)?;
            }
        }
        self.producers.check_memory(&produce.batch, status.quorum, turn)?;
        if call_keys.is_some() {
            self.keys.check_room(status.quorum, turn)?;
        }
        self.queues.check_room(batch.record_count(), builder.next_offset(), turn.running.monotonic_ms)?;
        check_in_flight(in_flight_bytes, size_bytes, turn)?;
        check_condition(produce, builder)?;
        Ok(Verdict::Append(jobs))
    }

    fn append(&mut self, id: RequestId, produce: api::Produce, builder: &mut EntryBuilder, turn: &Turn) {
        if let Some(call_keys) = idempotency_keys(&produce) {
            self.keys.announce(Arc::clone(call_keys), builder, turn);
        }
        let base_offset = builder.next_offset();
        let batch = self.stamped(produce.batch.into_batch(), builder);
        let (producer, record_count, size_bytes) =
            (batch.producer(), batch.record_count(), batch.len_bytes());
        let index = builder.push(Body::Data(batch));
        if let Some(identity) = producer {
            self.producers.in_flight.add(index, AppendedBatch { identity, record_count, base_offset });
        }
        let kind =
            ProposalKind::Records { acks: produce.acks, base_offset, record_count, is_duplicate: false };
        self.proposals.push(Proposal { id: Some(id), index, size_bytes, kind });
    }

    /// Builds the entries of an offered tick, unless the reply must tell that the schedule has another last tick.
    fn build_tick(
        &mut self,
        id: RequestId,
        OfferTick { tick, produce }: OfferTick,
        in_flight_bytes: &mut usize,
        status: &ReplicaStatus,
        builder: Option<&mut EntryBuilder>,
        turn: &mut Turn,
    ) -> Result<(), Error> {
        self.check_serving(status, turn)?;
        let builder = builder.ok_or_else(|| turn.not_leader(status.leadership))?;
        let definition = &tick.schedule.definition;
        let last = self.ticks.get(&definition.name);
        if !self.ticks.is_next(&tick, &turn.image)? {
            turn.reply(id, Ok(Reply::OtherLastTick(last.map(|last| last.at_ms))));
            return Ok(());
        }

        let is_skipped = definition.skips_if_unfinished
            && last.and_then(|last| last.run).zip(self.live_topic()).is_some_and(|(run, topic)| {
                run.offset < self.high_watermark.0 && self.queues.is_unfinished(Offset(run.offset), topic)
            });
        match self.admit(&produce, *in_flight_bytes, status, Some(builder), turn) {
            Ok(Verdict::Append(_)) => {}
            Ok(_) => unreachable!("a tick has no producer, and its leader serves"),
            // A skipped tick adds nothing to the queue.
            Err(Error::QueueFull { .. }) if is_skipped => {}
            Err(error) => return Err(error),
        }

        let entry = self.ticks.entry(&tick, is_skipped, status.quorum, &turn.image);
        let mut index = builder.push(Body::Control(Control::Tick(entry).encode()));
        let mut size_bytes = 0;
        if !is_skipped {
            let batch = self.stamped(produce.batch.into_batch(), builder);
            size_bytes = batch.len_bytes();
            index = builder.push(Body::Data(batch));
        }
        *in_flight_bytes += size_bytes;
        self.ticks.note_proposed(&definition.name, (builder.term(), index));
        self.proposals.push(Proposal { id: Some(id), index, size_bytes, kind: ProposalKind::Tick });
        Ok(())
    }

    /// The batch with the timestamp that its topic asks for.
    fn stamped(&self, mut batch: Batch, builder: &EntryBuilder) -> Batch {
        if self.topic.as_deref().is_some_and(|topic| topic.config.log_append_time) && !batch.is_padding() {
            batch.set_log_append_time(builder.appended_at_ms());
        }
        batch
    }

    /// Answers a duplicate with the offset of its original, once that is committed.
    fn answer_duplicate(
        &mut self,
        id: RequestId,
        produce: &api::Produce,
        Original { base_offset, in_flight_at }: Original,
        status: &ReplicaStatus,
        turn: &mut Turn,
    ) {
        // The original may be synced here already, and then no further sync would release the request.
        let acks = if produce.acks == Acks::Leader { Acks::Majority } else { produce.acks };
        let record_count = produce.batch.batch().record_count();
        let kind = ProposalKind::Records { acks, base_offset, record_count, is_duplicate: true };
        let term = status.leadership.term;
        match in_flight_at.filter(|_| !mq_types::planted!("duplicate_answered_before_commit")) {
            Some(index) => self.proposals.push(Proposal { id: Some(id), index, size_bytes: 0, kind }),
            None => self.reply(PendingRequest { id, index: status.applied, term, kind }, status, turn),
        }
    }

    /// Refuses requests if this replica is lost. If it is the quorum's only voter, the error tells why. Otherwise
    /// another replica will lead, so the client is told to try again.
    pub(super) fn check_health(&self, status: &ReplicaStatus) -> Result<(), Error> {
        match status.health {
            ReplicaHealth::Lost(_) if status.is_sole_voter => Err(Error::CorruptLog {
                offset: self.high_watermark,
                what: "the log's end is uncertain; nothing is appended until it has been repaired".to_owned(),
            }),
            ReplicaHealth::Lost(_) | ReplicaHealth::Deleted => {
                Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS })
            }
            ReplicaHealth::Sound | ReplicaHealth::Damaged => Ok(()),
        }
    }

    /// The topic's configuration. Refuses topics that are in the trash, deleted or not known yet. The error is
    /// UNKNOWN_TOPIC only if metadata has arrived; before that the topic may exist.
    pub(super) fn check_topic(&self, status: &ReplicaStatus, turn: &Turn) -> Result<&TopicConfig, Error> {
        match &self.topic {
            Some(topic) if !topic.in_trash => Ok(&topic.config),
            Some(topic) => Err(Error::UnknownTopic { topic: topic.name.clone() }),
            None if !turn.image.is_known() => Err(turn.not_leader(status.leadership)),
            None => Err(Error::UnknownTopic { topic: format!("of quorum {}", status.quorum) }),
        }
    }

    /// Raft has accepted all entries of this turn (`taken`) or none. Requests that wait for their entry are kept.
    pub(super) fn entries_proposed(&mut self, taken: bool, status: &ReplicaStatus, turn: &mut Turn) {
        self.has_noted_set_back &= taken;
        if !taken && let Some(first) = self.proposals.iter().find(|proposed| proposed.size_bytes > 0) {
            self.producers.in_flight.cut(first.index);
        }
        if !taken && let Some(first) = self.proposals.iter().find(|it| it.kind == ProposalKind::Tick) {
            self.ticks.withdraw((status.leadership.term, first.index));
        }
        for proposed in std::mem::take(&mut self.proposals) {
            let Proposal { id, index, size_bytes, kind } = proposed;
            if taken && size_bytes > 0 {
                self.in_flight.add(index, size_bytes);
            }
            let Some(id) = id else { continue };
            let pending = PendingRequest { id, index, term: status.leadership.term, kind };
            match kind {
                _ if !taken => turn.reply(id, Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS })),
                ProposalKind::Records { acks: Acks::None, .. } => self.reply(pending, status, turn),
                _ => self.pending_requests.add(pending),
            }
        }
    }

    /// Replies to a request whose entry is as durable as the request has asked for.
    pub(super) fn reply(&self, pending: PendingRequest, status: &ReplicaStatus, turn: &mut Turn) {
        let reply = match pending.kind {
            ProposalKind::Marker => Reply::Marked,
            ProposalKind::Tick => Reply::Ticked,
            ProposalKind::Loaded(end) => Reply::Archive(mq_model::archive::Reply::NextOffset(end.0)),
            ProposalKind::Promoted => {
                Reply::Archive(archive::Reply::GroupOffsets(self.archive.list.group_offsets.clone()))
            }
            ProposalKind::ListChanged => Reply::Archive(mq_model::archive::Reply::Done(())),
            ProposalKind::Copies(count) => Reply::Queue(mq_model::queues::Reply::Changed(count.into())),
            ProposalKind::LogStart => Reply::Deleted { log_start: self.log_start },
            ProposalKind::Records { acks, base_offset, record_count, is_duplicate } => {
                Reply::Produced(Produced {
                    base_offset: (acks != Acks::None).then_some(base_offset),
                    record_count,
                    term: pending.term,
                    is_duplicate,
                    durability: match acks {
                        Acks::None => Durability::None,
                        _ if pending.index <= status.applied => Durability::MajorityFsync,
                        _ => Durability::LeaderFsync,
                    },
                    log_start: self.log_start,
                    high_watermark: self.high_watermark,
                })
            }
        };
        turn.reply(pending.id, Ok(reply));
    }

    /// Builds two entries for each request of this turn: one that names the originals, and the batch. If only the first
    /// is committed, nothing has happened.
    fn build_copies(&mut self, status: &ReplicaStatus, builder: &mut Option<EntryBuilder>, turn: &mut Turn) {
        for (id, originals, batch) in std::mem::take(&mut self.copies) {
            let mut batch = batch.into_batch();
            if turn.image.has(HIDDEN_COPIES) {
                batch.mark_as_copy();
            }
            let admitted = self.check_serving(status, turn).and_then(|()| {
                let builder = builder.as_mut().ok_or_else(|| turn.not_leader(status.leadership))?;
                self.check_copies(&originals, &batch)?;
                self.archive.check_not_handed_over(turn)?;
                (!turn.admission.disk_full && builder.has_majority_with_room())
                    .then_some(builder)
                    .ok_or(Error::DiskFull)
            });
            match admitted {
                Ok(builder) => {
                    let (size_bytes, kind) = (batch.len_bytes(), ProposalKind::Copies(batch.span()));
                    builder.push(Body::Control(Queues::announce_copies(&originals).encode()));
                    let index = builder.push(Body::Data(batch));
                    self.proposals.push(Proposal { id: Some(id), index, size_bytes, kind });
                }
                Err(error) => turn.reply(id, Err(error)),
            }
        }
    }

    fn check_copies(&self, originals: &[u64], batch: &Batch) -> Result<(), Error> {
        let fits = originals.len() == batch.span() as usize
            && originals.is_sorted_by(|earlier, later| earlier < later)
            && originals.last().is_some_and(|last| *last < self.high_watermark.0)
            && batch.producer().is_none();
        fits.then_some(()).ok_or(Error::Internal { what: "copies of records do not match their originals" })
    }

    /// Builds entries from the requests of this turn, or refuses them.
    fn build_loads(&mut self, status: &ReplicaStatus, builder: &mut Option<EntryBuilder>, turn: &mut Turn) {
        for (id, request) in std::mem::take(&mut self.archive.loads) {
            let log = self.local_log();
            let Some(builder) = builder.as_mut().filter(|_| status.serving && may_load(&request, &log, turn))
            else {
                turn.reply(id, Err(turn.not_leader(status.leadership)));
                continue;
            };
            match build_load(request, &log, builder, turn) {
                Ok(Built::Proposed(kind)) => {
                    let index = builder.next_index().previous();
                    self.proposals.push(Proposal { id: Some(id), index, size_bytes: 0, kind });
                }
                Ok(Built::Answered(reply)) => turn.reply(id, Ok(Reply::Archive(reply))),
                Err(error) => turn.reply(id, Err(error)),
            }
        }
    }
}

fn idempotency_keys(produce: &api::Produce) -> Option<&Arc<CallKeys>> {
    produce.batch.call_keys().filter(|keys| keys.jobs.is_empty())
}

fn check_in_flight(in_flight_bytes: usize, size_bytes: usize, turn: &Turn) -> Result<(), Error> {
    let limit_bytes = turn.options.partition_inflight_bytes_max;
    // With nothing in flight, a batch of any size is accepted. Otherwise a batch above the limit could never be
    // appended.
    if in_flight_bytes > 0 && in_flight_bytes + size_bytes > limit_bytes {
        let problem = format!(
            "{in_flight_bytes} bytes are waiting to be durable in this partition \
                 (limits.partition_inflight_bytes_max is {limit_bytes})"
        );
        return Err(Error::Overloaded { problem, retry_after_ms: OVERLOADED_RETRY_MS });
    }
    Ok(())
}

fn check_content(produce: &api::Produce, config: TopicConfig) -> Result<(), Error> {
    let size_bytes = produce.batch.batch().len_bytes() as u64;
    let is_waived = produce.batch.provenance().waives_default_size_limit;
    let max_bytes = config.waiving_default_size_limit(is_waived).max_message_bytes;
    if size_bytes > max_bytes {
        return Err(Error::BatchTooLarge {
            limit: SizeLimit::Batch,
            size_bytes: Some(size_bytes),
            max_bytes,
        });
    }
    // A log is copied by conditional appends, and may have records from before its topic was a compacted one.
    let needs_keys = config.compaction.is_some() && produce.expected_next_offset.is_none();
    if needs_keys && !produce.batch.has_all_keys() {
        let problem =
            "a record has no key, and the topic is compacted (cleanup.policy): give each record a key";
        return Err(Error::InvalidRequest { field: "key", problem: problem.to_owned() });
    }
    Ok(())
}

/// Only the copy of a log has a use for gaps, and it is written by conditional appends.
fn check_gaps(produce: &api::Produce) -> Result<(), Error> {
    let batch = produce.batch.batch();
    if !batch.has_gaps() {
        return Ok(());
    }
    if produce.expected_next_offset.is_none() {
        let problem =
            format!("recordCount is {}, but the batch takes {} offsets", batch.record_count(), batch.span());
        return Err(Error::CorruptBatch { problem });
    }
    Ok(())
}

fn check_condition(produce: &api::Produce, builder: &EntryBuilder) -> Result<(), Error> {
    let next_offset = builder.next_offset();
    match produce.expected_next_offset {
        Some(expected) if expected != next_offset => {
            Err(Error::UnexpectedNextOffset { expected, next_offset })
        }
        _ => Ok(()),
    }
}
