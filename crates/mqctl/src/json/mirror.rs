//! The JSON of `mirror`.

use serde::Serialize;

/// What a run has done.
#[derive(Debug, Serialize)]
pub struct Mirror {
    pub dry_run: bool,
    pub topics: Vec<Topic>,
    pub partitions: Vec<Partition>,
    pub groups: Vec<GroupOffset>,
    /// For people: what stays behind in Kafka, besides the configs that are left out.
    pub not_copied: Vec<String>,
}

/// A topic. Configs are left out only by the run that creates it.
#[derive(Clone, Debug, Serialize)]
pub struct Topic {
    pub name: String,
    pub created: bool,
    pub configs_left_out: Vec<String>,
}

/// A partition, which is copied up to `kafka_offset` in Kafka and `mq_offset` in mq.
#[derive(Debug, Serialize)]
pub struct Partition {
    pub topic: String,
    pub partition: i32,
    pub copied_records: i64,
    pub kafka_offset: i64,
    pub kafka_end_offset: i64,
    pub mq_offset: i64,
}

/// The committed offset of a group in a partition.
#[derive(Clone, Debug, Serialize)]
pub struct GroupOffset {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub kafka_offset: i64,
    pub mq_offset: Option<i64>,
    pub outcome: GroupOutcome,
}

/// What became of a group's offset in mq.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupOutcome {
    Set,
    /// Set, perhaps before the first record that the group has not read.
    SetEarlier,
    WouldSet,
    Unchanged,
    MovedInMq,
    HasMembers,
    InvalidName,
}
