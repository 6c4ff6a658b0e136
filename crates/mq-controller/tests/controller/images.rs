//! Ids, commands and images in short form, and how the tests apply a command to an image.

use mq_controller::{Command, Rejection};
use mq_model::controller::Reply;
use mq_model::image::{BrokerInfo, Image, Topic};
use mq_types::{BrokerId, DirectoryId, ReplicaId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The append time of the commands.
pub(crate) const AT_MS: i64 = 1_700_000_000_000;

pub(crate) fn replica(broker: u32, allocation: u32) -> ReplicaId {
    ReplicaId::new(BrokerId(broker), allocation)
}

pub(crate) fn topic_id(n: u8) -> TopicId {
    TopicId([n; 16])
}

pub(crate) fn directory(n: u8) -> DirectoryId {
    DirectoryId([n; 16])
}

pub(crate) fn brokers(ids: &[u32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

pub(crate) fn configs(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

pub(crate) fn register(broker: u32, rack: &str) -> Command {
    let info =
        BrokerInfo { directory: directory(broker as u8), rack: rack.to_owned(), ..BrokerInfo::default() };
    Command::RegisterBroker { broker: BrokerId(broker), info }
}

pub(crate) fn create(id: u8, name: &str, placement: &[&[u32]]) -> Command {
    Command::CreateTopic {
        topic_id: topic_id(id),
        name: name.to_owned(),
        configs: BTreeMap::new(),
        replication_factor: placement.first().map_or(1, |ids| ids.len() as u32),
        placement: placement.iter().map(|ids| brokers(ids)).collect(),
    }
}

pub(crate) fn add(id: u8, first_partition: u32, placement: &[&[u32]]) -> Command {
    let placement = placement.iter().map(|ids| brokers(ids)).collect();
    Command::AddPartitions { topic_id: topic_id(id), first_partition, placement }
}

pub(crate) fn delete(id: u8) -> Command {
    Command::DeleteTopic { topic_id: topic_id(id) }
}

pub(crate) fn restore(id: u8) -> Command {
    Command::RestoreTopic { topic_id: topic_id(id) }
}

/// Applies a command at the next index, and checks the invariants of the image.
pub(crate) fn apply(image: &mut Image, command: &Command) -> Result<Reply, Rejection> {
    let index = image.revision.next();
    let applied = mq_controller::apply(image, command, index, AT_MS);
    assert_eq!(image.check(), Ok(()));
    applied
}

/// Applies a command that creates or changes a topic, and returns the topic.
pub(crate) fn change_topic(image: &mut Image, command: &Command) -> Arc<Topic> {
    match apply(image, command) {
        Ok(Reply::Topic(topic)) => topic,
        other => panic!("{command:?} gave {other:?}"),
    }
}

/// Asserts that a command is refused for this reason and changes nothing but the revision.
#[track_caller]
pub(crate) fn refused(image: &mut Image, command: &Command, reason: &Rejection) {
    let before = image.clone();
    assert_eq!(apply(image, command).as_ref(), Err(reason));
    assert_eq!(image.revision, before.revision.next(), "the revision moves on");
    image.revision = before.revision;
    assert_eq!(*image, before, "nothing else changes");
}

/// An image with a broker in each of these racks, numbered from 1.
pub(crate) fn in_racks(racks: &[&str]) -> Image {
    let mut image = Image::default();
    for (broker, rack) in (1..).zip(racks) {
        apply(&mut image, &register(broker, rack)).unwrap();
    }
    image
}

/// An image with brokers 1, 2 and 3.
pub(crate) fn three_brokers() -> Image {
    in_racks(&[""; 3])
}
