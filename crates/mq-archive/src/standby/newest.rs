//! Finds the backup that a standby applies next.

use crate::object::despite_bad_downloads;
use crate::{Archive, ArchiveError, Manifest};
use mq_model::image::BackupId;
use std::ops::RangeInclusive;

/// So many of the newest backups are all tried. Of the older ones, ever fewer are, because each costs a download.
const CONSECUTIVE_COUNT: usize = 8;

/// The newest backup with one of these numbers that a standby can apply; `None`: the archive has none with such a number.
///
/// # Errors
/// The store has failed or lacks the archive, or why the newest of these backups cannot be applied, if none can.
pub async fn newest_backup(
    archive: &Archive,
    numbers: RangeInclusive<u64>,
) -> Result<Option<Manifest>, ArchiveError> {
    let mut candidates = Candidates::list(archive, numbers).await?;
    match candidates.next().await? {
        None => candidates.first_error.map_or(Ok(None), Err),
        found => Ok(found),
    }
}

/// The complete backups with some numbers, from the newest to the oldest.
pub(super) struct Candidates<'a> {
    archive: &'a Archive,
    /// The newest last.
    ids: Vec<BackupId>,
    rejected_count: usize,
    /// Why the newest backup that was passed over cannot be applied.
    pub(super) first_error: Option<ArchiveError>,
}

impl<'a> Candidates<'a> {
    pub(super) async fn list(
        archive: &'a Archive,
        numbers: RangeInclusive<u64>,
    ) -> Result<Candidates<'a>, ArchiveError> {
        // The listing includes the backup before these, so it is empty only if something is wrong.
        let mut ids = archive.list_backups_from(numbers.start().saturating_sub(1)).await?;
        if ids.is_empty() && archive.list_manifests(false).await?.is_empty() {
            return Err(ArchiveError::StoreFailed {
                cause: format!("the store has no backups in archive {}", archive.id),
            });
        }
        ids.retain(|id| numbers.contains(&id.number));
        ids.sort_unstable();
        Ok(Candidates { archive, ids, rejected_count: 0, first_error: None })
    }

    pub(super) async fn next(&mut self) -> Result<Option<Manifest>, ArchiveError> {
        while let Some(id) = self.ids.pop() {
            match read_complete(self.archive, id).await {
                Ok(manifest) => return check_origin(&manifest).map(|()| Some(manifest)),
                Err(ArchiveError::Missing { .. }) => {} // the manifest of a failed attempt has just been collected
                Err(error @ (ArchiveError::Corrupt { .. } | ArchiveError::NotForStandby { .. })) => {
                    self.first_error.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Passes over the last candidate if its objects have not all arrived. Any other error concerns all candidates.
    pub(super) fn reject(&mut self, manifest: &Manifest, error: ArchiveError) -> Result<(), ArchiveError> {
        if !error.is_damage() {
            return Err(error);
        }
        let why = format!("{error}; if the store is a replica, the object may still arrive");
        self.first_error.get_or_insert(ArchiveError::NotForStandby { number: manifest.backup.number, why });

        self.rejected_count += 1;
        if self.rejected_count >= CONSECUTIVE_COUNT {
            self.ids.truncate(self.ids.len().div_ceil(2));
        }
        Ok(())
    }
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
