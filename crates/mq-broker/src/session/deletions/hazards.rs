//! Finds the changes of configs that can delete records which would otherwise be kept.

use super::retention::Limit;
use mq_model::config::{QueueConfig, TopicConfig};
use mq_model::image::Topic;
use std::collections::BTreeMap;

/// A cause for which a change can delete records, and the records at risk.
#[derive(Clone, Copy)]
pub(super) struct Hazard<Records> {
    /// The subject of "can delete records".
    pub(super) cause: &'static str,
    pub(super) affects: Records,
}

/// The records of a topic that a change puts at risk.
#[derive(Clone, Copy)]
pub(super) enum TopicRecords {
    /// All stored records. Some may lie beyond a new limit already.
    Stored { limit: Option<Limit>, spares_unsettled: bool },
    /// The records that every queue has settled.
    Settled,
    /// The records that a queue has not settled.
    Unsettled,
}

/// The records of a queue that a change puts at risk.
#[derive(Clone, Copy)]
pub(super) enum QueueRecords {
    /// All unsettled records, including dead letters.
    Unsettled,
    /// The unsettled records other than dead letters.
    Pending,
    /// The records beyond the new length limits.
    Surplus,
    /// Only the records that are appended after the change.
    Future,
}

/// Whether a limit falls. `None` is no limit.
fn falls<T: Ord>(before: Option<T>, after: Option<T>) -> bool {
    after.is_some_and(|after| before.is_none_or(|before| after < before))
}

fn select<Records, const COUNT: usize>(all: [(bool, &'static str, Records); COUNT]) -> Vec<Hazard<Records>> {
    all.into_iter().filter_map(|(holds, cause, affects)| holds.then_some(Hazard { cause, affects })).collect()
}

pub(super) fn of_topic(topic: &Topic, changed: &Topic) -> Vec<Hazard<TopicRecords>> {
    let before = TopicConfig::of(topic);
    let after = TopicConfig::of(changed);
    let lag_ms = |config: &TopicConfig| config.compaction.map(|it| it.lag_ms_min);
    let tombstone_ms = |config: &TopicConfig| config.compaction.map(|it| it.delete_retention_ms);

    let is_shorter = falls(before.retention_ms, after.retention_ms);
    let reaches_queues =
        !topic.queues.is_empty() && falls(before.unsettled_retention_ms(), after.unsettled_retention_ms());
    let compacts_earlier =
        falls(lag_ms(&before), lag_ms(&after)) || falls(tombstone_ms(&before), tombstone_ms(&after));
    let stored = TopicRecords::Stored { limit: None, spares_unsettled: false };
    let aged = TopicRecords::Stored {
        limit: after.retention_ms.map(Limit::AgeMs),
        spares_unsettled: !after.is_retention_set,
    };
    let sized =
        TopicRecords::Stored { limit: after.retention_bytes.map(Limit::SizeBytes), spares_unsettled: false };
    select([
        (is_shorter, "a shorter retention time", aged),
        (
            reaches_queues && !is_shorter,
            "a retention time that also applies to queues",
            TopicRecords::Unsettled,
        ),
        (falls(before.retention_bytes, after.retention_bytes), "a smaller retention size", sized),
        (compacts_earlier, "new or earlier compaction", stored),
        (after.deletes_acked && !before.deletes_acked, "cleanup.policy=acked", TopicRecords::Settled),
    ])
}

/// `may_lack_route`: after the change, the queue's dead-letter exchange may discard a dead letter.
pub(super) fn of_queue(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
    may_lack_route: bool,
) -> Vec<Hazard<QueueRecords>> {
    let filter = after.get(QueueConfig::FILTER);
    let has_new_filter = filter.is_some() && filter != before.get(QueueConfig::FILTER);
    let before = QueueConfig::of(before);
    let after = QueueConfig::of(after);

    // A record that overflows or fails becomes a dead letter, and is lost only if those are discarded.
    let discards = !after.keeps_dead_letters;
    let may_discard = may_lack_route && !discards;
    let dropped = |limit: fn(&QueueConfig) -> Option<u64>| {
        let dropping = |config: &QueueConfig| if config.refuses_overflow { None } else { limit(config) };
        falls(dropping(&before), dropping(&after))
    };
    let is_shorter = dropped(|it| it.ready_records_max) || dropped(|it| it.bytes_max);
    let has_fewer_attempts = falls(before.attempts_max, after.attempts_max);
    let expires_earlier = falls(before.ttl_ms, after.ttl_ms);
    let ends_earlier = falls(before.idle_ms_max, after.idle_ms_max)
        || (after.ends_with_consumers && !before.ends_with_consumers);
    select([
        (discards && before.keeps_dead_letters, "dead.letters=discard", QueueRecords::Unsettled),
        (discards && is_shorter, "a lower length limit", QueueRecords::Surplus),
        (discards && has_fewer_attempts, "a lower delivery limit", QueueRecords::Pending),
        (discards && expires_earlier, "a shorter time to live", QueueRecords::Future),
        (
            may_discard && is_shorter,
            "a lower length limit without a catch-all dead-letter route",
            QueueRecords::Surplus,
        ),
        (
            may_discard && has_fewer_attempts,
            "a lower delivery limit without a catch-all dead-letter route",
            QueueRecords::Pending,
        ),
        (
            may_discard && expires_earlier,
            "a shorter time to live without a catch-all dead-letter route",
            QueueRecords::Future,
        ),
        (before.keeps_unsettled && !after.keeps_unsettled, "keep.unsettled=false", QueueRecords::Unsettled),
        (has_new_filter, "a new filter", QueueRecords::Pending),
        (ends_earlier, "deleting the queue when it is unused", QueueRecords::Unsettled),
    ])
}
