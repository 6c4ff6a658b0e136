//! Three brokers, of which each serves every queue.

use crate::client::{Client, ack, consume, declare, qos};
use crate::replies::ask_and_reply;
use crate::running::{AmqpPort, start_cluster};
use mq_amqp_wire::Method;
use mq_broker::ResolvedPartition;
use mq_testkit::eventually;
use mq_types::BrokerId;
use std::cell::Cell;

#[tokio::test]
async fn clients_of_other_brokers_go_on_in_order_when_the_leader_stops() {
    let brokers = start_cluster(3, None).await;
    let (mut publisher, mut consumer) = (brokers[0].connect().await, brokers[1].connect().await);
    publisher.ok(&declare("q", false, &[])).await;
    let local = brokers[2].local();
    let partition = ResolvedPartition::of(&local.topic("q").unwrap(), 0).unwrap();
    eventually(async || {
        let moved = local.operations().transfer_leader(&partition, Some(BrokerId(3)), false).await;
        moved.map_err(|error| error.to_string())
    })
    .await;
    publisher.ok(&Method::ConfirmSelect { no_wait: false }).await;
    consumer.ok(&qos(10, false)).await;
    consumer.ok(&consume("q", false, &[])).await;
    (1..=100).for_each(|number| publisher.publish("q", number.to_string()));
    publisher.confirms(0, 100).await;
    for number in 1..=200 {
        if number == 50 {
            (101..=200).for_each(|number| publisher.publish("q", number.to_string()));
            publisher.flush().await;
            brokers[2].broker.stop(mq_testkit::LONG).await.unwrap();
        }
        let got = consumer.delivery().await;
        assert_eq!(got.body, number.to_string());
        consumer.send(&ack(got.tag, false));
    }
    publisher.confirms(100, 200).await;
    consumer.ok(&Method::ChannelClose { code: 200, text: String::new(), class: 0, method: 0 }).await;
    assert_eq!(publisher.count("q").await, 0);
    ask_and_reply(&mut brokers[0].connect().await, &mut brokers[1].connect().await).await;
}

/// Lets a client of each of the first `clients_count` brokers repeat `step`, while the queue `q` changes its leader.
async fn repeat_during_leader_changes(clients_count: usize, step: impl AsyncFn(&mut Client, u64)) {
    const CHANGES_COUNT: u32 = 12;
    let brokers = start_cluster(3, None).await;
    let local = brokers[0].local();
    brokers[0].connect().await.ok(&declare("q", false, &[])).await;
    let partition = ResolvedPartition::of(&local.topic("q").unwrap(), 0).unwrap();
    let is_done = Cell::new(false);

    let changing = async {
        for change in 0..CHANGES_COUNT {
            let to = Some(BrokerId(2 + change % 2));
            eventually(async || {
                local
                    .operations()
                    .transfer_leader(&partition, to, false)
                    .await
                    .map_err(|error| error.to_string())
            })
            .await;
        }
        is_done.set(true);
    };
    let clients = brokers[..clients_count].iter().map(async |broker| {
        let mut client = broker.connect().await;
        for number in (0..).take_while(|_| !is_done.get()) {
            step(&mut client, number).await;
        }
    });
    tokio::join!(changing, futures::future::join_all(clients));
}

#[tokio::test]
async fn gets_go_on_while_the_leader_changes() {
    repeat_during_leader_changes(3, async |client, _| {
        let answer = client.call(&Method::BasicGet { queue: "q".to_owned(), no_ack: false }).await;
        assert_eq!(answer, Method::BasicGetEmpty);
    })
    .await;
}

#[tokio::test]
async fn gets_go_on_in_order_while_the_leader_changes() {
    const BACKLOG_COUNT: u64 = 200;
    repeat_during_leader_changes(1, async |client, number| {
        if number % BACKLOG_COUNT == 0 {
            (number..number + BACKLOG_COUNT).for_each(|next| client.publish("q", next.to_string()));
        }
        let got = client.get("q", false).await;
        assert_eq!(got.body, number.to_string());
        client.send(&ack(got.tag, false));
    })
    .await;
}
