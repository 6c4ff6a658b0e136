//! A consumer that crashes on one record fails all records that it holds, and one that exits fails those that it has only
//! prefetched. These records can reach the delivery limit without ever having been processed.
//!
//! Every failure counts as an attempt, as in Kafka and RabbitMQ. At the limit, however, a record gets a *further attempt*
//! for each failure that it has shared with others, up to a fixed number. The record is then a *suspect* (`isolation`). The
//! attempt number that clients see, [`Status::attempts`], stops at the last attempt.

use mq_model::queues::{Failures, Status};
use mq_types::planted;

/// The most further attempts of a record that is first in line.
const FURTHER_ATTEMPTS_MAX_COUNT: u32 = 4;

/// How a delivery has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The consumer has released the record, or had no other record to fail on.
    Own,
    /// Another record may be the cause. A record that `is_behind` an older one gets one more attempt, so that it outlives a
    /// poison record from which it could not be separated.
    Shared { is_behind: bool },
}

fn counts(status: &Status) -> Failures {
    let all_own = Failures { own_count: status.attempts, ..Failures::default() };
    status.failures.as_deref().copied().unwrap_or(all_own)
}

/// Whether one more failure than `failed_count` reaches the delivery limit.
pub(crate) fn is_last_attempt(failed_count: u32, attempts_max: Option<u32>) -> bool {
    attempts_max.is_some_and(|max| failed_count.saturating_add(1) >= max)
}

/// The number of the further attempt that a record is on; 0: the record is no suspect.
pub(crate) fn further_attempt(status: &Status, attempts_max: Option<u32>) -> u32 {
    let Failures { own_count, shared_count, doubtful_count, .. } = counts(status);
    let failed_count = own_count.saturating_add(shared_count).saturating_add(doubtful_count);
    if is_last_attempt(status.attempts, attempts_max) {
        failed_count.saturating_sub(status.attempts)
    } else {
        0
    }
}

/// Whether a record is given up if it fails once more in the way that it has failed before.
pub(crate) fn is_final_delivery(status: &Status, attempts_max: Option<u32>) -> bool {
    let own_count = counts(status).own_count;
    (own_count > 0 && is_last_attempt(own_count, attempts_max))
        || further_attempt(status, attempts_max) >= FURTHER_ATTEMPTS_MAX_COUNT
}

/// The counts of a record after one more failed delivery. `None`: the record is given up.
pub(crate) fn count_failure(
    status: &Status,
    failure: Failure,
    attempts_max: Option<u32>,
) -> Option<Failures> {
    let further_max = FURTHER_ATTEMPTS_MAX_COUNT + u32::from(failure == Failure::Shared { is_behind: true });
    if further_attempt(status, attempts_max) >= further_max && !planted!("further_attempts_never_end") {
        return None;
    }

    let is_last = is_last_attempt(status.attempts, attempts_max);
    let mut counts = counts(status);
    match failure {
        Failure::Shared { .. } if is_last && planted!("shared_failure_uses_last_attempt") => return None,
        Failure::Shared { .. } if is_last || !planted!("shared_failure_uses_early_attempt") => {
            counts.shared_count = counts.shared_count.saturating_add(1);
        }
        _ if is_last_attempt(counts.own_count, attempts_max) => return None,
        _ => counts.own_count = counts.own_count.saturating_add(1),
    }
    Some(counts)
}
