//! A consumer's task for one of its queues: follows the metadata, and takes the consumer's turns if it has a dispatcher.

use super::dispatcher::{Dispatcher, Joiner};
use super::shared::{Shared, State};
use crate::api::Error;
use crate::queueing::ResolvedQueue;
use mq_model::queues::Role;
use mq_queues::client::dispatcher::available_count;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The least time between two looks at the metadata. Otherwise each change would cost a step for each consumer.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// For how long a member keeps its turn while its own returns to that partition are in flight.
const RETURN_WAIT: Duration = Duration::from_millis(50);
/// The pause after repeated turns without records, as when a leader reserves a retry for another broker's worker.
const VAIN_PAUSE: Duration = Duration::from_millis(5);

impl Shared {
    /// Subscribes to a queue through its dispatcher. A single consumer is chosen by each leader, which must know them all.
    pub(super) fn join(&self, queue: &ResolvedQueue) {
        if queue.config().has_single_consumer || self.dispatcher(queue.id).is_some() {
            return;
        }
        let joiner = {
            let consumer = &self.state.lock().consumer;
            Joiner {
                id: self.id,
                label: self.label.clone(),
                priority: consumer.priority,
                prefetch: consumer.prefetch(),
            }
        };
        let parts = &self.session.parts;
        let dispatcher = parts.dispatchers.join(&parts.queues, queue, joiner);
        self.state.lock().dispatchers.insert(queue.id, dispatcher);
    }

    pub(super) fn dispatcher(&self, queue: u64) -> Option<Arc<Dispatcher>> {
        self.state.lock().dispatchers.get(&queue).cloned()
    }

    /// Leaves the dispatcher of a queue. Returns how many subscribers are left; `u32::MAX` if a leader does not say.
    pub(super) async fn leave(&self, queue: u64) -> u32 {
        let Some(dispatcher) = self.state.lock().dispatchers.remove(&queue) else { return 0 };
        dispatcher.leave(self.id);
        dispatcher.announce().await.unwrap_or(u32::MAX)
    }

    pub(super) fn spawn_membership(self: &Arc<Self>, queue: ResolvedQueue) {
        let shared = Arc::clone(self);
        self.spawn_until_closed(async move {
            if let Some(dispatcher) = shared.dispatcher(queue.id) {
                let Some(ended) =
                    Box::pin(shared.cancelled.run_until_cancelled(shared.as_member(&queue, &dispatcher)))
                        .await
                else {
                    return Ok(());
                };
                ended?;
                Box::pin(shared.subscribe_directly(&queue)).await;
            }
            shared.follow_metadata(&queue).await
        });
    }

    /// Returns when the queue has got a single consumer.
    async fn as_member(
        self: &Arc<Self>,
        queue: &ResolvedQueue,
        dispatcher: &Arc<Dispatcher>,
    ) -> Result<(), Error> {
        tokio::select! {
            biased;
            ended = self.take_turns(queue, dispatcher) => ended,
            error = dispatcher.until_failed() => Err(error),
            ended = self.follow_metadata(queue) => ended,
        }
    }

    async fn subscribe_directly(self: &Arc<Self>, queue: &ResolvedQueue) {
        for feed in self.feeds().into_iter().filter(|feed| feed.of.queue.id == queue.id) {
            self.change(|state| state.consumer.set_dispatcher(feed.id, None));
            feed.spawn(self);
        }
        self.leave(queue.id).await;
    }

    async fn take_turns(
        self: &Arc<Self>,
        queue: &ResolvedQueue,
        dispatcher: &Arc<Dispatcher>,
    ) -> Result<(), Error> {
        let mut was_in_vain = false;
        loop {
            let mut place = Some(self.room_order.lock().await);
            let with_room = |state: &mut State| {
                let room_count = state.consumer.room_count();
                (state.pulled.is_empty() && room_count > 0)
                    .then(|| (room_count, state.consumer.prefetch(), state.shared_credit.clone()))
            };
            let (room_count, prefetch, shared_credit) = self.wait_for(with_room).await;
            if let Some(credit) = shared_credit {
                credit.until_room().await;
            }

            let mut next = dispatcher.next_turn(self.id, room_count, prefetch);
            let mut turn = if let Ok(turn) = next.try_recv() {
                turn
            } else {
                place = None;
                let Ok(turn) = next.await else { return Ok(()) };
                turn
            };
            let Some(feed) = self.feed(queue.id, turn.grant.partition) else {
                // Another member has seen the new partition first.
                self.review(queue)?;
                continue;
            };
            let has_returned = |state: &mut State| (!state.consumer.is_returning(feed.id)).then_some(());
            _ = timeout(RETURN_WAIT, self.wait_for(has_returned)).await;
            drop(place);

            // A partition whose pull fails is watched again.
            let Some(pulled) = feed.pull_granted(self, &turn.grant).await else { continue };
            turn.available_count = Some(pulled.as_ref().map_or(0, available_count));
            drop(turn);

            let is_in_vain = self.state.lock().pulled.is_empty();
            match pulled {
                Err(error) if !self.session.parts.queues.may_retry(&error) => return Err(error),
                _ if is_in_vain && was_in_vain => sleep(VAIN_PAUSE).await,
                _ => {}
            }
            was_in_vain = is_in_vain;
        }
    }

    /// An idle consumer sends few requests, so it must look for what a request would find. Returns when a member's queue has got
    /// a single consumer.
    async fn follow_metadata(self: &Arc<Self>, queue: &ResolvedQueue) -> Result<(), Error> {
        let images = &self.session.node().images;
        loop {
            let seen = images.current().revision;
            let has_single_consumer = self.review(queue)?;
            if has_single_consumer && self.dispatcher(queue.id).is_some() {
                return Ok(());
            }
            sleep(REVIEW_INTERVAL).await;
            Box::pin(images.after(seen)).await;
        }
    }

    /// Checks a subscriber's permissions, and adds the partitions that are new. Returns whether the queue has a single consumer.
    /// A queue that is gone is left to its leaders, which end the pulls that wait.
    fn review(self: &Arc<Self>, known: &ResolvedQueue) -> Result<bool, Error> {
        if self.state.lock().consumer.role != Role::Holder {
            self.session.queues().authorize_consumer(known)?;
        }

        let image = self.session.node().images.current();
        let Some(topic) = image.topics.get(&known.topic.id) else { return Ok(false) };
        let queue = ResolvedQueue { topic: Arc::clone(topic), ..known.clone() };
        if self.feed(queue.id, topic.partitions.len() as u32 - 1).is_none() {
            queue.partitions().filter_map(|of| self.add_feed(of)).for_each(|feed| feed.spawn(self));
            if let Some(dispatcher) = self.dispatcher(queue.id) {
                dispatcher.follow_partitions(&queue);
            }
        }
        Ok(queue.config().has_single_consumer)
    }
}
