//! Keeps the limits of keys across a change of the leader.
//!
//! A new leader must know the rests of the keys, so a reply with records waits until they are logged. It must also know the keys of
//! the locks that it inherits, so it delivers nothing until it has scanned their records.

use super::context::TurnContext;
use super::key_rates::KeyRates;
use super::lookahead::Lookahead;
use super::taken::TakenRecords;
use mq_model::api::RequestId;
use mq_model::queues::{Change, KeyRests, Pulled, Reply};
use mq_types::{Index, Offset};
use std::collections::{BTreeSet, VecDeque};

/// How long after its end the rest of a key is forgotten if no delivery does that, in ms.
const CLEANUP_MS: i64 = 10_000;

#[derive(Default)]
pub(super) struct KeyHandover {
    /// With `key.locks.max`, the locked records whose keys no scan has read.
    pub(super) unidentified: BTreeSet<Offset>,
    /// With `key.rate.max`, the replies that wait for the entry with the rests of their keys.
    replies: VecDeque<(Index, RequestId, Pulled)>,
    /// When logged rests are forgotten next, in ms since the Unix epoch.
    pub(super) cleanup_ms: i64,
}

impl KeyHandover {
    /// Keeps only the records that are still locked, and that a scan is yet to read.
    pub(super) fn review_unidentified(&mut self, taken: &TakenRecords, lookahead: &Lookahead) {
        self.unidentified.retain(|offset| {
            taken.get(*offset).is_some_and(|taken| taken.known.is_none() && taken.lock().is_some())
                && !lookahead.unread_within(&offset.alone()).is_empty()
        });
    }

    pub(super) fn hold_reply(&mut self, id: RequestId, pulled: Pulled, context: &TurnContext<'_>) {
        self.replies.push_back((context.entry, id, pulled));
    }

    pub(super) fn waiting_requests(&self) -> impl Iterator<Item = RequestId> {
        self.replies.iter().map(|(_, id, _)| *id)
    }

    /// Logs the rests of the keys that this turn has served, forgets old ones, and sends the replies whose rests are committed.
    pub(super) fn log_rests(
        &mut self,
        queue: u64,
        rates: Option<&mut KeyRates>,
        context: &mut TurnContext<'_>,
    ) {
        let now_ms = context.now.wall_ms;
        let first_end_ms = context.backlog(queue).resting_keys.first_end_ms();
        let due_ms = first_end_ms.map_or(i64::MAX, |end_ms| end_ms.saturating_add(CLEANUP_MS));
        let is_awaited = self.replies.back().is_some_and(|(entry, ..)| *entry == context.entry);
        if is_awaited || due_ms.max(self.cleanup_ms) <= now_ms {
            let rests = rates.map(|rates| rates.take_unlogged(now_ms)).unwrap_or_default();
            context.commands.add_for_queue(queue, Change::RestKeys(KeyRests { rests, now_ms }));
            self.cleanup_ms = now_ms.saturating_add(CLEANUP_MS);
        } else if due_ms > now_ms {
            self.cleanup_ms = due_ms;
        }

        while let Some((_, id, pulled)) = self.replies.pop_front_if(|(entry, ..)| *entry <= context.applied) {
            context.reply(id, Reply::Pulled(pulled));
        }
    }
}
