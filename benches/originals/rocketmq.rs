//! RocketMQ's Java client with 256 sends in flight and a push consumer, on mq and on a RocketMQ that runs already.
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

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let named = std::env::var("MQ_ROCKETMQ").unwrap_or_default();
    let Some((original, process_ids)) = named.split_once(' ') else {
        entry.notes.push(
            "skipped: MQ_ROCKETMQ does not have the address and the process ids of a RocketMQ".to_owned(),
        );
        return Ok(());
    };
    let process_ids: Vec<u32> =
        process_ids.split_whitespace().map(str::parse).collect::<Result<_, _>>().context("MQ_ROCKETMQ")?;
    let (address, dir) =
        (cluster.brokers[0].restart_listening("--rocketmq-listen", "")?.to_string(), cluster.dir.path());
    let mut java =
        Java::install("rocketmq", &["Load.java"], run.target.join("tmp/originals/rocketmq"))?.command();
    // One JVM serves all rounds, so it is as warm for one side as for the other.
    let mut client = java
        .args(["-Duser.home=.", "Load"])
        .current_dir(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let lines = RefCell::new(BufReader::new(client.stdout.take().context("it is piped")?).lines());
    let round = |processes: &[u32], address: &str| {
        let (records, mut medians) = (Records::new(run, 20_000), [0.0; 2]);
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
    // The JVMs need more than one turn to reach their speed.
    round(&process_ids, original)?;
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
