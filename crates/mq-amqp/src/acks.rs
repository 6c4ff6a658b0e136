//! Gathers the acks of one read into few requests, and knows which of those are not answered yet.

use crate::deliveries::Pull;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use mq_broker::queues::{Ack, Token, Verdict};
use std::sync::Arc;

/// An ack joins one of the last so many groups, or begins a new one.
const GROUPS_SEARCHED_MAX_COUNT: usize = 16;

/// The acks of one connection, or of one commit.
#[derive(Default)]
pub(crate) struct Acks {
    gathered: Vec<Group>,
    /// One for each request. Gives false if a lock was lost, or the acks may not be stored.
    unanswered: FuturesUnordered<BoxFuture<'static, bool>>,
    has_failed: bool,
    may_make_ready: bool,
}

/// Acks with the same verdict, for one partition of one consumer.
struct Group {
    pull: Arc<Pull>,
    verdict: Verdict,
    tokens: Vec<Token>,
}

impl Acks {
    pub(crate) fn add(&mut self, pull: Arc<Pull>, verdict: Verdict, token: Token) {
        self.may_make_ready |= verdict != Verdict::Accept;
        let group = self.gathered.iter_mut().rev().take(GROUPS_SEARCHED_MAX_COUNT).find(|group| {
            Arc::ptr_eq(&group.pull.holder, &pull.holder)
                && (group.pull.from.partition, group.verdict) == (pull.from.partition, verdict)
        });
        match group {
            Some(group) => group.tokens.push(token),
            None => self.gathered.push(Group { pull, verdict, tokens: vec![token] }),
        }
    }

    /// Hands what has gathered to the broker.
    pub(crate) fn send(&mut self) {
        while let Some(Some(is_applied)) = self.unanswered.next().now_or_never() {
            self.has_failed |= !is_applied;
        }
        for Group { pull, verdict, tokens } in self.gathered.drain(..) {
            let answer = pull.holder.subscription.acknowledge(&pull.from, Ack::new(verdict, tokens));
            let is_applied =
                answer.map(|it| it.map_or_else(|error| error.reason().is_gone(), |lost| lost.is_empty()));
            self.unanswered.push(is_applied.boxed());
        }
    }

    /// Whether an ack that may be unanswered makes a record ready, in its own queue or as a dead letter.
    pub(crate) fn may_make_ready(&self) -> bool {
        self.may_make_ready
    }

    /// Whether an ack was too late for its lock, or may not be stored. Only a commit can tell the client so.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Waits for the answers to all that was sent.
    pub(crate) async fn until_answered(&mut self) {
        while let Some(is_applied) = self.unanswered.next().await {
            self.has_failed |= !is_applied;
        }
        self.may_make_ready = false;
    }
}
