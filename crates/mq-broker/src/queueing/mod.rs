//! The shell's part in queues. The rules are in `mq-engine/queues`.
//!
//! The leader of a partition only locks offsets. The broker that a consumer is connected to reads the records like any
//! other reader, so no record passes through an engine, and no reply of a leader is large.
//!
//! Reading order: `subscription` (a consumer), `publisher` (records that the broker appends
//! itself), `maintenance` (what the leader of a queue does unasked), `dead_letter_route` and `dead_letters`, `discards`.

mod dead_letter_route;
mod dead_letters;
mod discards;
mod maintenance;
mod publisher;
mod subscription;

pub use dead_letter_route::{DeadLetterRoute, DeadLetterTarget};
pub(crate) use maintenance::Maintenance;
pub use mq_engine::client::credit::Credit;
pub use mq_engine::client::publisher::Oversize;
pub use publisher::Receipt;
pub(crate) use publisher::publish;
pub use subscription::{SharedCredit, SubscribeOptions, Subscription};

use crate::api::Error;
use crate::audit::audited;
use crate::broker::{Inner, ResolvedPartition};
use crate::clock;
use crate::forward::{Caller, calls};
use futures::FutureExt;
use mq_engine::controller::{self, QueueChange, QueueConfig, Topic};
use mq_engine::queues::{ConsumerId, Delivery, LOCK_SECRETS, Operation, Pull, Pulled, Reply};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A queue that exists.
#[derive(Clone, Debug)]
pub struct ResolvedQueue {
    /// Its topic.
    pub topic: Arc<Topic>,
    /// Its group.
    pub group: String,
    /// Its id. A queue that is deleted and created again gets another one.
    pub id: u64,
}

/// One partition of a queue.
#[derive(Clone, Debug)]
pub struct QueuePartition {
    /// The queue.
    pub queue: ResolvedQueue,
    /// The partition's number. The queue's topic has it.
    pub partition: u32,
}

/// Records of one partition that were locked, and are not read yet.
#[derive(Debug)]
pub struct Locked {
    /// Where they are.
    pub from: QueuePartition,
    /// The records, in the order in which to hand them out.
    pub deliveries: Vec<Delivery>,
    /// How long their locks last.
    pub lock_ms: u32,
    /// How many records of the partition were still ready.
    pub ready_count: u64,
}

/// The configs with which a queue is created by its first consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueDefaults {
    /// None is set.
    Native,
    /// As Kafka's share groups behave.
    ShareGroup,
}

impl ResolvedQueue {
    /// The queue of this group on this topic.
    ///
    /// # Errors
    /// There is none.
    pub fn of(topic: &Arc<Topic>, group: &str) -> Result<ResolvedQueue, Error> {
        match topic.queues.get(group) {
            Some(info) => {
                Ok(ResolvedQueue { topic: Arc::clone(topic), group: group.to_owned(), id: info.id })
            }
            None => Err(Error::UnknownQueue { group: group.to_owned(), topic: topic.name.clone() }),
        }
    }

    /// The configs that were set when the queue was resolved.
    pub fn configs(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.topic.queues.get(&self.group).map_or(&NONE, |info| &info.configs)
    }

    /// The values that were in force then.
    pub fn config(&self) -> QueueConfig {
        QueueConfig::of(self.configs())
    }

    /// The partitions that the topic had then.
    pub fn partitions(&self) -> impl Iterator<Item = QueuePartition> + use<'_> {
        self.topic.partitions.iter().map(|info| QueuePartition { queue: self.clone(), partition: info.id.0 })
    }

    /// The partition with this number.
    ///
    /// # Errors
    /// The topic has none.
    pub fn partition(&self, number: i64) -> Result<QueuePartition, Error> {
        let partition = ResolvedPartition::of(&self.topic, number)?.partition;
        Ok(QueuePartition { queue: self.clone(), partition })
    }
}

impl QueuePartition {
    /// The partition of the topic.
    pub fn resolved(&self) -> ResolvedPartition {
        let (topic, partition) = (Arc::clone(&self.queue.topic), self.partition);
        ResolvedPartition { quorum: topic.partitions[partition as usize].quorum, topic, partition }
    }
}

impl Locked {
    pub(crate) fn new(from: &QueuePartition, pulled: Pulled) -> Option<Locked> {
        let Pulled { deliveries, lock_ms, ready_count, .. } = pulled;
        (!deliveries.is_empty()).then(|| Locked { from: from.clone(), deliveries, lock_ms, ready_count })
    }

    /// The size of the records' keys, values and headers.
    pub fn size_bytes(&self) -> usize {
        self.deliveries.iter().map(|delivery| delivery.size_bytes as usize).sum()
    }
}

/// What all queues of a broker share.
#[derive(Default)]
pub(crate) struct Queues {
    pub(crate) publisher: publisher::Senders,
    pub(crate) discards: discards::UnreportedDiscards,
    last_number: AtomicU64,
    /// Whether the broker is about to stop, so that consumers which end have not failed.
    pub(crate) is_stop_expected: AtomicBool,
}

impl Inner {
    /// An id for a consumer or a connection. It is about the time in microseconds, so no restart repeats it.
    pub(crate) fn new_consumer_id(&self) -> ConsumerId {
        let last = &self.queues.last_number;
        last.fetch_max(clock::wall_ms().max(0).cast_unsigned() * 1_000, Ordering::Relaxed);
        ConsumerId { number: last.fetch_add(1, Ordering::Relaxed), broker: self.meta.broker_id.0 }
    }

    pub(crate) fn is_stop_expected(&self) -> bool {
        self.queues.is_stop_expected.load(Ordering::Relaxed)
    }

    pub(crate) async fn change_queues(&self, caller: &Caller, change: QueueChange) -> Result<(), Error> {
        let request = controller::Request::ChangeQueues(change);
        let audit = self.audit_metadata_change(&caller.session, &request);
        audited(audit, Box::pin(self.change_metadata(caller, request))).await.map(drop)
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
            self.call_leader(caller, request).left_future()
        } else {
            // Clients do not look for the leaders of queues.
            let caller = Caller { only_leader: None, ..caller.clone() };
            Box::pin(async move { self.call_leader(&caller, request).await }).right_future()
        };
        outcome.map(move |outcome| match outcome {
            // The leader knows a queue that it does not have only by its id.
            Err(error) if error.reason() == mq_types::ErrorReason::UnknownQueue => {
                Err(Error::UnknownQueue { group: of.queue.group.clone(), topic: of.queue.topic.name.clone() })
            }
            outcome => outcome,
        })
    }

    /// No `async fn`, for the same reason as [`Inner::call_queue`].
    pub(crate) fn pull(
        &self,
        caller: &Caller,
        from: &QueuePartition,
        mut pull: Pull,
    ) -> impl Future<Output = Result<Pulled, Error>> {
        if pull.records_max > 0 && self.images.current().has(LOCK_SECRETS) {
            pull.secret = rand::random();
        }
        pull.broker = pull.presence.is_none().then_some(self.meta.broker_id.0);
        self.call_queue(caller, from, Operation::Pull(pull)).map(|reply| reply?.try_into())
    }
}

/// Whether a request that has failed like this may succeed a little later.
pub(crate) fn is_passing(error: &Error) -> bool {
    use mq_types::ErrorReason::{DiskFull, NoLeader, NotLeader, OutcomeUnknown, Overloaded};
    matches!(error.reason(), NoLeader | NotLeader | Overloaded | OutcomeUnknown | DiskFull)
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
