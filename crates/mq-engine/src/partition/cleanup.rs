//! The leader's part of retention: decides where the log may start, without deleting what a queue or a group still needs.
//!
//! | Deletes | Unsettled records | Records that a group has not read |
//! |---|---|---|
//! | A `retention.ms` or `retention.bytes` that someone has set | deleted | deleted |
//! | The built-in `retention.ms` | kept | deleted |
//! | `cleanup.policy=acked` | kept | kept for `retention.ms` |
//!
//! The offsets of groups are with their coordinators. The shell fetches them only *after* the leader has found records to be
//! settled, so a delayed answer cannot delete a record that was settled later.

use super::queue_needs::Needs;
use super::{TopicState, retention};
use crate::segments::Segments;
use mq_model::config::TopicConfig;
use mq_model::groups::GROUP_POSITIONS;
use mq_model::image::{Companion, Image};
use mq_model::queues::HIDDEN_COPIES;
use mq_types::{Offset, planted};
use std::collections::BTreeMap;
use std::ops::Range;

/// A partition's log, as its leader judges it.
pub(super) struct Cleanup<'a> {
    pub(super) topic: &'a TopicState,
    /// The segments of both tiers.
    pub(super) segments: &'a Segments,
    /// From the log start to the high watermark.
    pub(super) offsets: Range<Offset>,
    /// `None`: a queue is about to begin or to go back, and may need any record.
    pub(super) needs: Option<Needs<'a>>,
}

/// The decisions of one pass of retention.
pub(super) struct Plan {
    pub(super) log_start: Offset,
    /// The end of further records that may be deleted if no group needs them.
    pub(super) awaiting_groups_until: Option<Offset>,
    /// The location below which the records of each queue should be appended again.
    pub(super) pinning: BTreeMap<u64, Offset>,
}

impl Cleanup<'_> {
    /// `wall_ms`: the time by which age is judged; `None` while the clock is not believed.
    pub(super) fn plan(&self, wall_ms: Option<i64>, image: &Image) -> Plan {
        let TopicState { config, keeps_all_until_ms, restored_end, .. } = *self.topic;
        let Range { start, end } = self.offsets;
        let judged_at_ms = wall_ms.filter(|now| Some(*now) > keeps_all_until_ms);
        let older_than = |retention_ms| {
            let config = TopicConfig { retention_ms, ..config };
            retention::new_log_start(self.segments, start, end, &config, judged_at_ms).unwrap_or(start)
        };

        let log_start = older_than(config.unsettled_retention_ms());
        let mut plan = Plan { log_start, awaiting_groups_until: None, pinning: BTreeMap::new() };
        let Some(needs) = &self.needs else { return plan };

        let expired_until = older_than(config.retention_ms);
        if expired_until > plan.log_start {
            plan.log_start = plan.log_start.max(needs.spared_from(expired_until));
            if planted!("default_retention_ignores_queues") {
                plan.log_start = expired_until;
            }
            if image.has(HIDDEN_COPIES) {
                plan.pinning.extend(needs.pinning_expired(start..expired_until));
            }
        }

        // A restored copy that takes no new records is there to be looked at, with those that were settled.
        let is_restored_copy = judged_at_ms.is_none() && keeps_all_until_ms.is_some() && end <= restored_end;
        if config.deletes_acked && !is_restored_copy {
            for (queue, below) in needs.pinning_settled(end) {
                let known = plan.pinning.entry(queue).or_insert(below);
                *known = below.max(*known);
            }

            let settled_until = needs.settled_until(end);
            let unread_from =
                if may_have_groups(self.topic, image) { older_than(config.group_retention_ms) } else { end };
            plan.log_start = plan.log_start.max(settled_until.min(unread_from));
            plan.awaiting_groups_until = (settled_until > plan.log_start).then_some(settled_until);
        }
        plan
    }

    /// The log start after the coordinators have answered. Since they were asked, the policy may have changed, or a queue may
    /// have been added or rewound.
    pub(super) fn log_start_for_groups(&self, settled_until: Offset, unread_from: Option<Offset>) -> Offset {
        let until = match unread_from {
            Some(unread_from) if !planted!("cleanup_ignores_groups") => settled_until.min(unread_from),
            _ => settled_until,
        };
        match &self.needs {
            Some(needs) if self.topic.config.deletes_acked => {
                needs.settled_until(until.min(self.offsets.end))
            }
            _ => self.offsets.start,
        }
    }
}

/// Whether cleanup must ask the coordinators. A cluster has none until its first group or transaction.
fn may_have_groups(topic: &TopicState, image: &Image) -> bool {
    image.has(GROUP_POSITIONS)
        && image.coordinators_topic.is_some()
        && Companion::named(&topic.name).is_none()
}
