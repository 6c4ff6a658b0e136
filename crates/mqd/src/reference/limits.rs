//! Generates `docs/reference/limits.md`, and checks that no limit of mq is below that of the original.

use super::{UPDATE, compare_with_committed};
use crate::config::Config;
use mq_broker::config::TopicConfig;
use mq_broker::image::QUEUES_PER_TOPIC_MAX_COUNT;
use std::fmt::Write;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Amount {
    Count(u64),
    Bytes(u64),
    Seconds(u64),
}
use Amount::{Bytes, Count, Seconds};

/// What is limited, mq's default and its key, and the original's with its key. Without a key, the limit is fixed.
type Row = (&'static str, Amount, &'static str, Option<Amount>, &'static str);

fn of_kafka(Config { limits, .. }: &Config) -> Vec<Row> {
    let produce_bytes = limits.request_bytes_max * mq_kafka::PRODUCE_REQUEST_FACTOR as u64;
    let login = Bytes(mq_kafka::FRAME_BEFORE_LOGIN_BYTES_MAX as u64);
    let elements = Count(mq_kafka::ELEMENTS_MAX_COUNT as u64);
    let batch = TopicConfig::default().max_message_bytes;
    let partitions = limits.topic_partitions_max.into();
    let name = Bytes(mq_types::name::NAME_BYTES_MAX as u64);
    vec![
        (
            "produce request size",
            Bytes(produce_bytes),
            "limits.request_bytes_max",
            Some(Bytes(100 * MIB)),
            "socket.request.max.bytes",
        ),
        ("unauthenticated request", login, "", Some(Bytes(512 * KIB)), "sasl.server.max.receive.size"),
        ("topics, partitions and other elements of a request", elements, "", None, ""),
        ("batch size", Bytes(batch), "max.message.bytes", Some(Bytes(1_048_588)), "message.max.bytes"),
        ("topic name length", name, "", Some(Bytes(249)), ""),
        (
            "partitions of a new topic",
            Count(partitions),
            "limits.topic_partitions_max",
            Some(Count(10_000)),
            "",
        ),
        (
            "connections",
            Count(limits.connections_max.into()),
            "limits.connections_max",
            None,
            "max.connections",
        ),
        (
            "partitions per cluster",
            Count(limits.cluster_partitions_max.into()),
            "limits.cluster_partitions_max",
            None,
            "",
        ),
    ]
}

fn of_kafka_groups(Config { groups, .. }: &Config) -> Vec<Row> {
    let session_seconds = u64::from(mq_broker::GroupOptions::default().session_timeout_ms_max / 1_000);
    let metadata = Bytes(mq_broker::groups::METADATA_BYTES_MAX as u64);
    let subscribed = Count(mq_broker::groups::SUBSCRIBED_TOPICS_MAX as u64);
    let transaction = Seconds(groups.transaction_timeout_max.as_secs());
    vec![
        (
            "session timeout",
            Seconds(session_seconds),
            "",
            Some(Seconds(1_800)),
            "group.max.session.timeout.ms",
        ),
        ("offset metadata size", metadata, "", Some(Bytes(4 * KIB)), "offset.metadata.max.bytes"),
        (
            "transaction timeout",
            transaction,
            "groups.transaction_timeout_max",
            Some(Seconds(900)),
            "transaction.max.timeout.ms",
        ),
        (
            "deduplication window for idempotency keys",
            Seconds(groups.idempotency_window.as_secs()),
            "groups.idempotency_window",
            None,
            "",
        ),
        (
            "keys of atomic calls, in each of 8 coordinators",
            Bytes(groups.idempotency_bytes_max),
            "groups.idempotency_bytes_max",
            None,
            "",
        ),
        ("subscribed topics per member", subscribed, "", None, ""),
        ("members per group", Count(groups.members_max.into()), "groups.members_max", None, "group.max.size"),
        (
            "groups and offsets, in each of 8 coordinators",
            Bytes(groups.state_bytes_max),
            "groups.state_bytes_max",
            None,
            "",
        ),
    ]
}

fn of_rabbitmq(Config { limits, .. }: &Config) -> Vec<Row> {
    let channels = Count(mq_amqp::CHANNELS_MAX.into());
    let frame = Bytes(mq_amqp::FRAME_BYTES_MAX.into());
    let first_frame = Bytes(mq_amqp::FIRST_FRAME_BYTES_MAX.into());
    vec![
        (
            "message body size",
            Bytes(limits.request_bytes_max),
            "limits.request_bytes_max",
            Some(Bytes(16 * MIB)),
            "max_message_size",
        ),
        ("channels per connection", channels, "", Some(Count(2_047)), "channel_max"),
        ("frame size", frame, "", Some(Bytes(128 * KIB)), "frame_max"),
        ("unauthenticated frame", first_frame, "", Some(Bytes(8 * KIB)), "initial_frame_max"),
        (
            "connections",
            Count(limits.connections_max.into()),
            "limits.connections_max",
            None,
            "connection_max",
        ),
        (
            "queue state for a backlog with priorities",
            Bytes(limits.queue_state_bytes_max),
            "limits.queue_state_bytes_max",
            None,
            "",
        ),
    ]
}

fn of_rocketmq(Config { rocketmq, .. }: &Config) -> Vec<Row> {
    use mq_rocketmq::{GROUP_BYTES_MAX, INVISIBLE_TIME_MAX, PROPERTIES_BYTES_MAX, PROPERTIES_MAX_COUNT};
    let invisible = Seconds(INVISIBLE_TIME_MAX.as_secs());
    vec![
        (
            "message body size",
            Bytes(rocketmq.body_bytes_max),
            "rocketmq.body_bytes_max",
            Some(Bytes(4 * MIB)),
            "maxMessageSize",
        ),
        (
            "message properties size",
            Bytes(PROPERTIES_BYTES_MAX as u64),
            "",
            Some(Bytes(16 * KIB)),
            "maxUserPropertySize",
        ),
        ("property count", Count(PROPERTIES_MAX_COUNT as u64), "", Some(Count(128)), "userPropertyMaxNum"),
        (
            "message properties size (classic clients)",
            Bytes(mq_rocketmq::remoting::PROPERTIES_BYTES_MAX as u64),
            "",
            Some(Bytes(32 * KIB - 1)),
            "",
        ),
        ("message group name", Bytes(GROUP_BYTES_MAX as u64), "", Some(Bytes(63)), "maxMessageGroupSize"),
        ("invisible time", invisible, "", Some(Seconds(12 * 3_600)), "maxInvisibleTimeMills"),
        ("filter size", Bytes(mq_broker::queues::FILTER_BYTES_MAX as u64), "", None, ""),
        ("groups per topic", Count(QUEUES_PER_TOPIC_MAX_COUNT as u64), "", None, ""),
    ]
}

fn of_zeromq(Config { limits, .. }: &Config) -> Vec<Row> {
    let subscriptions = Bytes(mq_zmtp::PREFIX_LIMITS.share_bytes as u64);
    vec![
        ("message size", Bytes(limits.request_bytes_max), "limits.request_bytes_max", None, "ZMQ_MAXMSGSIZE"),
        ("frames per message", Count(mq_zmtp::frames::FRAMES_MAX_COUNT as u64), "", None, ""),
        ("subscriptions per socket, with 64 bytes of overhead each", subscriptions, "", None, ""),
    ]
}

fn tables() -> [(&'static str, Vec<Row>); 4] {
    let config = Config::default();
    [
        ("Kafka", [of_kafka(&config), of_kafka_groups(&config)].concat()),
        ("RabbitMQ", of_rabbitmq(&config)),
        ("RocketMQ", of_rocketmq(&config)),
        ("ZeroMQ", of_zeromq(&config)),
    ]
}

fn shown(amount: Option<Amount>, key: &str) -> String {
    let amount = match amount {
        None => "none".to_owned(),
        Some(Count(count)) => count.to_string(),
        Some(Bytes(bytes)) if bytes.is_multiple_of(MIB) => format!("{} MiB", bytes / MIB),
        Some(Bytes(bytes)) if bytes.is_multiple_of(KIB) => format!("{} KiB", bytes / KIB),
        Some(Bytes(bytes)) => format!("{bytes} bytes"),
        Some(Seconds(seconds)) => format!("{} min", seconds / 60),
    };
    if key.is_empty() { format!("{amount} |") } else { format!("{amount} | `{key}`") }
}

#[test]
fn the_committed_page_is_up_to_date() {
    let mut page = format!(
        "# Limits compared with other brokers\n\nThis page is generated from `crates/mqd/src/reference/limits.rs`. Do not \
         edit it; update it with\n`{UPDATE}`.\n\nThe tables show the default limits and the keys that raise them. \
         Where the other system has no limit, mq sets one to\n[bound its memory use](../operate/sizing.md#memory). \
         Each protocol's page lists additional limits.\n"
    );
    for (original, rows) in tables() {
        write!(page, "\n## {original}\n\n| limit | mq | key | {original} | key |\n|---|---:|---|---:|---|\n")
            .unwrap();
        for (what, own, key, theirs, their_key) in rows {
            writeln!(page, "| {what} | {} | {} |", shown(Some(own), key), shown(theirs, their_key)).unwrap();
        }
    }
    compare_with_committed("docs/reference/limits.md", &page);
}

#[test]
fn no_limit_is_below_that_of_the_original() {
    for (original, rows) in tables() {
        for (what, own, _, theirs, _) in rows {
            assert!(theirs.is_none_or(|theirs| own >= theirs), "{original} allows more for {what}");
        }
    }
}
