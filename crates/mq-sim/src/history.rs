//! The history of a run: facts about replicas, messages and clients, reported to `mq-checker` where they happen.
//!
//! Nothing is judged here.

use crate::committed_batches::CommittedBatches;
use mq_checker::history::{
    CompactionFact, EntryFact, Event, Fact, PlacedRecord, RunningHash, StartedReplica,
};
use mq_checker::{Checker, Deadlines, Violation};
use mq_engine::PartitionView;
use mq_types::persist::{Membership, NewReplica, RecoveredReplica, ReplicaHealth, ReplicaWrite, Vote};
use mq_types::{Body, BrokerId, Entry, Index, Message, Offset, QuorumId, ReplicaId, TermHistory};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The history of a run. The checker judges each fact when it is added.
#[derive(Debug)]
pub(crate) struct History {
    checker: Checker,
    /// The violations that the checker has found.
    violations: Vec<Violation>,
    /// The highest commit index that each replica has stored or sent.
    committed: BTreeMap<(QuorumId, ReplicaId), Commit>,
    /// The membership that each replica has on disk.
    memberships: BTreeMap<(QuorumId, ReplicaId), Membership>,
    /// `None`: the run has no compaction, no archive, no schedules, and no calls with idempotency keys.
    batches: Option<CommittedBatches>,
    is_compacted: bool,
    /// The partitions with transactions or queues, whose keys their own judges look at in the place of the checker.
    pub(crate) hidden: BTreeSet<QuorumId>,
    /// Whether to print every fact.
    is_printed: bool,
}

#[derive(Debug, Default)]
struct Commit {
    through: Index,
    /// When the replica first showed this commit index.
    at_us: u64,
}

impl History {
    /// An empty history.
    pub(crate) fn new(
        deadlines: Deadlines,
        is_printed: bool,
        is_compacted: bool,
        needs_batches: bool,
    ) -> History {
        let checker = Checker::new(deadlines);
        History {
            checker,
            violations: Vec::new(),
            committed: BTreeMap::new(),
            memberships: BTreeMap::new(),
            is_compacted,
            batches: (is_compacted || needs_batches).then(CommittedBatches::default),
            hidden: BTreeSet::new(),
            is_printed,
        }
    }

    /// The first violation, if any.
    pub(crate) fn violation(&self) -> Option<String> {
        self.violations.first().map(ToString::to_string)
    }

    pub(crate) fn batches(&self) -> &CommittedBatches {
        self.batches.as_ref().expect("this run remembers its batches")
    }

    /// The number of facts.
    pub(crate) fn count(&self) -> u64 {
        self.checker.counts().events
    }

    /// Ends the history. Returns the first violation, if any.
    pub(crate) fn finish(self) -> Option<String> {
        self.checker.finish().first().map(ToString::to_string)
    }

    /// Adds a fact.
    pub(crate) fn fact(&mut self, at_us: u64, fact: Fact) {
        if let (Some(batches), Fact::Started(started)) = (&mut self.batches, &fact) {
            batches.started(started.quorum, started.replica, started.term_history.clone());
        }
        let event = Event { at_us, fact };
        if self.is_printed {
            println!("{:>8} fact #{} {:?}", "", self.count(), event.fact);
        }
        self.violations.extend_from_slice(self.checker.observe(&event));
    }

    /// The membership that a replica has on disk.
    pub(crate) fn membership(&self, quorum: QuorumId, replica: ReplicaId) -> Option<&Membership> {
        self.memberships.get(&(quorum, replica))
    }

    /// When the commit index of any replica of this quorum last rose.
    pub(crate) fn last_commit_at_us(&self, quorum: QuorumId) -> u64 {
        let commits = self.committed.range((quorum, ReplicaId(0))..=(quorum, ReplicaId(u64::MAX)));
        commits.map(|(_, commit)| commit.at_us).max().unwrap_or(0)
    }

    /// A replica starts with what recovery found.
    pub(crate) fn started(&mut self, at_us: u64, recovered: &RecoveredReplica) {
        self.memberships.insert((recovered.quorum, recovered.replica), recovered.membership.clone());
        let started = StartedReplica {
            quorum: recovered.quorum,
            replica: recovered.replica,
            vote: recovered.vote,
            health: recovered.health,
            has_uncertain_tail: recovered.lost_tail_term.is_some(),
            membership: recovered.membership.clone(),
            start: recovered.start,
            term_history: recovered.term_history.clone(),
            last_index: recovered.last_index,
        };
        self.fact(at_us, Fact::Started(started));
    }

    /// A new replica is durable.
    fn created(&mut self, at_us: u64, (quorum, replica): (QuorumId, ReplicaId), create: &NewReplica) {
        self.memberships.insert((quorum, replica), create.membership.clone());
        let start = create.start;
        let term_history = TermHistory::starting_at(start.prev_index, start.prev_term, start.base_offset);
        let started = StartedReplica {
            quorum,
            replica,
            vote: Vote { term: start.prev_term, voted_for: None },
            health: ReplicaHealth::Sound,
            has_uncertain_tail: false,
            membership: create.membership.clone(),
            start,
            term_history,
            last_index: start.prev_index,
        };
        self.fact(at_us, Fact::Started(started));
    }

    /// An engine has ordered a write.
    pub(crate) fn written(&mut self, at_us: u64, write: &ReplicaWrite) {
        let ReplicaWrite { quorum, replica, .. } = *write;
        let install = write.install.as_ref().map(|(start, _)| *start);
        if install.is_some() || !write.entries.is_empty() {
            if let Some(batches) = &mut self.batches {
                batches.written(write);
            }
            let entries = write.entries.iter().map(|entry| self.uncompacted_fact(quorum, entry)).collect();
            self.fact(at_us, Fact::Written { quorum, replica, install, entries });
        }
    }

    /// An engine has given a healing pass these entries for a hole. Fillers have no contents and no time.
    pub(crate) fn supplied(&mut self, at_us: u64, quorum: QuorumId, entries: &[Entry]) {
        let is_filler = |entry: &&Entry| match &entry.body {
            Body::Data(batch) => entry.appended_at_ms == 0 && batch.is_emptied(),
            body => entry.appended_at_ms == 0 && matches!(body, Body::NoOp),
        };
        let entries =
            Vec::from_iter(entries.iter().filter(is_filler).map(|it| self.uncompacted_fact(quorum, it)));
        if !entries.is_empty() {
            self.fact(at_us, Fact::Filled { quorum, entries });
        }
    }

    /// An entry with the hash that it had before compaction.
    fn uncompacted_fact(&self, quorum: QuorumId, entry: &Entry) -> EntryFact {
        let fact = entry_fact(entry);
        let original = self.batches.as_ref().and_then(|batches| batches.original_checksum(quorum, entry));
        EntryFact { hash: original.unwrap_or(fact.hash), ..fact }
    }

    /// A write is durable.
    pub(crate) fn durable(&mut self, at_us: u64, write: &ReplicaWrite) {
        let ReplicaWrite { quorum, replica, .. } = *write;
        if let Some(create) = &write.create {
            self.created(at_us, (quorum, replica), create);
        }
        if let Some(vote) = write.vote {
            self.fact(at_us, Fact::VoteDurable { quorum, replica, vote });
        }
        if let Some((_, membership)) = &write.install {
            self.memberships.insert((quorum, replica), membership.clone());
        }
        let installed = write.install.as_ref().map(|(start, _)| (start.prev_index, start.prev_term));
        let appended = write.entries.last().map(|entry| (entry.index, entry.term));
        if let Some((last, term)) = appended.or(installed) {
            self.fact(at_us, Fact::LogDurable { quorum, replica, last, term });
        }
        if write.create.is_none() {
            self.committed(at_us, quorum, replica, write.commit);
        }
        if let Some(membership) = &write.membership {
            let membership = membership.clone();
            self.memberships.insert((quorum, replica), membership.clone());
            self.fact(at_us, Fact::MembershipApplied { quorum, replica, membership });
        }
        if write.delete {
            self.fact(at_us, Fact::ReplicaDeleted { quorum, replica });
        }
    }

    /// A broker's disk is lost.
    pub(crate) fn disk_lost(&mut self, at_us: u64, broker: BrokerId) {
        let all = self.memberships.keys().copied();
        let gone: Vec<_> = all.filter(|(_, replica)| replica.broker() == broker).collect();
        for (quorum, replica) in gone {
            self.fact(at_us, Fact::DiskLost { quorum, replica });
        }
    }

    /// A broker sends a peer message.
    pub(crate) fn sent(&mut self, at_us: u64, message: &Message) {
        let Message { quorum, from, to, kind, term, index, reject, .. } = *message;
        self.fact(at_us, Fact::MessageSent { quorum, from, to, kind, term, index, reject });
        self.committed(at_us, quorum, from, message.commit);
    }

    /// An engine publishes a new view of a partition.
    pub(crate) fn published(&mut self, at_us: u64, quorum: QuorumId, view: &PartitionView) {
        // A lost replica has left its quorum and shows no term. Only a partition's has offsets to check.
        if !quorum.is_partition() && matches!(view.health, ReplicaHealth::Lost(_)) {
            return;
        }
        let PartitionView { replica, term, leader, serving, log_start, high_watermark, .. } = *view;
        self.fact(
            at_us,
            Fact::Published { quorum, replica, term, leader, serving, log_start, high_watermark },
        );
        let committed =
            self.batches.as_mut().map(|batches| batches.published(quorum, view)).unwrap_or_default();
        if self.is_compacted && !committed.is_empty() && !self.hidden.contains(&quorum) {
            let committed = committed.iter().flat_map(|it| crate::payload::keys(&it.batch)).collect();
            self.fact(at_us, Fact::Compaction(quorum, CompactionFact::Committed(committed)));
        }
    }

    /// A range of a compacted partition has records at these offsets: in a replica's log, or in an answer to a client.
    pub(crate) fn read_compacted(
        &mut self,
        at_us: u64,
        (quorum, replica): (QuorumId, Option<ReplicaId>),
        range: Range<Offset>,
        offsets: Vec<Offset>,
    ) {
        if self.hidden.contains(&quorum) {
            return;
        }
        // A removed replica may keep old values until it is deleted.
        let stored = self.memberships.range((quorum, ReplicaId(0))..=(quorum, ReplicaId(u64::MAX)));
        let newest = stored.map(|(_, members)| members).max_by_key(|members| members.conf_index);
        let voter = replica.filter(|replica| newest.is_some_and(|members| members.voters.contains(replica)));
        self.fact(at_us, Fact::Compaction(quorum, CompactionFact::Read { voter, range, offsets }));
    }

    fn committed(&mut self, at_us: u64, quorum: QuorumId, replica: ReplicaId, through: Index) {
        let known = self.committed.entry((quorum, replica)).or_default();
        if through > known.through {
            *known = Commit { through, at_us };
            self.fact(at_us, Fact::Committed { quorum, replica, through });
        }
    }
}

/// The checker's hash over all records of a log.
pub(crate) fn running_hash(records: &[PlacedRecord]) -> RunningHash {
    let mut hash = RunningHash::default();
    records.iter().for_each(|placed| hash.add(placed));
    hash
}

fn entry_fact(entry: &Entry) -> EntryFact {
    let meta = entry.meta();
    let hash = match &entry.body {
        Body::Data(batch) => batch.checksum(),
        Body::NoOp => 0,
        Body::Membership(bytes) | Body::Control(bytes) | Body::Command(bytes) => hash(bytes),
    };
    EntryFact { index: meta.index, term: meta.term, kind: meta.kind, end_offset: meta.end_offset(), hash }
}

/// The FNV-1a hash of some bytes.
pub(crate) fn hash(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
