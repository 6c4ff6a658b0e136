//! The filter of a queue: when it settles records that do not match, and when a consumer may replace it.
//!
//! Settling is final. So it waits until a consumer asks for records: the next consumer may come with another filter, and
//! wants what was appended while it was away.

use super::TurnContext;
use super::queue::Queue;
use crate::api::Error;
use crate::controller::QueueOfTopic;
use crate::queues::backlog::Status;
use crate::queues::command::Change;
use crate::queues::{Pull, Role};
use crate::turn::NO_LEADER_RETRY_MS;
use mq_condition::Condition;
use mq_types::{Offset, planted};
use std::sync::Arc;

/// A consumer may replace a filter that has been unused for so long, in ms.
const UNUSED_MS_MIN: u64 = 10_000;
/// A consumer that has not asked for its filter for so long has given up, in ms.
const WISH_MS_MAX: u64 = 5_000;

#[derive(Default)]
pub(super) struct Filter {
    pub(super) condition: Option<Arc<Condition>>,
    hash: u32,
    /// When the record was appended at which scans wait for a consumer, in ms since the Unix epoch.
    pub(super) stopped_at_ms: Option<i64>,
    refused: Option<Wish>,
    granted: Option<Wish>,
}

/// A filter that a consumer has asked for.
struct Wish {
    text: String,
    until_ms: u64,
}

impl Filter {
    pub(super) fn of(listed: &QueueOfTopic) -> Filter {
        Filter { condition: listed.filter.clone(), hash: listed.filter_hash, ..Filter::default() }
    }

    /// Refuses a pull while its broker and this one know different filters.
    pub(super) fn check(&self, pull: &Pull) -> Result<(), Error> {
        let leaves = pull.presence.as_ref().is_some_and(|presence| presence.role() == Role::Gone);
        match pull.filter_hash == self.hash || leaves || planted!("leader_keeps_to_its_older_filter") {
            true => Ok(()),
            false => Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }),
        }
    }

    /// The filter for which a consumer waits.
    pub(super) fn wanted(&self, now_ms: u64) -> Option<String> {
        self.refused.as_ref().filter(|wish| now_ms < wish.until_ms).map(|wish| wish.text.clone())
    }
}

impl Queue {
    fn is_asked(&self) -> bool {
        !self.pulls.is_empty() || self.consumers.subscribers_count > 0
    }

    /// Limits of length and age hold without consumers too, and must not count what does not match.
    pub(super) fn may_filter(&self) -> bool {
        self.is_asked()
            || self.has_length_limit()
            || self.config.ttl_ms.is_some()
            || planted!("filter_works_unasked")
    }

    /// Settles a record that does not match, and returns true. A record that was tried under an earlier filter is seen
    /// through to its end.
    pub(super) fn filter_out(
        &mut self,
        offset: Offset,
        status: &Status,
        context: &mut TurnContext<'_>,
    ) -> bool {
        let is_begun = (status.was_delivered || status.was_redriven) && !planted!("new_filter_drops_retries");
        if !is_begun {
            // Taken, since a change of the configs makes the leader read all other ready records again.
            self.change(offset, Change::Settle(()), context);
            self.totals.filtered += 1;
        }
        !is_begun
    }

    /// Whether a consumer may replace the filter. Of several that wait, those with one and the same filter may.
    pub(super) fn grant_filter(&mut self, text: String, now_ms: u64) -> bool {
        let has_rival =
            self.filter.granted.as_ref().is_some_and(|it| now_ms < it.until_ms && it.text != text);
        let is_unused = !self.is_asked() && now_ms >= self.used_at_ms + UNUSED_MS_MIN;
        let is_granted = is_unused && !has_rival;
        match is_granted {
            true => self.filter.granted = Some(Wish { text, until_ms: now_ms + UNUSED_MS_MIN }),
            false => self.filter.refused = Some(Wish { text, until_ms: now_ms + WISH_MS_MAX }),
        }
        is_granted
    }

    /// Returns whether the filter has changed.
    pub(super) fn set_filter(&mut self, listed: &QueueOfTopic) -> bool {
        let is_new = self.filter.condition != listed.filter;
        if is_new {
            self.filter = Filter { granted: self.filter.granted.take(), ..Filter::of(listed) };
        }
        is_new && !planted!("new_filter_keeps_the_window")
    }
}
