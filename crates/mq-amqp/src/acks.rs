//! Gathers the acks of one read into few requests, and knows which of those are not answered yet.

use crate::ledger::Origin;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use mq_broker::queues::{Ack, Token, Verdict};
use std::sync::Arc;

/// An ack joins one of the last so many groups, or begins a new one.
const GROUPS_SEARCHED_MAX_COUNT: usize = 16;

/// The acks of one connection.
#[derive(Default)]
pub(crate) struct Acks {
    gathered: Vec<(Arc<Origin>, Verdict, Vec<Token>)>,
    /// Their outcomes do not matter: AMQP cannot tell a client that a lock was lost.
    unanswered: FuturesUnordered<BoxFuture<'static, ()>>,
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
        while let Some(Some(())) = self.unanswered.next().now_or_never() {}
        for (origin, verdict, tokens) in self.gathered.drain(..) {
            let answer = origin.source.subscription.acknowledge(&origin.from, Ack::new(verdict, tokens));
            self.unanswered.push(answer.map(drop).boxed());
        }
    }

    /// Whether an ack that may be unanswered makes a record ready, in its own queue or as a dead letter.
    pub(crate) fn may_make_ready(&self) -> bool {
        self.may_make_ready
    }

    /// Waits for the answers to all that was sent.
    pub(crate) async fn until_answered(&mut self) {
        while self.unanswered.next().await.is_some() {}
        self.may_make_ready = false;
    }
}
