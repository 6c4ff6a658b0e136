//! What classic members say in their bytes, if they are consumers. Any member can send any bytes.

use super::command::Member;
use super::group::{Group, MemberState};
use super::{GroupDescription, TopicPartition};
use bytes::Bytes;
use mq_kafka_wire::consumer_protocol::{self, Assignment};
use std::collections::BTreeSet;

/// Partitions as classic consumers know them: by the names of their topics, and their numbers.
pub(super) type Named<'name> = BTreeSet<(&'name str, i32)>;

pub(super) fn named(topics: &[consumer_protocol::TopicPartition]) -> Named<'_> {
    topics.iter().flat_map(|of| of.partitions.iter().map(|number| (of.topic.as_str(), *number))).collect()
}

impl Member {
    /// Whether the member uses Kafka's classic protocol.
    pub(super) fn is_classic(&self) -> bool {
        !self.protocol_type.is_empty()
    }

    /// What a classic consumer has subscribed to and owned at its last join, which is the same in all its protocols.
    /// `None`: the member is no consumer, or its metadata do not decode.
    pub(super) fn classic_subscription(&self) -> Option<consumer_protocol::Subscription> {
        let protocol = self.protocols.first().filter(|_| self.protocol_type == GroupDescription::CONSUMER)?;
        consumer_protocol::Subscription::from_bytes(protocol.metadata.clone()).ok()
    }

    /// What a classic consumer is assigned in its generation; `None`: the bytes do not decode.
    pub(super) fn classic_assignment(&self) -> Option<Assignment> {
        if self.assignment.is_empty() {
            return Some(Assignment::default()); // the group's leader has left the member out
        }
        Assignment::from_bytes(self.assignment.clone()).ok()
    }
}

impl Group {
    /// A held partition as classic consumers know it.
    pub(super) fn name_of(&self, partition: TopicPartition) -> (&str, i32) {
        (&self.holdings[&partition].topic_name, partition.partition().0.cast_signed())
    }

    /// The bytes that tell a classic consumer to read the partitions of this member, or none.
    pub(super) fn classic_bytes(&self, holder: Option<&MemberState>) -> Bytes {
        let held = holder.into_iter().flat_map(|state| &state.assigned);
        let held = Vec::from_iter(held.map(|partition| self.name_of(*partition)));
        let topics =
            held.chunk_by(|one, next| one.0 == next.0).map(|same| consumer_protocol::TopicPartition {
                topic: same[0].0.to_owned(),
                partitions: same.iter().map(|(_, number)| *number).collect(),
            });
        Assignment { assigned_partitions: topics.collect(), user_data: None }.to_bytes()
    }
}
