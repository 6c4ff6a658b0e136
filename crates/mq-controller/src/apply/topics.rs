//! Creates topics, changes them, and moves them through the trash. A companion goes wherever its topic goes.

use super::allocation::{allocate_partition, allocate_partitions, check_placement};
use super::amqp_topics::undeclare_queue;
use super::cluster::advance_removals;
use crate::rejection::Rejection;
use mq_model::api::{Error, invalid};
use mq_model::config::TopicConfig;
use mq_model::controller::Reply;
use mq_model::image::{Image, Topic};
use mq_types::{BrokerId, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// When a client should try again to create a topic that is being restored, in ms.
const RESTORING_RETRY_MS: u32 = 1_000;

pub(crate) fn create_topic(
    image: &mut Image,
    topic_id: TopicId,
    name: &str,
    configs: &BTreeMap<String, String>,
    replication_factor: u32,
    placement: &[Vec<BrokerId>],
) -> Result<Reply, Rejection> {
    if image.topics.contains_key(&topic_id) || topic_id == Topic::COORDINATORS_ID {
        return Err(Rejection::TopicIdTaken { topic_id });
    }
    check_name_free(image, name)?;
    check_placement(image, placement)?;
    let replication_factor = replication_factor.max(placement[0].len() as u32);
    let topic = Arc::new(Topic {
        id: topic_id,
        name: name.to_owned(),
        configs: configs.clone(),
        defaults: image.topic_defaults(),
        replication_factor,
        partitions: allocate_partitions(image, 0, replication_factor, placement),
        deleted_at_ms: None,
        charged_to: String::new(),
        queues: Default::default(),
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
    });
    image.names.insert(name.to_owned(), topic_id);
    image.topics.insert(Arc::clone(&topic));
    Ok(Reply::Topic(topic))
}

pub(crate) fn alter_configs(
    image: &mut Image,
    topic_id: TopicId,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> Result<Reply, Rejection> {
    let topic = live_topic_mut(image, topic_id)?;
    let mut configs = topic.configs.clone();
    configs.retain(|key, _| !unset.contains(key));
    configs.extend(set.clone());
    TopicConfig::check_tiering("set", &topic.configs, &configs).map_err(Rejection::Archive)?;
    topic.configs = configs;
    Ok(current_topic(image, topic_id))
}

pub(crate) fn add_partitions(
    image: &mut Image,
    topic_id: TopicId,
    first_partition: u32,
    placement: &[Vec<BrokerId>],
) -> Result<Reply, Rejection> {
    check_placement(image, placement)?;
    let topic = live_topic_mut(image, topic_id)?;
    let found = topic.partitions.len() as u32;
    let wanted = first_partition.saturating_add(placement.len() as u32);
    if found == wanted {
        return Ok(current_topic(image, topic_id));
    }
    if found != first_partition {
        let name = topic.name.clone();
        return Err(Rejection::PartitionCountChanged { name, planned_on: first_partition, found, wanted });
    }
    let replication_factor = topic.replication_factor;
    let added = allocate_partitions(image, first_partition, replication_factor, placement);
    let earlier_count = image.has(mq_model::keys::PARTITION_KEYS).then_some(found);
    image.topics.change(topic_id, |topic| {
        topic.partitions.extend(added);
        topic.earlier_partition_counts.extend(earlier_count);
    });
    Ok(current_topic(image, topic_id))
}

pub(crate) fn delete_topic(image: &mut Image, topic_id: TopicId, at_ms: i64) -> Result<Reply, Rejection> {
    undeclare_queue(image, topic_id);
    let name = live_topic_mut(image, topic_id)?.name.clone();
    image.topics.change(topic_id, |topic| topic.deleted_at_ms = Some(at_ms));
    let named = image.names.remove(&name);
    assert_eq!(named, Some(topic_id), "the live topic {name:?} has its name");
    for id in image.companion_ids(topic_id) {
        delete_topic(image, id, at_ms)?;
    }
    Ok(Reply::Deleted)
}

/// Restoring a live topic succeeds without a change, since the reply to a first attempt may have been lost.
pub(crate) fn restore_topic(image: &mut Image, topic_id: TopicId) -> Result<Reply, Rejection> {
    let topic = image.topics.get(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
    check_not_closed(topic)?;
    if topic.deleted_at_ms.is_some() {
        let name = topic.name.clone();
        check_name_free(image, &name)?;
        image.topics.change(topic_id, |topic| topic.deleted_at_ms = None);
        image.names.insert(name, topic_id);
        for id in image.companion_ids(topic_id) {
            restore_topic(image, id)?;
        }
    }
    Ok(current_topic(image, topic_id))
}

pub(crate) fn purge_topic(
    image: &mut Image,
    topic_id: TopicId,
    in_trash_since_ms: Option<i64>,
) -> Result<Reply, Rejection> {
    let topic = image.topics.get(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
    check_not_closed(topic)?;
    if in_trash_since_ms.is_some() && topic.deleted_at_ms != in_trash_since_ms {
        return Err(Rejection::Restored { name: topic.name.clone(), topic_id });
    }
    undeclare_queue(image, topic_id);
    remove_topic(image, topic_id);
    for id in image.companion_ids(topic_id) {
        purge_topic(image, id, None)?;
    }
    Ok(Reply::Deleted)
}

/// Takes a topic out of the image, and orders its brokers to delete the replicas.
pub(crate) fn remove_topic(image: &mut Image, topic_id: TopicId) {
    let topic = image.topics.remove(topic_id).expect("the caller has found the topic");
    if topic.deleted_at_ms.is_none() {
        let named = image.names.remove(&topic.name);
        assert_eq!(named, Some(topic_id), "the live topic {:?} has its name", topic.name);
    }
    for partition in &topic.partitions {
        image.replicas_to_delete.entry(partition.quorum).or_default().extend(partition.assignment.ids());
    }
    advance_removals(image);
}

pub(crate) fn restart_trash_grace(
    image: &mut Image,
    topic_id: TopicId,
    in_trash_since_ms: i64,
    at_ms: i64,
) -> Result<Reply, Rejection> {
    let topic = image.topics.get_mut(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
    if topic.deleted_at_ms != Some(in_trash_since_ms) {
        return Err(Rejection::Restored { name: topic.name.clone(), topic_id });
    }
    Arc::make_mut(topic).deleted_at_ms = Some(at_ms);
    Ok(Reply::Done)
}

pub(crate) fn check_name_free(image: &Image, name: &str) -> Result<(), Rejection> {
    match image.names.get(name) {
        Some(topic_id) => Err(Rejection::NameTaken { name: name.to_owned(), topic_id: *topic_id }),
        None => check_not_being_restored(image, name),
    }
}

pub(crate) fn check_not_being_restored(image: &Image, name: &str) -> Result<(), Rejection> {
    let catalog = &image.catalog;
    catalog.check_not_standby().and(catalog.check_not_handed_over()).map_err(Rejection::Archive)?;
    // Clients that create what they miss would take the names before the restore gets to them.
    let is_claimed = image.catalog.restore.as_ref().is_some_and(|it| it.is_full() || it.new_name == name);
    if !is_claimed {
        return Ok(());
    }
    let problem = format!("topic {name:?} cannot be created while a backup is being restored");
    Err(Rejection::Archive(Error::Overloaded { problem, retry_after_ms: RESTORING_RETRY_MS }))
}

pub(super) fn check_not_closed(topic: &Topic) -> Result<(), Rejection> {
    let problem = || format!("{:?} is being restored from a backup; see `mqctl backup status`", topic.name);
    if topic.is_closed() { Err(Rejection::Archive(invalid("topic", problem()))) } else { Ok(()) }
}

pub(crate) fn live_topic_mut(image: &mut Image, topic_id: TopicId) -> Result<&mut Topic, Rejection> {
    let topic = image.topics.get_mut(&topic_id).ok_or(Rejection::UnknownTopic { topic_id })?;
    if topic.deleted_at_ms.is_some() {
        return Err(Rejection::InTrash { name: topic.name.clone(), topic_id });
    }
    Ok(Arc::make_mut(topic))
}

fn current_topic(image: &Image, topic_id: TopicId) -> Reply {
    Reply::Topic(Arc::clone(&image.topics[&topic_id]))
}

/// How many replicas each coordinator should have. A smaller cluster adds the missing ones as it grows.
pub(crate) const COORDINATOR_REPLICAS_COUNT: u32 = 3;

/// Only the first such command counts: with another number of coordinators, groups would not find their offsets.
pub(crate) fn create_coordinators(
    image: &mut Image,
    placement: &[Vec<BrokerId>],
) -> Result<Reply, Rejection> {
    if image.coordinators_topic.is_some() {
        return Ok(Reply::Done);
    }
    check_placement(image, placement)?;
    let partitions = (0..).zip(QuorumId::COORDINATORS).zip(placement).map(|((id, quorum), brokers)| {
        allocate_partition(image, id, QuorumId(quorum), COORDINATOR_REPLICAS_COUNT, brokers)
    });
    image.coordinators_topic = Some(Arc::new(Topic {
        id: Topic::COORDINATORS_ID,
        name: Topic::COORDINATORS_NAME.to_owned(),
        configs: BTreeMap::new(),
        defaults: Arc::default(),
        replication_factor: COORDINATOR_REPLICAS_COUNT,
        partitions: partitions.collect(),
        deleted_at_ms: None,
        charged_to: String::new(),
        queues: Default::default(),
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
    }));
    Ok(Reply::Done)
}
