//! The shell's part in queues. The rules are in `mq-queues`.
//!
//! The leader of a partition only locks offsets. The broker that a consumer is connected to reads the records like any
//! other reader, so no record passes through an engine, and no reply of a leader is large.
//!
//! Reading order: `subscription` (a consumer), `publisher` (records that the broker appends
//! itself), `maintenance` (what the leader of a queue does unasked), `dead_letter_route` and `dead_letters`,
//! `due_messages`, `discards`.

mod dead_letter_route;
mod dead_letters;
mod deletion;
mod discards;
mod due_messages;
pub(crate) mod findings;
mod holder_label;
mod lock_token;
mod maintenance;
mod publisher;
mod pull_order;
mod queue;
mod subscription;

pub use dead_letter_route::{DeadLetterRoute, DeadLetterTarget};
pub(crate) use holder_label::holder_label;
pub use lock_token::LockOrigin;
pub(crate) use maintenance::Maintenance;
pub use mq_queues::client::credit::Credit;
pub use mq_queues::client::publisher::Oversize;
pub use publisher::{Publisher, Receipt};
pub(crate) use publisher::{check_key, publish, publish_run};
pub use queue::{Locked, QueueDefaults, QueuePartition, ResolvedQueue};
pub(crate) use subscription::Dispatchers;
pub use subscription::{SharedCredit, SubscribeOptions, Subscription, WorkerOptions};

use crate::amqp::{AttachedExchanges, keep_topics_of_groups};
use crate::api::Error;
use crate::audit::{audit_metadata_change, audited};
use crate::coordination::coordinators::Coordinators;
use crate::coordination::producer_ids::ProducerIds;
use crate::metadata::change_metadata;
use futures::FutureExt;
use mq_model::controller::{self, QueueAction, QueueChange};
use mq_model::image::{DeclaredQueue, Image, QueueInfo};
use mq_model::queues::{
    Ack, ConsumerId, LEASE_MS, Operation, POSTPONEMENT, PULL_WAIT_MS_MAX, Pull, Pulled, Reply, Verdict,
};
use mq_node::forward::{Caller, calls};
use mq_node::{Node, wall_ms};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// After this long without a reply a consumer's pull is given up, in time to keep the lease at another leader.
const PULL_TIME_MAX: Duration = Duration::from_millis(LEASE_MS * 6 / 10);

/// Calls the leaders of queues, and appends the records that the broker joins into batches.
pub(crate) struct Queues {
    pub(crate) node: Arc<Node>,
    coordinators: Arc<Coordinators>,
    producer_ids: Arc<ProducerIds>,
    pub(crate) exchanges: AttachedExchanges,
    pub(crate) publisher: Publisher,
    pub(crate) discards: discards::UnreportedDiscards,
    pub(crate) pull_order: pull_order::PullOrder,
    held_locks: Option<Arc<subscription::HeldLocks>>,
    last_number: AtomicU64,
    /// How many partitions the cluster may have.
    partitions_max: u32,
    /// Whether the broker is about to stop, so that consumers which end have not failed. Each consumer that keeps its locks
    /// holds a receiver until it has told its leaders that it has ended.
    pub(crate) is_stop_expected: watch::Sender<bool>,
}

impl Queues {
    pub(crate) fn new(
        node: Arc<Node>,
        coordinators: Arc<Coordinators>,
        producer_ids: Arc<ProducerIds>,
        partitions_max: u32,
    ) -> Queues {
        Queues {
            publisher: Publisher::new(node.limits.memory),
            held_locks: subscription::HeldLocks::new(node.limits.memory),
            node,
            coordinators,
            producer_ids,
            exchanges: Default::default(),
            discards: Default::default(),
            pull_order: Default::default(),
            last_number: Default::default(),
            partitions_max,
            is_stop_expected: Default::default(),
        }
    }

    /// An id for a consumer or a connection. It is about the time in microseconds, so no restart repeats it.
    pub(crate) fn new_consumer_id(&self) -> ConsumerId {
        let last = &self.last_number;
        last.fetch_max(wall_ms().max(0).cast_unsigned() * 1_000, Ordering::Relaxed);
        ConsumerId { number: last.fetch_add(1, Ordering::Relaxed), broker: self.node.meta.broker_id.0 }
    }

    /// Whether this broker ends its clients' connections, because it stops or cannot serve. Its consumers have then not
    /// failed.
    pub(crate) fn interrupts_consumers(&self) -> bool {
        *self.is_stop_expected.borrow() || self.node.condition().withdrawal().is_some()
    }

    /// Whether a consumer repeats a request after this error.
    fn may_retry(&self, error: &Error) -> bool {
        error.reason().is_transient() && self.node.check_running().is_ok()
    }

    /// Returns how long a consumer waits for the reply to a pull. Only a replica learns of a new leader unasked, so a broker
    /// without one must keep asking even for an idle consumer.
    fn limit_wait(&self, from: &QueuePartition, pull: &mut Pull) -> Duration {
        if pull.wait_ms > PULL_WAIT_MS_MAX && self.node.views.view(from.resolved().quorum).is_none() {
            pull.wait_ms = PULL_WAIT_MS_MAX;
        }
        PULL_TIME_MAX + Duration::from_millis(pull.wait_ms.saturating_sub(PULL_WAIT_MS_MAX).into())
    }

    /// Checks that the leaders can carry out an ack. A postponement is stored like any delay, so it needs only upgraded brokers,
    /// and works while an operator keeps the level low to be able to roll back.
    pub(crate) fn check_known(&self, ack: &Ack) -> Result<(), Error> {
        if ack.verdict() != Verdict::Postpone {
            return Ok(());
        }
        let image = self.node.images.current();
        if image.brokers.values().all(|info| info.levels.newest >= POSTPONEMENT.level) {
            return Ok(());
        }
        image.require(POSTPONEMENT)
    }

    /// Makes any change but the deletion of one queue, which [`Queues::delete_queue`] does.
    pub(crate) async fn change_queues(
        &self,
        caller: &Caller,
        host: &str,
        name: &str,
        action: QueueAction,
    ) -> Result<(), Error> {
        assert!(
            !matches!(action, QueueAction::Delete(_)),
            "deleting a queue must spare the topic of a group"
        );
        if matches!(action, QueueAction::DeleteHost(())) {
            let declared = self.node.images.current().topology.hosts.get(host).map(|it| it.queues.clone());
            let topic_ids = Vec::from_iter(declared.unwrap_or_default().values().map(DeclaredQueue::topic));
            Box::pin(keep_topics_of_groups(&self.node, &self.coordinators, &topic_ids)).await?;
        }
        self.request_change(caller, host, name, action).await
    }

    /// Deletes a queue. The topic of an AMQP queue stays if a group reads it.
    pub(crate) async fn delete_queue(
        &self,
        caller: &Caller,
        host: &str,
        queue: &ResolvedQueue,
    ) -> Result<(), Error> {
        if queue.group == DeclaredQueue::GROUP {
            Box::pin(keep_topics_of_groups(&self.node, &self.coordinators, &[queue.topic.id])).await?;
        }
        self.request_change(caller, host, &queue.group, QueueAction::Delete(queue.id)).await
    }

    async fn request_change(
        &self,
        caller: &Caller,
        host: &str,
        name: &str,
        action: QueueAction,
    ) -> Result<(), Error> {
        let adds_to_host = matches!(
            action,
            QueueAction::Declare(_)
                | QueueAction::DeclareExchange(_)
                | QueueAction::Bind(_)
                | QueueAction::SetPolicy(_)
                | QueueAction::CreatePolicy(_)
        );
        let is_configured = self.node.security.authority.virtual_hosts().iter().any(|it| it == host);
        let change = QueueChange {
            name: name.to_owned(),
            host: host.to_owned(),
            action: Some(action),
            needs_created_host: adds_to_host && !is_configured,
        };
        self.change_audited(caller, controller::Request::ChangeQueues(change)).await
    }

    /// Deletes a queue that no client has asked to delete. A durable backlog goes to the trash with its topic.
    pub(crate) async fn delete_abandoned(
        &self,
        caller: &Caller,
        host: &str,
        queue: &ResolvedQueue,
    ) -> Result<(), Error> {
        let is_kept = |image: &Image| {
            let topic = image.topics.get(&queue.topic.id);
            queue.group == DeclaredQueue::GROUP && topic.is_some_and(|it| image.keeps_abandoned_backlog(it))
        };
        let has_backlog = is_kept(&self.node.images.current()) && self.may_have_backlog(caller, queue).await;
        if has_backlog {
            Box::pin(keep_topics_of_groups(&self.node, &self.coordinators, &[queue.topic.id])).await?;
        }

        // This broker may not know yet that another protocol has written to the topic, which must then stay.
        let goes_to_trash = has_backlog
            && is_kept(&*self.node.router.confirmed_image(caller).await?)
            && self.has_room_in_trash(queue);
        if !goes_to_trash {
            return self.delete_queue(caller, host, queue).await;
        }

        tracing::info!(topic = queue.topic.name, "moving an abandoned queue with a backlog to the trash");
        let request = controller::Request::DeleteTopic {
            name: queue.topic.name.clone(),
            topic_id: Some(queue.topic.id),
            purge: false,
            validate_only: false,
        };
        self.change_audited(caller, request).await
    }

    fn has_room_in_trash(&self, queue: &ResolvedQueue) -> bool {
        let has_room =
            self.node.images.current().has_room_in_trash(&queue.topic, self.partitions_max as usize);
        if !has_room {
            tracing::warn!(
                topic = queue.topic.name,
                "deleting an abandoned queue with its backlog, because its user has too many partitions in the trash; \
                 purge the trash, or raise limits.cluster_partitions_max"
            );
        }
        has_room
    }

    /// False only if every partition confirms that the queue has no unsettled records.
    async fn may_have_backlog(&self, caller: &Caller, queue: &ResolvedQueue) -> bool {
        for of in queue.partitions() {
            match self.call_queue(caller, &of, Operation::DESCRIBE).await {
                Ok(Reply::Described(it))
                    if it.ready_count + it.locked_count + it.parked_count + it.dead_count == 0 => {}
                _ => return true,
            }
        }
        false
    }

    async fn change_audited(&self, caller: &Caller, request: controller::Request) -> Result<(), Error> {
        let audit = audit_metadata_change(&self.node, &caller.session, &request);
        audited(audit, Box::pin(change_metadata(&self.node, caller, request))).await.map(drop)
    }

    /// No `async fn`, which would hold copies of the operation and the caller for as long as an idle consumer waits.
    pub(crate) fn call_queue(
        &self,
        caller: &Caller,
        of: &QueuePartition,
        operation: Operation,
    ) -> impl Future<Output = Result<Reply, Error>> {
        let request = calls::Queue { partition: of.resolved(), request: operation.on(of.queue.id) };
        let outcome = if caller.only_leader.is_none() {
            self.node.router.call_leader(caller, request).left_future()
        } else {
            // Clients do not look for the leaders of queues.
            let caller = Caller { only_leader: None, ..caller.clone() };
            Box::pin(async move { self.node.router.call_leader(&caller, request).await }).right_future()
        };
        outcome.map(move |outcome| match outcome {
            // The leader knows a queue that it does not have only by its id.
            Err(error) if error.reason() == mq_types::ErrorReason::UnknownQueue => {
                Err(Error::UnknownQueue { group: of.queue.group.clone(), topic: of.queue.topic.name.clone() })
            }
            outcome => outcome,
        })
    }

    /// No `async fn`, for the same reason as [`Queues::call_queue`].
    pub(crate) fn pull(
        &self,
        caller: &Caller,
        from: &QueuePartition,
        mut pull: Pull,
    ) -> impl Future<Output = Result<Pulled, Error>> {
        let image = self.node.images.current();
        let info =
            image.topics.get(&from.queue.topic.id).and_then(|topic| topic.queues.get(&from.queue.group));
        pull.filter_hash = info.map_or(0, QueueInfo::filter_hash);
        pull.broker = pull.presence.is_none().then_some(self.node.meta.broker_id.0);
        self.call_queue(caller, from, Operation::Pull(pull)).map(|reply| reply?.try_into())
    }
}
