//! Turns a bound of an offset range into an offset of each partition.

use std::time::SystemTime;

use bytes::Bytes;
use mq_client::v1::{Anchor, OffsetSpec, PartitionOffsetSpec, TopicPartition, offset_spec::Spec};

use crate::{offset_range::OffsetBound, output::print_message, session::Session};

/// The most partitions that one message names.
const PARTITIONS_NAMED_MAX: usize = 5;

/// An offset in a partition, as requests name it. An empty `topic_id` stands for whichever topic has the name.
pub(in crate::commands) fn at_offset(
    topic: &str,
    topic_id: &Bytes,
    partition: i32,
    offset: i64,
) -> PartitionOffsetSpec {
    let named = TopicPartition { topic: topic.to_owned(), partition, topic_id: topic_id.clone() };
    let spec = OffsetSpec { spec: Some(Spec::Offset(offset)) };
    PartitionOffsetSpec { topic_partition: Some(named), spec: Some(spec) }
}

/// The offset of a bound in each partition. An offset given as a number is returned as it is, whether it exists or not.
pub(in crate::commands) async fn offsets(
    session: &Session,
    topic: &str,
    partitions: &[i32],
    point: OffsetBound,
) -> anyhow::Result<Vec<i64>> {
    let anchor = |anchor: Anchor| OffsetSpec { spec: Some(Spec::Anchor(anchor.into())) };
    let client = &session.client;
    let spec = match (point, point.timestamp(SystemTime::now())) {
        (OffsetBound::Offset(offset), _) => return Ok(vec![offset; partitions.len()]),
        (OffsetBound::Last(count), _) => {
            let starts =
                session.wait_for(client.offsets_of(topic, partitions, anchor(Anchor::Earliest))).await?;
            let ends = session.wait_for(client.offsets_of(topic, partitions, anchor(Anchor::Latest))).await?;
            return Ok(starts.into_iter().zip(ends).map(|(start, end)| start.max(end - count)).collect());
        }
        (OffsetBound::Start, _) => anchor(Anchor::Earliest),
        (_, Some(time)) => {
            if session.verbose {
                print_message(&format!(
                    "mqctl: {time} is looked for among the times at which records were appended"
                ));
            }
            OffsetSpec { spec: Some(Spec::Time(time)) }
        }
        (_, None) => anchor(Anchor::Latest),
    };
    Ok(session.wait_for(client.offsets_of(topic, partitions, spec)).await?)
}

/// Like [`offsets`], but moves an offset given as a number to the end of each partition that ends before it, and prints a
/// message that names these partitions. An offset that was deleted is left for the broker to refuse.
pub(super) async fn offsets_clamped(
    session: &Session,
    topic: &str,
    partitions: &[i32],
    point: OffsetBound,
) -> anyhow::Result<Vec<i64>> {
    let OffsetBound::Offset(asked) = point else { return offsets(session, topic, partitions, point).await };
    let ends = session.wait_for(session.client.high_watermarks_of(topic, partitions)).await?;
    let mut others = Vec::new();
    let mut found = Vec::with_capacity(partitions.len());
    for (partition, end) in partitions.iter().zip(ends) {
        if asked > end {
            others.push(format!("partition {partition} ends at {end}"));
        }
        found.push(asked.min(end));
    }
    if !others.is_empty() {
        let more = others.len().saturating_sub(PARTITIONS_NAMED_MAX);
        others.truncate(PARTITIONS_NAMED_MAX);
        let more = if more > 0 { format!(", and so on for {more} more") } else { String::new() };
        let others = others.join(", ");
        session.say(&format!(
            "{topic}: not every partition has offset {asked}; reading from the nearest: {others}{more}"
        ));
    }
    Ok(found)
}
