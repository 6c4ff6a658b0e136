//! What a consumer does for a worker that leaves its locks and its prefetch to the broker.

use super::{Consumer, FeedId};
use crate::client::credit::Credit;
use crate::client::pace::Pace;
use mq_model::queues::{LostLock, Session, Token};
use mq_types::sip_hash::sip_hash;

/// The session that a worker calls by this text. All brokers derive the same id.
pub fn session_named(name: &str, stream_number: u32) -> Session {
    Session { id: sip_hash(0, [name]), stream_number }
}

impl<W> Consumer<W> {
    /// Takes over locks from the session's earlier consumers. They use credit until they are acknowledged.
    pub fn adopt(&mut self, feed: FeedId, tokens: &[Token]) {
        self.received_count += tokens.len() as u64;
        self.change_holder(feed, |holder| holder.adopt(tokens));
    }

    /// Whether any of the locks that were [adopted](Consumer::adopt) is still held.
    pub fn has_adopted_locks(&self) -> bool {
        self.feeds.iter().any(|feed| feed.holder.has_adopted_locks())
    }

    /// Takes the losses of a reply, and returns those that are news. The records use credit until they are acknowledged.
    pub fn lose(&mut self, feed: FeedId, mut lost: Vec<LostLock>) -> Vec<LostLock> {
        lost.retain(|lost| self.feeds[feed.0].holder.lose(lost.token));
        lost
    }

    /// Makes the credit follow the worker's speed, up to the credit that the consumer had before the first call.
    pub fn set_concurrency(&mut self, concurrency: u64, now_ms: u64) {
        let pace = self.pace.get_or_insert(Pace::new(concurrency, self.credit.records));
        pace.concurrency = concurrency;
        let records = pace.limit();
        self.revise_credit(Credit { records, ..self.credit }, now_ms);
    }

    /// A worker prefetches nothing while any of its queues is metered.
    pub(super) fn note_metering(&mut self, feed: FeedId, is_metered: bool) {
        if std::mem::replace(&mut self.feeds[feed.0].is_metered, is_metered) != is_metered
            && let Some(pace) = &mut self.pace
        {
            pace.is_metered = self.feeds.iter().any(|feed| feed.is_metered);
            self.credit.records = pace.limit();
        }
    }

    /// When [`Consumer::review_pace`] is due.
    pub fn pace_review_ms(&self) -> Option<u64> {
        self.pace.as_ref()?.period_ends_ms(self.used.records)
    }

    /// Lowers the credit of a worker that has slowed down. Returns whether it should return its prefetched records.
    pub fn review_pace(&mut self, now_ms: u64) -> bool {
        let Some(pace) = &mut self.pace else { return false };
        let held_count = self.feeds.iter().map(|feed| feed.holder.credit_used().records).sum();
        let has_surplus = pace.end_period(held_count, now_ms);
        self.credit.records = pace.limit();
        has_surplus
    }
}
