//! The calls that check no permission, for `mq-exchanges` alone.
//!
//! Rules for AMQP name exchanges and queues: whoever may write to an exchange reaches the topics behind it. So the
//! exchanges check the client's permission by that name, and then act with these calls.

use super::delay::Delay;
use super::delayed_messages::DelayedMessages;
use super::exchange_calls::ExchangeCalls;
use crate::api::Error;
use crate::broker::Broker;
use crate::queueing::{Publisher, Queues};
use crate::{BrokerSession, Oversize, QueuePartition, Receipt, ResolvedQueue};
use mq_auth::{Meter, Session};
use mq_model::controller::QueueAction;
use mq_model::image::{Image, Topic};
use mq_model::queues::{ConsumerId, Operation, Summary};
use mq_node::forward::{Caller, Leader};
pub use mq_peer::wire::call::{DirectReply, ReplyMessage};
use mq_types::batch::NewRecord;
use mq_types::{BrokerId, QuorumId, Term};
use prometheus_client::metrics::counter::Counter;
use std::sync::Arc;

/// A broker that checks no permission, and charges a quota only when asked to. The handle does not keep the broker running.
#[derive(Clone)]
pub struct TrustedBroker {
    queues: Arc<Queues>,
    unroutable: Counter,
}

impl Broker {
    /// Makes what `build` returns the broker's exchanges. Nobody else can get a [`TrustedBroker`].
    ///
    /// # Panics
    /// The broker has exchanges already.
    pub fn attach_exchanges<T: ExchangeCalls + 'static>(
        &self,
        build: impl FnOnce(TrustedBroker) -> T,
    ) -> Arc<T> {
        let (queues, unroutable) = (Arc::clone(&self.parts.queues), self.parts.measured.unroutable.clone());
        let exchanges = Arc::new(build(TrustedBroker { queues, unroutable }));
        self.parts.queues.exchanges.attach(Arc::<T>::downgrade(&exchanges));
        exchanges
    }
}

impl TrustedBroker {
    /// The id of this broker.
    pub fn id(&self) -> BrokerId {
        self.queues.node.meta.broker_id
    }

    /// The whole cluster metadata, as this broker knows it now.
    pub fn image(&self) -> Arc<Image> {
        self.queues.node.images.current()
    }

    /// The other brokers that serve no clients, as far as this broker and those that answer it can tell.
    pub fn absent_brokers(&self) -> Vec<BrokerId> {
        let contacts = self.queues.node.peers.contacts();
        let is_present =
            |broker| contacts[&broker].is_serving() || contacts.values().any(|it| it.vouches_for(broker));
        contacts.keys().copied().filter(|broker| !is_present(*broker)).collect()
    }

    /// Whether this is another broker that does not answer this one. It is absent once the others agree.
    pub fn is_silent(&self, broker: BrokerId) -> bool {
        self.queues.node.peers.contacts().get(&broker).is_some_and(|contact| !contact.is_serving())
    }

    /// Whether this broker leads the controller.
    pub fn leads_controller(&self) -> bool {
        self.queues.node.views.view(QuorumId::CONTROLLER).is_some_and(|view| view.serving)
    }

    /// A new id for the owner of exclusive queues, and the only handle that may read those.
    pub fn new_owner(&self, client: &BrokerSession) -> (ConsumerId, BrokerSession) {
        let owner = self.queues.new_consumer_id();
        (owner, client.owning(owner))
    }

    /// Declares or changes queues, exchanges or bindings. The audit log names `client`.
    pub async fn change(
        &self,
        client: &Session,
        host: &str,
        name: &str,
        action: QueueAction,
    ) -> Result<(), Error> {
        self.queues.change_queues(&Caller::new(client.clone()), host, name, action).await
    }

    /// Deletes a queue with its messages. The audit log names `client`.
    pub async fn delete_queue(
        &self,
        client: &Session,
        host: &str,
        queue: &ResolvedQueue,
    ) -> Result<(), Error> {
        self.queues.delete_queue(&Caller::new(client.clone()), host, queue).await
    }

    /// Deletes a queue whose last consumer has ended. A durable backlog goes to the trash. The audit log names `client`.
    pub async fn delete_abandoned(
        &self,
        client: &Session,
        host: &str,
        queue: &ResolvedQueue,
    ) -> Result<(), Error> {
        Box::pin(self.queues.delete_abandoned(&Caller::new(client.clone()), host, queue)).await
    }

    /// Waits a while until the replicas of a new topic on this broker know their leaders.
    pub async fn wait_for_leaders(&self, topics: &[Arc<Topic>]) {
        self.queues.node.wait_for_leaders(topics).await;
    }

    /// The counts of a queue in one partition, with all records that were appended before the call.
    pub async fn summary(&self, client: &Session, of: &QueuePartition) -> Result<Box<Summary>, Error> {
        self.queues.call_queue(&Caller::new(client.clone()), of, Operation::DESCRIBE_AS_USE).await?.try_into()
    }

    /// Waits while a queue that is about to end passes its dead letters on. Returns whether it has none left.
    pub async fn wait_for_dead_letters(&self, client: &Session, queue: &ResolvedQueue) -> bool {
        queue.wait_for_dead_letters(&self.queues, &Caller::new(client.clone())).await
    }

    /// Charges a client's quota. A message counts once, however many queues get a copy of it.
    pub fn charge(&self, client: &Session, meter: Meter, size_bytes: usize) {
        crate::clients::quotas::charge(&self.queues.node, client, meter, size_bytes);
    }

    /// Queues a record for a partition, behind all earlier ones. Call [`Publisher::wait_for_room`] before.
    pub fn publish(
        &self,
        topic: &Arc<Topic>,
        partition: u32,
        record: &NewRecord<'_>,
        oversize: Oversize,
    ) -> Receipt {
        crate::queueing::publish(&self.queues, topic, partition, record, oversize)
    }

    /// The place in which messages wait that exchanges hold back.
    pub async fn delayed_messages(&self) -> DelayedMessages {
        DelayedMessages::open(&self.queues).await
    }

    /// Whether the user of a due message, which was published to `exchange`, may send it to this queue.
    pub fn may_reach(&self, image: &Image, delay: &Delay, exchange: &str, queue: &str) -> bool {
        delay.may_reach(&self.queues.node.security.authority, image, exchange, queue)
    }

    /// Says whether there is room for [`TrustedBroker::publish`].
    pub fn publisher(&self) -> &Publisher {
        &self.queues.publisher
    }

    /// Counts a message as discarded if its queue was full, and has made no dead letter of it.
    pub fn count_if_refused(&self, receipt: &Receipt) {
        self.queues.discards.count_if_refused(&self.queues, receipt);
    }

    /// Counts a message as discarded that has no queue, and is not returned.
    pub fn count_unroutable(&self) {
        self.unroutable.inc();
    }

    /// Sends a direct reply to another broker, behind the earlier ones. The second future says whether its address exists.
    pub async fn send_reply(
        &self,
        client: &Session,
        broker: BrokerId,
        reply: DirectReply,
    ) -> impl Future<Output = bool> + use<> {
        let to = Leader { broker, term: Term(0) };
        let sent = self.queues.node.forwarding.send(to, client, reply).await;
        async move {
            let Ok(sent) = sent else { return false };
            matches!(sent.await, Ok(true))
        }
    }
}
