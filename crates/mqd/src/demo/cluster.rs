//! The brokers of the demo. Each has a runtime of its own, so that it can be killed like a process: its tasks end where
//! they are, its sockets close, and it hands nothing over.

use crate::config::{Config, LogFormat};
use crate::running_broker::RunningBroker;
use crate::telemetry::{self, LogLevelHandle};
use anyhow::{Context, bail};
use mq_broker::Session;
use mq_exchanges::VirtualHost;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};

/// The longest time that a broker may take to start and to join the others.
const START_WAIT: Duration = Duration::from_secs(60);
/// The longest time that a broker may take to stop.
const STOP_WAIT: Duration = Duration::from_secs(10);
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The brokers that are running, by their ids. Dropping this kills them.
pub(super) struct Cluster {
    brokers: BTreeMap<u32, Embedded>,
}

type OpenHost = dyn Fn() -> VirtualHost + Send + Sync;

struct Embedded {
    grpc_address: SocketAddr,
    /// Opens AMQP's default virtual host on this broker. Weak, so that a killed broker ends.
    open_host: Weak<OpenHost>,
    /// A message stops the broker cleanly. Dropping this kills it.
    stop: oneshot::Sender<()>,
    ended: JoinHandle<anyhow::Result<()>>,
}

impl Cluster {
    /// Starts the log, and brokers with the ids from 1 on free ports; the first one has `first_port` for gRPC.
    pub(super) async fn start(
        directory: &Path,
        broker_count: u32,
        first_port: u16,
    ) -> anyhow::Result<Cluster> {
        // The demo's own output is on stdout. In a cluster, the warnings would be about the broker that it kills.
        let level = if broker_count == 1 { "warn" } else { "error" };
        let level_handle = telemetry::start(&level.parse().expect("a level"), LogFormat::Text, None);
        let ports: Result<Vec<_>, _> = (0..broker_count).map(|_| reserve_port()).collect();
        let ports = ports.context("the system gave no port on the loopback address")?;
        let seeds: Vec<_> = ports.iter().map(|(address, _)| address.to_string()).collect();
        let mut starting = JoinSet::new();
        for (broker_id, &(peer_listen, _)) in (1..).zip(&ports) {
            let mut config = crate::memory::fit_defaults(Config::default(), &|_| false);
            config.broker.id = broker_id;
            config.broker.data_dir = directory.join(format!("broker-{broker_id}"));
            config.grpc.listen = SocketAddr::new(ANY_PORT.ip(), if broker_id == 1 { first_port } else { 0 });
            config.admin.listen = ANY_PORT;
            config.peer.listen = peer_listen;
            config.peer.seeds = if broker_count == 1 { Vec::new() } else { seeds.clone() };
            // The temporary directory may be in memory, where a ballast would only waste space.
            config.limits.disk_ballast_bytes = 0;
            let started = Embedded::start(config, level_handle.clone());
            starting.spawn(async move { (broker_id, started.await) });
        }
        let mut brokers = BTreeMap::new();
        while let Some((id, started)) = starting.join_next().await.transpose()? {
            brokers.insert(id, started.with_context(|| format!("broker {id} did not start"))?);
        }
        Ok(Cluster { brokers })
    }

    /// The gRPC addresses of the brokers, by ascending id.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.brokers.values().map(|broker| broker.grpc_address.to_string()).collect()
    }

    /// AMQP's default virtual host, as a client of the first broker has it.
    pub(super) fn virtual_host(&self) -> anyhow::Result<VirtualHost> {
        Ok(self.brokers.values().find_map(|broker| broker.open_host.upgrade()).context("no broker runs")?())
    }

    /// Kills a broker, and waits until its tasks have ended.
    pub(super) async fn kill(&mut self, id: u32) -> anyhow::Result<()> {
        let Embedded { stop, ended, .. } =
            self.brokers.remove(&id).with_context(|| format!("there is no broker {id}"))?;
        drop(stop);
        ended.await?
    }

    /// Stops all brokers at once. Returns the first failure after all have ended.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        let mut stopping = JoinSet::new();
        for Embedded { stop, ended, .. } in self.brokers.into_values() {
            let _ = stop.send(());
            stopping.spawn(ended);
        }
        stopping.join_all().await.into_iter().try_for_each(|ended| ended?)
    }
}

impl Embedded {
    async fn start(config: Config, level_handle: LogLevelHandle) -> anyhow::Result<Embedded> {
        let (started, address) = oneshot::channel();
        let (stop, stop_ordered) = oneshot::channel();
        let ended = tokio::task::spawn_blocking(move || {
            tokio::runtime::Runtime::new().context("the system gave no threads")?.block_on(async {
                let declared = crate::config::Declared::default();
                let running =
                    tokio::time::timeout(START_WAIT, RunningBroker::start(&config, &declared, level_handle));
                let running =
                    running.await.with_context(|| format!("it was in no cluster after {START_WAIT:?}"))??;
                let (exchanges, session) =
                    (Arc::clone(&running.exchanges), running.broker.with_session(Session::local("demo")));
                let open_host: Arc<OpenHost> = Arc::new(move || VirtualHost::open(&exchanges, &session, "/"));
                let _ = started.send((running.grpc_address, Arc::downgrade(&open_host)));
                match stop_ordered.await {
                    Ok(()) => running.stop(STOP_WAIT).await,
                    Err(_) => Ok(()),
                }
            })
        });
        let Ok((grpc_address, open_host)) = address.await else {
            ended.await??;
            bail!("it has ended without a reason");
        };
        Ok(Embedded { grpc_address, open_host, stop, ended })
    }
}

/// A free port, since the seeds must be known before any broker listens. While the socket lives, the system gives the
/// port only to a listener that asks for its number.
fn reserve_port() -> std::io::Result<(SocketAddr, TcpSocket)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(ANY_PORT)?;
    Ok((socket.local_addr()?, socket))
}
