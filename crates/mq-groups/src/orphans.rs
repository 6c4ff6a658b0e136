//! How a transaction ends that is open in a partition or a group, and that no coordinator is going to end: an *orphan*.
//!
//! Only a cut makes one: of the log that had its marker, or of its coordinator's. A coordinator remembers the last
//! decision of each transactional id. An orphan gets that outcome if the decision was its own, and is aborted otherwise.
//!
//! What is open must be read before the coordinators are asked. Otherwise a new transaction would pass for an orphan.

use mq_model::groups::{
    Marker, Producer, TopicPartition, TransactionDescription, TransactionInfo, TransactionPhase,
};

/// Whether to commit what a producer has open in a partition; `None`: it is no orphan.
///
/// `owner` is the transactional id that knows the producer, with its partitions. `first_appended_at_ms` is the time of
/// the transaction's first record in the partition, if that can still be read.
pub fn orphan_outcome_in_partition(
    owner: Option<&TransactionDescription>,
    partition: TopicPartition,
    producer: Producer,
    first_appended_at_ms: Option<i64>,
) -> Option<bool> {
    let Some(TransactionDescription { info, partitions, .. }) = owner else { return Some(false) };
    if info.unfinished().is_some_and(|(id, _)| id == producer.id) && partitions.contains(&partition) {
        return None;
    }
    // Batches do not store the number of their transaction. With KIP-890 the epoch tells it, and with KIP-98 only the time.
    let has_own_epoch = info.producer.id == producer.id && info.producer.epoch > producer.epoch;
    let is_in_time = info.phase() == TransactionPhase::Idle
        && first_appended_at_ms.is_some_and(|at_ms| (info.began_at_ms..=info.changed_at_ms).contains(&at_ms));
    let own = info.marker.filter(|marker| marker.producer == producer && (has_own_epoch || is_in_time));
    Some(own.is_some_and(|marker| marker.is_commit))
}

/// Whether to commit the offsets that the transaction of `staged` has in a group; `None`: it is no orphan.
pub fn orphan_outcome_in_group(owner: Option<&TransactionInfo>, staged: Marker) -> Option<bool> {
    let Some(info) = owner else { return Some(false) };
    let transaction = (staged.producer.id, staged.number);
    let own = info.marker.filter(|marker| (marker.producer.id, marker.number) == transaction);
    (info.unfinished() != Some(transaction)).then(|| own.is_some_and(|marker| marker.is_commit))
}
