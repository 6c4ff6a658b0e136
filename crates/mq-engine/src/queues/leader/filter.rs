//! The filter of a queue: when it settles records that do not match, and when a consumer may replace it.
//!
//! Settling is final. So it waits until a consumer asks for records: the next consumer may come with another filter, and
//! wants what was appended while it was away. A record that a waiting consumer wants is *set aside*: it stays ready, and is
//! read again when the filter is replaced or that consumer has gone.

use super::TurnContext;
use super::queue::Queue;
use super::wishes::Wishes;
use crate::api::Error;
use crate::controller::QueueOfTopic;
use crate::queues::backlog::Status;
use crate::queues::command::Change;
use crate::queues::{Pull, RecordInfo, Role};
use crate::turn::NO_LEADER_RETRY_MS;
use mq_condition::Condition;
use mq_types::{Offset, planted};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// A consumer may replace a filter that has been unused for so long, in ms.
const UNUSED_MS_MIN: u64 = 10_000;
/// How many records may be set aside. Then scans wait.
const ASIDE_MAX_COUNT: usize = 500_000;

#[derive(Default)]
pub(super) struct Filter {
    pub(super) condition: Option<Arc<Condition>>,
    hash: u32,
    /// When the record was appended at which scans wait for a consumer, in ms since the Unix epoch.
    pub(super) stopped_at_ms: Option<i64>,
    pub(super) wishes: Wishes,
    /// The records that are set aside, each with the hash of its key or 0.
    pub(super) aside: BTreeMap<Offset, u64>,
}

impl Filter {
    /// `is_inherited`: an earlier leader has opened the queue.
    pub(super) fn of(listed: &QueueOfTopic, is_inherited: bool, now_ms: u64) -> Filter {
        let wishes = if is_inherited && listed.filter.is_some() {
            Wishes::inherited(now_ms)
        } else {
            Wishes::default()
        };
        Filter { condition: listed.filter.clone(), hash: listed.filter_hash, wishes, ..Filter::default() }
    }

    /// Refuses a pull while its broker and this one know different filters.
    pub(super) fn check(&self, pull: &Pull) -> Result<(), Error> {
        let leaves = pull.presence.as_ref().is_some_and(|presence| presence.role() == Role::Gone);
        match pull.filter_hash == self.hash || leaves || planted!("leader_keeps_to_its_older_filter") {
            true => Ok(()),
            false => Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }),
        }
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

    /// Settles a record that does not match or sets it aside, and returns true. A record that was tried under an earlier
    /// filter is seen through to its end.
    pub(super) fn filter_out(
        &mut self,
        offset: Offset,
        key: u64,
        status: &Status,
        info: &RecordInfo,
        context: &mut TurnContext<'_>,
    ) -> Result<bool, String> {
        if (status.was_delivered || status.was_redriven) && !planted!("new_filter_drops_retries") {
            return Ok(false);
        }
        if info.is_wished && !planted!("filter_settles_what_is_wished") {
            return self.set_aside(offset, key).map(|()| true);
        }
        // Taken, since a change of the configs makes the leader read all other ready records again.
        self.change(offset, Change::Settle(()), context);
        self.totals.filtered += 1;
        Ok(true)
    }

    /// The record keeps its place in the order of its key.
    fn set_aside(&mut self, offset: Offset, key: u64) -> Result<(), String> {
        if self.filter.aside.len() >= ASIDE_MAX_COUNT {
            return Err(format!(
                "{ASIDE_MAX_COUNT} records are kept for a consumer with another filter; give all consumers the same"
            ));
        }
        self.filter.aside.insert(offset, key);
        self.lookahead.keys.iter_mut().filter(|_| key != 0).for_each(|keys| keys.add(key, offset));
        Ok(())
    }

    /// Forgets records that were set aside, and whose status has changed.
    pub(super) fn end_aside(&mut self, offsets: Range<Offset>) {
        for (offset, key) in self.filter.aside.extract_if(offsets, |_, _| true) {
            self.lookahead.keys.iter_mut().for_each(|keys| keys.remove(key, offset));
        }
    }

    /// Whether a consumer may replace the filter by this one. Until then, what it wants is kept.
    pub(super) fn grant_filter(&mut self, text: String, now_ms: u64) -> bool {
        let is_unused = !self.is_asked() && now_ms >= self.used_at_ms + UNUSED_MS_MIN;
        self.filter.wishes.ask(text, is_unused, now_ms)
    }

    /// Returns whether records that are set aside may not be wished any more.
    pub(super) fn expire_wishes(&mut self, now_ms: u64) -> bool {
        self.filter.wishes.expire(now_ms) && !self.filter.aside.is_empty()
    }

    /// Returns whether the filter has changed.
    pub(super) fn set_filter(&mut self, listed: &QueueOfTopic) -> bool {
        let is_new = self.filter.condition != listed.filter;
        if is_new {
            self.filter.condition.clone_from(&listed.filter);
            self.filter.hash = listed.filter_hash;
            self.filter.stopped_at_ms = None;
            self.filter.wishes.fulfil(listed.filter.as_ref().map_or("", |filter| filter.text()));
        }
        is_new && !planted!("new_filter_keeps_the_window")
    }
}
