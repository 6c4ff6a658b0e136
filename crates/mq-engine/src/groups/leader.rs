//! The leader of a coordinator in one term: it judges requests, and records what it decides as facts.
//!
//! The leader works on a *draft*: the committed state with all facts that it has recorded since. The draft ends with
//! the term, so nothing is ever rolled back. Its answers are provisional, and `coordinator` sends them once they are
//! true.

mod backups;
mod classic;
mod cuts;
mod heartbeats;
mod members;
mod migration;
mod mixed;
mod offsets;
mod queries;
mod rebalance;
mod room;
mod staging;
mod transactions;

use super::command::{Command, Fact, GroupFacts, GroupInfo};
use super::group::{Group, MemberState};
use super::patterns::{Budget, Patterns};
use super::state::State;
use super::validate::check_request;
use super::{Options, Reply, Request, STATE_BYTES_MAX};
use crate::RequestId;
use crate::api::Error;
use crate::controller::Image;
use crate::turn::{NO_LEADER_RETRY_MS, Turn};
use bytes::Bytes;
use classic::Barriers;
use heartbeats::Sessions;
use mq_types::{Index, Term};
use prost::Message;
use rebalance::Schedule;
use room::Payer;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How far the leader's clock advances from one turn to the next at most, in ms. During a longer gap the broker was
/// paused or stalled and could not have heard from any member.
const CLOCK_STEP_MS_MAX: u64 = 200;
/// After a longer gap between two turns, in ms, clients may have failed to reach this leader.
const PAUSE_MS_MIN: u64 = 1_000;
/// An entry ends with the decision that takes it beyond this size. A decision is never split.
const ENTRY_BYTES: usize = 256 << 10;
/// The memory that an answer is charged with, besides its encoded size.
const ANSWER_BYTES: usize = 256;
/// When a client should try again while the coordinator's memory is full, in ms.
const FULL_RETRY_MS: u32 = 5_000;
/// When a client should try again while its budget for patterns is spent, in ms.
const PATTERNS_RETRY_MS: u32 = 100;

/// The reply to a request, if the draft comes true.
pub(super) struct Answer {
    pub(super) id: RequestId,
    pub(super) outcome: Result<Reply, Error>,
    /// Whether the request has caused facts, and so may take effect after the term has ended.
    pub(super) has_facts: bool,
}

/// Facts for one entry, and the answers that rest on them or on earlier ones.
#[derive(Default)]
pub(super) struct Decisions {
    /// `None`: there are no new facts.
    pub(super) entry: Option<Bytes>,
    pub(super) answers: Vec<Answer>,
    pub(super) size_bytes: usize,
}

#[derive(Default)]
pub(super) struct Leader {
    pub(super) term: Term,
    pub(super) draft: State,
    options: Options,
    image: Arc<Image>,
    /// The revision of the last image that was searched for new cuts.
    cuts_checked_at: Index,
    wall_ms: i64,
    monotonic_ms: u64,
    /// For how long this leader has been able to hear from members. It never runs faster than their leases do.
    clock_ms: u64,
    /// When the term began or the last pause ended, on the monotonic clock.
    reachable_since_ms: u64,
    sessions: Sessions,
    schedule: Schedule,
    barriers: Barriers,
    payer: Payer,
    commit_hold: backups::CommitHold,
    /// Why a request was last refused for lack of room, until `coordinator` takes it for the log.
    pub(super) refusal: Option<String>,
    patterns: Patterns,
    /// What the requests of each user may spend on patterns until the next tick.
    pattern_budgets: BTreeMap<String, Budget>,
    /// The facts and answers for the next entry.
    facts: Vec<GroupFacts>,
    facts_bytes: usize,
    answers: Vec<Answer>,
    answers_bytes: usize,
    decided: Vec<Decisions>,
}

impl Leader {
    /// Begins a term. `committed` must include all entries of earlier terms.
    pub(super) fn new(term: Term, committed: &State, turn: &Turn) -> Leader {
        let mut options = turn.options.groups;
        options.state_bytes_max = options.state_bytes_max.min(STATE_BYTES_MAX);
        Leader {
            term,
            draft: committed.clone(),
            options,
            image: Arc::clone(&turn.image),
            wall_ms: turn.now.wall_ms,
            monotonic_ms: turn.now.monotonic_ms,
            reachable_since_ms: turn.now.monotonic_ms,
            clock_ms: if mq_types::planted!("new_coordinator_expires_all") { u32::MAX.into() } else { 0 },
            sessions: Sessions::of(committed),
            barriers: Barriers::of(committed),
            ..Leader::default()
        }
    }

    pub(super) fn begin_turn(&mut self, turn: &Turn) {
        let passed_ms = turn.now.monotonic_ms.saturating_sub(self.monotonic_ms);
        let counts_pauses = mq_types::planted!("pause_counts_as_silence");
        self.clock_ms += if counts_pauses { passed_ms } else { passed_ms.min(CLOCK_STEP_MS_MAX) };
        self.monotonic_ms = turn.now.monotonic_ms;
        if passed_ms >= PAUSE_MS_MIN {
            self.reachable_since_ms = self.monotonic_ms;
        }
        // With the time of a clock that was set back, retention would strike too early once the clock is set right.
        self.wall_ms = turn.expected_wall_ms.unwrap_or(turn.now.wall_ms);
        self.image = Arc::clone(&turn.image);
        self.follow_cuts();
    }

    pub(super) fn judge(&mut self, id: RequestId, charged_to: String, request: Request) {
        let facts_bytes = self.facts_bytes;
        self.begin_charge(charged_to, &request);
        let outcome = check_request(&request, &self.options).and_then(|()| self.decide(id, request));
        self.end_charge();
        if let Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS }) = &outcome {
            self.refusal = Some(problem.clone());
        }
        let has_facts = self.facts_bytes > facts_bytes;
        assert!(outcome.is_ok() || !has_facts, "a refused request has changed a group: {outcome:?}");
        if let Some(outcome) = outcome.transpose() {
            self.answer(Answer { id, outcome, has_facts });
        }
        self.end_decision();
    }

    /// The reply to a request; `None`: it is held.
    fn decide(&mut self, id: RequestId, request: Request) -> Result<Option<Reply>, Error> {
        Ok(Some(match request {
            Request::Heartbeat(heartbeat) => {
                return Ok(self.heartbeat(id, &heartbeat)?.map(Reply::Heartbeat));
            }
            Request::Commit(commit) => return self.commit(commit).map(Reply::Done).map(Some),
            Request::FetchOffsets(fetch) => Reply::Offsets(self.fetch_offsets(&fetch)?),
            Request::Seek(seek) => Reply::Changes(self.seek(seek)?),
            Request::Undo(undo) => Reply::Changes(self.undo(&undo)?),
            Request::History(history) => Reply::Changes(self.history(&history)?),
            Request::Describe(describe) => Reply::Group(self.describe(&describe.group, true)?),
            Request::List(list) => Reply::Groups(self.list(&list)?),
            Request::RemoveMember(remove) => Reply::Group(self.remove_on_request(&remove)?),
            Request::Delete(delete) => Reply::Group(self.delete(&delete)?),
            Request::DeleteOffsets(delete) => return self.delete_offsets(delete).map(Reply::Done).map(Some),
            Request::Transaction(asked) => self.decide_transaction(asked)?,
            Request::Join(join) => return self.join_classic(id, &join),
            Request::Sync(sync) => return self.sync(id, &sync),
            Request::ClassicHeartbeat(heartbeat) => {
                return self.classic_heartbeat(&heartbeat).map(Reply::Done).map(Some);
            }
            Request::ClassicLeave(leave) => return self.leave_classic(&leave).map(Reply::Done).map(Some),
        }))
    }

    /// Does what is due by time. Must follow the requests of the turn, whose heartbeats may prevent an expiry.
    pub(super) fn tick(&mut self) {
        self.expire_sessions();
        self.rebalance_due_groups();
        self.end_due_barriers();
        self.end_holds(self.clock_ms);
        self.pattern_budgets.clear();
        self.patterns.forget_unused(self.draft.groups.values().flat_map(|group| group.patterns()));
    }

    /// The memory of what [`Leader::take_decisions`] would return.
    pub(super) fn decided_bytes(&self) -> usize {
        self.facts_bytes + self.answers_bytes + self.decided.iter().map(|done| done.size_bytes).sum::<usize>()
    }

    /// All that was decided since the last call, in order.
    pub(super) fn take_decisions(&mut self) -> Vec<Decisions> {
        if !self.facts.is_empty() || !self.answers.is_empty() {
            self.end_entry();
        }
        std::mem::take(&mut self.decided)
    }

    fn record(&mut self, group: &str, fact: Fact) {
        self.draft.apply(group, &fact);
        self.facts_bytes += group.len() + fact.encoded_len();
        match self.facts.last_mut().filter(|last| last.group == group) {
            Some(last) => last.facts.push(fact.into()),
            None => self.facts.push(GroupFacts::new(group, [fact])),
        }
    }

    /// Records a change of the group's properties, which creates the group if need be.
    fn record_change(&mut self, group: &str, change: impl FnOnce(&mut GroupInfo)) {
        let mut info = self.draft.groups.get(group).map(|group| group.info).unwrap_or_default();
        info.changed_at_ms = self.wall_ms;
        change(&mut info);
        self.record(group, Fact::Group(info));
    }

    fn answer(&mut self, answer: Answer) {
        self.answers_bytes += ANSWER_BYTES + answer.outcome.as_ref().map_or(0, Reply::encoded_len);
        self.answers.push(answer);
    }

    fn end_decision(&mut self) {
        if self.facts_bytes >= ENTRY_BYTES {
            self.end_entry();
        }
    }

    fn end_entry(&mut self) {
        let command = Command::new(self.draft.metadata_seen, std::mem::take(&mut self.facts));
        self.decided.push(Decisions {
            entry: (!command.groups.is_empty()).then(|| command.encode_to_vec().into()),
            answers: std::mem::take(&mut self.answers),
            size_bytes: std::mem::take(&mut self.facts_bytes) + std::mem::take(&mut self.answers_bytes),
        });
    }

    fn group(&self, name: &str) -> Result<&Group, Error> {
        self.draft
            .groups
            .get(name)
            .map(Arc::as_ref)
            .ok_or_else(|| Error::UnknownGroup { group: name.to_owned() })
    }

    fn member(&self, group: &str, id: &str) -> Result<&MemberState, Error> {
        self.draft
            .groups
            .get(group)
            .and_then(|group| group.members.get(id))
            .ok_or_else(|| unknown_member(group, id))
    }

    /// Whether a topic that the image lacks is certainly none that a group knows and still needs.
    fn is_image_current(&self) -> bool {
        let is_new_enough = self.image.revision.0 >= self.draft.metadata_seen;
        self.image.is_known() && is_new_enough || mq_types::planted!("older_image_drops_offsets")
    }

    /// Notes that the next facts rest on the present image.
    fn rely_on_image(&mut self) {
        self.draft.metadata_seen = self.draft.metadata_seen.max(self.image.revision.0);
    }

    fn check_image(&self) -> Result<(), Error> {
        self.is_image_current().then_some(()).ok_or(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS })
    }
}

fn busy_with_patterns() -> Error {
    let problem =
        "the coordinator has spent its time for patterns of topics; use fewer and shorter ones".to_owned();
    Error::Overloaded { problem, retry_after_ms: PATTERNS_RETRY_MS }
}

fn unknown_member(group: &str, id: &str) -> Error {
    Error::UnknownMember { group: group.to_owned(), member: id.to_owned() }
}

/// Descriptions show member ids. Whoever joined under one would get its partitions, even without a right to them.
fn check_user(state: &MemberState, user: &str) -> Result<(), Error> {
    if state.member.profile.is_of_another_user(user) {
        return Err(fenced(state, "belongs to another user; give each consumer its own member id"));
    }
    Ok(())
}

fn fenced(state: &MemberState, problem: impl Into<String>) -> Error {
    Error::FencedMember {
        member: state.member.id.clone(),
        current_epoch: state.member.epoch,
        problem: problem.into(),
    }
}
