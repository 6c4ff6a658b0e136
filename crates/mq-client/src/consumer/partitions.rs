//! A consumer's partitions: how far each was returned and committed, and what waits for the application. No I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use mq_proto::v1::{
    CommitOffsets, CommitResult, CommittedOffset, Credit, ErrorReason, FetchPartition, FetchedPartition,
    OffsetReset, OffsetSpec, Release, Revoked, Seek, TopicPartition, consume_request::Action,
    offset_spec::Spec,
};
use tokio::time::Instant;

use super::{ConsumerEvent, inbox::Inbox};
use crate::{
    error::{ClientError, refusal},
    producer::Input,
    reader::with_partition,
};

/// Credit is granted for several small responses together. A grant for each would double the number of messages.
const GRANTS_PER_CREDIT: i64 = 4;

/// A topic's id and a partition's number. A name may pass to another topic, where the offsets mean nothing.
pub(super) type Key = (Bytes, i32);

#[derive(Debug, Default)]
pub(super) struct Partitions {
    progress: BTreeMap<Key, Progress>,
    /// Events other than records and resets. The application gets them first.
    notices: VecDeque<ConsumerEvent>,
    pub(super) inbox: Inbox,
    /// The partition whose records the application is working on.
    working_on: Option<Key>,
    revoked: BTreeSet<Key>,
    /// Partitions whose new position the broker has yet to be told.
    sought: BTreeSet<Key>,
    last_correlation_id: i64,
    credit_bytes: i64,
    credit_to_return_bytes: i64,
    /// Why returned records were last left uncommitted.
    pub(super) commit_error: Option<ClientError>,
}

#[derive(Debug)]
struct Progress {
    /// The offset after the last record that was returned.
    position: CommittedOffset,
    /// Where the unprocessed records begin, while the application is working on this partition.
    unprocessed: Option<CommittedOffset>,
    /// The offset of an automatic commit that waits for earlier sends. A seek, a reset or another commit supersedes it.
    postponed: Option<CommittedOffset>,
    /// Where reading resumes after a failed send: at the latest commit, seek or reset.
    rewind_offset: i64,
    committed_offset: i64,
    /// The commits without a result, oldest first: their correlation ids and offsets.
    committing: VecDeque<(i64, i64)>,
    /// The correlation id of the last seek. Responses with another one were sent before it.
    seek: i64,
}

impl Progress {
    /// The offset to commit.
    fn processed(&self) -> &CommittedOffset {
        self.unprocessed.as_ref().unwrap_or(&self.position)
    }

    /// The offset of the latest commit, whether it has a result or not.
    fn last_sent_offset(&self) -> i64 {
        self.committing.back().map_or(self.committed_offset, |&(_, offset)| offset)
    }

    fn has_unsent_commit(&self) -> bool {
        self.processed().next_offset != self.last_sent_offset()
    }

    /// Notes that the records before this offset are not to be returned again, whatever becomes of their sends.
    fn restart_at(&mut self, offset: i64) {
        self.rewind_offset = offset;
        self.postponed = None;
    }

    fn is_committed(&self) -> bool {
        self.committing.is_empty() && self.committed_offset == self.processed().next_offset
    }

    /// Whether the group's offset is one that this member began at or has committed.
    fn knows(&self, offset: i64) -> bool {
        offset == self.committed_offset || self.committing.iter().any(|&(_, sent)| sent == offset)
    }
}

impl Partitions {
    pub(super) fn new(credit_bytes: i64) -> Partitions {
        let inbox = Inbox::new(credit_bytes - credit_bytes / GRANTS_PER_CREDIT);
        Partitions { inbox, credit_bytes, ..Partitions::default() }
    }

    /// A new stream begins at these committed offsets. A partition continues at its own position instead, unless
    /// another member or an operator has moved the offset meanwhile.
    pub(super) fn joined(&mut self, offsets: Vec<CommittedOffset>) {
        self.inbox.clear();
        self.sought.clear();
        self.credit_to_return_bytes = 0;
        let mut lost: BTreeSet<Key> = self.progress.keys().cloned().collect();
        let mut added = Vec::new();
        for offset in offsets {
            let key = key(offset.topic_partition.as_ref());
            match self.progress.get_mut(&key) {
                Some(kept) if kept.knows(offset.next_offset) && !self.revoked.contains(&key) => {
                    (kept.committed_offset, kept.seek) = (offset.next_offset, 0);
                    kept.committing.clear();
                    lost.remove(&key);
                    self.sought.extend((kept.position.next_offset != offset.next_offset).then_some(key));
                }
                _ => added.push(offset),
            }
        }
        let had_none = self.progress.is_empty();
        self.lose(&lost);
        if had_none || !added.is_empty() {
            self.assigned(added);
        }
    }

    /// As [`Partitions::joined`], but every partition begins at its committed offset.
    pub(super) fn rejoined(&mut self, added: Vec<CommittedOffset>) {
        self.joined(Vec::new());
        if !added.is_empty() {
            self.assigned(added);
        }
    }

    pub(super) fn assigned(&mut self, added: Vec<CommittedOffset>) {
        let named = added.iter().filter_map(|offset| offset.topic_partition.clone()).collect();
        self.notices.push_back(ConsumerEvent::Assigned(named));
        for position in added {
            let (key, committed_offset) = (key(position.topic_partition.as_ref()), position.next_offset);
            let position = CommittedOffset { metadata: String::new(), ..position };
            let progress = Progress {
                position,
                unprocessed: None,
                postponed: None,
                rewind_offset: committed_offset,
                committed_offset,
                committing: VecDeque::new(),
                seek: 0,
            };
            self.progress.insert(key, progress);
        }
    }

    pub(super) fn revoked(&mut self, Revoked { partitions, lost }: Revoked) {
        let keys = partitions.iter().map(Some).map(key).collect();
        self.drop_records(&keys);
        if lost {
            return self.lose(&keys);
        }
        self.revoked.extend(keys);
        self.notices.push_back(ConsumerEvent::Revoked(partitions));
    }

    pub(super) fn fetched(&mut self, fetched: FetchedPartition) {
        self.enqueue(fetched, None);
    }

    fn enqueue(&mut self, fetched: FetchedPartition, reset: Option<OffsetReset>) {
        let key = key(fetched.topic_partition.as_ref());
        let is_current =
            self.progress.get(&key).is_some_and(|progress| progress.seek == fetched.correlation_id);
        match is_current && !self.sought.contains(&key) {
            true => self.inbox.push(fetched, reset, Instant::now()),
            false => self.credit_to_return_bytes += i64::from(fetched.credit_bytes),
        }
    }

    pub(super) fn reset(&mut self, reset: OffsetReset) {
        let OffsetReset { topic_partition, to_offset, correlation_id, .. } = reset.clone();
        if let Some(progress) = self.progress.get_mut(&key(topic_partition.as_ref())) {
            progress.committed_offset = to_offset;
        }
        let moved = FetchedPartition {
            topic_partition,
            next_offset: to_offset,
            correlation_id,
            ..Default::default()
        };
        self.enqueue(moved, Some(reset));
    }

    pub(super) fn committed(&mut self, CommitResult { correlation_id, error }: CommitResult) {
        for progress in self.progress.values_mut() {
            if let Some(&(_, offset)) = progress.committing.front().filter(|(id, _)| *id == correlation_id) {
                progress.committing.pop_front();
                if error.is_none() {
                    progress.committed_offset = offset;
                }
            }
        }
        if let Some(error) = error {
            self.commit_failed(error.into());
        }
    }

    pub(super) fn commit_failed(&mut self, error: ClientError) {
        self.commit_error = Some(error.clone());
        self.notices.retain(|notice| !matches!(notice, ConsumerEvent::CommitFailed(_)));
        self.notices.push_back(ConsumerEvent::CommitFailed(error));
    }

    pub(super) fn next_notice(&mut self) -> Option<ConsumerEvent> {
        self.notices.pop_front()
    }

    /// Takes the next response for the application, and moves its partition's position past it.
    pub(super) fn next_records(&mut self) -> Option<Result<ConsumerEvent, ClientError>> {
        let (fetched, reset) = self.inbox.pop(Instant::now())?;
        self.credit_to_return_bytes += i64::from(fetched.credit_bytes);
        if let Some(error) = fetched.error {
            let named = fetched.topic_partition.unwrap_or_default();
            return Some(Err(with_partition(error.into(), &(named.topic, named.partition))));
        }
        let key = key(fetched.topic_partition.as_ref());
        let progress = self.progress.get_mut(&key)?;
        if reset.is_some() {
            progress.restart_at(fetched.next_offset);
        } else {
            progress.unprocessed = Some(progress.position.clone());
            self.working_on = Some(key);
        }
        let position = &mut progress.position;
        (position.next_offset, position.leader_epoch) = (fetched.next_offset, fetched.leader_epoch);
        Some(Ok(reset.map_or(ConsumerEvent::Records(fetched), ConsumerEvent::Reset)))
    }

    pub(super) fn mark_processed(&mut self) {
        if let Some(progress) = self.working_on.take().and_then(|key| self.progress.get_mut(&key)) {
            progress.unprocessed = None;
        }
    }

    /// Whether the member has had the partition that the application is working on ever since, and may keep it.
    pub(super) fn owns_current_records(&self) -> bool {
        let key = self.working_on.as_ref().filter(|key| !self.revoked.contains(key));
        key.and_then(|key| self.progress.get(key)).is_some_and(|progress| progress.unprocessed.is_some())
    }

    /// Keeps the records that the application is working on out of the last commit of a partition that was taken away.
    pub(super) fn put_back_current_records(&mut self) {
        assert!(!self.owns_current_records(), "the records after these would still be returned");
        if let Some(progress) = self.working_on.take().and_then(|key| self.progress.get_mut(&key))
            && let Some(first) = progress.unprocessed.take()
        {
            progress.position = first;
        }
    }

    /// Marks the records that the application is working on as processed, up to and including this offset.
    pub(super) fn mark_processed_through(&mut self, offset: i64) -> Result<(), ClientError> {
        let invalid = || {
            let message = format!("offset {offset} is not among the records that are being processed");
            refusal(ErrorReason::InvalidRequest, message)
        };
        let key = self.working_on.as_ref().ok_or_else(invalid)?;
        let Some(Progress { position, unprocessed: Some(first), .. }) = self.progress.get_mut(key) else {
            return Err(lost_before_commit());
        };
        // The last processed offset is valid, so that a commit can be repeated.
        if !(first.next_offset - 1..position.next_offset).contains(&offset) {
            return Err(invalid());
        }

        first.next_offset = offset + 1;
        first.leader_epoch = 0;
        Ok(())
    }

    pub(super) fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> bool {
        let is_it = |named: &TopicPartition| named.topic == topic && named.partition == partition;
        let mut all = self.progress.values_mut();
        let Some(progress) = all.find(|it| it.position.topic_partition.as_ref().is_some_and(is_it)) else {
            return false;
        };
        progress.restart_at(offset);
        let position = &mut progress.position;
        (position.next_offset, position.leader_epoch) = (offset, 0);
        let key = key(position.topic_partition.as_ref());
        if self.working_on.as_ref() == Some(&key) {
            self.mark_processed();
        }
        self.drop_records(&[key.clone()].into());
        self.sought.insert(key);
        true
    }

    pub(super) fn is_committed(&self) -> bool {
        self.progress.values().all(Progress::is_committed)
    }

    pub(super) fn has_unsent_commit(&self) -> bool {
        self.progress.values().any(Progress::has_unsent_commit)
    }

    /// Makes the next rewind go back only to the failed records, or to the offsets of the postponed commit.
    pub(super) fn keep_progress_before(&mut self, failed: &[Input]) {
        for input in failed {
            if let Some(Progress { postponed: Some(postponed), .. }) = self.progress.get_mut(&input.partition)
            {
                postponed.next_offset = postponed.next_offset.min(input.offset);
            }
        }
        for progress in self.progress.values_mut() {
            if let Some(postponed) = progress.postponed.take() {
                progress.rewind_offset = progress.rewind_offset.max(postponed.next_offset);
            }
        }
    }

    /// Goes back to the latest commits or seeks, so that the records since then are returned again.
    pub(super) fn rewind(&mut self) {
        self.mark_processed();
        let mut rewound = BTreeSet::new();
        for (key, progress) in &mut self.progress {
            let offset = progress.rewind_offset;
            progress.postponed = None;
            if progress.position.next_offset != offset {
                progress.position.next_offset = offset;
                progress.position.leader_epoch = 0;
                rewound.insert(key.clone());
            }
        }
        self.drop_records(&rewound);
        self.sought.append(&mut rewound);
    }

    pub(super) fn has_revoked(&self) -> bool {
        !self.revoked.is_empty()
    }

    /// Whether a revoked partition has processed records that must be committed before its release.
    pub(super) fn has_uncommitted_revoked(&self) -> bool {
        self.revoked.iter().filter_map(|key| self.progress.get(key)).any(Progress::has_unsent_commit)
    }

    /// The commit of all positions that are neither committed nor on their way.
    pub(super) fn commit(&mut self) -> Option<Action> {
        self.postpone_commit();
        self.commit_postponed()
    }

    /// Notes the present positions for [`Partitions::commit_postponed`].
    pub(super) fn postpone_commit(&mut self) {
        for progress in self.progress.values_mut() {
            progress.postponed = Some(progress.processed().clone());
        }
    }

    /// The commit of the noted positions, without the records that were processed since then.
    pub(super) fn commit_postponed(&mut self) -> Option<Action> {
        self.last_correlation_id += 1;
        let (correlation_id, mut offsets) = (self.last_correlation_id, Vec::new());
        for progress in self.progress.values_mut() {
            let Some(offset) = progress.postponed.take() else { continue };
            progress.rewind_offset = offset.next_offset;
            if offset.next_offset != progress.last_sent_offset() {
                progress.committing.push_back((correlation_id, offset.next_offset));
                offsets.push(offset);
            }
        }
        (!offsets.is_empty()).then_some(Action::Commit(CommitOffsets { correlation_id, offsets }))
    }

    /// Gives up the revoked partitions. The broker stores the commits before this first.
    pub(super) fn release(&mut self) -> Option<Action> {
        let revoked = std::mem::take(&mut self.revoked);
        let partitions =
            revoked.iter().filter_map(|key| self.progress.remove(key)?.position.topic_partition).collect();
        (!revoked.is_empty()).then_some(Action::Release(Release { partitions }))
    }

    pub(super) fn take_seek(&mut self) -> Option<Action> {
        self.last_correlation_id += 1;
        let (correlation_id, mut partitions) = (self.last_correlation_id, Vec::new());
        // A revoked partition may still wait for its commit, but must not be read again.
        for key in std::mem::take(&mut self.sought).into_iter().filter(|key| !self.revoked.contains(key)) {
            let Some(Progress { position, seek, .. }) = self.progress.get_mut(&key) else { continue };
            *seek = correlation_id;
            partitions.push(FetchPartition {
                topic_partition: position.topic_partition.clone(),
                start: Some(OffsetSpec { spec: Some(Spec::Offset(position.next_offset)) }),
                max_bytes: 0,
                leader_epoch: position.leader_epoch,
            });
        }
        (!partitions.is_empty()).then_some(Action::Seek(Seek { correlation_id, partitions }))
    }

    pub(super) fn take_credit(&mut self) -> Option<Action> {
        let is_due = self.credit_to_return_bytes > self.credit_bytes / GRANTS_PER_CREDIT;
        is_due.then(|| Action::Credit(Credit { bytes: std::mem::take(&mut self.credit_to_return_bytes) }))
    }

    fn lose(&mut self, keys: &BTreeSet<Key>) {
        self.revoked.retain(|key| !keys.contains(key));
        let lost: Vec<_> = keys.iter().filter_map(|key| self.progress.remove(key)).collect();
        if !lost.iter().all(Progress::is_committed) {
            self.commit_error = Some(lost_before_commit());
        }
        if !lost.is_empty() {
            let named = lost.into_iter().filter_map(|progress| progress.position.topic_partition);
            self.notices.push_back(ConsumerEvent::Lost(named.collect()));
        }
    }

    fn drop_records(&mut self, keys: &BTreeSet<Key>) {
        self.credit_to_return_bytes += self.inbox.remove(keys);
    }
}

fn lost_before_commit() -> ClientError {
    let message = "the member has lost partitions before their offsets were committed";
    refusal(ErrorReason::UnknownMember, message.to_owned())
}

pub(super) fn key(named: Option<&TopicPartition>) -> Key {
    named.map(|named| (named.topic_id.clone(), named.partition)).unwrap_or_default()
}
