//! Finds objects that are missing or corrupt, and keeps the catalog's record of them true.
//!
//! Any broker that meets damage adds it to the catalog. The record stays until the object reads whole again, or until neither
//! its partition nor a kept backup lists it.

use crate::archive::Inventory;
use crate::cluster::{CALLS_COUNT_MAX, each, partition_name};
use crate::leader::Polled;
use crate::{Archive, ArchiveError, Cluster, Manifest};
use mq_model::archive::{ObjectId, SavedPartition};
use mq_model::controller::{ArchiveAction, DamageChange};
use mq_model::image::{Backup, BackupId, Catalog, Damage, Fate};
use std::collections::{BTreeMap, BTreeSet};

/// How many damaged objects are downloaded in each round of the keeper, to see whether somebody has put them back.
const RECHECKS_COUNT_MAX: usize = 2;
/// Of how many missing objects of its partition a leader hears at once. The newest are those that it may still have.
const DISTRUSTED_COUNT_MAX: usize = 256;

/// The objects of a manifest that a listing lacks, or shows with another size.
pub(crate) fn missing(archive: &Archive, manifest: &Manifest, stored: &Inventory) -> Vec<Damage> {
    let lacked = manifest.objects().filter(|(quorum, object)| !stored.has(*quorum, object));
    let damage = lacked.map(|(quorum, object)| {
        let key = archive.holder_of(quorum, object).key;
        Damage::new(quorum, *object, &format!("{key} is missing in the store, or has another size"))
    });
    damage.collect()
}

/// The error that sums up some missing objects.
pub(crate) fn error_of(archive: &Archive, manifest: &Manifest, missing: &[Damage]) -> ArchiveError {
    let first = missing.first().expect("an object is missing");
    ArchiveError::ObjectsMissing {
        count: missing.len(),
        key: archive.holder_of(first.quorum(), &first.object).key,
        partition: partition_name(&manifest.image, first.quorum()),
        offsets: first.object.offsets(),
    }
}

/// Adds damage to the catalog, and has leaders upload again what they still have.
pub(crate) async fn report(cluster: &dyn Cluster, found: &[Damage]) -> Result<(), ArchiveError> {
    let image = cluster.image();
    let new = image.catalog.new_damage(found);
    for damage in &new {
        tracing::error!(partition = partition_name(&image, damage.quorum()), "{}", damage.problem);
    }
    change(cluster, DamageChange { found: new, ..DamageChange::default() }).await?;
    distrust(cluster, found).await;
    Ok(())
}

/// Tells the leaders of the damaged objects that they still list. A new leader may have records that the old one had evicted.
pub(crate) async fn distrust_listed(cluster: &dyn Cluster, catalog: &Catalog) {
    let mut listed = catalog.damage.clone();
    listed.retain(|damage| damage.last_backup.is_none());
    distrust(cluster, &listed).await;
}

/// A leader that does not answer hears of the damage again in the keeper's next round.
async fn distrust(cluster: &dyn Cluster, damage: &[Damage]) {
    let of_partitions = damage.chunk_by(|one, next| one.quorum == next.quorum);
    let newest = of_partitions.flat_map(|of_one| of_one.iter().rev().take(DISTRUSTED_COUNT_MAX));
    let ids = Vec::from_iter(newest.map(Damage::id));
    let tell = |id: ObjectId| async move { Ok(cluster.leader(id.quorum).distrust(id.name).await) };
    _ = each(ids, CALLS_COUNT_MAX, tell).await;
}

/// Checks that the store has the manifests of all kept backups and all objects of the newest one, and reads one object.
/// Returns the newest manifest, unless it is damaged.
pub(crate) async fn scrub(
    cluster: &dyn Cluster,
    archive: &Archive,
    catalog: &Catalog,
    manifests: &[BackupId],
    stored: &Inventory,
) -> Result<Option<Manifest>, ArchiveError> {
    let stored_manifests = BTreeSet::from_iter(manifests);
    let now = cluster.image();
    let is_lost = |id: &BackupId| !stored_manifests.contains(id) && now.catalog.keeps(*id);
    let mut problem = catalog.kept().map(Backup::id).find(is_lost).map(|id| {
        let cause = ArchiveError::Missing { key: archive.manifest_key(id) };
        ArchiveError::BackupUnreadable { number: id.number, cause: cause.into() }
    });

    let mut newest_manifest = None;
    if let Some(newest) = catalog.backups.last() {
        match archive.manifest_despite_bad_downloads(newest.id()).await {
            Ok(manifest) => {
                scrub_objects(cluster, archive, &manifest, stored).await?;
                newest_manifest = Some(manifest);
            }
            Err(cause) if cause.is_damage() => {
                problem = Some(ArchiveError::BackupUnreadable { number: newest.number, cause: cause.into() });
            }
            Err(error) => return Err(error),
        }
    }
    let text = problem.as_ref().map(ToString::to_string).unwrap_or_default();
    cluster.report(&mut |status| status.damage.clone_from(&text));
    Ok(newest_manifest)
}

/// Reports the objects that are missing, or else a randomly drawn one if it is damaged.
async fn scrub_objects(
    cluster: &dyn Cluster,
    archive: &Archive,
    manifest: &Manifest,
    stored: &Inventory,
) -> Result<(), ArchiveError> {
    let mut found = missing(archive, manifest, stored);

    let drawn = cluster.random() as usize % manifest.objects().count().max(1);
    let sample = manifest.objects().nth(drawn).map(|(quorum, object)| (quorum, *object));
    if found.is_empty()
        && let Some((quorum, object)) = sample
    {
        match archive.download(quorum, object).await {
            Ok(_) => {}
            Err(error) if error.is_damage() => found.push(Damage::new(quorum, object, &error.to_string())),
            Err(error) => return Err(error),
        }
    }

    if !found.is_empty() {
        archive.check_identity().await?;
        report(cluster, &found).await?;
    }
    Ok(())
}

/// Finds out which backups need each damaged object, and whether its partition still lists it. `next`: a manifest that is
/// about to be committed.
pub(crate) async fn review(
    cluster: &dyn Cluster,
    archive: &Archive,
    next: Option<&Manifest>,
) -> Result<(), ArchiveError> {
    let catalog = std::sync::Arc::clone(&cluster.image().catalog);
    let mut all = catalog.damage.clone();

    for backup in &catalog.backups {
        if !all.iter().any(|damage| damage.awaits(backup.number)) {
            continue;
        }
        match archive.manifest_despite_bad_downloads(backup.id()).await {
            Ok(manifest) => learn_from(&mut all, &manifest),
            Err(error) if error.is_damage() => {} // that backup cannot be restored anyway
            Err(error) => return Err(error),
        }
    }
    match next {
        Some(manifest) => learn_from(&mut all, manifest),
        None => learn_from_leaders(cluster, &mut all).await?,
    }

    all.retain(|damage| !catalog.damage.contains(damage));
    change(cluster, DamageChange { reviewed: all, ..DamageChange::default() }).await
}

fn learn_from(all: &mut [Damage], manifest: &Manifest) {
    for damage in all {
        let fate = match manifest.partitions.get(&damage.quorum()) {
            Some(saved) => fate_in(saved, damage),
            None if damage.quorum < manifest.image.next_quorum => Fate::Dropped,
            None => Fate::NotListed,
        };
        damage.learn(manifest.backup.number, fate);
    }
}

/// A leader that has uploaded the records again has dropped the object, which no saved list may show for an hour.
async fn learn_from_leaders(cluster: &dyn Cluster, all: &mut [Damage]) -> Result<(), ArchiveError> {
    let quorums = BTreeSet::from_iter(all.iter().filter(|it| it.last_backup.is_none()).map(Damage::quorum));
    let ask = |quorum| async move { Ok((quorum, cluster.leader(quorum).list().await)) };
    let lists = BTreeMap::from_iter(each(quorums, CALLS_COUNT_MAX, ask).await?);

    // The attempt that is under way may have saved its lists before.
    let attempt = cluster.image().catalog.attempt.number;
    for damage in all {
        let is_dropped = match lists.get(&damage.quorum()) {
            Some(Ok(Polled::Saved(saved))) => fate_in(saved, damage) == Fate::Dropped,
            Some(Ok(Polled::Done)) => true,
            _ => false,
        };
        if is_dropped {
            damage.end_at(attempt);
        }
    }
    Ok(())
}

fn fate_in(saved: &SavedPartition, damage: &Damage) -> Fate {
    if saved.objects.iter().any(|object| object.name == damage.object.name) {
        Fate::Listed
    } else if damage.object.name < saved.floor {
        Fate::Dropped
    } else {
        Fate::NotListed
    }
}

/// Reads some damaged objects again, and ends the records of those that are whole.
pub(crate) async fn recheck(cluster: &dyn Cluster, archive: &Archive) -> Result<(), ArchiveError> {
    let mut all = cluster.image().catalog.damage.clone();
    let mut mended = Vec::new();
    let mut failures_count = 0;
    while failures_count < RECHECKS_COUNT_MAX && !all.is_empty() {
        let damage = all.swap_remove(cluster.random() as usize % all.len());
        match archive.download(damage.quorum(), damage.object).await {
            Ok(_) => mended.push(damage),
            Err(error) if error.is_damage() => failures_count += 1,
            Err(error) => return Err(error),
        }
    }
    change(cluster, DamageChange { mended, ..DamageChange::default() }).await
}

async fn change(cluster: &dyn Cluster, change: DamageChange) -> Result<(), ArchiveError> {
    if change != DamageChange::default() {
        cluster.change(ArchiveAction::ChangeDamage(change)).await?;
    }
    Ok(())
}
