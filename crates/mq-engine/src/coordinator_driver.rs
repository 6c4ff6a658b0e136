//! Runs a coordinator on the Raft log of its quorum: proposes the leader's facts, applies them, and sends its answers.
//!
//! Every answer, a refusal too, is sent only when two things are certain: all facts before it are committed, and no
//! other leader had served when it was decided. The commit of an entry from the same turn or a later one proves both. A
//! turn without an entry asks for a read index. So a deposed leader shows no stale offset and renews no lease.

use crate::Event;
use crate::limit_watch::Watch;
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::state_machine::{AppliedEntry, Context, StateMachine};
use crate::turn::Turn;
use crate::writes::Writes;
use bytes::Bytes;
use mq_groups::{Answer, Decisions, Leader, State};
use mq_model::Now;
use mq_model::api::{self, Error, NO_LEADER_RETRY_MS, RETRY_SOON_MS, RequestId};
use mq_model::groups::Request;
use mq_model::groups::facts::Command;
use mq_model::pressure::{StateBytes, StateKind};
use mq_model::wire::DecodeError;
use mq_raft::{Kind, Limits, PayloadCheck};
use mq_types::persist::{InstallSnapshot, ReplicaHealth, Snapshot};
use mq_types::{Body, EntryMeta, Index, Message, QuorumId, Term};
use std::collections::VecDeque;

/// How many bytes of facts and answers may wait for a majority. Beyond that, requests are refused.
const PENDING_BYTES_MAX: usize = 8 << 20;
/// What an entry costs in the log and in memory besides its body, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 64;
/// How often the log says at most that requests are refused for lack of room, in ms.
const REFUSAL_LOG_INTERVAL_MS: u64 = 60_000;

/// The entries since the last snapshot are in memory. So a slow log is replaced early: at this size, but only so often.
const EARLY_SNAPSHOT_BYTES_MIN: usize = 32 << 10;
const EARLY_SNAPSHOT_INTERVAL_MS: u64 = 60_000;

/// The snapshot that a new replica begins with.
pub(crate) fn empty_snapshot(index: Index) -> Snapshot {
    Snapshot { index, data: State::default().snapshot() }
}

/// One replica of a coordinator.
#[derive(Default)]
pub(crate) struct CoordinatorDriver {
    /// The state as of the last applied entry.
    committed: State,
    /// `None` unless this replica serves.
    leader: Option<Leader>,
    /// Requests that are not judged yet: those of this turn, and commits that a backup holds back.
    requests: Vec<NewRequest>,
    watch: Watch,
    /// When the log may next say that a request was refused, on the monotonic clock.
    next_refusal_ms: u64,
    is_tick_due: bool,
    /// The time by which retention is to judge in this turn.
    retention_due_ms: Option<i64>,
    /// Whether the wall clock has jumped forward, and this replica has not led since.
    was_clock_behind: bool,
    /// Answers that are not certain yet, the oldest first. All are of one term: before the replica serves in another,
    /// it applies an entry of that term, which settles them.
    pending: VecDeque<Pending>,
    needs_read_index: bool,
    /// The contexts of the last read index that was asked for, and of the last one that was confirmed.
    asked_context: u64,
    confirmed_context: u64,
    /// The size of the last snapshot, and of the entries since.
    snapshot_bytes: usize,
    log_bytes: usize,
    /// When the last snapshot was taken, on the monotonic clock.
    snapshot_at_ms: u64,
}

struct NewRequest {
    id: RequestId,
    /// The user whose share the request takes; empty: none.
    charged_to: String,
    request: Request,
}

struct Pending {
    term: Term,
    proof: Proof,
    answers: Vec<Answer>,
    size_bytes: usize,
}

/// What answers wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Entry(Index),
    /// The read index with this context, or a later one.
    ReadIndex(u64),
}

impl CoordinatorDriver {
    pub(crate) fn recover(snapshot: &[u8]) -> Result<CoordinatorDriver, DecodeError> {
        let mut coordinator = CoordinatorDriver::default();
        coordinator.load(snapshot)?;
        Ok(coordinator)
    }

    /// Lets the leader delete expired groups. `wall_ms` is `None` while the clock is not believed.
    pub(crate) fn apply_retention(&mut self, wall_ms: Option<i64>) {
        self.retention_due_ms = wall_ms.filter(|_| self.leader.is_some());
    }

    fn is_snapshot_due(&self, turn: &Turn) -> bool {
        let mut log_bytes_max = turn.options.groups.snapshot_interval_bytes;
        if turn.now.monotonic_ms >= self.snapshot_at_ms + EARLY_SNAPSHOT_INTERVAL_MS {
            log_bytes_max = log_bytes_max.min(EARLY_SNAPSHOT_BYTES_MIN);
        }
        self.log_bytes > log_bytes_max.max(self.snapshot_bytes)
    }

    fn load(&mut self, snapshot: &[u8]) -> Result<(), DecodeError> {
        let command = Command::from_bytes(snapshot)?;
        self.committed = State::default();
        self.snapshot_bytes = snapshot.len();
        self.log_bytes = 0;
        self.committed.apply_command(&command);
        Ok(())
    }

    fn follow_leadership(&mut self, status: &ReplicaStatus, turn: &mut Turn) {
        let serves_in = status.serving.then_some(status.leadership.term);
        if self.leader.as_ref().map(Leader::term) != serves_in {
            self.step_down(&turn.not_leader(status.leadership), turn);
            let begin = |term| Leader::new(term, &self.committed, turn.options.groups, &turn.image, turn.now);
            self.leader = serves_in.map(begin);
        }
    }

    /// Drops the draft, and refuses all waiting requests but those whose facts a successor may still commit.
    fn step_down(&mut self, refusal: &Error, turn: &mut Turn) {
        let Some(leader) = self.leader.take() else { return };
        let without_facts = self
            .pending
            .iter_mut()
            .flat_map(|pending| pending.answers.extract_if(.., |answer| !answer.has_facts));
        for id in without_facts.map(|answer| answer.id).chain(leader.held_requests()) {
            turn.reply(id, Err(refusal.clone()));
        }
        self.pending.retain(|pending| !pending.answers.is_empty());
        self.retention_due_ms = None;
    }

    fn fail_pending(&mut self, error: &Error, turn: &mut Turn) {
        for answer in self.pending.drain(..).flat_map(|pending| pending.answers) {
            turn.reply(answer.id, Err(error.clone()));
        }
    }

    /// Lets the leader judge the requests of this turn, and do what is due by time.
    fn decide(&mut self, quorum: QuorumId, is_tick_due: bool, turn: &mut Turn) -> Vec<Decisions> {
        let leader = self.leader.as_mut().expect("only a leader decides");
        // With the time of a clock that was set back, retention would strike too early once the clock is set right.
        let wall_ms = turn.expected_wall_ms.unwrap_or(turn.now.wall_ms);
        leader.begin_turn(&turn.image, Now { wall_ms, ..turn.now });
        leader.limit_growth(turn.check_may_grow(quorum, StateKind::Groups).err());
        // A release goes first, or the commits that wait for it would need another turn.
        self.requests
            .sort_by_key(|new| !matches!(&new.request, Request::Transaction(asked) if asked.is_release()));
        let pending_bytes: usize = self.pending.iter().map(|pending| pending.size_bytes).sum();
        for NewRequest { id, charged_to, request } in std::mem::take(&mut self.requests) {
            if leader.holds_back(&request) {
                self.requests.push(NewRequest { id, charged_to, request });
                continue;
            }
            let waiting_bytes = pending_bytes + leader.decided_bytes();
            if waiting_bytes < PENDING_BYTES_MAX {
                leader.judge(id, charged_to, request);
                continue;
            }
            leader.note_refused(&request);
            let problem = format!("{waiting_bytes} bytes wait for a majority of the coordinator's replicas");
            turn.reply(id, Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }));
        }
        if std::mem::take(&mut self.was_clock_behind) {
            leader.restart_retention();
        }
        if let Some(wall_ms) = self.retention_due_ms.take() {
            leader.apply_retention(wall_ms);
        }
        if turn.admission.stopping {
            leader.answer_held_requests(); // heartbeats are refused now, so no member may expire
        } else if is_tick_due {
            leader.tick();
        }
        leader.take_decisions()
    }

    /// Tells the operator of limits that are near or reached. Kafka's clients get no text with a refusal, and retry.
    fn report_limits(&mut self, quorum: QuorumId, turn: &mut Turn) {
        let (Some(leader), now_ms) = (&mut self.leader, turn.now.monotonic_ms) else { return };
        if self.watch.is_due(now_ms) {
            self.watch.tell(quorum, leader.near_limits(quorum), turn);
        }
        if let Some(problem) = leader.take_refusal().filter(|_| now_ms >= self.next_refusal_ms) {
            self.next_refusal_ms = now_ms + REFUSAL_LOG_INTERVAL_MS;
            turn.event(Event::CoordinatorFull { quorum, problem });
        }
    }
}

impl StateMachine for CoordinatorDriver {
    fn raft_options(&self) -> (Kind, Limits, PayloadCheck) {
        (Kind::Commands, Limits::PARTITION, check_payload)
    }

    fn recount(&self) {
        self.committed.recount();
    }

    /// A follower counts the leader's working copy too, since it may have to lead at any time.
    fn state_bytes(&self) -> StateBytes {
        let mut bytes = StateBytes::default();
        bytes[StateKind::Groups] = 2 * self.committed.memory_bytes() + self.snapshot_bytes + self.log_bytes;
        bytes
    }

    fn is_quiet(&self) -> bool {
        let holds_requests = |leader: &Leader| leader.held_requests().next().is_some();
        !self.has_proposals() && self.pending.is_empty() && !self.leader.as_ref().is_some_and(holds_requests)
    }

    fn request(&mut self, id: RequestId, request: api::Request, status: &ReplicaStatus, turn: &mut Turn) {
        match request {
            api::Request::Group { .. } if turn.admission.stopping && status.serving => {
                turn.reply(id, Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }));
            }
            api::Request::Group { charged_to, request, .. } => {
                self.requests.push(NewRequest { id, charged_to, request });
            }
            _ => turn.reply(id, Err(Error::MISROUTED)),
        }
    }

    fn has_proposals(&self) -> bool {
        !self.requests.is_empty() || self.is_tick_due
    }

    fn build_entries(&mut self, status: &ReplicaStatus, builder: &mut Option<EntryBuilder>, turn: &mut Turn) {
        self.follow_leadership(status, turn);
        let is_tick_due = std::mem::take(&mut self.is_tick_due);
        let Some(builder) = builder.as_mut().filter(|_| status.serving) else {
            for NewRequest { id, .. } in self.requests.drain(..) {
                turn.reply(id, Err(turn.not_leader(status.leadership)));
            }
            return;
        };
        let decided = self.decide(status.quorum, is_tick_due, turn);
        self.report_limits(status.quorum, turn);
        // Raft silently drops a read index whose messages are lost, so each tick asks again.
        let may_ask = is_tick_due || !decided.is_empty();
        for Decisions { entry, answers, size_bytes } in decided {
            let proof = match entry {
                Some(entry) => Proof::Entry(builder.push(Body::Command(entry))),
                None => Proof::ReadIndex(self.asked_context + 1),
            };
            self.pending.push_back(Pending { term: status.leadership.term, proof, answers, size_bytes });
        }
        let last = self.pending.back().map(|pending| pending.proof);
        self.needs_read_index =
            may_ask && matches!(last, Some(Proof::ReadIndex(context)) if context > self.confirmed_context);
    }

    fn proposed(&mut self, taken: bool, _status: &ReplicaStatus, _turn: &mut Turn) {
        assert!(
            taken,
            "Raft takes the entries of a leader that is not transferring; the draft has them already"
        );
    }

    fn apply(&mut self, meta: &EntryMeta, body: Option<&Body>, context: &mut Context) {
        let Context { status, turn, .. } = context;
        if self.oldest_pending_term().is_some_and(|term| term < meta.term) {
            // Terms do not fall within a log, so the entries that are still pending will never be committed.
            self.fail_pending(&turn.not_leader(status.leadership), turn);
        }
        self.log_bytes += ENTRY_OVERHEAD_BYTES;
        let Some(Body::Command(bytes)) = body else { return };
        self.log_bytes += bytes.len();
        match Command::from_bytes(bytes) {
            Ok(command) => self.committed.apply_command(&command),
            Err(error) => panic!("entry {} of quorum {} cannot be read: {error}", meta.index, status.quorum),
        }
        let is_proven =
            |pending: &Pending| (pending.term, pending.proof) == (meta.term, Proof::Entry(meta.index));
        if let Some(at) = self.pending.iter().position(is_proven) {
            send(self.pending.drain(..=at).flat_map(|pending| pending.answers), turn);
        }
    }

    fn snapshot_installed(&mut self, snapshot: InstallSnapshot, turn: &mut Turn) {
        self.give_up_pending(None, turn);
        let data = snapshot.image.expect("the install snapshot of a log of commands holds a state");
        self.load(&data).expect("`check_payload` refuses snapshots that do not decode");
    }

    fn encode_state(&self, _applied: Index) -> Option<Bytes> {
        Some(self.committed.snapshot())
    }

    fn adopt_state(&mut self, state: &Snapshot, later: &[AppliedEntry], context: &mut Context) -> bool {
        if self.load(&state.data).is_err() {
            return false;
        }
        for (meta, body) in later {
            self.apply(meta, body.as_ref(), context);
        }
        true
    }

    fn end_turn(&mut self, status: &ReplicaStatus, writes: &mut Writes, turn: &mut Turn) {
        self.follow_leadership(status, turn);
        let is_confirmed =
            |proof| matches!(proof, Proof::ReadIndex(context) if context <= self.confirmed_context);
        while let Some(pending) = self.pending.pop_front_if(|pending| is_confirmed(pending.proof)) {
            send(pending.answers, turn);
        }
        let may_write = !matches!(status.health, ReplicaHealth::Lost(_)) && !status.is_installing;
        if may_write && self.is_snapshot_due(turn) {
            let data = self.committed.snapshot();
            self.snapshot_bytes = data.len();
            self.log_bytes = 0;
            self.snapshot_at_ms = turn.now.monotonic_ms;
            writes.replace_log_with(Snapshot { index: status.applied, data });
        }
    }

    fn oldest_pending_term(&self) -> Option<Term> {
        self.pending.front().map(|pending| pending.term)
    }

    fn give_up_pending(&mut self, leads_in: Option<Term>, turn: &mut Turn) {
        if leads_in.is_none() || self.oldest_pending_term().is_some_and(|term| Some(term) != leads_in) {
            self.step_down(&Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }, turn);
            self.fail_pending(
                &Error::OutcomeUnknown { why: "the group's coordinator has lost its leadership" },
                turn,
            );
        }
    }

    fn abandon(&mut self, _quorum: QuorumId, turn: &mut Turn) {
        self.give_up_pending(None, turn); // `build_entries` refuses the requests that are not judged yet
    }

    fn clock_was_behind(&mut self, _status: &ReplicaStatus) {
        self.was_clock_behind = true;
    }

    fn tick(&mut self, _turn: &mut Turn) -> Vec<u64> {
        self.is_tick_due = self.leader.is_some();
        Vec::new()
    }

    fn read_index_to_ask(&mut self, _now_ms: u64) -> Option<u64> {
        std::mem::take(&mut self.needs_read_index).then(|| {
            self.asked_context += 1;
            self.asked_context
        })
    }

    fn read_index_confirmed(&mut self, context: u64, _index: Index) {
        // The replica asks for read indexes of its own, with higher contexts.
        if context <= self.asked_context {
            self.confirmed_context = self.confirmed_context.max(context);
        }
    }
}

fn send(answers: impl IntoIterator<Item = Answer>, turn: &mut Turn) {
    for answer in answers {
        turn.reply(answer.id, answer.outcome.map(api::Reply::Group));
    }
}

/// Refuses a peer's message with an entry or a snapshot that this version cannot read.
fn check_payload(message: &Message) -> Result<(), String> {
    if let Some(data) = message.snapshot.as_ref().and_then(|offered| offered.image.as_ref()) {
        Command::from_bytes(data).map_err(|error| format!("the install snapshot: {error}"))?;
    }
    for entry in &message.entries {
        if let Body::Command(bytes) = &entry.body {
            Command::from_bytes(bytes).map_err(|error| format!("entry {}: {error}", entry.index))?;
        }
    }
    Ok(())
}
