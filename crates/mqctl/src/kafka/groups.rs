//! Reads the committed offsets of all groups of a Kafka cluster.
//!
//! Kafka lists every group to a user who may describe the cluster, including those whose offsets it denies to that user. An
//! error for one group, or for one of its topics, is therefore recorded and leaves the other offsets intact.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use mq_kafka_wire::{ErrorCode, list_groups, offset_fetch};
use tokio::time::Instant;

use super::{Kafka, KafkaError, Selection, Topic, check, topics::OFFSETS_TOPIC};

/// The pause before a denied group is requested again. Kafka writes each denial to its audit log.
const DENIED_GROUP_PAUSE: Duration = Duration::from_secs(300);
/// The protocol type of share groups.
const SHARE: &str = "share";

/// The groups of a cluster.
#[derive(Default)]
pub(crate) struct Groups {
    /// The committed offsets: by topic and partition, then by group.
    pub(crate) commits: BTreeMap<(String, i32), BTreeMap<String, Commit>>,
    /// Share groups have a state for each record, and no committed offsets.
    pub(crate) share_groups: Vec<String>,
    /// The groups that the user may not describe. On a shared cluster, most of them belong to others.
    pub(crate) denied: BTreeSet<String>,
    /// Why any other group lacks some or all of its offsets in `commits`.
    pub(crate) failures: BTreeMap<String, KafkaError>,
}

impl Groups {
    /// Whether Kafka may have offsets of this group that are not in `commits`.
    pub(crate) fn is_unknown(&self, group: &str) -> bool {
        self.denied.contains(group) || self.failures.contains_key(group)
    }

    /// Adds a group's offsets in these topics, which are sorted. Only an error that may pass is returned.
    fn add(
        &mut self,
        group: &str,
        response: offset_fetch::Response,
        topics: &[Topic],
    ) -> Result<(), KafkaError> {
        match response.error_code {
            ErrorCode::NONE => {}
            ErrorCode::GROUP_ID_NOT_FOUND => return Ok(()), // deleted meanwhile
            ErrorCode::GROUP_AUTHORIZATION_FAILED => {
                self.denied.insert(group.to_owned());
                return Ok(());
            }
            code => return self.note_failure(group, code, &format!("the group {group:?}")),
        }

        for topic in response.topics {
            let is_selected = topics.binary_search_by_key(&&topic.name, |selected| &selected.name).is_ok();
            for found in topic.partitions {
                match found.error_code {
                    // A topic that is not selected yet may have been created since the metadata was read.
                    ErrorCode::NONE if found.committed_offset >= 0 => {
                        let commit = Commit {
                            offset: found.committed_offset,
                            metadata: found.metadata.unwrap_or_default(),
                        };
                        let commits = self.commits.entry((topic.name.clone(), found.partition_index));
                        commits.or_default().insert(group.to_owned(), commit);
                    }
                    ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
                    code if is_selected => {
                        self.note_failure(group, code, &format!("the group {group:?} in {}", topic.name))?;
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn note_failure(&mut self, group: &str, code: ErrorCode, subject: &str) -> Result<(), KafkaError> {
        match check(code, subject) {
            Ok(()) => {}
            Err(error @ KafkaError::Retriable(_)) => return Err(error),
            Err(error) => drop(self.failures.insert(group.to_owned(), error)),
        }
        Ok(())
    }
}

/// A group's committed offset in one partition.
pub(crate) struct Commit {
    pub(crate) offset: i64,
    pub(crate) metadata: String,
}

impl Kafka {
    /// The committed offsets of all groups in the selected topics.
    pub(crate) async fn groups(&self) -> Result<Rc<Groups>, KafkaError> {
        self.group_listings
            .ask((), (), async |callers| vec![self.read_groups().await.map(Rc::new); callers.len()])
            .await
    }

    /// A broker lists only the groups that it coordinates, and nobody reports those whose coordinator is missing or has moved.
    async fn read_groups(&self) -> Result<Groups, KafkaError> {
        self.groups_denied_at.borrow_mut().retain(|_, denied_at| denied_at.elapsed() < DENIED_GROUP_PAUSE);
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

    /// Adds the groups that one broker coordinates.
    async fn add_groups(&self, broker: &str, groups: &mut Groups) -> Result<(), KafkaError> {
        let listed = self.call(broker, 4, &list_groups::Request::default()).await?;
        check(listed.error_code, "the list of groups")?;

        let topics = self.topics();
        let mut request =
            offset_fetch::Request { topics: self.partitions_to_ask(&topics), ..Default::default() };
        for list_groups::ListedGroup { group_id: group, protocol_type, .. } in listed.groups {
            if protocol_type == SHARE {
                groups.share_groups.push(group);
                continue;
            }
            if self.groups_denied_at.borrow().contains_key(&group) {
                groups.denied.insert(group);
                continue;
            }

            request.group_id.clone_from(&group);
            groups.add(&group, self.call(broker, 7, &request).await?, &topics)?;
            if groups.denied.contains(&group) {
                self.groups_denied_at.borrow_mut().insert(group, Instant::now());
            }
        }
        Ok(())
    }

    /// `None`: all partitions in which a group has offsets.
    fn partitions_to_ask(&self, topics: &[Topic]) -> Option<Vec<offset_fetch::OffsetFetchRequestTopic>> {
        if matches!(*self.selection.borrow(), Selection::All) {
            return None;
        }
        // A topic that is denied has its own error, which must not be repeated for every group.
        let readable =
            topics.iter().filter(|topic| !matches!(self.check_topic(topic), Err(KafkaError::Failed(_))));
        let asked = readable.map(|topic| offset_fetch::OffsetFetchRequestTopic {
            name: topic.name.clone(),
            partition_indexes: (0..topic.partition_count).collect(),
        });
        Some(asked.collect())
    }
}
