//! How far the slowest group has read, as the leader of a partition asks before a cleanup.

use super::classic::joining;
use super::{Groups, partition};
use mq_kafka_wire::consumer_protocol::Subscription;
use mq_model::groups::{Commit, Join, LowestPositions, PartitionOffset, Reply, Request, TopicPartition};

impl Groups {
    fn commit_for(&mut self, group: &str, number: u8, offset: u64) {
        let offsets =
            vec![PartitionOffset { partition: partition(number), offset, ..PartitionOffset::default() }];
        self.ok(Request::Commit(Commit { group: group.to_owned(), offsets, ..Commit::default() }));
    }

    fn lowest_in(&mut self, topics: &[u8]) -> Vec<(TopicPartition, u64)> {
        let topic_ids = topics.iter().map(|id| vec![*id; 16]).collect();
        let Reply::Positions(lowest) = self.ok(Request::LowestPositions(LowestPositions { topic_ids }))
        else {
            panic!("no positions")
        };
        lowest.offsets.iter().map(|position| (position.partition, position.offset)).collect()
    }
}

#[test]
fn the_slowest_group_counts_in_each_partition_of_the_named_topics() {
    let mut groups = Groups::single();
    groups.create_topic("b", 2, 1);
    groups.create_topic("c", 3, 1);
    assert_eq!(groups.lowest_in(&[1, 2, 3]), []);

    for (group, number, offset) in
        [("fast", 0, 9), ("slow", 0, 4), ("fast", 1, 2), ("slow", 10, 1), ("fast", 20, 7)]
    {
        groups.commit_for(group, number, offset);
    }
    assert_eq!(groups.lowest_in(&[3, 1]), [(partition(0), 4), (partition(1), 2), (partition(20), 7)]);
}

#[test]
fn a_member_of_either_protocol_needs_the_partitions_in_which_its_group_has_no_offset() {
    let mut groups = Groups::single();
    groups.commit_for("g", 0, 5);
    let mut groups = groups.with_x();
    assert_eq!(groups.lowest_in(&[1]), [(partition(0), 5), (partition(1), 0)]);

    let mut groups = Groups::single();
    groups.commit_for("g", 0, 5);
    let mut join = Join { is_new: true, ..joining("x", &["range"]) };
    join.protocols[0].metadata =
        Subscription { topics: vec!["a".to_owned()], ..Subscription::default() }.to_bytes();
    groups.ask(Request::Join(join));
    groups.pass(100);
    assert_eq!(groups.lowest_in(&[1]), [(partition(0), 5), (partition(1), 0)]);
}
