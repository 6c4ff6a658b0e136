//! Every key of the configuration has an effect.

use super::{Security, bind_all, bind_peer, broker_options, grpc, port_limits};
use crate::config::{self, Config};
use crate::open_files::OpenFileLimits;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

/// Keys that are passed to the broker or its front ends, each with a value other than the default. The effect of each
/// option is tested in the crate that implements it.
const PASSED_ON: &[(&str, &str)] = &[
    ("broker.id", "7"),
    ("broker.data_dir", "elsewhere"),
    ("broker.rack", "cellar"),
    ("broker.shards", "64"),
    ("grpc.advertise", "mq.example.org:9650"),
    ("kafka.advertise", "mq.example.org:9092"),
    ("kafka.auto_create_topics", "false"),
    ("kafka.mechanisms", "PLAIN"),
    ("amqp.vhosts", "/,staging"),
    ("amqp.consumer_timeout", "5s"),
    ("rocketmq.auto_create_topics", "false"),
    ("rocketmq.body_bytes_max", "1MiB"),
    ("rocketmq_remoting.advertise", "mq.example.org:9876"),
    ("rocketmq_remoting.partitions", "8"),
    ("rocketmq_remoting.anonymous_routes", "true"),
    ("peer.advertise", "mq.example.org:9651"),
    ("peer.seeds", "a:1,b:1"),
    ("peer.secret", "a secret"),
    ("peer.catch_up_bytes_per_second", "1MiB"),
    ("peer.catch_up_adaptive", "false"),
    ("peer.election_timeout", "5s"),
    ("http.allowed_origins", "https://app.example.org"),
    ("http.hosts", "mq.example.org"),
    ("limits.memory_bytes_max", "129MiB"),
    ("limits.request_bytes_max", "1MiB"),
    ("limits.response_bytes_max", "1MiB"),
    ("limits.produce_timeout_max", "1s"),
    ("limits.produce_stream_window_bytes", "1MiB"),
    ("limits.produce_inflight_bytes_max", "1MiB"),
    ("limits.partition_inflight_bytes_max", "1MiB"),
    ("limits.decompressed_bytes_max", "1MiB"),
    ("limits.disk_reserve_bytes", "1MiB"),
    ("limits.disk_ballast_bytes", "1MiB"),
    ("limits.fetch_wait_max", "1s"),
    ("limits.responses_unread_max", "1s"),
    ("limits.request_partitions_max", "7"),
    ("limits.connection_streams_max", "7"),
    ("limits.connections_max", "7"),
    ("limits.calls_max", "7"),
    ("limits.handshake_timeout", "1s"),
    ("limits.windows_bytes_max", "1MiB"),
    ("limits.followed_partitions_max", "7"),
    ("limits.responses_bytes_max", "1MiB"),
    ("limits.queue_state_bytes_max", "1MiB"),
    ("limits.topic_partitions_max", "7"),
    ("limits.cluster_partitions_max", "7"),
    ("limits.queue_partitions_max", "7"),
    ("topic_defaults.partitions", "7"),
    ("topic_defaults.replication_factor", "7"),
    ("cluster.rebalance_on_join", "true"),
    ("groups.session_timeout", "1s"),
    ("groups.rebalance_timeout", "1s"),
    ("groups.transaction_timeout_max", "1s"),
    ("groups.retention", "1s"),
    ("groups.state_bytes_max", "1MiB"),
    ("groups.idempotency_window", "3m"),
    ("groups.idempotency_bytes_max", "7MiB"),
    ("groups.members_max", "7"),
    ("groups.metrics_series_max", "7"),
    ("retention.interval", "1s"),
    ("retention.trash_grace", "1s"),
    ("retention.clock_pause", "1s"),
    ("log.segment_bytes", "100MiB"),
    ("log.cached_bytes", "1MiB"),
    ("log.preallocate_bytes", "1MiB"),
    ("log.tail_bytes", "1MiB"),
    ("log.journal_bytes", "1MiB"),
    ("log.syncfs", "false"),
    ("log.direct_write_bytes", "12345"),
    ("compaction.key_map_bytes", "1MiB"),
    ("compaction.busy_percent", "50"),
    ("scrub.bytes_per_second", "1MiB"),
    ("scrub.interval", "1s"),
    ("store.url", "/store"),
    ("store.credentials_file", "keys"),
    ("store.machine_credentials", "true"),
    ("store.ca_file", "ca.pem"),
    ("store.restore_url", "/old"),
    ("store.restore_credentials_file", "keys"),
    ("store.object_bytes", "1MiB"),
    ("store.collect_interval", "1s"),
    ("telemetry.partitions_max", "7"),
    ("telemetry.queues_max", "7"),
    ("security.public_health_checks", "true"),
    ("oidc.issuer", "https://other.example"),
    ("oidc.audience", "other"),
    ("oidc.audience_claim", "client_id"),
    ("oidc.keys", "keys.json"),
    ("oidc.ca_file", "ca.crt"),
    ("oidc.user_claim", "email"),
    ("oidc.user_prefix", ""),
    ("oidc.roles_claim", "roles"),
    ("oidc.console_client_id", "other"),
    ("oidc.console_scope", "mq"),
    ("oidc.console_origins", "https://token.example"),
];
/// Keys that `mqd` uses itself. They are tested with the process and the configuration.
const USED_BY_MQD: [&str; 28] = [
    "broker.stop_timeout",
    "grpc.listen",
    "http.listen",
    "kafka.listen",
    "amqp.listen",
    "rocketmq.listen",
    "rocketmq_remoting.listen",
    "zeromq.listen",
    "peer.listen",
    "peer.secret_file",
    "admin.listen",
    "telemetry.level",
    "telemetry.format",
    "security.allow_insecure_listeners",
    "security.initial_user",
    "security.initial_password",
    "security.initial_password_file",
    "security.admin_password_file",
    "cluster.state_file",
    "broker.drop_in",
    "broker.drop_in_root",
    "security.allow_anonymous",
    "tls.dir",
    "tls.peer_dir",
    "tls.allow_plaintext",
    "tls.plaintext_listeners",
    "tls.user_rules",
    "audit.file",
];

/// All options passed to the broker and its front ends, as text.
async fn handed_over(config: &Config) -> String {
    let files = OpenFileLimits { connections_max_count: 1, logs_max_count: 1 };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    // Destructured in full, so that a new option cannot be forgotten here.
    let mq_broker::Options {
        data_dir,
        broker_id,
        shards,
        grpc_endpoint,
        kafka_endpoints,
        remoting_endpoints,
        peer_endpoint,
        seeds,
        peer_secret,
        catch_up_bytes_per_second,
        catch_up_adaptive,
        election_timeout_ms,
        rack,
        version,
        controller,
        groups,
        group_metrics_interval_ms: _,
        retention_interval_ms,
        retention_ms_default: _,
        clock_pause_ms,
        segment_size_bytes_max,
        preallocate_step_bytes,
        cached_bytes_max,
        journal_bytes,
        tail_bytes_max,
        syncfs,
        direct_write_bytes_min,
        compaction,
        scrub,
        store,
        limits,
        auth,
        tls: _,
        memory_probe: _,
        fatal: _,
    } = broker_options(config, address, &[], address, files, Security::open(config).expect("it is legal"));
    let names = (
        data_dir,
        broker_id,
        shards,
        grpc_endpoint,
        kafka_endpoints,
        remoting_endpoints,
        peer_endpoint,
        seeds,
        rack,
        version,
    );
    let catch_up = (catch_up_bytes_per_second, catch_up_adaptive);
    let sizes = (catch_up, segment_size_bytes_max, preallocate_step_bytes, cached_bytes_max);
    let times = (retention_interval_ms, clock_pause_ms, election_timeout_ms);
    let access = (auth, peer_secret);
    let mut without_ports = config.clone();
    without_ports.kafka.listen.clear();
    without_ports.rocketmq_remoting.listen.clear();
    without_ports.amqp.listen.clear();
    let front_ends = bind_all(&without_ports, Default::default()).await.expect("nothing is bound");
    format!(
        "{:?}",
        (
            names,
            sizes,
            controller,
            groups,
            times,
            (syncfs, direct_write_bytes_min, journal_bytes, tail_bytes_max),
            compaction,
            (scrub, store),
            limits,
            access,
            port_limits(config),
            (grpc(config, Vec::new()), front_ends)
        )
    )
}

#[tokio::test]
async fn every_key_has_an_effect() {
    let [issuer, audience, console, kafka, remoting] = [
        ("oidc.issuer", "https://id.example"),
        ("oidc.audience", "mq"),
        ("oidc.console_client_id", "console"),
        ("kafka.listen", "127.0.0.1:1"),
        ("rocketmq_remoting.listen", "127.0.0.1:2"),
    ]
    .map(|(key, value)| ("--test", key, Some(value)));
    let default = config::load(None, [], &[issuer, audience, console, kafka, remoting]).expect("it is legal");
    for &(key, value) in PASSED_ON {
        let changed = config::load(
            None,
            [],
            &[issuer, audience, console, kafka, remoting, ("--test", key, Some(value))],
        )
        .expect("it is legal");
        assert_ne!(
            handed_over(&changed.config).await,
            handed_over(&default.config).await,
            "{key} does nothing"
        );
    }
    let (mut section, mut keys) = ("", BTreeSet::new());
    let printed = config::print(&default);
    for line in printed.lines().filter(|line| !line.starts_with('#')) {
        match line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            Some(name) => section = name,
            None => keys.extend(line.split_once(" = ").map(|(name, _)| format!("{section}.{name}"))),
        }
    }
    let known = PASSED_ON.iter().map(|(key, _)| *key).chain(USED_BY_MQD).map(str::to_owned).collect();
    assert_eq!(keys, known, "each key stands in one of the lists");
}

#[tokio::test]
async fn only_a_single_broker_leaves_a_peer_port_in_use_and_only_the_default_one() {
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap();
    let mut single = Config::default();
    single.peer.listen = taken;
    let moved = bind_peer(&single, taken).await.unwrap().1;
    assert!(moved.ip() == taken.ip() && moved != taken, "{moved}");

    let (mut with_seeds, mut advertised) = (single.clone(), single.clone());
    with_seeds.peer.seeds = vec!["a:1".to_owned(), "b:1".to_owned()];
    advertised.peer.advertise = "a:1".to_owned();
    for (config, default) in [(with_seeds, taken), (advertised, taken), (single, moved)] {
        let said = bind_peer(&config, default).await.unwrap_err().to_string();
        assert!(said.contains("(peer.listen): the port is in use"), "{said}");
    }
}
