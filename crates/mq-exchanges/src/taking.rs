//! Takes messages out of a queue for a client that has no channel, as the management API does.

use crate::host::VirtualHost;
use crate::message::Message;
use crate::refusal::{NOT_IMPLEMENTED, Refusal};
use mq_broker::amqp::QueueType;
use mq_broker::auth::Meter;
use mq_broker::queues::{Ack, Role, Token, Verdict};
use mq_broker::{QueuePartition, SubscribeOptions, Subscription};

/// Messages that are locked for a client. They are ready again when this is dropped.
pub struct HeldMessages {
    /// The messages, in the order of the queue.
    pub messages: Vec<TakenMessage>,
    locks: Vec<(QueuePartition, Token)>,
    subscription: Subscription,
}

/// A message of a queue.
pub struct TakenMessage {
    /// The message.
    pub message: Message,
    /// Whether it may have been delivered before.
    pub is_redelivered: bool,
    /// How many messages were still ready behind it.
    pub ready_count: u64,
}

impl HeldMessages {
    /// Locks the messages that are ready, up to `count_max`, and ends with the one that passes `bytes_max`.
    ///
    /// # Errors
    /// The client may not consume the queue, it does not exist, or it has no leader.
    pub async fn from_queue(
        host: &VirtualHost,
        name: &str,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<HeldMessages, Refusal> {
        let queue = host.queue(name).await?;
        if queue.kind == QueueType::Stream {
            let named = host.named("queue", name);
            return Err(
                NOT_IMPLEMENTED.because(format_args!("basic.get not supported by stream queues {named}"))
            );
        }
        host.session.wait_for_quota(Meter::BytesOut).await;
        let options = SubscribeOptions { role: Role::Holder, label: "get".to_owned(), ..Default::default() };
        let subscription = host.session.queues().subscribe(vec![queue.queue], options).await?;

        let mut taken = HeldMessages { messages: Vec::new(), locks: Vec::new(), subscription };
        let mut size_bytes = 0;
        while taken.messages.len() < count_max && size_bytes < bytes_max {
            let Some(locked) = taken.subscription.get().await? else { break };
            let Some((delivery, record)) = taken.subscription.read(&locked).await.pop() else { break };
            size_bytes += locked.size_bytes();
            taken.locks.push((locked.from, delivery.token));
            taken.messages.push(TakenMessage {
                message: Message::of_record(&record, name, queue.stamp),
                is_redelivered: delivery.is_redelivered,
                ready_count: locked.ready_count,
            });
        }
        Ok(taken)
    }

    /// Gives all messages one verdict, and waits until that is durable.
    ///
    /// # Errors
    /// The queue has no leader. Some messages may have got the verdict.
    pub async fn settle(self, verdict: Verdict) -> Result<(), Refusal> {
        let acknowledge =
            |(of, token): &(_, Token)| self.subscription.acknowledge(of, Ack::new(verdict, vec![*token]));
        futures::future::try_join_all(self.locks.iter().map(acknowledge)).await?;
        self.subscription.close().await;
        Ok(())
    }
}
