//! The cluster metadata as every call sees them, and the partitions that clients name.
//!
//! The leaders of partitions are not in the metadata: they are in the published views.

use crate::partition::{ResolvedPartition, TopicPartition};
use crate::refusals::RETRY_SOON_MS;
use arc_swap::ArcSwap;
use mq_model::api::Error;
use mq_model::image::{Assignment, Image, Topic};
use mq_types::Index;
use std::sync::Arc;
use tokio::sync::watch;

/// The newest image. Every call reads it, and it is seldom replaced.
#[derive(Default)]
pub struct Images {
    current: ArcSwap<Image>,
    revision: watch::Sender<Index>,
}

impl Images {
    /// Replaces the image with a newer one.
    pub(crate) fn publish(&self, image: Arc<Image>) {
        let revision = image.revision;
        let before = self.current.swap(image);
        assert!(before.revision <= revision, "revision {revision} after {}", before.revision);
        self.revision.send_replace(revision);
    }

    /// The newest image.
    pub fn current(&self) -> Arc<Image> {
        self.current.load_full()
    }

    /// Receives the revision of each new image.
    pub fn watch(&self) -> watch::Receiver<Index> {
        self.revision.subscribe()
    }

    /// Waits for an image with a revision above `seen`.
    pub async fn after(&self, seen: Index) -> Arc<Image> {
        // The sender lives as long as `self`, so waiting cannot fail.
        let _ = self.revision.subscribe().wait_for(|revision| *revision > seen).await;
        self.current()
    }
}

/// Finds a partition of a topic that is not deleted, by the topic's name, its id, or both.
pub fn resolve(image: &Image, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
    find_partition(find_topic(image, to)?, to)
}

/// The same as [`resolve`], but also finds the quorums of the coordinators.
pub fn resolve_quorum(image: &Image, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
    image
        .topic_or_coordinators(&to.topic)
        .map_or_else(|| resolve(image, to), |topic| find_partition(topic, to))
}

fn find_partition(topic: &Arc<Topic>, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
    if let Some(asked) = to.topic_id
        && asked != topic.id
    {
        return Err(Error::TopicIdMismatch { topic: to.topic.clone(), asked, found: topic.id });
    }
    ResolvedPartition::of(topic, to.partition)
}

fn find_topic<'image>(image: &'image Image, to: &TopicPartition) -> Result<&'image Arc<Topic>, Error> {
    let found = match to.topic_id {
        Some(id) if to.topic.is_empty() => {
            image.topics.get(&id).filter(|topic| topic.deleted_at_ms.is_none())
        }
        _ => image.topic(&to.topic),
    };
    let name = || match to.topic_id {
        Some(id) if to.topic.is_empty() => id.to_string(),
        _ => to.topic.clone(),
    };
    found.ok_or_else(|| match image.is_known() {
        true => Error::UnknownTopic { topic: name() },
        // A broker that has heard nothing of the controller since its start cannot say that a topic does not exist.
        false => Error::NoLeader { retry_after_ms: RETRY_SOON_MS },
    })
}

/// Fails if the partition's topic was deleted after the partition was resolved.
pub fn check_live(image: &Image, partition: &ResolvedPartition) -> Result<(), Error> {
    assignment(image, partition).map(drop)
}

/// The present replicas of a partition. Fails as [`check_live`] does.
pub fn assignment<'image>(
    image: &'image Image,
    partition: &ResolvedPartition,
) -> Result<&'image Assignment, Error> {
    let live = image.topics.get(&partition.topic.id).filter(|topic| topic.deleted_at_ms.is_none());
    let found = live.and_then(|topic| topic.partitions.get(partition.partition as usize));
    found
        .map(|found| &found.assignment)
        .ok_or_else(|| Error::UnknownTopic { topic: partition.topic.name.clone() })
}

#[cfg(test)]
mod tests;
