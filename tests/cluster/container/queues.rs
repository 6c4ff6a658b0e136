//! Workloads of AMQP clients.

use crate::chaos::amqp_client::{Client, ack, consume, declare, publish, qos};
use crate::hostile::amqp::open;
use futures::future::join_all;
use futures::{StreamExt, stream};
use mq_amqp_wire::{Method, Properties, Table};
use mq_tests::cluster::{Cluster, Port};

/// The default of Spring AMQP.
const PREFETCH: u16 = 250;
/// How many clients declare and fill their queues at the same time.
const PREPARING_MAX_COUNT: usize = 10;

fn body(number: u16) -> Vec<u8> {
    number.to_be_bytes().repeat(2 << 10)
}

/// The only client of a queue.
struct Worker {
    client: Client,
    queue: String,
}

impl Worker {
    /// Declares a queue with a backlog, and binds it to `amq.fanout`.
    async fn prepare(cluster: &Cluster, number: usize, backlog_count: u16) -> Worker {
        let mut client = open(cluster.hosts[number % cluster.count()].address(Port::Amqp)).await;
        let queue = format!("q{number}");
        client.ok(&declare(&queue, false, &[])).await;
        let bind = Method::QueueBind {
            queue: queue.clone(),
            exchange: "amq.fanout".to_owned(),
            routing_key: String::new(),
            no_wait: false,
            arguments: Table::default(),
        };
        client.ok(&bind).await;

        client.ok(&Method::ConfirmSelect { no_wait: false }).await;
        (0..backlog_count).for_each(|number| client.publish(&queue, body(number)));
        client.confirms(0, backlog_count.into()).await;
        Worker { client, queue }
    }

    /// Receives and acknowledges all messages. Only a redelivery may be out of order.
    async fn drain(&mut self, messages_count: u16) {
        self.client.ok(&qos(PREFETCH, false)).await;
        self.client.ok(&consume(&self.queue, false, &[])).await;
        let mut next = 0;
        while next < messages_count {
            let delivery = self.client.delivery().await;
            if delivery.body == body(next) {
                next += 1;
            } else {
                assert!(delivery.is_redelivered, "{} has skipped message {next}", self.queue);
            }
            self.client.send(&ack(delivery.tag, false));
        }
        self.client.flush().await;
    }
}

async fn prepare_workers(cluster: &Cluster, count: usize, backlog_count: u16) -> Vec<Worker> {
    let preparing = stream::iter(0..count).map(|number| Worker::prepare(cluster, number, backlog_count));
    preparing.buffered(PREPARING_MAX_COUNT).collect().await
}

/// All workers subscribe at once, and each has credit for its whole backlog of 1 MB.
pub(super) async fn returning_workers(cluster: &Cluster, count: usize) {
    let mut workers = prepare_workers(cluster, count, PREFETCH).await;
    join_all(workers.iter_mut().map(|worker| worker.drain(PREFETCH))).await;
}

/// One publisher sends a burst to 500 queues with a consumer each, which makes 200 MB of copies.
pub(super) async fn fan_out(cluster: &Cluster) {
    const MESSAGES_COUNT: u16 = 100;
    let mut workers = prepare_workers(cluster, 500, 0).await;
    let mut publisher = open(cluster.hosts[0].address(Port::Amqp)).await;
    publisher.ok(&Method::ConfirmSelect { no_wait: false }).await;
    for number in 0..MESSAGES_COUNT {
        publisher.send_message(&publish("amq.fanout", "", false), &Properties::default(), &body(number));
    }

    let draining = join_all(workers.iter_mut().map(|worker| worker.drain(MESSAGES_COUNT)));
    tokio::join!(draining, publisher.confirms(0, MESSAGES_COUNT.into()));
}

/// All publishers send one message at the same moment, to the same queue.
pub(super) async fn publishers(cluster: &Cluster, count: usize, message_bytes: usize) {
    let connect = |number: usize| async move {
        let mut client = open(cluster.hosts[number % cluster.count()].address(Port::Amqp)).await;
        client.ok(&declare("burst", false, &[])).await;
        client.ok(&Method::ConfirmSelect { no_wait: false }).await;
        client
    };
    let mut clients: Vec<Client> =
        stream::iter(0..count).map(connect).buffered(PREPARING_MAX_COUNT).collect().await;

    let body = vec![7; message_bytes];
    for client in &mut clients {
        client.publish("burst", &body);
    }
    join_all(clients.iter_mut().map(|client| client.confirms(0, 1))).await;
    assert_eq!(clients[0].count("burst").await as usize, count);
}
