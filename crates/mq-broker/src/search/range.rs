//! Finds the offsets at which a search begins and ends in each partition.

use super::scan::Scan;
use super::{Query, Remaining};
use crate::api::{Error, invalid};
use crate::{Bounds, BrokerSession, OffsetSpec, ResolvedPartition};
use futures::stream::{StreamExt, TryStreamExt, iter};
use mq_model::image::Topic;
use std::ops::Range;
use std::sync::Arc;

/// Partitions whose leaders are asked at the same time.
const PARTITIONS_CONCURRENT_MAX_COUNT: usize = 32;

/// A scan for each partition of the query, by number.
pub(super) async fn scans(
    client: &BrokerSession,
    query: &Query,
    topic: &Arc<Topic>,
) -> Result<Vec<Scan>, Error> {
    let scans = iter(client.count_if_error(partitions(query, topic))?).map(|partition| async move {
        let offsets = offsets(client, query, &partition).await?;
        Ok(Scan::new(partition, offsets, query.is_backward))
    });
    scans.buffered(PARTITIONS_CONCURRENT_MAX_COUNT).try_collect().await
}

fn partitions(query: &Query, topic: &Arc<Topic>) -> Result<Vec<ResolvedPartition>, Error> {
    if query.follows && (query.stop.is_some() || query.resume.values().any(|it| it.to.is_some())) {
        return Err(invalid(
            "follow",
            "a search in follow mode cannot have an end; specify only one of the two",
        ));
    }
    for (number, range) in &query.resume {
        ResolvedPartition::of(topic, *number)?;
        if range.to.is_none() != query.is_open() || range.to.is_some_and(|to| to < range.from) {
            return Err(invalid(
                "resume",
                "these are not the remaining ranges of a search in this direction",
            ));
        }
    }
    match query.partitions.is_empty() {
        true => {
            (0..topic.partitions.len() as i64).map(|number| ResolvedPartition::of(topic, number)).collect()
        }
        false => query.partitions.iter().map(|number| ResolvedPartition::of(topic, *number)).collect(),
    }
}

async fn offsets(
    client: &BrokerSession,
    query: &Query,
    partition: &ResolvedPartition,
) -> Result<Range<u64>, Error> {
    let bounds = client.bounds(partition).await?;
    let end = bounds.end(client.isolation()).0;
    if query.resume.is_empty() {
        client.count_if_error(check_start(query, bounds))?;
        let find = |spec| find(client, query, partition, bounds, spec);
        let to = find(query.stop.unwrap_or(OffsetSpec::Latest)).await?;
        let from = find(query.start.unwrap_or(OffsetSpec::Earliest)).await?;
        return Ok(from.clamp(query.last_offsets.map_or(0, |count| to.saturating_sub(count)), to)..to);
    }
    let Some(&Remaining { from, to }) = query.resume.get(&i64::from(partition.partition)) else {
        return Ok(0..if query.is_open() { end } else { 0 });
    };
    let furthest = to.unwrap_or(from);
    // Either a new leader has yet to learn what is committed, or the log was cut. The leader refuses the second.
    if furthest > bounds.high_watermark.0 {
        client.find_offset(partition, OffsetSpec::Offset(furthest.cast_signed())).await?;
    }
    Ok(from..to.unwrap_or(end.max(from)))
}

/// Refuses to begin at a deleted record, which the reader would miss without noticing. A backward search ends there.
fn check_start(query: &Query, Bounds { log_start, high_watermark, .. }: Bounds) -> Result<(), Error> {
    let may_skip = query.is_backward || query.skips_deleted || query.last_offsets.is_some();
    match query.start {
        Some(OffsetSpec::Offset(asked @ 0..)) if asked < log_start.as_i64() && !may_skip => {
            Err(Error::OffsetOutOfRange { asked, log_start, high_watermark })
        }
        _ => Ok(()),
    }
}

/// The offset of `spec`, or the nearest one that the client can read.
async fn find(
    client: &BrokerSession,
    query: &Query,
    partition: &ResolvedPartition,
    bounds: Bounds,
    spec: OffsetSpec,
) -> Result<u64, Error> {
    let offset = match spec {
        OffsetSpec::Earliest => 0,
        OffsetSpec::Latest => u64::MAX,
        OffsetSpec::Offset(offset) => client.count_if_error(
            offset.try_into().map_err(|_| invalid("offset", format!("{offset} is negative"))),
        )?,
        OffsetSpec::TimeMs(ms) if query.by_record_timestamp => {
            client.find_timestamp(partition, ms).await?.map_or(u64::MAX, |found| found.offset.0)
        }
        OffsetSpec::TimeMs(_) => client.find_offset(partition, spec).await?.offset.0,
    };
    Ok(offset.min(bounds.end(client.isolation()).0).max(bounds.log_start.0))
}
