//! CountDeadLetters. The leaders list their dead letters page by page, so that a large queue stalls none of them.

use super::messages::{death_cause, death_filter};
use super::named_partitions;
use crate::call::Call;
use crate::services::group::budget::{RESPONSE_ESTIMATE_BYTES, within_budget};
use crate::status::{Answer, counted};
use mq_broker::api::Error;
use mq_broker::queues::{Death, DeathFilter, PEEK_ITEMS_MAX, Peek, Selection};
use mq_broker::{BrokerSession, QueuePartition};
use mq_proto::v1;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most pairs of a cause and a reason that are counted separately. A reason may contain the ID of its record.
const REASONS_MAX_COUNT: usize = 1_000;
/// The most dead letters that one call examines.
const EXAMINED_MAX_COUNT: usize = 1_000_000;

#[derive(Default)]
struct Tally {
    counts: BTreeMap<(v1::DeathCause, String), i64>,
    other_count: i64,
    examined_count: usize,
}

pub(super) async fn count_dead_letters(
    call: &Call,
    request: v1::CountDeadLettersRequest,
) -> Answer<v1::CountDeadLettersResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let call = &call.clone().for_reading();
    let partitions = &named_partitions(call, &request.topic, &request.group, request.partition)?;
    let filter = &death_filter(request.filter.unwrap_or_default())?;

    within_budget(call, RESPONSE_ESTIMATE_BYTES, || async move {
        let mut tally = Tally::default();
        let mut incomplete_partitions = Vec::new();
        for of in partitions {
            let is_complete = match tally.add_partition(&call.broker, of, filter).await {
                Ok(is_complete) => is_complete,
                Err(error) if error.reason().is_transient() => false,
                Err(error) => return Err(counted(error)),
            };
            if !is_complete {
                incomplete_partitions.push(of.partition.cast_signed());
            }
        }

        let counts = tally.counts.into_iter();
        let mut counts = Vec::from_iter(counts.map(|((cause, reason), count)| v1::DeathCount {
            cause: cause.into(),
            reason,
            count,
        }));
        counts.sort_by_key(|it| Reverse(it.count));
        Ok(v1::CountDeadLettersResponse { counts, other_count: tally.other_count, incomplete_partitions })
    })
    .await
}

impl Tally {
    /// Returns true if all dead letters of the partition were examined.
    async fn add_partition(
        &mut self,
        broker: &BrokerSession,
        of: &QueuePartition,
        filter: &DeathFilter,
    ) -> Result<bool, Error> {
        let mut peek = Peek { from: 0, items_max: PEEK_ITEMS_MAX, selection: Selection::Dead.into() };
        while self.examined_count < EXAMINED_MAX_COUNT {
            let items = broker.queues().peek(of, peek).await?;
            let last_of_full_page = items.get(PEEK_ITEMS_MAX as usize - 1).map(|last| last.offset);

            self.examined_count += items.len();
            for death in items.into_iter().filter_map(|item| item.death).filter(|death| filter.matches(death))
            {
                self.add(death);
            }

            let Some(last_offset) = last_of_full_page else { return Ok(true) };
            peek.from = last_offset + 1;
        }
        Ok(false)
    }

    fn add(&mut self, death: Death) {
        let key = (death_cause(death.cause()), death.reason);
        if self.counts.len() < REASONS_MAX_COUNT || self.counts.contains_key(&key) {
            *self.counts.entry(key).or_default() += 1;
        } else {
            self.other_count += 1;
        }
    }
}
