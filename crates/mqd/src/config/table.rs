//! The table of all configuration keys.
//!
//! The file, the environment, suggestions, `--print-config`, the example file and the reference page are all based on
//! this table.

use super::key::Field;
use std::time::Duration;

/// A configuration key.
pub(crate) struct Key {
    /// The name, as `section.key`. Keys of one section are adjacent in [`KEYS`].
    pub(crate) name: &'static str,
    /// What the key means, for users. Lines are shorter than 110 columns.
    pub(crate) meaning: &'static str,
    /// The field of the configuration that this key sets.
    pub(crate) field: Field,
}

impl Key {
    /// The section, such as `grpc`, and the key's name within it.
    pub(crate) fn split(&self) -> (&'static str, &'static str) {
        self.name.split_once('.').expect("every key of the table has a section")
    }
}

/// Whether a section of this name exists.
pub(super) fn is_section(name: &str) -> bool {
    KEYS.iter().any(|key| key.split().0 == name)
}

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// All keys, section by section.
pub(crate) const KEYS: &[Key] = &[
    Key {
        name: "broker.id",
        meaning: "The broker's number in its cluster. A data directory belongs to the id that first used it.",
        field: Field::Number(|config| &mut config.broker_id, 1..=i32::MAX as u32),
    },
    Key {
        name: "broker.data_dir",
        meaning: "The directory of everything durable. A relative path starts at the directory in which mqd was\n\
                  started. Only one mqd at a time can use it.",
        field: Field::Path(|config| &mut config.data_dir),
    },
    Key {
        name: "broker.rack",
        meaning: "The failure domain of this broker, such as a rack or a zone. Empty: unknown.",
        field: Field::Text(|config| &mut config.rack),
    },
    Key {
        name: "broker.shards",
        meaning: "Number of engines among which the partitions are divided. Each has one thread, which also writes to\n\
                  the disk. 0: one per processor, at most 4.",
        field: Field::Number(|config| &mut config.shards, 0..=64),
    },
    Key {
        name: "broker.stop_timeout",
        meaning: "How long a stop may take. Requests in flight are answered, then the logs are closed.",
        field: Field::Duration(|config| &mut config.stop_timeout, seconds(1)..=seconds(600)),
    },
    Key {
        name: "grpc.listen",
        meaning: "The address of the gRPC API. With port 0 a free port is chosen, which the ready line names.",
        field: Field::Address(|config| &mut config.grpc_listen),
    },
    Key {
        name: "grpc.advertise",
        meaning: "The host:port at which clients are told to reach this broker. Empty: the address of grpc.listen.",
        field: Field::Endpoint(|config| &mut config.grpc_advertise),
    },
    Key {
        name: "kafka.listen",
        meaning: "The addresses for Kafka's clients, usually \"127.0.0.1:9092\". Empty: none. Each network that knows\n\
                  the brokers by other names needs its own; all brokers list them in the same order.",
        field: Field::Addresses(|config| &mut config.kafka.listen),
    },
    Key {
        name: "kafka.advertise",
        meaning: "For each address of kafka.listen, the host:port at which its clients are told to reach this\n\
                  broker. Empty: the addresses of kafka.listen.",
        field: Field::Endpoints(|config| &mut config.kafka.advertise),
    },
    Key {
        name: "kafka.auto_create_topics",
        meaning: "Whether a topic is created when a Kafka client first asks for it, if the client may create it.",
        field: Field::Bool(|config| &mut config.kafka.auto_create_topics),
    },
    Key {
        name: "amqp.listen",
        meaning: "The addresses for RabbitMQ's clients (AMQP 0-9-1), usually \"127.0.0.1:5672\". Empty: none.",
        field: Field::Addresses(|config| &mut config.amqp.listen),
    },
    Key {
        name: "amqp.vhosts",
        meaning: "The virtual hosts that AMQP's clients may open; the same list on all brokers.",
        field: Field::Names(|config| &mut config.amqp.vhosts),
    },
    Key {
        name: "peer.listen",
        meaning: "The address for other brokers. Without TLS, whoever reaches it can read and change all data.",
        field: Field::Address(|config| &mut config.peer_listen),
    },
    Key {
        name: "peer.advertise",
        meaning: "The host:port at which other brokers reach this one. Empty: the address of peer.listen.",
        field: Field::Endpoint(|config| &mut config.peer_advertise),
    },
    Key {
        name: "peer.seeds",
        meaning: "The peer addresses of the cluster's first brokers, usually three; the same list on all brokers.\n\
                  They found the cluster once all of them run, and later brokers join through them. Empty: a\n\
                  single broker.",
        field: Field::Seeds(|config| &mut config.seeds),
    },
    Key {
        name: "peer.catch_up_bytes_per_second",
        meaning: "How fast this broker sends old records to replicas that are new or behind, on top of what\n\
                  producers write meanwhile. There is no limit while nobody produces.",
        field: Field::Size(|config| &mut config.catch_up_bytes_per_second, MIB..=64 * GIB),
    },
    Key {
        name: "admin.listen",
        meaning: "The address of the admin HTTP port: /metrics, /livez, /readyz, /log-level.",
        field: Field::Address(|config| &mut config.admin_listen),
    },
    Key {
        name: "http.allowed_origins",
        meaning: "The origins of web pages that may call the gRPC port (by grpc-web) and the admin port, such as\n\
                  \"https://app.example.org\". Pages of other origins get 403. Programs that are no browsers need no entry.",
        field: Field::Origins(|config| &mut config.http.allowed_origins),
    },
    Key {
        name: "http.hosts",
        meaning: "Further names under which this broker is called, such as \"mq.example.org\" or \"*.mq.example.org\".\n\
                  Until rules are enforced, HTTP/1 without TLS gets 403 for a name that a web site could own. No entry\n\
                  is needed for gRPC clients, IP addresses, advertised hosts, names without a dot, and names that end\n\
                  in .localhost, .internal, .svc or .cluster.local.",
        field: Field::Hosts(|config| &mut config.http.hosts),
    },
    Key {
        name: "limits.request_bytes_max",
        meaning: "The largest request. A topic's max.message.bytes cannot exceed what fits into one request.",
        field: Field::Size(|config| &mut config.request_bytes_max, 64 * KIB..=GIB),
    },
    Key {
        name: "limits.response_bytes_max",
        meaning: "The largest response to a fetch, unless a single record or batch is larger. Many gRPC clients\n\
                  refuse responses over 4 MiB.",
        field: Field::Size(|config| &mut config.response_bytes_max, 64 * KIB..=GIB),
    },
    Key {
        name: "limits.produce_timeout_max",
        meaning: "The longest time that a produce request may wait for its response.",
        field: Field::Duration(|config| &mut config.produce_timeout_max, seconds(1)..=seconds(600)),
    },
    Key {
        name: "limits.produce_stream_window_bytes",
        meaning: "Unanswered bytes on one produce stream. A client that has sent this much must wait for responses.",
        field: Field::Size(|config| &mut config.produce_stream_window_bytes, 64 * KIB..=GIB),
    },
    Key {
        name: "limits.produce_inflight_bytes_max",
        meaning: "Bytes of all accepted batches that are not answered yet. Beyond this, produce requests are refused\n\
                  or wait.",
        field: Field::Size(|config| &mut config.produce_inflight_bytes_max, MIB..=64 * GIB),
    },
    Key {
        name: "limits.partition_inflight_bytes_max",
        meaning: "Bytes of one partition that wait for the disk. Beyond this, produce requests to it are refused.",
        field: Field::Size(|config| &mut config.partition_inflight_bytes_max, MIB..=4 * GIB),
    },
    Key {
        name: "limits.decompressed_bytes_max",
        meaning: "The largest size of a batch after decompression.",
        field: Field::Size(|config| &mut config.decompressed_bytes_max, MIB..=4 * GIB),
    },
    Key {
        name: "limits.disk_reserve_bytes",
        meaning: "Records are refused with DISK_FULL when less disk space than this is free. Capped at a twentieth\n\
                  of the file system.",
        field: Field::Size(|config| &mut config.disk_reserve_bytes, 0..=1024 * GIB),
    },
    Key {
        name: "limits.disk_ballast_bytes",
        meaning: "Size of the file \"ballast\" in the data directory. Its space is released when something else has\n\
                  filled the disk, so that trims, deletions and a restart still work. Capped at a twentieth of the\n\
                  file system.",
        field: Field::Size(|config| &mut config.disk_ballast_bytes, 0..=1024 * GIB),
    },
    Key {
        name: "limits.fetch_wait_max",
        meaning: "The longest time that a fetch may wait for records.",
        field: Field::Duration(|config| &mut config.fetch_wait_max, seconds(1)..=seconds(3600)),
    },
    Key {
        name: "limits.responses_unread_max",
        meaning: "How long responses wait for a client that does not read them. Then its stream is closed.",
        field: Field::Duration(|config| &mut config.responses_unread_max, seconds(1)..=seconds(3600)),
    },
    Key {
        name: "limits.request_partitions_max",
        meaning: "Partitions that one request may name.",
        field: Field::Number(|config| &mut config.request_partitions_max_count, 1..=1_000_000),
    },
    Key {
        name: "limits.connection_streams_max",
        meaning: "Concurrent calls on one connection. Further calls wait in the client, without an error.",
        field: Field::Number(|config| &mut config.connection_streams_max_count, 1..=100_000),
    },
    Key {
        name: "limits.connections_max",
        meaning: "Open connections. Further ones are closed as soon as they are accepted. Capped at half of the\n\
                  files that this process may have open.",
        field: Field::Number(|config| &mut config.connections_max_count, 1..=100_000),
    },
    Key {
        name: "limits.calls_max",
        meaning: "Concurrent calls on all connections together. Further ones are refused with OVERLOADED. The first\n\
                  four calls of each connection do not count.",
        field: Field::Number(|config| &mut config.calls_max_count, 1..=1_000_000),
    },
    Key {
        name: "limits.handshake_timeout",
        meaning: "How long a new connection may take until its protocol is known.",
        field: Field::Duration(|config| &mut config.handshake_timeout, seconds(1)..=seconds(600)),
    },
    Key {
        name: "limits.windows_bytes_max",
        meaning: "Bytes that all connections together may send before the broker reads them (flow control windows),\n\
                  beyond 64 KiB each. A new connection gets an eighth of what is left, at most 32 MiB. A small\n\
                  window limits the throughput over long distances.",
        field: Field::Size(|config| &mut config.windows_bytes_max, MIB..=64 * GIB),
    },
    Key {
        name: "limits.followed_partitions_max",
        meaning: "Partitions that all open reads follow together. Further ones are refused with OVERLOADED. The\n\
                  first sixteen of each connection do not count.",
        field: Field::Number(|config| &mut config.followed_partitions_max_count, 1..=10_000_000),
    },
    Key {
        name: "limits.responses_bytes_max",
        meaning: "Bytes of responses that were read from the log and not yet received by a client. One connection\n\
                  may use an eighth. Beyond the limit readers wait, and connections that receive nothing are closed.",
        field: Field::Size(|config| &mut config.responses_bytes_max, MIB..=64 * GIB),
    },
    Key {
        name: "limits.topic_partitions_max",
        meaning: "Partitions that one topic may have.",
        field: Field::Number(|config| &mut config.topic_partitions_max_count, 1..=100_000),
    },
    Key {
        name: "limits.cluster_partitions_max",
        meaning: "Partitions of all topics together, including deleted topics that can still be restored.",
        field: Field::Number(|config| &mut config.cluster_partitions_max_count, 1..=1_000_000),
    },
    Key {
        name: "topic_defaults.partitions",
        meaning: "Partitions of a new topic, unless its creator says otherwise (Kafka's num.partitions).",
        field: Field::Number(|config| &mut config.partitions_default_count, 1..=1_000),
    },
    Key {
        name: "topic_defaults.replication_factor",
        meaning: "Replicas of each partition of a new topic, unless its creator says otherwise (Kafka's\n\
                  default.replication.factor). A cluster with fewer brokers adds the missing replicas as it grows.",
        field: Field::Number(|config| &mut config.replication_factor_default, 1..=7),
    },
    Key {
        name: "cluster.rebalance_on_join",
        meaning: "Whether replicas move to a new broker by themselves. If not, it gets those of new topics, and its\n\
                  share of the others with `mqctl cluster rebalance`.",
        field: Field::Bool(|config| &mut config.rebalance_on_join),
    },
    Key {
        name: "groups.session_timeout",
        meaning: "After how long without a heartbeat a member of a consumer group loses its partitions, unless it\n\
                  asks for another time.",
        field: Field::Duration(|config| &mut config.group_session_timeout, seconds(1)..=seconds(3600)),
    },
    Key {
        name: "groups.rebalance_timeout",
        meaning: "How long a member may keep a partition that it should give to another, unless it asks for another\n\
                  time. Then it loses all its partitions.",
        field: Field::Duration(|config| &mut config.group_rebalance_timeout, seconds(1)..=seconds(3600)),
    },
    Key {
        name: "groups.transaction_timeout_max",
        meaning: "The longest timeout that a transactional producer may ask for. An open transaction holds back readers.",
        field: Field::Duration(|config| &mut config.transaction_timeout_max, seconds(1)..=seconds(24 * 3600)),
    },
    Key {
        name: "groups.retention",
        meaning: "After how long without members, commits and seeks a group is deleted with its offsets. 0s: never.",
        field: Field::Duration(|config| &mut config.group_retention, seconds(0)..=seconds(365 * 24 * 3600)),
    },
    Key {
        name: "groups.members_max",
        meaning: "Members that one group may have.",
        field: Field::Number(|config| &mut config.group_members_max_count, 1..=10_000),
    },
    Key {
        name: "groups.metrics_series_max",
        meaning: "Series of each mq_group_* metric on this broker. A group takes one for each of its topics.\n\
                  mq_groups_omitted counts the groups that are left out.",
        field: Field::Number(|config| &mut config.group_metrics_series_max_count, 0..=100_000),
    },
    Key {
        name: "retention.interval",
        meaning: "How often expired records are deleted. How long records are kept is configured for each topic:\n\
                  retention.ms and retention.bytes. Compacted topics are checked as often.",
        field: Field::Duration(|config| &mut config.retention_interval, seconds(1)..=seconds(24 * 3600)),
    },
    Key {
        name: "retention.trash_grace",
        meaning: "How long a deleted topic can be restored. After that its data is removed.",
        field: Field::Duration(|config| &mut config.trash_grace, seconds(0)..=seconds(365 * 24 * 3600)),
    },
    Key {
        name: "retention.clock_pause",
        meaning: "How long deletion by age pauses after the wall clock has jumped by more than a day, also while mqd\n\
                  was off. This leaves time to correct a wrong clock before it deletes records. 0s: no pause.",
        field: Field::Duration(|config| &mut config.clock_pause, seconds(0)..=seconds(30 * 24 * 3600)),
    },
    Key {
        name: "log.segment_bytes",
        meaning: "The size at which a segment file is full, unless the topic sets segment.bytes.",
        field: Field::Size(|config| &mut config.segment_bytes, MIB..=4 * GIB),
    },
    Key {
        name: "log.cached_bytes",
        meaning: "Bytes of the newest records, over all partitions, that stay in the page cache for readers. Older\n\
                  records are read from the disk. 0: the kernel decides.",
        field: Field::Size(|config| &mut config.cached_bytes, 0..=1024 * GIB),
    },
    Key {
        name: "log.preallocate_bytes",
        meaning: "The most disk space that is allocated at once for a growing segment. Small logs get less.",
        field: Field::Size(|config| &mut config.preallocate_bytes, 4 * KIB..=GIB),
    },
    Key {
        name: "log.syncfs",
        meaning: "Whether one syncfs replaces the fdatasync of 16 or more files (on ext4 only). That is much faster\n\
                  with many busy partitions. But syncfs waits for the writes of all programs on the file system, and\n\
                  ends mqd if one of them has failed. Set it to false where others write to the same file system.",
        field: Field::Bool(|config| &mut config.syncfs),
    },
    Key {
        name: "compaction.key_map_bytes",
        meaning: "The memory for the keys of the partition that is being compacted, 32 bytes each. A partition\n\
                  with more new keys takes several passes.",
        field: Field::Size(|config| &mut config.compaction_key_map_bytes, MIB..=64 * GIB),
    },
    Key {
        name: "compaction.busy_percent",
        meaning: "The share of the time in which the one thread of compaction works. Raise it if the metric\n\
                  mq_compaction_pending_logs never falls to 0.",
        field: Field::Number(|config| &mut config.compaction_busy_percent, 1..=100),
    },
    Key {
        name: "scrub.bytes_per_second",
        meaning: "How fast all logs are read in the background, to find corruption before a reader does. 0: never.\n\
                  mqctl cluster health shows what was found.",
        field: Field::Size(|config| &mut config.scrub.bytes_per_second, 0..=4 * GIB),
    },
    Key {
        name: "scrub.interval",
        meaning: "The shortest time between the starts of two such scans. The first one begins soon after mqd\n\
                  starts.",
        field: Field::Duration(|config| &mut config.scrub.interval, seconds(1)..=seconds(365 * 24 * 3600)),
    },
    Key {
        name: "telemetry.level",
        meaning: "The log level: error, warn, info, debug, trace or off; also by module, as in \"info,mq_raft=debug\".\n\
                  Change it while mqd runs: curl -X PUT -d debug http://127.0.0.1:9652/log-level",
        field: Field::LogLevel(|config| &mut config.log_level),
    },
    Key {
        name: "telemetry.format",
        meaning: "The format of the log on stderr: \"text\" for people, \"json\" for machines.",
        field: Field::LogFormat(|config| &mut config.log_format),
    },
    Key {
        name: "security.allow_insecure_listeners",
        meaning: "Without this, a listener that other machines can reach needs TLS, and the broker enforces its rules\n\
                  in every mode. With it, whoever reaches a listener can read, write and delete everything until rules\n\
                  are enforced and TLS is required. Set it only where the network itself keeps strangers out.",
        field: Field::Bool(|config| &mut config.allow_insecure_listeners),
    },
    Key {
        name: "security.admin_password_file",
        meaning: "A file with the password of the first administrator, \"admin\". It is read only while the cluster has\n\
                  no users. Empty: create the first one with mqctl --local DATA_DIR user create.",
        field: Field::Text(|config| &mut config.admin_password_file),
    },
    Key {
        name: "security.public_health_checks",
        meaning: "Whether /livez, /readyz and gRPC's health check answer without a login, for load balancers and\n\
                  Kubernetes. They then say only whether the broker is ready.",
        field: Field::Bool(|config| &mut config.public_health_checks),
    },
    Key {
        name: "tls.dir",
        meaning: "The directory with this broker's tls.crt and tls.key, which turn TLS on for all ports, and with the\n\
                  ca.crt that has signed the certificates of brokers and clients. Changed files are reloaded. Empty:\n\
                  no TLS.",
        field: Field::Text(|config| &mut config.tls_dir),
    },
    Key {
        name: "tls.peer_dir",
        meaning: "Another such directory for connections between brokers, if clients are to see another certificate.\n\
                  Its tls.crt must name the broker as URI:urn:mq:CLUSTER:broker:ID, with one CLUSTER for all its\n\
                  brokers. Empty: tls.dir.",
        field: Field::Text(|config| &mut config.tls_peer_dir),
    },
    Key {
        name: "tls.allow_plaintext",
        meaning: "Whether all ports also serve connections without TLS, and brokers without TLS are connected to. For\n\
                  the time in which a running cluster changes over; it protects nothing.",
        field: Field::Bool(|config| &mut config.tls_allow_plaintext),
    },
    Key {
        name: "tls.user_rules",
        meaning: "Which user a client certificate stands for, as in Kafka: \"RULE:CN=([^,]+),OU=apps/$1/L,DEFAULT\". A\n\
                  pattern matches the subject, or an alternative name such as URI:spiffe://... Empty: the common name.",
        field: Field::Text(|config| &mut config.tls_user_rules),
    },
    Key {
        name: "oidc.issuer",
        meaning: "The OpenID Connect provider whose tokens are accepted, as their iss names it. Empty: none.",
        field: Field::Text(|config| &mut config.oidc.issuer),
    },
    Key {
        name: "oidc.audience",
        meaning: "What a token's aud must contain. Needed with oidc.issuer.",
        field: Field::Text(|config| &mut config.oidc.audience),
    },
    Key {
        name: "oidc.audience_claim",
        meaning: "The claim in which oidc.audience is looked for. Cognito's access tokens have no aud, but client_id.",
        field: Field::Text(|config| &mut config.oidc.audience_claim),
    },
    Key {
        name: "oidc.keys",
        meaning: "The file or https URL of the provider's keys, a JWK set; read again every second or five minutes.\n\
                  Empty: the URL that the provider's discovery document names.",
        field: Field::Text(|config| &mut config.oidc.keys),
    },
    Key {
        name: "oidc.ca_file",
        meaning: "The certificate authorities for the provider's https. Empty: the system's; the image has none.",
        field: Field::Text(|config| &mut config.oidc.ca_file),
    },
    Key {
        name: "oidc.user_claim",
        meaning: "The claim with the user's name.",
        field: Field::Text(|config| &mut config.oidc.user_claim),
    },
    Key {
        name: "oidc.user_prefix",
        meaning: "Put before that name, so that an account \"admin\" at the provider is not this cluster's admin.",
        field: Field::Text(|config| &mut config.oidc.user_prefix),
    },
    Key {
        name: "oidc.roles_claim",
        meaning: "A claim with roles that a token's holder gets, such as \"roles\" or \"realm_access.roles\". Whoever can\n\
                  put \"admin\" there is an administrator. Empty: none.",
        field: Field::Text(|config| &mut config.oidc.roles_claim),
    },
    Key {
        name: "audit.file",
        meaning: "The file that the audit log is appended to, as lines of JSON: failed logins, refusals and changes.\n\
                  Empty: stderr, whatever telemetry.level is.",
        field: Field::Text(|config| &mut config.audit_file),
    },
];
