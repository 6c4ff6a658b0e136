//! What an AMQP client can enlarge on the way out of a queue: consumers, priorities, and deliveries without an ack.

use super::{CONSTANT, LINEAR, Size, compare};
use anyhow::Result;
use mq_benches::amqp_client::{Client, TRUE, message_to, number, table};
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::report::Entry;

const PREFETCH: u16 = 10;

pub(super) fn idle(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 200, unit: "on one channel and queue", target: LINEAR };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        client.declare_queue(&queue, &table([]))?;
        Ok(move || {
            for _ in 0..count {
                client.set_prefetch(PREFETCH, false)?;
                client.consume(&queue, &table([]))?;
            }
            client.reopen().map(|()| 1)
        })
    })
}

pub(super) fn holding(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 200, unit: "with 10 messages each", target: LINEAR };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        let messages_count = count * usize::from(PREFETCH);
        client.declare_queue(&queue, &table([]))?;
        client.send(&message_to(&queue, 0).repeat(messages_count))?;
        Ok(move || {
            start_consumers(&mut client, &queue, count)?;
            client.until_delivered(messages_count)?;
            client.reopen().map(|()| 1)
        })
    })
}

pub(super) fn priorities(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 100, unit: "consumers, each with another priority", target: CONSTANT };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        client.declare_queue(&queue, &table([]))?;
        for priority in 0..count {
            client.consume(&queue, &table([("x-priority".to_owned(), number(priority))]))?;
        }
        Ok(move || {
            client.send(&message_to(&queue, 0))?;
            client.take(1).map(|()| 1)
        })
    })
}

/// The active consumer acknowledges nothing, so the messages stay ready while all others wait for one.
pub(super) fn standbys(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 100, unit: "consumers", target: CONSTANT };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        let arguments = table([("x-single-active-consumer".to_owned(), TRUE.to_vec())]);
        client.declare_queue(&queue, &arguments)?;
        start_consumers(&mut client, &queue, count)?;
        Ok(move || {
            client.send(&message_to(&queue, 0))?;
            client.declare_queue(&queue, &arguments).map(|()| 1)
        })
    })
}

/// The queue is never empty, so all consumers but one wait for the prefetch.
pub(super) fn shared_prefetch(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 100, unit: "consumers", target: CONSTANT };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        client.declare_queue(&queue, &table([]))?;
        client.send(&message_to(&queue, 0).repeat(2 * count))?;
        client.set_prefetch(1, true)?;
        (0..count).try_for_each(|_| client.consume(&queue, &table([])))?;
        Ok(move || {
            client.send(&message_to(&queue, 0))?;
            client.take(1).map(|()| 1)
        })
    })
}

pub(super) fn message_priorities(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    const BURST_COUNT: usize = 1_000;
    let size = Size { usual: 25, unit: "priorities", target: CONSTANT };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        client.declare_queue(&queue, &table([("x-max-priority".to_owned(), number(count))]))?;
        client.consume(&queue, &table([]))?;
        let burst = Vec::from_iter((0..BURST_COUNT).flat_map(|at| message_to(&queue, (at % count) as u8)));
        Ok(move || {
            client.send(&burst)?;
            client.take(BURST_COUNT).map(|()| BURST_COUNT)
        })
    })
}

pub(super) fn multiple(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 2_000, unit: "messages", target: LINEAR };
    compare_on_queues(run, cluster, entry, &size, |mut client, queue, count| {
        client.declare_queue(&queue, &table([]))?;
        client.consume(&queue, &table([]))?;
        let burst = message_to(&queue, 0).repeat(count);
        Ok(move || {
            client.send(&burst)?;
            client.take(count)?;
            client.declare_queue(&queue, &table([])).map(|()| 1)
        })
    })
}

/// `prepare` gets a connection, a name for its queue, and the size.
fn compare_on_queues<Work: FnMut() -> Result<usize>>(
    run: &Run,
    cluster: &mut Cluster,
    entry: &mut Entry,
    size: &Size,
    prepare: impl Fn(Client, String, usize) -> Result<Work>,
) -> Result<()> {
    let address = cluster.brokers[0].restart_with_amqp()?;
    compare(run, &cluster.brokers[0], entry, size, |count| {
        prepare(Client::connect(address)?, count.to_string(), count)
    })
}

fn start_consumers(client: &mut Client, queue: &str, count: usize) -> Result<()> {
    client.set_prefetch(PREFETCH, false)?;
    (0..count).try_for_each(|_| client.consume(queue, &table([])))
}
