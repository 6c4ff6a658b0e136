//! The JSON of the commands that show and change consumer groups.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use std::collections::BTreeMap;

use mq_client::v1::{self, GroupKind, GroupState};
use serde::Serialize;

use super::{Health, known};
use crate::record_format::timestamp_ms;

/// Partition numbers by the names of their topics.
pub type Partitions = BTreeMap<String, Vec<i32>>;

/// A group in `group list`.
#[derive(Debug, Serialize)]
pub struct Summary {
    pub group: String,
    pub state: &'static str,
    /// "consumer", or "classic" if one of the members assigns the partitions.
    pub kind: &'static str,
    pub member_count: i32,
    pub rebalance_count: i64,
    pub changed_at_ms: i64,
}

/// `group describe`.
#[derive(Debug, Serialize)]
pub struct Description {
    #[serde(flatten)]
    pub summary: Summary,
    pub coordinator_id: Option<i32>,
    /// The sum of all partitions; null if that of one is unknown.
    pub lag_records: Option<i64>,
    pub members: Vec<Member>,
    pub partitions: Vec<Lag>,
}

/// `explain group`.
#[derive(Debug, Serialize)]
pub struct Explanation {
    #[serde(flatten)]
    pub health: Health,
    /// Null if the coordinator does not answer.
    pub members: Option<Vec<Member>>,
}

/// A member of a group.
#[derive(Debug, Serialize)]
pub struct Member {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: Option<String>,
    pub address: String,
    pub member_epoch: i32,
    pub topics: Vec<String>,
    pub topic_pattern: Option<String>,
    pub partitions: Partitions,
    pub revoking: Partitions,
    pub joined_at_ms: i64,
    pub silent_ms: i64,
}

/// A group's progress in one partition.
#[derive(Debug, Serialize)]
pub struct Lag {
    pub topic: String,
    pub partition: i32,
    pub committed_offset: Option<i64>,
    pub committed_at_ms: Option<i64>,
    pub log_start_offset: Option<i64>,
    pub high_watermark: Option<i64>,
    pub lag_records: Option<i64>,
    pub lag_ms: Option<i64>,
    pub out_of_range: bool,
    pub member_id: Option<String>,
}

/// A committed offset before and after a change; null: there is none.
#[derive(Debug, Serialize)]
pub struct OffsetChange {
    pub topic: String,
    pub partition: i32,
    pub from_offset: Option<i64>,
    pub to_offset: Option<i64>,
}

/// An item of `group history`.
#[derive(Debug, Serialize)]
pub struct PastChange {
    #[serde(flatten)]
    pub change: OffsetChange,
    /// "commit" or "seek".
    pub kind: &'static str,
    pub member_id: Option<String>,
    pub committed_at_ms: i64,
}

/// `group seek`, `undo` and `delete`.
#[derive(Debug, Serialize)]
pub struct Changes {
    pub dry_run: bool,
    pub changes: Vec<OffsetChange>,
}

/// `group remove-member`.
#[derive(Debug, Serialize)]
pub struct Removal {
    pub dry_run: bool,
    pub member: Member,
}

fn unless_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn partitions(assignment: Option<v1::Assignment>) -> Partitions {
    let mut by_topic = Partitions::new();
    for named in assignment.unwrap_or_default().partitions {
        by_topic.entry(named.topic).or_default().push(named.partition);
    }
    by_topic
}

impl From<v1::GroupSummary> for Summary {
    fn from(summary: v1::GroupSummary) -> Summary {
        Summary {
            state: match summary.state() {
                GroupState::Unspecified => "unknown",
                GroupState::Empty => "empty",
                GroupState::Rebalancing => "rebalancing",
                GroupState::Stable => "stable",
            },
            kind: match summary.kind() {
                GroupKind::Unspecified => "unknown",
                GroupKind::Consumer => "consumer",
                GroupKind::Classic => "classic",
            },
            group: summary.group,
            member_count: summary.member_count,
            rebalance_count: summary.rebalance_count,
            changed_at_ms: timestamp_ms(summary.changed_at.as_ref()),
        }
    }
}

impl From<v1::DescribeGroupResponse> for Description {
    fn from(group: v1::DescribeGroupResponse) -> Description {
        Description {
            summary: group.summary.unwrap_or_default().into(),
            coordinator_id: Some(group.coordinator_id).filter(|id| *id > 0),
            lag_records: group.partitions.iter().map(|lag| known(lag.lag_records)).sum(),
            members: group.members.into_iter().map(Member::from).collect(),
            partitions: group.partitions.into_iter().map(Lag::from).collect(),
        }
    }
}

impl From<v1::GroupMember> for Member {
    fn from(member: v1::GroupMember) -> Member {
        let subscription = member.subscription.unwrap_or_default();
        Member {
            member_id: member.member_id,
            instance_id: unless_empty(member.instance_id),
            client_id: unless_empty(member.client_id),
            address: member.address,
            member_epoch: member.member_epoch,
            topics: subscription.topics,
            topic_pattern: unless_empty(subscription.topic_pattern),
            partitions: partitions(member.assignment),
            revoking: partitions(member.revoking),
            joined_at_ms: timestamp_ms(member.joined_at.as_ref()),
            silent_ms: member.silent_ms,
        }
    }
}

impl From<v1::GroupLag> for Lag {
    fn from(lag: v1::GroupLag) -> Lag {
        let v1::TopicPartition { topic, partition, .. } = lag.topic_partition.unwrap_or_default();
        Lag {
            topic,
            partition,
            committed_offset: known(lag.committed_offset),
            committed_at_ms: lag.committed_at.map(|at| timestamp_ms(Some(&at))),
            log_start_offset: known(lag.log_start_offset),
            high_watermark: known(lag.high_watermark),
            lag_records: known(lag.lag_records),
            lag_ms: known(lag.lag_ms),
            out_of_range: lag.out_of_range,
            member_id: unless_empty(lag.member_id),
        }
    }
}

impl From<v1::OffsetChange> for OffsetChange {
    fn from(change: v1::OffsetChange) -> OffsetChange {
        let v1::TopicPartition { topic, partition, .. } = change.topic_partition.unwrap_or_default();
        OffsetChange {
            topic,
            partition,
            from_offset: known(change.from_offset),
            to_offset: known(change.to_offset),
        }
    }
}

impl From<v1::OffsetChange> for PastChange {
    fn from(change: v1::OffsetChange) -> PastChange {
        PastChange {
            kind: if change.seek { "seek" } else { "commit" },
            member_id: unless_empty(change.member_id.clone()),
            committed_at_ms: timestamp_ms(change.committed_at.as_ref()),
            change: change.into(),
        }
    }
}
