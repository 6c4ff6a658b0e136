//! How many commits a broker takes, and how long one takes beside the append of one record.

use crate::member::Member;
use crate::{TOPIC, first_partition};
use anyhow::{Result, ensure};
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::Cluster;
use mq_benches::payload;
use mq_benches::report::{Entry, Row, Target};
use mq_benches::task::{Form, Latencies};
use mq_proto::v1;
use mq_proto::v1::consume_response::Event;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Instant;
use tokio::task::JoinSet;

const CONNECTIONS: u32 = 4;
const CLIENTS_PER_CONNECTION: u32 = 64;
const COMMITS_PER_SECOND_MIN: f64 = 20_000.0;
const LATENCY_RATIO_MAX: f64 = 1.5;

pub(crate) fn throughput(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let both = async |server, offsets: Range<u32>| {
        Ok((on_streams(server, offsets.clone()).await?, by_calls(server, offsets).await?))
    };
    let (streams, calls) = rounds(run, cluster, 200, both)?.into_iter().unzip();
    let row = |what, rates| {
        Row::new(what, "commits/s", rates).with_target(Target::ValueAtLeast(COMMITS_PER_SECOND_MIN))
    };
    entry.rows = vec![row("on Consume streams", streams), row("by unary calls", calls)];
    Ok(())
}

pub(crate) fn latency(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let (commits, appends): (Vec<_>, _) = rounds(run, cluster, 2_000, medians_us)?.into_iter().unzip();
    let appends = Row::new("Produce", "µs p50", appends).with_ratio_to(&commits);
    entry.rows =
        vec![Row::new("mq", "µs p50", commits), appends.with_target(Target::RatioAtMost(LATENCY_RATIO_MAX))];
    Ok(())
}

/// Runs rounds that commit ever higher offsets. The first round creates the groups, and does not count.
fn rounds<T>(
    run: &Run,
    cluster: &Cluster,
    commits: u32,
    round: impl AsyncFn(SocketAddr, Range<u32>) -> Result<T>,
) -> Result<Vec<T>> {
    cluster.create_topic(TOPIC, 1)?;
    let commits = if run.arguments.quick { commits / 20 } else { commits };
    let round = |number: u32| {
        cluster.runtime.block_on(round(cluster.brokers[0].grpc, number * commits..(number + 1) * commits))
    };
    round(0)?;
    (1..=run.arguments.rounds()).map(round).collect()
}

/// The commits a second of members. Each waits for the result of a commit, so the broker cannot merge it with the next.
async fn on_streams(server: SocketAddr, offsets: Range<u32>) -> Result<f64> {
    let mut members = Vec::new();
    for _ in 0..CONNECTIONS {
        let channel = connect(server).await?;
        for _ in 0..CLIENTS_PER_CONNECTION {
            let (group, topics) =
                (format!("stream-{}-{}", offsets.start, members.len()), vec![TOPIC.to_owned()]);
            members.push(
                Member::join(channel.clone(), v1::Subscribe { group, topics, ..Default::default() }).await?,
            );
        }
    }
    for member in &mut members {
        while !matches!(member.next().await?, Event::Assigned(assigned) if !assigned.added.is_empty()) {}
    }
    let (began, mut clients) = (Instant::now(), JoinSet::new());
    for mut member in members {
        let offsets = offsets.clone();
        clients.spawn(async move {
            for offset in offsets {
                member.commit(first_partition(), offset.into()).await?;
                let result = member.next().await?;
                ensure!(
                    matches!(result, Event::Committed(v1::CommitResult { error: None, .. })),
                    "{result:?}"
                );
            }
            Ok(())
        });
    }
    rate(clients, offsets.len(), began).await
}

async fn by_calls(server: SocketAddr, offsets: Range<u32>) -> Result<f64> {
    let (began, mut clients) = (Instant::now(), JoinSet::new());
    for _ in 0..CONNECTIONS {
        let connection = GroupServiceClient::new(connect(server).await?);
        for _ in 0..CLIENTS_PER_CONNECTION {
            let (group, mut client, offsets) =
                (format!("group-{}", clients.len()), connection.clone(), offsets.clone());
            clients.spawn(async move {
                for offset in offsets {
                    client.commit_offsets(commit(&group, offset)).await?;
                }
                anyhow::Ok(())
            });
        }
    }
    rate(clients, offsets.len(), began).await
}

async fn rate(clients: JoinSet<Result<()>>, commits_each: usize, began: Instant) -> Result<f64> {
    let commits = clients.len() * commits_each;
    clients.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(commits as f64 / began.elapsed().as_secs_f64())
}

/// The median times of a commit and of an append.
async fn medians_us(server: SocketAddr, offsets: Range<u32>) -> Result<(f64, f64)> {
    let channel = connect(server).await?;
    let (mut groups, mut producer) =
        (GroupServiceClient::new(channel.clone()), ProducerServiceClient::new(channel));
    let record = payload::request(TOPIC, 0, Form::Batch, 1)?;
    let (mut commits, mut appends) = (Latencies::default(), Latencies::default());
    for offset in offsets {
        let began = Instant::now();
        producer.produce(record.clone()).await?;
        appends.record(began.elapsed());
        let began = Instant::now();
        groups.commit_offsets(commit("alone", offset)).await?;
        commits.record(began.elapsed());
    }
    Ok((commits.summary().p50_us, appends.summary().p50_us))
}

fn commit(group: &str, offset: u32) -> v1::CommitOffsetsRequest {
    let offset = v1::CommittedOffset {
        topic_partition: first_partition(),
        next_offset: offset.into(),
        ..Default::default()
    };
    v1::CommitOffsetsRequest { group: group.to_owned(), offsets: vec![offset], ..Default::default() }
}
