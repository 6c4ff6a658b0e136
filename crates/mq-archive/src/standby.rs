//! A *standby* is a restore that keeps applying the newest backup of another cluster. In that cluster's archive it writes
//! only the notice of its promotion.
//!
//! Each `step` brings the closed topics from one backup to the `newest` whose `needs` are met. Between steps, the cluster
//! itself has all of that backup, so the `promotion` needs no store.

mod continuity;
mod needs;
mod newest;
mod promotion;
mod prospects;
mod step;
mod survey;
mod topics;

pub use newest::newest_backup;
pub use prospects::{Prospects, Rival, promotion_prospects};

use crate::cluster::partition_name;
use crate::restore::Run;
use crate::{Archive, ArchiveError, Cluster, Manifest};
use mq_model::controller::{ArchiveAction, BeginStep, Recopy, StepAction, StepChange};
use mq_model::image::{Image, Restore, Standby};
use mq_types::{Index, QuorumId};
use needs::Needs;
use newest::Candidates;
use std::sync::Arc;
use survey::Survey;

/// The store is asked for a new backup ten times in each of the primary's intervals, with a pause between these bounds, in ms.
const LOOK_MS_MIN: u64 = 500;
const LOOK_MS_MAX: u64 = 30_000;

/// A step that has failed so often without progress gives way to a newer backup, or to a forced promotion.
const FAILURES_COUNT_MAX: u32 = 3;

/// What a keeper remembers from one attempt to the next. A new keeper does without.
#[derive(Default)]
pub(crate) struct Follower {
    seals: step::Seals,
    /// The step that keeps failing, or whose backup has expired or is damaged, so that a newer one should replace it.
    hopeless_step: u64,
    /// The revision of the last image that showed no lost partition. An idle standby need not scan it at each poll.
    intact_revision: Option<Index>,
}

impl Follower {
    /// Takes one step, promotes the standby, or waits a while for a backup.
    pub(crate) async fn advance(
        &mut self,
        cluster: &dyn Cluster,
        restore: &Restore,
        standby: &Standby,
        source: &Archive,
    ) -> Result<(), ArchiveError> {
        standby.assert_invariants();
        // Partitions are woken to look for losses only before a promotion.
        let survey =
            if standby.promotion.is_some() { Survey::of_all(cluster).await? } else { Survey::default() };
        if !survey.silent.is_empty() {
            return replace_silent(cluster, restore, standby, source, &survey).await;
        }
        if !standby.has_ended && !standby.is_within_step() && self.has_losses(&survey, &cluster.image()) {
            // The same backup is applied once more. Until that is done, a promotion counts as incomplete.
            self.seals = step::Seals::default();
            let again = BeginStep { step: standby.begun.clone(), ..BeginStep::default() };
            return change(cluster, restore, StepAction::Begin(again)).await.map(drop);
        }

        let is_forced = standby.is_promotion_forced();
        let is_store_given_up =
            is_forced && standby.promotion.is_some_and(|wanted| wanted.backup_number == 0);
        if !standby.has_ended && !standby.is_promotion_due() && !is_store_given_up {
            match self.follow(cluster, restore, standby, source).await {
                Err(error) if is_forced && (is_of_store(&error) || keeps_failing(cluster)) => {
                    tracing::warn!("the promotion goes on, although {error}");
                }
                outcome => return outcome,
            }
        }
        promotion::run(cluster, restore.token).await
    }

    fn has_losses(&mut self, survey: &Survey, image: &Image) -> bool {
        if survey.positions.is_empty() && self.intact_revision == Some(image.revision) {
            return false;
        }
        let has_losses = survey.has_losses(image);
        self.intact_revision = (!has_losses).then_some(image.revision);
        has_losses
    }

    async fn follow(
        &mut self,
        cluster: &dyn Cluster,
        restore: &Restore,
        standby: &Standby,
        source: &Archive,
    ) -> Result<(), ArchiveError> {
        let mut step = standby.begun.number;
        // Changing to a newer backup after any failure could keep a long first copy from ever ending.
        let goes_on = standby.is_within_step() && self.hopeless_step != step;
        let newer = if goes_on { None } else { newer_backup(cluster, restore, standby, source).await? };
        if newer.is_none() && !standby.is_within_step() {
            if standby.promotion.is_some() {
                return Err(ArchiveError::NoSuchBackup);
            }
            cluster.sleep((standby.begun.every_ms / 10).clamp(LOOK_MS_MIN, LOOK_MS_MAX)).await;
            return Ok(());
        }

        let is_new = newer.is_some();
        let outcome = async {
            let manifest = &match newer {
                Some(newer) => newer,
                None => source.manifest_despite_bad_downloads(restore.backup.id()).await?,
            };
            step += u64::from(is_new);
            step::take(&Run { cluster, restore, source, manifest }, is_new, &mut self.seals).await
        };
        let Err(error) = outcome.await else { return Ok(()) };
        if error.is_damage() || keeps_failing(cluster) {
            self.hopeless_step = step;
        }
        Err(error)
    }
}

/// Whether the attempt that has just failed is the last that its step gets.
fn keeps_failing(cluster: &dyn Cluster) -> bool {
    let mut earlier_count = 0;
    cluster.report(&mut |status| earlier_count = status.restore.failures_count);
    earlier_count >= FAILURES_COUNT_MAX - 1
}

/// The newest backup to which a step may begin.
async fn newer_backup(
    cluster: &dyn Cluster,
    restore: &Restore,
    standby: &Standby,
    source: &Archive,
) -> Result<Option<Manifest>, ArchiveError> {
    let last = standby.promotion.map_or(u64::MAX, |wanted| wanted.backup_number);
    let found = async {
        let mut candidates = Candidates::list(source, standby.begun.backup.number + 1..=last).await?;
        while let Some(manifest) = candidates.next().await? {
            // Before the first step there is no whole backup to protect.
            if standby.begun.number == 0 {
                return Ok(Some(manifest));
            }
            let checked =
                needs::check_step(&Run { cluster, restore, source, manifest: &manifest }, standby).await;
            match checked {
                Ok(()) => return Ok(Some(manifest)),
                Err(error) => candidates.reject(&manifest, error)?,
            }
        }
        candidates.first_error.map_or(Ok(None), Err)
    };
    match found.await {
        Err(_) if standby.is_within_step() => Ok(None),
        found => found,
    }
}

/// Gives the partitions of lost brokers new replicas, so that they do not block a promotion. That deletes their copies, so
/// the store must have their records unless the promotion is forced.
async fn replace_silent(
    cluster: &dyn Cluster,
    restore: &Restore,
    standby: &Standby,
    source: &Archive,
    survey: &Survey,
) -> Result<(), ArchiveError> {
    let image = cluster.image();
    let error = survey.silent.values().next().expect("the caller has found a silent partition");
    if standby.has_ended && !standby.is_promotion_forced() {
        return Err(error.clone());
    }
    if !standby.is_promotion_forced() {
        let manifest = &promoted_backup(restore, standby, source).await?;
        Needs::of(&Run { cluster, restore, source, manifest }, &image, standby, survey)
            .check_objects()
            .await?;
    }

    for quorum in survey.silent.keys() {
        // The first replacement may begin a step, whose number the later ones need.
        let image = cluster.image();
        copy_again(cluster, current(&image, restore.token)?.0, *quorum, "it has no leader").await?;
    }
    Ok(())
}

/// The backup that the promotion will end with. That of the last step may have expired since it was applied.
async fn promoted_backup(
    restore: &Restore,
    standby: &Standby,
    source: &Archive,
) -> Result<Manifest, ArchiveError> {
    let wanted = standby.promotion.map_or(0, |wanted| wanted.backup_number);
    if wanted <= restore.backup.number {
        return source.manifest_despite_bad_downloads(restore.backup.id()).await;
    }
    let mut candidates = Candidates::list(source, wanted..=wanted).await?;
    let manifest = candidates.next().await?;
    manifest.ok_or(candidates.first_error.unwrap_or(ArchiveError::NoSuchBackup))
}

/// Replaces a partition with an empty one.
async fn copy_again(
    cluster: &dyn Cluster,
    restore: &Restore,
    quorum: QuorumId,
    why: &str,
) -> Result<(), ArchiveError> {
    let partition = partition_name(&cluster.image(), quorum);
    tracing::info!(partition, "the standby copies a partition again, because {why}");
    let recopy = Recopy { quorum: quorum.0, placement: Vec::new() };
    change(cluster, restore, StepAction::Recopy(recopy)).await.map(drop)
}

/// Whether the error lies with the store or its backups, and not with this cluster.
fn is_of_store(error: &ArchiveError) -> bool {
    !error.is_temporary() || matches!(error, ArchiveError::StoreFailed { .. })
}

/// The restore with this token, and its standby.
fn current(image: &Image, token: u64) -> Result<(&Restore, &Standby), ArchiveError> {
    let restore = image.catalog.restore.as_ref().filter(|restore| restore.token == token);
    restore.zip(image.catalog.standby()).ok_or(ArchiveError::Overtaken { what: "the standby has ended" })
}

/// Commits a command, unless another step than the last one in `restore` has begun.
async fn change(
    cluster: &dyn Cluster,
    restore: &Restore,
    action: StepAction,
) -> Result<Arc<Image>, ArchiveError> {
    let step = restore.standby.as_ref().map_or(0, |standby| standby.begun.number);
    let change = StepChange { token: restore.token, step, action: Some(action) };
    cluster.change(ArchiveAction::Step(Box::new(change))).await
}
