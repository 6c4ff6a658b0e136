//! Clients take what the primary has given them after its last backup to the promoted standby, whose new records have the same
//! offsets. `docs/internals/identifiers.md` has the list.

use crate::fixtures::brokers::{Clients, cluster_in};
use crate::fixtures::classic::client::{commit_half, field};
use crate::fixtures::classic::{connect, start_in};
use crate::fixtures::clients::{Grpc, Kafka};
use crate::fixtures::subjects::queues::{GROUP, configure, peek, pull};
use crate::fixtures::subjects::records::{fetch_all, point};
use mq_kafka_wire::offset_for_leader_epoch as epochs;
use mq_proto::v1::{self, IsolationLevel::ReadCommitted, offset_spec::Spec};
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::scratch;
use std::net::SocketAddr;
use std::path::Path;
use tokio::runtime::Runtime;

/// A half message that no check-back asks about during a test.
const HALF: &str = "TRAN_MSG=true,PGROUP=p,CHECK_IMMUNITY_TIME_IN_SECONDS=600";

struct Site {
    brokers: Cluster,
    grpc: Grpc,
    classic: SocketAddr,
}

impl Site {
    /// All sites share the store in `dir`.
    fn start(dir: &Path, name: &str) -> Site {
        std::fs::create_dir(dir.join(name)).expect("the directory is writable");
        let (brokers, classic) = start_in(dir, cluster_in(&dir.join(name), 1));
        Site { grpc: brokers.grpc_as(0, None), brokers, classic }
    }

    fn producer_id(&self) -> i64 {
        self.grpc.call(&v1::InitProducerRequest::default()).producer_id
    }

    /// Where Kafka's consumers are told that an epoch of `t` ends.
    fn end_of_epoch(&self, leader_epoch: i32) -> i64 {
        let partitions = vec![epochs::OffsetForLeaderPartition { leader_epoch, ..Default::default() }];
        let topics = vec![epochs::OffsetForLeaderTopic { topic: "t".to_owned(), partitions }];
        let request = epochs::Request { topics, ..Default::default() };
        let mut kafka = Kafka::anonymous(self.brokers.hosts[0].address(Port::Kafka));
        let response = kafka.call(4, &request, |response| response.topics[0].partitions[0].error_code);
        response.topics[0].partitions[0].end_offset
    }

    /// Fetches `t` by its name, as a reader whose last record had this epoch.
    fn fetch(&self, offset: i64, leader_epoch: i32) -> v1::FetchedPartition {
        let v1::PartitionOffsetSpec { topic_partition, spec } = point("t", 0, Spec::Offset(offset));
        let partitions =
            vec![v1::FetchPartition { topic_partition, start: spec, leader_epoch, max_bytes: 0 }];
        self.grpc.call(&v1::FetchRequest { partitions, ..Default::default() }).partitions.remove(0)
    }
}

/// Promotes a standby to the last backup. The primary refuses writes as soon as it finds the fence.
fn promoted_copy(dir: &Path) -> Site {
    let standby = Site::start(dir, "west");
    standby.brokers.ok("standby start");
    standby.brokers.ok("standby promote --fence");
    standby
}

#[test]
fn producer_ids_lock_tokens_and_leader_epochs_do_not_repeat() {
    let dir = scratch();
    let old = Site::start(dir.path(), "east");
    old.brokers.ok("topic create t -p 1");
    configure(&old.grpc, "t", GROUP, &[]);
    old.brokers.ok("produce t kept kept");
    let earlier_id = old.producer_id();
    old.brokers.ok("backup create");
    old.brokers.ok("produce t lost");
    let later_id = old.producer_id();
    let stale = pull(&old.grpc, "t", GROUP, 3);
    let epoch = fetch_all(&old.grpc, "t", 0, ReadCommitted).leader_epoch;
    let new = promoted_copy(dir.path());
    new.brokers.ok("produce t new new");

    assert!(new.producer_id() > earlier_id.max(later_id));

    let current = pull(&new.grpc, "t", GROUP, 3);
    assert!(current[0].fence_epoch > stale[0].fence_epoch);
    let lock_tokens = stale.iter().map(|delivery| delivery.lock_token.clone()).collect();
    let acks = vec![v1::Ack { lock_tokens, action: v1::AckAction::Accept.into(), ..Default::default() }];
    let answer = new.grpc.call_once(&v1::AcknowledgeRequest { group: GROUP.to_owned(), acks });
    assert!(!answer.is_ok_and(|answer| answer.failures.is_empty()));
    assert_eq!(peek(&new.grpc, "t", GROUP).len(), 4);

    assert_eq!(new.end_of_epoch(epoch), 2);
    assert_eq!(new.fetch(2, epoch).records.len(), 2);
    let beyond = new.fetch(3, epoch);
    assert!(beyond.error.is_some() && beyond.records.is_empty(), "{beyond:?}");
}

#[test]
fn classic_rocketmq_clients_neither_commit_nor_skip_the_messages_of_others() {
    let dir = scratch();
    let runtime = Runtime::new().expect("a runtime starts");
    let old = Site::start(dir.path(), "east");
    old.brokers.ok("topic create t -p 1");
    let mut sender = runtime.block_on(connect(old.classic, "old", "t"));
    runtime.block_on(async {
        sender.ok(sender.send("kept", "")).await;
        sender.ok(sender.send("kept half", HALF)).await;
        sender.ok(sender.commit(1)).await;
    });
    old.brokers.ok("backup create");
    let lost = commit_half(&runtime.block_on(sender.ok(sender.send("lost half", HALF))));
    let new = promoted_copy(dir.path());

    runtime.block_on(async {
        let mut client = connect(new.classic, "new", "t").await;
        let own = commit_half(&client.ok(client.send("new half", HALF)).await);
        assert_eq!(field(&lost, "tranStateTableOffset"), field(&own, "tranStateTableOffset"));
        assert!(client.call(lost).await.remark.contains("no such half message"));
        client.ok(own).await;
        assert_eq!(client.bodies_from(1).await, ["new half"]);

        // This consumer has read a record at offset 1 that is lost.
        let mut consumer = connect(new.classic, "reconnected", "t").await;
        assert_ne!(consumer.call(consumer.commit(2)).await.code, 0);
        assert_eq!(field(&consumer.call(consumer.pull(2)).await, "nextBeginOffset"), "1");
    });
}
