//! Finds the changes of configs that can delete records which would otherwise be kept.

use mq_broker::config::{QueueConfig, TopicConfig};
use std::collections::BTreeMap;

/// Whether a limit falls. `None` is no limit.
fn falls<T: Ord>(before: Option<T>, after: Option<T>) -> bool {
    after.is_some_and(|after| before.is_none_or(|before| after < before))
}

fn reasons<const COUNT: usize>(all: [(bool, &'static str); COUNT]) -> Vec<&'static str> {
    all.into_iter().filter_map(|(holds, reason)| holds.then_some(reason)).collect()
}

pub(super) fn of_topic(before: &TopicConfig, after: &TopicConfig) -> Vec<&'static str> {
    let lag_ms = |config: &TopicConfig| config.compaction.map(|it| it.lag_ms_min);
    let tombstone_ms = |config: &TopicConfig| config.compaction.map(|it| it.delete_retention_ms);
    reasons([
        (falls(before.retention_ms, after.retention_ms), "a shorter retention time"),
        (falls(before.retention_bytes, after.retention_bytes), "a smaller retention size"),
        (
            falls(lag_ms(before), lag_ms(after)) || falls(tombstone_ms(before), tombstone_ms(after)),
            "new or earlier compaction",
        ),
        (after.deletes_acked && !before.deletes_acked, "cleanup.policy=acked"),
    ])
}

pub(super) fn of_queue(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Vec<&'static str> {
    let filter = after.get(QueueConfig::FILTER);
    let has_new_filter = filter.is_some() && filter != before.get(QueueConfig::FILTER);
    let (before, after) = (QueueConfig::of(before), QueueConfig::of(after));

    // A record that overflows or fails becomes a dead letter, and is lost only if those are discarded.
    let dropped = |limit: fn(&QueueConfig) -> Option<u64>| {
        let dropping = |config: &QueueConfig| limit(config).filter(|_| !config.refuses_overflow);
        falls(dropping(&before), dropping(&after))
    };
    let discards = !after.keeps_dead_letters;
    reasons([
        (discards && before.keeps_dead_letters, "dead.letters=discard"),
        (
            discards && (dropped(|it| it.ready_records_max) || dropped(|it| it.bytes_max)),
            "a lower length limit",
        ),
        (discards && falls(before.attempts_max, after.attempts_max), "a lower delivery limit"),
        (discards && falls(before.ttl_ms, after.ttl_ms), "a shorter time to live"),
        (has_new_filter, "a new filter"),
        (
            falls(before.idle_ms_max, after.idle_ms_max)
                || (after.ends_with_consumers && !before.ends_with_consumers),
            "deleting the queue when it is unused",
        ),
    ])
}
