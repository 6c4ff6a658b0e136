//! The cost of backups: bytes that are uploaded twice, and the time for which transactions cannot commit.

use crate::rig::{MB, Rig};
use anyhow::{Context, Result};
use mq_benches::bench::Run;
use mq_benches::report::{Row, Target};
use mq_proto::v1::producer_service_client::ProducerServiceClient;

/// The worst case: a final object has just replaced all partial ones.
const BACKUPS_COUNT: u32 = 65;
const UPLOADED_RATIO_MAX: f64 = 2.1;
/// The default of `--every`.
const INTERVAL_MS: f64 = 300_000.0;
const HELD_PERCENT_MAX: f64 = 0.05;

pub(crate) fn slow_partition(_: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    rig.mqctl("topic create slow -p 1")?;
    let mut produced_mb = 0.0;
    for _ in 0..BACKUPS_COUNT {
        produced_mb += rig.fill("slow", 1)?.bytes as f64 / MB;
        rig.mqctl("backup create")?;
    }
    let uploaded_mb = rig.uploaded_bytes()? / MB;
    let produced = Row::new("produced", "MB", vec![produced_mb]).with_ratio_to(&[uploaded_mb]);
    Ok(vec![
        Row::new("uploaded", "MB", vec![uploaded_mb]),
        produced.with_target(Target::RatioAtMost(UPLOADED_RATIO_MAX)),
    ])
}

pub(crate) fn hold(run: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    rig.cluster.create_topic("wide", 1_000)?;
    rig.cluster.leaders("wide")?;
    rig.mqctl("group seek readers -t wide --to 0")?;
    let (mut holds_ms, mut seconds) = (Vec::new(), Vec::new());
    for _ in 0..run.arguments.rounds() {
        let fill = async {
            let mut client =
                ProducerServiceClient::new(mq_benches::client::connect(rig.cluster.brokers[0].grpc).await?);
            for partition in 0..1_000 {
                client
                    .produce(mq_benches::payload::request(
                        "wide",
                        partition,
                        mq_benches::task::Form::Batch,
                        1,
                    )?)
                    .await?;
            }
            anyhow::Ok(())
        };
        rig.cluster.runtime.block_on(fill)?;
        let began = std::time::Instant::now();
        rig.mqctl("backup create")?;
        seconds.push(began.elapsed().as_secs_f64());
        holds_ms
            .push(rig.mqctl("backup status")?["commit_hold_ms"].as_f64().context("the status has no hold")?);
    }
    let shares = holds_ms.iter().map(|ms| 100.0 * ms / INTERVAL_MS).collect();
    Ok(vec![
        Row::new("a backup, with a new record in each", "s", seconds),
        Row::new("commits are held", "ms", holds_ms),
        Row::new("of five minutes", "%", shares).with_target(Target::ValueAtMost(HELD_PERCENT_MAX)),
    ])
}
