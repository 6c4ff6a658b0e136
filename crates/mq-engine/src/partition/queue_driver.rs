//! The queues of a partition on one replica: keeps their state in step with the log, and runs their leader while the
//! replica serves.
//!
//! A pull or a question waits until a majority has confirmed the leadership after it has arrived. Otherwise a deposed
//! leader would deliver records whose acks its successor has answered.

use super::queue_limits::{QueueLimits, queue_state_bytes};
use super::queue_needs::Needs;
use crate::Effect;
use crate::partition::{Control, TopicState};
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::segments::Segments;
use crate::turn::Turn;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, RequestId};
use mq_model::pressure::StateBytes;
use mq_model::queues::{Operation, QueueCommands, Request};
use mq_model::{Alarm, Now};
use mq_queues::{Leader, Listing, Output, PartitionTurn, QueueState, Scan, Scanned, announce_copies};
use mq_types::{Body, BrokerId, EntryMeta, Index, Offset, QuorumId, Term};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The lowest context of these read indexes. The partition counts its own up from 1.
const FIRST_CONTEXT: u64 = 1 << 62;
/// How soon a producer should try again while a new leader does not know the room of a queue, in ms.
const UNKNOWN_ROOM_RETRY_MS: u32 = 100;
/// The control entries since the last snapshot may be this many times as large as the state.
const REPLAY_FACTOR: usize = 2;
/// The state has stopped shrinking once it is this many times smaller than its peak.
const SHRINKAGE_FACTOR: usize = 16;

/// A request that waits for the read index with this number, or for a later one.
struct Unconfirmed {
    read_number: u64,
    id: RequestId,
    request: Request,
}

/// The queues of one replica.
#[derive(Default)]
pub(crate) struct Queues {
    state: QueueState,
    /// How many bytes of control entries have changed the state since the last snapshot.
    unsaved_bytes: usize,
    /// The largest size of the state since then.
    unsaved_peak_bytes: usize,
    /// How many bytes of control entries have changed the state since it was measured for that peak.
    unmeasured_bytes: usize,
    /// The last entry that the last snapshot covers.
    saved_index: Index,
    leader: Option<Box<Leader>>,
    /// The number of the newest lock. It outlives the leader, which may begin again in one term.
    last_lock: u64,
    unconfirmed: VecDeque<Unconfirmed>,
    /// How many read indexes were asked for.
    asked_count: u64,
    requests: Vec<(RequestId, Request)>,
    /// Whether the leader may have something to do.
    needs_run: bool,
    /// Whether the leader has seen that the cluster refuses writes.
    is_handed_over: bool,
    limits: QueueLimits,
}

/// The counters of [`Queues`] for a partition that has no queue.
pub(crate) struct NoQueues {
    index: Index,
    term: Term,
    saved_index: Index,
    last_lock: u64,
    asked_count: u64,
}

impl NoQueues {
    pub(crate) fn unpack(self) -> Queues {
        let NoQueues { saved_index, last_lock, asked_count, .. } = self;
        Queues { state: self.state(), saved_index, last_lock, asked_count, ..Queues::default() }
    }

    pub(crate) fn state(&self) -> QueueState {
        QueueState::empty_as_of(self.index, self.term)
    }
}

impl Queues {
    /// `None`: there are queues, or traces of them. No request may be waiting.
    pub(crate) fn pack(&self) -> Option<NoQueues> {
        let Queues { ref state, saved_index, last_lock, asked_count, .. } = *self;
        let packed =
            NoQueues { index: state.index(), term: state.term(), saved_index, last_lock, asked_count };
        (self.leader.is_none() && self.unsaved_bytes == 0 && *state == packed.state()).then_some(packed)
    }

    /// Begins again with the state of a snapshot.
    pub(crate) fn restore(&mut self, state: QueueState) {
        (self.saved_index, self.state, self.unsaved_bytes) = (state.index(), state, 0);
        self.unsaved_peak_bytes = self.size_bytes();
    }

    pub(crate) fn state(&self) -> &QueueState {
        &self.state
    }

    /// Takes the queues of a backup.
    pub(crate) fn load(&mut self, seal: &mq_model::archive::Seal) {
        match &seal.removed_runs {
            Some(removed) => self.state.patch(removed, &seal.queues),
            None => self.state.load(&seal.queues),
        }
        self.unsaved_bytes += seal.queues.len() + seal.removed_runs.as_ref().map_or(0, Vec::len);
    }

    /// The state for an install snapshot.
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.state.encode()
    }

    /// The state for a snapshot on this replica.
    pub(crate) fn save(&mut self) -> Vec<u8> {
        (self.saved_index, self.unsaved_bytes) = (self.state.index(), 0);
        self.unsaved_peak_bytes = self.size_bytes();
        self.encode()
    }

    /// Whether recovery needs entries after the last snapshot. It also does to see that it has missed none.
    pub(crate) fn needs_saving(&self) -> bool {
        self.unsaved_bytes > 0 || (self.saved_index < self.state.index() && !self.state.is_empty())
    }

    /// Recovery has applied all entries that it could read up to this one.
    pub(crate) fn reach(&mut self, index: Index, term: Term) {
        self.state.reach(index, term);
    }

    /// How many bytes of control entries recovery would need, and how many are not worth a snapshot.
    ///
    /// A snapshot stalls its shard, so entries that have only built the state up do not cause one: they take no longer to recover
    /// than the snapshot would. A state that is shrinking, as in a redrive, is saved when little of it is left.
    pub(crate) fn unsaved_and_tolerated_bytes(&self) -> (usize, usize) {
        let size_bytes = self.size_bytes();
        let peak_bytes = self.unsaved_peak_bytes.clamp(size_bytes, SHRINKAGE_FACTOR * size_bytes);
        (self.unsaved_bytes, REPLAY_FACTOR * peak_bytes)
    }

    fn size_bytes(&self) -> usize {
        (self.state.size_bytes() + self.state.jobs_bytes()) as usize
            + self.state.recalled_runs_count() * size_of::<Range<Offset>>()
    }

    /// Applies a committed entry.
    pub(crate) fn apply(&mut self, meta: &EntryMeta, control: Option<(&Control, usize)>) {
        let Some(mut transitions) = self.state.advance(meta) else { return };
        let (mut commands, had_recalls) = (&QueueCommands::default(), self.state.recalled_runs_count() > 0);
        match control {
            Some((Control::SetLogStart { offset }, _)) => {
                self.state.trim(*offset, meta.appended_at_ms, &mut transitions);
            }
            Some((Control::Queues(own), _)) => commands = own,
            Some((
                Control::Objects(_) | Control::Keys(_) | Control::Tick(_) | Control::ForgetProducers { .. },
                _,
            ))
            | None => {}
        }
        self.state.apply(commands, meta, &mut transitions);
        let has_ended_recalls = had_recalls && self.state.recalled_runs_count() == 0;
        if has_ended_recalls
            || !commands.commands.is_empty()
            || transitions.values().any(|changed| !changed.is_empty())
        {
            self.count_unsaved(control.map_or(1, |(_, size_bytes)| size_bytes));
        }
        if let Some(leader) = self.leader.as_mut().filter(|leader| leader.term == meta.term) {
            leader.applied(&self.state, meta.index, commands, &transitions);
            self.needs_run = true;
        }
    }

    /// Counts an entry that has changed the state. Measuring the state visits every queue, so it waits for one byte of entries
    /// for each. An ack in one of many queues would otherwise cost as much as an ack in all.
    fn count_unsaved(&mut self, entry_bytes: usize) {
        self.unsaved_bytes += entry_bytes;
        self.unmeasured_bytes += entry_bytes;
        if self.unmeasured_bytes >= self.state.queues_count() {
            self.unmeasured_bytes = 0;
            self.unsaved_peak_bytes = self.unsaved_peak_bytes.max(self.size_bytes());
        }
    }

    /// Whether a request other than a waiting pull has no reply.
    pub(crate) fn is_busy(&self) -> bool {
        !self.unconfirmed.is_empty()
            || !self.requests.is_empty()
            || self.leader.as_deref().is_some_and(Leader::is_busy)
    }

    pub(crate) fn has_pulls(&self) -> bool {
        self.leader.as_deref().is_some_and(Leader::has_pulls)
    }

    pub(crate) fn recount(&self) {
        self.state.recount();
        self.leader.iter().for_each(|leader| leader.recount());
    }

    pub(crate) fn state_bytes(&self) -> StateBytes {
        queue_state_bytes(&self.state, self.leader.as_deref())
    }

    /// Makes the leader run, because memory pressure may have held it back, or because it must end.
    pub(crate) fn resume(&mut self) {
        self.needs_run |= self.leader.is_some();
    }

    pub(crate) fn has_work(&self) -> bool {
        self.needs_run || !self.requests.is_empty()
    }

    /// Takes a request for a replica that serves.
    pub(crate) fn request(&mut self, id: RequestId, request: Request) {
        let needs_no_check = matches!(
            request.operation,
            Some(
                Operation::Acknowledge(_)
                    | Operation::SetPrefetch(_)
                    | Operation::Lend(_)
                    | Operation::ReportProgress(_)
            )
        ) || mq_types::planted!("deposed_leader_delivers");
        match needs_no_check {
            true => self.requests.push((id, request)),
            false => {
                self.unconfirmed.push_back(Unconfirmed { read_number: self.asked_count + 1, id, request });
            }
        }
    }

    /// The context of the read index to ask for, if new requests wait, or with `again` if any do.
    pub(crate) fn read_index_to_ask(&mut self, again: bool) -> Option<u64> {
        self.unconfirmed.back().filter(|newest| again || newest.read_number > self.asked_count)?;
        self.asked_count += 1;
        Some(FIRST_CONTEXT + self.asked_count)
    }

    pub(crate) fn read_index_confirmed(&mut self, context: u64) {
        let Some(number) = context.checked_sub(FIRST_CONTEXT).filter(|number| *number <= self.asked_count)
        else {
            return;
        };
        while let Some(oldest) = self.unconfirmed.pop_front_if(|oldest| oldest.read_number <= number) {
            self.requests.push((oldest.id, oldest.request));
        }
    }

    pub(crate) fn scanned(&mut self, scan: Scan, outcome: Result<Scanned, String>) {
        if let Some(leader) = &mut self.leader {
            leader.scanned(scan, outcome);
            self.needs_run = true;
        }
    }

    pub(crate) fn peer_down(&mut self, broker: BrokerId) {
        if let Some(leader) = &mut self.leader {
            self.needs_run |= leader.peer_down(broker);
        }
    }

    /// When [`Queues::check`] must be called next.
    pub(crate) fn alarm(&self, topic: Option<&TopicState>) -> Alarm {
        self.leader
            .as_ref()
            .map_or(Alarm::NEVER, |leader| topic.map_or(Alarm::NOW, |topic| leader.alarm(listing(topic))))
    }

    /// Makes the leader run if time or a change of the topic has given it something to do.
    pub(crate) fn check(&mut self, topic: Option<&TopicState>, serving: bool, turn: &Turn) {
        let Some(topic) = topic.filter(|_| serving && !turn.admission.stopping) else {
            self.needs_run |= self.leader.is_some(); // the leader must end
            return;
        };
        self.needs_run |= match &self.leader {
            Some(leader) => leader.alarm(listing(topic)).is_due(turn.running),
            None => !topic.queues.is_empty() || self.state.queue_ids().next().is_some(),
        };
    }

    /// Lets the leader handle all that has come, and adds its commands to the entries of this turn. `offsets`: the log
    /// start and the last stable offset, with the high watermark.
    pub(crate) fn run(
        &mut self,
        topic: Option<&TopicState>,
        (offsets, high_watermark): (Range<Offset>, Offset),
        status: &ReplicaStatus,
        builder: Option<&mut EntryBuilder>,
        turn: &mut Turn,
    ) {
        self.end_turn(topic, status, turn);
        // Limits of length must hold for the first batch after an election, or after a change of the topic.
        if topic.is_some_and(|topic| {
            self.leader.as_ref().is_none_or(|leader| !leader.has_followed(listing(topic)))
        }) {
            self.check(topic, status.serving, turn);
        }
        let (Some(topic), Some(builder), true) = (topic, builder, self.has_work()) else { return };
        self.needs_run = false;
        let leader = self
            .leader
            .get_or_insert_with(|| Box::new(Leader::new(status.leadership.term, builder.next_index())));
        let limits = self.limits.for_turn(&self.state, status.quorum, turn);
        let partition = PartitionTurn {
            quorum: status.quorum,
            state: &self.state,
            offsets,
            high_watermark,
            restored: topic.keeps_all_until_ms.map(|until_ms| (topic.restored_end, until_ms)),
            applied: status.applied,
            entry: builder.next_index(),
            last_lock: &mut self.last_lock,
            now: Now { monotonic_ms: turn.running.monotonic_ms, ..turn.now },
            steady_ms: turn.now.monotonic_ms,
            believed_wall_ms: turn.believed_wall_ms,
            image: &turn.image,
            limits,
        };
        let mut outputs = Vec::new();
        let commands =
            leader.run(listing(topic), std::mem::take(&mut self.requests), partition, &mut outputs);
        carry_out(status.quorum, outputs, turn);
        if let Some(commands) = commands {
            builder.push(Body::Control(Control::Queues(commands).encode()));
        }
    }

    /// The leader of a replica that serves, with the state. Jobs need one before the topic has a queue.
    pub(super) fn leader_of_jobs(&mut self, builder: &EntryBuilder) -> (&mut Leader, &QueueState) {
        (
            self.leader.get_or_insert_with(|| Box::new(Leader::new(builder.term(), builder.next_index()))),
            &self.state,
        )
    }

    /// Checks that the partition may remember more jobs.
    pub(super) fn check_room_for_jobs(&mut self, quorum: QuorumId, turn: &Turn) -> Result<(), Error> {
        self.limits.for_turn(&self.state, quorum, turn).check_room_for_jobs(&self.state)
    }

    /// Adds the commands that have waited for another write.
    pub(crate) fn build_deferred(&mut self, builder: &mut EntryBuilder) {
        let leader = self.leader.as_mut().filter(|leader| leader.term == builder.term());
        if let Some(commands) = leader.and_then(|leader| leader.take_deferred(builder.next_index())) {
            builder.push(Body::Control(Control::Queues(commands).encode()));
        }
    }

    /// Ends the leader if the replica no longer serves the partition.
    pub(crate) fn end_turn(&mut self, topic: Option<&TopicState>, status: &ReplicaStatus, turn: &mut Turn) {
        let is_deposed = self.leader.as_ref().is_some_and(|leader| leader.term != status.leadership.term);
        // A new leader restarts the clocks, or the queues whose consumers were refused would count as abandoned.
        let is_handed_over = self.leader.is_some() && turn.image.catalog.hand_over.is_some();
        let has_resumed = std::mem::replace(&mut self.is_handed_over, is_handed_over) && !is_handed_over;
        if is_deposed || has_resumed || !status.serving || topic.is_none() || turn.admission.stopping {
            self.abandon(status.quorum, turn);
        }
    }

    /// Ends the leader, and refuses all requests that wait.
    pub(crate) fn abandon(&mut self, quorum: QuorumId, turn: &mut Turn) {
        let refusal = Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS };
        let waiting = self.unconfirmed.drain(..).map(|waiting| waiting.id);
        for id in waiting.chain(self.requests.drain(..).map(|(id, _)| id)) {
            turn.reply(id, Err(refusal.clone()));
        }
        self.needs_run = false;
        if let Some(leader) = self.leader.take() {
            let mut outputs = Vec::new();
            leader.abandon(&refusal, &mut outputs);
            carry_out(quorum, outputs, turn);
            turn.push_last(Effect::Queues { quorum, summaries: Vec::new() });
        }
    }

    /// Checks that the queues which refuse what exceeds their length have room for so many records. `next_offset`: that
    /// of the next record, counting those that are not committed.
    pub(crate) fn check_room(
        &self,
        record_count: u32,
        next_offset: Offset,
        now_ms: u64,
    ) -> Result<(), Error> {
        let Some(leader) = &self.leader else { return Ok(()) };
        let fullest = leader.room(&self.state, next_offset);
        let Some((room, group)) = fullest.filter(|(room, _)| *room < u64::from(record_count)) else {
            return Ok(());
        };
        // A refusal is final for AMQP's publishers, and a consumer may be free.
        if leader.room_unknown_until_ms().is_some_and(|until_ms| now_ms < until_ms)
            && !mq_types::planted!("new_leader_refuses_at_once")
        {
            let problem =
                format!("queue {group:?} may be full; its new leader is waiting for its consumers to report");
            return Err(Error::Overloaded { problem, retry_after_ms: UNKNOWN_ROOM_RETRY_MS });
        }
        Err(Error::QueueFull { group: group.to_owned(), room })
    }

    /// True if any queue of the topic has yet to process the committed record that was first appended at this offset.
    /// Streams do not count, because they never settle a record. The replica must be serving.
    pub(crate) fn is_unfinished(&self, offset: Offset, topic: &TopicState) -> bool {
        let is_stream = |id| self.leader.as_ref().is_some_and(|leader| leader.is_stream(id));
        let mut settling = topic.queues.iter().filter(|queue| !is_stream(queue.id));
        // A queue's id is above the revisions of all images that are older than the queue, so the metadata lacks these queues.
        let mut newer = self.state.queue_ids().filter(|id| *id > topic.revision.0);

        settling.any(|queue| !self.state.is_open(queue.id) || self.state.is_unfinished(queue.id, offset))
            || newer.any(|id| self.state.is_unfinished(id, offset))
    }

    /// The control entry that announces a batch with copies of these records, by ascending offset.
    pub(crate) fn announce_copies(originals: &[u64]) -> Control {
        Control::Queues(announce_copies(originals))
    }

    /// The records of this log that the queues need; `None`: unknown, because a queue is about to begin or to go back.
    pub(super) fn needs<'a>(&'a self, topic: &'a TopicState, segments: &'a Segments) -> Option<Needs<'a>> {
        let has_queues = !topic.queues.is_empty() || self.state.queue_ids().next().is_some();
        let are_all_open = topic.queues.iter().all(|queue| self.state.is_open(queue.id));
        let is_steady = are_all_open && self.leader.as_ref().is_some_and(|leader| !leader.is_restarting());
        (is_steady || !has_queues).then(|| Needs::new(&self.state, topic, segments))
    }

    /// Notes below which location the records of each queue should be appended again.
    pub(super) fn set_pinning(&mut self, below_by_queue: &BTreeMap<u64, Offset>) {
        if let Some(leader) = &mut self.leader {
            self.needs_run |= leader.set_pinning(below_by_queue);
        }
    }
}

fn listing(topic: &TopicState) -> Listing<'_> {
    Listing { name: &topic.name, queues: &topic.queues, revision: topic.revision }
}

fn carry_out(quorum: QuorumId, outputs: Vec<Output>, turn: &mut Turn) {
    for output in outputs {
        match output {
            Output::Reply(id, outcome) => turn.reply(id, outcome),
            Output::Scan(scan) => turn.push_last(Effect::Scan(scan)),
            Output::Borrow(borrowing) => turn.push_last(Effect::Borrow(borrowing)),
            Output::Summaries(summaries) => turn.push_last(Effect::Queues { quorum, summaries }),
        }
    }
}
