//! PULL: a worker of the topic's queue `zeromq`.
//!
//! ZMTP has no acks. But a library answers a PING only when it has taken all messages before it, so a numbered PING follows
//! each batch, and its PONG accepts the batch. A worker that does not answer is busy; TCP finds those that are dead.

use crate::frames::{Traffic, put_command, put_message};
use crate::handshake::Peer;
use crate::message::frames;
use crate::socket::{End, Input, Output, refused};
use bytes::{Buf, BytesMut};
use futures::{Stream, StreamExt, stream};
use mq_broker::auth::Meter;
use mq_broker::queues::{Ack, Token, Verdict};
use mq_broker::{BrokerSession, Credit, QueueDefaults, QueuePartition, SubscribeOptions, Subscription};
use mq_port::{COPIES, CallBudget, ResponsePermit};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

const GROUP: &str = "zeromq";
/// How much may be unconfirmed.
const CREDIT: Credit = Credit { records: 256, bytes: 4 << 20 };
/// The locks end with the connection, or after 24 days.
const LOCK_MS: u32 = i32::MAX as u32;
/// How long the first PONG may take, which no message holds up.
const FIRST_PONG_WAIT: Duration = Duration::from_secs(10);
/// A frame's flags and size.
const HEAD_BYTES: usize = 9;

/// The locks of a batch that was sent, and the number of the PING after it.
struct Unconfirmed {
    number: u64,
    from: QueuePartition,
    tokens: Vec<Token>,
}

pub(crate) async fn serve(
    peer: &Peer,
    (mut input, mut output): (Input, Output),
    topic: &str,
    budget: &CallBudget,
    closing: impl Future<Output = ()>,
) -> Result<Infallible, End> {
    let queue = peer.broker.queues().open(topic, GROUP, QueueDefaults::ZeroMq).await?;
    peer.ready(&mut output).await?;
    // A library that knows no PING would hold its records for ever.
    put_ping(&mut output.buffer, 0);
    output.flush().await?;
    let answered = timeout(FIRST_PONG_WAIT, input.next()).await;
    let first =
        answered.map_err(|_| refused("it answers no PING; a PULL socket needs libzmq 4.2 or later"))??;
    confirmed_by(first, &mut output)?;
    let options = SubscribeOptions { credit: CREDIT, lock_ms: LOCK_MS, ..SubscribeOptions::default() };
    let subscription = peer.broker.queues().subscribe(vec![queue], options).await?;
    let ended = tokio::select! {
        ended = deliver(&subscription, batches(&peer.broker, &subscription, budget), input, output) => ended,
        () = closing => Err(End::Closed),
    };
    subscription.close().await;
    ended
}

fn put_ping(output: &mut BytesMut, number: u64) {
    put_command(output, b"PING", &[&[0, 0], &number.to_be_bytes()[..]].concat());
}

/// The number of the last batch that the worker says it has; 0 if it says something else.
fn confirmed_by(traffic: Traffic, output: &mut Output) -> Result<u64, End> {
    match traffic {
        Traffic::Command(name, mut data) if name == "PONG" => {
            return data
                .try_get_u64()
                .map_err(|_| refused("its PONG does not repeat the PING; use a newer library"));
        }
        Traffic::Command(name, data) if name == "PING" => output.pong(&data),
        Traffic::Command(..) => {}
        Traffic::Message(_) => return Err(refused("a PULL socket sends no messages")),
    }
    Ok(0)
}

type Batch = Result<(Unconfirmed, BytesMut, ResponsePermit), End>;

fn batches(
    broker: &BrokerSession,
    subscription: &Subscription,
    budget: &CallBudget,
) -> impl Stream<Item = Batch> {
    stream::iter(1..).then(move |number| async move {
        broker.wait_for_quota(Meter::BytesOut).await;
        let locked = subscription.next().await?;
        let size_bytes = locked.size_bytes() + 2 * HEAD_BYTES * (locked.deliveries.len() + 1);
        let permit = budget.acquire(COPIES * size_bytes).await;
        let (mut bytes, read) = (BytesMut::with_capacity(size_bytes), subscription.read(&locked).await);
        read.iter().for_each(|(_, record)| put_message(&mut bytes, frames(record)));
        put_ping(&mut bytes, number);
        let tokens = read.iter().map(|(delivery, _)| delivery.token).collect();
        Ok((Unconfirmed { number, from: locked.from, tokens }, bytes, permit))
    })
}

async fn deliver(
    subscription: &Subscription,
    batches: impl Stream<Item = Batch>,
    mut input: Input,
    mut output: Output,
) -> Result<Infallible, End> {
    let (mut batches, mut unconfirmed, mut memory) = (pin!(batches), VecDeque::<Unconfirmed>::new(), None);
    loop {
        let has_output = !output.buffer.is_empty();
        tokio::select! {
            traffic = input.next() => {
                let confirmed = confirmed_by(traffic?, &mut output)?;
                while let Some(batch) = unconfirmed.pop_front_if(|batch| batch.number <= confirmed) {
                    drop(subscription.acknowledge(&batch.from, Ack::new(Verdict::Accept, batch.tokens)));
                }
            }
            flushed = output.flush(), if has_output => {
                flushed?;
                memory.take();
            }
            Some(batch) = batches.next(), if !has_output => {
                let (batch, bytes, permit) = batch?;
                (output.buffer, memory) = (bytes, Some(permit));
                unconfirmed.push_back(batch);
            }
        }
    }
}
