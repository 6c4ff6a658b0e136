//! The connections that own exclusive queues. Such a queue counts as gone as soon as its connection or its broker is, and
//! is deleted soon after.

use super::server_named::QueuesWithoutRule;
use crate::ResolvedQueue;
use crate::broker::Inner;
use crate::forward::Caller;
use crate::queueing::lock;
use mq_auth::Session;
use mq_engine::controller::{DeclaredQueue, QueueAction, QueueChange};
use mq_engine::queues::ConsumerId;
use mq_types::{BrokerId, QuorumId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How often a broker looks for queues whose connections have ended.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// After this long without a connection to a broker, its exclusive queues get no more messages, and others may declare
/// them. Less would take a reconnect for the end.
const ABSENCE_MIN: Duration = Duration::from_secs(2);
/// After this long without a connection to a broker, the controller's leader deletes that broker's exclusive queues.
const ABSENCE_MAX: Duration = Duration::from_secs(30);

/// Who can still own a queue.
#[derive(Default)]
pub(crate) struct Owners {
    /// The open AMQP connections of this broker.
    open: Mutex<BTreeSet<ConsumerId>>,
    /// Since when each sweep has found no connection to these brokers.
    absent_since: Mutex<BTreeMap<BrokerId, Instant>>,
    pub(super) without_rule: QueuesWithoutRule,
}

impl Owners {
    pub(super) fn add(&self, owner: ConsumerId) {
        lock(&self.open).insert(owner);
    }

    pub(super) fn remove(&self, owner: ConsumerId) {
        lock(&self.open).remove(&owner);
    }
}

impl Inner {
    /// Whether a connection has ended, as far as this broker can tell.
    pub(crate) fn has_ended(&self, owner: ConsumerId) -> bool {
        self.has_ended_after(owner, ABSENCE_MIN)
    }

    /// The connection of another broker counts as ended when that broker has been away for this long.
    fn has_ended_after(&self, owner: ConsumerId, absence: Duration) -> bool {
        let broker = BrokerId(owner.broker);
        if broker == self.meta.broker_id {
            return !lock(&self.owners.open).contains(&owner);
        }
        let since = lock(&self.owners.absent_since).get(&broker).copied();
        since.is_some_and(|since| since.elapsed() >= absence) && !self.forwarding.is_connected(broker)
    }

    pub(crate) async fn sweep_exclusive_queues(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let (image, connected) = (self.images.current(), self.forwarding.connected());
            let earlier = lock(&self.owners.absent_since).clone();
            let absent = image.brokers.keys().filter(|broker| !connected.contains(broker));
            *lock(&self.owners.absent_since) =
                absent.map(|it| (*it, earlier.get(it).copied().unwrap_or_else(Instant::now))).collect();
            let leads = self.views.view(QuorumId::CONTROLLER).is_some_and(|view| view.serving);
            let absence = if leads { ABSENCE_MAX } else { Duration::MAX };
            let is_removed =
                |owner: ConsumerId| leads && !image.brokers.contains_key(&BrokerId(owner.broker));
            self.delete_exclusive_queues(|owner| self.has_ended_after(owner, absence) || is_removed(owner))
                .await;
        }
    }

    /// Deletes the exclusive queues of these owners. What fails is left for the next sweep.
    pub(super) async fn delete_exclusive_queues(&self, is_due: impl Fn(ConsumerId) -> bool) {
        let (image, caller) = (self.images.current(), Caller::new(Session::local("queues")));
        let queues = image.topology.hosts.values().flat_map(|host| host.queues.values());
        let due = queues.filter(|queue| queue.owner.is_some_and(&is_due));
        let due = due.filter_map(|queue| {
            ResolvedQueue::of(image.topics.get(&queue.topic())?, DeclaredQueue::GROUP).ok()
        });
        for queue in Vec::from_iter(due) {
            self.wait_for_dead_letters(&caller, &queue).await;
            let change = QueueChange {
                name: queue.group,
                host: String::new(),
                action: Some(QueueAction::Delete(queue.id)),
            };
            if self.change_queues(&caller, change).await.is_err() {
                return;
            }
        }
    }
}
