//! The JSON of `backup` and `store`.

use mq_client::v1;
use serde::Serialize;

from_message! {
    backup: v1::Backup =>
    /// An item of `backup list`.
    pub struct Backup {
        pub archive_id: String,
        pub number: i64,
        /// Empty for a scheduled backup.
        pub name: String,
        pub taken_at_ms: i64,
        pub topic_count: i32,
        pub partition_count: i32,
        pub group_count: i32,
        pub size_bytes: i64,
        /// Empty unless the backup cannot be restored whole.
        pub problem: String,
    }
}

from_message! {
    status: v1::DescribeBackupsResponse =>
    /// `backup status`.
    pub struct Status {
        pub store: String,
        pub on_broker_disk: bool,
        pub archive_id: String,
        pub every_ms: i64,
        pub keep_ms: i64,
        pub last_backup_at_ms: Option<i64>,
        pub waiting_bytes: i64,
        pub commit_hold_ms: i64,
        pub problems: Vec<String>,
        pub backup: Option<Work> = status.backup.map(Work::from),
        pub restore: Option<Work> = status.restore.map(Work::from),
    }
}

from_message! {
    work: v1::BackupWork =>
    /// A backup or a restore that is under way.
    pub struct Work {
        pub name: String,
        pub done_bytes: i64,
        pub total_bytes: i64,
        pub problem: String,
        pub stuck: bool,
    }
}

/// `backup create`.
#[derive(Debug, Serialize)]
pub struct Created {
    pub name: String,
    pub dry_run: bool,
    pub complete: bool,
    pub on_broker_disk: bool,
    /// Empty unless the backup cannot be restored whole.
    pub problem: String,
}

/// `backup enable` and `backup disable`.
#[derive(Debug, Serialize)]
pub struct Scheduled {
    pub every_ms: i64,
    pub keep_ms: i64,
    pub dry_run: bool,
}

/// `backup verify`.
#[derive(Debug, Serialize)]
pub struct Verified {
    pub backup: Backup,
    pub deep: bool,
    pub object_count: u64,
    pub problems: Vec<String>,
}

/// `backup restore`. The counts of the backup are those of what is restored.
#[derive(Debug, Serialize)]
pub struct Restored {
    pub backup: Backup,
    pub user_count: i32,
    pub dry_run: bool,
    pub complete: bool,
    pub gaps: Vec<Gap>,
}

from_message! {
    gap: v1::RestoreGap =>
    /// An item of `backup gaps`.
    pub struct Gap {
        pub topic: String,
        pub partition: i32,
        pub first_offset: i64,
        /// Null if the backup lacks the whole partition.
        pub last_offset: Option<i64>,
    }
}

/// `store replace`.
#[derive(Debug, Serialize)]
pub struct Replaced {
    pub lost_backup_count: i32,
    pub tiered_topics: Vec<String>,
    pub dry_run: bool,
}

/// `backup delete`, `backup restore --cancel` and `store claim`.
#[derive(Debug, Serialize)]
pub struct Changed {
    pub dry_run: bool,
}
