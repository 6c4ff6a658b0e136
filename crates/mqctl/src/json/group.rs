//! The JSON of the commands that show and change consumer groups.

use std::collections::BTreeMap;

use mq_client::v1::{self, GroupKind, GroupState};
use serde::Serialize;

use super::{Health, converted, known, time_ms, unless_empty};
use crate::record_format::timestamp_ms;

/// Partition numbers by the names of their topics.
pub type Partitions = BTreeMap<String, Vec<i32>>;

from_message! { summary: v1::GroupSummary =>
    /// A group in `group list`.
    pub struct Summary {
        pub group: String,
        pub state: &'static str = match summary.state() {
            GroupState::Unspecified => "unknown",
            GroupState::Empty => "empty",
            GroupState::Rebalancing => "rebalancing",
            GroupState::Stable => "stable",
        },
        /// "consumer", or "classic" if one of the members assigns the partitions.
        pub kind: &'static str = match summary.kind() {
            GroupKind::Unspecified => "unknown",
            GroupKind::Consumer => "consumer",
            GroupKind::Classic => "classic",
        },
        pub member_count: i32,
        pub rebalance_count: i64,
        pub changed_at_ms: i64 = timestamp_ms(summary.changed_at.as_ref()),
    }
}

from_message! { group: v1::DescribeGroupResponse =>
    /// `group describe`.
    pub struct Description {
        #[serde(flatten)]
        pub summary: Summary = group.summary.unwrap_or_default().into(),
        pub coordinator_id: Option<i32> = Some(group.coordinator_id).filter(|id| *id > 0),
        /// The sum of all partitions; null if that of one is unknown.
        pub lag_records: Option<i64> = group.partitions.iter().map(|lag| known(lag.lag_records)).sum(),
        pub offsets_version: Option<String> = unless_empty(&group.offsets_version),
        pub members: Vec<Member> = converted(group.members),
        pub partitions: Vec<Lag> = converted(group.partitions),
    }
}

/// `explain group`.
#[derive(Debug, Serialize)]
pub struct Explanation {
    #[serde(flatten)]
    pub health: Health,
    /// Null if the coordinator does not answer.
    pub members: Option<Vec<Member>>,
}

from_message! { member: v1::GroupMember =>
    /// A member of a group.
    pub struct Member {
        pub member_id: String,
        pub instance_id: Option<String> = unless_empty(&member.instance_id),
        pub client_id: Option<String> = unless_empty(&member.client_id),
        pub address: String,
        pub member_epoch: i32,
        pub topics: Vec<String> = member.subscription.clone().unwrap_or_default().topics,
        pub topic_pattern: Option<String> = unless_empty(&member.subscription.unwrap_or_default().topic_pattern),
        pub partitions: Partitions = by_topic(member.assignment.unwrap_or_default().partitions),
        pub revoking: Partitions = by_topic(member.revoking.unwrap_or_default().partitions),
        pub joined_at_ms: i64 = timestamp_ms(member.joined_at.as_ref()),
        pub silent_ms: i64,
    }
}

from_message! { lag: v1::GroupLag =>
    /// A group's progress in one partition.
    pub struct Lag {
        pub topic: String = lag.topic_partition.clone().unwrap_or_default().topic,
        pub partition: i32 = lag.topic_partition.unwrap_or_default().partition,
        pub committed_offset: Option<i64> = known(lag.committed_offset),
        pub committed_at_ms: Option<i64> = time_ms(lag.committed_at),
        pub log_start_offset: Option<i64> = known(lag.log_start_offset),
        pub high_watermark: Option<i64> = known(lag.high_watermark),
        pub lag_records: Option<i64> = known(lag.lag_records),
        pub lag_ms: Option<i64> = known(lag.lag_ms),
        pub out_of_range: bool,
        pub member_id: Option<String> = unless_empty(&lag.member_id),
    }
}

from_message! { change: v1::OffsetChange =>
    /// A committed offset before and after a change; null: there is none.
    pub struct OffsetChange {
        pub topic: String = change.topic_partition.clone().unwrap_or_default().topic,
        pub partition: i32 = change.topic_partition.unwrap_or_default().partition,
        pub from_offset: Option<i64> = known(change.from_offset),
        pub to_offset: Option<i64> = known(change.to_offset),
        /// Only for a seek or an undo. Negative: so many records are read again.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub skipped_count: Option<i64>,
    }
}

from_message! { change: v1::OffsetChange =>
    /// An item of `group history`.
    pub struct PastChange {
        #[serde(flatten)]
        pub change: OffsetChange = change.clone().into(),
        /// "commit" or "seek".
        pub kind: &'static str = if change.seek { "seek" } else { "commit" },
        pub member_id: Option<String> = unless_empty(&change.member_id),
        pub committed_at_ms: i64 = timestamp_ms(change.committed_at.as_ref()),
    }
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

pub(super) fn by_topic(partitions: Vec<v1::TopicPartition>) -> Partitions {
    let mut by_topic = Partitions::new();
    for named in partitions {
        by_topic.entry(named.topic).or_default().push(named.partition);
    }
    by_topic
}
