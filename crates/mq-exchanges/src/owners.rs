//! The connections that own exclusive queues. Such a queue counts as gone as soon as its connection or its broker is, and
//! is deleted soon after.

use mq_broker::amqp::TrustedBroker;
use mq_broker::controller::{DeclaredQueue, QueueAction};
use mq_broker::queues::ConsumerId;
use mq_broker::{ResolvedQueue, Session};
use mq_types::BrokerId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How often a broker looks for queues whose connections have ended.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// After this long without a connection to a broker, its exclusive queues get no more messages, and others may declare
/// them. Less would take a reconnect for the end.
const ABSENCE_MIN: Duration = Duration::from_secs(2);
/// After this long without a connection to a broker, the controller's leader deletes that broker's exclusive queues.
const ABSENCE_MAX: Duration = Duration::from_secs(30);

/// Who can still own a queue.
pub(crate) struct Owners {
    broker: TrustedBroker,
    /// The open AMQP connections of this broker.
    open: Mutex<BTreeSet<ConsumerId>>,
    /// Since when each sweep has found no connection to these brokers.
    absent_since: Mutex<BTreeMap<BrokerId, Instant>>,
}

impl Owners {
    pub(crate) fn new(broker: TrustedBroker) -> Owners {
        Owners { broker, open: Mutex::default(), absent_since: Mutex::default() }
    }

    pub(crate) fn add(&self, owner: ConsumerId) {
        self.open.lock().insert(owner);
    }

    pub(crate) fn remove(&self, owner: ConsumerId) {
        self.open.lock().remove(&owner);
    }

    /// Whether a connection has ended, as far as this broker can tell.
    pub(crate) fn has_ended(&self, owner: ConsumerId) -> bool {
        self.has_ended_after(owner, ABSENCE_MIN)
    }

    /// The connection of another broker counts as ended when that broker has been away for this long.
    fn has_ended_after(&self, owner: ConsumerId, absence: Duration) -> bool {
        let broker = BrokerId(owner.broker);
        if broker == self.broker.id() {
            return !self.open.lock().contains(&owner);
        }
        let since = self.absent_since.lock().get(&broker).copied();
        since.is_some_and(|since| since.elapsed() >= absence) && !self.broker.is_connected(broker)
    }

    /// Deletes the exclusive queues of ended connections, for ever.
    pub(crate) async fn sweep(&self) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let image = self.broker.image();
            let earlier = self.absent_since.lock().clone();
            let absent = image.brokers.keys().filter(|broker| !self.broker.is_connected(**broker));
            *self.absent_since.lock() =
                absent.map(|it| (*it, earlier.get(it).copied().unwrap_or_else(Instant::now))).collect();
            let leads = self.broker.leads_controller();
            let absence = if leads { ABSENCE_MAX } else { Duration::MAX };
            let is_removed =
                |owner: ConsumerId| leads && !image.brokers.contains_key(&BrokerId(owner.broker));
            self.delete_exclusive_queues(|owner| self.has_ended_after(owner, absence) || is_removed(owner))
                .await;
        }
    }

    /// Deletes the exclusive queues of these owners. What fails is left for the next sweep.
    pub(crate) async fn delete_exclusive_queues(&self, is_due: impl Fn(ConsumerId) -> bool) {
        let (image, session) = (self.broker.image(), Session::local("queues"));
        let queues = image.topology.hosts.values().flat_map(|host| host.queues.values());
        let due = queues.filter(|queue| queue.owner.is_some_and(&is_due));
        let due = due.filter_map(|queue| {
            ResolvedQueue::of(image.topics.get(&queue.topic())?, DeclaredQueue::GROUP).ok()
        });
        for queue in Vec::from_iter(due) {
            self.broker.wait_for_dead_letters(&session, &queue).await;
            if self.broker.change(&session, "", &queue.group, QueueAction::Delete(queue.id)).await.is_err() {
                return;
            }
        }
    }
}
