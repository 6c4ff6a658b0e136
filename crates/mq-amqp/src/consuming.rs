//! `basic.consume`, `basic.cancel` and `basic.get`.

use crate::channel::Channel;
use crate::client::Client;
use crate::consumer::{ConsumeArguments, Consumer, Ended, Source, credit, held_max, read};
use crate::deliveries::{DeliveryKind, LockHolder};
use crate::outbox::Permits;
use crate::refusal::{of_consumer, unexpected};
use crate::replies::DIRECT_REPLY_TO;
use crate::stream::StreamReader;
use mq_amqp_wire::{Method, Table, Value};
use mq_broker::SubscribeOptions;
use mq_broker::amqp::{CONSUMER_TIMEOUT, QueueType};
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::queues::Role;
use mq_exchanges::AmqpQueue;
use mq_exchanges::refusal::{NOT_ALLOWED, NOT_IMPLEMENTED, PRECONDITION_FAILED, Refusal};
use mq_port::{FollowedPartitions, StatePermit};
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
        let address = is_for_replies.then(|| client.host.open_reply_address());
        let queue = match &address {
            Some(address) => address.name().to_owned(),
            None => self.queue_name(&queue)?,
        };
        let mut requested = ConsumeArguments {
            tag: tag.clone(),
            queue,
            no_ack,
            is_exclusive: exclusive,
            prefetch: self.prefetch.of_new(),
            is_for_replies,
        };
        let source = match address {
            Some(address) => {
                Source::Replies(address, client.memory.for_consumer(1, requested.names_bytes())?)
            }
            None => self.open_source(client, &requested, &arguments).await?,
        };
        // A stream locks nothing, so it cannot draw on the shared credit.
        if let Source::Stream(_) = source {
            requested.prefetch = held_max(requested.prefetch).min(held_max(self.shared_prefetch));
        }
        if !no_wait {
            client.outbox.send(self.deliveries.channel, &Method::BasicConsumeOk { consumer_tag: tag });
        }
        self.add_consumer(Consumer::start(Arc::clone(&self.deliveries), source, requested, tasks));
        Ok(())
    }

    fn add_consumer(&mut self, consumer: Consumer) {
        let had_common_prefetch = self.prefetch.of_all().is_some();
        match self.prefetch.consumer_begins() {
            Some(prefetch) => {
                self.consumers.values_mut().for_each(|running| running.requested.prefetch = prefetch);
            }
            None if had_common_prefetch => self.update_credit(),
            None => {}
        }
        consumer.allow(self.deliveries.is_flowing(), consumer.requested.prefetch);
        let tag = consumer.requested.tag.clone();
        if consumer.requested.is_for_replies {
            self.reply_tag = Some(tag.clone());
        }
        self.consumers.insert(tag, Box::new(consumer));
    }

    async fn open_source(
        &self,
        client: &Client,
        requested: &ConsumeArguments,
        arguments: &Table,
    ) -> Result<Source, Refusal> {
        let is_exclusive = requested.is_exclusive;
        let queue = client.host.queue(&requested.queue).await?;
        client.host.check_consumer(&queue, is_exclusive, arguments)?;
        let memory =
            client.memory.for_consumer(queue.queue.topic.partitions.len(), requested.names_bytes())?;
        if queue.kind == QueueType::Stream {
            let reader = StreamReader::open(client, &queue, arguments, memory).await?;
            return Ok(Source::Stream(Box::new(reader)));
        }
        let options = SubscribeOptions {
            pull_records_max: u64::MAX,
            // Known to the leader before the client has its answer, or a message that cannot wait would be dropped.
            credit: credit(self.deliveries.is_flowing(), requested.no_ack, requested.prefetch),
            lock_ms: lock_ms(client, &queue, arguments)?,
            role: if is_exclusive { Role::Exclusive } else { Role::Subscriber },
            label: format!("{} {}", client.connection.client_name(), requested.tag),
            priority: priority(&queue, arguments),
            is_auto_ack: requested.no_ack,
            worker: None,
            shared_credit: (!requested.no_ack).then(|| self.shared_credit.clone()),
        };
        let holder = subscribe(client, queue, options, memory).await;
        Ok(Source::Queue(holder.map_err(|error| of_consumer(&error, &client.describe(&requested.queue)))?))
    }

    /// Answers `basic.get`.
    pub(crate) async fn get(&mut self, client: &Client, name: &str, no_ack: bool) -> Result<(), Refusal> {
        let name = self.queue_name(name)?;
        let queue = client.host.queue(&name).await?;
        if queue.kind == QueueType::Stream {
            let queue = client.describe(&name);
            return Err(
                NOT_IMPLEMENTED.because(format_args!("basic.get not supported by stream queues {queue}"))
            );
        }
        let unacknowledged = (!no_ack).then(|| client.memory.for_get()).transpose()?;
        let holder = self.holder(client, queue).await?;
        let got = self.get_from(client, &holder, unacknowledged).await;
        got.map_err(|error| of_consumer(&error, &client.describe(&name)))
    }

    /// What holds the locks of this channel's gets from a queue.
    async fn holder(&mut self, client: &Client, queue: AmqpQueue) -> Result<Arc<LockHolder>, Refusal> {
        let new = match self.holders.entry((queue.queue.topic.id, queue.queue.id)) {
            Entry::Occupied(known) => return Ok(Arc::clone(known.get())),
            Entry::Vacant(new) => new,
        };
        let memory = client.memory.for_consumer(queue.queue.topic.partitions.len(), queue.name.len())?;
        let options = SubscribeOptions {
            role: Role::Holder,
            lock_ms: lock_ms(client, &queue, &Table::default())?,
            label: format!("{} basic.get", client.connection.client_name()),
            ..SubscribeOptions::default()
        };
        let described = client.describe(&queue.name);
        let holder = subscribe(client, queue, options, memory).await;
        Ok(Arc::clone(new.insert(holder.map_err(|error| of_consumer(&error, &described))?)))
    }

    async fn get_from(
        &self,
        client: &Client,
        holder: &Arc<LockHolder>,
        unacknowledged: Option<StatePermit>,
    ) -> Result<(), Error> {
        client.broker.wait_for_quota(Meter::BytesOut).await;
        if let Some(locked) = holder.subscription.get().await? {
            let (records, memory) = read(client, holder, &locked, "").await;
            if !records.is_empty() {
                let left = DeliveryKind::Get(locked.ready_count.try_into().unwrap_or(u32::MAX));
                let permits = Permits { _memory: memory, _turn: None };
                self.deliveries.send_locked(left, holder, &locked, &records, unacknowledged, permits);
                return Ok(());
            }
        }
        client.outbox.send(self.deliveries.channel, &Method::BasicGetEmpty);
        Ok(())
    }

    /// Stops all deliveries, because the channel is about to be closed.
    pub(crate) fn halt_consumers(&self) {
        self.consumers.values().for_each(|consumer| consumer.halt());
    }
}

/// As in RabbitMQ, a classic queue chooses its single active consumer without regard to priorities.
fn priority(queue: &AmqpQueue, arguments: &Table) -> i32 {
    let priority = arguments.get("x-priority").and_then(Value::as_i64);
    let priority =
        priority.filter(|_| queue.kind == QueueType::Quorum || !queue.queue.config().has_single_consumer);
    priority.map_or(0, |priority| priority.clamp(i32::MIN.into(), i32::MAX.into()) as i32)
}

/// How long the consumer's locks last; 0: as long as the queue says.
fn lock_ms(client: &Client, queue: &AmqpQueue, arguments: &Table) -> Result<u32, Refusal> {
    let Some(timeout) = arguments.get(CONSUMER_TIMEOUT) else {
        // With 0, a policy that the queue gets later reaches this consumer too.
        let default_ms = u32::try_from(client.consumer_timeout.as_millis()).unwrap_or(u32::MAX);
        let is_changed = queue.has_default_timeout && default_ms != queue.queue.config().lock_ms;
        return Ok(if is_changed { default_ms } else { 0 });
    };
    let ms = Value::as_i64(timeout).and_then(|ms| u32::try_from(ms.min(u32::MAX.into())).ok());
    ms.ok_or_else(|| PRECONDITION_FAILED.because("invalid arg 'x-consumer-timeout': expected milliseconds"))
}

async fn subscribe(
    client: &Client,
    queue: AmqpQueue,
    options: SubscribeOptions,
    memory: StatePermit,
) -> Result<Arc<LockHolder>, Error> {
    let mut followed = FollowedPartitions::default();
    client.budget.follow(queue.queue.topic.partitions.len(), &mut followed)?;
    let subscription = client.broker.queues().subscribe(vec![queue.queue.clone()], options).await?;
    Ok(Arc::new(LockHolder { subscription, queue, _followed: followed, _memory: memory }))
}
