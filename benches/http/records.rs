//! Appends by HTTP/1, by turns with unary calls of gRPC.

use crate::{RECORD_BYTES, TOPIC, order};
use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::{Cluster, retry};
use mq_benches::report::{Entry, Row, Target};
use mq_proto::v1::{self, producer_service_client::ProducerServiceClient};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

const PASSWORD: &str = "correct horse";
const ROUND_TIME: Duration = Duration::from_secs(1);
const BATCH_RECORDS: usize = 500;

#[derive(Clone)]
enum Way {
    Grpc(Box<v1::ProduceRequest>),
    /// A path and a body.
    Http(String, Bytes),
    Reconnecting(String, Bytes),
}

pub(crate) fn single(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let path = format!("/v1/topics/{TOPIC}/records");
    let json = serde_json::json!({"topic": TOPIC, "records": [{"value": BASE64_STANDARD.encode(order(0))}]});
    let ways = [
        Way::Http(path.clone(), order(0).into()),
        by_grpc(1),
        Way::Http("/mq.v1.ProducerService/Produce".to_owned(), json.to_string().into()),
        Way::Reconnecting(path, order(0).into()),
    ];
    let [http, grpc, json, reconnecting] = rates(run, cluster, 64, &ways)?;
    entry.rows = vec![
        Row::new("HTTP, 64 connections", "records/s", http.clone())
            .with_target(Target::ValueAtLeast(10_000.0)),
        Row::new("unary gRPC", "records/s", grpc).with_ratio_to(&http).with_target(Target::RatioAtLeast(0.5)),
        Row::new("Produce as JSON", "records/s", json).with_ratio_to(&http),
        Row::new("a new connection each", "records/s", reconnecting)
            .with_target(Target::ValueAtLeast(2_000.0)),
    ];
    Ok(())
}

pub(crate) fn batches(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let lines = (0..BATCH_RECORDS).map(|number| format!("{}\n", serde_json::json!({"value": order(number)})));
    let ways = [
        Way::Http(format!("/v1/topics/{TOPIC}/batch"), String::from_iter(lines).into()),
        by_grpc(BATCH_RECORDS),
    ];
    let in_mb = |rates: Vec<f64>| {
        Vec::from_iter(rates.iter().map(|rate| rate * (BATCH_RECORDS * RECORD_BYTES) as f64 / 1e6))
    };
    let [http, grpc] = rates(run, cluster, 1, &ways)?.map(in_mb);
    entry.rows = vec![
        Row::new("HTTP, one connection", "MB/s", http.clone()).with_target(Target::ValueAtLeast(50.0)),
        Row::new("unary gRPC", "MB/s", grpc).with_ratio_to(&http),
    ];
    Ok(())
}

fn by_grpc(count: usize) -> Way {
    let records =
        (0..count).map(|number| v1::Record { value: Some(order(number).into()), ..Default::default() });
    Way::Grpc(Box::new(v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        records: records.collect(),
        ..Default::default()
    }))
}

/// The requests per second of each way in each round. Every request has a password.
fn rates<const WAYS: usize>(
    run: &Run,
    cluster: &mut Cluster,
    client_count: usize,
    ways: &[Way; WAYS],
) -> Result<[Vec<f64>; WAYS]> {
    cluster.create_topic(TOPIC, 1)?;
    let (file, broker) = (cluster.dir.path().join("password"), &mut cluster.brokers[0]);
    std::fs::write(&file, PASSWORD)?;
    broker.set_variable("MQ__SECURITY__ADMIN_PASSWORD_FILE", file);
    broker.set_variable("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true");
    broker.kill()?;
    broker.start_again()?;
    let credentials = Some(mq_client::Credentials::password("admin", PASSWORD));
    let options = mq_client::Options { credentials, ..Default::default() };
    let endpoint = broker.grpc.to_string();
    cluster.client =
        retry(|| Ok(cluster.runtime.block_on(mq_client::Client::connect([&endpoint], options.clone()))?))?;
    cluster.leaders(TOPIC)?;
    let mut rates = [const { Vec::new() }; WAYS];
    for round in 0..=run.arguments.rounds() {
        for (way, rates) in ways.iter().zip(&mut rates) {
            let begun = Instant::now();
            let clients =
                (0..client_count).map(|_| append(cluster.brokers[0].grpc, way.clone(), begun + ROUND_TIME));
            let counts = cluster.runtime.block_on(async { JoinSet::from_iter(clients).join_all().await });
            let rate = f64::from(counts.into_iter().sum::<Result<u32>>()?) / begun.elapsed().as_secs_f64();
            rates.extend((round > 0).then_some(rate));
        }
    }
    Ok(rates)
}

/// Sends one request after the other, and returns how many.
async fn append(broker: SocketAddr, way: Way, until: Instant) -> Result<u32> {
    let (login, mut count) = (format!("Basic {}", BASE64_STANDARD.encode(format!("admin:{PASSWORD}"))), 0);
    match &way {
        Way::Grpc(request) => {
            let mut client = ProducerServiceClient::new(connect(broker).await?);
            while Instant::now() < until {
                let mut request = tonic::Request::new((**request).clone());
                request.metadata_mut().insert("authorization", login.parse()?);
                client.produce(request).await?;
                count += 1;
            }
        }
        Way::Http(path, body) | Way::Reconnecting(path, body) => {
            let mut sender = open(broker).await?;
            while Instant::now() < until {
                let request =
                    hyper::Request::post(path).header("host", "localhost").header("authorization", &login);
                let request =
                    request.header("content-type", "application/json").body(Full::new(body.clone()))?;
                sender.ready().await?;
                let (head, answer) = sender.send_request(request).await?.into_parts();
                let answer = answer.collect().await?.to_bytes();
                ensure!(head.status.is_success(), "{answer:?}");
                count += 1;
                if matches!(way, Way::Reconnecting(..)) {
                    sender = open(broker).await?;
                }
            }
        }
    }
    Ok(count)
}

async fn open(broker: SocketAddr) -> Result<SendRequest<Full<Bytes>>> {
    let socket = TcpStream::connect(broker).await?;
    socket.set_nodelay(true)?;
    socket.set_zero_linger()?; // or closed connections would use up the machine's ports
    let (sender, connection) = handshake(TokioIo::new(socket)).await?;
    tokio::spawn(connection);
    Ok(sender)
}
