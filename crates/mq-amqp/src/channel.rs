//! What a channel remembers, the methods that only change that, and its end.

use crate::acks::Acks;
use crate::client::Client;
use crate::consumer::Consumer;
use crate::deliveries::{LockHolder, UnackedDeliveries};
use crate::prefetch::Prefetch;
use crate::refusal::unexpected;
use crate::transaction::{Transaction, not_transactional};
use futures::future::{join, join_all};
use mq_amqp_wire::Method;
use mq_broker::SharedCredit;
use mq_broker::queues::Verdict;
use mq_broker::{AmqpChannel, AmqpConsumer};
use mq_exchanges::refusal::{CHANNEL_ERROR, NOT_FOUND, NOT_IMPLEMENTED, PRECONDITION_FAILED, Refusal};
use mq_port::StatePermit;
use mq_types::TopicId;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

/// An open channel. What few channels use is boxed or lazy, so that 2,047 of them take less than 1 MiB.
pub(crate) struct Channel {
    pub(crate) deliveries: Arc<UnackedDeliveries>,
    /// By their tags. Boxed, because a node of the map has room for eleven, and most channels have one.
    pub(crate) consumers: BTreeMap<String, Box<Consumer>>,
    /// The tag of the latest consumer of direct replies, which may have ended.
    pub(crate) reply_tag: Option<String>,
    /// What holds the locks of `basic.get`, by the ids of the topic and the queue.
    pub(crate) holders: BTreeMap<(TopicId, u64), Arc<LockHolder>>,
    /// What an empty name of a queue stands for.
    pub(crate) last_queue: Option<String>,
    /// The number of the last message that was published; `None`: the client wants no confirms.
    pub(crate) published_count: Option<u64>,
    /// `None`: the client has not selected transactions.
    pub(crate) transaction: Option<Box<Transaction>>,
    pub(crate) prefetch: Prefetch,
    /// The prefetch of all consumers together; 0: no limit.
    pub(crate) shared_prefetch: u16,
    /// What the consumers with acks draw that prefetch from.
    pub(crate) shared_credit: LazyLock<SharedCredit>,
    _memory: StatePermit,
}

impl Channel {
    pub(crate) fn new(number: u16, client: Arc<Client>, memory: StatePermit) -> Channel {
        Channel {
            deliveries: Arc::new(UnackedDeliveries::new(number, client)),
            consumers: BTreeMap::new(),
            reply_tag: None,
            holders: BTreeMap::new(),
            last_queue: None,
            published_count: None,
            transaction: None,
            prefetch: Prefetch::default(),
            shared_prefetch: 0,
            shared_credit: LazyLock::new(SharedCredit::default),
            _memory: memory,
        }
    }

    /// Handles a method that needs nothing of the broker.
    pub(crate) fn answer(&mut self, request: &Method, acks: &mut Acks) -> Result<Option<Method>, Refusal> {
        Ok(match *request {
            Method::ChannelOpen => return Err(CHANNEL_ERROR.because("second 'channel.open' seen")),
            Method::ChannelFlow { active } => {
                if self.deliveries.set_flowing(active) {
                    self.update_credit();
                }
                Some(Method::ChannelFlowOk { active })
            }
            Method::BasicQos { prefetch_size: size @ 1.., .. } => {
                return Err(NOT_IMPLEMENTED.because(format_args!("prefetch_size!=0 ({size})")));
            }
            Method::BasicQos { prefetch_count, global, .. } => {
                if !global {
                    let before = self.prefetch.of_all();
                    self.prefetch.set(prefetch_count, !self.consumers.is_empty(), Instant::now());
                    if self.prefetch.of_all() != before {
                        self.update_credit();
                    }
                }
                // As in RabbitMQ, a prefetch for each consumer ends the shared one, but not the other way round.
                self.shared_prefetch = if global { prefetch_count } else { 0 };
                self.shared_credit.set((self.shared_prefetch > 0).then_some(prefetch_count.into()));
                Some(Method::BasicQosOk)
            }
            Method::BasicRecover { requeue } | Method::BasicRecoverAsync { requeue } => {
                if !requeue {
                    return Err(NOT_IMPLEMENTED.because("requeue=false"));
                }
                self.deliveries.recover(Verdict::Return, acks);
                matches!(request, Method::BasicRecover { .. }).then_some(Method::BasicRecoverOk)
            }
            Method::ConfirmSelect { .. } if self.transaction.is_some() => {
                return Err(PRECONDITION_FAILED.because("cannot switch from tx to confirm mode"));
            }
            Method::ConfirmSelect { no_wait } => {
                self.published_count.get_or_insert(0);
                (!no_wait).then_some(Method::ConfirmSelectOk)
            }
            Method::AccessRequest { .. } => Some(Method::AccessRequestOk { ticket: 1 }),
            Method::TxSelect if self.published_count.is_some() => {
                return Err(PRECONDITION_FAILED.because("cannot switch from confirm to tx mode"));
            }
            Method::TxSelect => {
                self.transaction.get_or_insert_default();
                self.deliveries.select_transactions();
                Some(Method::TxSelectOk)
            }
            Method::TxRollback => {
                *self.transaction.as_deref_mut().ok_or_else(not_transactional)? = Transaction::default();
                self.deliveries.roll_back();
                Some(Method::TxRollbackOk)
            }
            // Clients answer the broker's `basic.cancel`, although it asks them not to.
            Method::BasicCancelOk { .. } | Method::ChannelCloseOk => None,
            _ => return Err(unexpected(request)),
        })
    }

    /// The queue that a method means by this name.
    pub(crate) fn queue_name(&self, name: &str) -> Result<String, Refusal> {
        match name {
            "" => self.last_queue.clone().ok_or_else(|| NOT_FOUND.because("no previously declared queue")),
            _ => Ok(name.to_owned()),
        }
    }

    /// Tells each consumer how many records it may hold. Only for a change that concerns all of them: otherwise starting
    /// consumers would cost the square of their number.
    pub(crate) fn update_credit(&self) {
        for consumer in self.consumers.values() {
            consumer
                .allow(self.deliveries.is_flowing(), self.prefetch.of_running(consumer.requested.prefetch));
        }
    }

    /// Ends holders that hold nothing, and fails if the client has kept a delivery for too long.
    pub(crate) fn tick(&mut self) -> Result<(), Refusal> {
        self.holders.retain(|_, holder| Arc::strong_count(holder) > 1);
        self.deliveries.check_in_time()
    }

    /// Ends the consumers, and gives back what the client has not acknowledged.
    pub(crate) async fn release(&mut self, client: &Client) {
        self.halt_consumers();
        let mut consumed = Vec::new();
        for consumer in std::mem::take(&mut self.consumers).into_values() {
            consumed.extend(consumer.stop().await);
        }
        if let Some(transaction) = &self.transaction {
            transaction.until_committed().await;
        }
        self.holders.clear();
        // Closed without a cancel before: that would let a successor begin while earlier messages are still locked.
        let mut holders = self.deliveries.take_holders();
        for holder in &consumed {
            holders.remove(&LockHolder::address(holder));
        }
        let ending = join_all(consumed.iter().map(|holder| close_consumed(client, holder)));
        let closing = join_all(holders.values().map(|holder| holder.subscription.close()));
        // With tokio's budget, each turn would poll all ready futures and finish 128: the square of their number.
        unconstrained(join(ending, closing)).await;
    }

    /// The channel as operators see it.
    pub(crate) fn describe(&self) -> AmqpChannel {
        let describe = |consumer: &Consumer| AmqpConsumer {
            tag: consumer.requested.tag.clone(),
            queue: consumer.requested.queue.clone(),
            sends_acks: !consumer.requested.no_ack,
            is_exclusive: consumer.requested.is_exclusive,
            prefetch: self.prefetch.of_running(consumer.requested.prefetch).into(),
        };
        // Whoever knows the address of direct replies can send some.
        let consumers = self.consumers.values().filter(|consumer| !consumer.requested.is_for_replies);
        AmqpChannel {
            number: self.deliveries.channel.into(),
            prefetch: self.prefetch.of_new().into(),
            shared_prefetch: self.shared_prefetch.into(),
            has_confirms: self.published_count.is_some(),
            has_transactions: self.transaction.is_some(),
            unacknowledged_count: self.deliveries.unacknowledged_count() as u64,
            consumers: consumers.map(|consumer| describe(consumer)).collect(),
        }
    }
}

/// Returns when an auto-delete queue has gone with its last consumer.
async fn close_consumed(client: &Client, holder: &LockHolder) {
    let subscribers_left = holder.subscription.close().await;
    client.host.consumer_ended(&holder.queue, subscribers_left).await;
}
