//! How a consumer takes part in its queues.

use super::shared_credit::SharedCredit;
use crate::queueing::{Credit, LockOrigin};
use mq_model::queues::{Role, Token};
use mq_queues::client::consumer::{Consumer, session_named};
use std::collections::BTreeMap;

/// How a consumer takes part in its queues.
#[derive(Clone, Debug)]
pub struct SubscribeOptions {
    /// How much it may hold, in all partitions together.
    pub credit: Credit,
    /// The most records that [`crate::Subscription::next`] returns at once. Few more than that wait for a client that is busy.
    pub pull_records_max: u64,
    /// How long its locks last. 0: as the queues' configs say.
    pub lock_ms: u32,
    /// A subscriber is sent records; a holder asks for each with [`crate::Subscription::get`].
    pub role: Role,
    /// Who it is, for operators. Its user and address are added.
    pub label: String,
    /// Consumers of lower priority get only the records for which this one has no credit.
    pub priority: i32,
    /// Whether its records are accepted as soon as they are sent. Then its client can take any number, and `credit`
    /// only limits how many are on their way.
    pub is_auto_ack: bool,
    /// A limit that it shares with other consumers.
    pub shared_credit: Option<SharedCredit>,
    /// Set if the broker manages the consumer's locks and prefetch. `credit` is then only the upper bound.
    pub worker: Option<WorkerOptions>,
}

/// How the broker manages the locks and the prefetch of a worker.
#[derive(Clone, Debug)]
pub struct WorkerOptions {
    /// How many records the worker processes at once.
    pub concurrency: u64,
    /// How long locks last if neither the worker nor the queue's `lock.ms` sets that.
    pub default_lock_ms: u32,
    /// The name of a session that outlives this consumer; `None`: the locks end with the consumer. With a session,
    /// the consumer must be closed at [`crate::Subscription::until_stop_is_expected`].
    pub session_name: Option<String>,
    /// Greater for each later consumer of the session.
    pub stream_number: u32,
    /// The locks that this consumer takes over from earlier ones.
    pub held: BTreeMap<LockOrigin, Vec<Token>>,
}

/// A subscriber without credit.
impl Default for SubscribeOptions {
    fn default() -> SubscribeOptions {
        SubscribeOptions {
            credit: Credit::NONE,
            pull_records_max: u64::MAX,
            lock_ms: 0,
            role: Role::Subscriber,
            label: String::new(),
            priority: 0,
            is_auto_ack: false,
            shared_credit: None,
            worker: None,
        }
    }
}

impl SubscribeOptions {
    /// The consumer with these options, without feeds.
    pub(super) fn consumer<W>(&self) -> Consumer<W> {
        let mut consumer = Consumer::new(self.role, self.credit);
        consumer.lock_ms = self.lock_ms;
        consumer.pull_records_max = self.pull_records_max;
        consumer.priority = self.priority;
        consumer.is_auto_ack = self.is_auto_ack;
        if let Some(worker) = &self.worker {
            consumer.session =
                worker.session_name.as_ref().map(|name| session_named(name, worker.stream_number));
            consumer.set_concurrency(worker.concurrency, 0);
        }
        consumer.keeps_locks = consumer.session.is_some();
        consumer
    }
}
