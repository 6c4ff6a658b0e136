//! A shard with more partitions than one tick starts or trims, and with more topics than one node of a map holds.

use crate::shell::{Broker, base_offset};
use mq_controller::Command;
use mq_engine::PeerMessage;
use mq_model::api::Acks;
use mq_model::image::{BrokerInfo, Image};
use mq_types::{BrokerId, Offset, QuorumId, TopicId};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

#[test]
fn replicas_start_by_turns_unless_a_request_comes_and_retention_reaches_the_last() {
    let mut broker = Broker::founded(1);
    let quorums = ["a", "b"].map(|name| broker.create_topic(name, 600, &[("retention.ms", "5000")])).concat();
    let serving_count =
        |broker: &Broker| quorums.iter().filter(|quorum| broker.views[quorum].serving).count();
    let mut broker = broker.crash();
    broker.settle();
    assert_eq!(serving_count(&broker), 512);
    let id = broker.produce(quorums[1_199], 1, Acks::Majority);
    broker.settle();
    assert_eq!((base_offset(&broker.replies[&id]), serving_count(&broker)), (Offset(0), 513));
    broker.pass(200);
    assert_eq!(serving_count(&broker), 1_200);
    broker.pass(10_000);
    assert_eq!(broker.views[&quorums[1_199]].log_start, Offset(1));
    assert_eq!(broker.shards[0].engine.sleeping_count(), 1_200);
}

#[test]
fn adding_a_partition_runs_none_of_the_others() {
    for idle_ms in [0, 5_000] {
        let mut broker = Broker::founded(1);
        let quorums = broker.create_topic("a", 600, &[]);
        broker.pass(idle_ms);
        let topic_id = broker.image.names["a"];
        let placement = vec![vec![BrokerId(1)]];
        let runs_before = broker.shards[0].engine.runs_count();

        broker.receive(PeerMessage::Command(Command::AddPartitions {
            topic_id,
            first_partition: 600,
            placement,
        }));
        broker.settle();
        let runs_count = broker.shards[0].engine.runs_count() - runs_before;
        assert!(broker.views[&QuorumId(quorums[599].0 + 1)].serving);
        assert!(runs_count < 50, "{runs_count} runs");
    }
}

#[test]
fn a_turn_deletes_only_a_few_sleeping_replicas() {
    let mut broker = Broker::founded(1);
    let quorums = broker.create_topic("a", 600, &[]);
    broker.pass(5_000);
    let topic_id = broker.image.names["a"];

    broker.receive(PeerMessage::Command(Command::PurgeTopic { topic_id, in_trash_since_ms: None }));
    for _ in 0..100 {
        let before = broker.shards[0].engine.runs_count();
        broker.turn();
        broker.sync();
        let runs_count = broker.shards[0].engine.runs_count() - before;
        assert!(runs_count < 100, "{runs_count} runs");
    }
    assert!(quorums.iter().all(|quorum| !broker.views.contains_key(quorum)));
    assert!(broker.image.replicas_to_delete.is_empty());
}

fn command(kind: u8, number: u16) -> Command {
    let topic_id = TopicId((u128::from(number) + 1_000).to_le_bytes());
    let placement = vec![vec![BrokerId(1)]];
    match kind {
        0 | 1 => Command::PurgeTopic { topic_id, in_trash_since_ms: None },
        2 => Command::DeleteTopic { topic_id },
        3 => Command::RestoreTopic { topic_id },
        4 => Command::AddPartitions { topic_id, first_partition: 1, placement },
        _ => Command::CreateTopic {
            topic_id,
            name: number.to_string(),
            configs: [].into(),
            replication_factor: 1,
            placement,
        },
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4))]

    /// A shard looks only at these, so they must include a topic that was changed and is as before.
    #[test]
    fn the_difference_of_two_images_names_each_changed_topic(
        turns in prop::collection::vec(prop::collection::vec((0..8_u8, 0..1_500_u16), 1..20), 500)
    ) {
        let mut image = Image { brokers: [(BrokerId(1), BrokerInfo::default())].into(), ..Image::default() };
        for commands in turns {
            let (old, count) = (image.clone(), commands.len());
            for (kind, number) in commands {
                let index = image.revision.next();
let _ = mq_controller::apply(&mut image, &command(kind, number), index, 0);
            }
            let ids = old.topics.keys().chain(image.topics.keys());
            let address = |image: &Image, id: &TopicId| image.topics.get(id).map(Arc::as_ptr);
            let changed = BTreeSet::from_iter(ids.copied().filter(|id| address(&old, id) != address(&image, id)));
            let named = BTreeSet::from_iter(image.topics.changed_since(&old.topics));
            prop_assert!(changed.is_subset(&named) && named.len() <= count);
        }
        prop_assert!(image.topics.len() > 500);
        prop_assert_eq!(image.check(), Ok(()));
    }
}
