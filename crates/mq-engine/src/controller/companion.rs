//! The *companion* of a topic: a hidden topic with one partition and one queue, in which its half messages wait.
//!
//! The companion's name and id follow from those of its topic, and no client can create a topic with such a name. It is
//! deleted, restored and purged with its topic.

use super::plan::check_partition_count;
use super::wire::brokers_to_wire;
use super::{Configure, Feature, Image, LeaderView, Options, QueueInfo, Rejection, Topic, place_replicas};
use crate::api::{Error, invalid};
pub use crate::store::controller::AddCompanion;
use mq_types::name::NAME_BYTES_MAX;
use mq_types::{BrokerId, Level, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Companions, and the decisions on their records.
pub const HALF_MESSAGES: Feature = Feature { name: "a half message", level: Level::SIXTH };
/// The group of a companion's queue.
pub const UNRESOLVED_GROUP: &str = "unresolved";

const SUFFIX: &str = "~half";
/// A half message is measured against the limit of its own topic.
const TOPIC_CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "acked"), ("retention.ms", "-1"), ("max.message.bytes", "1073741824")];
/// A check-back is a delivery that nobody acknowledges, so its lock is the pause until the next one.
const QUEUE_CONFIGS: [(&str, &str); 3] = [("attempts.max", "15"), ("backoff.ms", "0"), ("lock.ms", "30000")];

/// The name of the topic whose companion has this name.
pub fn topic_of_companion(name: &str) -> Option<&str> {
    name.strip_suffix(SUFFIX)
}

/// Leads from the id of a topic to that of its companion, and back.
fn counterpart(id: TopicId) -> TopicId {
    TopicId(id.0.map(|byte| !byte))
}

fn owned(configs: [(&str, &str); 3]) -> BTreeMap<String, String> {
    configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

impl AddCompanion {
    /// The topic that gets a companion.
    pub fn topic(&self) -> TopicId {
        TopicId::from_slice(&self.topic_id).unwrap_or(Topic::COORDINATORS_ID)
    }

    pub(super) fn plan(&mut self, image: &Image, view: &LeaderView, options: &Options) -> Result<(), Error> {
        image.require(HALF_MESSAGES)?;
        let without = image.topics.get(&self.topic()).filter(|topic| image.companion(topic.id).is_none());
        let Some(topic) = without else { return Ok(()) };
        let bytes_max = NAME_BYTES_MAX - SUFFIX.len();
        if topic.name.len() > bytes_max || image.is_unlisted(topic) {
            let problem = format!(
                "half messages need a topic that is no exclusive queue, with a name of at most {bytes_max} bytes"
            );
            return Err(invalid("topic", problem));
        }
        check_partition_count(image, options, 1, 1)?;
        self.brokers = brokers_to_wire(&place_replicas(image, view, 1, topic.replication_factor)?[0]);
        Ok(())
    }
}

impl Topic {
    /// Whether this topic keeps the half messages of another.
    pub fn is_companion(&self) -> bool {
        topic_of_companion(&self.name).is_some()
    }

    /// Any other config could discard a half message, or pass it on without a commit.
    pub(super) fn check_companion_configs(&self, group: &str, configure: &Configure) -> Result<(), Error> {
        let is_known = |key: &String| QUEUE_CONFIGS.iter().any(|(known, _)| key == known);
        match !self.is_companion() || (group == UNRESOLVED_GROUP && configure.set.keys().all(is_known)) {
            true => Ok(()),
            false => Err(invalid(
                "set",
                "half messages have one queue, \"unresolved\", with attempts.max, backoff.ms and lock.ms",
            )),
        }
    }
}

impl Image {
    /// The companion of this topic, if it has had half messages.
    pub fn companion(&self, topic: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&counterpart(topic)).filter(|companion| companion.is_companion())
    }

    /// The topic whose companion this is.
    pub fn accompanied_by(&self, companion: &Topic) -> Option<&Arc<Topic>> {
        self.topics.get(&counterpart(companion.id)).filter(|_| companion.is_companion())
    }

    pub(super) fn add_companion(
        &mut self,
        topic_id: TopicId,
        queue_id: u64,
        placement: &[Vec<BrokerId>],
    ) -> Result<(), Rejection> {
        if self.companion(topic_id).is_some() {
            return Ok(());
        }
        let topic = self.live_topic_mut(topic_id)?;
        let (name, replication_factor) = (format!("{}{SUFFIX}", topic.name), topic.replication_factor);
        self.create_topic(
            counterpart(topic_id),
            &name,
            &owned(TOPIC_CONFIGS),
            replication_factor,
            placement,
        )?;
        let queue = QueueInfo { id: queue_id, configs: owned(QUEUE_CONFIGS), ..QueueInfo::default() };
        self.live_topic_mut(counterpart(topic_id))?.queues.insert(UNRESOLVED_GROUP.to_owned(), queue);
        Ok(())
    }
}
