//! Changes that apply only to what an operator has seen.
//!
//! An offset does not identify what was shown: by the time that the operator confirms, another worker may hold the record,
//! or it may have been redriven and have died for another reason. So each lock and each death has a *version*, and the leader
//! checks the conditions in the turn in which it proposes the change.

use super::context::TurnContext;
use super::queue::Queue;
use super::sweeps::Sweeps;
use super::taken::{Lock, TakenRecord};
use mq_model::api::{Error, RequestId};
use mq_model::queues::{ConditionalAction, ConditionalChange, Death, Reply};
use mq_types::Offset;
use prost::Message;
use twox_hash::XxHash3_64;

/// The version of a record's lock or death; `None`: it has neither.
pub(super) fn version_of(
    queue: u64,
    offset: Offset,
    lock: Option<&Lock>,
    death: Option<&Death>,
) -> Option<u64> {
    // The version of a lock leaves out the token's signature, with which a reader could settle the record.
    let mut identity = match (lock, death) {
        (Some(lock), _) => [lock.token.term, lock.token.number].map(u64::to_le_bytes).concat(),
        (None, Some(death)) => death.encode_to_vec(),
        (None, None) => return None,
    };
    identity.extend(offset.0.to_le_bytes());
    Some(XxHash3_64::oneshot_with_seed(queue, &identity))
}

/// Changes the records that meet the conditions. Returns the reply, unless a sweep gives it later.
pub(super) fn change_if(
    id: RequestId,
    change: ConditionalChange,
    queue: &mut Queue,
    sweeps: &mut Sweeps,
    context: &mut TurnContext<'_>,
) -> Result<Option<Reply>, Error> {
    let offsets = match (change.action(), change.offsets.is_empty()) {
        (ConditionalAction::Redrive | ConditionalAction::PurgeDead, true) => {
            return Ok(sweeps.change_if(id, queue, change, context));
        }
        (ConditionalAction::ReleaseLocks, true) => {
            let covered = queue.taken.locks().filter(|lock| covers_lock(&change, lock));
            covered.map(|lock| lock.token.offset).collect()
        }
        _ => unchanged_offsets(&change, queue, context),
    };

    match change.action() {
        ConditionalAction::Unknown | ConditionalAction::PurgeDead => {
            Err(Error::Unimplemented { what: "this conditional change of a queue".to_owned() })
        }
        // The operations below would take an empty list for all records.
        _ if offsets.is_empty() => Ok(Some(Reply::Changed(0))),
        ConditionalAction::Settle => Ok(Some(Reply::Changed(queue.cancel(&offsets, context)?))),
        ConditionalAction::Redrive => Ok(sweeps.redrive(id, queue, offsets, context)),
        ConditionalAction::ReleaseLocks => Ok(Some(Reply::Changed(queue.release_locks(&offsets, context)))),
    }
}

/// A lock without a time was taken under an earlier leader, and so counts as old.
fn covers_lock(change: &ConditionalChange, lock: &Lock) -> bool {
    lock.taken_at_ms.is_none_or(|at_ms| change.covers_time(at_ms))
}

/// Those of the named records that are locked or dead, and meet the conditions.
fn unchanged_offsets(change: &ConditionalChange, queue: &Queue, context: &TurnContext<'_>) -> Vec<u64> {
    let mut unchanged = Vec::new();
    for (index, offset) in change.offsets.iter().copied().map(Offset).enumerate() {
        if offset >= context.offsets.end {
            continue;
        }
        let lock = queue.taken.get(offset).and_then(TakenRecord::lock);
        let death = context.backlog(queue.id).status(offset).and_then(|status| status.death.as_deref());

        let is_covered = lock.is_some_and(|lock| covers_lock(change, lock))
            || death.is_some_and(|death| change.covers_death(death));
        let has_version = change.versions.is_empty()
            || change.versions.get(index).copied() == version_of(queue.id, offset, lock, death);
        if is_covered && has_version {
            unchanged.push(offset.0);
        }
    }
    unchanged
}
