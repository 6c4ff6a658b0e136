//! The JSON of `mirror`.

use serde::Serialize;

use super::Failure;

/// What a run has done.
#[derive(Debug, Default, Serialize)]
pub struct Mirror {
    pub dry_run: bool,
    pub topics: Vec<Topic>,
    pub partitions: Vec<Partition>,
    pub groups: Vec<GroupOffset>,
    /// The groups that Kafka lists, but whose offsets it denies to the user.
    pub denied_groups: Vec<String>,
    /// The sum of the times for which each of Kafka's brokers has throttled the mirror.
    pub throttled_ms: u64,
    /// With `--acls`, unless a problem has prevented the copy.
    pub acls: Option<Acls>,
    /// For people: what stays behind in Kafka, besides the configs that are left out.
    pub not_copied: Vec<String>,
    pub problems: Vec<Problem>,
    /// The first of the problems, in the fields that every failed command has.
    #[serde(flatten)]
    pub failure: Option<Failure>,
}

/// Why a partition, a topic, a group, all groups or the ACLs were not copied or not verified.
#[derive(Debug, Serialize)]
pub struct Problem {
    pub topic: Option<String>,
    pub partition: Option<i32>,
    #[serde(flatten)]
    pub failure: Failure,
}

/// A topic.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Topic {
    pub name: String,
    pub created: bool,
    pub configs_changed: Vec<String>,
    pub configs_left_out: Vec<String>,
    /// The configs that the run has changed in mq, or would change in a dry run.
    pub configs_updated: Vec<String>,
    /// The configs that have other values in mq than in Kafka, although mq supports Kafka's.
    pub configs_differing: Vec<String>,
    /// The configs in `configs_differing` with which mq deletes records that Kafka keeps.
    pub configs_keeping_less: Vec<String>,
    /// Why the configs could not be compared or updated.
    pub configs_error: Option<String>,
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
    pub offsets_preserved: bool,
    /// With `--verify`, if the two sides agree.
    pub verified_records: Option<i64>,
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
    Forbidden,
}

/// What became of Kafka's ACLs. A run that only compares them counts those that mq lacks as added.
#[derive(Clone, Debug, Serialize)]
pub struct Acls {
    pub added_count: i64,
    pub existing_count: i64,
    pub skipped: Vec<SkippedAcl>,
    /// The ACLs with Kafka's semantics that mq has and Kafka does not, for example because they were deleted there.
    pub only_in_mq: Vec<String>,
}

/// An ACL that was not copied.
#[derive(Clone, Debug, Serialize)]
pub struct SkippedAcl {
    pub acl: String,
    pub reason: String,
}

/// What `--rollback` has written.
#[derive(Debug, Serialize)]
pub struct Rollback {
    pub config_file: String,
    pub offsets_file: String,
    pub groups_file: String,
    /// The groups that lack an offset in Kafka, and get one from `groups_file`.
    pub new_groups: Vec<String>,
    /// The groups with an offset in a partition that Kafka does not have yet.
    pub pending_groups: Vec<String>,
    /// The groups that get no offset from `groups_file`, because Kafka does not say whether they have one.
    pub denied_groups: Vec<String>,
    pub included_topics: Vec<String>,
    /// The topics of mq whose records are not copied back.
    pub other_topics: Vec<String>,
}
