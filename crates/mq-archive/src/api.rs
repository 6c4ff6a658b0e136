//! Backups as the gRPC API shows them, for brokers and for `mqctl` when it reads a store itself.

use crate::{Found, Selection, Verified};
use mq_proto::v1;

impl From<&Found> for v1::Backup {
    fn from(found: &Found) -> v1::Backup {
        let Found { archive, summary, .. } = found;
        v1::Backup {
            archive_id: archive.id.clone(),
            number: summary.backup.number.cast_signed(),
            name: summary.backup.name.clone(),
            taken_at_ms: summary.backup.taken_at_ms,
            topic_count: summary.topics_count.cast_signed(),
            partition_count: summary.partitions_count.cast_signed(),
            group_count: summary.groups_count.cast_signed(),
            size_bytes: summary.size_bytes.cast_signed(),
            problem: found.problem().unwrap_or_default(),
        }
    }
}

impl From<v1::BackupSelector> for Selection {
    fn from(v1::BackupSelector { backup, at_ms, archive_id }: v1::BackupSelector) -> Selection {
        Selection { backup, at_ms, archive_id }
    }
}

impl From<Verified> for v1::VerifyBackupResponse {
    fn from(Verified { object, problem, .. }: Verified) -> v1::VerifyBackupResponse {
        v1::VerifyBackupResponse {
            backup: None,
            checked_bytes: object.size_bytes.cast_signed(),
            problem: problem.unwrap_or_default(),
        }
    }
}
