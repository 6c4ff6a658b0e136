//! How far each partition of a Receive stream is sent and committed, for the offsets that a client names itself. No I/O.

use mq_broker::api::{Error, invalid};
use mq_proto::v1::{CommittedOffset, FetchedPartition, TopicPartition};
use std::collections::HashMap;

#[derive(Default)]
pub(super) struct Positions {
    partitions: HashMap<TopicPartition, Position>,
    /// Whether the next assignment is the first of a stream that may continue an earlier one.
    is_resuming: bool,
}

struct Position {
    committed: i64,
    /// The offset of the client's last `commit`, which `processed` must not take back.
    client_committed: i64,
    /// The offset after the last record that was sent.
    records_end: i64,
    /// From `records_end` up to here the log has nothing for the client, only transaction markers and the like.
    read_end: i64,
    /// Whether the client may have records from an earlier stream.
    is_kept: bool,
    is_revoked: bool,
}

impl Positions {
    pub(super) fn new(is_resuming: bool) -> Positions {
        Positions { partitions: HashMap::new(), is_resuming }
    }

    pub(super) fn assigned(&mut self, added: &[CommittedOffset]) {
        let is_kept = std::mem::take(&mut self.is_resuming);
        for &CommittedOffset { ref topic_partition, next_offset, .. } in added {
            let position = Position {
                committed: next_offset,
                client_committed: 0,
                records_end: next_offset,
                read_end: next_offset,
                is_kept,
                is_revoked: false,
            };
            self.partitions.insert(topic_partition.clone().unwrap_or_default(), position);
        }
    }

    pub(super) fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.partitions.remove(partition);
        }
    }

    pub(super) fn revoke(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            if let Some(position) = self.partitions.get_mut(partition) {
                position.is_revoked = true;
            }
        }
    }

    /// Removes the revoked ones among these partitions. The Consume stream goes on delivering the others.
    pub(super) fn release(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            if self.partitions.get(partition).is_some_and(|position| position.is_revoked) {
                self.partitions.remove(partition);
            }
        }
    }

    /// Notes a read. Returns whether its end can be committed, because all records before that are.
    pub(super) fn read(&mut self, fetched: &FetchedPartition) -> bool {
        let Some(position) = self.of(fetched.topic_partition.as_ref()) else { return false };
        if let (Some(first), Some(last)) = (fetched.records.first(), fetched.records.last()) {
            if first.offset < position.read_end {
                position.committed = position.committed.min(first.offset); // the log was truncated
                position.client_committed = position.client_committed.min(first.offset);
            }
            position.records_end = last.offset + 1;
        }
        position.read_end = fetched.next_offset;
        (position.records_end..position.read_end).contains(&position.committed)
    }

    pub(super) fn committing(&mut self, offset: &CommittedOffset) {
        if let Some(position) = self.of(offset.topic_partition.as_ref()) {
            position.committed = offset.next_offset;
        }
    }

    /// Whether the client has committed a higher offset itself.
    pub(super) fn is_overtaken(&self, offset: &CommittedOffset) -> bool {
        let position = offset.topic_partition.as_ref().and_then(|named| self.partitions.get(named));
        position.is_some_and(|position| offset.next_offset < position.client_committed)
    }

    /// Turns a client's offset into the one to commit.
    pub(super) fn adjust(&mut self, offset: &mut CommittedOffset) -> Result<(), Error> {
        let named = offset.topic_partition.as_ref();
        if named.is_none_or(|named| named.topic.is_empty() || named.topic_id.is_empty()) {
            return Err(invalid("topic_partition", "it is incomplete; send that of the response unchanged"));
        }
        // The Consume stream refuses a partition that the member does not have.
        let Some(position) = self.of(named) else { return Ok(()) };
        let Position { committed, records_end, read_end, is_kept, .. } = *position;

        let asked = offset.next_offset;
        if asked < 0 || (asked > read_end && !is_kept) {
            let problem =
                format!("it is {asked}; expected 0 to {read_end}, the end of the records that were sent");
            return Err(invalid("next_offset", problem));
        }
        offset.next_offset = asked.max(committed);
        if offset.next_offset >= records_end {
            offset.next_offset = offset.next_offset.max(read_end);
        }
        position.client_committed = offset.next_offset;
        Ok(())
    }

    fn of(&mut self, partition: Option<&TopicPartition>) -> Option<&mut Position> {
        self.partitions.get_mut(partition?)
    }
}
