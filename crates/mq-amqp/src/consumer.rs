//! A consumer: a task that reads the records of a queue or a stream, and puts them into the outbox.

use crate::client::Client;
use crate::deliveries::{DeliveryKind, LockHolder, UnackedDeliveries, overhead_bytes};
use crate::memory::DELIVERY_BYTES;
use crate::outbox::Permits;
use crate::stream::StreamReader;
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::queues::{Ack, Delivery, Verdict};
use mq_broker::responses::SMALL_RESPONSE_BYTES;
use mq_broker::{Credit, Locked};
use mq_exchanges::ReplyAddress;
use mq_port::{COPIES, ResponsePermit, StatePermit};
use mq_types::batch::Record;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Pulls of one consumer that may wait in the outbox: one is written while the next is read.
const UNWRITTEN_PULLS_MAX_COUNT: usize = 2;
/// How often a large message that is held back looks for memory, or for the acks of its consumer.
const AHEAD_PAUSE: Duration = Duration::from_millis(25);
/// What is locked for a consumer without acks, and not sent yet. Other consumers cannot have it if the client is slow.
const NO_ACK_CREDIT: Credit = Credit { records: 4_096, bytes: 4 << 20 };
/// The credit for a prefetch of 0. It is finite because a queue's length limit and TTL spare the records for which there
/// is credit. It is below a connection's memory for deliveries, or one consumer would stall the others of its connection.
const NO_PREFETCH_CREDIT: Credit = Credit { records: 131_072, ..Credit::UNLIMITED };

/// What the client has asked for.
#[derive(Clone)]
pub(crate) struct ConsumeArguments {
    pub(crate) tag: String,
    pub(crate) queue: String,
    pub(crate) no_ack: bool,
    pub(crate) is_exclusive: bool,
    /// 0: the client sets no limit.
    pub(crate) prefetch: u16,
    pub(crate) is_for_replies: bool,
}

impl ConsumeArguments {
    pub(crate) fn names_bytes(&self) -> usize {
        self.tag.len() + self.queue.len()
    }
}

/// How many deliveries of a stream a client with this prefetch may have without acknowledging them.
pub(crate) fn held_max(prefetch: u16) -> u16 {
    if prefetch == 0 { u16::MAX } else { prefetch }
}

/// How much a queue may lock for a consumer.
pub(crate) fn credit(is_flowing: bool, no_ack: bool, prefetch: u16) -> Credit {
    match (is_flowing, no_ack) {
        (false, _) => Credit::NONE,
        (true, true) => NO_ACK_CREDIT,
        (true, false) if prefetch == 0 => NO_PREFETCH_CREDIT,
        (true, false) => Credit { records: prefetch.into(), ..Credit::UNLIMITED },
    }
}

/// Where a consumer's records come from.
pub(crate) enum Source {
    Queue(Arc<LockHolder>),
    Stream(Box<StreamReader>),
    Replies(ReplyAddress, StatePermit),
}

/// A consumer that has ended by itself.
pub(crate) struct Ended {
    pub(crate) channel: u16,
    pub(crate) tag: String,
    pub(crate) queue: String,
    pub(crate) error: Error,
    pub(crate) stop: CancellationToken,
}

/// The handle by which a channel pauses and stops a consumer.
pub(crate) struct Consumer {
    pub(crate) requested: ConsumeArguments,
    /// `None` for a stream, and for replies.
    holder: Option<Arc<LockHolder>>,
    /// Closed when the task has ended.
    ended: oneshot::Receiver<()>,
    stop: CancellationToken,
}

/// What the task of a consumer owns.
pub(crate) struct Task {
    pub(crate) deliveries: Arc<UnackedDeliveries>,
    pub(crate) requested: ConsumeArguments,
    turns: Arc<Semaphore>,
    _ended: oneshot::Sender<()>,
}

impl Consumer {
    /// Starts the consumer's task.
    pub(crate) fn start(
        deliveries: Arc<UnackedDeliveries>,
        source: Source,
        requested: ConsumeArguments,
        tasks: &mut JoinSet<Option<Ended>>,
    ) -> Consumer {
        let ((ends, ended), stop) = (oneshot::channel(), CancellationToken::new());
        let holder = if let Source::Queue(holder) = &source { Some(Arc::clone(holder)) } else { None };
        let turns = Arc::new(Semaphore::new(UNWRITTEN_PULLS_MAX_COUNT));
        let task = Task { deliveries, requested: requested.clone(), turns, _ended: ends };
        tasks.spawn(task.run(source, stop.clone()));
        Consumer { requested, holder, ended, stop }
    }

    /// Lets the consumer go on with this prefetch, or pauses it.
    pub(crate) fn allow(&self, is_flowing: bool, prefetch: u16) {
        if let Some(holder) = &self.holder {
            holder.subscription.set_credit(credit(is_flowing, self.requested.no_ack, prefetch));
        }
    }

    /// Delivers nothing more. A client that closes discards what comes, and without acks that would be lost.
    pub(crate) fn halt(&self) {
        self.stop.cancel();
    }

    /// Returns when nothing more is delivered. The queue still counts the consumer.
    pub(crate) async fn stop(self) -> Option<Arc<LockHolder>> {
        self.stop.cancel();
        let _ = self.ended.await;
        self.holder
    }

    /// Returns when nothing more is delivered, and an auto-delete queue has gone with its last consumer.
    pub(crate) async fn cancel(self, client: &Client) {
        if let Some(holder) = self.stop().await {
            let subscribers_left = holder.subscription.cancel().await;
            client.host.consumer_ended(&holder.queue, subscribers_left).await;
        }
    }
}

impl Task {
    async fn run(self, source: Source, stop: CancellationToken) -> Option<Ended> {
        // Boxed, or each consumer would take the memory of the largest kind, twice.
        let error = match source {
            Source::Stream(reader) => stop.run_until_cancelled(Box::pin(reader.deliver(&self))).await?,
            Source::Replies(address, _memory) => {
                stop.run_until_cancelled(Box::pin(self.deliver_replies(&address))).await?
            }
            Source::Queue(holder) => {
                let mut unsent = None;
                let ended = stop.run_until_cancelled(Box::pin(self.deliver(&holder, &mut unsent))).await;
                if let Some(Locked { from, deliveries, .. }) = unsent {
                    let tokens = deliveries.iter().map(|delivery| delivery.token).collect();
                    drop(holder.subscription.acknowledge(&from, Ack::new(Verdict::Unsent, tokens)));
                }
                ended?
            }
        };
        let ConsumeArguments { tag, queue, .. } = self.requested;
        Some(Ended { channel: self.deliveries.channel, tag, queue, error, stop })
    }

    /// Delivers until the subscription fails. If this is cancelled, `unsent` has what is locked and not sent.
    async fn deliver(&self, holder: &Arc<LockHolder>, unsent: &mut Option<Locked>) -> Error {
        loop {
            let turn = self.next_turn().await;
            let locked = match unsent {
                Some(rest) => rest,
                None => match holder.subscription.next().await {
                    Ok(locked) => unsent.insert(locked),
                    Err(error) => return error,
                },
            };
            // Boxed, so that an idle consumer does not keep the memory for a read.
            Box::pin(self.send_some(holder, locked, turn)).await;
            unsent.take_if(|rest| rest.deliveries.is_empty());
        }
    }

    /// Sends as many of the records as there is memory for, and removes them from `locked`.
    async fn send_some(&self, holder: &Arc<LockHolder>, locked: &mut Locked, turn: OwnedSemaphorePermit) {
        let wanted_count = self.wait_for_client(locked).await;
        // Before the response's memory is taken: the dispatcher may need that to get to the frame that ends the wait.
        let (count, unacknowledged) = self.wait_for_room(wanted_count).await;
        let deliveries = locked.deliveries[..count].to_vec();
        let part = Locked { from: locked.from.clone(), deliveries, ..*locked };
        let (records, mut memory) = read(&self.deliveries.client, holder, &part, &self.requested.tag).await;
        // Only the frames wait for the client: the records are dropped when this function returns.
        memory.shrink(memory.size_bytes().min(frames_bytes(holder, &part, &self.requested.tag)));
        let kind = DeliveryKind::Consumer(&self.requested.tag);
        let permits = Permits { _memory: memory, _turn: Some(turn) };
        self.deliveries.send_locked(kind, holder, &part, &records, unacknowledged, permits);
        locked.deliveries.drain(..count);
    }

    /// Waits until some of these records may be sent, and returns how many.
    ///
    /// A blocking client does not read while it works on a message, and what is sent meanwhile stays in memory for that long.
    /// So while memory is scarce, nothing is read for a full socket, and a large message is not sent behind another one.
    async fn wait_for_client(&self, locked: &Locked) -> usize {
        let Client { budget, outbox, .. } = &*self.deliveries.client;
        let begun = Instant::now();
        loop {
            if budget.has_spare(COPIES * locked.size_bytes()) {
                return locked.deliveries.len();
            }
            outbox.until_messages_are_written().await;

            let mut size_bytes = 0;
            let small_count = (locked.deliveries.iter().map(|delivery| delivery.size_bytes as usize))
                .take_while(|delivery_bytes| {
                    size_bytes += delivery_bytes;
                    size_bytes <= SMALL_RESPONSE_BYTES
                })
                .count();
            if small_count > 0 {
                return small_count;
            }

            let may_be_busy = self.requested.no_ack || self.deliveries.has_unacknowledged();
            if !may_be_busy || budget.may_send_ahead(COPIES * size_bytes, begun.elapsed()) {
                return 1;
            }
            sleep(AHEAD_PAUSE).await;
        }
    }

    /// Waits until the client has read enough, and is within its quota.
    pub(crate) async fn next_turn(&self) -> OwnedSemaphorePermit {
        let turn = Arc::clone(&self.turns).acquire_owned().await.expect("the semaphore is never closed");
        self.deliveries.client.broker.wait_for_quota(Meter::BytesOut).await;
        turn
    }

    /// Waits until the channel is not paused, and may have more deliveries. Returns how many, from 1 to `wanted_count`,
    /// and their memory if the client acknowledges them.
    pub(crate) async fn wait_for_room(&self, wanted_count: usize) -> (usize, Option<StatePermit>) {
        let Client { memory, pool, .. } = &*self.deliveries.client;
        loop {
            self.deliveries.until_flowing().await;
            if self.requested.no_ack {
                return (wanted_count, None);
            }
            let permit = memory.for_deliveries(wanted_count, pool).await;
            if self.deliveries.is_flowing() {
                return (permit.size_bytes() / DELIVERY_BYTES, Some(permit));
            }
        }
    }
}

/// Reads locked records within the response budget.
pub(crate) async fn read(
    client: &Client,
    holder: &LockHolder,
    locked: &Locked,
    tag: &str,
) -> (Vec<(Delivery, Record)>, ResponsePermit) {
    let mut memory = client.budget.acquire(COPIES * frames_bytes(holder, locked, tag)).await;
    (memory.while_reading(holder.subscription.read(locked)).await, memory)
}

/// About how large the frames for these records are.
fn frames_bytes(holder: &LockHolder, locked: &Locked, tag: &str) -> usize {
    locked.size_bytes() + locked.deliveries.len() * overhead_bytes(tag, &holder.queue.name)
}
