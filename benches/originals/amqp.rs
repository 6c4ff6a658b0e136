//! Persistent messages through a durable quorum queue, with confirms and manual acks, on mq and on RabbitMQ.

use crate::turns::{Records, Round, by_turns, cpu_times, rates};
use anyhow::Result;
use mq_benches::amqp_client::{Client, persistent_message, table};
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::report::{Entry, Row};
use mq_tests::originals::rabbitmq;
use mq_tests::toolchain::why_skipped;
use std::net::SocketAddr;
use std::time::Instant;

/// How many messages may be unconfirmed, and how many the consumer may hold. RabbitMQ's quorum queues allow 2,000.
const IN_FLIGHT_COUNT: u16 = 2_000;
/// How many messages share a write of the publisher, and an ack of the consumer.
const STEP_COUNT: usize = 100;
const QUEUE: &str = "bench";

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    if let Some(why) = why_skipped(&["micromamba --version"]) {
        entry.notes.push(why);
        return Ok(());
    }
    let original = rabbitmq::start(&run.target.join("tmp/originals/rabbitmq"), run.new_dir()?);
    let (address, dir) = (cluster.brokers[0].restart_with_amqp()?, cluster.dir.path());
    let round = |processes: &[u32], address, count| {
        let records = Records::new(run, count);
        Round::of(processes, records, || pipelined(address, records))
    };
    let [mq, rabbitmq, client] = by_turns(
        run,
        dir,
        [
            &|| round(&cluster.process_ids(), address, 400_000),
            &|| round(&original.process_ids, original.address, 80_000),
            &|| round(&[std::process::id()], address, 100_000),
        ],
    )?;
    entry.rows.extend(rates(("mq", &mq), ("RabbitMQ", &rabbitmq), Some(6.0)));
    entry.rows.extend(cpu_times(("mq", &mq), ("RabbitMQ", &rabbitmq), None));
    let [_, client] = cpu_times(("mq", &mq), ("the client", &client), None);
    entry.rows.push(client);

    let few = Records::new(run, 500);
    let [mq, rabbitmq] =
        by_turns(run, dir, [&|| one_at_a_time(address, few), &|| one_at_a_time(original.address, few)])?;
    let rabbitmq = Row::new("RabbitMQ, one at a time", "µs p50", rabbitmq).with_ratio_to(&mq);
    entry.rows.extend([Row::new("mq, one at a time", "µs p50", mq), rabbitmq]);
    Ok(())
}

/// A publisher and a consumer.
fn connect(address: SocketAddr) -> Result<(Client, Client)> {
    let (mut publisher, mut consumer) = (Client::connect(address)?, Client::connect(address)?);
    publisher.declare_quorum_queue(QUEUE)?;
    publisher.select_confirms()?;
    consumer.set_prefetch(IN_FLIGHT_COUNT, false)?;
    consumer.consume(QUEUE, &table([]))?;
    Ok((publisher, consumer))
}

/// Returns the messages a second.
fn pipelined(address: SocketAddr, records: Records) -> Result<f64> {
    let (mut publisher, mut consumer) = connect(address)?;
    let step = persistent_message(QUEUE, &vec![b'm'; records.size_bytes]).repeat(STEP_COUNT);
    let (steps_count, began) = (records.count / STEP_COUNT, Instant::now());
    let consuming = std::thread::spawn(move || {
        (0..steps_count).try_for_each(|_| consumer.take(STEP_COUNT))?;
        consumer.reopen() // an ack has no answer; this has one once the broker has taken all acks
    });
    for number in 1..=steps_count {
        publisher.until_confirmed((number * STEP_COUNT).saturating_sub(IN_FLIGHT_COUNT.into()))?;
        publisher.send(&step)?;
    }
    publisher.until_confirmed(records.count)?;
    consuming.join().expect("the consumer does not panic")?;
    Ok(records.count as f64 / began.elapsed().as_secs_f64())
}

/// The median time until a message is both confirmed and delivered, in µs.
fn one_at_a_time(address: SocketAddr, records: Records) -> Result<f64> {
    let (mut publisher, mut consumer) = connect(address)?;
    let (message, mut times) = (persistent_message(QUEUE, &vec![b'm'; records.size_bytes]), Vec::new());
    for number in 1..=records.count {
        let began = Instant::now();
        publisher.send(&message)?;
        publisher.until_confirmed(number)?;
        consumer.take(1)?;
        times.push(began.elapsed());
    }
    consumer.reopen()?;
    times.sort();
    Ok(times[times.len() / 2].as_secs_f64() * 1e6)
}
