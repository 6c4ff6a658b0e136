//! What health says of the queues that this broker leads.

use super::ResolvedQueue;
use super::maintenance::find_queue;
use mq_model::config::TopicConfig;
use mq_model::image::Image;
use mq_model::queues::{DiscardCause, Summary};
use mq_node::health::{Finding, Severity};
use mq_node::{Node, wall_ms};
use mq_types::FindingCode;

/// For how long health mentions a discard by delivery limit, in ms.
const RECENT_DISCARD_MS: i64 = 3_600_000;
/// The age at which a backlog without consumers counts as abandoned, in ms. This is well before the built-in retention
/// would have freed its disk space.
const ABANDONED_AGE_MS: i64 = 24 * 3_600_000;
/// A backlog of this size can fill a disk within that time, so it counts as abandoned at a lower age.
const LARGE_BACKLOG_BYTES: u64 = 1 << 30;
const LARGE_ABANDONED_AGE_MS: i64 = 3_600_000;

pub(crate) fn of_led_queues(node: &Node, image: &Image) -> Vec<Finding> {
    let now_ms = wall_ms();
    let recent_from_ms = now_ms - RECENT_DISCARD_MS;
    let has_recent_discard = |summary: &Summary| {
        summary.discard_history(DiscardCause::Exhausted).is_some_and(|it| it.last_at_ms >= recent_from_ms)
    };
    let has_news = |summary: &Summary| {
        !summary.obstacle.is_empty()
            || summary.inherited_committed_count > 0
            || has_recent_discard(summary)
            || abandoned_for_ms(summary, now_ms).is_some()
    };
    let mut all = Vec::new();
    for (quorum, summary) in node.views.queues.select(has_news) {
        let Some(of) = find_queue(image, quorum, summary.queue) else { continue };
        let subject = of.resolved().to_string();
        if !summary.obstacle.is_empty() {
            let message = format!("queue {}: {}", of.queue.group, summary.obstacle);
            all.push(Finding::new(Severity::Warning, FindingCode::NotDelivered, &subject, message));
        }
        if let Some(age_ms) = abandoned_for_ms(&summary, now_ms)
            && keeps_backlog(&of.queue, image)
        {
            let ResolvedQueue { topic, group, .. } = &of.queue;
            let message = format!(
                "queue {group} has no consumer, and keeps its backlog on disk (records: {}, oldest: {} h); start a \
                 consumer, or run: mqctl queue delete {} {group}",
                summary.ready_count,
                age_ms / 3_600_000,
                topic.name
            );
            all.push(Finding::new(Severity::Warning, FindingCode::AbandonedBacklog, &subject, message));
        }
        if has_recent_discard(&summary) {
            let message = format!(
                "queue {} has discarded records at its delivery limit within the last hour ({} since it was created); \
                 mqctl explain queue lists them",
                of.queue.group,
                summary.discarded_for(DiscardCause::Exhausted)
            );
            all.push(Finding::new(Severity::Info, FindingCode::DiscardedRecords, &subject, message));
        }
        if let count @ 1.. = summary.inherited_committed_count {
            let message = format!(
                "committed half messages were in flight when this broker took over, and may be duplicated in their topic: {count}"
            );
            all.push(Finding::new(Severity::Info, FindingCode::CommittedPerhapsTwice, &subject, message));
        }
    }
    all
}

/// The age of a backlog that no consumer works on, in ms, if it is old enough to be reported.
fn abandoned_for_ms(summary: &Summary, now_ms: i64) -> Option<i64> {
    if summary.ready_count == 0 || summary.locked_count > 0 || summary.subscribers_count > 0 {
        return None;
    }
    let age_ms = now_ms - summary.oldest_appended_at_ms?;
    let is_large = summary.ready_bytes.is_some_and(|bytes| bytes >= LARGE_BACKLOG_BYTES);
    let age_ms_min = if is_large { LARGE_ABANDONED_AGE_MS } else { ABANDONED_AGE_MS };
    (age_ms >= age_ms_min).then_some(age_ms)
}

/// Whether only this queue's backlog keeps the topic's cleanup from bounding its size.
fn keeps_backlog(queue: &ResolvedQueue, image: &Image) -> bool {
    let config = TopicConfig::of(&queue.topic);
    let has_limit = config.unsettled_retention_ms().is_some() || config.retention_bytes.is_some();
    if has_limit || queue.topic.is_companion() {
        return false;
    }
    if config.retention_ms.is_some() {
        return image.queue_config(&queue.topic, &queue.group).keeps_unsettled;
    }
    config.deletes_acked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_abandoned_after_a_day_without_work_and_a_large_one_after_an_hour() {
        let hours_ms = |hours: i64| hours * 3_600_000;
        let small = Summary { ready_count: 1, oldest_appended_at_ms: Some(0), ..Summary::default() };
        assert_eq!(abandoned_for_ms(&small, hours_ms(23)), None);
        assert_eq!(abandoned_for_ms(&small, hours_ms(24)), Some(hours_ms(24)));

        let large = Summary { ready_bytes: Some(1 << 30), ..small.clone() };
        assert_eq!(abandoned_for_ms(&large, hours_ms(1) - 1), None);
        assert_eq!(abandoned_for_ms(&large, hours_ms(1)), Some(hours_ms(1)));

        let worked_on = Summary { locked_count: 1, ..small.clone() };
        let subscribed = Summary { subscribers_count: 1, ..small.clone() };
        let only_dead = Summary { ready_count: 0, dead_count: 1, ..small };
        for summary in [worked_on, subscribed, only_dead] {
            assert_eq!(abandoned_for_ms(&summary, hours_ms(100)), None, "{summary:?}");
        }
    }
}
