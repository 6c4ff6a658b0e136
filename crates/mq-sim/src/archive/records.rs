//! Which records a backup or a restored partition must have.

use crate::committed_batches::Committed;
use crate::payload;
use mq_types::{Batch, Offset};
use std::collections::BTreeMap;

/// The batches that a reader of committed transactions would get if the log ended at `end`, without their producers.
pub(super) fn visible(log: &[Committed], end: Offset) -> Vec<Batch> {
    // Backwards, so that each batch of a transaction comes after its marker.
    let (mut commits, mut batches) = (BTreeMap::new(), Vec::new());
    for Committed { batch, .. } in log.iter().rev().filter(|it| it.batch.end_offset() <= end) {
        let producer = batch.producer().map(|producer| producer.id);
        if batch.attributes().is_control() {
            commits.insert(
                producer,
                payload::decoded(batch).any(|marker| marker.key.is_some_and(|key| key.ends_with(&[1]))),
            );
        } else if !batch.attributes().is_transactional() || commits.get(&producer) == Some(&true) {
            batches.push(batch.clone());
        }
    }
    batches.reverse();
    batches
}

/// Checks that both have the same records from `start` on. With compaction, records may be missing as long as each key
/// ends with the same value.
pub(super) fn compare(
    expected: &[Batch],
    found: &[Batch],
    start: Offset,
    is_compacted: bool,
) -> Result<(), String> {
    let [expected, found] = [expected, found].map(|batches| {
        let kept = batches.iter().filter(|batch| batch.end_offset() > start && batch.record_count() > 0);
        Vec::from_iter(kept.flat_map(payload::decoded).filter(|record| record.offset >= start))
    });
    let mut later = expected.iter();
    if let Some(wrong) =
        found.iter().find(|record| later.find(|it| it.offset >= record.offset) != Some(record))
    {
        return Err(format!(
            "offset {} has a record that was not committed there, or has it twice",
            wrong.offset
        ));
    }
    if !is_compacted {
        let missing = expected
            .iter()
            .enumerate()
            .find(|(at, it)| found.get(*at).map(|it| it.offset) != Some(it.offset));
        return missing.map_or(Ok(()), |(_, record)| Err(format!("offset {} is missing", record.offset)));
    }
    let [expected, found] = [&expected, &found].map(|records| {
        BTreeMap::from_iter(records.iter().map(|it| (&it.key, it.value.as_ref().map(|_| it.offset))))
    });
    match expected.iter().find(|(key, offset)| found.get(*key).copied().flatten() != **offset) {
        Some((key, offset)) => {
            Err(format!("key {key:?} has the value at {:?}, and not at {offset:?}", found.get(key)))
        }
        None => Ok(()),
    }
}
