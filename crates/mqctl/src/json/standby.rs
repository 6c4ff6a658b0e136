//! The JSON of `standby`.

use super::backup::{Backup, Gap, Work};
use mq_client::v1;
use serde::Serialize;

from_message! {
    backup: v1::StandbyBackup =>
    /// A backup of the primary.
    pub struct StandbyBackup {
        pub number: i64,
        /// Empty for a scheduled backup.
        pub name: String,
        pub taken_at_ms: i64,
    }
}

from_message! {
    status: v1::DescribeStandbyResponse =>
    /// `standby status`.
    pub struct StandbyStatus {
        pub standby: bool,
        pub primary_archive_id: String,
        /// Null on a primary, and during the first copy.
        pub lag_ms: Option<i64>,
        pub applied: Option<StandbyBackup> = status.applied.map(StandbyBackup::from),
        pub applying: Option<StandbyBackup> = status.applying.map(StandbyBackup::from),
        pub work: Option<Work> = status.work.map(Work::from),
        pub promoting: bool,
        pub promoted: Option<StandbyBackup> = status.promoted.map(StandbyBackup::from),
        pub promoted_incomplete: bool,
        pub handed_over: bool,
        pub writable: bool,
        pub primary_retired: bool,
        pub primary_alive: bool,
        /// Empty unless a standby of this cluster was promoted.
        pub successor_archive_id: String,
        /// Empty unless the former primary may still accept writes.
        pub unfenced_archive_id: String,
    }
}

/// `standby start`.
#[derive(Debug, Serialize)]
pub struct StandbyStarted {
    pub backup: Backup,
    pub replaced_topics: Vec<String>,
    pub dry_run: bool,
    /// Whether the first copy is complete.
    pub complete: bool,
}

/// `standby promote`.
#[derive(Debug, Serialize)]
pub struct Promoted {
    pub backup: StandbyBackup,
    /// Why a newer backup may exist and was not applied.
    pub problem: String,
    pub incomplete: bool,
    pub gaps: Vec<Gap>,
    pub dry_run: bool,
}

/// `standby hand-over`.
#[derive(Debug, Serialize)]
pub struct HandedOver {
    /// The last backup; null after a dry run or a cancellation.
    pub backup: Option<Backup>,
    pub dry_run: bool,
}
