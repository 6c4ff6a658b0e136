//! The *collector*, which alone deletes objects.
//!
//! That no list has an object does not make it garbage: a leader uploads an object before it adds it to its list. So the
//! collector goes by the lists that an old backup has saved, the *horizon*. `garbage` has the rule. An object that is garbage
//! is never needed again, so a collector may be deposed, or be slow, without harm.

mod garbage;

use crate::archive::Listing;
use crate::claims::Ownership;
use crate::cluster::{Deleted, OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Cluster, Manifest, damage};
use mq_model::archive::ObjectId;
use mq_model::controller::ArchiveAction;
use mq_model::image::{Backup, BackupId, Image};
use mq_types::planted;

/// Expires backups, looks for damage, and deletes garbage. Nothing is deleted that was needed within the last `grace_ms`.
pub(crate) async fn collect(
    cluster: &dyn Cluster,
    archive: &Archive,
    ownership: Ownership<'_>,
    grace_ms: u64,
) -> Result<(), ArchiveError> {
    let mut image = cluster.image();
    let mut horizon = None;
    if cluster.is_clock_believed() {
        horizon = image.catalog.horizon(cluster.now().wall_ms, grace_ms).cloned();
    }
    if let Some(horizon) = &horizon {
        image = cluster.change(ArchiveAction::Expire(horizon.number)).await?;
    }

    // Manifests go first, so that the store never shows a backup that lacks objects.
    let manifests = archive.list_all_manifests().await?;
    let unneeded = garbage::manifests(&image.catalog, &manifests);
    each(unneeded, OPERATIONS_COUNT_MAX, |id| delete_manifest(cluster, archive, ownership, id)).await?;

    let stored = archive.list_all_objects().await?;
    let newest = damage::scrub(cluster, archive, &image.catalog, &manifests, &stored).await?;

    let Some(horizon) = horizon else { return Ok(()) };
    let victims = find_garbage(archive, &image, &horizon, stored).await?;
    if let Some(newest) = &newest {
        garbage::assert_none_listed(&victims, newest);
    }
    let delete = |(id, size_bytes)| delete_object(cluster, archive, ownership, id, size_bytes);
    each(victims, OPERATIONS_COUNT_MAX, delete).await?;
    Ok(())
}

async fn find_garbage(
    archive: &Archive,
    image: &Image,
    horizon: &Backup,
    stored: Listing,
) -> Result<Listing, ArchiveError> {
    let mut victims = garbage::candidates(stored, &read_kept(archive, horizon).await?, image);

    let older = image.catalog.backups.iter().filter(|backup| backup.number < horizon.number);
    for backup in Vec::from_iter(older.chain(&image.catalog.adopted)) {
        if victims.is_empty() || planted!("named_backup_not_read") {
            break;
        }
        garbage::spare_listed(&mut victims, &read_kept(archive, backup).await?);
    }
    Ok(victims)
}

async fn read_kept(archive: &Archive, backup: &Backup) -> Result<Manifest, ArchiveError> {
    archive.manifest(backup.id()).await.map_err(|error| match error {
        cause if cause.is_damage() => {
            ArchiveError::BackupUnreadable { number: backup.number, cause: cause.into() }
        }
        error => error,
    })
}

async fn delete_manifest(
    cluster: &dyn Cluster,
    archive: &Archive,
    ownership: Ownership<'_>,
    id: BackupId,
) -> Result<(), ArchiveError> {
    ownership.check()?;
    let key = archive.manifest_key(id);
    archive.store.delete(&key).await?;
    tracing::info!(key, "deleted a manifest that has expired, or was never committed");
    cluster.count_deleted(Deleted::Manifest);
    Ok(())
}

async fn delete_object(
    cluster: &dyn Cluster,
    archive: &Archive,
    ownership: Ownership<'_>,
    id: ObjectId,
    size_bytes: u64,
) -> Result<(), ArchiveError> {
    ownership.check()?;
    let key = archive.object_key(id.quorum, id.name);
    archive.store.delete(&key).await?;
    tracing::info!(key, size_bytes, "deleted an object that no backup and no partition needs");
    cluster.count_deleted(Deleted::Object { size_bytes });
    Ok(())
}
