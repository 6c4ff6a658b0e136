//! The keys of atomic calls that share a transaction (`client/shared`). A member is claimed, completed and freed by the same
//! decision as its shared call, and both expire together.

use super::record_call;
use crate::leader::draft::Draft;
use crate::leader::transactions::info_of;
use mq_model::api::Error;
use mq_model::groups::facts::Fact;
use mq_model::groups::keys::{KeyId, KeyedCall};
use mq_types::planted;
use std::collections::BTreeSet;

/// The members as they will be stored. All must be new: another attempt may have stored a known call, or may still do so.
pub(super) fn new_members(
    draft: &Draft,
    shared: &KeyedCall,
    claimed: Vec<KeyedCall>,
) -> Result<Vec<KeyedCall>, Error> {
    let mut seen = BTreeSet::new();
    let mut is_new = |key: KeyId| {
        seen.insert(key) && draft.state.keys.get(key).is_none() && info_of(draft, &key.name()).is_none()
    };
    if !claimed.iter().all(|member| is_new(member.key)) && !planted!("shared_call_takes_known_keys") {
        return Err(Error::KeyKnown);
    }

    let member = |KeyedCall { key, digest, plan, .. }| KeyedCall {
        key,
        digest,
        plan,
        user: shared.user.clone(),
        claimed_at_ms: shared.claimed_at_ms,
        shared_in: Some(shared.key),
        ..KeyedCall::default()
    };
    Ok(claimed.into_iter().map(member).collect())
}

/// Gives the members of a committed call their offsets.
pub(super) fn complete(draft: &mut Draft, shared: &mut KeyedCall) {
    let member = |key| draft.state.keys.get(key).expect("a member stays until its transaction has ended");
    let mut members = Vec::from_iter(std::mem::take(&mut shared.members).into_iter().map(member));
    if planted!("members_get_offsets_in_reverse") {
        members.reverse();
    }

    shared.plan.divide_among(members.iter_mut().map(|member| &mut member.plan));
    for member in members {
        record_call(draft, &KeyedCall { is_complete: true, ..member });
    }
}

/// Frees the members of an aborted call.
pub(super) fn forget(draft: &mut Draft, shared: &KeyedCall) {
    for &key in &shared.members {
        draft.record("", Fact::KeyForgotten(key));
    }
}
