//! Changes of one partition in words.

use super::queues::amqp_queue;
use mq_node::{OffsetSpec, ResolvedPartition};
use mq_types::BrokerId;

/// A deletion of records.
pub(crate) fn trim(partition: &ResolvedPartition, before: OffsetSpec) -> String {
    let before = match before {
        OffsetSpec::Offset(offset) => format!("offset {offset}"),
        OffsetSpec::TimeMs(time_ms) => format!("the time {time_ms} ms"),
        OffsetSpec::Earliest => "the log start".to_owned(),
        OffsetSpec::Latest => "the end".to_owned(),
    };
    let queue = amqp_queue(&partition.topic).map(|queue| format!(" ({queue})")).unwrap_or_default();
    format!("delete the records of {partition}{queue} before {before}")
}

/// A transfer of leadership.
pub(crate) fn leader_transfer(partition: &ResolvedPartition, to: Option<BrokerId>) -> String {
    let to = to.map_or("the best other voter".to_owned(), |broker| format!("broker {broker}"));
    format!("transfer the leadership of {partition} to {to}")
}

/// An operator's abort of a transaction by its transactional id.
pub(crate) fn abort_transaction(id: &str) -> String {
    format!("abort the transaction of {id:?}")
}

/// An operator's abort of a transaction in a partition.
pub(crate) fn abort(partition: &ResolvedPartition, producer_id: i64) -> String {
    format!("abort the transaction of producer {producer_id} in {partition}")
}
