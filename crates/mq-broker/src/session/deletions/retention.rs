//! Counts the records of each partition that lie beyond a new retention limit.

use crate::census::Census;
use crate::wall_ms;
use mq_model::image::Topic;
use std::sync::Arc;

/// A retention limit of each partition of a topic.
#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    AgeMs(i64),
    SizeBytes(u64),
}

/// What a new retention limit means for one partition.
#[derive(Clone, Copy, Debug)]
pub struct RetentionEffect {
    /// The partition's number.
    pub partition: u32,
    /// The stored offsets.
    pub records_count: u64,
    /// How many of them lie beyond the limit. For a size limit, this is an estimate.
    pub expired_count: u64,
}

/// The effect on each partition that has records and whose leader answers. `stored_counts` has an item for each partition.
pub(super) async fn effects(
    census: &Census,
    topic: &Arc<Topic>,
    limit: Limit,
    stored_counts: &[u64],
) -> Vec<RetentionEffect> {
    let expired_counts: Vec<Option<u64>> = match limit {
        Limit::AgeMs(age_ms) => {
            let counts = census.older_than(topic, wall_ms().saturating_sub(age_ms).max(0)).await;
            counts.into_iter().map(Result::ok).collect()
        }
        Limit::SizeBytes(bytes_max) => {
            let partitions = census.sizes(topic).await.into_iter().zip(stored_counts);
            partitions
                .map(|(size_bytes, count)| Some(surplus_count(*count, size_bytes?, bytes_max)))
                .collect()
        }
    };

    let effects =
        (0..).zip(stored_counts).zip(expired_counts).filter_map(|((partition, &records_count), expired)| {
            Some(RetentionEffect { partition, records_count, expired_count: expired?.min(records_count) })
        });
    effects.filter(|effect| effect.records_count > 0).collect()
}

/// How many records of the average size exceed the limit.
fn surplus_count(records_count: u64, size_bytes: u64, bytes_max: u64) -> u64 {
    let surplus_bytes = u128::from(size_bytes.saturating_sub(bytes_max));
    (u128::from(records_count) * surplus_bytes).div_ceil(u128::from(size_bytes.max(1))) as u64
}
