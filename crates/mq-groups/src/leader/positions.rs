//! Finds how far the slowest group has read, so that a partition's leader deletes no record that a group still needs.

use super::draft::Draft;
use crate::state::classic_consumer::classic_subscription;
use crate::state::group::Group;
use mq_model::groups::{LowestPositions, PartitionOffset, Positions, TopicPartition};
use mq_model::image::Image;
use mq_types::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn lowest_positions(draft: &Draft, asked: &LowestPositions) -> Positions {
    let topics = BTreeSet::from_iter(asked.topic_ids.iter().filter_map(|id| TopicId::from_slice(id)));
    let Some((first, last)) = topics.first().zip(topics.last()) else { return Positions::default() };
    // The range spares the deletion of one AMQP queue a walk over the offsets of all other topics.
    let range =
        TopicPartition::new(*first, PartitionId(0))..=TopicPartition::new(*last, PartitionId(u32::MAX));

    let mut lowest = BTreeMap::<TopicPartition, u64>::new();
    for group in draft.state.groups.values() {
        let places = &group.places;
        let committed =
            places.by_partition.range(range.clone()).filter(|(_, place)| place.position.is_some());
        let held = group.holdings.range(range.clone()).map(|(partition, _)| *partition);
        let subscribed = classic_partitions(group, &draft.image, &topics);
        let read = committed.map(|(partition, _)| *partition).chain(held).chain(subscribed);

        for partition in read.filter(|partition| topics.contains(&partition.topic())) {
            let offset = places.position(partition).map_or(0, |position| position.offset);
            let known = lowest.entry(partition).or_insert(offset);
            *known = offset.min(*known);
        }
    }

    let position = |(partition, offset)| PartitionOffset { partition, offset, ..PartitionOffset::default() };
    Positions { offsets: lowest.into_iter().map(position).collect() }
}

/// The partitions of those `topics` to which a classic member subscribes. The coordinator does not assign them, so they are
/// not among the group's holdings.
fn classic_partitions(group: &Group, image: &Image, topics: &BTreeSet<TopicId>) -> Vec<TopicPartition> {
    let names =
        group.classic_members().filter_map(classic_subscription).flat_map(|subscription| subscription.topics);
    let ids = names.filter_map(|name| image.names.get(&name).copied());
    let subscribed = BTreeSet::from_iter(ids.filter(|id| topics.contains(id)));

    let found = subscribed.iter().filter_map(|id| image.topics.get(id));
    found
        .flat_map(|topic| topic.partitions.iter().map(|info| TopicPartition::new(topic.id, info.id)))
        .collect()
}
