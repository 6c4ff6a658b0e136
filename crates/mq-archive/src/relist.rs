//! Rebuilds the object list of a tiered partition that all its replicas have lost: the newest saved list, and the objects
//! above its floor. The collector takes none of these for garbage.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::object::despite_bad_downloads;
use crate::{Archive, ArchiveError, Cluster};
use mq_model::archive::{Object, ObjectId, ObjectName, SavedPartition};
use mq_model::config::TopicConfig;
use mq_model::image::Catalog;
use mq_types::{Offset, QuorumId};

pub(crate) async fn run(
    cluster: &dyn Cluster,
    archive: &Archive,
    quorum: QuorumId,
) -> Result<(), ArchiveError> {
    let image = cluster.image();
    let Some((topic, partition)) = image.partition(quorum) else { return Ok(()) };
    if !TopicConfig::is_tiered(&topic.configs) {
        return Ok(()); // the leader empties its list, and uploads everything again
    }

    let SavedPartition { mut objects, floor, .. } = last_saved(archive, &image.catalog, quorum).await?;
    objects.retain(|object| object.is_final);

    let above_floor =
        archive.list_objects_of(vec![quorum]).await?.split_off(&ObjectId { quorum, name: floor });
    let described =
        each(above_floor, OPERATIONS_COUNT_MAX, |(id, size_bytes)| describe(archive, id, size_bytes));
    let mut later = Vec::from_iter(described.await?.into_iter().flatten().filter(|object| object.is_final));
    later.sort_unstable_by_key(|object| object.name);

    let mut found = objects.clone();
    for mut object in later {
        if object.name.term == ObjectName::RESTORED_TERM {
            object.end_offset = object.end_offset.min(topic.stored_below(partition.id.0).0);
        }
        add(&mut objects, object);
        found.push(object);
    }
    cluster.leader(quorum).relist(fill_holes(objects, &found)).await
}

/// The newest list of the partition in a manifest that can be read, or else an empty one with the lowest floor.
async fn last_saved(
    archive: &Archive,
    catalog: &Catalog,
    quorum: QuorumId,
) -> Result<SavedPartition, ArchiveError> {
    for backup in catalog.backups.iter().rev() {
        let mut manifest = match archive.manifest_despite_bad_downloads(backup.id()).await {
            Ok(manifest) => manifest,
            Err(error) if error.is_damage() => continue,
            Err(error) => return Err(error),
        };
        match manifest.partitions.remove(&quorum) {
            Some(saved) if saved.floor == ObjectName::default() => {} // the partition has not answered
            saved => return Ok(saved.unwrap_or_default()),
        }
    }
    Ok(SavedPartition::default())
}

/// `None`: an upload that has failed has left only a part of the object.
async fn describe(archive: &Archive, id: ObjectId, size_bytes: u64) -> Result<Option<Object>, ArchiveError> {
    match despite_bad_downloads(|| archive.describe(id, size_bytes)).await {
        Ok(object) => Ok(Some(object)),
        Err(error) if error.is_damage() => Ok(None),
        Err(error) => Err(error),
    }
}

/// A leader uploads from the end of the committed list. So what an earlier object has beyond that was never listed.
fn add(objects: &mut Vec<Object>, object: Object) {
    let offsets = |object: &Object| (object.base_offset, object.end_offset);
    match objects.binary_search_by_key(&offsets(&object), offsets) {
        Ok(same) => objects[same] = object,
        Err(_) => {
            Object::truncate(objects, Offset(object.base_offset));
            objects.push(object);
        }
    }
}

/// The replacements of outdated objects begin at the log start instead, and may end before the list does. So what [`add`] has
/// dropped for them comes back, wherever no later object has its offsets. `found` has later uploads last.
fn fill_holes(objects: Vec<Object>, found: &[Object]) -> Vec<Object> {
    let mut filled = Vec::<Object>::new();
    for next in objects.into_iter().map(Some).chain([None]) {
        let hole_end = next.map_or(Offset::MAX, |next| next.offsets().start);
        while let Some(end) = filled.last().map(|last| last.offsets().end).filter(|end| *end < hole_end)
            && let Some(object) = found.iter().rfind(|object| object.offsets().contains(&end))
        {
            Object::truncate(&mut filled, object.offsets().start);
            filled.push(*object);
            Object::truncate(&mut filled, hole_end);
        }
        filled.extend(next);
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacements_of_outdated_objects_leave_no_hole() {
        let before = [(0, 10), (10, 20), (20, 30)];
        for (what, later, expected) in [
            ("finished", &[(0, 20)][..], &[(0, 20), (20, 30)][..]),
            ("finished, and the list has grown", &[(0, 20), (30, 40)], &[(0, 20), (20, 30), (30, 40)]),
            ("beside another upload", &[(0, 35), (30, 40), (35, 40)], &[(0, 30), (30, 35), (35, 40)]),
            ("interrupted", &[(0, 15), (30, 40)], &[(0, 10), (10, 20), (20, 30), (30, 40)]),
        ] {
            let object = |&(base_offset, end_offset)| Object { base_offset, end_offset, ..Object::default() };
            let found = Vec::from_iter(before.iter().chain(later).map(object));
            let mut objects = Vec::new();
            for object in &found {
                add(&mut objects, *object);
            }
            assert_eq!(fill_holes(objects, &found), Vec::from_iter(expected.iter().map(object)), "{what}");
        }
    }
}
