//! Three transactions and an operator set the same offsets of one group, in any order. Of the offsets that are committed,
//! the one that was sent last must count.
//!
//! One request is sent at a time, and each change is followed by a read. A change with an unknown outcome may arrive at
//! any time, so the rivals then go on in a new group.

use super::writer::key_of;
use crate::random::Random;
use crate::sometimes;
use mq_model::api::{self, Error, Outcome};
use mq_model::groups::{
    Action, Commit, DeleteOffsets, FetchOffsets, Marker, Offsets, PartitionOffset, Producer, Reply, Request,
    Seek, StageOffsets,
};
use mq_model::image::Topic;
use mq_types::TopicId;

const RIVALS_COUNT: usize = 3;
const PARTITIONS_COUNT: usize = 2;
const OFFSET_MAX: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Stage { rival: usize, partition: usize, offset: u64 },
    End { rival: usize, is_commit: bool },
    Commit { partition: usize, offset: u64 },
    Seek { partition: usize, offset: u64 },
    Delete { partition: usize },
    Read { topic: TopicId },
}

/// What a change has set a partition's offset to. Later changes compare as greater, and none as the least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    order: u64,
    offset: Option<u64>,
}

#[derive(Debug, Default)]
struct Rival {
    ended_count: i32,
    staged: [Write; PARTITIONS_COUNT],
}

/// What the coordinator must have of the group.
#[derive(Debug, Default)]
struct Model {
    group: u32,
    changes_count: u64,
    rivals: [Rival; RIVALS_COUNT],
    committed: [Write; PARTITIONS_COUNT],
}

pub(super) struct Rivals {
    random: Random,
    model: Model,
    is_waiting: bool,
    must_read: bool,
}

impl Rivals {
    pub(super) fn new(seed: u64) -> Rivals {
        let random = Random::new(seed, "rivals");
        Rivals { random, model: Model::default(), is_waiting: false, must_read: false }
    }

    pub(super) fn next_request(&mut self, ledger: &Topic) -> Option<(Step, Request)> {
        if std::mem::replace(&mut self.is_waiting, true) {
            return None;
        }
        let rival = self.random.below(RIVALS_COUNT as u64) as usize;
        let partition = self.random.below(PARTITIONS_COUNT as u64) as usize;
        let offset = self.random.below(OFFSET_MAX);
        let step = match self.random.below(20) {
            _ if self.must_read => Step::Read { topic: ledger.id },
            0 => Step::Commit { partition, offset },
            1 => Step::Seek { partition, offset },
            2 if self.model.committed[partition].offset.is_some() => Step::Delete { partition },
            kind @ 3..9 => Step::End { rival, is_commit: kind > 4 },
            _ => Step::Stage { rival, partition, offset },
        };
        Some((step, self.model.request(step, ledger)))
    }

    pub(super) fn answered(&mut self, step: Step, outcome: &Outcome) -> Result<(), String> {
        self.is_waiting = false;
        match (step, outcome) {
            (Step::Read { topic }, Ok(api::Reply::Group(Reply::Offsets(found)))) => {
                self.must_read = false;
                return self.model.check(topic, found);
            }
            (Step::Read { .. }, _) | (_, Err(Error::NotLeader { .. } | Error::NoLeader { .. })) => {}
            (_, Ok(_)) => {
                self.must_read = true;
                self.model.apply(step);
            }
            (_, Err(_)) => self.model = Model { group: self.model.group + 1, ..Model::default() },
        }
        Ok(())
    }
}

impl Model {
    fn request(&self, step: Step, ledger: &Topic) -> Request {
        let group = format!("rivals-{}", self.group);
        let offsets = |partition, offset| {
            vec![PartitionOffset { partition: key_of(ledger, partition), offset, ..Default::default() }]
        };
        let commit = |offsets| Commit { group: group.clone(), offsets, ..Commit::default() };
        let transaction = |rival: usize| (rival as i64 + 1, self.rivals[rival].ended_count + 1);
        match step {
            Step::Stage { rival, partition, offset } => {
                let (commit, (producer_id, number)) =
                    (commit(offsets(partition, offset)), transaction(rival));
                Action::StageOffsets(StageOffsets { commit, producer_id, number, ticket: None }).on(&group)
            }
            Step::End { rival, is_commit } => {
                let (id, number) = transaction(rival);
                Action::Mark(Marker { producer: Producer { id, epoch: 0 }, number, is_commit }).on(&group)
            }
            Step::Commit { partition, offset } => Request::Commit(commit(offsets(partition, offset))),
            Step::Seek { partition, offset } => {
                Request::Seek(Seek { group, offsets: offsets(partition, offset), validate_only: false })
            }
            Step::Delete { partition } => {
                Request::DeleteOffsets(DeleteOffsets { group, partitions: vec![key_of(ledger, partition)] })
            }
            Step::Read { .. } => Request::FetchOffsets(FetchOffsets { group, ..FetchOffsets::default() }),
        }
    }

    fn apply(&mut self, step: Step) {
        self.changes_count += 1;
        let order = self.changes_count;
        match step {
            Step::Stage { rival, partition, offset } => {
                self.rivals[rival].staged[partition] = Write { order, offset: Some(offset) };
            }
            Step::End { rival, is_commit } => {
                self.rivals[rival].ended_count += 1;
                let staged = std::mem::take(&mut self.rivals[rival].staged);
                for (committed, staged) in self.committed.iter_mut().zip(staged).filter(|_| is_commit) {
                    if staged.offset.is_some() && staged < *committed {
                        sometimes!("a transaction committed an offset that a later one had replaced");
                    }
                    *committed = staged.max(*committed);
                }
            }
            Step::Commit { partition, offset } | Step::Seek { partition, offset } => {
                self.committed[partition] = Write { order, offset: Some(offset) };
            }
            Step::Delete { partition } => self.committed[partition] = Write { order, offset: None },
            Step::Read { .. } => {}
        }
    }

    /// A restore gives the group offsets in a second topic, which the rivals do not set.
    fn check(&self, topic: TopicId, found: &Offsets) -> Result<(), String> {
        for (partition, committed) in self.committed.iter().enumerate() {
            let mut positions =
                found.offsets.iter().map(|it| &it.position).filter(|it| it.partition.topic() == topic);
            let offset =
                positions.find(|it| it.partition.partition().0 as usize == partition).map(|it| it.offset);
            let is_unstable = found.unstable.iter().any(|it| it.partition().0 as usize == partition);
            let may_change = self.rivals.iter().any(|rival| rival.staged[partition] > *committed);
            if (offset, is_unstable) != (committed.offset, may_change) {
                return Err(format!(
                    "partition {partition} is at {offset:?} (unstable: {is_unstable}) in {self:?}"
                ));
            }
        }
        Ok(())
    }
}
