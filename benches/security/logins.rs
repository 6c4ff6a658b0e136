//! What new connections cost a broker, and the clients that are connected already.

use crate::secured::{USER, ca_file, connect, options, secure, user};
use crate::traffic::{latency_us, producer};
use anyhow::Result;
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::meter::Meter;
use mq_benches::report::{Entry, Row};
use mq_client::{Client, Options, Producer};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const HANDSHAKES_PER_ROUND: u32 = 4_000;
const WAVE_USERS: usize = 1_000;
const QUIET_TIME: Duration = Duration::from_secs(1);

/// Full handshakes of TLS 1.3, for each second of the broker's CPU time.
pub(crate) fn handshakes(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    secure(cluster)?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca_file(cluster))?)?;
    let config =
        ClientConfig::builder_with_provider(mq_tls::provider()).with_safe_default_protocol_versions()?;
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let (address, count) =
        (cluster.brokers[0].grpc, if run.arguments.quick { 400 } else { HANDSHAKES_PER_ROUND });
    let (mut rates, mut usages) = (Vec::new(), Vec::new());
    for _ in 0..run.arguments.rounds() {
        let meter = Meter::start(&cluster.process_ids())?;
        for _ in 0..count {
            let mut socket = TcpStream::connect(address)?;
            socket.set_nodelay(true)?;
            ClientConnection::new(Arc::clone(&config), address.ip().into())?.complete_io(&mut socket)?;
        }
        let usage = meter.stop()?;
        rates.push(f64::from(count) / usage.cpu[0].as_secs_f64());
        usages.push(usage);
    }
    entry.rows = vec![Row::new("for each core of the broker", "1/s", rates)];
    entry.note_usage(&usages, run.machine.cores);
    Ok(())
}

/// The latency of a producer while many users connect and log in at once, beside its usual one.
pub(crate) fn wave(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let files_max = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files_max, maximum: files_max })?;
    cluster.brokers[0].set_variable("MQ__LIMITS__CONNECTIONS_MAX", (2 * WAVE_USERS).to_string());
    secure(cluster)?;
    let mut crowd = Vec::new();
    for name in (0..if run.arguments.quick { 50 } else { WAVE_USERS }).map(|number| format!("user-{number}"))
    {
        cluster.runtime.block_on(cluster.client.create_user(user(&name)))?;
        crowd.push(options(cluster, &name)?);
    }
    // The crowd stands for other machines, so its own half of each handshake gives way to the producer.
    let mut others = tokio::runtime::Builder::new_multi_thread();
    let others = others.worker_threads(1).on_thread_start(mq_auth::yield_to_clients).enable_all().build()?;
    let (mut during, mut usual, mut durations) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..run.arguments.rounds() {
        // Only connections remember checked passwords. The restart ends all of them, so each round begins alike.
        cluster.brokers[0].kill()?;
        cluster.brokers[0].start_again()?;
        let producer = cluster.runtime.block_on(producer(&connect(cluster, USER)?))?;
        cluster.runtime.block_on(latency_us(&producer))?;
        let began = Instant::now();
        usual.push(cluster.runtime.block_on(percentiles(&producer, || began.elapsed() > QUIET_TIME))?);
        let began = Instant::now();
        let logins = others.spawn(log_in_all(cluster.brokers[0].grpc.to_string(), crowd.clone()));
        during.push(cluster.runtime.block_on(percentiles(&producer, || logins.is_finished()))?);
        durations.push(began.elapsed().as_secs_f64());
        others.block_on(logins)??;
    }
    for (index, unit) in ["µs p50", "µs p99", "µs max"].into_iter().enumerate() {
        let column = |rounds: &[[f64; 3]]| Vec::from_iter(rounds.iter().map(|round| round[index]));
        entry.rows.push(Row::new("a producer meanwhile", unit, column(&during)));
        entry.rows.push(Row::new("the same before", unit, column(&usual)).with_ratio_to(&column(&during)));
    }
    entry.rows.push(Row::new("until all are logged in", "s", durations));
    Ok(())
}

async fn log_in_all(endpoint: String, crowd: Vec<Options>) -> Result<Vec<Client>> {
    let logins = JoinSet::from_iter(crowd.into_iter().map(|options| {
        let endpoint = endpoint.clone();
        async move {
            let client = Client::connect([endpoint], options).await?;
            client.describe_session().await?;
            Ok(client)
        }
    }));
    logins.join_all().await.into_iter().collect()
}

/// The median, the 99th percentile and the maximum of the latency of one record at a time.
async fn percentiles(producer: &Producer, is_over: impl Fn() -> bool) -> Result<[f64; 3]> {
    let mut latencies = vec![latency_us(producer).await?];
    while !is_over() {
        latencies.push(latency_us(producer).await?);
    }
    latencies.sort_by(f64::total_cmp);
    Ok([50, 99, 100].map(|percent| latencies[(latencies.len() - 1) * percent / 100]))
}
