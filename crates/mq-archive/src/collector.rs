//! The *collector*, which alone deletes objects, and the claims that guard it.
//!
//! An object is *garbage* if no backup up to the horizon lists it, and either its name is below the horizon's floor or its
//! partition was purged before the horizon. No later list can have such an object. So garbage stays garbage, and a collector
//! may be deposed, or be slow, without harm.

use crate::cluster::{CALLS_COUNT_MAX, OPERATIONS_COUNT_MAX, each, partition_name};
use crate::{Archive, ArchiveError, Cluster, Manifest};
use mq_engine::archive::{ObjectName, Request};
use mq_engine::controller::{ArchiveAction, Backup, Catalog, Image, NewClaim};
use mq_types::{QuorumId, planted};
use std::collections::{BTreeMap, BTreeSet};

/// The sizes of the objects in the store.
type Sizes = BTreeMap<(QuorumId, ObjectName), u64>;

/// Renews the cluster's claim. Returns whether it may delete. A token is committed before it is written, so an unknown one
/// is from a clone of the cluster, or from a time that the cluster has forgotten.
pub(crate) async fn claim(cluster: &dyn Cluster, archive: &Archive) -> Result<bool, ArchiveError> {
    archive.check_identity().await?;
    let (token, stored) = (cluster.random(), archive.list_claims().await?);
    let image = cluster.change(ArchiveAction::Claim(NewClaim { token, stored: stored.clone() })).await?;
    let (own, foreign): (Vec<_>, Vec<_>) =
        stored.into_iter().partition(|token| image.catalog.claims.contains(token));
    let is_contested = image.catalog.needs_claim || !foreign.is_empty();
    cluster.report(&mut |status| status.is_contested = is_contested);
    archive.store.put(&archive.claim_key(token), vec![image.cluster_id.clone().into()]).await?;
    delete(archive, own.into_iter().map(|token| archive.claim_key(token)).collect()).await?;
    Ok(!is_contested || planted!("foreign_claim_ignored"))
}

/// Deletes the claims that this catalog does not know, for an operator who has stopped the other cluster. Returns their count.
///
/// # Errors
/// The store has failed.
pub async fn remove_foreign_claims(
    archive: &Archive,
    catalog: &Catalog,
    only_counts: bool,
) -> Result<usize, ArchiveError> {
    let foreign = archive.list_claims().await?.into_iter().filter(|token| !catalog.claims.contains(token));
    let keys = Vec::from_iter(foreign.map(|token| archive.claim_key(token)));
    let count = keys.len();
    delete(archive, if only_counts { Vec::new() } else { keys }).await.map(|()| count)
}

/// Expires backups, deletes garbage, and looks for damage. Nothing is deleted that was needed within the last `grace_ms`.
pub(crate) async fn collect(
    cluster: &dyn Cluster,
    archive: &Archive,
    grace_ms: u64,
) -> Result<(), ArchiveError> {
    let mut image = cluster.image();
    let horizon = image
        .catalog
        .horizon(cluster.now().wall_ms, grace_ms)
        .filter(|_| cluster.is_clock_believed())
        .cloned();
    if let Some(horizon) = &horizon {
        image = cluster.change(ArchiveAction::Expire(horizon.number)).await?;
    }
    delete_manifests(archive, &image.catalog).await?; // first, so that the store shows no backup that lacks objects
    let stored = archive.list_objects(None).await?;
    if let Some(newest) = image.catalog.backups.last() {
        let damage = match scrub(cluster, archive, newest, &stored).await {
            Err(ArchiveError::Damaged(what)) => what,
            scrubbed => scrubbed.map(|()| String::new())?,
        };
        cluster.report(&mut |status| status.damage.clone_from(&damage));
    }
    let Some(horizon) = horizon else { return Ok(()) };
    let garbage = garbage(archive, &image, &horizon, stored).await?;
    delete(archive, garbage.into_keys().map(|(quorum, name)| archive.object_key(quorum, name)).collect())
        .await
}

async fn garbage(
    archive: &Archive,
    image: &Image,
    horizon: &Backup,
    mut stored: Sizes,
) -> Result<Sizes, ArchiveError> {
    let Manifest { image: old, partitions, .. } = archive.manifest(horizon).await?;
    // A log that an operator has cut may have gone back to an earlier list, and to earlier terms.
    let cut = image.cuts_after(old.revision);
    stored.retain(|(quorum, name), _| match partitions.get(quorum) {
        Some(saved) => *name < saved.floor && !cut.contains_key(quorum),
        None => quorum.0 < old.next_quorum || planted!("new_quorum_taken_for_purged"),
    });
    let older = image
        .catalog
        .backups
        .iter()
        .filter(|it| it.number < horizon.number && !planted!("named_backup_not_read"));
    let (mut older, mut partitions) = (Vec::from_iter(older), partitions);
    loop {
        for (quorum, saved) in partitions {
            saved.objects.iter().for_each(|object| _ = stored.remove(&(quorum, object.name)));
        }
        match older.pop().filter(|_| !stored.is_empty()) {
            Some(backup) => partitions = archive.manifest(backup).await?.partitions,
            None => return Ok(stored),
        }
    }
}

/// Deletes those of expired backups, and of attempts that can no longer be committed.
async fn delete_manifests(archive: &Archive, catalog: &Catalog) -> Result<(), ArchiveError> {
    let kept = BTreeSet::from_iter(catalog.backups.iter().map(|backup| (backup.number, backup.token)));
    let mut stored = archive.list_manifests(false).await?;
    stored.extend(archive.list_manifests(true).await?);
    stored.retain(|it| it.number < catalog.attempt.number && !kept.contains(&(it.number, it.token)));
    delete(archive, stored.iter().map(|backup| archive.manifest_key(backup)).collect()).await
}

async fn delete(archive: &Archive, keys: Vec<String>) -> Result<(), ArchiveError> {
    each(keys, OPERATIONS_COUNT_MAX, |key| async move { Ok(archive.store.delete(&key).await?) })
        .await
        .map(drop)
}

/// Checks that the store has all objects of the newest lists, and reads one of them.
async fn scrub(
    cluster: &dyn Cluster,
    archive: &Archive,
    newest: &Backup,
    stored: &Sizes,
) -> Result<(), ArchiveError> {
    let manifest = archive.manifest(newest).await?;
    check_present(cluster, archive, &manifest, stored).await?;
    let all = || {
        manifest
            .partitions
            .iter()
            .flat_map(|(quorum, saved)| saved.objects.iter().map(|object| (*quorum, *object)))
    };
    let Some((quorum, object)) = all().nth(cluster.random() as usize % all().count().max(1)) else {
        return Ok(());
    };
    let read = archive.download(quorum, object).await.map(drop);
    if let Err(ArchiveError::Damaged(_)) = read {
        cluster.ask(quorum, Request::Distrust(object.name)).await?;
    }
    read
}

/// Checks that the store has all listed objects. Leaders are told of the others, and upload again what they still have.
pub(crate) async fn check_present(
    cluster: &dyn Cluster,
    archive: &Archive,
    manifest: &Manifest,
    stored: &Sizes,
) -> Result<(), ArchiveError> {
    let mut missing = Vec::new();
    for (&quorum, saved) in &manifest.partitions {
        let lacked = saved
            .objects
            .iter()
            .filter(|object| stored.get(&(quorum, object.name)) != Some(&object.size_bytes));
        missing.extend(lacked.map(|object| (quorum, *object)));
    }
    let Some(&(quorum, first)) = missing.first() else { return Ok(()) };
    let what = format!(
        "objects that are missing in the store, or have another size: {}; the first is {}, with the offsets {} to {} of {}",
        missing.len(),
        archive.object_key(quorum, first.name),
        first.base_offset,
        first.end_offset - 1,
        partition_name(&manifest.image, quorum)
    );
    each(missing, CALLS_COUNT_MAX, |(quorum, object)| cluster.ask(quorum, Request::Distrust(object.name)))
        .await?;
    Err(ArchiveError::Damaged(what))
}
