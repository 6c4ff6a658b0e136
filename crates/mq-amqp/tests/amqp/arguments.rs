//! The arguments of queues, bindings, consumers and messages: which are taken, which are compared, and what they do.

use crate::client::{Client, ack, consume, declare, publish, qos, within};
use crate::dead_letters::{bind, metric, with_headers};
use crate::running::{AmqpPort, start, start_cluster};
use crate::user_ids::create_topic;
use mq_amqp_wire::{Method, Properties, Table, Value};
use mq_broker::controller::Request;
use mq_broker::{OffsetSpec, ResolvedPartition};

fn of_type(kind: &str, name: &'static str, value: Value) -> [(&'static str, Value); 2] {
    [("x-queue-type", kind.into()), (name, value)]
}

async fn refused(client: &mut Client, method: &Method, why: &str) {
    client.send(method);
    let (code, text) = client.channel_error().await;
    assert!(code == 406 && text.contains(why), "{text}");
}

#[tokio::test]
async fn arguments_of_other_types_of_queues_and_wrong_values_are_refused() {
    let running = start().await;
    let mut client = running.connect().await;
    let wrong = [
        ("classic", "x-dead-letter-strategy", "at-least-once".into()),
        ("classic", "x-max-age", "1h".into()),
        ("classic", "x-message-ttl", Value::F64(1.0)),
        ("classic", "x-expires", Value::I64(315_360_000_001)),
        ("quorum", "x-dead-letter-strategy", "twice".into()),
        ("quorum", "x-queue-mode", "lazy".into()),
        ("quorum", "x-delayed-retry-type", "all".into()),
        ("stream", "x-message-ttl", Value::U8(1)),
        ("stream", "x-delivery-limit", Value::U8(1)),
        ("stream", "x-max-age", "0s".into()),
    ];
    for (kind, name, value) in wrong {
        let why = format!("invalid arg '{name}'");
        refused(&mut client, &declare("q", false, &of_type(kind, name, value)), &why).await;
    }
    client.ok(&declare("q", false, &[])).await;
    for argument in [("x-stream-offset", "first".into()), ("x-priority", "1".into())] {
        let why = format!("invalid arg '{}'", argument.0);
        refused(&mut client, &consume("q", false, &[argument]), &why).await;
    }
}

#[tokio::test]
async fn of_two_faults_the_one_is_named_that_rabbitmq_names() {
    let running = start().await;
    let mut client = running.connect().await;
    let arguments = Table::from_iter([("x-match", "some".into())]);
    let (queue, exchange, routing_key) = ("missing".to_owned(), "amq.match".to_owned(), String::new());
    client.send(&Method::QueueBind { queue, exchange, routing_key, no_wait: false, arguments });
    assert_eq!(client.channel_error().await.0, 404);
    let properties = Properties { expiration: Some("soon".into()), ..Properties::default() };
    for (exchange, code) in [("missing", 404), ("amq.direct", 406)] {
        client.send_message(&publish(exchange, "", false), &properties, b"x");
        assert_eq!(client.channel_error().await.0, code);
    }
}

#[tokio::test]
async fn a_classic_queue_with_a_single_active_consumer_takes_no_exclusive_one() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &[("x-single-active-consumer", Value::Bool(true))])).await;
    let mut method = consume("q", false, &[]);
    if let Method::BasicConsume { exclusive, .. } = &mut method {
        *exclusive = true;
    }
    client.send(&method);
    assert_eq!(client.channel_error().await.0, 403);
}

#[tokio::test]
async fn a_second_declaration_compares_only_the_arguments_of_its_type() {
    let running = start().await;
    let mut client = running.connect().await;
    let ttl = |value| ("x-message-ttl", value);
    client.ok(&declare("q", false, &[ttl(Value::U8(5)), ("x-team", "a".into())])).await;
    for name in ["x-ha-policy", "x-consumer-timeout", "x-team", "x-max-age"] {
        client.ok(&declare("q", false, &[ttl(Value::I64(5)), (name, Value::U8(1))])).await;
    }
    client.ok(&declare("q", false, &of_type("classic", "x-message-ttl", Value::I16(5)))).await;
    refused(&mut client, &declare("q", false, &[]), "inequivalent arg 'x-message-ttl'").await;
    let quorum = of_type("quorum", "x-message-ttl", Value::U8(5));
    refused(&mut client, &declare("q", false, &quorum), "inequivalent arg 'x-queue-type'").await;
}

#[tokio::test]
async fn a_quorum_queue_delivers_priorities_above_4_first() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &[("x-queue-type", "quorum".into())])).await;
    for (body, priority) in [None, Some(4), Some(5), Some(1), Some(9)].into_iter().enumerate() {
        let properties = Properties { priority, ..Properties::default() };
        client.send_message(&publish("", "q", false), &properties, body.to_string().as_bytes());
    }
    for body in ["4", "2", "0", "1", "3"] {
        assert_eq!(client.get("q", true).await.body, body);
    }
}

#[tokio::test]
async fn a_delay_as_text_holds_a_message_back_or_is_refused() {
    let brokers = [start().await];
    let mut client = brokers[0].connect().await;
    client.ok(&declare("q", false, &[])).await;
    let exchange = Method::ExchangeDeclare {
        exchange: "later".to_owned(),
        kind: "x-delayed-message".to_owned(),
        passive: false,
        durable: true,
        auto_delete: false,
        internal: false,
        no_wait: false,
        arguments: Table::from_iter([("x-delayed-type", "fanout".into())]),
    };
    client.ok(&exchange).await;
    bind(&mut client, "q", "later", "").await;
    for delay in ["3600000", "soon"] {
        client.send_message(&publish("later", "", false), &with_headers(&[("x-delay", delay.into())]), b"x");
    }
    assert_eq!(client.channel_error().await.0, 406);
    crate::delays::held(&brokers, 1).await;
}

#[tokio::test]
async fn a_binding_matches_headers_whatever_their_widths_and_encodings() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &[])).await;
    let arguments = Table::from_iter([("a", Value::U8(1)), ("b", Value::F32(0.5)), ("c", "c".into())]);
    let (queue, exchange, routing_key) = ("q".to_owned(), "amq.match".to_owned(), String::new());
    client.ok(&Method::QueueBind { queue, exchange, routing_key, no_wait: false, arguments }).await;
    for a in [Value::I64(1), Value::F64(1.0), "1".into()] {
        let properties = with_headers(&[("a", a), ("b", Value::F64(0.5)), ("c", Value::Bytes("c".into()))]);
        client.send_message(&publish("amq.match", "", false), &properties, b"x");
    }
    assert_eq!(client.count("q").await, 1);
}

#[tokio::test]
async fn a_stream_consumer_gets_the_messages_of_its_filter() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("s", false, &[("x-queue-type", "stream".into())])).await;
    for value in ["a", "b", "", "c"] {
        let name = if value.is_empty() { "other" } else { "x-stream-filter-value" };
        client.send_message(
            &publish("", "s", false),
            &with_headers(&[(name, value.into())]),
            value.as_bytes(),
        );
    }
    assert_eq!(client.count("s").await, 4);
    let filters = [
        (Value::from("c"), false, &["c"][..]),
        (Value::Array(vec!["b".into(), "c".into()]), true, &["b", "", "c"]),
    ];
    for (filter, takes_unfiltered, expected) in filters {
        let arguments = [
            ("x-stream-offset", Value::I8(-1)),
            ("x-stream-filter", filter),
            ("x-stream-match-unfiltered", Value::Bool(takes_unfiltered)),
        ];
        let mut client = running.connect().await;
        client.ok(&qos(1, false)).await;
        client.ok(&consume("s", false, &arguments)).await;
        for body in expected {
            let got = client.delivery().await;
            assert_eq!(got.body, body);
            client.send(&ack(got.tag, false));
        }
    }
}

#[tokio::test]
async fn stream_consumers_of_all_brokers_go_on_after_a_trim_and_no_record_counts_as_waiting() {
    let brokers = start_cluster(3, None).await;
    let mut client = brokers[0].connect().await;
    client.ok(&declare("s", false, &of_type("stream", "x-initial-cluster-size", Value::U8(1)))).await;
    (0..20).for_each(|number| client.publish("s", number.to_string()));
    assert_eq!(client.count("s").await, 20);
    let mut readers = Vec::new();
    for running in &brokers {
        let mut reader = running.connect().await;
        reader.ok(&qos(1, false)).await;
        reader.ok(&consume("s", false, &[("x-stream-offset", "first".into())])).await;
        assert_eq!(reader.delivery().await.body, "0");
        readers.push(reader);
    }
    let local = brokers[0].local();
    let queue = local.queues().find("s", "amqp").unwrap();
    assert_eq!(queue.topic.replication_factor, 1);
    let partition = ResolvedPartition::of(&queue.topic, 0).unwrap();
    within(local.delete_records(&partition, OffsetSpec::Offset(10), false)).await.unwrap();
    for mut reader in readers {
        let mut offset = 0;
        // The broker may still have records that it has read before the trim.
        for tag in 1.. {
            reader.send(&ack(tag, false));
            let next = reader.delivery().await.header("x-stream-offset").unwrap();
            assert!(next == offset + 1 || next == 10, "{next} after {offset}");
            offset = next;
            if offset == 19 {
                break;
            }
        }
    }
    let summary = local.queues().describe(&queue.partition(0).unwrap()).await.unwrap();
    assert_eq!((summary.ready_count, summary.trimmed_count, summary.obstacle.as_str()), (0, 0, ""));
    metric(&brokers, r#"ready_records{topic="s",group="amqp"}"#, 0).await;
}

#[tokio::test]
async fn a_stream_gets_no_partitions_that_its_consumers_would_not_read() {
    let running = start().await;
    let (local, mut client) = (running.local(), running.connect().await);
    let stream = |name| declare(name, false, &[("x-queue-type", "stream".into())]);
    client.ok(&stream("s")).await;
    let add = Request::AddPartitions {
        name: "s".to_owned(),
        topic_id: None,
        partition_count: 2,
        validate_only: false,
    };
    let error = local.change_metadata(add).await.unwrap_err().to_string();
    assert!(error.contains("AMQP stream"), "{error}");
    create_topic(&local, "wide", 2).await;
    refused(&mut client, &stream("wide"), "2 partitions").await;
}
