//! The clients of one AMQP queue: a publisher with confirms, one with transactions, and a consumer. Each connection goes
//! to a random broker, and is dropped after any surprise, or after a while.

use super::amqp_client::{Client, ack, consume, declare, qos};
use super::judged::{Failed, Judged, answer};
use mq_amqp_wire::Method;
use mq_checker::deliveries::{Fact, Message};
use mq_tests::cluster::BROKERS;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

pub(crate) const CONFIRMS: &str = "the publisher with confirms";
/// A broker without transactions closes its connections, until it is upgraded.
pub(crate) const TRANSACTIONS: &str = "the publisher with transactions";
const QUEUE: &str = "chaos-queue";
/// How many rounds a publisher's connection lasts, and how many deliveries the consumer's.
const ROUNDS_MAX: usize = 20;
const DELIVERIES_MAX: usize = 100;
const PREFETCH_COUNT: u16 = 8;

pub(crate) fn start(judged: &Arc<Judged>, clients: &mut JoinSet<()>) {
    for publisher in [CONFIRMS, TRANSACTIONS] {
        let judged = judged.clone();
        clients.spawn(async move {
            while !judged.has_ended(publisher) {
                judged.note(publisher, publish(&judged, publisher).await);
            }
        });
    }
    let judged = judged.clone();
    clients.spawn(async move {
        loop {
            judged.note("the consumer", work(&judged).await);
        }
    });
}

async fn connect(judged: &Judged) -> Result<Client, Failed> {
    judged.workload.pause().await;
    let address = judged.addresses[rand::random_range(0..BROKERS)];
    let mut client = answer(async {
        let socket = TcpStream::connect(address).await.ok()?;
        socket.set_nodelay(true).ok()?;
        Client::on(socket).log_in("PLAIN", b"\0guest\0guest").await.ok()
    })
    .await?;
    call(&mut client, &declare(QUEUE, false, &[])).await?;
    Ok(client)
}

async fn call(client: &mut Client, method: &Method) -> Result<(), Failed> {
    client.send(method);
    match answer(client.try_method()).await? {
        answer if answer.name() == format!("{}-ok", method.name()) => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

async fn publish(judged: &Judged, publisher: &str) -> Result<(), Failed> {
    let mut client = connect(judged).await?;
    let select =
        if publisher == CONFIRMS { Method::ConfirmSelect { no_wait: false } } else { Method::TxSelect };
    call(&mut client, &select).await?;
    let mut confirmed_count = 0;
    for _ in 0..ROUNDS_MAX {
        match publisher {
            _ if judged.has_ended(publisher) => break,
            CONFIRMS => publish_with_confirms(judged, &mut client, &mut confirmed_count).await?,
            _ => publish_in_transaction(judged, &mut client).await?,
        }
        judged.workload.pause().await;
    }
    Ok(())
}

async fn publish_with_confirms(
    judged: &Judged,
    client: &mut Client,
    confirmed_count: &mut u64,
) -> Result<(), Failed> {
    let mut unconfirmed = VecDeque::from_iter((0..rand::random_range(1..=3)).map(|_| judged.begin(1)));
    for batch in &unconfirmed {
        judged.record(Fact::Committing { batch: batch.number });
        client.publish(QUEUE, batch.body(0));
    }
    while !unconfirmed.is_empty() {
        match answer(client.try_method()).await? {
            Method::BasicAck { delivery_tag, multiple }
                if multiple || delivery_tag == *confirmed_count + 1 =>
            {
                let confirmed = unconfirmed.drain(..(delivery_tag - *confirmed_count) as usize);
                confirmed.for_each(|batch| judged.committed(CONFIRMS, &batch));
                *confirmed_count = delivery_tag;
            }
            other => return Err(format!("{other:?}")),
        }
    }
    Ok(())
}

async fn publish_in_transaction(judged: &Judged, client: &mut Client) -> Result<(), Failed> {
    let message_count = rand::random_range(1..=3);
    let batch = judged.begin(message_count);
    (0..message_count).for_each(|index| client.publish(QUEUE, batch.body(index)));
    if rand::random_ratio(1, 4) {
        return call(client, &Method::TxRollback).await;
    }
    judged.record(Fact::Committing { batch: batch.number });
    call(client, &Method::TxCommit).await?;
    judged.committed(TRANSACTIONS, &batch);
    Ok(())
}

/// A connection of the consumer.
struct Consumer<'a> {
    judged: &'a Judged,
    client: Client,
    /// The deliveries that are not answered yet, with their tags.
    held: VecDeque<(u64, Message)>,
}

/// Acknowledges most deliveries, on every other connection in transactions. The others must come again.
async fn work(judged: &Judged) -> Result<(), Failed> {
    judged.record(Fact::Connecting);
    let mut client = connect(judged).await?;
    let is_transacted = rand::random();
    call(&mut client, &qos(PREFETCH_COUNT, false)).await?;
    if is_transacted {
        call(&mut client, &Method::TxSelect).await?;
    }
    call(&mut client, &consume(QUEUE, false, &[])).await?;
    let mut consumer = Consumer { judged, client, held: VecDeque::new() };
    for _ in 0..DELIVERIES_MAX {
        let (tag, message) = consumer.next().await?;
        let is_done = rand::random_ratio(15, 16);
        match (is_transacted, is_done) {
            (false, false) => {
                consumer.client.send(&Method::BasicNack {
                    delivery_tag: tag,
                    multiple: false,
                    requeue: true,
                });
            }
            (false, true) => {
                judged.record(Fact::Acknowledging(message));
                consumer.client.send(&ack(tag, false));
            }
            (true, false) => {
                consumer.client.send(&ack(tag, false));
                return consumer.end_transaction(&Method::TxRollback).await;
            }
            (true, true) => {
                judged.record(Fact::Acknowledging(message));
                consumer.client.send(&ack(tag, false));
                consumer.end_transaction(&Method::TxCommit).await?;
                judged.record(Fact::Settled(message));
            }
        }
    }
    Ok(())
}

impl Consumer<'_> {
    async fn next(&mut self) -> Result<(u64, Message), Failed> {
        loop {
            if let Some(delivery) = self.held.pop_front() {
                return Ok(delivery);
            }
            if let Some(other) = self.receive().await? {
                return Err(format!("{other:?}"));
            }
        }
    }

    async fn end_transaction(&mut self, method: &Method) -> Result<(), Failed> {
        self.client.send(method);
        loop {
            match self.receive().await? {
                None => {}
                Some(Method::TxCommitOk | Method::TxRollbackOk) => return Ok(()),
                Some(other) => return Err(format!("{other:?}")),
            }
        }
    }

    /// The next method, unless it is a delivery.
    async fn receive(&mut self) -> Result<Option<Method>, Failed> {
        let method = answer(self.client.try_method()).await?;
        let Method::BasicDeliver { delivery_tag, redelivered, .. } = method else { return Ok(Some(method)) };
        let (_, body) = answer(self.client.try_content()).await?;
        self.held.push_back((delivery_tag, self.judged.delivered(&body, redelivered)));
        Ok(None)
    }
}
