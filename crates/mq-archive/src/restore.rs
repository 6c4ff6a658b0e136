//! Restores a backup into closed topics, and then opens them. Every step finds out what is done already, so a restore goes
//! on after any interruption. It only reads the archive that has the backup.

mod partition;
mod plan;

pub(crate) use partition::Loader;
pub use plan::{RestorePlan, plan_restore};

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Cluster, Manifest, saved};
use mq_model::api::{self, Error};
use mq_model::controller::{self, ArchiveAction, FinishRestore, NewGaps, RestoredPartition};
use mq_model::groups::{Action, SavedGroup};
use mq_model::image::{Gap, Image, Restore, Topic};
use partition::copied_objects;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many partitions each broker loads at once. Each holds up to four blocks.
pub(crate) const LOADS_COUNT_MAX: usize = 8;

/// How many objects each broker copies at once. Each is in memory.
const COPIES_COUNT_MAX: usize = 3;

/// How many offsets of a group one request has, and how many gaps one command.
const OFFSETS_COUNT_MAX: usize = 256;
const GAPS_COUNT_MAX: usize = 256;

/// One run of a restore.
pub(crate) struct Run<'a> {
    pub(crate) cluster: &'a dyn Cluster,
    pub(crate) restore: &'a Restore,
    pub(crate) source: &'a Archive,
    pub(crate) manifest: &'a Manifest,
}

/// `own`: the cluster's archive, which only tiered topics need.
pub(crate) async fn run(
    cluster: &dyn Cluster,
    restore: &Restore,
    source: &Archive,
    own: Option<Archive>,
) -> Result<(), ArchiveError> {
    let manifest = &source.manifest(restore.backup.id()).await?;
    let plan = plan_restore(manifest, restore, &cluster.image())?;
    cluster.report(&mut |status| {
        status.restore.done_bytes = 0;
        status.restore.total_bytes = plan.size_bytes;
    });

    let run = Run { cluster, restore, source, manifest };
    record_gaps(cluster, restore, &plan.omitted).await?;
    each(plan.topics.clone(), OPERATIONS_COUNT_MAX, |topic| run.create(topic)).await?;

    let image = cluster.image();
    let mut loaders = run.loaders(&plan, &image)?;
    if plan.has_tiered_topic() {
        run.copy_objects(&mut loaders, &own.ok_or(ArchiveError::NoStore)?).await?;
    }
    each(loaders, LOADS_COUNT_MAX * run.brokers_count(), Loader::load).await?;

    load_groups(cluster, plan.groups.clone()).await?;
    let finish = FinishRestore { schedule: plan.schedule, ..restore.finish(&manifest.image) };
    cluster.change(ArchiveAction::FinishRestore(finish)).await.map(drop)
}

impl<'a> Run<'a> {
    async fn create(&self, saved: Arc<Topic>) -> Result<(), ArchiveError> {
        let queues = self.restore.closed_queues(&saved);
        let image = self.cluster.image();
        let created = image.topics.get(&self.restore.new_id(saved.id));
        if created.is_some_and(|topic| topic.queues.len() == queues.len()) {
            return Ok(());
        }

        let partitions = Vec::from_iter(saved.partitions.iter().map(|partition| {
            let of_backup = &self.manifest.partitions[&partition.quorum];
            let stored_below = copied_objects(&saved, of_backup).last().map_or(0, |last| last.end_offset);
            RestoredPartition { stored_below, end_offset: saved::end_offset(of_backup) }
        }));
        self.cluster.change(ArchiveAction::AddTopic(self.restore.closed_topic(&saved, &partitions))).await?;
        for queue in queues {
            self.cluster.change(ArchiveAction::AddQueue(Box::new(queue))).await?;
        }
        Ok(())
    }

    /// How many brokers share the work.
    pub(crate) fn brokers_count(&self) -> usize {
        self.cluster.image().brokers.len()
    }

    pub(crate) fn loaders(
        &'a self,
        plan: &'a RestorePlan,
        image: &'a Image,
    ) -> Result<Vec<Loader<'a>>, ArchiveError> {
        let mut loaders = Vec::new();
        for old in &plan.topics {
            let new = image.topics.get(&self.restore.new_id(old.id));
            let new = new.ok_or(Error::UnknownTopic { topic: old.name.clone() })?;
            for (from, to) in old.partitions.iter().zip(&new.partitions) {
                let saved = &self.manifest.partitions[&from.quorum];
                loaders.push(Loader { run: self, old, new, saved, partition: to, finals: Vec::new() });
            }
        }
        Ok(loaders)
    }

    /// Copies the final objects of tiered topics into the cluster's own archive.
    async fn copy_objects(&self, loaders: &mut [Loader<'a>], own: &Archive) -> Result<(), ArchiveError> {
        let mut originals = Vec::new();
        let mut quorums = Vec::new();
        for (position, loader) in loaders.iter().enumerate() {
            let objects = copied_objects(loader.old, loader.saved);
            quorums.extend((!objects.is_empty()).then_some(loader.partition.quorum));
            originals.extend((0..).zip(objects).map(|(number, object)| (position, number, object)));
        }

        let stored = &own.list_objects_of(quorums).await?;
        let all = &*loaders;
        let copy = |(position, number, object): (usize, u64, _)| async move {
            Ok(((position, number), all[position].copy(own, stored, number, object).await?))
        };
        let copies =
            BTreeMap::from_iter(each(originals, COPIES_COUNT_MAX * self.brokers_count(), copy).await?);

        for ((position, _), copy) in copies {
            loaders[position].finals.push(copy);
        }
        Ok(())
    }
}

/// Gaps are committed before the restore goes on without their records, so none is left untold.
pub(crate) async fn record_gaps(
    cluster: &dyn Cluster,
    restore: &Restore,
    gaps: &[Gap],
) -> Result<(), ArchiveError> {
    for gap in gaps {
        tracing::warn!("the restore goes on without {gap}");
    }
    for gaps in gaps.chunks(GAPS_COUNT_MAX) {
        cluster.change(ArchiveAction::AddGaps(NewGaps { token: restore.token, gaps: gaps.to_vec() })).await?;
    }
    Ok(())
}

pub(crate) async fn load_groups(cluster: &dyn Cluster, groups: Vec<SavedGroup>) -> Result<(), ArchiveError> {
    if !groups.is_empty() {
        cluster.call(api::Request::Controller(controller::Request::CreateCoordinators)).await?;
    }
    each(groups, OPERATIONS_COUNT_MAX, |group| load_group(cluster, group)).await.map(drop)
}

async fn load_group(cluster: &dyn Cluster, mut group: SavedGroup) -> Result<(), ArchiveError> {
    let quorum = cluster.image().coordinator_of(&group.name).ok_or(Error::MISROUTED)?;
    loop {
        let offsets = group.offsets.split_off(group.offsets.len().saturating_sub(OFFSETS_COUNT_MAX));
        let subscribed = std::mem::take(&mut group.subscribed);
        let part = SavedGroup { name: group.name.clone(), kind: group.kind, offsets, subscribed };
        cluster.ask_coordinator::<()>(quorum, Action::LoadGroup(part).on(&group.name)).await?;
        if group.offsets.is_empty() {
            return Ok(());
        }
    }
}
