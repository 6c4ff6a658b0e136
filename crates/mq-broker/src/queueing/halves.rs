//! Copies committed half messages from a companion to its topic. [`mq_engine::client::half`] has the rules.

use super::maintenance::Maintenance;
use super::{Oversize, QueuePartition, publish};
use crate::api::Error;
use mq_engine::client::copies::with_new_record;
use mq_engine::client::half;
use mq_engine::queues::Selection;
use mq_types::Offset;
use mq_types::partitioner::partition_for_key;

/// Tries each committed half message once. The rights and the quota of its producer have counted when it was prepared.
pub(super) async fn copy_committed(maintenance: &Maintenance, of: &QueuePartition) -> Result<(), Error> {
    let (queues, mut from) = (&maintenance.queues, Offset(0));
    loop {
        let _step = maintenance.steps.acquire().await;
        let committed = maintenance.read_selected(of, Selection::Committed, from).await?;
        let image = queues.node.images.current();
        let Some(((last, _), topic)) = committed.last().zip(image.accompanied_by(&of.queue.topic)) else {
            return Ok(());
        };
        from = Offset(last.offset + 1);
        let count = topic.partitions.len() as u32;
        let receipts = Vec::from_iter(committed.into_iter().filter_map(|(item, record)| {
            let record = half::unwrap(record?);
            let partition =
                record.key.as_ref().map_or(item.offset as u32 % count, |key| partition_for_key(key, count).0);
            let receipt =
                with_new_record(&record, &[], |it| publish(queues, topic, partition, it, Oversize::Compress));
            Some((Offset(item.offset), receipt))
        }));
        let mut copies = Vec::new();
        for (offset, receipt) in receipts {
            copies.push((offset, receipt.outcome().await));
        }
        maintenance.settle(of, half::to_settle(&copies)).await?;
    }
}
