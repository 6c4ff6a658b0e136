//! The filter of a queue: when it settles records that do not match, and when a consumer may replace it.
//!
//! Settling is final. So it waits until a consumer asks for records: the next consumer may come with another filter, and
//! wants what was appended while it was away. A record that a waiting consumer wants is *set aside*: it stays ready, and is
//! read again when the filter is replaced or that consumer has gone.

use super::lookahead::Lookahead;
use super::wishes::Wishes;
use crate::QueueOfTopic;
use mq_model::api::{Error, NO_LEADER_RETRY_MS};
use mq_model::queues::{Presence, Pull};
use mq_queue_filter::Condition;
use mq_types::{Offset, planted};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// A consumer may replace a filter that has been unused for so long, in ms.
pub(crate) const UNUSED_MS_MIN: u64 = 10_000;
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
        let has_left = pull.presence.as_ref().is_some_and(Presence::has_left);
        match pull.filter_hash == self.hash || has_left || planted!("leader_keeps_to_its_older_filter") {
            true => Ok(()),
            false => Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }),
        }
    }

    /// The record keeps its place in the order of its key.
    pub(super) fn set_aside(
        &mut self,
        offset: Offset,
        key: u64,
        count_max: usize,
        lookahead: &mut Lookahead,
    ) -> Result<(), String> {
        let count_max = count_max.min(ASIDE_MAX_COUNT);
        if self.aside.len() >= count_max {
            return Err(format!(
                "{count_max} records are kept for a consumer with another filter; give all consumers the same"
            ));
        }
        self.aside.insert(offset, key);
        lookahead.keys.iter_mut().for_each(|keys| keys.add_waiting(key, offset));
        Ok(())
    }

    /// Forgets records that were set aside, and whose status has changed.
    pub(super) fn end_aside(&mut self, offsets: Range<Offset>, lookahead: &mut Lookahead) {
        for (offset, key) in self.aside.extract_if(offsets, |_, _| true) {
            lookahead.keys.iter_mut().for_each(|keys| keys.remove(key, offset));
        }
    }

    /// Returns whether records that are set aside may not be wished any more.
    pub(super) fn expire_wishes(&mut self, now_ms: u64) -> bool {
        self.wishes.expire(now_ms) && !self.aside.is_empty()
    }

    /// Returns whether the filter has changed.
    pub(super) fn follow(&mut self, listed: &QueueOfTopic) -> bool {
        let is_new = self.condition != listed.filter;
        if is_new {
            self.condition.clone_from(&listed.filter);
            self.hash = listed.filter_hash;
            self.stopped_at_ms = None;
            self.wishes.fulfil(listed.filter.as_ref().map_or("", |filter| filter.text()));
        }
        is_new && !planted!("new_filter_keeps_the_window")
    }
}
