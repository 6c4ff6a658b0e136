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

use super::Replica;
use super::membership::{CAUGHT_UP_ENTRIES, DesiredMembers};
use crate::turn::Turn;
use mq_model::api::{Error, Reply, RequestId};
use mq_raft::{Member, Peer, Priority};
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, ReplicaId, Term};
use std::cmp::Reverse;

/// For how many ticks in a row the preferred leader must be up before leadership returns to it. A broker that crashes
/// at every start must not get any.
pub(crate) const PREFERRED_UP_TICKS: usize = 20;
/// How long after a transfer a leader that is still in office tries the next, in ms. Each try holds up writes. A
/// leader that is about to stop tries again as soon as it has appended what has waited.
const RETRY_MS: u64 = 5_000;
/// The wait doubles with each transfer that fails, up to this many ms.
const RETRY_MS_MAX: u64 = 60_000;
/// How long an operator's request waits for the new leader, in ms.
const REQUEST_TIMEOUT_MS: u64 = 3_000;
/// How soon an operator's request should be repeated if it cannot be carried out now, in ms.
const REQUEST_RETRY_MS: u32 = 500;
/// For how many ticks a deposed leader waits to learn what became of the entries that it has proposed.
const DEPOSED_TICKS_MAX: usize = 30;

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
        Some(if member.priority() < last.priority { Transfer { retry_ms: RETRY_MS, ..last } } else { last })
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

/// Elections.
impl Replica {
    /// The replica has just been accepted or started. The preferred leader campaigns without waiting for a
    /// timeout. A replica that is added later has no vote yet, and so does not.
    pub(super) fn campaign_if_preferred(&mut self) {
        if let Some(member) = &mut self.member
            && self.desired.preferred_leader() == Some(self.replica)
        {
            member.campaign_early(0);
        }
    }

    /// This broker is probably down.
    pub(crate) fn peer_down(&mut self, broker: BrokerId) {
        self.machine.partition_mut().into_iter().for_each(|partition| partition.queues.peer_down(broker));
        if self.is_awake() {
            self.member_down(broker);
        }
    }

    /// Tells Raft that this broker is probably down. If it has led, the other voters campaign in the order of the metadata.
    pub(super) fn member_down(&mut self, broker: BrokerId) {
        let Some(member) = &mut self.member else { return };
        let (down, mut up): (Vec<_>, Vec<_>) =
            member.voters().into_iter().partition(|id| id.broker() == broker);
        up.sort_by_key(|id| self.desired.rank(*id));
        let rank = up.iter().take_while(|id| **id != self.replica).count();
        for peer in down {
            member.peer_down(peer, rank);
        }
    }

    /// Stops waiting for the outcome of entries that this replica proposed before it was deposed, if no successor has
    /// settled them in time. Must be called at every tick.
    pub(super) fn expire_deposed_requests(&mut self, turn: &mut Turn) {
        let leads_in = self.member.as_ref().filter(|member| member.is_leader()).map(Member::term);
        let is_waiting = self.machine.oldest_pending_term().is_some_and(|term| Some(term) != leads_in);
        self.succession.deposed_ticks = if is_waiting { self.succession.deposed_ticks + 1 } else { 0 };
        if self.succession.deposed_ticks >= DEPOSED_TICKS_MAX {
            self.machine.give_up_pending(leads_in, turn);
        }
    }
}

/// Transfers that the leader decides on.
impl Replica {
    /// Takes the priority of this broker, and transfers leadership if a voter of higher priority can take over.
    pub(crate) fn give_way_to_fitter(&mut self, broker_priority: Priority, now_ms: u64) {
        let health = self.shown_health();
        let Some(member) = &mut self.member else { return };
        let priority = match health {
            ReplicaHealth::Damaged => broker_priority.min(Priority::Damaged),
            _ => broker_priority,
        };
        member.set_priority(priority);
        if priority < Priority::Normal
            && self.may_try_transfer(now_ms)
            && let Some(successor) = self.successors().iter().find(|peer| peer.priority > priority)
        {
            self.transfer(successor.replica, None, now_ms);
        }
    }

    /// Transfers leadership to the preferred leader, if that can take over and `transfers_left` allows one more. Must
    /// be called at every tick.
    pub(crate) fn give_way_to_preferred(&mut self, transfers_left: &mut usize, now_ms: u64) {
        let up_ticks = std::mem::take(&mut self.succession.preferred_up_ticks);
        let Some(member) = self.member.as_ref().filter(|member| member.is_leader() && !member.is_pinned())
        else {
            return;
        };
        let Some(preferred) = self.desired.preferred_leader().filter(|id| *id != self.replica) else {
            return;
        };
        let is_up =
            |peer: &Peer| peer.replica == preferred && peer.is_active() && peer.priority == Priority::Normal;
        if !member.peer(preferred).as_ref().is_some_and(is_up) {
            return;
        }
        self.succession.preferred_up_ticks = up_ticks.saturating_add(1);
        if up_ticks >= PREFERRED_UP_TICKS
            && *transfers_left > 0
            && self.may_try_transfer(now_ms)
            && self.successors().iter().any(is_up)
        {
            *transfers_left -= 1;
            self.transfer(preferred, None, now_ms);
        }
    }

    /// The preferred leader's broker has been up for [`PREFERRED_UP_TICKS`], while this replica slept.
    pub(crate) fn trust_preferred(&mut self) {
        self.succession.preferred_up_ticks = PREFERRED_UP_TICKS;
    }

    /// Whether this replica has leadership that it could still give away, or is giving it away now.
    pub(crate) fn has_leadership_to_hand_over(&self) -> bool {
        let Some(member) = &self.member else { return false };
        let could_lead =
            |peer: &Peer| is_available(peer) && member.membership().voters.contains(&peer.replica);
        let is_just_elected = member.is_leader() && !member.has_committed_in_term();
        member.is_transferring() || is_just_elected || member.peers().iter().any(could_lead)
    }

    fn may_try_transfer(&self, now_ms: u64) -> bool {
        let Some(member) = self.member.as_ref().filter(|member| member.is_leader()) else { return false };
        let is_due = member.priority() == Priority::Stopping
            || self.succession.paces(member).is_none_or(|last| now_ms >= last.began_ms + last.retry_ms);
        if member.priority() == Priority::DiskFull {
            // The writes that would let this leader serve, or finish a change of the members, may never find room.
            return is_due && !member.is_transferring() && self.succession.request.is_none();
        }
        is_due && self.status().serving && !self.is_changing(member)
    }

    /// Whether the leader or the members are being changed.
    fn is_changing(&self, member: &Member) -> bool {
        member.is_transferring() || member.is_membership_pending() || self.succession.request.is_some()
    }

    /// The voters that could take over from this leader at once, the best first. The one that lacks the fewest entries
    /// holds up writes for the shortest time, and is the least likely to need a corrupt entry of a damaged leader.
    fn successors(&self) -> Vec<Peer> {
        let Some(member) = &self.member else { return Vec::new() };
        let members = member.membership();
        let mut peers = member.peers();
        peers.retain(|peer| {
            // A voter that is about to lose its vote would have to pass leadership on again.
            let desired = &self.desired.voters; // empty without metadata
            let stays = desired.is_empty()
                || desired.contains(&peer.replica)
                || member.priority() == Priority::Stopping;
            // A replica that does not know yet that it is a voter does not campaign.
            let knows_that_it_votes =
                members.voters.contains(&peer.replica) && peer.committed >= members.conf_index;
            let has_caught_up = peer.matched.0.saturating_add(CAUGHT_UP_ENTRIES) >= member.commit().0;
            peer.is_active() && stays && knows_that_it_votes && has_caught_up
        });
        let failed = self.succession.tried_in(member.term()).map(|last| last.to);
        peers.sort_by_key(|peer| {
            (
                failed == Some(peer.replica),
                Reverse((peer.priority, peer.matched)),
                self.desired.rank(peer.replica),
            )
        });
        peers
    }

    fn transfer(&mut self, to: ReplicaId, request: Option<RequestId>, now_ms: u64) {
        let member = self.member.as_mut().expect("only a leader transfers leadership");
        let (term, priority) = (member.term(), member.priority());
        let retry_ms =
            self.succession.paces(member).map_or(RETRY_MS, |last| RETRY_MS_MAX.min(2 * last.retry_ms));
        self.succession.last_transfer = Some(Transfer { to, term, priority, began_ms: now_ms, retry_ms });
        self.succession.request = request;
        match request {
            Some(_) => member.transfer_and_pin_leader(to),
            None => member.transfer_leader(to),
        }
    }
}

/// Transfers that an operator asks for.
impl Replica {
    /// Takes a request to make the replica on this broker the leader; `None`: the best of the other replicas.
    pub(crate) fn request_transfer(
        &mut self,
        id: RequestId,
        to: Option<BrokerId>,
        validate_only: bool,
        turn: &mut Turn,
    ) {
        match self.choose_successor(to, turn) {
            Ok(to) if to != self.replica && !validate_only => {
                self.transfer(to, Some(id), turn.now.monotonic_ms);
            }
            Ok(to) => {
                if let Some(member) = self.member.as_mut().filter(|_| !validate_only) {
                    member.set_pinned(true);
                }
                turn.reply(id, Ok(Reply::Transferred { leader: to.broker() }));
            }
            Err(error) => turn.reply(id, Err(error)),
        }
    }

    fn choose_successor(&self, to: Option<BrokerId>, turn: &Turn) -> Result<ReplicaId, Error> {
        let status = self.status();
        let member = self.member.as_ref().filter(|_| status.serving && turn.image.is_known());
        let member = member.ok_or_else(|| turn.not_leader(status.leadership))?;
        if self.is_changing(member) {
            return Err(try_again("the partition's leader or its replicas are being changed".to_owned()));
        }
        if to == Some(self.replica.broker()) {
            return Ok(self.replica);
        }
        let is_meant = |id: ReplicaId| {
            id != self.replica && self.desired.voters.contains(&id) && to.is_none_or(|to| to == id.broker())
        };
        let is_fit = |peer: &Peer| peer.priority >= member.priority() && peer.priority > Priority::Stopping;
        if let Some(peer) = self.successors().iter().find(|peer| is_meant(peer.replica) && is_fit(peer)) {
            return Ok(peer.replica);
        }
        let invalid = |problem| Error::InvalidRequest { field: "to_broker_id", problem };
        let Some(meant) = self.desired.voters.iter().find(|id| is_meant(**id)) else {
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
                "broker {broker} is starting or stopping, or has a fault that health names"
            )),
        })
    }

    /// Forgets a transfer that has succeeded. Replies to the operator's request once
    /// a new leader is known, or the time is over.
    pub(crate) fn reply_to_transfer(&mut self, turn: &mut Turn) {
        let Some(transfer) = self.succession.last_transfer else { return };
        if self.member.as_ref().and_then(Member::leader) == Some(transfer.to) {
            self.succession.last_transfer = None;
        }
        let Some(id) = self.succession.request else { return };
        let (leadership, to) = (self.status().leadership, transfer.to.broker());
        let outcome = match leadership.leader.filter(|_| leadership.term > transfer.term) {
            Some(leader) if leader == transfer.to => Ok(Reply::Transferred { leader: to }),
            Some(other) => {
                Err(try_again(format!("broker {} was elected instead of broker {to}", other.broker())))
            }
            None if self.member.is_none() => Err(turn.not_leader(leadership)),
            None if turn.now.monotonic_ms < transfer.began_ms + REQUEST_TIMEOUT_MS => return,
            None => Err(try_again(format!("broker {to} has not taken over within {REQUEST_TIMEOUT_MS} ms"))),
        };
        self.succession.request = None;
        turn.reply(id, outcome);
    }
}

impl DesiredMembers {
    /// The replica that should lead; `None`: no metadata has arrived.
    pub(super) fn preferred_leader(&self) -> Option<ReplicaId> {
        self.assignment.replicas.first().map(|info| info.replica)
    }

    /// How many replicas come before this one in the metadata.
    fn rank(&self, replica: ReplicaId) -> usize {
        self.assignment.replicas.iter().take_while(|info| info.replica != replica).count()
    }
}

/// Whether a voter answers, and is not about to stop.
pub(super) fn is_available(voter: &Peer) -> bool {
    voter.is_active() && voter.priority > Priority::Stopping
}

fn try_again(problem: String) -> Error {
    Error::Overloaded { problem, retry_after_ms: REQUEST_RETRY_MS }
}
