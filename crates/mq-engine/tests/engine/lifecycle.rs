//! The life of a broker with one data directory: creating a cluster, topics and replicas, the trash, deletions,
//! restarts.

use crate::disk::Disk;
use crate::shell::{Broker, base_offset, options, topic_of};
use mq_controller::Command;
use mq_engine::{Event, Input, PeerMessage};
use mq_model::api::{Acks, Error, Reply};
use mq_model::controller::{Configure, QueueAction, QueueChange, Request};
use mq_model::image::Image;
use mq_types::{BrokerId, Offset, QuorumId, ReplicaId, TopicId};

fn delete(name: &str, purge: bool) -> Request {
    Request::DeleteTopic { name: name.to_owned(), topic_id: None, purge, validate_only: false }
}

#[test]
fn a_broker_that_creates_a_cluster_sets_its_id_and_registers_itself() {
    let broker = Broker::founded(2);
    assert_eq!(broker.image.cluster_id, "test");
    assert_eq!(broker.image.brokers[&broker.options.broker], broker.options.info);
    assert!(
        broker.events.iter().any(|event| matches!(event, Event::BecameLeader { quorum: QuorumId(0), .. }))
    );
    assert!(broker.shards.iter().all(|shard| shard.engine.is_quiet()));
}

#[test]
fn a_broker_without_a_cluster_creates_no_replica() {
    let mut options = options(1, 1);
    options.new_cluster_id = None;
    let mut broker = Broker::start(options, vec![Disk::default()]);
    broker.pass(5_000);
    assert!(broker.shards[0].disk.replicas.is_empty());
    assert!(broker.views.is_empty());
}

#[test]
fn a_broker_that_was_restarted_ignores_the_answer_to_its_earlier_request_to_join() {
    let mut options = options(1, 1);
    options.new_cluster_id = None;
    let seed = options.seed;
    let mut broker = Broker::start(options, vec![Disk::default()]);
    let replica = ReplicaId::new(BrokerId(1), 2);
    broker.receive(PeerMessage::Joined { replica, seed: seed + 1 });
    broker.settle();
    assert!(broker.shards[0].disk.replicas.is_empty());
    broker.receive(PeerMessage::Joined { replica, seed });
    broker.settle();
    assert_eq!(broker.stored(QuorumId::CONTROLLER).replica, replica);
}

#[test]
fn a_cluster_is_created_even_after_a_crash_at_any_write() {
    for writes in 0..8 {
        let mut broker = Broker::start(options(1, 1), vec![Disk::default()]);
        for _ in 0..writes {
            broker.turn();
            broker.sync();
        }
        let mut broker = broker.crash();
        broker.settle();
        assert_eq!(broker.image.cluster_id, "test", "after a crash at write {writes}");
        assert_eq!(broker.image.brokers.len(), 1, "after a crash at write {writes}");
    }
}

#[test]
fn partitions_of_all_shards_are_created_and_take_records() {
    let mut broker = Broker::founded(2);
    let quorums = broker.create_topic("a", 4, &[]);
    for quorum in quorums {
        assert!(broker.views[&quorum].serving, "quorum {quorum}");
        assert!(broker.stored(quorum).accepted, "quorum {quorum}");
        let id = broker.produce(quorum, 3, Acks::Majority);
        broker.settle();
        assert_eq!(base_offset(&broker.replies[&id]), Offset(0));
        assert_eq!(broker.views[&quorum].high_watermark, Offset(3));
    }
}

#[test]
fn a_topic_works_even_after_a_crash_at_any_write_of_its_creation() {
    for writes in 0..10 {
        let mut broker = Broker::founded(2);
        broker.ask(mq_model::api::Request::Controller(Request::CreateTopic {
            name: "a".to_owned(),
            topic_id: TopicId([1; 16]),
            partition_count: Some(2),
            replication_factor: None,
            configs: Default::default(),
            validate_only: false,
        }));
        for _ in 0..writes {
            broker.turn();
            broker.sync();
        }
        let mut broker = broker.crash();
        broker.settle();
        if broker.image.topics.is_empty() {
            broker.create_topic("a", 2, &[]);
        }
        // Commands to the controller that the crash has lost are repeated within a second.
        broker.pass(1_100);
        for quorum in [QuorumId(1024), QuorumId(1025)] {
            assert!(broker.views[&quorum].serving, "quorum {quorum} after a crash at write {writes}");
        }
    }
}

#[test]
fn a_sole_voter_serves_all_acknowledged_records_at_once_after_a_restart() {
    let mut broker = Broker::founded(2);
    let quorum = broker.create_topic("a", 1, &[])[0];
    for _ in 0..5 {
        broker.produce(quorum, 2, Acks::Majority);
        broker.settle();
    }
    let mut broker = broker.crash();
    broker.turn();
    assert!(
        !broker.views.get(&quorum).is_some_and(|view| view.serving),
        "nothing is committed in the new term"
    );
    broker.settle();
    assert!(broker.views[&quorum].serving);
    assert_eq!(broker.views[&quorum].high_watermark, Offset(10));
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert_eq!(base_offset(&broker.replies[&id]), Offset(10));
}

#[test]
fn all_sole_voters_campaign_in_the_first_turn() {
    let mut broker = Broker::founded(1);
    broker.create_topic("a", 20, &[]);
    let mut broker = broker.crash();
    broker.turn();
    assert_eq!(broker.shards[0].writes.len(), 21);
}

#[test]
fn the_metadata_survives_a_restart_and_its_log_is_trimmed() {
    let mut broker = Broker::founded(1);
    for round in 0..30 {
        broker.create_topic(&format!("t{round}"), 1, &[]);
    }
    let log = broker.stored(QuorumId::CONTROLLER);
    assert!(log.start.prev_index > mq_types::Index(20), "it begins after {}", log.start.prev_index);
    assert!(log.entries.len() < 80, "{} entries are kept", log.entries.len());
    let before = broker.image.clone();
    let mut broker = broker.crash();
    broker.settle();
    assert_eq!(*broker.image, *before);
}

#[test]
fn a_topic_in_the_trash_refuses_records_and_is_restored_with_all_its_records() {
    let mut broker = Broker::founded(2);
    let quorum = broker.create_topic("a", 1, &[])[0];
    broker.produce(quorum, 5, Acks::Majority);
    broker.settle();
    let topic_id = broker.image.names["a"];
    broker.control(delete("a", false)).unwrap();
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert_eq!(broker.replies[&id].as_ref().unwrap_err(), &Error::UnknownTopic { topic: "a".to_owned() });
    assert_eq!(broker.stored(quorum).record_count(), 5);
    topic_of(broker.control(Request::RestoreTopic { topic_id }));
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert_eq!(base_offset(&broker.replies[&id]), Offset(5));
}

#[test]
fn a_topic_is_purged_after_its_grace_period_in_the_trash() {
    let mut broker = Broker::founded(2);
    let quorums = broker.create_topic("a", 2, &[]);
    broker.control(delete("a", false)).unwrap();
    broker.pass(30_000);
    assert!(broker.views.contains_key(&quorums[0]));
    broker.pass(35_000);
    for quorum in quorums {
        assert!(!broker.views.contains_key(&quorum), "quorum {quorum} is closed");
        assert!(broker.shards.iter().all(|shard| !shard.disk.replicas.contains_key(&quorum)));
    }
    assert!(broker.image.replicas_to_delete.is_empty() && broker.image.topics.is_empty());
}

#[test]
fn a_crash_at_any_write_of_a_purge_leaves_no_replica_and_no_order_to_delete_one() {
    for writes in 0..8 {
        let mut broker = Broker::founded(2);
        let quorums = broker.create_topic("a", 2, &[]);
        broker.ask(mq_model::api::Request::Controller(delete("a", true)));
        for _ in 0..writes {
            broker.turn();
            broker.sync();
        }
        let mut broker = broker.crash();
        broker.settle();
        if !broker.image.topics.is_empty() {
            broker.control(delete("a", true)).unwrap();
        }
        broker.pass(1_100);
        assert!(broker.image.replicas_to_delete.is_empty(), "after a crash at write {writes}");
        for quorum in quorums {
            assert!(broker.shards.iter().all(|shard| !shard.disk.replicas.contains_key(&quorum)));
        }
    }
}

#[test]
fn absence_from_the_image_deletes_nothing() {
    let mut broker = Broker::founded(2);
    let quorum = broker.create_topic("a", 2, &[])[1];
    assert_eq!(broker.options.shard_of(quorum).0, 1);
    broker.shards[1].inputs.push(Input::Image(Default::default()));
    broker.settle();
    assert!(broker.views.contains_key(&quorum));
    assert!(broker.stored(quorum).accepted);
}

#[test]
fn commands_to_the_controller_are_repeated_each_second_until_they_take_effect() {
    let mut broker = Broker::founded(2);
    broker.leads_controller = false;
    broker.sent.clear();
    let quorum = broker.create_topic("a", 1, &[])[0];
    broker.pass(3_000);
    let directory = broker.options.directory;
    let replica: ReplicaId = broker.stored(quorum).replica;
    let accept = Command::AcceptReplica { quorum, replica, directory };
    let times = broker.commands().filter(|command| **command == accept).count();
    assert!((3..=4).contains(&times), "sent {times} times in 3 seconds");
    assert!(!broker.views.get(&quorum).is_some_and(|view| view.serving), "it was not accepted");
    assert!(!broker.stored(quorum).accepted);
}

#[test]
fn a_stopping_broker_refuses_records_and_answers_requests_in_flight() {
    let mut broker = Broker::founded(1);
    let quorum = broker.create_topic("a", 1, &[])[0];
    let first = broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    broker.shards[0].inputs.push(Input::Stop);
    let second = broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    assert!(!broker.shards[0].engine.is_quiet());
    assert!(matches!(broker.replies[&second], Err(Error::NoLeader { .. })));
    broker.sync();
    broker.settle();
    assert!(matches!(broker.replies[&first], Ok(Reply::Produced(_))));
    assert!(broker.shards[0].engine.is_quiet());
}

#[test]
fn a_restart_from_an_old_snapshot_does_not_create_deleted_replicas_again() {
    let mut broker = Broker::founded(1);
    broker.create_topic("a", 1, &[]);
    for round in 0..30 {
        broker.create_topic(&format!("t{round}"), 1, &[]);
    }
    let snapshot = broker.stored(QuorumId::CONTROLLER).snapshot.clone().unwrap();
    assert!(Image::decode(&snapshot.data).unwrap().names.contains_key("a"));
    broker.control(delete("a", true)).unwrap();
    broker.settle();
    assert!(broker.image.replicas_to_delete.is_empty());
    assert_eq!(
        broker.stored(QuorumId::CONTROLLER).snapshot.as_ref(),
        Some(&snapshot),
        "it is older than the purge"
    );
    let mut broker = broker.crash();
    broker.pass(2_000);
    assert!(!broker.image.names.contains_key("a"));
    let touched = |event: &Event| matches!(event, Event::Created { .. } | Event::Lost { .. });
    assert!(!broker.events.iter().any(touched), "{:?}", broker.events);
}

#[test]
fn a_request_to_a_replica_that_is_being_deleted_is_answered() {
    let mut broker = Broker::founded(2);
    let quorum = broker.create_topic("a", 2, &[])[1];
    broker.ask(mq_model::api::Request::Controller(delete("a", true)));
    while !broker.shards[1].writes.iter().any(|(_, write)| write.delete) {
        broker.sync();
        broker.turn();
    }
    let read = broker.ask(mq_model::api::Request::ReadIndex { quorum });
    let produce = broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    broker.settle();
    assert!(broker.replies[&read].is_err() && broker.replies[&produce].is_err());
}

#[test]
fn topics_that_are_created_at_the_same_time_stay_within_the_limit_of_the_cluster() {
    let mut options = options(1, 1);
    options.controller.partitions_per_cluster_max = 5;
    let mut broker = Broker::start(options, vec![Disk::default()]);
    broker.settle();
    let create = |id: u8, partitions| Request::CreateTopic {
        name: format!("t{id}"),
        topic_id: TopicId([id; 16]),
        partition_count: Some(partitions),
        replication_factor: None,
        configs: [].into(),
        validate_only: false,
    };
    broker.ask(mq_model::api::Request::Controller(create(1, 2)));
    broker.turn();
    broker.ask(mq_model::api::Request::Controller(create(2, 2)));
    let third = broker.control(create(3, 2));
    assert!(matches!(third, Err(Error::Overloaded { .. })), "{third:?}");
    assert_eq!(broker.image.partition_count(), 4);
    broker.control(create(4, 1)).expect("applied partitions are counted once");
    assert_eq!(broker.image.partition_count(), 5);
    let repeated = broker.control(create(4, 1));
    assert!(matches!(repeated, Err(Error::TopicExists { .. })), "{repeated:?}");
}

#[test]
fn queues_and_new_partitions_stay_within_the_limit_on_queue_partitions() {
    let mut options = options(1, 1);
    options.controller.queue_partitions_max = 6;
    let mut broker = Broker::start(options, vec![Disk::default()]);
    broker.settle();
    broker.create_topic("a", 2, &[]);
    let topic_id = *broker.image.topics.keys().next().unwrap();
    let configure = |group: &str| {
        let configure = Configure { topic_id: topic_id.0.to_vec().into(), ..Configure::default() };
        let action = Some(QueueAction::Configure(configure));
        Request::ChangeQueues(QueueChange { name: group.to_owned(), action, ..QueueChange::default() })
    };

    broker.control(configure("first")).unwrap();
    broker.ask(mq_model::api::Request::Controller(configure("second")));
    broker.ask(mq_model::api::Request::Controller(configure("third")));
    let concurrent = broker.control(configure("fourth"));
    assert!(matches!(concurrent, Err(Error::Overloaded { .. })), "{concurrent:?}");
    assert_eq!(broker.image.topics[&topic_id].queues.len(), 3);

    let grow = Request::AddPartitions {
        name: "a".to_owned(),
        topic_id: None,
        partition_count: 3,
        validate_only: false,
    };
    for request in [configure("fourth"), grow] {
        let refusal = broker.control(request).unwrap_err().to_string();
        assert!(refusal.contains("raise limits.queue_partitions_max"), "{refusal}");
    }
    broker.control(configure("first")).expect("an existing queue adds nothing");

    let action = Some(QueueAction::Delete(broker.image.topics[&topic_id].queues["first"].id));
    let delete = QueueChange { name: "first".to_owned(), action, ..QueueChange::default() };
    broker.control(Request::ChangeQueues(delete)).unwrap();
    assert_eq!(broker.image.topics.queue_partition_count(), 4);
    broker.control(configure("fourth")).expect("the deleted queue has made room");
}

#[test]
fn the_first_tick_after_the_grace_period_purges_a_topic() {
    let mut broker = Broker::founded(1);
    broker.create_topic("a", 1, &[]);
    broker.control(delete("a", false)).unwrap();
    broker.now.wall_ms += 59_800;
    for topic_count in [1, 0] {
        broker.pass(100);
        assert_eq!(broker.image.topics.len(), topic_count);
    }
}

#[test]
fn of_two_requests_for_the_last_partition_of_the_cluster_the_second_is_refused() {
    let mut options = options(1, 1);
    options.controller.partitions_per_cluster_max = 3;
    let mut broker = Broker::start(options, vec![Disk::default()]);
    broker.settle();
    let [first, second] = ["a", "b"].map(|name| {
        broker.create_topic(name, 1, &[]);
        Request::AddPartitions {
            name: name.to_owned(),
            topic_id: None,
            partition_count: 2,
            validate_only: false,
        }
    });
    broker.ask(mq_model::api::Request::Controller(first));
    let second = broker.control(second);
    assert!(matches!(second, Err(Error::Overloaded { .. })), "{second:?}");
    assert_eq!(broker.image.partition_count(), 3);
}
