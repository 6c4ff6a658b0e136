//! What the members of classic groups subscribe to and hold. Coordinators store that as bytes, which consumers write in
//! Kafka's consumer protocol. Any member can send any bytes, so what does not decode is left out.

use mq_kafka_wire::consumer_protocol::{self, Assignment, Subscription};
use mq_model::groups::{GroupDescription, GroupKind, HeldPartition, MemberDescription, TopicPartition};
use mq_model::image::Image;
use mq_types::PartitionId;
use mq_types::name::check_topic_name;
use std::collections::BTreeSet;

/// How many subscribed topics a description has, over all members. A decoded name takes up to 20 times its bytes.
const SUBSCRIBED_TOPICS_MAX_COUNT: usize = 1 << 18;

fn has_classic_consumers(group: &GroupDescription) -> bool {
    group.kind() == GroupKind::Classic && group.protocol_type == GroupDescription::CONSUMER
}

/// Fills in the subscriptions and assignments of classic consumers. A partition is shown only if it exists, and only
/// for one member, so that the size of the cluster limits the memory.
pub(crate) fn decode_members(image: &Image, group: &mut GroupDescription) {
    if !has_classic_consumers(group) {
        return;
    }
    let (mut topics_left, mut shown) = (SUBSCRIBED_TOPICS_MAX_COUNT, BTreeSet::new());
    for member in &mut group.members {
        let topics = Subscription::from_bytes(member.metadata.clone()).unwrap_or_default().topics;
        let valid = topics.into_iter().filter(|topic| check_topic_name(topic).is_ok());
        member.subscription.topics = Vec::from_iter(BTreeSet::from_iter(valid.take(topics_left)));
        member.subscription.assignor.clone_from(&group.assignor);
        topics_left -= member.subscription.topics.len();
        let assignment = Assignment::from_bytes(member.assignment_bytes.clone()).unwrap_or_default();
        for assigned in assignment.assigned_partitions {
            let Some(topic) = image.topic(&assigned.topic) else { continue };
            let numbers = assigned.partitions.into_iter().filter_map(|number| u32::try_from(number).ok());
            let existing = numbers.filter(|number| (*number as usize) < topic.partitions.len());
            let partitions = existing.map(|number| TopicPartition::new(topic.id, PartitionId(number)));
            let held =
                partitions.filter(|partition| shown.insert(*partition)).map(|partition| HeldPartition {
                    partition,
                    topic_name: topic.name.clone(),
                    changed_at_ms: group.changed_at_ms,
                    ..HeldPartition::default()
                });
            member.assignment.partitions.extend(held);
        }
    }
}

/// Replaces the members' bytes by ones that say no more than their decoded subscriptions and assignments. The
/// originals may name any topic, also in the parts that only an assignor understands.
pub(crate) fn redact_members(group: &mut GroupDescription) {
    let are_consumers = has_classic_consumers(group);
    for member in &mut group.members {
        (member.metadata, member.assignment_bytes) = Default::default();
        if are_consumers {
            encode_member(member);
        }
    }
}

fn encode_member(member: &mut MemberDescription) {
    let topics = member.subscription.topics.clone();
    member.metadata = Subscription { topics, ..Subscription::default() }.to_bytes();
    let by_topic = member.assignment.partitions.chunk_by(|one, next| one.topic_name == next.topic_name);
    let assigned = by_topic.map(|same| consumer_protocol::TopicPartition {
        topic: same[0].topic_name.clone(),
        partitions: same.iter().map(|held| held.partition.partition().0 as i32).collect(),
    });
    member.assignment_bytes =
        Assignment { assigned_partitions: assigned.collect(), user_data: None }.to_bytes();
}
