//! What an AMQP client can repeat or enlarge: bindings, keys, patterns, headers and arguments.

use super::{CONSTANT, LINEAR, Size, compare};
use anyhow::Result;
use mq_benches::amqp_client::{Client, VOID, array, message, table, text};
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::report::Entry;

/// How many bytes of messages are sent before the client waits until they are stored.
const BURST_BYTES: usize = 128 << 10;

pub(super) fn topic_bindings(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 500, unit: "bindings", target: CONSTANT };
    compare_messages(run, cluster, entry, (&size, "topic"), |client, name, count| {
        bind_patterns(client, name, count)?;
        Ok(message(name, "orders.300.paid", &table([])))
    })
}

pub(super) fn routing_keys(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 25, unit: "keys", target: LINEAR };
    compare_messages(run, cluster, entry, (&size, "topic"), |client, name, count| {
        bind_patterns(client, name, 250)?;
        let keys = array((1..count).map(|id| text(&format!("orders.{id}.paid"))));
        Ok(message(name, "orders.0.paid", &table([("CC".to_owned(), keys)])))
    })
}

/// A matcher that backtracks tries this pattern anew at each word of the key.
pub(super) fn pattern_words(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 6, unit: "words, twice as many in the key", target: LINEAR };
    compare_messages(run, cluster, entry, (&size, "topic"), |client, name, count| {
        client.bind(name, name, &format!("#.{}b", "a.".repeat(count - 2)), &table([]))?;
        Ok(message(name, &format!("{}b", "a.".repeat(2 * count - 1)), &table([])))
    })
}

pub(super) fn headers_bindings(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 50, unit: "bindings", target: LINEAR };
    compare_messages(run, cluster, entry, (&size, "headers"), |client, name, count| {
        let with_id = |id: usize| table([("id".to_owned(), text(&id.to_string()))]);
        (0..count).try_for_each(|id| client.bind(name, name, "", &with_id(id)))?;
        Ok(message(name, "", &with_id(7)))
    })
}

pub(super) fn headers(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 1_000, unit: "headers and arguments", target: LINEAR };
    compare_messages(run, cluster, entry, (&size, "headers"), |client, name, count| {
        client.bind(name, name, "", &numbered_table(count))?;
        Ok(message(name, "", &numbered_table(count)))
    })
}

pub(super) fn arguments(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 1_000, unit: "arguments", target: LINEAR };
    let address = cluster.brokers[0].restart_with_amqp()?;
    compare(run, &cluster.brokers[0], entry, &size, |count| {
        let (mut client, arguments) = (Client::connect(address)?, numbered_table(count));
        Ok(move || client.declare_queue(&count.to_string(), &arguments).map(|()| 1))
    })
}

/// Whether the queue keeps a message's blind copies depends on its arguments.
pub(super) fn queue_arguments(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 1_000, unit: "arguments", target: CONSTANT };
    compare_messages(run, cluster, entry, (&size, "direct"), |client, name, count| {
        let queue = format!("with-{name}");
        client.declare_queue(&queue, &numbered_table(count))?;
        client.bind(&queue, name, "", &table([]))?;
        Ok(message(name, "", &table([("BCC".to_owned(), array([text("other")].into_iter()))])))
    })
}

/// Publishes to an exchange of this type. `bind` gets the name of that exchange and its queue, and returns the message.
fn compare_messages(
    run: &Run,
    cluster: &mut Cluster,
    entry: &mut Entry,
    (size, kind): (&Size, &str),
    bind: impl Fn(&mut Client, &str, usize) -> Result<Vec<u8>>,
) -> Result<()> {
    let address = cluster.brokers[0].restart_with_amqp()?;
    compare(run, &cluster.brokers[0], entry, size, |count| {
        let (mut client, name) = (Client::connect(address)?, count.to_string());
        client.declare_exchange(&name, kind)?;
        client.declare_queue(&name, &table([]))?;
        let message = bind(&mut client, &name, count)?;
        let messages_count = BURST_BYTES.div_ceil(message.len());
        let burst = message.repeat(messages_count);
        Ok(move || {
            client.send(&burst)?;
            client.declare_queue(&name, &table([])).map(|()| messages_count)
        })
    })
}

fn bind_patterns(client: &mut Client, name: &str, count: usize) -> Result<()> {
    (0..count).try_for_each(|id| {
        let pattern = match id % 3 {
            0 => format!("orders.{id}.*"),
            1 => format!("*.{id}.paid"),
            _ => format!("#.{id}.#"),
        };
        client.bind(name, name, &pattern, &table([]))
    })
}

fn numbered_table(count: usize) -> Vec<u8> {
    table((0..count).map(|number| (format!("{number:05}"), VOID.to_vec())))
}
