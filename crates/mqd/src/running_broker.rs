//! A complete broker: starts the listeners, the broker, its front ends and the admin port, and stops them in the order
//! that loses no request.

use crate::admin::{self, Admin};
use crate::config::{Config, Declared};
use crate::front_ends::{Bound, FrontEnds, bind, bind_all, bind_each, endpoints_of};
use crate::memory;
use crate::open_files::OpenFileLimits;
use crate::security::{Security, SocketFile, path};
use crate::slow_start::{self, Opened};
use crate::telemetry::LogLevelHandle;
use anyhow::{Context, anyhow};
use mq_broker::{Broker, DataDirError, StartError};
use mq_grpc::Grpc;
use mq_http::Listener;
use mq_port::Pool;
use mq_types::BrokerId;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, UnixListener};
use tokio_util::sync::CancellationToken;

/// A broker that is serving.
pub(crate) struct RunningBroker {
    pub(crate) broker: Broker,
    pub(crate) exchanges: Arc<mq_exchanges::Exchanges>,
    pub(crate) grpc_address: SocketAddr,
    /// The other protocols that have ports: the name of each, and its addresses.
    pub(crate) ports: Vec<(&'static str, String)>,
    pub(crate) admin_address: SocketAddr,
    /// The number of partitions found at the start.
    pub(crate) partition_count: usize,
    /// How long it took to recover and serve the partitions.
    pub(crate) start_duration: Duration,
    front_ends: FrontEnds,
    admin_stop: CancellationToken,
    socket_file: Option<SocketFile>,
}

impl RunningBroker {
    /// Binds the ports, recovers the logs and starts serving.
    ///
    /// # Errors
    /// A port is in use, or the broker cannot start. Nothing is left running then.
    pub(crate) async fn start(
        config: &Config,
        declared: &Declared,
        level_handle: LogLevelHandle,
    ) -> anyhow::Result<RunningBroker> {
        let security = Security::open(config)?;
        let mut limits = port_limits(config);
        let threads = limits.threads_count + usize::from(shards(config));
        let files = OpenFileLimits::raise_and_divide(
            limits.connections_max_count,
            threads,
            !config.peer.seeds.is_empty(),
        )?;
        limits.connections_max_count = files.connections_max_count;
        // Bind the ports before recovery, which can take long: a port in use is the most frequent reason why a start
        // fails.
        let (grpc_listener, grpc_address) = bind("grpc.listen", config.grpc.listen).await?;
        let (http_listeners, http_addresses) = bind_each("http.listen", &config.http.listen).await?;
        let exchanges: Arc<OnceLock<_>> = Arc::default();
        let mut bound = bind_all(config, Arc::clone(&exchanges)).await?;
        let named = bound.iter().map(|it| (it.name, &it.addresses)).chain([("HTTP", &http_addresses)]);
        let ports = shown_ports(named);
        let (peer_listener, peer_address) = bind_peer(config, Config::default().peer.listen).await?;
        let (admin_listener, admin_address) = bind("admin.listen", config.admin.listen).await?;
        // The admin port already answers during recovery: alive, but not ready.
        let admin_stop = CancellationToken::new();
        let stopping_admin = admin_stop.clone().drop_guard();
        let tls = security.tls.clone();
        let admin = Arc::new(Admin::new(
            level_handle,
            tls,
            config.security.public_health_checks,
            http_options(config),
        ));
        tokio::spawn(admin::serve(admin_listener, Arc::clone(&admin), admin_stop.clone()));

        let begun = Instant::now();
        let options = broker_options(config, grpc_address, &bound, peer_address, files, security);
        let start = async {
            let broker = Broker::start_reporting(options, peer_listener, admin.progress.clone()).await;
            let broker = broker.map_err(|error| explain_start_error(config, error))?;
            let exchanges = Arc::clone(exchanges.get_or_init(|| mq_exchanges::Exchanges::start(&broker)));
            tokio::select! {
                done = crate::setup::run(&broker, config, declared) => done?,
                why = broker.expelled() => return Err(anyhow!(why)),
            }
            Ok((broker, exchanges))
        };
        let (started, Opened { socket, held }) =
            slow_start::answer_during(Box::pin(start), &grpc_listener, &admin, &config.broker.data_dir).await;
        let (broker, exchanges) = started?;
        let start_duration = begun.elapsed();
        let (socket_file, socket) = socket.or_else(|| bind_socket(config)).unzip();
        // After the socket is bound, because a script that has waited for `/readyz` may use it at once.
        admin.started(broker.clone());
        let addresses = [vec![grpc_address], http_addresses].concat();
        let front_end =
            Box::new(Grpc { socket, held, ..grpc(config, management_listeners(config, &bound, &addresses)) });
        let listeners = std::iter::once(grpc_listener).chain(http_listeners).collect();
        bound.push(Bound { name: "gRPC", front_end, listeners, addresses });
        let front_ends = FrontEnds::start(&Pool::new(broker.clone(), limits), bound);
        stopping_admin.disarm();
        Ok(RunningBroker {
            partition_count: broker.partition_count(),
            broker,
            exchanges,
            grpc_address,
            ports,
            admin_address,
            start_duration,
            front_ends,
            admin_stop,
            socket_file,
        })
    }

    /// The address of the console, as a browser takes it.
    pub(crate) fn console_url(&self, config: &Config) -> String {
        let scheme = if self.broker.tls().is_some() { "https" } else { "http" };
        match config.grpc.advertise.as_str() {
            "" if self.grpc_address.ip().is_unspecified() => {
                format!("{scheme}://localhost:{}/", self.grpc_address.port())
            }
            "" => format!("{scheme}://{}/", self.grpc_address),
            advertised => format!("{scheme}://{advertised}/"),
        }
    }

    /// Waits until the cluster expels this broker, or the front ends end without having been stopped. Returns the reason.
    pub(crate) async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            why = self.broker.expelled() => anyhow!(why),
            error = self.front_ends.failed() => error,
        }
    }

    /// Refuses new requests, answers those in flight, closes the logs and then the connections, all within the given
    /// time.
    ///
    /// # Errors
    /// The broker did not stop cleanly, or not in time.
    pub(crate) async fn stop(self, within: Duration) -> anyhow::Result<()> {
        let deadline = tokio::time::Instant::now() + within;
        drop(self.socket_file); // while the directory is locked, or it could be the file of the next broker
        self.broker.expect_stop();
        self.front_ends.stop_before_broker(within / 8).await;
        // Half of the time is for requests in flight, the rest for closing the logs and the connections.
        let stopped = tokio::time::timeout_at(deadline, self.broker.stop(within / 2)).await;
        self.front_ends.close().await;
        self.admin_stop.cancel();
        match stopped {
            Ok(result) => result.context("the broker did not stop cleanly"),
            Err(_) => Err(anyhow!(
                "the broker had not stopped after {within:?} (broker.stop_timeout); nothing acknowledged is lost"
            )),
        }
    }
}

fn bind_socket(config: &Config) -> Option<(SocketFile, UnixListener)> {
    let bound = SocketFile::bind(&config.broker.data_dir).inspect_err(|error| {
        tracing::warn!(%error, "there is no socket in the data directory, so mqctl --local does not work");
    });
    bound.ok()
}

/// A single broker takes a free port if the default one is in use, since no other broker looks for it there. Format 1
/// did not listen for peers, so configurations of that time give all brokers of a machine the same address.
async fn bind_peer(config: &Config, default: SocketAddr) -> anyhow::Result<(TcpListener, SocketAddr)> {
    let may_move =
        config.peer.listen == default && config.peer.seeds.is_empty() && config.peer.advertise.is_empty();
    match bind("peer.listen", config.peer.listen).await {
        Err(error) if may_move => {
            tracing::warn!("{error}. This broker has no peer.seeds, so it takes a free port now");
            bind("peer.listen", SocketAddr::new(default.ip(), 0)).await
        }
        bound => bound,
    }
}

fn shards(config: &Config) -> u16 {
    match config.broker.shards {
        0 => mq_broker::Options::new(&config.broker.data_dir, BrokerId(config.broker.id)).shards,
        shards => u16::try_from(shards).expect("the configuration allows 64"),
    }
}

fn broker_options(
    config: &Config,
    grpc_address: SocketAddr,
    bound: &[Bound],
    peer_address: SocketAddr,
    files: OpenFileLimits,
    Security { tls, auth, peer_secret }: Security,
) -> mq_broker::Options {
    let defaults = mq_broker::Options::new(&config.broker.data_dir, BrokerId(config.broker.id));
    let advertised = |endpoint: &str, bound: SocketAddr| match endpoint {
        "" => bound.to_string(),
        _ => endpoint.to_owned(),
    };
    mq_broker::Options {
        shards: shards(config),
        grpc_endpoint: advertised(&config.grpc.advertise, grpc_address),
        kafka_endpoints: endpoints_of("Kafka", &config.kafka.advertise, bound),
        remoting_endpoints: endpoints_of("classic RocketMQ", &config.rocketmq_remoting.advertise, bound),
        peer_endpoint: advertised(&config.peer.advertise, peer_address),
        seeds: config.peer.seeds.clone(),
        peer_secret,
        catch_up_bytes_per_second: config.peer.catch_up_bytes_per_second,
        catch_up_adaptive: config.peer.catch_up_adaptive,
        election_timeout_ms: whole_ms(config.peer.election_timeout),
        rack: config.broker.rack.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        controller: mq_broker::ControllerOptions {
            trash_grace_ms: whole_ms(config.retention.trash_grace),
            partitions_default_count: config.topic_defaults.partitions,
            replication_factor_default: config.topic_defaults.replication_factor,
            rebalance_on_join: config.cluster.rebalance_on_join,
            partitions_per_topic_max: config.limits.topic_partitions_max,
            partitions_per_cluster_max: config.limits.cluster_partitions_max,
            queue_partitions_max: memory::queue_partitions_max(config),
            request_bytes_max: config.limits.request_bytes_max,
            ..memory::fit_metadata(memory::limit(config), defaults.controller)
        },
        groups: group_options(config, defaults.groups),
        retention_interval_ms: whole_ms(config.retention.interval),
        clock_pause_ms: whole_ms(config.retention.clock_pause),
        segment_size_bytes_max: config.log.segment_bytes,
        preallocate_step_bytes: config.log.preallocate_bytes,
        cached_bytes_max: config.log.cached_bytes,
        journal_bytes: config.log.journal_bytes,
        tail_bytes_max: config.log.tail_bytes,
        syncfs: config.log.syncfs,
        direct_write_bytes_min: config.log.direct_write_bytes,
        compaction: mq_broker::CompactionOptions {
            key_map_bytes_max: to_usize(config.compaction.key_map_bytes),
            busy_percent_max: config.compaction.busy_percent,
        },
        scrub: mq_broker::ScrubOptions {
            bytes_per_second: config.scrub.bytes_per_second,
            interval_ms: whole_ms(config.scrub.interval),
        },
        limits: broker_limits(config, files),
        memory_probe: Some(std::sync::Arc::new(|| mq_platform::platform().footprint())),
        store: store_options(config),
        auth,
        tls,
        ..defaults
    }
}

fn group_options(
    Config { groups, .. }: &Config,
    defaults: mq_broker::GroupOptions,
) -> mq_broker::GroupOptions {
    mq_broker::GroupOptions {
        session_timeout_ms: whole_ms(groups.session_timeout) as u32,
        transaction_timeout_ms_max: whole_ms(groups.transaction_timeout_max) as u32,
        rebalance_timeout_ms: whole_ms(groups.rebalance_timeout) as u32,
        retention_ms: Some(whole_ms(groups.retention)).filter(|ms| *ms > 0),
        members_max: groups.members_max,
        state_bytes_max: to_usize(groups.state_bytes_max),
        key_window_ms: whole_ms(groups.idempotency_window),
        key_bytes_max: to_usize(groups.idempotency_bytes_max),
        ..defaults
    }
}

fn store_options(Config { store, .. }: &Config) -> mq_broker::StoreOptions {
    mq_broker::StoreOptions {
        location: store.url.parse().ok(),
        restore_location: store.restore_url.parse().ok(),
        access: mq_broker::StoreAccess {
            credentials_file: path(&store.credentials_file),
            uses_machine_credentials: store.machine_credentials,
            ca_file: path(&store.ca_file),
        },
        restore_credentials_file: path(&store.restore_credentials_file),
        object_bytes: store.object_bytes,
        collect_interval_ms: whole_ms(store.collect_interval),
    }
}

fn broker_limits(config: &Config, files: OpenFileLimits) -> mq_broker::Limits {
    mq_broker::Limits {
        memory: memory::limit(config),
        produce_inflight_bytes_max: memory::cap_bytes(config, config.limits.produce_inflight_bytes_max),
        partition_inflight_bytes_max: to_usize(config.limits.partition_inflight_bytes_max),
        decompressed_bytes_max: to_usize(config.limits.decompressed_bytes_max),
        queue_state_bytes_max: config.limits.queue_state_bytes_max,
        disk_reserve_bytes: config.limits.disk_reserve_bytes,
        disk_ballast_bytes: config.limits.disk_ballast_bytes,
        log_files_open_max: files.logs_max_count,
        metrics_partitions_max: config.telemetry.partitions_max as usize,
        metrics_queues_max: config.telemetry.queues_max as usize,
        metrics_group_series_max: config.groups.metrics_series_max as usize,
        ..Default::default()
    }
}

fn port_limits(config: &Config) -> mq_port::Limits {
    mq_port::Limits {
        threads_count: memory::threads_max(memory::limit(config))
            .unwrap_or(mq_port::Limits::default().threads_count),
        request_bytes_max: to_usize(config.limits.request_bytes_max),
        response_bytes_max: to_usize(config.limits.response_bytes_max),
        produce_timeout_ms_max: whole_ms(config.limits.produce_timeout_max),
        fetch_wait_ms_max: whole_ms(config.limits.fetch_wait_max),
        produce_stream_window_bytes: to_usize(config.limits.produce_stream_window_bytes),
        responses_unread_ms_max: whole_ms(config.limits.responses_unread_max),
        request_partitions_max_count: config.limits.request_partitions_max as usize,
        connection_streams_max_count: config.limits.connection_streams_max,
        connections_max_count: config.limits.connections_max as usize,
        calls_max_count: config.limits.calls_max as usize,
        handshake_ms_max: whole_ms(config.limits.handshake_timeout),
        windows_bytes_max: memory::windows_cap_bytes(config),
        followed_partitions_max_count: config.limits.followed_partitions_max as usize,
        responses_bytes_max: memory::cap_bytes(config, config.limits.responses_bytes_max),
    }
}

/// The protocols that have a port, each with its addresses as one text.
fn shown_ports<'a>(
    all: impl Iterator<Item = (&'static str, &'a Vec<SocketAddr>)>,
) -> Vec<(&'static str, String)> {
    let listening = all.filter(|(_, addresses)| !addresses.is_empty());
    listening
        .map(|(name, addresses)| (name, Vec::from_iter(addresses.iter().map(ToString::to_string)).join(" ")))
        .collect()
}

/// The ports that RabbitMQ has too, under its names for them.
fn management_listeners(config: &Config, bound: &[Bound], http_addresses: &[SocketAddr]) -> Vec<Listener> {
    let (amqp, http) = if config.tls.dir.is_empty() { ("amqp", "http") } else { ("amqp/ssl", "https") };
    let listener =
        |protocol: &str, address: &SocketAddr| Listener { protocol: protocol.to_owned(), address: *address };
    let amqp_addresses = bound.iter().filter(|it| it.name == "AMQP").flat_map(|it| &it.addresses);
    let of_http = http_addresses.iter().map(|address| listener(http, address));
    amqp_addresses.map(|address| listener(amqp, address)).chain(of_http).collect()
}

fn grpc(config: &Config, listeners: Vec<Listener>) -> Grpc {
    let oidc = mq_http::OidcLogin {
        issuer: config.oidc.issuer.clone(),
        client_id: config.oidc.console_client_id.clone(),
        scope: config.oidc.console_scope.clone(),
        origins: config.oidc.console_origins.clone(),
    };
    Grpc {
        web: Some(Arc::new(mq_http::Http {
            oidc: Some(oidc).filter(|it| !it.client_id.is_empty()),
            listeners,
        })),
        public_health_checks: config.security.public_health_checks,
        http: http_options(config),
        ..Grpc::default()
    }
}

/// The advertised hosts are names of this broker too.
fn http_options(config: &Config) -> mq_port::HttpOptions {
    let endpoints =
        [&config.grpc.advertise, &config.peer.advertise].into_iter().chain(&config.kafka.advertise);
    let advertised =
        endpoints.filter_map(|endpoint| endpoint.rsplit_once(':')).map(|(host, _)| host.to_owned());
    mq_port::HttpOptions {
        allowed_origins: config.http.allowed_origins.clone(),
        hosts: config.http.hosts.iter().cloned().chain(advertised).collect(),
    }
}

fn whole_ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).expect("the configuration allows a year")
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("mq is built for 64-bit systems")
}

/// Each service of a converted Kafka cluster may have run as broker 1 of a cluster of its own. The usual advice, to start it
/// with that id, would keep the clusters separate.
fn explain_start_error(config: &Config, error: StartError) -> anyhow::Error {
    match error {
        StartError::DataDir(DataDirError::OtherBroker { path, recorded: BrokerId(1), asked })
            if config.broker.drop_in && !config.peer.seeds.is_empty() =>
        {
            anyhow!(
                "{} belongs to broker 1, perhaps of a separate cluster, and this service is broker {asked}; give the \
                 service a new volume, and copy the records of a separate cluster with `mqctl mirror`",
                path.display()
            )
        }
        error => error.into(),
    }
}

#[cfg(test)]
mod tests;
