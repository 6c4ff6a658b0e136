//! What follows from a group's state for its classic members. Any member can send any bytes as its metadata.

use super::group::{Group, MemberState, Phase};
use bytes::Bytes;
use mq_kafka_wire::consumer_protocol::{self, Assignment};
use mq_model::groups::facts::Member;
use mq_model::groups::{GroupDescription, Join, Joined, JoinedMember, TopicPartition};
use std::collections::BTreeSet;

/// Partitions as classic consumers know them: by the names of their topics, and their numbers.
pub(crate) type Named<'name> = BTreeSet<(&'name str, i32)>;

pub(crate) fn named(topics: &[consumer_protocol::TopicPartition]) -> Named<'_> {
    topics.iter().flat_map(|of| of.partitions.iter().map(|number| (of.topic.as_str(), *number))).collect()
}

impl Group {
    /// A held partition as classic consumers know it.
    pub(crate) fn name_of(&self, partition: TopicPartition) -> (&str, i32) {
        (&self.holdings[&partition].topic_name, partition.partition().0.cast_signed())
    }

    /// The bytes that tell a classic consumer to read the partitions of this member, or none.
    pub(crate) fn classic_bytes(&self, holder: Option<&MemberState>) -> Bytes {
        let held = holder.into_iter().flat_map(|state| &state.assigned);
        let held = Vec::from_iter(held.map(|partition| self.name_of(*partition)));
        let topics =
            held.chunk_by(|one, next| one.0 == next.0).map(|same| consumer_protocol::TopicPartition {
                topic: same[0].0.to_owned(),
                partitions: same.iter().map(|(_, number)| *number).collect(),
            });
        Assignment { assigned_partitions: topics.collect(), user_data: None }.to_bytes()
    }

    /// Whether a guest needs a new generation.
    pub(crate) fn must_rejoin(&self, guest: &MemberState) -> bool {
        let member = &guest.member;
        let has_other_partitions = || {
            let held = Named::from_iter(guest.assigned.iter().map(|partition| self.name_of(*partition)));
            classic_assignment(member).is_none_or(|told| named(&told.assigned_partitions) != held)
        };
        !guest.revoking.is_empty()
            || (member.epoch != member.first_epoch && has_other_partitions())
            || (member.first_epoch != self.info.epoch && self.has_only_guests())
    }

    pub(crate) fn has_only_guests(&self) -> bool {
        !self.is_classic() && self.classic_counts.members == self.members.len()
    }

    /// Whether the join of `old`, or of its successor, is no reason for a rebalance.
    pub(crate) fn keeps_generation(&self, old: &Member, join: &Join) -> bool {
        let is_stable = self.phase() == Phase::Stable;
        let is_same = if old.id == join.member {
            // A leader joins again when it sees that topics have changed. With `is_new`, a takeover is repeated.
            let asks_for_rebalance = is_stable && self.generation.leader == old.id && !join.is_new;
            old.protocols == join.protocols && !asks_for_rebalance
        } else {
            // Metadata list what a member holds, and so differ after each restart. A leader that has yet to sync would
            // assign to the old id.
            is_stable
                && old.protocols.iter().map(|old| &old.name).eq(join.protocols.iter().map(|new| &new.name))
        };
        is_same && old.protocol_type == join.protocol_type
    }

    pub(crate) fn joined(&self, id: &str) -> Joined {
        let (generation, is_leader) = (&self.generation, self.generation.leader == id);
        let members = self.classic_members().map(|member| JoinedMember {
            id: member.id.clone(),
            instance: member.profile.instance.clone(),
            metadata: member.metadata(&generation.protocol).cloned().unwrap_or_default(),
        });
        Joined {
            generation: generation.number,
            protocol_type: generation.protocol_type.clone(),
            protocol: generation.protocol.clone(),
            leader: generation.leader.clone(),
            members: if is_leader { members.collect() } else { Vec::new() },
            skip_assignment: is_leader && self.phase() == Phase::Stable,
        }
    }

    /// Each member votes for the first of its protocols that all support. The leader's order breaks a tie.
    pub(crate) fn elect_protocol<'a>(&self, leader: &'a Member) -> &'a str {
        let names = leader.protocols.iter().map(|protocol| protocol.name.as_str());
        let is_common = |name: &&str| self.classic_members().all(|member| member.metadata(name).is_some());
        let common = Vec::from_iter(names.filter(is_common));
        let votes = Vec::from_iter(self.classic_members().filter_map(|member| {
            member.protocols.iter().map(|protocol| protocol.name.as_str()).find(|name| common.contains(name))
        }));
        let count = |name: &&str| votes.iter().filter(|vote| **vote == *name).count();
        common.iter().copied().rev().max_by_key(count).unwrap_or_default()
    }
}

/// What a classic consumer has subscribed to and owned at its last join, which is the same in all its protocols.
/// `None`: the member is no consumer, or its metadata do not decode.
pub(crate) fn classic_subscription(member: &Member) -> Option<consumer_protocol::Subscription> {
    let protocol = member.protocols.first().filter(|_| member.protocol_type == GroupDescription::CONSUMER)?;
    consumer_protocol::Subscription::from_bytes(protocol.metadata.clone()).ok()
}

/// What a classic consumer is assigned in its generation; `None`: the bytes do not decode.
pub(crate) fn classic_assignment(member: &Member) -> Option<Assignment> {
    if member.assignment.is_empty() {
        return Some(Assignment::default()); // the group's leader has left the member out
    }
    Assignment::from_bytes(member.assignment.clone()).ok()
}
