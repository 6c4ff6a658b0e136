//! Finds the backup that a standby applies next.

use crate::object::despite_bad_downloads;
use crate::{Archive, ArchiveError, Manifest};
use mq_model::image::BackupId;
use std::ops::RangeInclusive;

/// The newest backup with one of these numbers that a standby can apply; `None`: the archive has none with such a number.
///
/// # Errors
/// The store has failed or lacks the archive, or why the newest of these backups cannot be applied, if none can.
pub async fn newest_backup(
    archive: &Archive,
    numbers: RangeInclusive<u64>,
) -> Result<Option<Manifest>, ArchiveError> {
    let mut ids = archive.list_manifests(false).await?;
    if ids.is_empty() {
        return Err(ArchiveError::StoreFailed {
            cause: format!("the store has no backups in archive {}", archive.id),
        });
    }
    ids.retain(|id| numbers.contains(&id.number));
    ids.sort_unstable();

    let mut first_error = None;
    for id in ids.into_iter().rev() {
        match read_complete(archive, id).await {
            Ok(manifest) => return check_origin(&manifest).map(|()| Some(manifest)),
            Err(ArchiveError::Missing { .. }) => {} // the manifest of a failed attempt has just been collected
            Err(error @ (ArchiveError::Corrupt { .. } | ArchiveError::NotForStandby { .. })) => {
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    first_error.map_or(Ok(None), Err)
}

/// A backup that lacks a partition could split transactions.
async fn read_complete(archive: &Archive, id: BackupId) -> Result<Manifest, ArchiveError> {
    let summary = despite_bad_downloads(|| archive.summary(id)).await?;
    match summary.and_then(|summary| summary.backup.omission()) {
        Some(omission) => {
            Err(ArchiveError::NotForStandby { number: id.number, why: format!("it {omission}") })
        }
        None => archive.manifest_despite_bad_downloads(id).await,
    }
}

fn check_origin(manifest: &Manifest) -> Result<(), ArchiveError> {
    let why = match manifest.origin {
        None => "the primary's level is too low; run `mqctl cluster raise-level` there, and take a backup",
        Some(origin) if origin.is_contested => {
            "a copy of the primary uses its archive, or the primary was rolled back; see `mqctl cluster health` there"
        }
        Some(_) => return Ok(()),
    };
    Err(ArchiveError::NotForStandby { number: manifest.backup.number, why: why.to_owned() })
}
