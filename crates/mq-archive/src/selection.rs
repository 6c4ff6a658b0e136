//! Lists the backups in a store, and finds the one that a user means.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Summary};
use mq_types::store::Store;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A backup in a store.
#[derive(Clone)]
pub struct Found {
    /// The archive that has it.
    pub archive: Archive,
    /// With a problem, only the number and the token are known.
    pub summary: Summary,
    /// Why its manifest cannot be read.
    pub problem: Option<ArchiveError>,
}

/// The backups of all archives in a store, by archive and number.
///
/// # Errors
/// The store has failed.
pub async fn list_backups(store: &Arc<dyn Store>) -> Result<Vec<Found>, ArchiveError> {
    let mut all = Vec::new();
    for id in store.list_top().await? {
        let archive = &Archive { store: Arc::clone(store), id };
        let found =
            each(archive.list_manifests(false).await?, 4 * OPERATIONS_COUNT_MAX, |backup| async move {
                let (summary, problem) = match archive.summary(&backup).await {
                    Ok(summary) => (summary, None),
                    Err(error @ ArchiveError::Unavailable(_)) => return Err(error),
                    Err(problem) => (Some(Summary { backup, ..Summary::default() }), Some(problem)),
                };
                Ok(summary.map(|summary| Found { archive: archive.clone(), summary, problem }))
            });
        all.extend(found.await?.into_iter().flatten());
    }
    all.sort_by_cached_key(|it| (it.archive.id.clone(), it.summary.backup.number));
    Ok(all)
}

/// Which backup a user means: the newest that meets all conditions.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// A name or a number; empty: any.
    pub backup: String,
    /// The latest time, in ms since the Unix epoch.
    pub at_ms: Option<i64>,
    /// The beginning of an archive's id; empty: any.
    pub archive_id: String,
}

impl Selection {
    /// Chooses among the result of [`list_backups`]. If several archives have such a backup, that of `preferred_id` counts.
    ///
    /// # Errors
    /// There is no such backup, the archive is in doubt, or a manifest that cannot be read may be the one. An older backup
    /// is never taken in its place.
    pub fn choose(&self, mut all: Vec<Found>, preferred_id: &str) -> Result<Found, ArchiveError> {
        let is_empty = all.is_empty();
        all.retain(|it| it.archive.id.starts_with(&self.archive_id));
        let unreadable = all.iter().rev().find_map(|it| it.problem.clone());
        all.retain(|Found { summary: Summary { backup, .. }, .. }| {
            let is_named = self.backup.is_empty()
                || self.backup == backup.name
                || self.backup.parse() == Ok(backup.number);
            is_named && self.at_ms.is_none_or(|at_ms| backup.taken_at_ms <= at_ms)
        });
        if all.iter().any(|it| it.archive.id == preferred_id) {
            all.retain(|it| it.archive.id == preferred_id);
        }
        let ids = Vec::from_iter(BTreeSet::from_iter(all.iter().map(|it| it.archive.id.as_str())));
        if ids.len() > 1 {
            return Err(ArchiveError::Refused(format!(
                "the store has backups of several clusters; choose an archive (--archive): {}",
                ids.join(", ")
            )));
        }
        let none = if is_empty {
            "the store has no backups"
        } else {
            "the store has no such backup; see `mqctl backup list`"
        };
        let newest = all.pop().ok_or_else(|| unreadable.unwrap_or(ArchiveError::Refused(none.to_owned())))?;
        newest.problem.clone().map_or(Ok(newest), Err)
    }
}
