//! `basic.consume`, `basic.cancel` and `basic.get`.

use crate::channel::Channel;
use crate::connection::Client;
use crate::consumer::{Consumer, Ended, Feed, Wishes, read};
use crate::ledger::{Occasion, Source};
use crate::outbox::Charge;
use crate::refusal::{NOT_ALLOWED, NOT_IMPLEMENTED, PRECONDITION_FAILED, of_consumer, unexpected};
use crate::replies::{DIRECT_REPLY_TO, declare_reply_queue};
use crate::stream::Cursor;
use mq_amqp_wire::{Method, Table, Value};
use mq_broker::amqp::{AmqpQueue, Refusal};
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::queues::Role;
use mq_broker::{Credit, SubscribeOptions};
use mq_port::FollowedPartitions;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use tokio::task::JoinSet;

impl Channel {
    /// Answers `basic.consume`, and starts the consumer's task.
    pub(crate) async fn consume(
        &mut self,
        client: &Client,
        request: Method,
        tasks: &mut JoinSet<Option<Ended>>,
    ) -> Result<(), Refusal> {
        let Method::BasicConsume { queue, consumer_tag, no_ack, exclusive, no_wait, arguments, .. } = request
        else {
            return Err(unexpected(&request));
        };
        let tag = match consumer_tag.is_empty() {
            true => format!("amq.ctag-{}", uuid::Uuid::new_v4().simple()),
            false => consumer_tag,
        };
        if self.consumers.contains_key(&tag) {
            return Err(NOT_ALLOWED.because(format_args!("attempt to reuse consumer tag '{tag}'")));
        }
        let is_for_replies = queue == DIRECT_REPLY_TO;
        if is_for_replies {
            self.check_reply_consumer(no_ack)?;
        }
        let (name, feed) = match is_for_replies.then(|| client.host.open_reply_address()).flatten() {
            Some(address) => (address.name().to_owned(), Feed::Replies(address)),
            None => {
                let name = if is_for_replies {
                    declare_reply_queue(client).await?
                } else {
                    self.queue_name(&queue)?
                };
                let feed = open_feed(client, &name, &tag, exclusive, &arguments).await?;
                (name, feed)
            }
        };
        if !no_wait {
            client.outbox.send(self.ledger.channel, &Method::BasicConsumeOk { consumer_tag: tag.clone() });
        }
        let wishes =
            Wishes { tag: tag.clone(), queue: name, no_ack, prefetch: self.prefetch, is_for_replies };
        self.consumers.insert(tag, Consumer::start(Arc::clone(&self.ledger), feed, wishes, tasks));
        self.share_credit();
        Ok(())
    }

    /// Ends a consumer's deliveries. Those that the client has got can still be acknowledged.
    pub(crate) async fn cancel(&mut self, client: &Client, tag: &str) {
        if let Some(consumer) = self.consumers.remove(tag) {
            consumer.cancel(client).await;
            self.share_credit();
        }
    }

    /// Answers `basic.get`.
    pub(crate) async fn get(&mut self, client: &Client, name: &str, no_ack: bool) -> Result<(), Refusal> {
        let name = self.queue_name(name)?;
        let queue = client.host.queue(&name).await?;
        if queue.is_stream {
            let queue = client.describe(&name);
            return Err(
                NOT_IMPLEMENTED.because(format_args!("basic.get not supported by stream queues {queue}"))
            );
        }
        self.get_from(client, queue, no_ack)
            .await
            .map_err(|error| of_consumer(&error, &client.describe(&name)))
    }

    async fn get_from(&mut self, client: &Client, queue: AmqpQueue, no_ack: bool) -> Result<(), Error> {
        let source = &*match self.holders.entry((queue.queue.topic.id, queue.queue.id)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(subscribe(client, queue, Role::Holder, 0, "basic.get").await?),
        };
        client.broker.wait_for_quota(Meter::BytesOut).await;
        if let Some(locked) = source.subscription.get().await? {
            let (records, memory) = read(client, source, &locked).await;
            if !records.is_empty() {
                let left = Occasion::Get(locked.ready_count.try_into().unwrap_or(u32::MAX));
                let charge = Charge { _memory: memory, _turn: None };
                self.ledger.send_locked(left, (source, &locked), &records, no_ack, charge);
                return Ok(());
            }
        }
        client.outbox.send(self.ledger.channel, &Method::BasicGetEmpty);
        Ok(())
    }

    /// The channel is about to be closed.
    pub(crate) fn halt_consumers(&self) {
        self.consumers.values().for_each(crate::consumer::Consumer::halt);
    }
}

async fn open_feed(
    client: &Client,
    name: &str,
    tag: &str,
    is_exclusive: bool,
    arguments: &Table,
) -> Result<Feed, Refusal> {
    let queue = client.host.queue(name).await?;
    client.host.check_consumer(&queue, arguments)?;
    if queue.is_stream {
        return Ok(Feed::Stream(Cursor::open(client, &queue, arguments).await?));
    }
    let role = if is_exclusive { Role::Exclusive } else { Role::Subscriber };
    let source = subscribe(client, queue, role, lock_ms(arguments)?, tag).await;
    Ok(Feed::Queue(source.map_err(|error| of_consumer(&error, &client.describe(name)))?))
}

/// How long the consumer's locks last; 0: as long as the queue says.
fn lock_ms(arguments: &Table) -> Result<u32, Refusal> {
    let Some(timeout) = arguments.get("x-consumer-timeout") else { return Ok(0) };
    let ms = Value::as_i64(timeout).and_then(|ms| u32::try_from(ms).ok());
    ms.ok_or_else(|| PRECONDITION_FAILED.because("invalid arg 'x-consumer-timeout': expected milliseconds"))
}

/// Begins without credit, so that nothing is locked before the client has its answer.
async fn subscribe(
    client: &Client,
    queue: AmqpQueue,
    role: Role,
    lock_ms: u32,
    tag: &str,
) -> Result<Arc<Source>, Error> {
    let mut followed = FollowedPartitions::default();
    client.budget.follow(queue.queue.topic.partitions.len(), &mut followed)?;
    let options =
        SubscribeOptions { credit: Credit::NONE, lock_ms, role, label: tag.to_owned(), ..Default::default() };
    let subscription = client.broker.subscribe(vec![queue.queue.clone()], options).await?;
    Ok(Arc::new(Source { subscription, queue, _followed: followed }))
}
