//! The deliveries of a channel: gives each its tag, and remembers its lock until the client acknowledges it.

use crate::acks::Acks;
use crate::client::Client;
use crate::memory::DELIVERY_BYTES;
use crate::outbox::Permits;
use crate::running_clock::RunningClock;
use mq_amqp_wire::{Method, Table, Value, write_content, write_method};
use mq_broker::amqp::QueueType;
use mq_broker::queues::{Ack, Delivery, Token, Verdict};
use mq_broker::{Locked, QueuePartition, Subscription};
use mq_exchanges::refusal::{PRECONDITION_FAILED, Refusal};
use mq_exchanges::{AmqpQueue, Message};
use mq_port::{FollowedPartitions, StatePermit};
use mq_types::batch::Record;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit};

/// About what the frames of a delivery take besides its record.
const DELIVERY_OVERHEAD_BYTES: usize = 128;

/// About what a delivery takes besides its record. The queue's name is the routing key of a record without a key.
pub(crate) fn overhead_bytes(tag: &str, queue: &str) -> usize {
    DELIVERY_OVERHEAD_BYTES + tag.len() + queue.len()
}

/// The subscription that holds a channel's locks in a queue. Outlives its consumer until all deliveries are acknowledged.
pub(crate) struct LockHolder {
    pub(crate) subscription: Subscription,
    pub(crate) queue: AmqpQueue,
    pub(crate) _followed: FollowedPartitions,
    pub(crate) _memory: StatePermit,
}

impl LockHolder {
    /// Identifies a subscription, as a key for maps.
    pub(crate) fn address(holder: &Arc<LockHolder>) -> usize {
        Arc::as_ptr(holder).addr()
    }
}

/// What the deliveries of one pull have in common.
pub(crate) struct Pull {
    pub(crate) holder: Arc<LockHolder>,
    pub(crate) from: QueuePartition,
    lock_ms: u32,
    /// By the channel's [`RunningClock`].
    expires_at: Instant,
}

/// A delivery that the client has yet to acknowledge.
pub(crate) enum Unacked {
    Lock(Arc<Pull>, Token),
    /// A record of a stream, which only takes a place in its consumer's prefetch.
    Place {
        _permit: OwnedSemaphorePermit,
    },
}

/// A message on its way to the client.
pub(crate) struct Outgoing {
    pub(crate) message: Message,
    pub(crate) is_redelivered: bool,
    /// `None`: the client sends no ack.
    pub(crate) held: Option<Unacked>,
}

/// Why messages are sent.
#[derive(Clone, Copy)]
pub(crate) enum DeliveryKind<'a> {
    /// For the consumer with this tag.
    Consumer(&'a str),
    /// For `basic.get`, which has left so many in the queue.
    Get(u32),
}

/// The deliveries of one channel.
pub(crate) struct UnackedDeliveries {
    pub(crate) channel: u16,
    pub(crate) client: Arc<Client>,
    entries: Mutex<Entries>,
    /// False while the client has paused the channel.
    is_flowing: AtomicBool,
    resumed: Notify,
}

#[derive(Default)]
struct Entries {
    last_tag: u64,
    held: BTreeMap<u64, Unacked>,
    /// What the open transaction has settled. `None`: the channel has no transactions.
    uncommitted: Option<Vec<TxAck>>,
    /// No lock expires before this.
    check_at: Option<Instant>,
    clock: RunningClock,
    /// For the deliveries in `held` and `uncommitted`.
    memory: Option<StatePermit>,
}

/// An ack, nack or reject that waits for its transaction's commit.
struct TxAck {
    tag: u64,
    held: Unacked,
    verdict: Verdict,
}

impl Entries {
    /// Gives back the memory of the deliveries that are settled.
    fn release_memory(&mut self) {
        let held_count = self.held.len() + self.uncommitted.as_ref().map_or(0, Vec::len);
        if let Some(memory) = &mut self.memory {
            memory.shrink(held_count * DELIVERY_BYTES);
        }
    }

    /// The pull of each lock that the channel holds.
    fn pulls(&self) -> impl Iterator<Item = &Pull> {
        let uncommitted = self.uncommitted.iter().flatten().map(|ack| &ack.held);
        self.held.values().chain(uncommitted).filter_map(Unacked::pull)
    }
}

impl UnackedDeliveries {
    pub(crate) fn new(channel: u16, client: Arc<Client>) -> UnackedDeliveries {
        let (entries, resumed) = Default::default();
        UnackedDeliveries { channel, client, entries, is_flowing: AtomicBool::new(true), resumed }
    }

    pub(crate) fn has_unacknowledged(&self) -> bool {
        !self.entries.lock().held.is_empty()
    }

    pub(crate) fn unacknowledged_count(&self) -> usize {
        self.entries.lock().held.len()
    }

    pub(crate) fn is_flowing(&self) -> bool {
        self.is_flowing.load(Ordering::SeqCst)
    }

    /// Pauses the deliveries to consumers, or lets them go on. Returns whether that is a change.
    pub(crate) fn set_flowing(&self, is_flowing: bool) -> bool {
        let was_flowing = self.is_flowing.swap(is_flowing, Ordering::SeqCst);
        if is_flowing {
            self.resumed.notify_waiters();
        }
        was_flowing != is_flowing
    }

    /// Waits while the client has paused the channel.
    pub(crate) async fn until_flowing(&self) {
        while !self.is_flowing() {
            let resumed = self.resumed.notified();
            if !self.is_flowing() {
                resumed.await;
            }
        }
    }

    /// Sends the records of a pull. `unacknowledged` is their memory until the client's acks; `None`: it sends none, and
    /// the records are settled.
    pub(crate) fn send_locked(
        &self,
        kind: DeliveryKind<'_>,
        holder: &Arc<LockHolder>,
        locked: &Locked,
        records: &[(Delivery, Record)],
        unacknowledged: Option<StatePermit>,
        permits: Permits,
    ) {
        let no_ack = unacknowledged.is_none();
        let Locked { ref from, lock_ms, .. } = *locked;
        let now = self.entries.lock().clock.read(Instant::now());
        let expires_at = now + Duration::from_millis(lock_ms.into());
        let pull = Arc::new(Pull { holder: Arc::clone(holder), from: from.clone(), lock_ms, expires_at });
        let outgoing = records.iter().map(|(delivery, record)| {
            let mut message = Message::of_record(record, &holder.queue.name, holder.queue.stamp);
            self.client.broker.count_dropped_fields(message.dropped_count(record));
            if holder.queue.kind == QueueType::Quorum && delivery.is_redelivered {
                set_counts(message.properties.headers.get_or_insert_default(), delivery);
            }
            let held = (!no_ack).then(|| Unacked::Lock(Arc::clone(&pull), delivery.token));
            Outgoing { message, is_redelivered: delivery.is_redelivered, held }
        });
        self.send(kind, outgoing, locked.size_bytes(), unacknowledged, permits);
        if no_ack {
            let tokens = records.iter().map(|(delivery, _)| delivery.token).collect();
            drop(holder.subscription.acknowledge(from, Ack::new(Verdict::Accept, tokens)));
        } else {
            let check_at = &mut self.entries.lock().check_at;
            *check_at = Some(check_at.map_or(expires_at, |at| at.min(expires_at)));
        }
    }

    /// Sends messages that have about `size_bytes` together. `unacknowledged` is the memory of those that are held.
    pub(crate) fn send(
        &self,
        kind: DeliveryKind<'_>,
        outgoing: impl ExactSizeIterator<Item = Outgoing>,
        size_bytes: usize,
        unacknowledged: Option<StatePermit>,
        permits: Permits,
    ) {
        // Locked throughout, so that tags go out in their order.
        let mut entries = self.entries.lock();
        self.client.outbox.send_messages(permits, |out| {
            out.reserve(size_bytes + outgoing.len() * DELIVERY_OVERHEAD_BYTES);
            for Outgoing { message, is_redelivered: redelivered, held } in outgoing {
                entries.last_tag += 1;
                let delivery_tag = entries.last_tag;
                let Message { exchange, routing_key, properties, body } = message;
                let method = match kind {
                    DeliveryKind::Consumer(tag) => {
                        let consumer_tag = tag.to_owned();
                        Method::BasicDeliver {
                            consumer_tag,
                            delivery_tag,
                            redelivered,
                            exchange,
                            routing_key,
                        }
                    }
                    DeliveryKind::Get(messages) => {
                        Method::BasicGetOk { delivery_tag, redelivered, exchange, routing_key, messages }
                    }
                };
                write_method(out, self.channel, &method);
                write_content(out, self.channel, &properties, &body, self.client.negotiated.frame_bytes_max);
                entries.held.extend(held.map(|held| (delivery_tag, held)));
            }
        });
        if let Some(more) = unacknowledged {
            match &mut entries.memory {
                Some(memory) => memory.merge(more),
                None => entries.memory = Some(more),
            }
            entries.release_memory();
        }
    }

    /// Passes the client's verdict on, or keeps it for the commit. With `multiple` it is for all deliveries up to the
    /// tag, or with tag 0 for all.
    pub(crate) fn settle(
        &self,
        tag: u64,
        multiple: bool,
        verdict: Verdict,
        acks: &mut Acks,
    ) -> Result<(), Refusal> {
        let mut entries = self.entries.lock();
        let Entries { held, uncommitted, .. } = &mut *entries;
        let mut add = |(tag, held): (u64, Unacked)| match uncommitted {
            Some(uncommitted) => uncommitted.push(TxAck { tag, held, verdict }),
            None => held.settle(verdict, acks),
        };
        match (tag, multiple) {
            (0, true) => std::mem::take(held).into_iter().for_each(add),
            (_, true) if held.contains_key(&tag) => held.extract_if(..=tag, |_, _| true).for_each(add),
            _ => add(held
                .remove_entry(&tag)
                .ok_or_else(|| PRECONDITION_FAILED.because(format_args!("unknown delivery tag {tag}")))?),
        }
        entries.release_memory();
        Ok(())
    }

    /// Gives back all deliveries without a verdict. That is no part of a transaction.
    pub(crate) fn recover(&self, verdict: Verdict, acks: &mut Acks) {
        let mut entries = self.entries.lock();
        std::mem::take(&mut entries.held).into_values().for_each(|held| held.settle(verdict, acks));
        entries.release_memory();
    }

    /// From now on, verdicts wait for [`UnackedDeliveries::commit`].
    pub(crate) fn select_transactions(&self) {
        self.entries.lock().uncommitted.get_or_insert_default();
    }

    /// Passes on the verdicts of the open transaction.
    pub(crate) fn commit(&self, acks: &mut Acks) {
        let mut entries = self.entries.lock();
        for TxAck { held, verdict, .. } in entries.uncommitted.iter_mut().flat_map(std::mem::take) {
            held.settle(verdict, acks);
        }
        entries.release_memory();
    }

    /// Forgets the verdicts of the open transaction. Their deliveries stay with the client.
    pub(crate) fn roll_back(&self) {
        let Entries { held, uncommitted, .. } = &mut *self.entries.lock();
        held.extend(uncommitted.iter_mut().flat_map(std::mem::take).map(|it| (it.tag, it.held)));
    }

    /// Fails if a lock has expired. Its record goes to other consumers, and closing the channel is how AMQP says so.
    pub(crate) fn check_in_time(&self) -> Result<(), Refusal> {
        let mut entries = self.entries.lock();
        let now = entries.clock.read(Instant::now());
        if entries.check_at.is_none_or(|at| at > now) {
            return Ok(());
        }
        let first = entries.pulls().min_by_key(|pull| pull.expires_at);
        if let Some(pull) = first.filter(|pull| pull.expires_at <= now) {
            return Err(PRECONDITION_FAILED.because(format_args!(
                "delivery acknowledgement on channel {} timed out. Timeout value used: {} ms. This timeout value can \
                 be configured with the argument x-consumer-timeout, a policy, or amqp.consumer_timeout",
                self.channel, pull.lock_ms
            )));
        }
        entries.check_at = first.map(|pull| pull.expires_at);
        Ok(())
    }

    /// Forgets all deliveries. Returns what holds their locks, by [`LockHolder::address`].
    pub(crate) fn take_holders(&self) -> BTreeMap<usize, Arc<LockHolder>> {
        let (entries, mut holders) = (std::mem::take(&mut *self.entries.lock()), BTreeMap::new());
        for Pull { holder, .. } in entries.pulls() {
            holders.entry(LockHolder::address(holder)).or_insert_with(|| Arc::clone(holder));
        }
        holders
    }
}

/// The headers by which a quorum queue tells how often a message was delivered before, and how often that has failed.
fn set_counts(headers: &mut Table, delivery: &Delivery) {
    let failed_count = i64::from(delivery.token.attempts);
    headers.set("x-acquired-count", Value::I64((failed_count + i64::from(delivery.returns_count)).max(1)));
    if failed_count > 0 {
        headers.set("x-delivery-count", Value::I64(failed_count));
    }
}

impl Unacked {
    fn settle(self, verdict: Verdict, acks: &mut Acks) {
        if let Unacked::Lock(pull, token) = self {
            // A classic queue has a limit or a backoff only if an operator has set one, who wants it for nacks too.
            let is_failure = verdict == Verdict::Return && pull.holder.queue.kind != QueueType::Quorum;
            acks.add(pull, if is_failure { Verdict::Release } else { verdict }, token);
        }
    }

    fn pull(&self) -> Option<&Pull> {
        match self {
            Unacked::Lock(pull, _) => Some(pull),
            Unacked::Place { .. } => None,
        }
    }
}
