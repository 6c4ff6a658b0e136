//! The partitions of a Consume stream, from their assignment to their release. No I/O.
//!
//! ```text
//! Starting ──► Reading ──► Revoked ──► Releasing ──► (gone)
//!                ▲ ▼
//!             Resetting
//! ```
//!
//! A partition that is given back to the member on this way still goes to its end, and then starts anew.

use super::membership::Member;
use super::round::Start;
use crate::services::convert::{offset_spec, partition};
use crate::services::group::messages::{named, not_negative};
use crate::services::readers::Readers;
use mq_broker::api::{Error, invalid};
use mq_broker::groups::{
    Assignment, HeldPartition, METADATA_BYTES_MAX, PartitionOffset, TopicPartition as Key,
};
use mq_broker::reader::{CutCheck, PartitionRequest};
use mq_broker::{OffsetSpec, TopicPartition};
use mq_proto::v1;
use mq_types::{PartitionId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// How many topics the client of one stream can name without their ids.
const TOPIC_NAMES_MAX_COUNT: usize = 256;

pub(super) struct Partitions {
    start: OffsetSpec,
    out_of_range: Option<OffsetSpec>,
    explicit_release: bool,
    bytes_max: usize,
    held: BTreeMap<Key, Held>,
    /// The first topic of each name. A commit that was meant for it must not land on a later one.
    topic_ids: BTreeMap<String, TopicId>,
    /// What the readers have yet to be told: where to continue each partition; `None`: nowhere.
    changes: BTreeMap<Key, Option<OffsetSpec>>,
    may_need_starts: bool,
    /// A partition was released without waiting for the client, which may still commit its records.
    expects_late_commits: bool,
}

struct Held {
    topic: String,
    state: State,
    /// Lower commits are from before another member had the partition, and would take back its progress.
    commit_offset_min: u64,
    /// The offset of the client's last commit, or else the one at which reading began.
    committed_offset: u64,
    /// The offset after the last response.
    sent_offset: u64,
    /// `sent_offset` at the last revocation of any partition. A client that works in order gets to the revocation after this.
    backlog_end: u64,
    /// From the client's last seek.
    correlation_id: i64,
    /// The offset and the correlation id of the last reset that a seek has overtaken. Its commit may be on its way.
    overtaken_reset: Option<(i64, i64)>,
    bytes_max: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The offset to begin at is looked for. The client does not know of the partition yet.
    Starting {
        is_new: bool,
    },
    Reading,
    /// The offset was out of range, and the one to continue at is looked for.
    Resetting {
        from_offset: i64,
    },
    /// The client may still commit, and has yet to release the partition.
    Revoked,
    /// The coordinator is told after the next round, when all commits are stored.
    Releasing,
}

impl State {
    fn is_read(self) -> bool {
        matches!(self, State::Reading | State::Resetting { .. })
    }

    fn may_commit(self) -> bool {
        self.is_read() || self == State::Revoked
    }
}

impl Partitions {
    pub(super) fn new(subscribe: &v1::Subscribe, bytes_max: usize) -> Result<Partitions, Error> {
        let out_of_range = match v1::Anchor::try_from(subscribe.out_of_range) {
            Ok(v1::Anchor::Unspecified) => None,
            Ok(v1::Anchor::Earliest) => Some(OffsetSpec::Earliest),
            Ok(v1::Anchor::Latest) => Some(OffsetSpec::Latest),
            Err(_) => {
                let problem =
                    format!("{} is unknown; expected earliest (1) or latest (2)", subscribe.out_of_range);
                return Err(invalid("out_of_range", problem));
            }
        };
        let has_start = subscribe.start.is_some_and(|start| start.spec.is_some());
        Ok(Partitions {
            start: if has_start { offset_spec(subscribe.start)? } else { OffsetSpec::Earliest },
            out_of_range,
            explicit_release: subscribe.explicit_release,
            bytes_max,
            held: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            changes: BTreeMap::new(),
            may_need_starts: false,
            expects_late_commits: false,
        })
    }

    /// The partitions that the coordinator must not give to another member yet.
    pub(super) fn owned(&self) -> Vec<Key> {
        self.held.keys().copied().collect()
    }

    /// The assignment with which a stream begins. The client may still be working on a partition that was revoked on its last
    /// stream, so that partition is assigned first, and revoked again afterwards.
    pub(super) fn inherited(&self, assignment: &Assignment) -> Assignment {
        let mut inherited = assignment.clone();
        if self.explicit_release {
            inherited.partitions.append(&mut inherited.revoking);
        }
        inherited
    }

    /// Follows the coordinator's assignment. Returns what the client must be told, and adds to `releases`.
    pub(super) fn reconcile(&mut self, assignment: &Assignment, releases: &mut Vec<Key>) -> Vec<v1::Revoked> {
        let keys = |list: &[HeldPartition]| list.iter().map(|held| held.partition).collect::<BTreeSet<_>>();
        let (assigned, revoking) = (keys(&assignment.partitions), keys(&assignment.revoking));
        let mut events = [false, true].map(|lost| v1::Revoked { partitions: Vec::new(), lost });
        for (&key, held) in self.held.iter_mut().filter(|(key, _)| !assigned.contains(key)) {
            let is_lost = !revoking.contains(&key);
            if held.state == State::Releasing || (held.state == State::Revoked && !is_lost) {
                continue;
            }
            let client_knows = held.state.may_commit();
            if client_knows {
                events[usize::from(is_lost)].partitions.push(named(held.topic.clone(), key));
                self.changes.insert(key, None);
            }
            if client_knows && self.explicit_release && !is_lost {
                held.state = State::Revoked;
            } else {
                held.state = State::Releasing;
                releases.push(key);
                self.expects_late_commits |= client_knows && !self.explicit_release;
            }
        }
        for HeldPartition { partition, topic_name, is_new, .. } in &assignment.partitions {
            self.held.entry(*partition).or_insert_with(|| {
                self.may_need_starts = true;
                if self.topic_ids.len() < TOPIC_NAMES_MAX_COUNT {
                    self.topic_ids.entry(topic_name.clone()).or_insert(partition.topic());
                }
                let state = State::Starting { is_new: *is_new };
                Held {
                    topic: topic_name.clone(),
                    state,
                    commit_offset_min: 0,
                    committed_offset: 0,
                    sent_offset: 0,
                    backlog_end: 0,
                    correlation_id: 0,
                    overtaken_reset: None,
                    bytes_max: self.bytes_max,
                }
            });
        }
        if events.iter().any(|event| !event.partitions.is_empty()) {
            self.held.values_mut().for_each(|held| held.backlog_end = held.sent_offset);
        }
        events.into_iter().filter(|event| !event.partitions.is_empty()).collect()
    }

    pub(super) fn may_need_starts(&self) -> bool {
        self.may_need_starts
    }

    pub(super) fn retry_starts(&mut self) {
        self.may_need_starts = true;
    }

    /// The partitions that wait for an offset to begin at.
    pub(super) fn take_starts(&mut self) -> BTreeMap<Key, Start> {
        self.may_need_starts = false;
        let start = |held: &Held| match held.state {
            State::Starting { is_new: true } => Some(Start::CommittedOr(OffsetSpec::Earliest)),
            State::Starting { is_new: false } => Some(Start::CommittedOr(self.start)),
            State::Resetting { .. } => self.out_of_range.map(Start::Reset),
            _ => None,
        };
        self.held.iter().filter_map(|(key, held)| Some((*key, start(held)?))).collect()
    }

    /// Begins at these offsets, where a partition still waits for one. Returns what the client must be told.
    pub(super) fn begin_reading(
        &mut self,
        offsets: Vec<PartitionOffset>,
    ) -> (Vec<v1::CommittedOffset>, Vec<v1::OffsetReset>) {
        let (mut added, mut resets) = (Vec::new(), Vec::new());
        for PartitionOffset { partition: key, offset, leader_epoch, metadata } in offsets {
            let Some(held) = self.held.get_mut(&key) else { continue };
            let topic_partition = Some(named(held.topic.clone(), key));
            let next_offset = i64::try_from(offset).unwrap_or(i64::MAX);
            let reset = |(from_offset, correlation_id)| v1::OffsetReset {
                topic_partition: topic_partition.clone(),
                from_offset,
                to_offset: next_offset,
                correlation_id,
            };
            match held.state {
                State::Starting { .. } => {
                    added.push(v1::CommittedOffset { topic_partition, next_offset, leader_epoch, metadata });
                }
                State::Resetting { from_offset } => resets.push(reset((from_offset, held.correlation_id))),
                // The client must hear of this commit to take it back, or the next member skips what was sought.
                State::Reading => {
                    resets.extend(held.overtaken_reset.take().map(reset));
                    continue;
                }
                State::Revoked | State::Releasing => continue,
            }
            held.state = State::Reading;
            held.committed_offset = offset;
            held.commit_offset_min = if self.expects_late_commits { offset } else { 0 };
            self.changes.insert(key, Some(OffsetSpec::Offset(next_offset)));
        }
        (added, resets)
    }

    /// Checks an offset of a commit. If it were left to the coordinator, all commits of the round would fail with it.
    pub(super) fn to_commit(
        &self,
        asked: v1::CommittedOffset,
        member: &Member,
    ) -> Result<PartitionOffset, Error> {
        let v1::CommittedOffset { topic_partition, next_offset, leader_epoch, metadata } = asked;
        let named = partition(topic_partition)?;
        let may_commit = |key: &Key| self.held.get(key).is_some_and(|held| held.state.may_commit());
        let fenced =
            |problem| Error::FencedMember { member: member.id.clone(), current_epoch: member.epoch, problem };
        let (topic, number) = (&named.topic, named.partition);
        let partition = self.key(&named).filter(may_commit).ok_or_else(|| {
            fenced(format!("does not have {topic}/{number}; commit assigned partitions, with their topic_id"))
        })?;
        let offset = not_negative("next_offset", next_offset)?;
        let first = self.held[&partition].commit_offset_min;
        if offset < first {
            return Err(fenced(format!(
                "has {topic}/{number} from offset {first} on; seek to go back to {offset}"
            )));
        }
        if metadata.len() > METADATA_BYTES_MAX {
            let problem =
                format!("it has {} bytes; at most {METADATA_BYTES_MAX} are allowed", metadata.len());
            return Err(invalid("metadata", problem));
        }
        Ok(PartitionOffset { partition, offset, leader_epoch, metadata })
    }

    /// Notes a valid commit, and returns whether it restarts the rebalance timeout. Records that were sent after a revocation do
    /// not count, or a client that never releases would stall the partition for ever.
    pub(super) fn note_commit(&mut self, offsets: &[PartitionOffset]) -> bool {
        let mut has_progressed = offsets.is_empty();
        for PartitionOffset { partition, offset, .. } in offsets {
            let held = self.held.get_mut(partition).expect("the commit was checked");
            let before = std::mem::replace(&mut held.committed_offset, *offset);
            has_progressed |= *offset > before && (held.state == State::Revoked || before < held.backlog_end);
        }
        has_progressed
    }

    /// Continues a partition elsewhere. Others are ignored: their revocation may be on its way to the client.
    pub(super) fn seek(&mut self, asked: &PartitionRequest, correlation_id: i64) {
        let Some(key) = self.key(&asked.to) else { return };
        if let Some(held) = self.held.get_mut(&key).filter(|held| held.state.is_read()) {
            if let State::Resetting { from_offset } = held.state {
                held.overtaken_reset = Some((from_offset, held.correlation_id));
            }
            (held.state, held.correlation_id, held.bytes_max) =
                (State::Reading, correlation_id, asked.bytes_max);
            held.commit_offset_min = 0;
            self.changes.insert(key, Some(asked.start));
        }
    }

    /// The client gives up a partition. `None`: it was not asked to.
    pub(super) fn release(&mut self, named: &TopicPartition) -> Option<Key> {
        let key = self.key(named)?;
        self.held.get_mut(&key).filter(|held| held.state == State::Revoked)?.state = State::Releasing;
        Some(key)
    }

    pub(super) fn remove(&mut self, released: &[Key]) {
        for key in released {
            self.held.remove(key);
        }
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Tells the readers what has changed.
    pub(super) fn update(&mut self, readers: &mut Readers) -> Result<(), Error> {
        for (key, start) in std::mem::take(&mut self.changes) {
            let to = by_id(key);
            match start.zip(self.held.get(&key)) {
                Some((start, held)) => readers.seek(
                    PartitionRequest { to, start, bytes_max: held.bytes_max, cuts: CutCheck::Delegated },
                    held.correlation_id,
                )?,
                None => readers.remove(&to),
            }
        }
        readers.follow()
    }

    /// Whether a partition was revoked or sought after this read of it had begun.
    pub(super) fn is_stale(&self, fetched: &v1::FetchedPartition) -> bool {
        key_of(fetched).is_some_and(|key| self.changes.contains_key(&key))
    }

    /// Whether a response is for the client. If it is an error that the client wants a reset for, that begins instead.
    pub(super) fn admit(&mut self, fetched: &v1::FetchedPartition) -> bool {
        if let Some(held) = key_of(fetched).and_then(|key| self.held.get_mut(&key)) {
            held.sent_offset = u64::try_from(fetched.next_offset).unwrap_or(held.sent_offset);
        }

        let reason = fetched.error.as_ref().map(v1::ItemError::reason);
        if reason != Some(v1::ErrorReason::OffsetOutOfRange) || self.out_of_range.is_none() {
            return true;
        }
        if !self.is_stale(fetched)
            && let Some(held) = key_of(fetched).and_then(|key| self.held.get_mut(&key))
        {
            held.state = State::Resetting { from_offset: fetched.next_offset };
            self.may_need_starts = true;
        }
        false
    }

    fn key(&self, named: &TopicPartition) -> Option<Key> {
        let topic = named.topic_id.or_else(|| self.topic_ids.get(&named.topic).copied())?;
        Some(Key::new(topic, PartitionId(named.partition.try_into().ok()?)))
    }
}

/// A partition without its topic's name, which another topic may have by now.
pub(super) fn by_id(key: Key) -> TopicPartition {
    TopicPartition { topic: String::new(), topic_id: Some(key.topic()), partition: key.partition().0.into() }
}

fn key_of(fetched: &v1::FetchedPartition) -> Option<Key> {
    let named = fetched.topic_partition.as_ref()?;
    Some(Key::new(TopicId::from_slice(&named.topic_id)?, PartitionId(named.partition.try_into().ok()?)))
}

#[cfg(test)]
mod tests;
