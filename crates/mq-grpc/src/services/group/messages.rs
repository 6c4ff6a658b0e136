//! Converts the members and offsets of groups between the API and the coordinators, which know topics by id only.

use crate::services::convert::{from_ms, partition, to_topic_partition, topic_id_bytes};
use crate::services::describe::signed;
use crate::transport::calls::CLIENT_ID;
use http::HeaderMap;
use mq_broker::api::{Error, invalid};
use mq_broker::image::Image;
use mq_broker::{BrokerSession, PartitionLag, groups};
use mq_proto::v1;
use mq_types::{Offset, PartitionId};

pub(crate) fn client_id(headers: &HeaderMap) -> String {
    headers.get(CLIENT_ID).and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned()
}

pub(crate) fn not_negative<T: TryFrom<i64>>(field: &'static str, given: impl Into<i64>) -> Result<T, Error> {
    let given = given.into();
    T::try_from(given).map_err(|_| invalid(field, format!("{given} is negative")))
}

/// The partition that a request names. A topic id is not looked up: the coordinator may have newer metadata.
pub(super) fn group_partition(
    broker: &BrokerSession,
    named: Option<v1::TopicPartition>,
) -> Result<groups::TopicPartition, Error> {
    let named = partition(named)?;
    let topic = match named.topic_id {
        Some(id) => id,
        None => broker.resolve_without_metrics(&named)?.topic.id,
    };
    Ok(groups::TopicPartition::new(topic, PartitionId(not_negative("partition", named.partition)?)))
}

/// An offset that a client commits.
pub(super) fn partition_offset(
    broker: &BrokerSession,
    given: v1::CommittedOffset,
) -> Result<groups::PartitionOffset, Error> {
    Ok(groups::PartitionOffset {
        partition: group_partition(broker, given.topic_partition)?,
        offset: not_negative("next_offset", given.next_offset)?,
        leader_epoch: given.leader_epoch,
        metadata: given.metadata,
    })
}

fn assignment<'held>(held: impl IntoIterator<Item = &'held groups::HeldPartition>) -> v1::Assignment {
    v1::Assignment {
        partitions: held.into_iter().map(|held| named(held.topic_name.clone(), held.partition)).collect(),
    }
}

pub(crate) fn named(topic: String, partition: groups::TopicPartition) -> v1::TopicPartition {
    v1::TopicPartition {
        topic,
        partition: partition.partition().0 as i32,
        topic_id: topic_id_bytes(partition.topic()),
    }
}

/// A partition with the name of its topic, which is empty if the image does not have the topic.
fn named_by(image: &Image, partition: groups::TopicPartition) -> v1::TopicPartition {
    named(image.topics.get(&partition.topic()).map(|topic| topic.name.clone()).unwrap_or_default(), partition)
}

pub(super) fn committed_offsets(
    image: &Image,
    offsets: Vec<groups::CommittedOffset>,
) -> Vec<v1::CommittedOffset> {
    let offset = |groups::CommittedOffset { position, .. }| v1::CommittedOffset {
        topic_partition: Some(named_by(image, position.partition)),
        next_offset: signed(position.offset),
        leader_epoch: position.leader_epoch,
        metadata: position.metadata,
    };
    offsets.into_iter().map(offset).collect()
}

pub(super) fn changes(image: &Image, changes: Vec<groups::OffsetChange>) -> Vec<v1::OffsetChange> {
    let change = |change: groups::OffsetChange| v1::OffsetChange {
        topic_partition: Some(named_by(image, change.partition)),
        from_offset: change.from.map_or(-1, signed),
        to_offset: change.to.map_or(-1, signed),
        member_id: change.member,
        committed_at: Some(from_ms(change.changed_at_ms)),
        seek: change.is_seek,
        skipped_count: None,
    };
    changes.into_iter().map(change).collect()
}

pub(crate) fn summary(group: &groups::GroupDescription) -> v1::GroupSummary {
    let state = match group.member_count {
        0 => v1::GroupState::Empty,
        _ if group.is_rebalancing => v1::GroupState::Rebalancing,
        _ => v1::GroupState::Stable,
    };
    let kind = match group.kind() {
        groups::GroupKind::Consumer => v1::GroupKind::Consumer,
        groups::GroupKind::Classic => v1::GroupKind::Classic,
    };
    v1::GroupSummary {
        group: group.name.clone(),
        state: state.into(),
        member_count: group.member_count as i32,
        kind: kind.into(),
        rebalance_count: signed(group.rebalance_count),
        changed_at: Some(from_ms(group.changed_at_ms)),
    }
}

pub(super) fn member(member: groups::MemberDescription) -> v1::GroupMember {
    let groups::Subscription { topics, pattern, assignor, .. } = member.subscription;
    v1::GroupMember {
        member_id: member.id,
        instance_id: member.profile.instance,
        client_id: member.profile.client_id,
        address: member.profile.address,
        member_epoch: member.epoch,
        assignment: Some(assignment(&member.assignment.partitions)),
        revoking: Some(assignment(&member.assignment.revoking)),
        subscription: Some(v1::Subscription { topics, topic_pattern: pattern, assignor }),
        rack: member.profile.rack,
        joined_at: Some(from_ms(member.joined_at_ms)),
        silent_ms: signed(member.silent_ms),
    }
}

pub(super) fn lag(lag: PartitionLag) -> v1::GroupLag {
    v1::GroupLag {
        topic_partition: Some(to_topic_partition(&lag.partition)),
        committed_offset: lag.committed.map_or(-1, Offset::as_i64),
        lag_records: lag.lag_records().map_or(-1, signed),
        lag_ms: lag.lag_ms.unwrap_or(-1),
        committed_at: lag.committed_at_ms.map(from_ms),
        log_start_offset: lag.bounds.map_or(-1, |bounds| bounds.log_start.as_i64()),
        high_watermark: lag.bounds.map_or(-1, |bounds| bounds.high_watermark.as_i64()),
        out_of_range: lag.is_out_of_range(),
        member_id: lag.member.unwrap_or_default(),
    }
}
