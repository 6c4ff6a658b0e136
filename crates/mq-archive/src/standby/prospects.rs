//! Finds the state that a promotion would yield now. A dry run and the real command both ask this, so they reach the same verdict.

use super::needs::Needs;
use super::newest::Candidates;
use super::survey::Survey;
use super::topics::step_to;
use crate::cluster::partition_name;
use crate::restore::Run;
use crate::{Archive, ArchiveError, Cluster, Manifest, plan_restore};
use futures::future::{Either, select};
use mq_model::image::{Backup, Gap, Image, Restore, Standby, Successor};
use std::pin::pin;

/// For how long each look at the store may take, in ms. The store may have been lost together with the primary.
const LOOK_MS_MAX: u64 = 6_000;

/// The prospects of a promotion.
#[derive(Default)]
pub struct Prospects {
    /// The backup to apply first, if that is newer than the one of the last step.
    pub newer: Option<Manifest>,
    /// Why a newer backup may exist and is not applied.
    pub problem: Option<ArchiveError>,
    /// Why only a forced promotion can succeed, with what it would lack and what the operator can do.
    pub obstacle: Option<String>,
    /// Another cluster that may be accepting writes.
    pub rival: Option<Rival>,
}

/// A cluster that may be accepting writes while a standby is promoted.
pub enum Rival {
    /// The primary seems to be running.
    Primary {
        /// The age of its newest backup that the standby can apply.
        backup_age_ms: u64,
    },
    /// Another standby of the same primary was promoted.
    Successor {
        /// The archive of the promoted cluster.
        archive_id: String,
    },
}

/// Looks at the partitions and the store. `source`: the primary's archive.
///
/// # Errors
/// Not even a forced promotion can succeed now.
pub async fn promotion_prospects(
    cluster: &dyn Cluster,
    restore: &Restore,
    standby: &Standby,
    source: Result<Archive, ArchiveError>,
) -> Result<Prospects, ArchiveError> {
    let survey = Survey::of_all(cluster).await?;
    let image = cluster.image();
    let scene = Scene { cluster, image: &image, restore, standby, survey: &survey };
    if standby.has_ended {
        let obstacle = survey.silent.values().next().map(|error| scene.describe(error));
        return Ok(Prospects { obstacle, ..Prospects::default() });
    }

    let mut prospects = Prospects::default();
    let looked = match &source {
        Ok(source) => scene.look_for_newer(source, &mut prospects).await,
        Err(error) => Err(error.clone()),
    };
    prospects.problem = looked.err().or(prospects.problem);
    prospects.rival = scene.find_rival(source.as_ref().ok(), &prospects).await;

    if survey.has_losses(&image) || standby.is_within_step() {
        let finished = match (&prospects.problem, source) {
            (Some(error @ ArchiveError::StoreFailed { .. }), _) => Err(error.clone()),
            (_, Err(error)) => Err(error),
            (_, Ok(source)) => scene.check_finish(&source, prospects.newer.as_ref()).await,
        };
        prospects.obstacle = finished.err().map(|error| scene.describe(&error));
    }
    Ok(prospects)
}

struct Scene<'a> {
    cluster: &'a dyn Cluster,
    image: &'a Image,
    restore: &'a Restore,
    standby: &'a Standby,
    survey: &'a Survey,
}

impl Scene<'_> {
    async fn look_for_newer(&self, source: &Archive, prospects: &mut Prospects) -> Result<(), ArchiveError> {
        let numbers = self.restore.backup.number + 1..=u64::MAX;
        let mut candidates =
            self.in_time(Candidates::list(source, numbers)).await.unwrap_or_else(no_answer)?;
        while let Some(manifest) = self.in_time(candidates.next()).await.unwrap_or_else(no_answer)? {
            plan_restore(&manifest, self.restore, self.image)?;
            let run = Run { cluster: self.cluster, restore: self.restore, source, manifest: &manifest };
            let needs = Needs::of(&run, self.image, self.standby, self.survey);
            needs.check_room()?;
            // A large step has many objects, and the keeper checks them too before it begins.
            if let Some(Err(error)) = self.in_time(needs.check_objects()).await {
                candidates.reject(&manifest, error)?;
                continue;
            }
            prospects.newer = Some(manifest);
            break;
        }
        prospects.problem = candidates.first_error;
        Ok(())
    }

    async fn find_rival(&self, source: Option<&Archive>, prospects: &Prospects) -> Option<Rival> {
        let newest = prospects.newer.as_ref().map_or_else(|| self.standby.begun.clone(), step_to);
        let is_store_down = matches!(prospects.problem, Some(ArchiveError::StoreFailed { .. }));

        if let Some(source) = source
            && !is_store_down
            && let Some(Ok((_, notices))) = self.in_time(source.list_claims_and_notices()).await
        {
            // Notices are never deleted. One that precedes a backup with writes was dismissed by the primary's operator.
            let is_in_force = |notice: &Successor| {
                notice.fences
                    && notice.archive_id != self.image.archive_id()
                    && notice.at_ms > self.standby.since_ms
                    && (newest.is_retired || notice.at_ms > newest.backup.taken_at_ms)
            };
            if let Some(notice) = notices.into_iter().find(is_in_force) {
                return Some(Rival::Successor { archive_id: notice.archive_id });
            }
        }

        // A primary that takes backups which the standby cannot apply is running, however old the applied one is.
        let has_unusable_backup = source.is_some() && prospects.problem.is_some() && !is_store_down;
        let now_ms = self.cluster.now().wall_ms;
        let backup_age_ms = now_ms.saturating_sub(newest.backup.taken_at_ms).max(0).unsigned_abs();
        let is_alive = newest.is_primary_alive(now_ms) || (has_unusable_backup && !newest.is_retired);
        is_alive.then_some(Rival::Primary { backup_age_ms })
    }

    /// Checks that the standby can load what it lacks of the newer backup, or else of that of its last step.
    async fn check_finish(&self, source: &Archive, newer: Option<&Manifest>) -> Result<(), ArchiveError> {
        let begun;
        let manifest = match newer {
            Some(newer) => newer,
            None => {
                let read = source.manifest_despite_bad_downloads(self.restore.backup.id());
                begun = self.in_time(read).await.unwrap_or_else(no_answer)?;
                &begun
            }
        };
        let run = Run { cluster: self.cluster, restore: self.restore, source, manifest };
        let needs = Needs::of(&run, self.image, self.standby, self.survey);
        needs.check_room()?;
        let reads = futures::future::try_join(needs.check_objects(), needs.check_next_blocks());
        self.in_time(reads).await.transpose().map(drop)
    }

    fn describe(&self, error: &ArchiveError) -> String {
        let gaps = Vec::from_iter(self.survey.gaps(self.image).iter().map(Gap::to_string));
        let missing = if gaps.is_empty() {
            "some of its topics, queue states or group offsets".to_owned()
        } else {
            Backup::sum_up(&gaps)
        };
        let silent =
            Vec::from_iter(self.survey.silent.keys().map(|quorum| partition_name(self.image, *quorum)));
        // A full disk can be the reason why a partition has no leader although its brokers are running.
        let remedy = if matches!(error, ArchiveError::NoRoom { .. }) {
            "then repeat this command".to_owned()
        } else if !silent.is_empty() {
            format!(
                "start the brokers of {}, or free their disks if they are running",
                Backup::sum_up(&silent)
            )
        } else {
            "repair the store or restore access to it".to_owned()
        };
        let price = if silent.is_empty() {
            "may split transactions"
        } else {
            "deletes their copies and may split transactions"
        };
        format!(
            "the standby has only a part of backup {}, and lacks {missing}: {error}; {remedy}, or run \
             `mqctl standby promote --accept-incomplete`, which {price}",
            self.standby.begun.backup.label()
        )
    }

    /// `None`: the work takes too long.
    async fn in_time<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), self.cluster.sleep(LOOK_MS_MAX)).await {
            Either::Left((outcome, _)) => Some(outcome),
            Either::Right(_) => None,
        }
    }
}

fn no_answer<T>() -> Result<T, ArchiveError> {
    Err(ArchiveError::StoreFailed { cause: "the store does not answer".to_owned() })
}
