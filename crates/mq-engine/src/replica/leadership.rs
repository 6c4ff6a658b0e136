//! Decides which replica of a quorum should lead, and moves leadership there.
//!
//! - A leader gives way at once to a voter of higher [`Priority`]: its own broker is about to stop, is drained, has a
//!   full disk, a wrong clock or a fault of its disk or network, or its log is damaged.
//! - A leader gives way to the *preferred leader*, the first replica in the metadata, once that has been up for a
//!   while. The engine spreads these transfers over time.
//! - An operator may name the leader. That leader is *pinned*: it does not give way to the preferred leader until its
//!   term ends or another replica becomes the preferred one.
//!
//! Requests that arrive during a transfer wait for its end. Then they are appended, or told who leads now.

use super::ReplicaStatus;
use super::core::Core;
use super::membership::CAUGHT_UP_ENTRIES;
use crate::turn::Turn;
use crate::wake_queue::PREFERRED_UP_TICKS;
use mq_model::api::{Error, Reply, RequestId};
use mq_raft::{Member, Peer, Priority};
use mq_types::persist::ReplicaHealth;
use mq_types::{Backoff, BrokerId, ReplicaId, Term};
use std::cmp::Reverse;

/// How long after a transfer a leader that is still in office tries the next, in ms. Each try holds up writes. A
/// leader that is about to stop tries again as soon as it has appended what has waited.
const TRANSFER_BACKOFF: Backoff = Backoff { first_ms: 5_000, max_ms: 60_000 };
/// How long an operator's request waits for the new leader, in ms.
const REQUEST_TIMEOUT_MS: u64 = 3_000;
/// How soon an operator's request should be repeated if it cannot be carried out now, in ms.
const REQUEST_RETRY_MS: u32 = 500;
/// For how many ticks a deposed leader waits to learn what became of the entries that it has proposed.
const DEPOSED_TICKS_MAX: usize = 30;
/// A successor that is at most so many entries behind another is as good. Under load, one broker's acknowledgements are a
/// sync ahead in all partitions at any moment, and that broker would inherit them all.
const KEEPING_UP_ENTRIES: u64 = 16;

/// What a replica remembers about passing on its leadership.
#[derive(Default)]
pub(super) struct Succession {
    last_transfer: Option<Transfer>,
    /// The operator's request that waits for the end of `last_transfer`.
    request: Option<RequestId>,
    /// For how many ticks in a row the preferred leader has answered this leader, and was fit to lead.
    preferred_up_ticks: usize,
    /// For how many ticks requests have waited whose entries are of a term in which this replica no longer leads.
    deposed_ticks: usize,
}

impl Succession {
    /// Whether no request waits for a reply.
    pub(super) fn is_quiet(&self) -> bool {
        self.request.is_none()
    }

    /// The last transfer, if it has failed and left this replica the leader of `term`. A successor that campaigns too
    /// late costs two terms.
    fn tried_in(&self, term: Term) -> Option<Transfer> {
        self.last_transfer.filter(|last| term.0 <= last.term.0 + 2)
    }

    /// The failed transfer that the next one waits for. If this leader has become less fit since, its clients may be
    /// waiting too, so earlier failures no longer count.
    fn paces(&self, member: &Member) -> Option<Transfer> {
        let last = self.tried_in(member.term())?;
        Some(if member.priority() < last.priority {
            Transfer { retry_ms: TRANSFER_BACKOFF.first_ms, ..last }
        } else {
            last
        })
    }

    /// The preferred leader's broker has been up for [`PREFERRED_UP_TICKS`], while this replica slept.
    pub(super) fn trust_preferred(&mut self) {
        self.preferred_up_ticks = PREFERRED_UP_TICKS;
    }

    /// Whether a transfer was begun whose end has not been seen.
    pub(super) fn has_transfer(&self) -> bool {
        self.last_transfer.is_some()
    }

    /// Stops waiting for the outcome of entries that this replica proposed before it was deposed, if no successor has
    /// settled them in time. Must be called at every tick.
    pub(super) fn expire_deposed_requests(&mut self, core: &mut Core, turn: &mut Turn) {
        let leads_in = core.member.as_ref().filter(|member| member.is_leader()).map(Member::term);
        let is_waiting = core.machine.oldest_pending_term().is_some_and(|term| Some(term) != leads_in);
        self.deposed_ticks = if is_waiting { self.deposed_ticks + 1 } else { 0 };
        if self.deposed_ticks >= DEPOSED_TICKS_MAX {
            core.machine.give_up_pending(leads_in, turn);
        }
    }

    /// Takes the priority of this broker, and transfers leadership if a voter of higher priority can take over.
    pub(super) fn give_way_to_fitter(
        &mut self,
        core: &mut Core,
        status: &ReplicaStatus,
        broker_priority: Priority,
        now_ms: u64,
    ) {
        let Some(member) = &mut core.member else { return };
        let priority = match status.health {
            ReplicaHealth::Damaged => broker_priority.min(Priority::Damaged),
            _ => broker_priority,
        };
        member.set_priority(priority);
        if priority < Priority::Normal
            && self.may_try_transfer(core, status, now_ms)
            && let Some(successor) = self.successors(core).iter().find(|peer| peer.priority > priority)
        {
            self.transfer(core, successor.replica, None, now_ms);
        }
    }

    /// Transfers leadership to the preferred leader, if that can take over and `transfers_left` allows one more. Must
    /// be called at every tick.
    pub(super) fn give_way_to_preferred(
        &mut self,
        core: &mut Core,
        status: &ReplicaStatus,
        transfers_left: &mut usize,
        now_ms: u64,
    ) {
        let up_ticks = std::mem::take(&mut self.preferred_up_ticks);
        let Some(member) = core.member.as_ref().filter(|member| member.is_leader() && !member.is_pinned())
        else {
            return;
        };
        let Some(preferred) = core.desired.preferred_leader().filter(|id| *id != core.replica) else {
            return;
        };
        let is_up =
            |peer: &Peer| peer.replica == preferred && peer.is_active() && peer.priority == Priority::Normal;
        if !member.peer(preferred).as_ref().is_some_and(is_up) {
            return;
        }
        self.preferred_up_ticks = up_ticks.saturating_add(1);
        if up_ticks >= PREFERRED_UP_TICKS
            && *transfers_left > 0
            && self.may_try_transfer(core, status, now_ms)
            && self.successors(core).iter().any(is_up)
        {
            *transfers_left -= 1;
            self.transfer(core, preferred, None, now_ms);
        }
    }

    fn may_try_transfer(&self, core: &Core, status: &ReplicaStatus, now_ms: u64) -> bool {
        let Some(member) = core.member.as_ref().filter(|member| member.is_leader()) else { return false };
        let is_due = member.priority() == Priority::Stopping
            || self.paces(member).is_none_or(|last| now_ms >= last.began_ms + last.retry_ms);
        if member.priority() == Priority::DiskFull {
            // The writes that would let this leader serve, or finish a change of the members, may never find room.
            return is_due && !member.is_transferring() && self.request.is_none();
        }
        is_due && status.serving && !self.is_changing(member)
    }

    /// Whether the leader or the members are being changed.
    fn is_changing(&self, member: &Member) -> bool {
        member.is_transferring() || member.is_membership_pending() || self.request.is_some()
    }

    /// The voters that could take over from this leader at once, the best first. The one that lacks the fewest entries
    /// holds up writes for the shortest time, and is the least likely to need a corrupt entry of a damaged leader.
    /// Among those that keep up, the rank decides.
    fn successors(&self, core: &Core) -> Vec<Peer> {
        let Some(member) = &core.member else { return Vec::new() };
        let members = member.membership();
        let mut peers = member.peers();
        peers.retain(|peer| {
            // A voter that is about to lose its vote would have to pass leadership on again.
            let desired = &core.desired.voters; // empty without metadata
            let stays = desired.is_empty()
                || desired.contains(&peer.replica)
                || member.priority() == Priority::Stopping;
            // A replica that does not know yet that it is a voter does not campaign.
            let knows_that_it_votes =
                members.voters.contains(&peer.replica) && peer.committed >= members.conf_index;
            let has_caught_up = peer.matched.0.saturating_add(CAUGHT_UP_ENTRIES) >= member.commit().0;
            peer.is_active() && stays && knows_that_it_votes && has_caught_up
        });
        let failed = self.tried_in(member.term()).map(|last| last.to);
        let ignored_count = if core.health == ReplicaHealth::Damaged { 0 } else { KEEPING_UP_ENTRIES };
        let newest = peers.iter().map(|peer| peer.matched.0).max().unwrap_or_default();
        peers.sort_by_key(|peer| {
            let lag = (newest - peer.matched.0).saturating_sub(ignored_count);
            let rank = core.desired.rank(core.quorum, peer.replica);
            (failed == Some(peer.replica), Reverse(peer.priority), lag, rank)
        });
        peers
    }

    fn transfer(&mut self, core: &mut Core, to: ReplicaId, request: Option<RequestId>, now_ms: u64) {
        core.propose_deferred();
        let member = core.member.as_mut().expect("only a leader transfers leadership");
        let (term, priority) = (member.term(), member.priority());
        let retry_ms = TRANSFER_BACKOFF.next_ms(self.paces(member).map_or(0, |last| last.retry_ms));
        self.last_transfer = Some(Transfer { to, term, priority, began_ms: now_ms, retry_ms });
        self.request = request;
        match request {
            Some(_) => member.transfer_and_pin_leader(to),
            None => member.transfer_leader(to),
        }
    }

    /// Takes a request to make the replica on this broker the leader; `None`: the best of the other replicas.
    pub(super) fn request_transfer(
        &mut self,
        core: &mut Core,
        status: &ReplicaStatus,
        id: RequestId,
        to: Option<BrokerId>,
        validate_only: bool,
        turn: &mut Turn,
    ) {
        match self.choose_successor(core, status, to, turn) {
            Ok(to) if to != core.replica && !validate_only => {
                self.transfer(core, to, Some(id), turn.now.monotonic_ms);
            }
            Ok(to) => {
                if let Some(member) = core.member.as_mut().filter(|_| !validate_only) {
                    member.set_pinned(true);
                }
                turn.reply(id, Ok(Reply::Transferred { leader: to.broker() }));
            }
            Err(error) => turn.reply(id, Err(error)),
        }
    }

    fn choose_successor(
        &self,
        core: &Core,
        status: &ReplicaStatus,
        to: Option<BrokerId>,
        turn: &Turn,
    ) -> Result<ReplicaId, Error> {
        let member = core.member.as_ref().filter(|_| status.serving && turn.image.is_known());
        let member = member.ok_or_else(|| turn.not_leader(status.leadership))?;
        if self.is_changing(member) {
            return Err(try_again("the partition's leader or its replicas are being changed".to_owned()));
        }
        if to == Some(core.replica.broker()) {
            return Ok(core.replica);
        }
        let is_meant = |id: ReplicaId| {
            id != core.replica && core.desired.voters.contains(&id) && to.is_none_or(|to| to == id.broker())
        };
        let is_fit = |peer: &Peer| peer.priority >= member.priority() && peer.priority > Priority::Stopping;
        if let Some(peer) = self.successors(core).iter().find(|peer| is_meant(peer.replica) && is_fit(peer)) {
            return Ok(peer.replica);
        }
        let invalid = |problem| Error::InvalidRequest { field: "to_broker_id", problem };
        let Some(meant) = core.desired.voters.iter().find(|id| is_meant(**id)) else {
            return Err(match to {
                Some(to) if !turn.image.brokers.contains_key(&to) => {
                    Error::UnknownBroker { broker: to.0.into() }
                }
                Some(to) => {
                    invalid(format!("broker {to} has no replica of the partition; move one there first"))
                }
                None => invalid("the partition has no other replica; add one first".to_owned()),
            });
        };
        let broker = meant.broker();
        Err(match member.peers().iter().find(|peer| peer.replica == *meant && peer.is_active()) {
            None => try_again(format!("broker {broker} does not answer the partition's leader")),
            Some(peer) if is_fit(peer) => {
                let lag = member.last_index().0 - peer.matched.0;
                try_again(format!("broker {broker} is still catching up, and lacks {lag} entries"))
            }
            Some(peer) if peer.is_disk_full() => {
                invalid(format!("the disk of broker {broker} is full; choose another broker"))
            }
            Some(peer) if peer.priority == Priority::Damaged => {
                invalid(format!("the replica on broker {broker} is damaged; choose another broker"))
            }
            Some(_) if turn.image.drained.contains_key(&broker) => {
                invalid(format!("broker {broker} is drained; undrain it first, or choose another broker"))
            }
            Some(_) => try_again(format!(
                "broker {broker} is starting or stopping, or has a fault that cluster health reports"
            )),
        })
    }

    /// Forgets a transfer that has succeeded. Replies to the operator's request once
    /// a new leader is known, or the time is over.
    pub(super) fn reply_to_transfer(&mut self, core: &Core, status: &ReplicaStatus, turn: &mut Turn) {
        let Some(transfer) = self.last_transfer else { return };
        if core.member.as_ref().and_then(Member::leader) == Some(transfer.to) {
            self.last_transfer = None;
        }
        let Some(id) = self.request else { return };
        let (leadership, to) = (status.leadership, transfer.to.broker());
        let outcome = match leadership.leader.filter(|_| leadership.term > transfer.term) {
            Some(leader) if leader == transfer.to => Ok(Reply::Transferred { leader: to }),
            Some(other) => {
                Err(try_again(format!("broker {} was elected instead of broker {to}", other.broker())))
            }
            None if core.member.is_none() => Err(turn.not_leader(leadership)),
            None if turn.now.monotonic_ms < transfer.began_ms + REQUEST_TIMEOUT_MS => return,
            None => Err(try_again(format!("broker {to} has not taken over within {REQUEST_TIMEOUT_MS} ms"))),
        };
        self.request = None;
        turn.reply(id, outcome);
    }
}

/// A transfer of leadership from this replica.
#[derive(Clone, Copy)]
struct Transfer {
    to: ReplicaId,
    /// The term in which this replica led.
    term: Term,
    /// The priority that this replica had.
    priority: Priority,
    /// When the transfer began, on the monotonic clock.
    began_ms: u64,
    /// How long after its beginning the next transfer may be tried, in ms.
    retry_ms: u64,
}

fn try_again(problem: String) -> Error {
    Error::Overloaded { problem, retry_after_ms: REQUEST_RETRY_MS }
}
