//! Lists the backups in a store, and finds the one that a user means. Where that is in doubt, it lists them and refuses.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Summary};
use mq_model::image::{Backup, BackupId};
use mq_types::store::Store;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// A backup in a store.
#[derive(Clone)]
pub struct Found {
    /// The archive that has the backup.
    pub archive: Archive,
    /// With `unreadable`, only the number and the token are known.
    pub summary: Summary,
    /// Why the manifest cannot be read.
    pub unreadable: Option<ArchiveError>,
    /// Why the backup cannot be restored whole, as far as that is known.
    pub flaw: Option<String>,
}

impl Found {
    /// What is wrong with the backup.
    pub fn problem(&self) -> Option<String> {
        self.unreadable.as_ref().map(ToString::to_string).or_else(|| self.flaw.clone())
    }

    fn unreadable(archive: &Archive, id: BackupId, error: ArchiveError) -> Found {
        let backup = Backup { number: id.number, token: id.token, ..Backup::default() };
        let summary = Summary { backup, ..Summary::default() };
        Found { archive: archive.clone(), summary, unreadable: Some(error), flaw: None }
    }

    fn backup(&self) -> &Backup {
        &self.summary.backup
    }

    fn describe(&self) -> String {
        let which = format!("--archive {} {}", self.archive.id, self.backup().label());
        if let Some(error) = &self.unreadable {
            return format!("{which} ({error})");
        }
        let taken_at_ms =
            self.backup().taken_at_ms.clamp(0, mq_types::timestamp::TIMESTAMP_MS_MAX).unsigned_abs();
        let taken_at = humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(taken_at_ms));
        let flaw = self.flaw.as_ref().map(|flaw| format!(", {flaw}")).unwrap_or_default();
        format!("{which} (taken {taken_at}, topics: {}{flaw})", self.summary.topics_count)
    }
}

/// The backups of all archives in a store, by archive and number. An archive that cannot be listed shows as one backup that
/// cannot be read.
///
/// # Errors
/// The store has failed for all archives.
pub async fn list_backups(store: &Arc<dyn Store>) -> Result<Vec<Found>, ArchiveError> {
    let mut ids = store.list_top().await?;
    ids.sort();

    let mut all = Vec::new();
    for id in ids {
        let archive = Archive { store: Arc::clone(store), id };
        match list_archive(&archive).await {
            Ok(found) => all.extend(found),
            Err(error) => all.push(Found::unreadable(&archive, BackupId::default(), error)),
        }
    }
    check_store_works(all)
}

/// The backups of one archive, by number.
///
/// # Errors
/// The store has failed for all of them.
pub async fn list_archive(archive: &Archive) -> Result<Vec<Found>, ArchiveError> {
    let read = |id| async move { Ok(find_backup(archive, id).await) };
    let found = each(archive.list_manifests(false).await?, 4 * OPERATIONS_COUNT_MAX, read).await?;

    let mut all = Vec::from_iter(found.into_iter().flatten());
    all.sort_by_key(|it| (it.backup().number, it.backup().taken_at_ms));
    check_store_works(all)
}

/// Reads the summary of one backup; `None`: the archive lacks it.
pub async fn find_backup(archive: &Archive, id: BackupId) -> Option<Found> {
    match archive.summary(id).await {
        Ok(None) => None,
        Ok(Some(summary)) => {
            let flaw = summary.backup.omission();
            Some(Found { archive: archive.clone(), summary, unreadable: None, flaw })
        }
        Err(error) => Some(Found::unreadable(archive, id, error)),
    }
}

fn check_store_works(all: Vec<Found>) -> Result<Vec<Found>, ArchiveError> {
    let failure = |found: &Found| found.unreadable.clone().filter(ArchiveError::is_temporary);
    match all.first().and_then(failure) {
        Some(error) if all.iter().all(|found| failure(found).is_some()) => Err(error),
        _ => Ok(all),
    }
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

/// What a backup is chosen for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Purpose<'a> {
    /// The archive that counts if several have such a backup. A restore of a whole cluster has none: the archive of the new
    /// cluster may have a backup already, of nothing.
    pub preferred_id: Option<&'a str>,
    /// Whether an older backup without a flaw would be a sensible choice too.
    pub needs_all: bool,
}

impl Selection {
    /// Chooses among the result of [`list_backups`].
    ///
    /// # Errors
    /// There is no such backup, several are sensible, or a manifest that cannot be read may be the one. An older backup is
    /// never taken in its place.
    pub fn choose(&self, mut all: Vec<Found>, purpose: Purpose<'_>) -> Result<Found, ArchiveError> {
        if all.is_empty() {
            return Err(ArchiveError::NoBackups);
        }
        all.retain(|it| it.archive.id.starts_with(&self.archive_id));
        let unreadable = all.iter().rev().find_map(|it| it.unreadable.clone());
        all.retain(|it| self.matches(it.backup()));

        let is_preferred = |it: &Found| Some(it.archive.id.as_str()) == purpose.preferred_id;
        if all.iter().any(is_preferred) {
            all.retain(is_preferred);
        }
        let of_archives = Vec::from_iter(all.chunk_by(|one, next| one.archive.id == next.archive.id));
        match of_archives[..] {
            [] => Err(unreadable.unwrap_or(ArchiveError::NoSuchBackup)),
            [of_one] => self.choose_in_archive(of_one, purpose).cloned(),
            _ => Err(ambiguous(
                "the store has backups of several clusters; choose an archive",
                of_archives.iter().filter_map(|of_one| of_one.last()),
            )),
        }
    }

    /// Chooses the backup that is restored into the cluster whose archive is `own_id`.
    ///
    /// A time, a name or a number must not decide between clusters: where the intended cluster has no such backup, that of
    /// another would be restored unnoticed.
    ///
    /// # Errors
    /// As for [`Selection::choose`]; or the backup is another cluster's, which is neither named nor alone in the store.
    pub fn choose_to_restore(
        &self,
        all: Vec<Found>,
        purpose: Purpose<'_>,
        own_id: &str,
    ) -> Result<Found, ArchiveError> {
        let ids = all.iter().map(|it| &it.archive.id).filter(|id| id.starts_with(&self.archive_id));
        let archives_count = BTreeSet::from_iter(ids).len();

        let found = self.choose(all, purpose)?;
        if archives_count > 1 && found.archive.id != own_id {
            let why = "only a backup of another cluster matches; to restore it, name its archive";
            return Err(ambiguous(why, [&found]));
        }
        Ok(found)
    }

    fn matches(&self, backup: &Backup) -> bool {
        let is_named =
            self.backup.is_empty() || self.backup == backup.name || self.backup.parse() == Ok(backup.number);
        is_named && self.at_ms.is_none_or(|at_ms| backup.taken_at_ms <= at_ms)
    }

    fn choose_in_archive<'a>(
        &self,
        all: &'a [Found],
        purpose: Purpose<'_>,
    ) -> Result<&'a Found, ArchiveError> {
        let last = all.last().expect("an archive has a match");
        if let Some(error) = &last.unreadable {
            return Err(error.clone());
        }

        // The numbers go back with a cluster that is set back, and the times with a clock.
        let newest = all.iter().max_by_key(|it| it.backup().taken_at_ms).expect("an archive has a match");
        let is_unclear =
            if self.backup.is_empty() { newest.backup() != last.backup() } else { all.len() > 1 };
        if is_unclear && self.at_ms.is_none() {
            let why = "the cluster or its clock was rolled back, so the choice of backup is ambiguous; name one, or add --at";
            return Err(if self.backup.is_empty() {
                ambiguous(why, [newest, last])
            } else {
                ambiguous(why, all)
            });
        }

        let whole = all.iter().filter(|it| it.problem().is_none()).max_by_key(|it| it.backup().taken_at_ms);
        match whole {
            Some(whole) if newest.flaw.is_some() && purpose.needs_all && self.backup.is_empty() => {
                Err(ambiguous(
                    "the newest backup cannot be fully restored; name an older one, or add --skip-damaged",
                    [newest, whole],
                ))
            }
            _ => Ok(newest),
        }
    }
}

fn ambiguous<'a>(why: &'static str, candidates: impl IntoIterator<Item = &'a Found>) -> ArchiveError {
    ArchiveError::Ambiguous { why, candidates: candidates.into_iter().map(Found::describe).collect() }
}

#[cfg(test)]
mod tests;
