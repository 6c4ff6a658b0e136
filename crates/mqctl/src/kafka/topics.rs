//! Reads the metadata of the selected topics: their ids, partitions and leaders.
//!
//! A shared cluster may have many thousands of topics, and the mirror refreshes its metadata every second. So all topics are
//! listed only if all are copied.

use std::collections::BTreeSet;

use mq_kafka_wire::{ErrorCode, Uuid, metadata};

use super::{Kafka, KafkaError, check};
use crate::suggest::nearest;

/// The topic whose leaders are the coordinators of groups.
pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topics that a client asks Kafka about.
#[derive(Clone)]
pub(crate) enum Selection {
    /// All but Kafka's internal ones.
    All,
    Named(BTreeSet<String>),
}

/// A topic in Kafka.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// Zero before Kafka 2.8.
    pub(crate) id: Uuid,
    /// Zero if Kafka has never described the topic; see [`Kafka::check_topic`].
    pub(crate) partition_count: i32,
}

impl Kafka {
    /// Replaces the selection, and updates the metadata.
    pub(crate) async fn select(&self, selection: Selection) -> Result<(), KafkaError> {
        self.selection.replace(selection);
        self.refresh().await
    }

    /// The selected topics in the latest metadata, sorted. A named topic that Kafka refuses to describe is among them.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let mut topics = Vec::new();
        for topic in &self.metadata.borrow().topics {
            let name = topic.name.clone().unwrap_or_default();
            let is_selected = match &*self.selection.borrow() {
                Selection::All => !topic.is_internal,
                Selection::Named(names) => names.contains(&name),
            };
            if is_selected {
                topics.push(Topic {
                    name,
                    id: topic.topic_id,
                    partition_count: topic.partitions.len() as i32,
                });
            }
        }
        topics
    }

    /// The names of the internal topics in the latest metadata.
    pub(crate) fn internal_topics(&self) -> Vec<String> {
        let metadata = self.metadata.borrow();
        metadata
            .topics
            .iter()
            .filter(|topic| topic.is_internal)
            .filter_map(|topic| topic.name.clone())
            .collect()
    }

    /// Lists all topics once, to find the one that a misspelled name may mean.
    pub(crate) async fn similar_topic(&self, name: &str) -> Option<String> {
        let all = self.ask_any_broker(None).await.ok()?.topics;
        nearest(name, all.iter().filter_map(|topic| topic.name.as_deref())).map(str::to_owned)
    }

    /// Fails if the latest metadata has an error for the topic, or another topic of its name.
    pub(crate) fn check_topic(&self, topic: &Topic) -> Result<(), KafkaError> {
        let metadata = self.metadata.borrow();
        let Some(known) = find_topic(&metadata, &topic.name) else { return Ok(()) };
        check(known.error_code, &topic.name)?;
        if known.topic_id != topic.id {
            return Err(KafkaError::Failed(format!("{} was deleted and created again in Kafka", topic.name)));
        }
        Ok(())
    }

    /// The address of a partition's leader.
    pub(super) fn leader(&self, topic: &Topic, partition: i32) -> Result<String, KafkaError> {
        self.check_topic(topic)?;
        let metadata = self.metadata.borrow();
        let leader = find_topic(&metadata, &topic.name)
            .and_then(|known| known.partitions.get(partition as usize))
            .and_then(|known| metadata.brokers.iter().find(|broker| broker.node_id == known.leader_id));
        leader.map(address_of).ok_or_else(|| {
            KafkaError::Retriable(format!("Kafka has no leader of {}/{partition}", topic.name))
        })
    }

    pub(super) fn brokers(&self) -> Vec<String> {
        self.metadata.borrow().brokers.iter().map(address_of).collect()
    }

    /// The leaders of the partitions of [`OFFSETS_TOPIC`], with their epochs. Empty if Kafka does not show the topic.
    pub(super) fn coordinators(&self) -> Vec<(i32, i32)> {
        let metadata = self.metadata.borrow();
        let offsets_topic = find_topic(&metadata, OFFSETS_TOPIC).filter(|topic| !is_denied(topic));
        let partitions = offsets_topic.into_iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| (partition.leader_id, partition.leader_epoch)).collect()
    }

    /// Updates the metadata.
    pub(crate) async fn refresh(&self) -> Result<(), KafkaError> {
        self.refreshes.ask((), (), async |callers| vec![self.read_metadata().await; callers.len()]).await
    }

    async fn read_metadata(&self) -> Result<(), KafkaError> {
        let mut metadata = self.ask_any_broker(self.names_to_ask()).await?;
        metadata.topics.retain(|topic| topic.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        metadata.topics.sort_by(|one, other| one.name.cmp(&other.name));

        let mut known = self.metadata.borrow_mut();
        for topic in &mut metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            if name == OFFSETS_TOPIC && is_denied(topic) {
                self.is_offsets_topic_denied.set(true);
            }
            // An error comes without the topic's id and partitions, and must not look like its deletion.
            if topic.error_code != ErrorCode::NONE
                && let Some(earlier) = find_topic(&known, name)
            {
                *topic = metadata::MetadataResponseTopic { error_code: topic.error_code, ..earlier.clone() };
            }
            topic.partitions.sort_by_key(|partition| partition.partition_index);
        }
        *known = metadata;
        Ok(())
    }

    /// `None`: all topics.
    fn names_to_ask(&self) -> Option<BTreeSet<String>> {
        let Selection::Named(mut names) = self.selection.borrow().clone() else { return None };
        // Kafka writes each denial to its audit log.
        if !self.is_offsets_topic_denied.get() {
            names.insert(OFFSETS_TOPIC.to_owned());
        }
        Some(names)
    }

    async fn ask_any_broker(
        &self,
        names: Option<BTreeSet<String>>,
    ) -> Result<metadata::Response, KafkaError> {
        let by_name = |name| metadata::MetadataRequestTopic { name: Some(name), ..Default::default() };
        let request = metadata::Request {
            topics: names.map(|names| names.into_iter().map(by_name).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };

        let mut problems = Vec::new();
        for address in self.bootstrap.iter().cloned().chain(self.brokers()) {
            match self.call(&address, 12, &request).await {
                Ok(metadata) => return Ok(metadata),
                Err(error @ KafkaError::LoginFailed(_)) => return Err(error),
                Err(error) => problems.push(error.to_string()),
            }
        }
        Err(KafkaError::Retriable(problems.join("; ")))
    }
}

fn is_denied(topic: &metadata::MetadataResponseTopic) -> bool {
    topic.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED
}

fn find_topic<'a>(
    metadata: &'a metadata::Response,
    name: &str,
) -> Option<&'a metadata::MetadataResponseTopic> {
    let at = metadata.topics.binary_search_by(|topic| topic.name.as_deref().cmp(&Some(name))).ok()?;
    Some(&metadata.topics[at])
}

fn address_of(broker: &metadata::MetadataResponseBroker) -> String {
    let (host, port) = (&broker.host, broker.port);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
