//! The throughput of `Consume` beside that of `FetchStream`.

use crate::member::Member;
use crate::{TOPIC, first_partition};
use anyhow::{Context, Result, bail, ensure};
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::Cluster;
use mq_benches::payload::{self, RECORD_BYTES};
use mq_benches::report::{Entry, Row, Target};
use mq_benches::task::Form;
use mq_proto::v1;
use mq_proto::v1::consume_response::Event;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::fetch_stream_request::Action;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use std::time::Instant;
use tokio_stream::StreamExt;
use tonic::transport::Channel;

const BATCH_BYTES: usize = 256 << 10;
/// Little enough to stay in the page cache: reads from the disk would hide what the streams cost.
const LOG_BYTES: usize = 200 << 20;
const PASSES_PER_ROUND: u32 = 5;
const RATIO_MIN: f64 = 0.8;

pub(crate) fn throughput(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    cluster.create_topic(TOPIC, 1)?;
    let (batches, records) =
        (if run.arguments.quick { 32 } else { LOG_BYTES / BATCH_BYTES }, payload::records_in(BATCH_BYTES));
    let (mut consumed, mut fetched) = (Vec::new(), Vec::new());
    cluster.runtime.block_on(async {
        let channel = connect(cluster.brokers[0].grpc).await?;
        let request = payload::request(TOPIC, 0, Form::Batch, records)?;
        for _ in 0..batches {
            ProducerServiceClient::new(channel.clone()).produce(request.clone()).await?;
        }
        let end = batches as i64 * i64::from(records);
        fetch(channel.clone(), end).await?;
        for pass in 0..run.arguments.rounds() * PASSES_PER_ROUND {
            consumed.push(consume(channel.clone(), format!("pass-{pass}"), end).await?);
            fetched.push(fetch(channel.clone(), end).await?);
        }
        anyhow::Ok(())
    })?;
    let plain = Row::new("FetchStream", "MB/s", fetched).with_ratio_to(&consumed);
    entry.rows = vec![Row::new("mq", "MB/s", consumed), plain.with_target(Target::RatioAtLeast(RATIO_MIN))];
    Ok(())
}

async fn consume(channel: Channel, group: String, end: i64) -> Result<f64> {
    let (topics, format) = (vec![TOPIC.to_owned()], v1::BatchFormat::KafkaV2.into());
    let mut member =
        Member::join(channel, v1::Subscribe { group, topics, format, ..Default::default() }).await?;
    rate(end, async || {
        loop {
            match member.next().await? {
                Event::Fetched(fetched) => return Ok(fetched),
                Event::Committed(v1::CommitResult { error: Some(error), .. }) => {
                    bail!("a commit failed: {error:?}")
                }
                _ => {}
            }
        }
    })
    .await
}

async fn fetch(channel: Channel, end: i64) -> Result<f64> {
    let start = Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(0)) });
    let partitions =
        vec![v1::FetchPartition { topic_partition: first_partition(), start, ..Default::default() }];
    let start = v1::FetchStart { partitions, format: v1::BatchFormat::KafkaV2.into(), ..Default::default() };
    let requests = tokio_stream::once(v1::FetchStreamRequest { action: Some(Action::Start(start)) });
    let mut responses = ConsumerServiceClient::new(channel)
        .fetch_stream(requests.chain(tokio_stream::pending()))
        .await?
        .into_inner();
    rate(end, async || {
        responses.message().await?.and_then(|response| response.fetched).context("the stream has ended")
    })
    .await
}

/// Reads up to the offset `end`. Returns the MB/s from the first response on.
async fn rate(end: i64, mut next: impl AsyncFnMut() -> Result<v1::FetchedPartition>) -> Result<f64> {
    let (first, began) = (next().await?.next_offset, Instant::now());
    loop {
        let fetched = next().await?;
        ensure!(fetched.error.is_none(), "the partition answered {:?}", fetched.error);
        if fetched.next_offset == end {
            return Ok((end - first) as f64 * RECORD_BYTES as f64 / 1e6 / began.elapsed().as_secs_f64());
        }
    }
}
