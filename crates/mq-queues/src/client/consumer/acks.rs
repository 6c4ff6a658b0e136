//! A feed's acks. Those that come while a request is in flight share the next one.

use super::{Consumer, FeedId};
use mq_model::api::Error;
use mq_model::queues::{Ack, Token, Verdict};
use mq_types::planted;
use std::collections::BTreeSet;

/// For how long acks are repeated while their partition has no leader, in ms. Then their records come again.
const ACK_MS_MAX: u64 = 30_000;

/// The tokens whose locks were lost.
pub type AckResult = Result<Vec<Token>, Error>;

#[derive(Debug)]
pub(super) struct Acks<W> {
    /// The acks for the next request; `None`: no sender is at work.
    waiting: Option<Vec<(Ack, W)>>,
    sent: Vec<(Ack, W)>,
    gives_up_at_ms: u64,
    /// How many unanswered acks make records ready at once.
    pub(super) returning_count: usize,
    has_backoff: bool,
}

impl<W> Acks<W> {
    pub(super) fn new(has_backoff: bool) -> Acks<W> {
        Acks { waiting: None, sent: Vec::new(), gives_up_at_ms: 0, returning_count: 0, has_backoff }
    }

    fn makes_ready(&self, ack: &Ack) -> bool {
        match ack.verdict() {
            Verdict::Return | Verdict::Unsent => true,
            Verdict::Release => ack.delay_ms.map_or(!self.has_backoff, |delay_ms| delay_ms == 0),
            Verdict::Postpone => ack.postpone_ms == 0,
            Verdict::Renew | Verdict::Accept | Verdict::Reject => false,
        }
    }
}

impl<W> Consumer<W> {
    /// Whether a feed has a sender: somebody who calls [`Consumer::next_acks`] until that returns `None`.
    pub fn is_acknowledging(&self, feed: FeedId) -> bool {
        self.feeds[feed.0].acks.waiting.is_some()
    }

    /// Queues an ack. Returns whether the feed needs a new sender.
    pub fn acknowledge(&mut self, feed: FeedId, ack: Ack, waiter: W, now_ms: u64) -> bool {
        self.change_holder(feed, |holder| holder.acknowledging(&ack, now_ms));
        self.note_verdict(feed, &ack);
        let needs_sender = !self.is_acknowledging(feed);
        let acks = &mut self.feeds[feed.0].acks;
        acks.returning_count += usize::from(acks.makes_ready(&ack));
        acks.waiting.get_or_insert_default().push((ack, waiter));
        needs_sender
    }

    /// Follows the client's progress.
    fn note_verdict(&mut self, feed: FeedId, ack: &Ack) {
        let count = ack.tokens.len() as u64;
        match (ack.verdict(), &mut self.pace) {
            (Verdict::Renew, _) => return,
            (Verdict::Unsent, _) => self.received_count = self.received_count.saturating_sub(count),
            (Verdict::Return, _) | (_, None) => {}
            (Verdict::Accept | Verdict::Release | Verdict::Reject | Verdict::Postpone, Some(pace)) => {
                pace.note_answers(count);
                self.credit.records = pace.limit();
            }
        }

        if self.isolated.take_if(|(own, token)| *own == feed && ack.tokens.contains(token)).is_some() {
            self.isolation.has_success |= ack.verdict() == Verdict::Accept;
        }
    }

    /// The acks to send, or to send again. An empty list need not be sent, but must be answered.
    pub fn next_acks(&mut self, feed: FeedId, now_ms: u64) -> Option<Vec<Ack>> {
        let acks = &mut self.feeds[feed.0].acks;
        if acks.sent.is_empty() {
            acks.waiting.take_if(|waiting| waiting.is_empty());
            acks.sent = std::mem::take(acks.waiting.as_mut()?);
            acks.gives_up_at_ms = now_ms + ACK_MS_MAX;
        }
        Some(acks.sent.iter().map(|(ack, _)| ack).filter(|ack| !ack.tokens.is_empty()).cloned().collect())
    }

    /// Takes the outcome of the request, and returns the result for each waiter. `None`: send the acks again after a pause.
    pub fn acks_answered(
        &mut self,
        feed: FeedId,
        outcome: AckResult,
        may_repeat: bool,
        now_ms: u64,
    ) -> Option<impl Iterator<Item = (W, AckResult)> + use<W>> {
        let lost = if planted!("failed_acks_count_as_stored") { outcome.or(Ok(Vec::new())) } else { outcome };
        let acks = &mut self.feeds[feed.0].acks;
        let is_transient = lost.as_ref().is_err_and(|error| error.reason().is_transient());
        if is_transient && may_repeat && now_ms < acks.gives_up_at_ms {
            return None;
        }
        let sent = std::mem::take(&mut acks.sent);
        acks.returning_count -= sent.iter().filter(|(ack, _)| acks.makes_ready(ack)).count();
        // After a failure the leader may keep these locks for as long as the consumer lives, so the consumer must end.
        self.failure = self.failure.take().or(lost.as_ref().err().cloned());
        self.change_holder(feed, |holder| {
            let ended = sent.iter().filter(|(ack, _)| ack.verdict() != Verdict::Renew);
            ended.for_each(|(ack, _)| holder.forget(&ack.tokens));
            holder.forget(lost.as_deref().unwrap_or_default());
        });
        let lost = lost.map(BTreeSet::from_iter);
        Some(sent.into_iter().map(move |(Ack { mut tokens, .. }, waiter)| {
            tokens.retain(|token| lost.as_ref().is_ok_and(|lost| lost.contains(token)));
            tokens.retain(|_| !planted!("lost_locks_not_reported"));
            (waiter, lost.as_ref().map(|_| tokens).map_err(Error::clone))
        }))
    }
}
