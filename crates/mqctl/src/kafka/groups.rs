//! Reads the committed offsets of all groups of a Kafka cluster.

use std::{collections::BTreeMap, rc::Rc};

use mq_kafka_wire::{ErrorCode, list_groups, offset_fetch};

use super::{Kafka, KafkaError, check};

/// The topic whose leaders are the coordinators of groups.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The protocol type of share groups.
const SHARE: &str = "share";

/// The groups of a cluster.
#[derive(Default)]
pub(crate) struct Groups {
    /// The committed offsets: by topic and partition, then by group.
    pub(crate) commits: BTreeMap<(String, i32), BTreeMap<String, Commit>>,
    /// Share groups have a state for each record, and no committed offsets.
    pub(crate) share_groups: Vec<String>,
}

/// A group's committed offset in one partition.
pub(crate) struct Commit {
    pub(crate) offset: i64,
    pub(crate) metadata: String,
}

impl Kafka {
    /// The committed offsets of all groups.
    pub(crate) async fn groups(&self) -> Result<Rc<Groups>, KafkaError> {
        self.group_listings
            .ask((), (), async |callers| vec![self.read_groups().await.map(Rc::new); callers.len()])
            .await
    }

    /// A broker lists only the groups that it coordinates, and nobody reports those whose coordinator is missing or has moved.
    async fn read_groups(&self) -> Result<Groups, KafkaError> {
        self.retry(async || {
            let (mut groups, coordinators) = (Groups::default(), self.coordinators());
            for broker in self.brokers() {
                self.add_groups(&broker, &mut groups).await?;
            }
            self.refresh().await?;
            match coordinators == self.coordinators() && coordinators.iter().all(|(leader, _)| *leader >= 0) {
                true => Ok(groups),
                false => {
                    Err(KafkaError::Retriable(format!("a partition of {OFFSETS_TOPIC} has no stable leader")))
                }
            }
        })
        .await
    }

    /// The leaders of the partitions of [`OFFSETS_TOPIC`], with their epochs. Empty if Kafka does not show the topic.
    fn coordinators(&self) -> Vec<(i32, i32)> {
        let metadata = self.metadata.borrow();
        let topics = metadata.topics.iter().filter(|topic| topic.name.as_deref() == Some(OFFSETS_TOPIC));
        let by_partition: BTreeMap<_, _> = topics
            .flat_map(|topic| &topic.partitions)
            .map(|it| (it.partition_index, (it.leader_id, it.leader_epoch)))
            .collect();
        by_partition.into_values().collect()
    }

    /// Adds the groups that one broker coordinates.
    async fn add_groups(&self, broker: &str, groups: &mut Groups) -> Result<(), KafkaError> {
        let listed = self.call(broker, 4, &list_groups::Request::default()).await?;
        check(listed.error_code, "the list of groups")?;
        for group in listed.groups {
            if group.protocol_type == SHARE {
                groups.share_groups.push(group.group_id);
                continue;
            }
            let request = offset_fetch::Request {
                group_id: group.group_id.clone(),
                topics: None,
                ..Default::default()
            };
            let response = self.call(broker, 7, &request).await?;
            if response.error_code == ErrorCode::GROUP_ID_NOT_FOUND {
                continue; // deleted meanwhile
            }
            let subject = format!("the group {}", group.group_id);
            check(response.error_code, &subject)?;
            for topic in response.topics {
                for found in topic.partitions {
                    check(found.error_code, &subject)?;
                    if found.committed_offset >= 0 {
                        let commit = Commit {
                            offset: found.committed_offset,
                            metadata: found.metadata.unwrap_or_default(),
                        };
                        let commits = groups.commits.entry((topic.name.clone(), found.partition_index));
                        commits.or_default().insert(group.group_id.clone(), commit);
                    }
                }
            }
        }
        Ok(())
    }
}
