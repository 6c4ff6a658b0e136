//! The offsets of a Receive stream whose client commits them itself, together with its results. No I/O.
//!
//! The broker must commit nothing for such a client, not even to pass over an aborted transaction. Its commit could arrive
//! after the client's next call, and take that call's offset back.

use mq_proto::v1::{Assigned, GroupOffsets, NextOffset, TopicPartition};
use std::collections::HashMap;

pub(super) struct AtomicCommits {
    /// The group and the member, without offsets.
    member: GroupOffsets,
    /// The last offset that the client was given for each partition, or at which the member began.
    last_offsets: HashMap<TopicPartition, i64>,
}

impl AtomicCommits {
    pub(super) fn new(group: &str) -> AtomicCommits {
        let mut member = GroupOffsets::default();
        group.clone_into(&mut member.group);
        AtomicCommits { member, last_offsets: HashMap::new() }
    }

    /// The member may commit all its partitions with the epoch of its latest assignment.
    pub(super) fn assigned(&mut self, assigned: Assigned) {
        self.member.member_id = assigned.member_id;
        self.member.member_epoch = assigned.member_epoch;

        let added = assigned.added.into_iter();
        self.last_offsets
            .extend(added.filter_map(|offset| Some((offset.topic_partition?, offset.next_offset))));
    }

    pub(super) fn revoked(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.last_offsets.remove(partition);
        }
    }

    /// What the client commits for a response that ends at this offset. `None`: the partition has not advanced, and a second
    /// call for the same offset would have the key of the first.
    pub(super) fn advance(&mut self, partition: &TopicPartition, next_offset: i64) -> Option<GroupOffsets> {
        if self.last_offsets.insert(partition.clone(), next_offset) == Some(next_offset) {
            return None;
        }

        let mut commit = self.member.clone();
        commit.offsets.push(NextOffset { topic_partition: Some(partition.clone()), next_offset });
        Some(commit)
    }
}
