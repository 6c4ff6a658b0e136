//! Reads the committed offsets of all groups of a Kafka cluster.
//!
//! Kafka lists every group to a user who may describe the cluster, including those whose offsets it denies to that user. An
//! error for one group, or for one of its topics, is therefore recorded and leaves the other offsets intact. So does a
//! coordinator that stays down.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use mq_kafka_wire::{ErrorCode, describe_share_group_offsets as share_offsets, list_groups, offset_fetch};
use tokio::time::Instant;

use super::{Kafka, KafkaError, Selection, Topic, check, only, topics::OFFSETS_TOPIC};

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
    pub(crate) share_groups: BTreeMap<String, Result<Vec<SharePosition>, KafkaError>>,
    /// The groups that the user may not describe. On a shared cluster, most of them belong to others.
    pub(crate) denied: BTreeSet<String>,
    /// Why any other group lacks some or all of its offsets in `commits`.
    pub(crate) failures: BTreeMap<String, KafkaError>,
    /// Why some groups may not have been listed at all.
    pub(crate) listing_error: Option<KafkaError>,
}

/// How far a share group has come in one partition.
pub(crate) struct SharePosition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// The oldest offset that is not settled.
    pub(crate) start_offset: i64,
    /// How many records are not settled; `None` before Kafka 4.2.
    pub(crate) lag: Option<i64>,
}

impl Groups {
    /// Whether Kafka may have offsets of this group that are not in `commits`.
    pub(crate) fn is_unknown(&self, group: &str) -> bool {
        self.denied.contains(group) || self.failures.contains_key(group)
    }

    /// A failure that another attempt may not have.
    pub(crate) fn outage(&self) -> Option<&KafkaError> {
        let of_share_groups = self.share_groups.values().filter_map(|positions| positions.as_ref().err());
        let mut all = self.listing_error.iter().chain(self.failures.values()).chain(of_share_groups);
        all.find(|error| matches!(error, KafkaError::Retriable(_)))
    }

    /// Adds a group's offsets in these topics, which are sorted.
    fn add(&mut self, group: &str, response: offset_fetch::Response, topics: &[Topic]) {
        match response.error_code {
            ErrorCode::NONE => {}
            ErrorCode::GROUP_ID_NOT_FOUND => return, // deleted meanwhile
            ErrorCode::GROUP_AUTHORIZATION_FAILED => {
                self.denied.insert(group.to_owned());
                return;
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
                        self.note_failure(group, code, &format!("the group {group:?} in {}", topic.name));
                    }
                    _ => {}
                }
            }
        }
    }

    fn note_failure(&mut self, group: &str, code: ErrorCode, subject: &str) {
        if let Err(error) = check(code, subject) {
            self.failures.insert(group.to_owned(), error);
        }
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

    /// If a failure outlasts the retries, returns what the last attempt has read, which records that failure.
    async fn read_groups(&self) -> Result<Groups, KafkaError> {
        self.groups_denied_at.borrow_mut().retain(|_, denied_at| denied_at.elapsed() < DENIED_GROUP_PAUSE);
        let last_read = RefCell::default();
        let outcome = self.retry(async || {
            let groups = self.try_groups().await?;
            let error = groups.outage().cloned();
            last_read.replace(groups);
            error.map_or(Ok(()), Err)
        });
        match outcome.await {
            Ok(()) | Err(KafkaError::Retriable(_)) => Ok(last_read.take()),
            Err(error) => Err(error),
        }
    }

    /// A broker lists only the groups that it coordinates, and nobody reports those whose coordinator is missing or has moved.
    /// Errors that may pass are recorded in the result.
    async fn try_groups(&self) -> Result<Groups, KafkaError> {
        let coordinators = self.coordinators();
        let mut groups = Groups::default();
        let mut outcomes = Vec::new();
        for broker in self.brokers() {
            outcomes.push(self.add_groups(&broker, &mut groups).await);
        }
        outcomes.push(self.refresh().await);
        if coordinators != self.coordinators() || coordinators.iter().any(|(leader, _)| *leader < 0) {
            let problem = format!("a partition of {OFFSETS_TOPIC} has no stable leader");
            outcomes.push(Err(KafkaError::Retriable(problem)));
        }

        for error in outcomes.into_iter().filter_map(Result::err) {
            if !matches!(error, KafkaError::Retriable(_)) {
                return Err(error);
            }
            groups.listing_error.get_or_insert(error);
        }
        Ok(groups)
    }

    /// Adds the groups that one broker coordinates.
    async fn add_groups(&self, broker: &str, groups: &mut Groups) -> Result<(), KafkaError> {
        let listed = self.call(broker, 4, &list_groups::Request::default()).await?;
        check(listed.error_code, "the list of groups")?;

        let topics = self.topics();
        let mut request =
            offset_fetch::Request { topics: self.partitions_to_ask(&topics), ..Default::default() };
        for list_groups::ListedGroup { group_id: group, protocol_type, .. } in listed.groups {
            if self.groups_denied_at.borrow().contains_key(&group) {
                groups.denied.insert(group);
                continue;
            }

            if protocol_type == SHARE {
                self.add_share_group(broker, &group, &topics, groups).await;
            } else {
                request.group_id.clone_from(&group);
                groups.add(&group, self.call(broker, 7, &request).await?, &topics);
            }
            if groups.denied.contains(&group) {
                self.groups_denied_at.borrow_mut().insert(group, Instant::now());
            }
        }
        Ok(())
    }

    /// Adds the positions of a share group in these topics, which are sorted.
    async fn add_share_group(&self, broker: &str, group: &str, topics: &[Topic], groups: &mut Groups) {
        let asked = share_offsets::RequestGroup { group_id: group.to_owned(), topics: None };
        let response = self.call(broker, 1, &share_offsets::Request { groups: vec![asked] }).await;
        let positions = match response.and_then(|response| only(response.groups)) {
            Ok(found) if found.error_code == ErrorCode::GROUP_ID_NOT_FOUND => return, // deleted meanwhile
            Ok(found) if found.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED => {
                groups.denied.insert(group.to_owned());
                return;
            }
            found => found.and_then(|found| share_positions(found, topics)),
        };
        groups.share_groups.insert(group.to_owned(), positions);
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

fn share_positions(
    group: share_offsets::ResponseGroup,
    topics: &[Topic],
) -> Result<Vec<SharePosition>, KafkaError> {
    let subject = format!("the share group {:?}", group.group_id);
    check(group.error_code, &subject)?;

    let mut positions = Vec::new();
    for topic in group.topics {
        if topics.binary_search_by_key(&&topic.topic_name, |selected| &selected.name).is_err() {
            continue;
        }
        for found in topic.partitions {
            check(found.error_code, &subject)?;
            // A group that has never read the partition has no position in it.
            if found.start_offset >= 0 {
                positions.push(SharePosition {
                    topic: topic.topic_name.clone(),
                    partition: found.partition_index,
                    start_offset: found.start_offset,
                    lag: (found.lag >= 0).then_some(found.lag),
                });
            }
        }
    }
    Ok(positions)
}
