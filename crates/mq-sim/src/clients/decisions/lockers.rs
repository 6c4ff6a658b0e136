//! The members of a self-assigned group, who all want the same partition. They change their connections, and some of their
//! requests are stuck in a broker for a while.
//!
//! - P1: no two members trust a lock on the partition at the same time.
//! - P2: no commit is taken while another member trusts its lock.
//! - P3: a member that never leaves is listed while its session lasts.
//! - P4: when all members have fallen silent, the list becomes empty and a newcomer gets the lock.

use super::{DecisionCall, TOPIC_ID, Turn};
use crate::client_api::ClientRequest;
use crate::sometimes;
use crate::time::US_PER_MS_MIN;
use mq_model::api::{self, Outcome};
use mq_model::groups::{
    MemberAction, PartitionLocks, PartitionOffset, Positions, Profile, Reply, Request, SelfAssigned,
    Subscription, TopicPartition,
};
use mq_types::PartitionId;
use std::ops::Range;

const GROUP: &str = "lockers";
const MEMBERS_COUNT: usize = 3;
/// The member that never leaves, and the one that comes at the end.
const STEADY: usize = 0;
const NEWCOMER: usize = MEMBERS_COUNT;
/// For how long the coordinator keeps a lock or a session, in ms.
const TIMEOUT_MS: u32 = 2_500;
/// For how long after sending its request a member relies on either, in ms. The coordinator's clock may run fast.
const TRUSTED_MS: i64 = TIMEOUT_MS as i64 * US_PER_MS_MIN as i64 / 1_000 - 10;
const STUCK_MS_MAX: u64 = 1_200;

#[derive(Debug)]
pub(in crate::clients) struct Call {
    member: usize,
    action: MemberAction,
    sent_at_ms: i64,
}

#[derive(Debug, Default)]
struct Member {
    reconnections_count: u64,
    sequence: u64,
    /// The sequence number of the last unlock. The member ignores the grants of earlier requests.
    unlocked_at: u64,
    /// When the member has trusted its lock without a break, and when it has been sure to be listed.
    trusted_ms: Range<i64>,
    listed_ms: Range<i64>,
}

#[derive(Default)]
pub(super) struct Lockers {
    members: [Member; MEMBERS_COUNT + 1],
    /// Each request with the time at which its broker passes it on.
    stuck: Vec<(i64, Call)>,
    has_begun: bool,
    is_list_empty_at_last: bool,
    has_newcomer_locked: bool,
}

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC_ID, PartitionId(0))
}

fn extend(known_ms: &mut Range<i64>, now_ms: i64, sent_at_ms: i64) {
    if !known_ms.contains(&now_ms) {
        known_ms.start = now_ms;
    }
    known_ms.end = known_ms.end.max(sent_at_ms + TRUSTED_MS);
}

impl Member {
    fn unlock(&mut self) -> MemberAction {
        let locks = self.next_locks();
        self.unlocked_at = locks.sequence;
        self.trusted_ms = 0..0;
        MemberAction::Unlock(locks)
    }

    fn next_locks(&mut self) -> PartitionLocks {
        self.sequence += 1;
        PartitionLocks {
            partitions: vec![partition()],
            connection: self.reconnections_count + 1,
            sequence: self.sequence,
        }
    }
}

impl Lockers {
    /// Only runs with other groups have coordinators.
    pub(super) fn act(&mut self, turn: &mut Turn) {
        let Some(quorum) = turn.image.coordinator_of(GROUP) else { return };
        self.has_begun = true;
        let member =
            if turn.is_draining { NEWCOMER } else { turn.random.below(MEMBERS_COUNT as u64) as usize };
        let action = if !turn.is_draining && turn.random.one_in(12) {
            self.abandon_connection(member, turn.now_ms)
        } else {
            self.choose_action(member, turn)
        };
        let stuck_ms = if turn.random.one_in(3) { turn.random.below(STUCK_MS_MAX) as i64 } else { 0 };
        self.stuck.push((turn.now_ms + stuck_ms, Call { member, action, sent_at_ms: turn.now_ms }));

        for (_, call) in self.stuck.extract_if(.., |(at_ms, _)| *at_ms <= turn.now_ms) {
            let profile = Profile {
                client_id: call.member.to_string(),
                session_timeout_ms: TIMEOUT_MS,
                rebalance_timeout_ms: TIMEOUT_MS,
                ..Profile::default()
            };
            let request = Box::new(Request::SelfAssigned(SelfAssigned {
                group: GROUP.to_owned(),
                member: call.member.to_string(),
                profile,
                member_action: Some(call.action.clone()),
            }));
            turn.outbox.push((quorum, DecisionCall::Locker(call), ClientRequest::Group { quorum, request }));
        }
    }

    /// Leaves a lock and its unlock stuck in one connection, and returns a lock on the next one.
    fn abandon_connection(&mut self, number: usize, now_ms: i64) -> MemberAction {
        let member = &mut self.members[number];
        for (stuck_ms, action) in [(200, MemberAction::Lock(member.next_locks())), (400, member.unlock())] {
            self.stuck.push((now_ms + stuck_ms, Call { member: number, action, sent_at_ms: now_ms }));
        }
        member.reconnections_count += 1;
        MemberAction::Lock(member.next_locks())
    }

    fn choose_action(&mut self, number: usize, turn: &mut Turn) -> MemberAction {
        let member = &mut self.members[number];
        if turn.random.one_in(12) {
            member.reconnections_count += 1;
        }
        match turn.random.below(16) {
            0..7 => MemberAction::Lock(member.next_locks()),
            _ if turn.is_draining => MemberAction::List(()),
            7..10 => member.unlock(),
            10 if number != STEADY => MemberAction::Leave(()),
            10..14 => MemberAction::Stay(Subscription::default()),
            14 => {
                let offset = PartitionOffset {
                    partition: partition(),
                    offset: turn.random.below(3),
                    ..PartitionOffset::default()
                };
                MemberAction::Commit(Positions { offsets: vec![offset] })
            }
            _ => MemberAction::List(()),
        }
    }

    pub(super) fn answered(&mut self, call: &Call, outcome: Outcome, turn: &Turn) -> Result<(), String> {
        let Ok(api::Reply::Group(Reply::Roster(roster))) = outcome else { return Ok(()) };
        let covers_call =
            |known_ms: &Range<i64>| known_ms.start < call.sent_at_ms && turn.now_ms < known_ms.end;
        let member = &mut self.members[call.member];
        match &call.action {
            MemberAction::Stay(_) => extend(&mut member.listed_ms, turn.now_ms, call.sent_at_ms),
            MemberAction::Lock(_) if roster.granted.is_empty() => {
                sometimes!("decisions and groups: a lock was refused");
            }
            MemberAction::Lock(locks) if locks.sequence > member.unlocked_at => {
                extend(&mut member.trusted_ms, turn.now_ms, call.sent_at_ms);
                self.has_newcomer_locked |= call.member == NEWCOMER;
                if self.members.iter().filter(|it| it.trusted_ms.contains(&turn.now_ms)).count() > 1 {
                    return Err(format!(
                        "P1: two members trust their locks after {call:?}: {:?}",
                        self.members
                    ));
                }
            }
            MemberAction::Commit(_) if !roster.granted.is_empty() => {
                let holder = self.members.iter().position(|it| covers_call(&it.trusted_ms));
                if let Some(holder) = holder.filter(|holder| *holder != call.member) {
                    return Err(format!("P2: {call:?} was taken while member {holder} had the lock"));
                }
            }
            MemberAction::List(()) => {
                self.is_list_empty_at_last |= call.member == NEWCOMER && roster.client_ids.is_empty();
                if covers_call(&self.members[STEADY].listed_ms)
                    && !roster.client_ids.contains(&STEADY.to_string())
                {
                    return Err(format!("P3: {:?} lacks member {STEADY}", roster.client_ids));
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn have_made_way(&self) -> Result<(), String> {
        if self.has_begun && !(self.is_list_empty_at_last && self.has_newcomer_locked) {
            return Err("P4: silent members are still listed, or keep their lock".to_owned());
        }
        Ok(())
    }
}
