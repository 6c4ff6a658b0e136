//! When groups are deleted that nobody uses.

use super::draft::Draft;
use super::membership::Membership;
use super::offsets::delete_group;
use super::transactions::expire_transactional_ids;
use crate::state::group::Group;

/// After how long a group is deleted that has neither members nor offsets, in ms.
const UNUSED_GROUP_MS: u64 = 24 * 60 * 60 * 1_000;

/// Deletes the groups that have not been used for too long, by a wall clock that is believed.
pub(crate) fn apply_retention(draft: &mut Draft, membership: &mut Membership, wall_ms: i64) {
    let is_expired = |group: &Group| {
        let places = &group.places.by_partition;
        let kept_ms =
            draft.options.retention_ms.into_iter().chain(places.is_empty().then_some(UNUSED_GROUP_MS));
        kept_ms.min().is_some_and(|kept_ms| {
            let is_old = |at_ms: i64| at_ms.saturating_add_unsigned(kept_ms) <= wall_ms;
            is_old(group.info.changed_at_ms) && places.values().all(|place| is_old(place.committed_at_ms))
        })
    };
    for name in groups_without_members(draft, is_expired) {
        if !has_share_queues(draft, &name) {
            delete_group(draft, membership, &name);
            draft.end_decision();
        }
    }
    expire_transactional_ids(draft, wall_ms);
}

/// Whether a share group may still have queues. Without the group, nothing would tell that they are its own.
fn has_share_queues(draft: &Draft, name: &str) -> bool {
    let has_queue = |topic| draft.image.topic(topic).is_some_and(|topic| topic.queues.contains_key(name));
    draft.state.groups[name].shared_topics().any(|topic| has_queue(topic) || !draft.is_image_current())
}

/// Lets the retention of all groups begin now, because the stored times may be too early.
pub(crate) fn restart_retention(draft: &mut Draft) {
    for name in groups_without_members(draft, |_| true) {
        draft.record_change(&name, |_| {});
        draft.end_decision();
    }
}

fn groups_without_members(draft: &Draft, filter: impl Fn(&Group) -> bool) -> Vec<String> {
    let groups = draft.state.groups.iter().filter(|(_, group)| group.members.is_empty() && filter(group));
    groups.map(|(name, _)| name.clone()).collect()
}
