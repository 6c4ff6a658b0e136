//! How soon the removal of a rule ends the streams that are open on all brokers.

use crate::secured::{USER, ca_file, rule, secure};
use crate::{PASSWORD, TOPIC};
use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_benches::bench::Run;
use mq_benches::cluster::{Cluster, WAIT_LIMIT, retry};
use mq_benches::report::{Entry, Row, Target};
use mq_proto::v1;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use std::net::SocketAddr;
use std::time::Instant;
use tonic::transport::{Certificate, Channel, ClientTlsConfig};
use tonic::{Code, Request, Streaming};

const REMOVALS_PER_ROUND: u32 = 10;
const DELAY_MS_MAX: f64 = 1_000.0;

pub(crate) fn removal(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    secure(cluster)?;
    cluster.runtime.block_on(crate::traffic::latency_us(&cluster.producer(TOPIC)?))?;
    let (rules, mut delays_ms) = (vec![rule(v1::Operation::Read)], Vec::new());
    for _ in 0..run.arguments.rounds() * REMOVALS_PER_ROUND {
        let streams = cluster
            .brokers
            .iter()
            .map(|broker| retry(|| cluster.runtime.block_on(follow(cluster, broker.grpc))));
        let streams = streams.collect::<Result<Vec<_>>>()?;
        cluster.runtime.block_on(async {
            let began = Instant::now();
            cluster
                .client
                .remove_rules(v1::RemoveRulesRequest { rules: rules.clone(), ..Default::default() })
                .await?;
            for mut stream in streams {
                let ended = tokio::time::timeout(WAIT_LIMIT, stream.message()).await?;
                ensure!(
                    ended.as_ref().is_err_and(|status| status.code() == Code::PermissionDenied),
                    "{ended:?}"
                );
            }
            delays_ms.push(began.elapsed().as_secs_f64() * 1e3);
            Ok(cluster
                .client
                .add_rules(v1::AddRulesRequest { rules: rules.clone(), ..Default::default() })
                .await?)
        })?;
    }
    let row = Row::new("from the request until the last stream ends", "ms", delays_ms);
    entry.rows = vec![row.with_target(Target::ValueAtMost(DELAY_MS_MAX))];
    Ok(())
}

/// Opens a stream on one broker that has read the only record, and waits for more.
async fn follow(cluster: &Cluster, broker: SocketAddr) -> Result<Streaming<v1::ReadResponse>> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(std::fs::read(ca_file(cluster))?));
    let channel = Channel::from_shared(format!("https://{broker}"))?.tls_config(tls)?.connect().await?;
    let mut request = Request::new(v1::ReadRequest { topic: TOPIC.to_owned(), ..Default::default() });
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{USER}:{PASSWORD}")));
    request.metadata_mut().insert("authorization", login.parse()?);
    let mut stream = ConsumerServiceClient::new(channel).read(request).await?.into_inner();
    stream.message().await?.context("the stream has ended")?;
    Ok(stream)
}
