//! The *collector*, which alone deletes objects.
//!
//! That no list has an object does not make it garbage: a leader uploads an object before it adds it to its list. So the
//! collector goes by the lists that an old backup has saved, the *horizon*. `garbage` has the rule. An object that is garbage
//! is never needed again, so a collector may be deposed, or be slow, without harm.

mod garbage;

use crate::archive::Inventory;
use crate::claims::Ownership;
use crate::cluster::{Deleted, OPERATIONS_COUNT_MAX, each};
use crate::object::despite_bad_downloads;
use crate::{Archive, ArchiveError, Cluster, Manifest, damage};
use mq_model::archive::Pack;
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
    let mut victims = find_garbage(archive, &image, &horizon, stored).await?;
    if let Some(newest) = &newest {
        garbage::spare_truncated_packs(&mut victims, newest);
        garbage::assert_none_listed(&victims, newest);
    }

    let objects =
        victims.objects.into_iter().map(|(id, size)| (archive.object_key(id.quorum, id.name), size));
    let packs = victims.packs.into_iter().map(|(pack, size)| (archive.pack_key(pack), size));
    let keys = Vec::from_iter(objects.chain(packs));
    let delete = |(key, size_bytes)| delete_object(cluster, archive, ownership, key, size_bytes);
    each(keys, OPERATIONS_COUNT_MAX, delete).await?;
    Ok(())
}

async fn find_garbage(
    archive: &Archive,
    image: &Image,
    horizon: &Backup,
    stored: Inventory,
) -> Result<Inventory, ArchiveError> {
    let lists = read_kept(archive, horizon).await?;
    let floors = garbage::Floors::new(&lists, image);
    let mut victims = garbage::candidates(stored, &floors);

    let older = image.catalog.backups.iter().filter(|backup| backup.number < horizon.number);
    for backup in Vec::from_iter(older.chain(&image.catalog.adopted)) {
        if victims.is_empty() || planted!("named_backup_not_read") {
            break;
        }
        garbage::spare_listed(&mut victims, &read_kept(archive, backup).await?);
    }

    // This comes last, so that a pack that a backup keeps is not read in every collection.
    let judge = |(pack, size_bytes)| judge_pack(archive, &floors, pack, size_bytes);
    let judged = each(std::mem::take(&mut victims.packs), OPERATIONS_COUNT_MAX, judge).await?;
    victims.packs = judged.into_iter().flatten().collect();
    Ok(victims)
}

/// Returns an unlisted pack and its stored size if no object in it can be added to a list any more.
async fn judge_pack(
    archive: &Archive,
    floors: &garbage::Floors<'_>,
    pack: Pack,
    size_bytes: u64,
) -> Result<Option<(Pack, u64)>, ArchiveError> {
    // The upload of a truncated pack has failed when it was read back, so none of its objects is on its way into a list.
    if garbage::is_truncated(pack, size_bytes) {
        return Ok(Some((pack, size_bytes)));
    }
    match despite_bad_downloads(|| archive.pack_contents(pack)).await {
        Ok(ids) => Ok(ids.into_iter().all(|id| floors.has_passed(id)).then_some((pack, size_bytes))),
        Err(ArchiveError::Missing { .. }) => Ok(None),
        Err(error) if error.is_temporary() => Err(error),
        Err(error) => {
            tracing::warn!("a pack is not deleted, because its table of contents cannot be read: {error}");
            Ok(None)
        }
    }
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
    key: String,
    size_bytes: u64,
) -> Result<(), ArchiveError> {
    ownership.check()?;
    archive.store.delete(&key).await?;
    tracing::info!(key, size_bytes, "deleted an object that no backup and no partition needs");
    cluster.count_deleted(Deleted::Object { size_bytes });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemStore, ObjectWriter};
    use futures::FutureExt;
    use mq_model::archive::{Object, ObjectName, SavedPartition};
    use mq_types::{Offset, QuorumId};
    use std::sync::Arc;

    const PURGED: QuorumId = QuorumId(1_024);
    const LIVE: QuorumId = QuorumId(1_025);

    /// The fate of the live partition's object in a pack, or of the pack itself.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Case {
        Dropped,
        ListedByHorizon,
        ListedByOlderBackup,
        OnItsWayIntoTheList,
        PartitionDidNotAnswer,
        ContentsCorrupt,
        Truncated,
    }

    fn name(number: u64) -> ObjectName {
        ObjectName { term: 2, number, salt: 0 }
    }

    fn manifest(number: u64, objects: &[Object], floor: ObjectName) -> Manifest {
        let live =
            SavedPartition { quorum: LIVE.0, objects: objects.to_vec(), floor, ..SavedPartition::default() };
        Manifest {
            backup: Backup { number, ..Backup::default() },
            image: Image { next_quorum: LIVE.0 + 1, ..Image::default() },
            partitions: [(LIVE, live)].into(),
            ..Manifest::default()
        }
    }

    async fn is_pack_garbage(case: Case) -> Result<bool, ArchiveError> {
        let archive = Archive { store: Arc::new(MemStore::default()), id: "a".to_owned() };
        archive.create().await?;
        let members =
            [PURGED, LIVE].map(|quorum| (quorum, ObjectWriter::new(Offset(0), false).finish(name(5))));
        let live = &archive.upload_pack(1, 7, members.into()).await?[1..];

        let key = archive.holder_of(LIVE, &live[0]).key;
        let mut bytes = archive.store.get(&key, None).await?.to_vec();
        match case {
            Case::ContentsCorrupt => bytes[20] ^= 1,
            Case::Truncated => bytes.truncate(20),
            _ => {}
        }
        archive.store.put(&key, vec![bytes.into()]).await?;

        let floor = match case {
            Case::OnItsWayIntoTheList => name(5),
            Case::PartitionDidNotAnswer => ObjectName::default(),
            _ => name(6),
        };
        let listed_if = |wanted| if case == wanted { live } else { &[] };
        let older = manifest(1, listed_if(Case::ListedByOlderBackup), floor);
        let horizon = manifest(2, listed_if(Case::ListedByHorizon), floor);
        archive.put_manifest(&older).await?;
        archive.put_manifest(&horizon).await?;

        let mut image = horizon.image.clone();
        Arc::make_mut(&mut image.catalog).backups = vec![older.backup, horizon.backup.clone()];
        let victims =
            find_garbage(&archive, &image, &horizon.backup, archive.list_all_objects().await?).await?;
        Ok(!victims.is_empty())
    }

    #[test]
    fn a_pack_is_garbage_only_if_all_its_objects_are() {
        for (case, is_garbage) in [
            (Case::Dropped, true),
            (Case::ListedByHorizon, false),
            (Case::ListedByOlderBackup, false),
            (Case::OnItsWayIntoTheList, false),
            (Case::PartitionDidNotAnswer, false),
            (Case::ContentsCorrupt, false),
            (Case::Truncated, true),
        ] {
            assert_eq!(is_pack_garbage(case).now_or_never(), Some(Ok(is_garbage)), "{case:?}");
        }
    }
}
