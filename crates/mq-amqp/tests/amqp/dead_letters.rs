//! What a dead letter keeps, where it goes, and how those are counted that go nowhere.

use crate::client::{Client, Delivery, declare, publish};
use crate::running::{AmqpPort, start, start_cluster};
use crate::user_ids::produce;
use mq_amqp_wire::{Method, Properties, Table, Value};
use mq_broker::ResolvedPartition;
use mq_testkit::{Running, eventually, require};
use mq_types::batch::NewRecord;

type Arguments = Vec<(&'static str, Value)>;

/// Dead letters go to this queue.
pub(crate) fn to(queue: &str, more: &[(&'static str, Value)]) -> Arguments {
    let own = [("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", queue.into())];
    [&own, more].concat()
}

pub(crate) fn full(overflow: &str, length: i32) -> Arguments {
    vec![("x-overflow", overflow.into()), ("x-max-length", Value::I32(length))]
}

fn texts(texts: &[&str]) -> Value {
    Value::Array(texts.iter().map(|text| Value::from(*text)).collect())
}

pub(crate) fn with_headers(headers: &[(&str, Value)]) -> Properties {
    Properties { headers: Some(headers.iter().cloned().collect()), ..Properties::default() }
}

/// Waits for a message, and gets it.
pub(crate) async fn next(client: &mut Client, queue: &str) -> Delivery {
    eventually(async || require(client.count(queue).await != 0, format!("{queue} is empty"))).await;
    client.get(queue, false).await
}

async fn reject_next(client: &mut Client, queue: &str) {
    let delivery_tag = next(client, queue).await.tag;
    client.send(&Method::BasicReject { delivery_tag, requeue: false });
    client.flush().await;
}

/// One field of each death, the newest first.
fn deaths(delivery: &Delivery, field: &str) -> Vec<Value> {
    let Some(Value::Array(deaths)) = delivery.properties.headers.as_ref().unwrap().get("x-death") else {
        panic!("{delivery:?} has no history")
    };
    let field =
        |death: &Value| if let Value::Table(death) = death { death.get(field).cloned() } else { None };
    deaths.iter().filter_map(field).collect()
}

/// Waits until a series has this value on one of the brokers.
pub(crate) async fn metric(brokers: &[Running], series: &str, value: u64) {
    let line = format!("mq_queue_{series} {value}\n");
    eventually(async || {
        require(
            brokers.iter().any(|running| running.broker.metrics().encode().contains(&line)),
            format!("no broker has {line}"),
        )
    })
    .await;
}

async fn discarded(brokers: &[Running], queue: &str, cause: &str, count: u64) {
    let series = format!(r#"discarded_records_total{{topic="{queue}",group="amqp",cause="{cause}"}}"#);
    metric(brokers, &series, count).await;
}

pub(crate) async fn bind(client: &mut Client, queue: &str, exchange: &str, key: &str) {
    let (queue, exchange, routing_key) = (queue.to_owned(), exchange.to_owned(), key.to_owned());
    client
        .ok(&Method::QueueBind { queue, exchange, routing_key, no_wait: false, arguments: Table::default() })
        .await;
}

#[tokio::test]
async fn a_message_that_is_published_again_begins_a_new_history() {
    let running = start().await;
    let mut client = running.connect().await;
    let ttl = [("x-message-ttl", Value::U8(1))];
    for (queue, arguments) in [("work", vec![]), ("short", to("work", &ttl)), ("long", to("short", &ttl))] {
        client.ok(&declare(queue, false, &arguments)).await;
    }
    let mut properties = with_headers(&[("x-first-death-queue", "elsewhere".into())]);
    for _ in 0..2 {
        client.send_message(&publish("", "long", false), &properties, b"job");
        let got = next(&mut client, "work").await;
        assert_eq!(deaths(&got, "queue"), ["short".into(), "long".into()]);
        assert_eq!(deaths(&got, "count"), [Value::I64(1), Value::I64(1)]);
        assert_eq!(got.properties.headers.as_ref().unwrap().get("x-first-death-queue"), Some(&"long".into()));
        properties = got.properties;
    }
    client.send_message(&publish("", "work", false), &properties, b"job");
    assert_eq!(next(&mut client, "work").await.properties, properties);
}

async fn set_dead_letter_topic(running: &Running, queue: &str, target: &str) {
    let set = [("dead.letter.topic".to_owned(), target.to_owned())];
    running.local().queues().configure(queue, "amqp", set.into(), Vec::new()).await.unwrap();
}

#[tokio::test]
async fn a_cycle_through_dead_letter_topics_ends_and_is_counted() {
    let running = [start().await];
    let mut client = running[0].connect().await;
    let ttl = [("x-message-ttl", Value::U8(0))];
    for queue in ["a", "b", "x", "z"] {
        client.ok(&declare(queue, false, &ttl)).await;
    }
    client.ok(&declare("y", false, &to("z", &ttl))).await;
    for (queue, target) in [("a", "b"), ("b", "a"), ("x", "y"), ("z", "x")] {
        set_dead_letter_topic(&running[0], queue, target).await;
    }
    for (first, last) in [("a", "b"), ("x", "z"), ("z", "y")] {
        client.publish(first, "job");
        client.flush().await;
        discarded(&running, last, "cycle", 1).await;
    }
}

#[tokio::test]
async fn a_rejected_record_goes_round_through_dead_letter_topics() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("work", false, &[])).await;
    client.ok(&declare("retry", false, &[("x-message-ttl", Value::U8(0))])).await;
    set_dead_letter_topic(&running, "work", "retry").await;
    set_dead_letter_topic(&running, "retry", "work").await;
    client.publish("work", "job");
    for _ in 0..3 {
        reject_next(&mut client, "work").await;
    }
    assert_eq!(next(&mut client, "work").await.body, "job");
}

#[tokio::test]
async fn dead_letters_come_in_the_order_of_their_rejection() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &to("dead", &[]))).await;
    client.ok(&declare("dead", false, &[])).await;
    for number in 1..=5_u64 {
        client.publish("q", number.to_string());
        assert_eq!(client.get("q", false).await.tag, number);
    }
    let order = [4, 2, 3, 5, 1];
    for delivery_tag in order {
        client.send(&Method::BasicReject { delivery_tag, requeue: false });
    }
    for number in order {
        assert_eq!(next(&mut client, "dead").await.body, number.to_string());
    }
}

#[tokio::test]
async fn the_dead_letter_of_another_ports_record_keeps_its_headers_its_timestamp_and_its_key() {
    let running = start().await;
    let (mut client, local) = (running.connect().await, running.local());
    client.ok(&declare("q", false, &to("dead", &[]))).await;
    client.ok(&declare("dead", false, &[])).await;
    let headers = &[("h", None), ("mq-priority", Some(&b"3"[..])), ("mq-ttl-ms", Some(b"1"))];
    produce(&local, "q", &NewRecord { timestamp_ms: 7, key: Some(b"\xff"), value: None, headers })
        .await
        .unwrap();
    assert_eq!(deaths(&next(&mut client, "dead").await, "reason"), ["expired".into()]);
    let partition = ResolvedPartition::of(&local.topic("dead").unwrap(), 0).unwrap();
    let batches = local.fetch(&partition, 0, 1 << 20).await.unwrap().batches;
    let record = batches[0].records(1 << 20).unwrap().next().unwrap().unwrap();
    assert_eq!((record.timestamp_ms, &record.value), (7, &None));
    let kept = Vec::from_iter(record.headers[1..].iter().map(|it| (it.key.as_str(), it.value.as_deref())));
    assert_eq!(kept, [headers[0], headers[1], ("mq-dead-key", Some(&b"\xff"[..]))]);
}

#[tokio::test]
async fn blind_copies_route_a_dead_letter_and_a_queues_own_key_replaces_all_keys() {
    let running = start().await;
    let mut client = running.connect().await;
    let by_keys = vec![("x-dead-letter-exchange", "amq.direct".into())];
    for (queue, arguments) in
        [("first", by_keys.clone()), ("open", to("last", &[])), ("blind", vec![]), ("last", by_keys)]
    {
        client.ok(&declare(queue, false, &arguments)).await;
    }
    for (queue, key) in [("open", "cc"), ("blind", "bcc"), ("blind", "last")] {
        bind(&mut client, queue, "amq.direct", key).await;
    }
    let properties = with_headers(&[("CC", texts(&["cc"])), ("BCC", texts(&["bcc"]))]);
    client.send_message(&publish("", "first", false), &properties, b"x");
    reject_next(&mut client, "first").await;
    let got = next(&mut client, "blind").await;
    assert_eq!(deaths(&got, "routing-keys"), [texts(&["first", "cc"])]);
    assert_eq!(got.properties.headers.unwrap().get("BCC"), None);

    reject_next(&mut client, "open").await;
    reject_next(&mut client, "last").await;
    let got = next(&mut client, "blind").await;
    assert_eq!(deaths(&got, "routing-keys")[0], texts(&["last"]));
    assert_eq!(got.properties.headers.unwrap().get("CC"), Some(&texts(&["cc"])));
}

#[tokio::test]
async fn a_dead_letter_whose_history_fits_into_no_frame_keeps_its_properties() {
    let running = start().await;
    let mut client = Client::connect(running.address()).await;
    client.frame_bytes_max = 131_072;
    let mut client = client.log_in("PLAIN", b"\0guest\0guest").await.unwrap();
    client.ok(&declare("q", false, &to("dead", &[]))).await;
    client.ok(&declare("dead", false, &[])).await;
    let large = with_headers(&[("large", "x".repeat(131_000).as_str().into())]);
    let properties = Properties { message_id: Some("id".into()), ..large };
    client.send_message(&publish("", "q", false), &properties, b"x");
    reject_next(&mut client, "q").await;
    assert!(next(&mut client, "dead").await.properties == properties);
}

#[tokio::test]
async fn at_least_once_waits_for_a_route_and_for_room_and_gives_each_queue_one_copy() {
    let brokers = [start().await];
    let mut client = brokers[0].connect().await;
    let arguments = [
        ("x-queue-type", "quorum".into()),
        ("x-dead-letter-strategy", "at-least-once".into()),
        ("x-overflow", "reject-publish".into()),
        ("x-dead-letter-exchange", "amq.fanout".into()),
    ];
    for (queue, arguments) in [("q", &arguments[..]), ("roomy", &[]), ("full", &full("reject-publish", 1))] {
        client.ok(&declare(queue, false, arguments)).await;
    }
    let dead = r#"dead_records{topic="q",group="amqp"}"#;
    client.publish("full", "in the way");
    client.publish("q", "order");
    reject_next(&mut client, "q").await;
    metric(&brokers, dead, 1).await;
    bind(&mut client, "full", "amq.fanout", "").await;
    bind(&mut client, "roomy", "amq.fanout", "").await;
    assert_eq!(next(&mut client, "roomy").await.body, "order");
    assert_eq!(next(&mut client, "full").await.body, "in the way");
    assert_eq!(next(&mut client, "full").await.body, "order");
    metric(&brokers, dead, 0).await;
    assert_eq!(client.count("roomy").await, 0);
}

#[tokio::test]
async fn what_a_full_queue_refuses_is_a_dead_letter_with_reject_publish_dlx() {
    let brokers = [start().await];
    let mut client = brokers[0].connect().await;
    // Each passes on to the other, so a third message finds no room.
    client.ok(&declare("a", false, &to("b", &full("reject-publish-dlx", 1)))).await;
    client.ok(&declare("b", false, &to("a", &full("reject-publish-dlx", 1)))).await;
    client.ok(&Method::ConfirmSelect { no_wait: false }).await;
    ["1", "2", "3"].into_iter().for_each(|body| client.publish("a", body));
    client.confirms(0, 1).await;
    for delivery_tag in [2, 3] {
        assert_eq!(
            client.method().await,
            Method::BasicNack { delivery_tag, multiple: false, requeue: false }
        );
    }
    discarded(&brokers, "b", "cycle", 1).await;
    let got = next(&mut client, "b").await;
    assert_eq!((&got.body[..], deaths(&got, "reason")), (&b"2"[..], vec!["maxlen".into()]));
}

#[tokio::test]
async fn discards_are_counted_by_cause_whichever_broker_makes_them() {
    let brokers = start_cluster(3, None).await;
    let mut client = brokers[0].connect().await;
    let ttl = ("x-message-ttl", Value::U8(1));
    let queues = [
        ("expired", vec![ttl.clone()]),
        ("no_route", vec![ttl.clone(), ("x-dead-letter-exchange", "misspelt".into())]),
        ("cycle", to("cycle", std::slice::from_ref(&ttl))),
        ("refused", full("reject-publish", 0)),
        ("target_refused", vec![ttl, ("x-dead-letter-exchange", "amq.fanout".into())]),
    ];
    for (queue, arguments) in &queues {
        client.ok(&declare(queue, false, arguments)).await;
    }
    client.ok(&declare("roomy", false, &[])).await;
    bind(&mut client, "roomy", "amq.fanout", "").await;
    bind(&mut client, "refused", "amq.fanout", "").await;
    for running in &brokers {
        let mut client = running.connect().await;
        queues.iter().for_each(|(queue, _)| client.publish(queue, "x"));
        client.count("roomy").await;
    }
    for (cause, _) in queues {
        discarded(&brokers, cause, cause, 3).await;
    }
    client.publish("nowhere", "x");
    assert_eq!(client.count("roomy").await, 3);
    discarded(&brokers, "", "unroutable", 1).await;
}

#[tokio::test]
async fn messages_that_have_died_reach_their_target_although_their_queue_is_purged_or_deleted_at_once() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declare("dead", false, &[])).await;

    let mut expected_count = 0;
    for (round, ending) in ["delete", "native delete", "purge"].repeat(5).into_iter().enumerate() {
        let queue = format!("work-{round}");
        client.ok(&declare(&queue, false, &to("dead", &full("drop-head", 1)))).await;
        (0..20).for_each(|_| client.publish(&queue, "job"));
        expected_count += 19;
        if round % 2 == 1 {
            reject_next(&mut client, &queue).await;
            expected_count += 1;
        }

        match ending {
            "purge" => client.ok(&Method::QueuePurge { queue, no_wait: false }).await,
            "delete" => {
                client
                    .ok(&Method::QueueDelete { queue, if_unused: false, if_empty: false, no_wait: false })
                    .await;
            }
            _ => {
                client.count(&queue).await;
                let session = running.local();
                session.queues().delete(&session.queues().find(&queue, "amqp").unwrap()).await.unwrap();
            }
        }
        eventually(async || {
            let count = client.count("dead").await;
            require(
                count == expected_count,
                format!("{count} of {expected_count} after the {ending} of round {round}"),
            )
        })
        .await;
    }
}
