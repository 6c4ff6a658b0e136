//! Gathers the acks of one read into few requests, and knows which of those are not answered yet.

use crate::deliveries::Origin;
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
    gathered: Vec<(Arc<Origin>, Verdict, Vec<Token>)>,
    /// Each says whether its acks have counted.
    unanswered: FuturesUnordered<BoxFuture<'static, bool>>,
    has_failed: bool,
    may_make_ready: bool,
}

impl Acks {
    pub(crate) fn add(&mut self, origin: Arc<Origin>, verdict: Verdict, token: Token) {
        self.may_make_ready |= verdict != Verdict::Accept;
        let group = self.gathered.iter_mut().rev().take(GROUPS_SEARCHED_MAX_COUNT).find(|(other, its, _)| {
            Arc::ptr_eq(&other.source, &origin.source)
                && (other.from.partition, *its) == (origin.from.partition, verdict)
        });
        match group {
            Some((_, _, tokens)) => tokens.push(token),
            None => self.gathered.push((origin, verdict, vec![token])),
        }
    }

    /// Hands what has gathered to the broker.
    pub(crate) fn send(&mut self) {
        while let Some(Some(has_counted)) = self.unanswered.next().now_or_never() {
            self.has_failed |= !has_counted;
        }
        for (origin, verdict, tokens) in self.gathered.drain(..) {
            let answer = origin.source.subscription.acknowledge(&origin.from, Ack::new(verdict, tokens));
            let has_counted =
                answer.map(|it| it.map_or_else(|error| error.reason().is_gone(), |lost| lost.is_empty()));
            self.unanswered.push(has_counted.boxed());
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
        while let Some(has_counted) = self.unanswered.next().await {
            self.has_failed |= !has_counted;
        }
        self.may_make_ready = false;
    }
}
