//! What a connection remembers of its member of a consumer group (KIP-848).

use mq_broker::groups::{HeldPartition, Owned, Subscription, TopicPartition};
use mq_kafka_wire::consumer_group_heartbeat as heartbeat;
use mq_types::{PartitionId, TopicId};
use std::collections::BTreeSet;

/// A connection remembers no larger subscription of its member, and no more partitions.
const REMEMBERED_SUBSCRIPTION_BYTES_MAX: usize = 64 << 10;
const REMEMBERED_PARTITIONS_MAX_COUNT: usize = 4_096;

/// What a connection remembers of its member, because a heartbeat has only what has changed since the last. After an
/// error or a reconnect, clients send everything.
#[derive(Default)]
pub(crate) struct Membership {
    pub(super) group: String,
    pub(super) member: String,
    pub(super) subscription: Subscription,
    /// The partitions that the member was last told to read.
    pub(super) assigned: BTreeSet<TopicPartition>,
    /// The partitions that it may be reading: what it has last reported, and all that it was assigned since. `None`: unknown.
    pub(super) may_own: Option<BTreeSet<TopicPartition>>,
}

impl Membership {
    /// The whole subscription, if the request changes a part of it.
    pub(super) fn subscribe(&mut self, request: &mut heartbeat::Request) -> Option<Subscription> {
        let (topics, pattern) =
            (request.subscribed_topic_names.take(), request.subscribed_topic_regex.take());
        let (has_changed, before) =
            (topics.is_some() || pattern.is_some(), std::mem::take(&mut self.subscription));
        self.subscription = Subscription {
            topics: topics.unwrap_or(before.topics),
            pattern: pattern.unwrap_or(before.pattern),
            assignor: request.server_assignor.take().unwrap_or(before.assignor),
            permitted: None,
        };
        // To Kafka, an impossible name is a topic that does not exist yet. A refusal would end the consumer for good.
        self.subscription.topics.retain(|topic| mq_types::name::check_topic_name(topic).is_ok());
        has_changed.then(|| self.subscription.clone())
    }

    /// What the coordinator is told that the member owns. A partition can be assigned and revoked again between two
    /// heartbeats. The member then sees no change and reports nothing, and the partition would never be released.
    pub(super) fn own(&mut self, reported: Option<Vec<heartbeat::TopicPartitions>>) -> Option<Owned> {
        let Some(reported) = reported else {
            return Some(Owned { partitions: self.may_own.as_ref()?.iter().copied().collect() });
        };
        let partitions = Vec::from_iter(reported.iter().flat_map(|topic| {
            let id = TopicId(topic.topic_id.0);
            topic.partitions.iter().map(move |number| TopicPartition::new(id, PartitionId(*number as u32)))
        }));
        self.may_own = Some(partitions.iter().chain(&self.assigned).copied().collect());
        Some(Owned { partitions })
    }

    pub(super) fn is_small(&self) -> bool {
        let Subscription { topics, pattern, assignor, .. } = &self.subscription;
        let bytes: usize =
            topics.iter().chain([pattern, assignor]).map(|text| size_of::<String>() + text.len()).sum();
        bytes <= REMEMBERED_SUBSCRIPTION_BYTES_MAX
            && self.may_own.as_ref().unwrap_or(&self.assigned).len() <= REMEMBERED_PARTITIONS_MAX_COUNT
    }

    pub(super) fn assign(&mut self, held: &[HeldPartition]) {
        self.assigned = held.iter().map(|held| held.partition).collect();
        self.may_own.iter_mut().for_each(|may_own| may_own.extend(&self.assigned));
    }
}
