//! What the client does. Both brokers get the same: persistent messages through a durable quorum queue, with confirms and
//! manual acks, and a connection each for the publisher and the consumer.

use crate::brokers::{Broker, cpu_time};
use crate::{Result, median};
use futures::{StreamExt, TryStreamExt, stream};
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, Consumer};
use std::time::{Duration, Instant};

const BODY: [u8; 1024] = [b'm'; 1024];
/// For how long one round of each load publishes.
const THROUGHPUT_TIME: Duration = Duration::from_secs(2);
const LATENCY_TIME: Duration = Duration::from_secs(1);
/// How many messages may be unconfirmed, and how many the consumer may hold. RabbitMQ's quorum queues allow 2,000.
const IN_FLIGHT_COUNT: u16 = 2_000;
/// How many messages one ack covers in the load for throughput.
const ACK_EVERY_COUNT: u32 = 100;
const QUEUES_COUNT: usize = 1_000;
const EXCLUSIVE_QUEUES_COUNT: usize = 200;
const PERSISTENT: u8 = 2;
const REPLY_SUCCESS: u16 = 200;

/// The figures of one round.
pub(crate) struct Round {
    pub(crate) messages_per_second: f64,
    pub(crate) broker_cpu_us: f64,
    pub(crate) client_cpu_us: f64,
    pub(crate) latency_us: f64,
}

pub(crate) async fn round(broker: &Broker, queue: &str) -> Result<Round> {
    let (publishing, consuming) = (broker.connect().await?, broker.connect().await?);
    let (publisher, consumer) = (publishing.create_channel().await?, consuming.create_channel().await?);
    declare(&publisher, queue).await?;
    publisher.confirm_select(Default::default()).await?;
    consumer.basic_qos(IN_FLIGHT_COUNT, Default::default()).await?;
    let mut deliveries = consumer.basic_consume(queue, "", Default::default(), Default::default()).await?;
    let latency_us = one_at_a_time(&publisher, queue, &mut deliveries).await?;

    let (begun, broker_before, client_before) =
        (Instant::now(), broker.cpu_time()?, cpu_time(std::process::id())?);
    let (published, consumed) =
        tokio::try_join!(publish_many(&publisher, queue), consume_all(&mut deliveries))?;
    // An ack has no answer. The answer to this comes when the broker has taken all of them.
    consumer.close(REPLY_SUCCESS, "").await?;
    if published != consumed {
        return Err(format!("{published} messages were confirmed, and {consumed} delivered").into());
    }
    let each_us = |time: Duration| time.as_secs_f64() * 1e6 / f64::from(consumed);
    let round = Round {
        messages_per_second: f64::from(consumed) / begun.elapsed().as_secs_f64(),
        broker_cpu_us: each_us(broker.cpu_time()? - broker_before),
        client_cpu_us: each_us(cpu_time(std::process::id())? - client_before),
        latency_us,
    };
    publisher.queue_delete(queue, Default::default()).await?;
    tokio::try_join!(close(&publishing), close(&consuming))?;
    Ok(round)
}

/// The median time until a message is both confirmed and delivered, in µs.
async fn one_at_a_time(publisher: &Channel, queue: &str, deliveries: &mut Consumer) -> Result<f64> {
    let (end, mut times_us) = (Instant::now() + LATENCY_TIME, Vec::new());
    while Instant::now() < end {
        let begun = Instant::now();
        let ((), delivery) = tokio::try_join!(publish(publisher, queue, &BODY), next(deliveries))?;
        times_us.push(begun.elapsed().as_secs_f64() * 1e6);
        delivery.ack(BasicAckOptions::default()).await?;
    }
    Ok(median(times_us))
}

/// Returns how many messages it has published. An empty one follows them.
async fn publish_many(publisher: &Channel, queue: &str) -> Result<u32> {
    let end = Instant::now() + THROUGHPUT_TIME;
    let messages = std::iter::from_fn(|| (Instant::now() < end).then(|| publish(publisher, queue, &BODY)));
    let confirms = stream::iter(messages).buffer_unordered(IN_FLIGHT_COUNT.into());
    let count = confirms.try_fold(0, async |count, ()| Ok(count + 1)).await?;
    publish(publisher, queue, &[]).await?;
    Ok(count)
}

/// Returns how many messages came before the empty one.
async fn consume_all(deliveries: &mut Consumer) -> Result<u32> {
    let mut count = 0;
    loop {
        let delivery = next(deliveries).await?;
        if delivery.data.is_empty() || count % ACK_EVERY_COUNT == 0 {
            delivery.ack(BasicAckOptions { multiple: true }).await?;
        }
        if delivery.data.is_empty() {
            return Ok(count);
        }
        count += 1;
    }
}

/// The seconds that it takes to declare 1,000 queues, one after the other.
pub(crate) async fn many_queues(broker: &Broker) -> Result<f64> {
    let connection = broker.connect().await?;
    let (channel, begun) = (connection.create_channel().await?, Instant::now());
    for number in 0..QUEUES_COUNT {
        declare(&channel, &format!("queue-{number}")).await?;
    }
    let seconds = begun.elapsed().as_secs_f64();
    close(&connection).await?;
    Ok(seconds)
}

/// The median time to declare an exclusive queue, in ms.
pub(crate) async fn exclusive_queue(broker: &Broker) -> Result<f64> {
    let connection = broker.connect().await?;
    let (channel, mut times_ms) = (connection.create_channel().await?, Vec::new());
    for _ in 0..EXCLUSIVE_QUEUES_COUNT {
        let (options, begun) =
            (QueueDeclareOptions { exclusive: true, ..Default::default() }, Instant::now());
        let queue = channel.queue_declare("", options, Default::default()).await?;
        times_ms.push(begun.elapsed().as_secs_f64() * 1e3);
        channel.queue_delete(queue.name().as_str(), Default::default()).await?;
    }
    close(&connection).await?;
    Ok(median(times_ms))
}

async fn declare(channel: &Channel, queue: &str) -> Result<()> {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    channel
        .queue_declare(queue, QueueDeclareOptions { durable: true, ..Default::default() }, arguments)
        .await?;
    Ok(())
}

async fn publish(channel: &Channel, queue: &str, body: &[u8]) -> Result<()> {
    let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
    let confirm = channel.basic_publish("", queue, Default::default(), body, properties).await?.await?;
    if confirm.is_ack() { Ok(()) } else { Err("the broker has refused a message".into()) }
}

async fn next(deliveries: &mut Consumer) -> Result<Delivery> {
    Ok(deliveries.next().await.ok_or("the broker has cancelled the consumer")??)
}

async fn close(connection: &Connection) -> Result<()> {
    Ok(connection.close(REPLY_SUCCESS, "").await?)
}
