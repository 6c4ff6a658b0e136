//! A queue and the topic of its name, where other protocols use that too.

use crate::client::{Client, consume, declare};
use crate::running::{AmqpPort, start};
use crate::user_ids::{create_topic, produce};
use mq_amqp_wire::Method;
use mq_broker::QueueDefaults;
use mq_broker::config::TopicConfig;
use mq_broker::groups::{Commit, PartitionOffset, Request, TopicPartition};
use mq_testkit::{eventually, require};
use mq_types::PartitionId;
use mq_types::batch::NewRecord;

async fn delete(client: &mut Client, queue: &str) {
    let queue = queue.to_owned();
    client.ok(&Method::QueueDelete { queue, if_unused: false, if_empty: false, no_wait: false }).await;
}

fn record(value: &str) -> NewRecord<'_> {
    NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() }
}

#[tokio::test]
async fn the_first_queue_on_a_topic_reads_all_of_it_and_a_later_one_only_what_is_new() {
    let running = start().await;
    let (mut client, local) = (running.connect().await, running.local());
    create_topic(&local, "q", 1).await;
    produce(&local, "q", &record("before")).await.unwrap();
    client.ok(&declare("q", false, &[])).await;
    assert_eq!(client.get("q", true).await.body, "before");
    assert!(TopicConfig::of(&local.topic("q").unwrap()).max_message_bytes > 16 << 20);

    delete(&mut client, "q").await;
    client.ok(&declare("q", false, &[])).await;
    produce(&local, "q", &record("after")).await.unwrap();
    assert_eq!(client.count("q").await, 1);
    assert_eq!(client.get("q", true).await.body, "after");
}

#[tokio::test]
async fn a_topic_ends_with_its_queue_unless_another_port_has_written_to_it() {
    let running = start().await;
    let (mut client, local) = (running.connect().await, running.local());
    for queue in ["own", "shared"] {
        client.ok(&declare(queue, false, &[])).await;
        client.publish(queue, "message");
    }
    produce(&local, "shared", &record("foreign")).await.unwrap();
    assert!(TopicConfig::of(&local.topic("shared").unwrap()).deletes_acked);

    delete(&mut client, "own").await;
    delete(&mut client, "shared").await;
    assert!(local.topic("own").is_err());
    client.ok(&declare("shared", false, &[])).await;
    assert_eq!(client.count("shared").await, 0);
    assert!(!TopicConfig::of(&local.topic("shared").unwrap()).deletes_acked);
}

#[tokio::test]
async fn a_topic_outlives_its_queue_if_another_queue_or_a_group_reads_it() {
    for ending in ["queue.delete", "the API", "expiry", "the last consumer"] {
        let running = start().await;
        let mut client = running.connect().await;
        let local = running.local();
        let names = ["own", "queued", "grouped"];
        for name in names {
            let mut declaration = declare(name, false, &[]);
            if let Method::QueueDeclare { auto_delete, .. } = &mut declaration {
                *auto_delete = ending == "the last consumer";
            }
            client.ok(&declaration).await;
        }
        local.queues().open("queued", "audit", QueueDefaults::Native).await.unwrap();
        let partition = TopicPartition::new(local.topic("grouped").unwrap().id, PartitionId(0));
        let offsets = vec![PartitionOffset { partition, ..PartitionOffset::default() }];
        let commit = Request::Commit(Commit { group: "analytics".into(), offsets, ..Commit::default() });
        eventually(async || local.groups().call(commit.clone()).await.map_err(|error| error.to_string()))
            .await;

        for name in names {
            if ending != "the last consumer" {
                client.publish(name, "message");
                assert_eq!(client.count(name).await, 1);
            }
        }
        for name in names {
            match ending {
                "queue.delete" => delete(&mut client, name).await,
                "the API" => {
                    local.queues().delete(&local.queues().find(name, "amqp").unwrap()).await.unwrap();
                }
                "expiry" => {
                    let set = [("idle.max.ms".to_owned(), "100".to_owned())].into();
                    // The queue may be gone before the call returns.
                    let _ = local.queues().configure(name, "amqp", set, Vec::new()).await;
                }
                _ => {
                    client.ok(&consume(name, true, &[])).await;
                    client.ok(&Method::BasicCancel { consumer_tag: "tag".to_owned(), no_wait: false }).await;
                }
            }
            eventually(async || require(local.queues().find(name, "amqp").is_err(), "the queue is there"))
                .await;
            assert_eq!(local.topic(name).is_ok(), name != "own", "{name} after {ending}");
        }
        assert!(local.queues().find("queued", "audit").is_ok(), "after {ending}");
    }
}
