//! Lets concurrent atomic calls share one transaction, and so its entries, batches and markers.
//!
//! The *shared call* is an atomic call with a made-up key and the records of its *members*. Its claim also takes the members'
//! keys, and the entry that commits it completes them all. No attempt can continue it, because none has all its records: the
//! claim of a member's key aborts it instead.

use super::attempt::Call;
use mq_model::api::Error;
use mq_model::groups::keys::{KeyId, KeyedCall, Plan, PlannedBatch};
use mq_model::image::Image;
use mq_types::ErrorReason;
use std::collections::BTreeMap;

/// The shared call of `members`, which have the same coordinator and routes, and commit no offsets. Each of its batches has
/// the members' records for one partition, in the order of `members`. `random` must differ for each shared call.
pub fn shared_call(image: &Image, members: Vec<KeyedCall>, random: KeyId) -> Call {
    let coordinator = image.coordinator_of(&members[0].key.name());
    let mut key = random;
    while image.coordinator_of(&key.name()) != coordinator {
        key.low = key.low.wrapping_add(1);
    }

    let routes = members[0].plan.routes.clone();
    assert!(
        members.iter().all(|member| member.plan.routes == routes),
        "a route means the same to all members"
    );
    let mut counts = BTreeMap::<(u32, u32), u32>::new();
    for batch in members.iter().flat_map(|member| &member.plan.batches) {
        *counts.entry((batch.route, batch.partition)).or_default() += batch.record_count;
    }
    let batch = |((route, partition), record_count)| PlannedBatch {
        route,
        partition,
        record_count,
        base_offset: None,
    };

    let plan = Ok(Plan { routes, batches: counts.into_iter().map(batch).collect() });
    Call { key, digest: 0, former_digest: None, plan, is_atomic: true, commit: None, members }
}

/// Whether the members try alone after their shared call has failed, so that each gets its own answer. After an unknown
/// outcome they do not, because a refusal would then wrongly say that nothing is stored.
pub fn do_members_try_alone(error: &Error) -> bool {
    error.reason() != ErrorReason::OutcomeUnknown
}
