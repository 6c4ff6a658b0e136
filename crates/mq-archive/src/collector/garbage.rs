//! What may be deleted.
//!
//! Each saved list has a *floor*: no object with a lower name will ever be added to that partition's list. So an object is
//! garbage if
//!
//! 1. its name is below the horizon's floor, or its partition was purged before the horizon, and
//! 2. neither the horizon nor any other backup lists it that is kept and older, or is adopted.
//!
//! A pack is garbage if all its objects are.

use crate::Manifest;
use crate::archive::Inventory;
use mq_model::archive::{ObjectId, Pack};
use mq_model::image::{Backup, BackupId, Catalog, Image};
use mq_types::{Offset, QuorumId, planted};
use std::collections::{BTreeMap, BTreeSet};

/// The stored manifests of expired backups, and of attempts that can no longer be committed.
pub(super) fn manifests(catalog: &Catalog, stored: &[BackupId]) -> Vec<BackupId> {
    let kept = BTreeSet::from_iter(catalog.kept().map(Backup::id));
    let is_unneeded = |id: &BackupId| id.number < catalog.attempt.number && !kept.contains(id);
    stored.iter().copied().filter(is_unneeded).collect()
}

/// The floors of the horizon's lists.
pub(super) struct Floors<'a> {
    horizon: &'a Manifest,
    /// A log that an operator has truncated may have gone back to an earlier list, and to earlier terms.
    truncated: BTreeMap<QuorumId, Offset>,
}

impl<'a> Floors<'a> {
    pub(super) fn new(horizon: &'a Manifest, image: &Image) -> Floors<'a> {
        Floors { horizon, truncated: image.cuts_after(horizon.image.revision) }
    }

    /// Whether an object meets the first condition.
    pub(super) fn has_passed(&self, id: ObjectId) -> bool {
        match self.horizon.partitions.get(&id.quorum) {
            Some(saved) => id.name < saved.floor && !self.truncated.contains_key(&id.quorum),
            None => id.quorum.0 < self.horizon.image.next_quorum || planted!("new_quorum_taken_for_purged"),
        }
    }
}

/// The stored objects that meet the first condition, and the packs that may, unless the horizon lists them.
pub(super) fn candidates(mut stored: Inventory, floors: &Floors<'_>) -> Inventory {
    let horizon = floors.horizon;
    stored.objects.retain(|id, _| floors.has_passed(*id));
    // Only its table of contents shows that a pack is garbage. Reading those of later backups would be in vain.
    stored.packs.retain(|pack, _| pack.backup < horizon.backup.number);
    spare_listed(&mut stored, horizon);
    stored
}

pub(super) fn spare_listed(victims: &mut Inventory, kept: &Manifest) {
    for (quorum, object) in kept.objects() {
        victims.remove(quorum, object);
    }
}

pub(super) fn is_truncated(pack: Pack, stored_bytes: u64) -> bool {
    stored_bytes < pack.size_bytes.into()
}

/// A pack that was truncated after its upload is damaged, and a list that is later than the horizon may have it.
pub(super) fn spare_truncated_packs(victims: &mut Inventory, kept: &Manifest) {
    let listed = BTreeSet::from_iter(kept.objects().filter_map(|(_, object)| object.pack));
    victims.packs.retain(|pack, size_bytes| !(is_truncated(*pack, *size_bytes) && listed.contains(pack)));
}

/// By the rule, no list that is later than the horizon has a victim.
pub(super) fn assert_none_listed(victims: &Inventory, kept: &Manifest) {
    for (quorum, object) in kept.objects() {
        let id = object.id(quorum);
        let is_in_victim = object.pack.is_some_and(|pack| victims.packs.contains_key(&pack));
        assert!(
            !victims.objects.contains_key(&id) && !is_in_victim,
            "backup {} lists {id:?}, which was taken for garbage",
            kept.backup.number
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_model::archive::{Object, ObjectName, SavedPartition};

    const LIVE: u64 = 1_024;
    const LEFT_OUT: u64 = 1_025;
    const PURGED: u64 = 1_026;
    const NEW: u64 = 1_027;

    fn name(term: u64, number: u64) -> ObjectName {
        ObjectName { term, number, salt: 7 }
    }

    fn listing(quorum: u64, name: ObjectName) -> Inventory {
        Inventory {
            objects: [(ObjectId { quorum: QuorumId(quorum), name }, 1)].into(),
            ..Inventory::default()
        }
    }

    fn manifest(listed: ObjectName) -> Manifest {
        let objects = vec![Object { name: listed, ..Object::default() }];
        let floor = ObjectName { term: 5, number: 3, salt: 0 };
        let live = SavedPartition { quorum: LIVE, objects, floor, ..SavedPartition::default() };
        let partitions = [(QuorumId(LIVE), live), (QuorumId(LEFT_OUT), SavedPartition::default())].into();
        Manifest { partitions, image: Image { next_quorum: NEW, ..Image::default() }, ..Manifest::default() }
    }

    #[test]
    fn only_unlisted_objects_below_the_floor_and_those_of_purged_partitions_are_garbage() {
        let horizon = manifest(name(5, 1));
        let named = manifest(name(4, 0));
        for (what, quorum, name, is_garbage) in [
            ("listed by the horizon", LIVE, name(5, 1), false),
            ("listed by an older backup", LIVE, name(4, 0), false),
            ("on its way into the list", LIVE, name(5, 3), false),
            ("of a later leader", LIVE, name(6, 0), false),
            ("a failed upload", LIVE, name(5, 2), true),
            ("trimmed", LIVE, name(4, 9), true),
            ("of a partition that did not answer", LEFT_OUT, name(1, 0), false),
            ("of a purged partition", PURGED, name(9, 9), true),
            ("of a partition that is newer than the horizon", NEW, name(1, 0), false),
        ] {
            let mut victims = candidates(listing(quorum, name), &Floors::new(&horizon, &horizon.image));
            spare_listed(&mut victims, &named);
            assert_eq!(victims.objects.len(), usize::from(is_garbage), "{what}");
        }
    }

    #[test]
    #[should_panic(expected = "taken for garbage")]
    fn a_victim_that_a_kept_backup_lists_stops_the_collector() {
        assert_none_listed(&listing(LIVE, name(5, 1)), &manifest(name(5, 1)));
    }

    #[test]
    fn a_manifest_stays_while_it_is_kept_adopted_or_may_be_committed() {
        let backup = |number, token| Backup { number, token, ..Backup::default() };
        let catalog = Catalog {
            backups: vec![backup(3, 1)],
            adopted: vec![backup(4, 2)],
            attempt: backup(6, 1),
            ..Catalog::default()
        };
        for (what, stored, is_deleted) in [
            ("expired", backup(1, 1), true),
            ("kept", backup(3, 1), false),
            ("adopted", backup(4, 2), false),
            ("a failed attempt", backup(4, 1), true),
            ("the present attempt", backup(6, 1), false),
            ("an attempt that this catalog does not know yet", backup(7, 1), false),
        ] {
            assert_eq!(manifests(&catalog, &[stored.id()]).len(), usize::from(is_deleted), "{what}");
        }
    }
}
