//! Rebuilds the object list of a tiered partition that all its replicas have lost: the newest saved list, and the objects
//! above its floor. The collector takes none of these for garbage.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Cluster};
use mq_engine::archive::{Object, ObjectName, Objects, Request, SavedPartition};
use mq_engine::controller::TopicConfig;
use mq_types::{Offset, QuorumId};

pub(crate) async fn run(
    cluster: &dyn Cluster,
    archive: &Archive,
    quorum: QuorumId,
) -> Result<(), ArchiveError> {
    let image = cluster.image();
    // Other partitions empty their lists, and upload everything again.
    let Some((topic, partition)) =
        image.partition(quorum).filter(|(topic, _)| TopicConfig::is_tiered(&topic.configs))
    else {
        return Ok(());
    };
    let SavedPartition { mut objects, floor, .. } = match image.catalog.backups.last() {
        Some(newest) => archive.manifest(newest).await?.partitions.remove(&quorum).unwrap_or_default(),
        None => SavedPartition::default(),
    };
    let stored = archive.list_objects(Some(quorum)).await?.split_off(&(quorum, floor));
    let described = each(stored, OPERATIONS_COUNT_MAX, |((_, name), size_bytes)| async move {
        // An upload that has failed may have left a part of an object. A second look rules out a bad download.
        for _ in 0..2 {
            match archive.describe(quorum, name, size_bytes).await {
                Err(ArchiveError::Damaged(_)) => {}
                described => return described.map(Some),
            }
        }
        Ok(None)
    });
    let mut later = Vec::from_iter(described.await?.into_iter().flatten().filter(|object| object.is_final));
    later.sort_unstable_by_key(|object| object.name);
    objects.retain(|object| object.is_final);
    for mut object in later {
        if object.name.term == ObjectName::RESTORED_TERM {
            object.end_offset = object.end_offset.min(topic.stored_below(partition.id.0).0);
        }
        add(&mut objects, object);
    }
    cluster.ask(quorum, Request::Relist(Objects { objects })).await.map(drop)
}

/// A leader uploads from the end of the committed list. So what an earlier object has beyond that was never listed.
fn add(objects: &mut Vec<Object>, object: Object) {
    match objects.binary_search_by_key(&(object.base_offset, object.end_offset), |old| {
        (old.base_offset, old.end_offset)
    }) {
        Ok(same) => objects[same] = object,
        Err(_) => {
            Object::truncate(objects, Offset(object.base_offset));
            objects.push(object);
        }
    }
}
