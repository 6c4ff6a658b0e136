//! The committed offsets of groups: OffsetCommit, OffsetFetch and OffsetDelete.

use super::groups;
use crate::call::{Call, FoundTopic, partition_of};
use crate::refusal::{Refusal, Result, code_of};
use mq_broker::groups::{
    ClassicHeartbeat, Commit, DeleteOffsets, FetchOffsets, METADATA_BYTES_MAX, PartitionOffset, Request,
    TopicPartition,
};
use mq_kafka_wire::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use mq_kafka_wire::offset_delete::{
    self as delete, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use mq_kafka_wire::offset_fetch::{
    self, OffsetFetchRequestTopics, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use mq_kafka_wire::{ErrorCode, Uuid};
use mq_types::{Index, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// Clients commit a negative offset to have none, and a coordinator cannot store that. It gets the log start, from which
/// members of gRPC skip nothing, with this leader epoch, by which Kafka's clients are told that there is no offset.
const NO_OFFSET_EPOCH: i32 = i32::MIN;

/// Committed offsets; `None`: a transaction may still change the offset, and the client wants to wait for that.
type Offsets = BTreeMap<TopicPartition, Option<PartitionOffset>>;

/// The partitions that a commit names in one topic: their numbers, each with its key or its own error.
pub(super) struct Named(Vec<(i32, Result<TopicPartition, ErrorCode>)>);

impl Named {
    /// Adds the offsets of those partitions that are valid to `offsets`.
    pub(super) async fn check(
        call: &Call,
        topic: &FoundTopic,
        partitions: Vec<OffsetCommitRequestPartition>,
        offsets: &mut BTreeMap<TopicPartition, PartitionOffset>,
    ) -> Named {
        let mut keys = Vec::new();
        for asked in partitions {
            let (number, position) = (asked.partition_index, position(call, topic, asked).await);
            keys.push((number, position.as_ref().map(|it| it.partition).map_err(|refusal| refusal.code)));
            offsets.extend(position.map(|position| (position.partition, position)));
        }
        Named(keys)
    }

    /// `outcome` is that of the commit for a valid partition.
    pub(super) fn respond(
        self,
        outcome: impl Fn(TopicPartition) -> ErrorCode,
    ) -> Vec<OffsetCommitResponsePartition> {
        Vec::from_iter(self.0.into_iter().map(|(partition_index, key)| OffsetCommitResponsePartition {
            partition_index,
            error_code: key.map_or_else(|own| own, &outcome),
        }))
    }
}

fn key_of(topic: &FoundTopic, number: i32) -> Result<TopicPartition> {
    partition_of(topic, number).map(|found| found.key())
}

/// Partitions that are wrong get their own errors. The others are committed together.
pub(super) async fn offset_commit(call: &Call, request: offset_commit::Request) -> offset_commit::Response {
    let (mut offsets, mut topics) = (BTreeMap::new(), Vec::new());
    for asked in request.topics {
        let topic = call.readable_topic(&asked.name, asked.topic_id);
        let named = Named::check(call, &topic, asked.partitions, &mut offsets).await;
        topics.push((asked.name, asked.topic_id, named));
    }
    let sender = (request.generation_id_or_member_epoch, request.member_id, request.group_instance_id);
    let (code, not_held) = match commit_of(request.group_id, sender, offsets) {
        Ok(commit) => self::commit(call, commit).await,
        Err(refusal) => (refusal.code, BTreeSet::new()),
    };
    let outcome = |key| if not_held.contains(&key) { ErrorCode::STALE_MEMBER_EPOCH } else { code };
    let topics = topics.into_iter().map(|(name, topic_id, named)| OffsetCommitResponseTopic {
        name,
        topic_id,
        partitions: named.respond(outcome),
    });
    offset_commit::Response { topics: topics.collect(), ..Default::default() }
}

/// The commit of a client that has sent this generation or epoch, member id and instance name.
pub(super) fn commit_of(
    group: String,
    (epoch, member, instance): (i32, String, Option<String>),
    offsets: BTreeMap<TopicPartition, PartitionOffset>,
) -> Result<Commit> {
    // A member that was removed forgets its id, and must not pass for a client that commits without being one.
    if epoch > 0 && member.is_empty() {
        return Err(Refusal::new(ErrorCode::UNKNOWN_MEMBER_ID, "the commit has a generation, but no member"));
    }
    // A client that is not a member may send an id all the same.
    let (member, instance) =
        if epoch >= 0 { (member, instance.unwrap_or_default()) } else { Default::default() };
    Ok(Commit { group, member, instance, epoch, offsets: offsets.into_values().collect() })
}

async fn position(
    call: &Call,
    topic: &FoundTopic,
    asked: OffsetCommitRequestPartition,
) -> Result<PartitionOffset> {
    let (partition, metadata) =
        (key_of(topic, asked.partition_index)?, asked.committed_metadata.unwrap_or_default());
    if metadata.len() > METADATA_BYTES_MAX {
        return Err(Refusal::new(ErrorCode::OFFSET_METADATA_TOO_LARGE, "the metadata is too large"));
    }
    let (offset, leader_epoch) = match u64::try_from(asked.committed_offset) {
        Ok(offset) => (offset, asked.committed_leader_epoch.max(0)),
        Err(_) => {
            let bounds = Box::pin(call.broker.bounds(&partition_of(topic, asked.partition_index)?)).await;
            let bounds = bounds.map_err(|error| Refusal::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, error))?;
            (bounds.log_start.0, NO_OFFSET_EPOCH)
        }
    };
    Ok(PartitionOffset { partition, offset, leader_epoch, metadata })
}

/// Returns the result, and the partitions that were left out because their member of KIP-848 does not hold them. Programs
/// commit what they have lost along with the rest, and would otherwise never store anything again.
async fn commit(call: &Call, mut commit: Commit) -> (ErrorCode, BTreeSet<TopicPartition>) {
    let mut not_held = BTreeSet::new();
    let mut code = code_of(&call.group(commit.clone()).await);
    if code == ErrorCode::ILLEGAL_GENERATION && !is_of_classic_member(call, &commit).await {
        let Ok(group) = groups::describe(call, &commit.group).await else {
            return (ErrorCode::COORDINATOR_NOT_AVAILABLE, not_held);
        };
        let member = group.members.iter().filter(|member| member.id == commit.member);
        let held =
            member.flat_map(|member| member.assignment.partitions.iter().chain(&member.assignment.revoking));
        let held = BTreeSet::from_iter(held.map(|held| held.partition));
        not_held
            .extend(commit.offsets.extract_if(.., |it| !held.contains(&it.partition)).map(|it| it.partition));
        let again = call.group(commit).await;
        code = code_of(
            &again.map_err(|it| it.replacing(ErrorCode::ILLEGAL_GENERATION, ErrorCode::STALE_MEMBER_EPOCH)),
        );
    }
    let is_unknown = [ErrorCode::NON_EMPTY_GROUP, ErrorCode::GROUP_ID_NOT_FOUND].contains(&code);
    (if is_unknown { ErrorCode::UNKNOWN_MEMBER_ID } else { code }, not_held)
}

/// Asks by a heartbeat of generation 0, which changes nothing and which only a classic member is fenced for. A
/// description would carry the metadata of all members, for each late commit of a rebalance.
async fn is_of_classic_member(call: &Call, commit: &Commit) -> bool {
    let (group, member) = (commit.group.clone(), commit.member.clone());
    let probe = Request::ClassicHeartbeat(ClassicHeartbeat { group, member, ..Default::default() });
    code_of(&call.group(probe).await) != ErrorCode::UNKNOWN_MEMBER_ID
}

/// Before version 8, a request has one group, whose result is the response.
pub(super) async fn offset_fetch(call: &Call, request: offset_fetch::Request) -> offset_fetch::Response {
    let mut response = offset_fetch::Response::default();
    for group in request.groups {
        let found = committed(call, &group.group_id, group.topics, request.require_stable).await;
        let (error_code, topics) = (code_of(&found), found.unwrap_or_default());
        response.groups.push(OffsetFetchResponseGroup { group_id: group.group_id, error_code, topics });
    }
    if call.header.version >= 8 {
        return response;
    }
    let asked: Option<Vec<_>> = request.topics.map(|topics| {
        Vec::from_iter(topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            topic_id: Uuid::ZERO,
            partition_indexes: topic.partition_indexes,
        }))
    });
    let found = committed(call, &request.group_id, asked.clone(), request.require_stable).await;
    response.error_code = code_of(&found);
    // Version 1 has errors only for partitions. Without one, its client would think that nothing is committed.
    let topics = found.unwrap_or_else(|refusal| {
        asked.into_iter().flatten().map(|topic| describe_topic(topic, |_| Err(refusal.code))).collect()
    });
    let without_id =
        |OffsetFetchResponseTopics { name, partitions, .. }| OffsetFetchResponseTopic { name, partitions };
    response.topics = topics.into_iter().map(without_id).collect();
    response
}

/// The offsets of these partitions; `None`: of all that have one.
async fn committed(
    call: &Call,
    group: &str,
    asked: Option<Vec<OffsetFetchRequestTopics>>,
    require_stable: bool,
) -> Result<Vec<OffsetFetchResponseTopics>> {
    let revision = call.broker.revision();
    let topics =
        Vec::from_iter(asked.iter().flatten().map(|topic| call.topic_by(&topic.name, topic.topic_id)));
    let keys = asked.iter().flatten().zip(&topics);
    let keys = keys
        .flat_map(|(asked, topic)| asked.partition_indexes.iter().map(|number| key_of(topic, *number).ok()));
    let keys = keys.collect::<Option<BTreeSet<_>>>();
    let offsets =
        fetch(call, group, keys.map(Vec::from_iter).unwrap_or_default(), revision, require_stable).await?;
    let Some(asked) = asked else { return Ok(describe_all(call, &offsets)) };
    let mut seen = BTreeSet::new();
    Ok(Vec::from_iter(asked.into_iter().zip(topics).map(|(mut asked, topic)| {
        // Each repetition of a partition would repeat its metadata.
        asked
            .partition_indexes
            .retain(|number| key_of(&topic, *number).ok().is_none_or(|key| seen.insert(key)));
        describe_topic(asked, |number| match key_of(&topic, number) {
            Ok(key) => offset_of(&offsets, key),
            Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(None),
            Err(refusal) => Err(refusal.code),
        })
    })))
}

/// Without `partitions`, fetches all offsets. Those must then be of partitions that this broker has known at `revision`.
/// Otherwise its metadata is behind, and a client that is told "nothing committed" would skip or repeat records.
async fn fetch(
    call: &Call,
    group: &str,
    partitions: Vec<TopicPartition>,
    revision: Index,
    require_stable: bool,
) -> Result<Offsets> {
    let (loading, is_of_all) = (ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, partitions.is_empty());
    let request = FetchOffsets { group: group.to_owned(), partitions, ..Default::default() };
    // After COORDINATOR_NOT_AVAILABLE, librdkafka may take the request for answered.
    let found = call
        .group(request)
        .await
        .map_err(|it| it.replacing(ErrorCode::COORDINATOR_NOT_AVAILABLE, loading))?;
    let mut offsets =
        Offsets::from_iter(found.offsets.into_iter().map(|it| (it.position.partition, Some(it.position))));
    offsets.extend(found.unstable.into_iter().filter(|_| require_stable).map(|key| (key, None)));
    if is_of_all {
        let image = call.broker.image();
        let partition_count =
            |key: &TopicPartition| image.topics.get(&key.topic()).map_or(0, |it| it.partitions.len());
        if image.revision != revision
            || offsets.keys().any(|key| key.partition().0 as usize >= partition_count(key))
        {
            return Err(Refusal::new(loading, "this broker does not know all topics of the group yet"));
        }
    }
    Ok(offsets)
}

fn offset_of(offsets: &Offsets, key: TopicPartition) -> Result<Option<&PartitionOffset>, ErrorCode> {
    offsets.get(&key).map(|found| found.as_ref().ok_or(ErrorCode::UNSTABLE_OFFSET_COMMIT)).transpose()
}

fn describe_all(call: &Call, offsets: &Offsets) -> Vec<OffsetFetchResponseTopics> {
    let keys = Vec::from_iter(offsets.keys().copied());
    Vec::from_iter(keys.chunk_by(|one, next| one.topic() == next.topic()).filter_map(|keys| {
        let topic = call.topic_by("", Uuid(keys[0].topic().0)).ok()?; // or it is in the trash
        let partition_indexes = keys.iter().map(|key| key.partition().0 as i32).collect();
        let asked = OffsetFetchRequestTopics {
            name: topic.name.clone(),
            topic_id: Uuid(topic.id.0),
            partition_indexes,
        };
        Some(describe_topic(asked, |number| {
            offset_of(offsets, TopicPartition::new(topic.id, PartitionId(number as u32)))
        }))
    }))
}

fn describe_topic<'offsets>(
    asked: OffsetFetchRequestTopics,
    find: impl Fn(i32) -> Result<Option<&'offsets PartitionOffset>, ErrorCode>,
) -> OffsetFetchResponseTopics {
    let partitions = asked.partition_indexes.into_iter().map(|partition_index| {
        let found = find(partition_index);
        let stored = found.ok().flatten();
        let position = stored.filter(|position| position.leader_epoch != NO_OFFSET_EPOCH);
        OffsetFetchResponsePartition {
            partition_index,
            committed_offset: position.map_or(-1, |position| position.offset as i64),
            // In gRPC, 0 means "unknown". A consumer that was told 0 would think that its records were truncated.
            committed_leader_epoch: position
                .filter(|it| it.leader_epoch > 0)
                .map_or(-1, |it| it.leader_epoch),
            metadata: Some(stored.map(|stored| stored.metadata.clone()).unwrap_or_default()),
            error_code: found.err().unwrap_or(ErrorCode::NONE),
        }
    });
    OffsetFetchResponseTopics { name: asked.name, topic_id: asked.topic_id, partitions: partitions.collect() }
}

pub(super) async fn offset_delete(call: &Call, request: delete::Request) -> Result<delete::Response> {
    let mut topics = Vec::new();
    for asked in request.topics {
        let topic = call.readable_topic(&asked.name, Uuid::ZERO);
        let keys = Vec::from_iter(asked.partitions.iter().map(|it| key_of(&topic, it.partition_index)));
        let partitions = keys.iter().flatten().copied().collect();
        let delete = Request::DeleteOffsets(DeleteOffsets { group: request.group_id.clone(), partitions });
        let deleted = match call.group(delete).await {
            Ok(_) => ErrorCode::NONE,
            Err(refusal) if refusal.code == ErrorCode::NON_EMPTY_GROUP => {
                ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
            }
            Err(refusal) => {
                return Err(
                    refusal.replacing(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, ErrorCode::NON_EMPTY_GROUP)
                );
            }
        };
        let partitions =
            asked.partitions.iter().zip(keys).map(|(asked, key)| OffsetDeleteResponsePartition {
                partition_index: asked.partition_index,
                error_code: key.map_or_else(|refusal| refusal.code, |_| deleted),
            });
        topics.push(OffsetDeleteResponseTopic { partitions: partitions.collect(), name: asked.name });
    }
    Ok(delete::Response { topics, ..Default::default() })
}
