//! The memory alarm, as an AMQP client and an operator see it.

use crate::client::{Client, ack, declare};
use crate::running::AmqpPort;
use mq_amqp_wire::Method;
use mq_broker::memory::{Footprint, MemoryLimit, MemoryProbe};
use mq_testkit::{Running, eventually, require};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Starts a broker with a limit of 256 MiB whose socket buffers are measured as `socket_mib`.
async fn start(socket_mib: &Arc<AtomicU64>) -> Running {
    let socket_mib = Arc::clone(socket_mib);
    start_measuring(move || Footprint {
        heap_bytes: 50 << 20,
        socket_bytes: socket_mib.load(Ordering::Relaxed) << 20,
    })
    .await
}

/// Starts a broker with a limit of 256 MiB whose memory is what `measure` returns.
async fn start_measuring(measure: impl Fn() -> Footprint + Send + Sync + 'static) -> Running {
    let probe: MemoryProbe = Arc::new(move || Some(measure()));
    let mut running = mq_testkit::start(&|options| {
        options.limits.memory = MemoryLimit::new(256 << 20);
        options.memory_probe = Some(Arc::clone(&probe));
    })
    .await;
    let exchanges = Arc::new(Arc::clone(running.exchanges()).into());
    let amqp = mq_amqp::Amqp { exchanges, ..mq_amqp::Amqp::default() };
    running.serve(Box::new(amqp), mq_port::Limits { threads_count: 0, ..Default::default() }).await;
    running
}

#[tokio::test]
async fn a_publisher_is_blocked_while_consumers_continue_and_resumes_by_itself() {
    let socket_mib = Arc::new(AtomicU64::new(0));
    let running = start(&socket_mib).await;
    let mut publisher = Client::connect(running.address()).await;
    publisher.accepts_blocked = true;
    let mut publisher = publisher.log_in("PLAIN", b"\0guest\0guest").await.unwrap();
    publisher.ok(&declare("q", false, &[])).await;
    publisher.ok(&Method::ConfirmSelect { no_wait: false }).await;
    publisher.publish("q", "before");
    publisher.confirms(0, 1).await;

    socket_mib.store(160, Ordering::Relaxed);
    let alarm = || running.broker.health().into_iter().find(|finding| finding.code == "MEMORY_ALARM");
    let message = eventually(async || alarm().ok_or_else(|| "there is no alarm".to_owned())).await.message;
    assert!(
        message.contains("210 MiB") && message.contains("uses are socket buffers (160 MiB)"),
        "{message}"
    );
    publisher.publish("q", "during");
    assert_eq!(publisher.method().await, Method::ConnectionBlocked { reason: "low on memory".to_owned() });

    let mut consumer = running.connect().await;
    let delivery = consumer.get("q", false).await;
    consumer.send(&ack(delivery.tag, false));
    consumer.ok(&declare("other", false, &[])).await;
    assert_eq!(consumer.count("q").await, 0);

    socket_mib.store(0, Ordering::Relaxed);
    let mut answers = vec![publisher.method().await, publisher.method().await];
    answers.retain(|answer| *answer != Method::ConnectionUnblocked);
    assert!(matches!(answers[..], [Method::BasicAck { delivery_tag: 2, .. }]), "{answers:?}");
    assert_eq!(consumer.get("q", true).await.body, "during");
    assert_eq!(consumer.count("q").await, 0);
}

#[tokio::test]
async fn the_alarm_ends_if_only_the_blocked_messages_keep_the_memory_high() {
    const MESSAGES_COUNT: u64 = 80;
    let heap_mib = Arc::new(AtomicU64::new(50));
    let measured_mib = Arc::clone(&heap_mib);
    let running = start_measuring(move || Footprint {
        heap_bytes: measured_mib.load(Ordering::Relaxed) << 20,
        socket_bytes: 0,
    })
    .await;
    let mut publisher = running.connect().await;
    publisher.ok(&declare("q", false, &[])).await;
    publisher.ok(&Method::ConfirmSelect { no_wait: false }).await;

    heap_mib.store(250, Ordering::Relaxed);
    eventually(async || require(running.broker.memory().reading().is_alarmed(), "there is no alarm")).await;
    (0..MESSAGES_COUNT).for_each(|_| publisher.publish("q", vec![7; 100 << 10]));
    publisher.flush().await;

    // The threshold is 204 MiB, and the messages take nearly 8 MiB.
    heap_mib.store(208, Ordering::Relaxed);
    let confirm = publisher.method().await;
    let Method::BasicAck { delivery_tag, .. } = confirm else { panic!("{confirm:?}") };

    // Storing frees the messages, which this probe cannot measure by itself.
    heap_mib.store(200, Ordering::Relaxed);
    publisher.confirms(delivery_tag, MESSAGES_COUNT).await;
}
