//! `tx.select`, `tx.commit` and `tx.rollback`: a channel keeps its messages and acks back until it commits.
//!
//! As in RabbitMQ, a commit is not atomic. Its acks are sent only when its messages are stored, so a worker that
//! acknowledges a job and publishes the result may do the job twice, but cannot lose it.

use crate::acks::Acks;
use crate::client::Client;
use crate::deliveries::UnackedDeliveries;
use crate::dispatcher::Dispatcher;
use crate::memory::table_bytes;
use crate::publishing::{MESSAGE_OVERHEAD_BYTES, return_or_discard};
use crate::refusal::{Ending, TX_COMMIT};
use bytes::Bytes;
use mq_amqp_wire::{Method, Properties};
use mq_exchanges::refusal::{PRECONDITION_FAILED, Refusal};
use mq_exchanges::{Message, Published, Routed};
use mq_port::StatePermit;
use std::sync::Arc;
use tokio::sync::SetOnce;

/// The messages of a channel's open transaction. Its acks are in the [`UnackedDeliveries`].
#[derive(Default)]
pub(crate) struct Transaction {
    messages: Vec<Uncommitted>,
    /// What the largest of their tables of headers takes when the commit decodes it.
    headers_bytes_max: usize,
    /// The outcome of the last commit, until the dispatcher has seen it.
    commit: Option<Arc<SetOnce<Result<(), Refusal>>>>,
}

struct Uncommitted {
    exchange: String,
    routing_key: String,
    /// As on the wire. A decoded table may be forty times as large.
    properties: Bytes,
    body: Bytes,
    routed: Routed,
    is_mandatory: bool,
    memory: StatePermit,
}

impl Transaction {
    /// Keeps a message for the commit. It goes to the queues that it is routed to now.
    pub(crate) fn add(
        &mut self,
        client: &Client,
        Message { exchange, routing_key, properties: decoded, body }: Message,
        routed: Routed,
        is_mandatory: bool,
    ) -> Result<(), Refusal> {
        let mut properties = Vec::new();
        decoded.write(&mut properties);
        let names_bytes = exchange.len() + routing_key.len() + routed.size_bytes();
        let size_bytes = MESSAGE_OVERHEAD_BYTES + names_bytes + properties.len() + body.len();
        let memory = client.memory.for_uncommitted(size_bytes)?;
        self.headers_bytes_max = self.headers_bytes_max.max(decoded.headers.as_ref().map_or(0, table_bytes));
        // Copied, because a slice would keep the whole buffer of its read.
        let body = Bytes::copy_from_slice(&body);
        let properties = properties.into_boxed_slice().into();
        self.messages.push(Uncommitted {
            exchange,
            routing_key,
            properties,
            body,
            routed,
            is_mandatory,
            memory,
        });
        Ok(())
    }

    /// Waits until no commit is under way.
    pub(crate) async fn until_committed(&self) {
        if let Some(commit) = &self.commit {
            commit.wait().await;
        }
    }
}

impl Dispatcher {
    /// Hands a transaction's messages to the broker. A task does the rest, so that other channels go on meanwhile, and
    /// their commits share a sync.
    pub(crate) async fn commit(&mut self, number: u16) -> Result<(), Refusal> {
        let channel = self.channels.get_mut(&number).expect("it is open");
        let transaction = channel.transaction.as_mut().ok_or_else(not_transactional)?;
        if !transaction.messages.is_empty()
            && let Err(error) = self.client.connection.fence.check(None).await
        {
            self.client.broker.count_rejection(&error);
            return Err(PRECONDITION_FAILED.because(error));
        }

        let _headers = self.client.memory.for_table(std::mem::take(&mut transaction.headers_bytes_max))?;
        let messages_bytes = transaction
            .messages
            .iter()
            .map(|it| it.properties.len() + it.body.len() + MESSAGE_OVERHEAD_BYTES)
            .sum();
        let mut waiting = self.client.pool.broker.memory().count_waiting(messages_bytes);
        let mut published = Vec::new();
        for uncommitted in std::mem::take(&mut transaction.messages) {
            let Uncommitted { exchange, routing_key, properties, body, routed, is_mandatory, memory } =
                uncommitted;
            let size_bytes = MESSAGE_OVERHEAD_BYTES + properties.len() + body.len();
            let properties = Properties::read(properties).expect("this broker has written them");
            let message = Message { exchange, routing_key, properties, body };
            let queued = self.client.host.publish_routed(&message, &routed).await?;
            if !routed.has_queues() && queued.is_unroutable(is_mandatory) {
                return_or_discard(&self.client, number, message, size_bytes, is_mandatory).await?;
            }
            waiting.release(size_bytes - MESSAGE_OVERHEAD_BYTES);
            published.push((queued, memory));
        }
        let (deliveries, outcome) = (Arc::clone(&channel.deliveries), Arc::new(SetOnce::new()));
        transaction.commit = Some(Arc::clone(&outcome));
        self.commits.spawn(async move {
            let _ = outcome.set(complete(&deliveries, published).await);
            drop(waiting);
            number
        });
        Ok(())
    }

    /// Waits for the channel's commit, if it has one under way.
    pub(crate) async fn finish_commit(&mut self, number: u16) -> Result<(), Ending> {
        if let Some(transaction) = self.channels.get(&number).and_then(|it| it.transaction.as_ref()) {
            transaction.until_committed().await;
        }
        self.check_commit(number).await
    }

    /// Closes the channel if its commit has failed.
    pub(crate) async fn check_commit(&mut self, number: u16) -> Result<(), Ending> {
        let transaction = self.channels.get_mut(&number).and_then(|it| it.transaction.as_mut());
        let commit = transaction.and_then(|it| it.commit.take_if(|commit| commit.initialized()));
        match commit.and_then(|commit| commit.get().cloned()) {
            Some(Err(refusal)) => self.refuse(number, refusal, TX_COMMIT).await,
            _ => Ok(()),
        }
    }
}

/// Waits for a commit's messages, then sends its acks, and answers when those are durable too.
async fn complete(
    deliveries: &UnackedDeliveries,
    published: Vec<(Published, StatePermit)>,
) -> Result<(), Refusal> {
    let partial = || PRECONDITION_FAILED.because("partial tx completion");
    let mut is_stored = true;
    for (published, _memory) in published {
        is_stored &= deliveries.client.outcome(&published).await.is_ok();
    }
    if !is_stored {
        return Err(partial());
    }
    let mut acks = Acks::default();
    deliveries.commit(&mut acks);
    acks.send();
    acks.until_answered().await;
    if acks.has_failed() {
        return Err(partial());
    }
    deliveries.client.outbox.send(deliveries.channel, &Method::TxCommitOk);
    Ok(())
}

pub(crate) fn not_transactional() -> Refusal {
    PRECONDITION_FAILED.because("channel is not transactional")
}
