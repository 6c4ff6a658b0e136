//! The responses of a Receive stream that its client has not processed yet, oldest first. No I/O.
//!
//! Two rules keep records from being skipped or repeated. An offset is committed only when all records before it are
//! processed. A revoked partition is released only after the commit of its last response.

use mq_proto::v1::{CommittedOffset, TopicPartition};
use std::collections::{HashSet, VecDeque};

/// What the stream does when the client has processed one response.
#[derive(Debug, PartialEq)]
pub(super) struct Processed {
    /// `None`: the member has lost the partition. If it came back, this commit would undo another member's progress.
    pub(super) commit: Option<CommittedOffset>,
    /// The response is the last one of this revoked partition.
    pub(super) release: Option<TopicPartition>,
}

impl Processed {
    fn partition(&self) -> Option<&TopicPartition> {
        self.commit.as_ref()?.topic_partition.as_ref()
    }
}

#[derive(Default)]
pub(super) struct Unprocessed {
    responses: VecDeque<Processed>,
}

impl Unprocessed {
    pub(super) fn is_empty(&self) -> bool {
        self.responses.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.responses.len()
    }

    /// Whether a revoked partition waits for a response.
    pub(super) fn has_releases(&self) -> bool {
        self.responses.iter().any(|response| response.release.is_some())
    }

    /// Notes a response that ends at this offset.
    pub(super) fn push(&mut self, offset: CommittedOffset) {
        let response = Processed { commit: Some(offset), release: None };
        self.responses.push_back(response);
    }

    /// Takes the oldest response, which the client has processed.
    pub(super) fn pop(&mut self) -> Option<Processed> {
        self.responses.pop_front()
    }

    /// Notes that a partition has no more records before this offset, as after an aborted transaction. Returns the offset
    /// if it can be committed now; otherwise the partition's last response commits it.
    pub(super) fn skip_to(&mut self, offset: CommittedOffset) -> Option<CommittedOffset> {
        let partition = offset.topic_partition.as_ref();
        let Some(last) = self.responses.iter_mut().rfind(|response| response.partition() == partition) else {
            return Some(offset);
        };
        last.commit = Some(offset);
        None
    }

    /// Returns the partitions that can be released now. The others are released with their last response.
    pub(super) fn revoke(&mut self, mut partitions: Vec<TopicPartition>) -> Vec<TopicPartition> {
        let mut idle = HashSet::<_>::from_iter(partitions.iter().cloned());
        for response in self.responses.iter_mut().rev() {
            if let Some(partition) = response.partition().and_then(|partition| idle.take(partition)) {
                response.release = Some(partition);
            }
        }

        partitions.retain(|partition| idle.contains(partition));
        partitions
    }

    /// The member no longer has these partitions.
    pub(super) fn lose(&mut self, partitions: &[TopicPartition]) {
        let lost = HashSet::<_>::from_iter(partitions);
        for response in &mut self.responses {
            if response.partition().is_some_and(|partition| lost.contains(partition)) {
                response.commit = None;
                response.release = None;
            }
        }
    }
}

#[cfg(test)]
mod tests;
