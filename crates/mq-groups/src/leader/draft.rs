//! The *draft* of a leader: the committed state, with all facts that the leader has recorded since.
//!
//! The draft ends with the term, so nothing is ever rolled back. Its answers are provisional: the replica sends them once
//! the facts before them are committed.

use super::refusals::unknown_member;
use crate::options::{Options, STATE_BYTES_MAX};
use crate::state::State;
use crate::state::group::{Group, MemberState};
use bytes::Bytes;
use mq_model::Now;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, RequestId};
use mq_model::groups::Reply;
use mq_model::groups::facts::{Command, Fact, GroupFacts, GroupInfo};
use mq_model::image::Image;
use mq_types::Term;
use prost::Message;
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

/// The user of the request that is being judged.
#[derive(Default)]
pub(crate) struct Payer {
    /// Empty: none.
    pub(crate) user: String,
    /// The request's group or transactional id, unless the user is charged for it already.
    pub(crate) new_name: Option<String>,
    /// The memory of `new_name` before the request.
    pub(crate) new_bytes: usize,
}

/// The reply to a request, if the draft comes true.
pub struct Answer {
    /// The request.
    pub id: RequestId,
    /// The reply, or the refusal.
    pub outcome: Result<Reply, Error>,
    /// Whether the request has caused facts, and so may take effect after the term has ended.
    pub has_facts: bool,
}

/// Facts for one entry, and the answers that rest on them or on earlier ones.
#[derive(Default)]
pub struct Decisions {
    /// The encoded facts; `None`: there are no new ones.
    pub entry: Option<Bytes>,
    /// The answers to send when the entry is committed.
    pub answers: Vec<Answer>,
    /// The memory that both take.
    pub size_bytes: usize,
}

/// What a leader has decided in its term, and the time and metadata by which it decides.
#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) term: Term,
    pub(crate) state: State,
    pub(crate) options: Options,
    pub(crate) image: Arc<Image>,
    pub(crate) wall_ms: i64,
    pub(crate) monotonic_ms: u64,
    /// For how long this leader has been able to hear from members. It never runs faster than their leases do.
    pub(crate) clock_ms: u64,
    /// When the term began or the last pause ended, on the monotonic clock.
    pub(crate) reachable_since_ms: u64,
    pub(crate) payer: Payer,
    /// Set while a broker of the coordinator has no memory for more state.
    pub(crate) growth_refusal: Option<Error>,
    /// The facts and answers for the next entry.
    facts: Vec<GroupFacts>,
    pub(crate) facts_bytes: usize,
    answers: Vec<Answer>,
    answers_bytes: usize,
    decided: Vec<Decisions>,
}

impl Draft {
    pub(crate) fn new(
        term: Term,
        committed: &State,
        mut options: Options,
        image: &Arc<Image>,
        now: Now,
    ) -> Draft {
        options.state_bytes_max = options.state_bytes_max.min(STATE_BYTES_MAX);
        Draft {
            term,
            state: committed.clone(),
            options,
            image: Arc::clone(image),
            wall_ms: now.wall_ms,
            monotonic_ms: now.monotonic_ms,
            reachable_since_ms: now.monotonic_ms,
            clock_ms: if mq_types::planted!("new_coordinator_expires_all") { u32::MAX.into() } else { 0 },
            ..Draft::default()
        }
    }

    pub(crate) fn advance_clocks(&mut self, now: Now) {
        let passed_ms = now.monotonic_ms.saturating_sub(self.monotonic_ms);
        let counts_pauses = mq_types::planted!("pause_counts_as_silence");
        self.clock_ms += if counts_pauses { passed_ms } else { passed_ms.min(CLOCK_STEP_MS_MAX) };
        self.monotonic_ms = now.monotonic_ms;
        if passed_ms >= PAUSE_MS_MIN {
            self.reachable_since_ms = self.monotonic_ms;
        }
        self.wall_ms = now.wall_ms;
    }

    /// The memory of what [`Draft::take_decisions`] would return.
    pub(crate) fn decided_bytes(&self) -> usize {
        self.facts_bytes + self.answers_bytes + self.decided.iter().map(|done| done.size_bytes).sum::<usize>()
    }

    /// All that was decided since the last call, in order.
    pub(crate) fn take_decisions(&mut self) -> Vec<Decisions> {
        if !self.facts.is_empty() || !self.answers.is_empty() {
            self.end_entry();
        }
        std::mem::take(&mut self.decided)
    }

    pub(crate) fn record(&mut self, group: &str, fact: Fact) {
        self.state.apply(group, &fact);
        self.facts_bytes += group.len() + fact.encoded_len();
        match self.facts.last_mut().filter(|last| last.group == group) {
            Some(last) => last.facts.push(fact.into()),
            None => self.facts.push(GroupFacts::new(group, [fact])),
        }
    }

    /// Records a change of the group's properties, which creates the group if need be.
    pub(crate) fn record_change(&mut self, group: &str, change: impl FnOnce(&mut GroupInfo)) {
        let mut info = self.state.groups.get(group).map(|group| group.info).unwrap_or_default();
        info.changed_at_ms = self.wall_ms;
        change(&mut info);
        self.record(group, Fact::Group(info));
    }

    pub(crate) fn answer(&mut self, answer: Answer) {
        self.answers_bytes += ANSWER_BYTES + answer.outcome.as_ref().map_or(0, Reply::encoded_len);
        self.answers.push(answer);
    }

    pub(crate) fn end_decision(&mut self) {
        if self.facts_bytes >= ENTRY_BYTES {
            self.end_entry();
        }
    }

    fn end_entry(&mut self) {
        let command = Command::new(self.state.metadata_seen, std::mem::take(&mut self.facts));
        self.decided.push(Decisions {
            entry: (!command.groups.is_empty()).then(|| command.encode_to_vec().into()),
            answers: std::mem::take(&mut self.answers),
            size_bytes: std::mem::take(&mut self.facts_bytes) + std::mem::take(&mut self.answers_bytes),
        });
    }

    pub(crate) fn group(&self, name: &str) -> Result<&Group, Error> {
        self.state
            .groups
            .get(name)
            .map(Arc::as_ref)
            .ok_or_else(|| Error::UnknownGroup { group: name.to_owned() })
    }

    pub(crate) fn member(&self, group: &str, id: &str) -> Result<&MemberState, Error> {
        self.state
            .groups
            .get(group)
            .and_then(|group| group.members.get(id))
            .ok_or_else(|| unknown_member(group, id))
    }

    /// Whether a topic that the image lacks is certainly none that a group knows and still needs.
    pub(crate) fn is_image_current(&self) -> bool {
        let is_new_enough = self.image.revision.0 >= self.state.metadata_seen;
        self.image.is_known() && is_new_enough || mq_types::planted!("older_image_drops_offsets")
    }

    /// Notes that the next facts rest on the present image.
    pub(crate) fn rely_on_image(&mut self) {
        self.state.metadata_seen = self.state.metadata_seen.max(self.image.revision.0);
    }

    /// Writes an entry after which [`Draft::check_image`] refuses images below this revision; 0 fences none.
    pub(crate) fn fence_older_images(&mut self, revision: u64) -> Result<(), Error> {
        if self.image.revision.0 < revision {
            return Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS });
        }
        if revision > 0 {
            self.rely_on_image();
            self.facts.push(GroupFacts::new("", []));
        }
        Ok(())
    }

    pub(crate) fn check_image(&self) -> Result<(), Error> {
        self.is_image_current().then_some(()).ok_or(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS })
    }
}
