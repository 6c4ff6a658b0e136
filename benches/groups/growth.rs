//! Tries what a client can repeat or enlarge at a usual size and at ten times that, and compares the broker's CPU time.

mod amqp;
mod consumers;
mod groups;
mod metadata;

use anyhow::Result;
use mq_benches::bench::Run;
use mq_benches::cluster::Measure;
use mq_benches::meter::Meter;
use mq_benches::mqd::Mqd;
use mq_benches::report::{Entry, Row, Target};
use std::time::{Duration, Instant};

pub(crate) const MEASUREMENTS: [(&str, Measure); 23] = [
    ("growth: a message to a topic exchange", amqp::topic_bindings),
    ("growth: a message with CC", amqp::routing_keys),
    ("growth: a message and a pattern", amqp::pattern_words),
    ("growth: a message to a headers exchange", amqp::headers_bindings),
    ("growth: a message and a headers binding", amqp::headers),
    ("growth: declaring a queue again", amqp::arguments),
    ("growth: a message to a queue with arguments", amqp::queue_arguments),
    ("growth: starting and ending consumers", consumers::idle),
    ("growth: ending consumers that hold messages", consumers::holding),
    ("growth: a message and consumers' priorities", consumers::priorities),
    ("growth: a message and a single active consumer", consumers::standbys),
    ("growth: a message and a shared prefetch", consumers::shared_prefetch),
    ("growth: a message among priorities", consumers::message_priorities),
    ("growth: one ack for all deliveries", consumers::multiple),
    ("growth: joining and leaving a group", groups::pattern),
    ("growth: a page of a history", groups::history),
    ("growth: adding and removing members", groups::members),
    ("growth: Kafka's ListGroups", groups::filters),
    ("metadata: one more topic", metadata::topics),
    ("metadata: one more queue", metadata::queues),
    ("metadata: one more binding", metadata::bindings),
    ("metadata: one more group", metadata::groups),
    ("metadata: one more rule", metadata::rules),
];

/// The target for a cost that should not depend on the size.
const CONSTANT: Target = Target::RatioAtMost(2.0);
/// The target for a cost that may grow with the size. A quadratic one has a ratio of 100.
const LINEAR: Target = Target::RatioAtMost(20.0);
/// For how long a round repeats its work. The kernel counts CPU time in ticks of 10 ms.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// What grows.
struct Size {
    usual: usize,
    unit: &'static str,
    target: Target,
}

/// Measures both sizes by turns. `prepare` returns the work for a size, which says how many operations it has done.
fn compare<Work: FnMut() -> Result<usize>>(
    run: &Run,
    broker: &Mqd,
    entry: &mut Entry,
    size: &Size,
    prepare: impl Fn(usize) -> Result<Work>,
) -> Result<()> {
    let round_time = if run.arguments.quick { ROUND_TIME / 4 } else { ROUND_TIME };
    let cpu_us = |work: &mut Work| -> Result<f64> {
        let (meter, began) = (Meter::start(&[broker.id()])?, Instant::now());
        let mut count = work()?;
        while began.elapsed() < round_time {
            count += work()?;
        }
        Ok(meter.stop()?.cpu[0].as_secs_f64() * 1e6 / count as f64)
    };
    let (mut usual, mut large) = (prepare(size.usual)?, prepare(10 * size.usual)?);
    let mut round = || anyhow::Ok((cpu_us(&mut usual)?, cpu_us(&mut large)?));
    round()?;
    let rounds = (0..run.arguments.rounds()).map(|_| round()).collect::<Result<Vec<_>>>()?;
    let (usual_us, large_us): (Vec<_>, Vec<_>) = rounds.into_iter().unzip();
    let row = |count: usize, samples| Row::new(format!("{count} {}", size.unit), "µs of CPU", samples);
    let usual = row(size.usual, usual_us).with_ratio_to(&large_us).with_target(size.target);
    entry.rows = vec![row(10 * size.usual, large_us), usual];
    Ok(())
}
