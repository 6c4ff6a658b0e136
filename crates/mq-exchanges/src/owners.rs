//! The connections that own exclusive queues.
//!
//! Only a connection's own broker knows that it has ended. That another broker is absent is a suspicion, on which its
//! queues may be deleted, but never passed over: its consumers learn of a deletion, and would not learn of a gap.

use mq_broker::amqp::TrustedBroker;
use mq_broker::image::{DeclaredQueue, Image};
use mq_broker::queues::ConsumerId;
use mq_broker::{ResolvedQueue, Session};
use mq_types::BrokerId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often a broker looks for queues whose connections have ended.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A broker's exclusive queues are deleted when so many sweeps in a row have found it absent. Their publishers wait until
/// then, and fewer would take a reconnect for the end. Sweeps are counted, so that a pause of this broker is not.
const ABSENT_SWEEPS_MAX: u32 = 3;
/// For how many sweeps a declaration waits for the fate of a silent broker, which the others may vouch for at first.
const DOUBT_SWEEPS_MAX: u32 = 2 * ABSENT_SWEEPS_MAX;

/// Who can still own a queue.
pub(crate) struct Owners {
    broker: TrustedBroker,
    /// The open AMQP connections of this broker.
    open: Mutex<BTreeSet<ConsumerId>>,
    /// For how many sweeps in a row the brokers of these owners have been absent. Each owner has its own count: a broker
    /// that has just returned takes new connections while the others still think it absent.
    absent_sweeps: Mutex<BTreeMap<ConsumerId, u32>>,
}

impl Owners {
    pub(crate) fn new(broker: TrustedBroker) -> Owners {
        Owners { broker, open: Mutex::default(), absent_sweeps: Mutex::default() }
    }

    pub(crate) fn add(&self, owner: ConsumerId) {
        self.open.lock().insert(owner);
    }

    pub(crate) fn remove(&self, owner: ConsumerId) {
        self.open.lock().remove(&owner);
    }

    /// Whether a connection has certainly ended, so that its queues need no more messages.
    pub(crate) fn has_ended(&self, owner: ConsumerId) -> bool {
        BrokerId(owner.broker) == self.broker.id() && !self.open.lock().contains(&owner)
    }

    /// Whether a connection has ended or its broker is absent, so that its queues may be deleted.
    pub(crate) fn is_given_up(&self, owner: ConsumerId) -> bool {
        let broker = BrokerId(owner.broker);
        let was_absent =
            self.absent_sweeps.lock().get(&owner).is_some_and(|count| *count >= ABSENT_SWEEPS_MAX);
        self.has_ended(owner) || (was_absent && self.broker.absent_brokers().contains(&broker))
    }

    /// Waits while it is unclear whether a connection has ended with its broker. A client that fails over declares its queue again
    /// at once, and a refusal would be final for it.
    pub(crate) async fn until_certain(&self, owner: ConsumerId) {
        for _ in 0..DOUBT_SWEEPS_MAX {
            if !self.broker.is_silent(BrokerId(owner.broker)) || self.is_given_up(owner) {
                return;
            }
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Deletes the exclusive queues of ended connections, for ever. The controller's leader does so for absent brokers.
    pub(crate) async fn sweep(&self) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            self.count_absences();
            if self.broker.leads_controller() {
                let is_removed =
                    |owner: ConsumerId| !self.broker.image().brokers.contains_key(&BrokerId(owner.broker));
                self.delete_exclusive_queues(|owner| self.is_given_up(owner) || is_removed(owner)).await;
            } else {
                self.delete_exclusive_queues(|owner| self.has_ended(owner)).await;
            }
        }
    }

    fn count_absences(&self) {
        let image = self.broker.image();
        let absent_brokers = self.broker.absent_brokers();
        let is_absent = |owner: &ConsumerId| absent_brokers.contains(&BrokerId(owner.broker));
        let owners = all_queues(&image).filter_map(|queue| queue.owner);
        let absent = BTreeSet::from_iter(owners.filter(is_absent));

        let mut counts = self.absent_sweeps.lock();
        counts.retain(|owner, _| absent.contains(owner));
        for owner in absent {
            *counts.entry(owner).or_default() += 1;
        }
    }

    /// Deletes the exclusive queues of these owners. What fails is left for the next sweep.
    pub(crate) async fn delete_exclusive_queues(&self, is_due: impl Fn(ConsumerId) -> bool) {
        let (image, session) = (self.broker.image(), Session::local("queues"));
        let due = all_queues(&image).filter(|queue| queue.owner.is_some_and(&is_due));
        let due = due.filter_map(|queue| {
            let resolved = ResolvedQueue::of(image.topics.get(&queue.topic())?, DeclaredQueue::GROUP).ok()?;
            Some((queue.owner?, resolved))
        });
        let due = Vec::from_iter(due);

        // An absent broker passes nothing on.
        let local = due.iter().filter(|(owner, _)| BrokerId(owner.broker) == self.broker.id());
        let waits =
            Vec::from_iter(local.map(|(_, queue)| self.broker.wait_for_dead_letters(&session, queue)));
        futures::future::join_all(waits).await;

        for (_, queue) in due {
            if self.broker.delete_queue(&session, "", &queue).await.is_err() {
                return;
            }
        }
    }
}

/// The declared queues of all virtual hosts.
fn all_queues(image: &Image) -> impl Iterator<Item = &DeclaredQueue> {
    image.topology.hosts.values().flat_map(|host| host.queues.values())
}
