//! The leader of a coordinator in one term: it hands each request to its rule, and does what is due by time.
//!
//! A rule gets the `Draft`, in which it records what it decides. Only the rules that concern members also get `Membership`.

mod backups;
mod cuts;
pub(crate) mod draft;
mod keys;
mod membership;
mod offsets;
mod positions;
mod queries;
mod refusals;
mod retention;
mod room;
mod self_assigned;
mod staging;
mod transactions;
mod versions;

use crate::options::Options;
use crate::state::State;
use crate::validate::check_request;
use backups::{CommitHold, load_group, save_groups};
use cuts::follow_cuts;
use draft::{Answer, Decisions, Draft};
use keys::KeyRules;
use membership::Membership;
use membership::barriers::end_due_barriers;
use membership::classic::{classic_heartbeat, join_classic, leave_classic, sync_classic};
use membership::heartbeats::{answer_heartbeat, expire_sessions};
use membership::members::remove_on_request;
use membership::rebalance::rebalance_due_groups;
use membership::replies::end_holds;
use membership::sessions::note_alive;
use mq_model::Now;
use mq_model::api::{Error, RequestId};
use mq_model::groups::{Action, Reply, Request, TransactionRequest};
use mq_model::image::Image;
use mq_model::shares::Warning;
use mq_types::{Index, QuorumId, Term};
use offsets::{commit_offsets, delete_offsets, delete_on_request, seek_offsets, undo_seek};
use positions::lowest_positions;
use queries::{describe_group, fetch_offsets, list_groups, list_history};
use refusals::FULL_RETRY_MS;
use retention::{apply_retention, restart_retention};
use self_assigned::{answer_self_assigned, check_not_self_assigned, expire_self_assigned};
use staging::{end_staged, list_staged, stage_offsets};
use std::sync::Arc;
use transactions::{
    complete, describe_transaction, end_transaction, enlist_participants, init_producer, list_transactions,
    overdue_transactions,
};

/// The leader of a coordinator in one term.
pub struct Leader {
    draft: Draft,
    membership: Membership,
    commit_hold: CommitHold,
    keys: KeyRules,
    /// The revision of the last image that was searched for new cuts.
    cuts_checked_at: Index,
    /// Why a request was last refused for lack of room.
    refusal: Option<String>,
}

impl Leader {
    /// Begins a term. `committed` must include all entries of earlier terms.
    pub fn new(term: Term, committed: &State, options: Options, image: &Arc<Image>, now: Now) -> Leader {
        let draft = Draft::new(term, committed, options, image, now);
        Leader {
            keys: KeyRules::new(&draft),
            draft,
            membership: Membership::of(committed),
            commit_hold: CommitHold::default(),
            cuts_checked_at: Index(0),
            refusal: None,
        }
    }

    /// The term in which it leads.
    pub fn term(&self) -> Term {
        self.draft.term
    }

    /// The state with all that this leader has decided, committed or not.
    pub fn draft(&self) -> &State {
        &self.draft.state
    }

    /// Takes the time and the metadata of a turn.
    pub fn begin_turn(&mut self, image: &Arc<Image>, now: Now) {
        let Leader { draft, membership, .. } = self;
        draft.advance_clocks(now);
        draft.image = Arc::clone(image);
        if image.revision > self.cuts_checked_at {
            self.cuts_checked_at = image.revision;
            follow_cuts(draft, membership);
        }
    }

    /// Sets the refusal for requests that would make the state grow; `None`: the brokers have memory for them.
    pub fn limit_growth(&mut self, refusal: Option<Error>) {
        self.draft.growth_refusal = refusal;
    }

    /// Whether a request must wait for a backup. Otherwise the caller must have it judged at once.
    pub fn holds_back(&mut self, request: &Request) -> bool {
        self.commit_hold.holds_back(request, self.draft.monotonic_ms)
    }

    /// Decides on a request, within the share of the user that it is charged to.
    pub fn judge(&mut self, id: RequestId, charged_to: String, request: Request) {
        let facts_bytes = self.draft.facts_bytes;
        self.draft.begin_charge(charged_to, &request);
        let outcome = check_request(&request, &self.draft.options).and_then(|()| self.decide(id, request));
        self.draft.end_charge();

        if let Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS }) = &outcome {
            self.refusal = Some(problem.clone());
        }
        let has_facts = self.draft.facts_bytes > facts_bytes;
        assert!(outcome.is_ok() || !has_facts, "a refused request has changed a group: {outcome:?}");
        if let Some(outcome) = outcome.transpose() {
            self.draft.answer(Answer { id, outcome, has_facts });
        }
        self.draft.end_decision();
    }

    /// Takes a request that is refused unread. A heartbeat still shows that its member is alive.
    pub fn note_refused(&mut self, request: &Request) {
        let Leader { draft, membership, .. } = self;
        match request {
            Request::Heartbeat(heartbeat) => note_alive(draft, membership, heartbeat),
            Request::ClassicHeartbeat(heartbeat) => drop(classic_heartbeat(draft, membership, heartbeat)),
            _ => {}
        }
    }

    /// The reply to a request; `None`: it is held.
    fn decide(&mut self, id: RequestId, request: Request) -> Result<Option<Reply>, Error> {
        let Leader { draft, membership, .. } = self;
        check_not_self_assigned(draft, &request)?;
        backups::check_hand_over(draft, &request)?;
        versions::check_offsets_version(draft, &request)?;
        Ok(Some(match request {
            Request::Heartbeat(heartbeat) => {
                return Ok(answer_heartbeat(draft, membership, id, &heartbeat)?.map(Reply::Heartbeat));
            }
            Request::Commit(commit) => commit_offsets(draft, membership, commit).map(Reply::Done)?,
            Request::FetchOffsets(fetch) => Reply::Offsets(fetch_offsets(draft, &fetch)?),
            Request::Seek(seek) => Reply::Changes(seek_offsets(draft, seek)?),
            Request::Undo(undo) => Reply::Changes(undo_seek(draft, &undo)?),
            Request::History(history) => Reply::Changes(list_history(draft, &history)?),
            Request::Describe(describe) => {
                let mut described = describe_group(draft, membership, &describe.group, true)?;
                described.offsets_version = versions::offsets_version(draft, &describe.group);
                Reply::Group(described)
            }
            Request::List(list) => Reply::Groups(list_groups(draft, membership, &list)?),
            Request::LowestPositions(asked) => Reply::Positions(lowest_positions(draft, &asked)),
            Request::RemoveMember(remove) => Reply::Group(remove_on_request(draft, membership, &remove)?),
            Request::Delete(delete) => Reply::Group(delete_on_request(draft, membership, &delete)?),
            Request::DeleteOffsets(delete) => delete_offsets(draft, membership, delete).map(Reply::Done)?,
            Request::Transaction(asked) => self.decide_transaction(asked)?,
            Request::SelfAssigned(asked) => Reply::Roster(answer_self_assigned(draft, membership, asked)?),
            Request::Join(join) => return join_classic(draft, membership, id, &join),
            Request::Sync(sync) => return sync_classic(draft, membership, id, &sync),
            Request::ClassicHeartbeat(heartbeat) => {
                classic_heartbeat(draft, membership, &heartbeat).map(Reply::Done)?
            }
            Request::ClassicLeave(leave) => leave_classic(draft, membership, &leave).map(Reply::Done)?,
        }))
    }

    fn decide_transaction(&mut self, request: TransactionRequest) -> Result<Reply, Error> {
        let Leader { draft, membership, commit_hold, keys, .. } = self;
        let TransactionRequest { name, action } = request;
        // With an old image, the partitions of a new topic would pass for purged ones, and get no marker.
        draft.check_image()?;
        let unknown = || Error::Unimplemented { what: "this request of a transaction".to_owned() };
        match action.ok_or_else(unknown)? {
            Action::Init(init) => init_producer(draft, &name, &init),
            Action::Enlist(enlist) => enlist_participants(draft, &name, enlist),
            Action::End(end) => end_transaction(draft, &name, &end),
            Action::Complete(marker) => {
                if let Some(key) = complete(draft, &name, marker) {
                    keys.transaction_ended(draft, key, marker);
                }
                Ok(Reply::Done(()))
            }
            Action::Claim(claim) => Ok(Reply::Key(Box::new(keys.claim(draft, &name, *claim)?))),
            Action::Settle(settle) => Ok(Reply::Key(Box::new(keys.settle(draft, &name, settle)))),
            Action::Keys(requests) => keys.settle_and_claim(draft, requests).map(Reply::Keys),
            Action::Overdue(()) => Ok(Reply::Endings(overdue_transactions(draft, &name))),
            Action::Describe(()) => Ok(Reply::Transactions(describe_transaction(draft, name))),
            Action::List(()) => Ok(Reply::Transactions(list_transactions(draft, &name))),
            Action::ListStaged(()) => Ok(Reply::Endings(list_staged(draft))),
            Action::Hold(hold) => {
                draft.fence_older_images(hold.fenced_revision)?;
                Ok(Reply::Held(commit_hold.begin(draft, hold)))
            }
            Action::Release(backup) => commit_hold.release(backup).map(|()| Reply::Released(draft.term.0)),
            Action::SaveGroups(()) => Ok(Reply::Saved(save_groups(draft, &name))),
            Action::LoadGroup(saved) => load_group(draft, &name, saved).map(Reply::Done),
            Action::StageOffsets(stage) => stage_offsets(draft, membership, stage),
            Action::Mark(marker) => {
                end_staged(draft, &name, marker);
                Ok(Reply::Done(()))
            }
        }
    }

    /// Does what is due by time. Must follow the requests of the turn, whose heartbeats may prevent an expiry.
    pub fn tick(&mut self) {
        let Leader { draft, membership, keys, .. } = self;
        keys.tick(draft);
        expire_sessions(draft, membership);
        expire_self_assigned(draft, membership);
        rebalance_due_groups(draft, membership);
        end_due_barriers(draft, membership);
        end_holds(draft, membership, draft.clock_ms);
        membership.pattern_budgets.clear();
        membership.patterns.forget_unused(draft.state.groups.values().flat_map(|group| group.patterns()));
    }

    /// Answers all held requests, and lets no member expire.
    pub fn answer_held_requests(&mut self) {
        end_holds(&mut self.draft, &mut self.membership, u64::MAX);
    }

    /// The requests whose replies wait for news.
    pub fn held_requests(&self) -> impl Iterator<Item = RequestId> {
        self.membership.sessions.held().map(|(_, _, held)| held.id)
    }

    /// Deletes the groups and transactional ids that have not been used for too long, by a wall clock that is believed.
    pub fn apply_retention(&mut self, wall_ms: i64) {
        apply_retention(&mut self.draft, &mut self.membership, wall_ms);
    }

    /// Lets the retention of all groups begin now, because the stored times may be too early.
    pub fn restart_retention(&mut self) {
        restart_retention(&mut self.draft);
    }

    /// The memory of what [`Leader::take_decisions`] would return.
    pub fn decided_bytes(&self) -> usize {
        self.draft.decided_bytes()
    }

    /// All that was decided since the last call, in order.
    pub fn take_decisions(&mut self) -> Vec<Decisions> {
        self.draft.take_decisions()
    }

    /// Why a request was last refused for lack of room, if one was since the last call.
    pub fn take_refusal(&mut self) -> Option<String> {
        self.refusal.take()
    }

    /// The limits of this coordinator that are near.
    pub fn near_limits(&self, quorum: QuorumId) -> Vec<Warning> {
        let mut warnings = self.draft.near_limits(quorum);
        let subject = self.draft.subject("idempotency keys", quorum);
        warnings.extend(self.keys.warning(&self.draft, subject));
        warnings
    }
}
