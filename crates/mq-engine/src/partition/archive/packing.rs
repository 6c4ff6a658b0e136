//! Which objects may share a *pack* with those of other partitions, and for how long they stay listed.
//!
//! A pack saves requests, but is deleted only as a whole: while one partition lists its part, the store also keeps the
//! records that the others have deleted. So only the partial objects of frequent backups are packed, and a leader replaces them
//! by a final object after a bounded number of backups, even if its partition is idle.

use super::{LocalLog, ObjectList};
use crate::turn::Turn;
use mq_model::archive::Object;
use mq_types::Offset;

/// The longest interval between scheduled backups at which objects are packed, in ms. With a longer one, requests cost little,
/// and packs would stay listed for days.
const INTERVAL_MS_MAX: u64 = 600_000;

/// For how many backups a packed object stays listed. An active partition replaces its partial objects as often.
const LISTED_BACKUPS_COUNT_MAX: u64 = 64;

/// The number of the backup whose packs the partition's next partial object may join.
pub(super) fn backup(log: &LocalLog<'_>, turn: &Turn) -> Option<u64> {
    let catalog = &turn.image.catalog;
    let is_frequent = catalog.is_scheduled() && catalog.schedule.every_ms <= INTERVAL_MS_MAX;
    let may_pack = is_frequent && !is_compacted(log);
    may_pack.then_some(catalog.attempt.number)
}

/// Whether a final object must replace a packed one. It cannot before the transactions in that object have ended.
pub(super) fn is_unpacking_due(list: &ObjectList, log: &LocalLog<'_>, turn: &Turn) -> bool {
    has_overdue_object(&list.partials, log.last_stable, backup(log, turn))
}

fn has_overdue_object(partials: &[Object], last_stable: Offset, backup: Option<u64>) -> bool {
    let mut stable = partials.iter().take_while(|object| object.end_offset <= last_stable.0);
    let Some(oldest) = stable.find_map(|object| object.pack) else { return false };
    backup.is_none_or(|number| number.abs_diff(oldest.backup) >= LISTED_BACKUPS_COUNT_MAX)
}

/// Whether a damaged object is uploaded again without the rest of its log. Otherwise the loss of one pack would make
/// all its partitions upload everything.
pub(super) fn is_repaired_alone(object: &Object, log: &LocalLog<'_>) -> bool {
    object.pack.is_some() && !is_compacted(log)
}

/// A value that compaction has erased must be in no later backup, not even as an unlisted part of a pack.
fn is_compacted(log: &LocalLog<'_>) -> bool {
    log.topic.is_some_and(|topic| topic.config.compaction.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_model::archive::Pack;

    #[test]
    fn a_packed_object_is_replaced_when_it_is_old_or_packing_has_ended() {
        let pack = Some(Pack { backup: 100, ..Pack::default() });
        let partials = [
            Object { end_offset: 5, ..Object::default() },
            Object { end_offset: 9, pack, ..Object::default() },
        ];
        for (what, last_stable, backup, is_due) in [
            ("young", 9, Some(163), false),
            ("old", 9, Some(164), true),
            ("the schedule has ended", 9, None, true),
            ("the catalog was set back", 9, Some(1), true),
            ("a transaction in it is open", 8, None, false),
        ] {
            assert_eq!(has_overdue_object(&partials, Offset(last_stable), backup), is_due, "{what}");
        }
    }
}
