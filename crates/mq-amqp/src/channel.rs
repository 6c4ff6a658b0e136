//! What a channel remembers, the methods that only change that, and its end.

use crate::acks::Acks;
use crate::connection::Client;
use crate::consumer::Consumer;
use crate::ledger::{Ledger, Source};
use crate::refusal::{CHANNEL_ERROR, NOT_FOUND, NOT_IMPLEMENTED, PRECONDITION_FAILED, unexpected};
use crate::transaction::{Transaction, not_transactional};
use futures::future::join_all;
use mq_amqp_wire::Method;
use mq_broker::amqp::Refusal;
use mq_broker::queues::Verdict;
use mq_types::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An open channel.
pub(crate) struct Channel {
    pub(crate) ledger: Arc<Ledger>,
    /// By their tags.
    pub(crate) consumers: BTreeMap<String, Consumer>,
    /// What holds the locks of `basic.get`, by the ids of the topic and the queue.
    pub(crate) holders: BTreeMap<(TopicId, u64), Arc<Source>>,
    /// What an empty name of a queue stands for.
    pub(crate) last_queue: Option<String>,
    /// The number of the last message that was published; `None`: the client wants no confirms.
    pub(crate) published_count: Option<u64>,
    /// `None`: the client has not selected transactions.
    pub(crate) transaction: Option<Transaction>,
    /// The prefetch of each consumer that begins from now on; 0: no limit.
    pub(crate) prefetch: u16,
    /// The prefetch of all consumers together; 0: no limit.
    shared_prefetch: u16,
    is_flowing: bool,
}

impl Channel {
    pub(crate) fn new(number: u16, client: Arc<Client>) -> Channel {
        Channel {
            ledger: Arc::new(Ledger::new(number, client)),
            consumers: BTreeMap::new(),
            holders: BTreeMap::new(),
            last_queue: None,
            published_count: None,
            transaction: None,
            prefetch: 0,
            shared_prefetch: 0,
            is_flowing: true,
        }
    }

    /// Handles a method that needs nothing of the broker.
    pub(crate) fn answer(&mut self, request: &Method, acks: &mut Acks) -> Result<Option<Method>, Refusal> {
        Ok(match *request {
            Method::ChannelOpen => return Err(CHANNEL_ERROR.because("second 'channel.open' seen")),
            Method::ChannelFlow { active } => {
                self.is_flowing = active;
                self.share_credit();
                Some(Method::ChannelFlowOk { active })
            }
            Method::BasicQos { prefetch_size: size @ 1.., .. } => {
                return Err(NOT_IMPLEMENTED.because(format_args!("prefetch_size!=0 ({size})")));
            }
            Method::BasicQos { prefetch_count, global, .. } => {
                *(if global { &mut self.shared_prefetch } else { &mut self.prefetch }) = prefetch_count;
                self.share_credit();
                Some(Method::BasicQosOk)
            }
            Method::BasicRecover { requeue } | Method::BasicRecoverAsync { requeue } => {
                if !requeue {
                    return Err(NOT_IMPLEMENTED.because("requeue=false"));
                }
                self.ledger.recover(Verdict::Release, acks);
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
                self.ledger.select_transactions();
                Some(Method::TxSelectOk)
            }
            Method::TxRollback => {
                *self.transaction.as_mut().ok_or_else(not_transactional)? = Transaction::default();
                self.ledger.roll_back();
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

    /// Tells each consumer how many records it may hold. A shared prefetch is divided evenly, with at least one for
    /// each: their queues have different leaders, which cannot draw on one count.
    pub(crate) fn share_credit(&self) {
        let share = match usize::from(self.shared_prefetch) {
            0 => u16::MAX,
            shared => (shared / self.consumers.len().max(1)).max(1) as u16,
        };
        self.consumers.values().for_each(|consumer| consumer.allow(self.is_flowing.then_some(share)));
    }

    /// Forgets a consumer whose task has ended.
    pub(crate) fn forget_consumer(&mut self, tag: &str) {
        self.consumers.remove(tag);
        self.share_credit();
    }

    /// Ends holders that hold nothing, and fails if the client has kept a delivery for too long.
    pub(crate) fn tick(&mut self) -> Result<(), Refusal> {
        self.holders.retain(|_, source| Arc::strong_count(source) > 1);
        self.ledger.check_in_time()
    }

    /// Ends the consumers, and gives back what the client has not acknowledged.
    pub(crate) async fn release(&mut self, client: &Client) {
        join_all(std::mem::take(&mut self.consumers).into_values().map(|it| it.cancel(client))).await;
        if let Some(transaction) = &self.transaction {
            transaction.until_committed().await;
        }
        self.holders.clear();
        join_all(self.ledger.take_sources().iter().map(|source| source.subscription.close())).await;
    }
}
