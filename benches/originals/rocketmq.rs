//! RocketMQ's Java clients with 256 sends in flight and a push consumer, on mq and on a RocketMQ that runs already.
//!
//! RocketMQ is not started here, since some of its ports cannot be kept to loopback by settings.

use crate::java::{Java, last_numbers};
use crate::turns::{Records, Round, by_turns, cpu_times, rates};
use anyhow::{Context, Result, bail};
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::report::{Entry, Row, Target};
use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

/// One of RocketMQ's two protocols.
pub(crate) struct Protocol {
    /// The variable with the address and the process ids of RocketMQ.
    variable: &'static str,
    /// The flag for mq's listener.
    flag: &'static str,
    /// The directory of the client.
    directory: &'static str,
    round_count: usize,
    /// The JVMs need more than the first turn to reach their speed.
    warm_up_rounds: usize,
}

pub(crate) const GRPC: Protocol = Protocol {
    variable: "MQ_ROCKETMQ",
    flag: "--rocketmq-listen",
    directory: "rocketmq",
    round_count: 20_000,
    warm_up_rounds: 1,
};
pub(crate) const REMOTING: Protocol = Protocol {
    variable: "MQ_ROCKETMQ_REMOTING",
    flag: "--rocketmq-remoting-listen",
    directory: "remoting",
    round_count: 100_000,
    warm_up_rounds: 5,
};

pub(crate) fn measure(
    protocol: &Protocol,
    run: &Run,
    cluster: &mut Cluster,
    entry: &mut Entry,
) -> Result<()> {
    let &Protocol { variable, flag, directory, round_count, warm_up_rounds } = protocol;
    let named = std::env::var(variable).unwrap_or_default();
    let Some((original, process_ids)) = named.split_once(' ') else {
        entry
            .notes
            .push(format!("skipped: {variable} does not have the address and the process ids of a RocketMQ"));
        return Ok(());
    };
    let process_ids: Vec<u32> =
        process_ids.split_whitespace().map(str::parse).collect::<Result<_, _>>().context(variable)?;
    let (address, dir) = (cluster.brokers[0].restart_listening(flag, "")?.to_string(), cluster.dir.path());
    let mut java =
        Java::install(directory, &["Load.java"], run.target.join("tmp/originals").join(directory))?.command();
    // One JVM serves all rounds, so it is as warm for one side as for the other.
    let mut client = java
        .args(["-Duser.home=.", "Load"])
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let lines = RefCell::new(BufReader::new(client.stdout.take().context("it is piped")?).lines());
    let round = |processes: &[u32], address: &str| {
        let (records, mut medians) = (Records::new(run, round_count), [0.0; 2]);
        let round = Round::of(processes, records, || {
            writeln!(client.stdin.as_ref().context("it is piped")?, "{address} {}", records.count)?;
            let line = lines.borrow_mut().next().context("the client has failed")??;
            let [per_second, receipt, delivery] = last_numbers(&line)[..] else {
                bail!("the client has printed {line}")
            };
            medians = [receipt, delivery];
            Ok(per_second)
        })?;
        anyhow::Ok((round, medians))
    };
    for _ in 0..warm_up_rounds {
        round(&process_ids, original)?;
    }
    let results =
        by_turns(run, dir, [&|| round(&cluster.process_ids(), &address), &|| round(&process_ids, original)])?;
    client.wait()?;
    let [(mq, our_medians), (rocketmq, their_medians)] =
        results.map(|rounds| rounds.into_iter().unzip::<_, _, Vec<_>, Vec<_>>());
    entry.rows.extend(rates(("mq", &mq), ("RocketMQ", &rocketmq), Some(2.0)));
    entry.rows.extend(cpu_times(("mq", &mq), ("RocketMQ", &rocketmq), Some(0.33)));
    for (index, until) in ["receipt", "delivery"].into_iter().enumerate() {
        let row = |name, medians: &[[f64; 2]]| {
            Row::new(
                format!("{name}, until the {until}"),
                "µs p50",
                medians.iter().map(|it| it[index]).collect(),
            )
        };
        let ours = row("mq", &our_medians);
        let theirs = row("RocketMQ", &their_medians)
            .with_ratio_to(&ours.samples)
            .with_target(Target::RatioAtMost(1.0));
        entry.rows.extend([ours, theirs]);
    }
    Ok(())
}
