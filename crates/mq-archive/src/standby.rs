//! A *standby* is a restore that keeps applying the newest backup of another cluster. It only reads that cluster's archive.
//!
//! Each `step` brings the closed topics from one backup to the `newest`. Between steps, the cluster itself has all of that
//! backup, so the `promotion` needs no store.

mod newest;
mod promotion;
mod step;

pub use newest::newest_backup;
pub use promotion::unapplied;

use crate::cluster::{CALLS_COUNT_MAX, each};
use crate::restore::Run;
use crate::{Archive, ArchiveError, Cluster, Manifest};
use mq_model::controller::{ArchiveAction, BeginStep, StepAction, StepChange};
use mq_model::image::{Image, PartitionInfo, Restore, Standby};
use mq_types::Index;
use std::sync::Arc;

/// The store is asked for a new backup ten times in each of the primary's intervals, with a pause between these bounds, in ms.
const LOOK_MS_MIN: u64 = 500;
const LOOK_MS_MAX: u64 = 30_000;

/// What a keeper remembers from one attempt to the next. A new keeper does without.
#[derive(Default)]
pub(crate) struct Follower {
    seals: step::Seals,
    /// The step whose backup has expired or is damaged, so that a newer one should replace it.
    hopeless_step: u64,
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
        if !standby.has_ended && !standby.is_within_step() && has_losses(cluster, standby).await? {
            // The same backup is applied once more. Until that is done, a promotion counts as incomplete.
            self.seals = step::Seals::default();
            let again = BeginStep { step: standby.begun.clone(), ..BeginStep::default() };
            return change(cluster, restore, StepAction::Begin(again)).await.map(drop);
        }
        let is_forced = standby.promotion.is_some_and(|wanted| wanted.accepts_incomplete);
        let is_store_given_up =
            is_forced && standby.promotion.is_some_and(|wanted| wanted.backup_number == 0);
        if !standby.has_ended && !standby.is_promotion_due() && !is_store_given_up {
            match self.follow(cluster, restore, standby, source).await {
                Err(error) if is_forced && is_of_store(&error) => {
                    tracing::warn!("the promotion goes on, although {error}");
                }
                outcome => return outcome,
            }
        }
        promotion::run(cluster, restore.token).await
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
        let newer = if goes_on { None } else { newer_backup(standby, source).await? };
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
        if error.is_damage() {
            self.hopeless_step = step;
        }
        Err(error)
    }
}

/// Whether the standby itself has lost something since its last step. Partitions are woken for that only before a promotion.
async fn has_losses(cluster: &dyn Cluster, standby: &Standby) -> Result<bool, ArchiveError> {
    let image = cluster.image();
    let closed = Vec::from_iter(image.closed_topics().flat_map(|topic| &topic.partitions));
    if closed.iter().any(|partition| has_lost_records(&image, partition)) {
        return Ok(true);
    }
    let asked = Vec::from_iter(closed.iter().filter(|_| standby.is_promotion_due()).map(|it| it.quorum));
    let positions = each(asked, CALLS_COUNT_MAX, |quorum| cluster.leader(quorum).position()).await?;
    Ok(positions.iter().any(|position| position.has_lost_state))
}

/// Whether all replicas of the standby's partition are lost, or an operator has truncated it.
fn has_lost_records(image: &Image, partition: &PartitionInfo) -> bool {
    partition.assignment.is_lost() || image.cut_after(partition.quorum, Index(0)).is_some()
}

async fn newer_backup(standby: &Standby, source: &Archive) -> Result<Option<Manifest>, ArchiveError> {
    let last = standby.promotion.map_or(u64::MAX, |wanted| wanted.backup_number);
    match newest_backup(source, standby.begun.backup.number + 1..=last).await {
        Err(_) if standby.is_within_step() => Ok(None),
        found => found,
    }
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
