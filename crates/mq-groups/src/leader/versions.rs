//! The version of a group's offsets.
//!
//! An operator confirms an undo or a deletion some time after its preview, and others may have moved the offsets meanwhile.
//! The request therefore names the version that was shown. The version is a hash of the state, so nothing is stored for it, and
//! a group that is deleted and created again does not repeat it as a counter would.

use super::draft::Draft;
use crate::state::group::Group;
use mq_model::api::{Error, invalid};
use mq_model::groups::{OFFSETS_VERSIONS, PartitionOffset, Request, TopicPartition};
use mq_types::sip_hash::sip_hash;

/// The version for a reply. It is empty while an older coordinator could take over, which would not check it.
pub(super) fn offsets_version(draft: &Draft, group: &str) -> String {
    match draft.state.groups.get(group) {
        Some(group) if draft.image.has(OFFSETS_VERSIONS) => version_of(group),
        _ => String::new(),
    }
}

/// Refuses a request that names another version than the present one.
pub(super) fn check_offsets_version(draft: &Draft, request: &Request) -> Result<(), Error> {
    let (Some(name), Some(expected)) = (request.group(), request.offsets_version()) else { return Ok(()) };
    if version_of(draft.group(name)?) == expected {
        return Ok(());
    }
    let problem = "the group's offsets have changed since they were shown, so nothing was done; review them and try again";
    Err(invalid("offsets_version", problem))
}

fn version_of(group: &Group) -> String {
    let words = |(partition, position): (TopicPartition, Option<&PartitionOffset>)| {
        // Offsets are below 2^63, so none is mistaken for a missing one.
        let offset = position.map_or(u64::MAX, |position| position.offset);
        [partition.topic_high, partition.topic_low, partition.partition.into(), offset]
    };
    let places = &group.places;
    let present = places.by_partition.values().map(|place| (place.partition, place.position.as_ref()));
    let replaced = places.before_seek.iter().map(|old| (old.partition, old.position.as_ref()));

    let all = present.chain(replaced).flat_map(words).chain([group.info.last_step]);
    format!("{:016x}", sip_hash(0, all.map(u64::to_le_bytes)))
}
