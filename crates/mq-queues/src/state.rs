//! What every replica of a partition keeps of its queues, and the format of that in the partition's snapshots.
//!
//! A record that holds back much of the log is appended again. It keeps its offset in all queues, and with it its place,
//! its locks and its status: only its *location*, where it is read, is that of the copy.

mod commands;
pub(crate) mod jobs;
mod patch;

pub use patch::QueuePatch;

use super::backlog::{ALL, END, QueueBacklog, Transition};
use crate::discards::DiscardLog;
use crate::job_table::{JobTable, NO_QUEUE};
use crate::ttl::TtlHistory;
use jobs::Applying;
use mq_model::invariants::Check;
use mq_model::queues::{Change, DiscardCause, QueueCommand, StoredJob};
use mq_model::store::queues::{Backlog as BacklogWire, Run as RunWire, State as StateWire};
use mq_types::persist::TrimPoint;
use mq_types::{EntryKind, EntryMeta, Index, Offset, Term};
use prost::Message;
use rangemap::{RangeMap, RangeSet};
use std::collections::BTreeMap;
use std::ops::Range;

/// The number of the field `backlogs` in the stored state.
const BACKLOGS_TAG: u32 = 20;
/// The number of the field `jobs`.
const JOBS_TAG: u32 = 25;
/// How many runs are encoded at a time.
const ENCODED_RUNS_COUNT: usize = 256;

/// What an entry has changed, by the id of the queue.
pub type Transitions = BTreeMap<u64, Vec<Transition>>;

/// The queues of a partition, as of one entry.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueState {
    /// The last entry that the state covers. After an install snapshot, the log may not have reached it yet.
    index: Index,
    term: Term,
    pub(crate) backlogs: BTreeMap<u64, QueueBacklog>,
    /// For records that were appended again: how far behind each its newest copy is.
    copies: RangeMap<Offset, u64>,
    /// The locations of recalled records and of their copies, until they are trimmed.
    pub(crate) recalled: RangeSet<Offset>,
    pub(crate) jobs: JobTable,
    /// The command that announces copies or jobs, if it was in the last entry.
    announced: Option<QueueCommand>,
    /// Whether corruption has hidden entries from this replica. Records that they have settled come again.
    pub(crate) has_missed_entries: bool,
}

impl Default for QueueState {
    fn default() -> QueueState {
        let TrimPoint { prev_index: index, prev_term: term, .. } = TrimPoint::INITIAL;
        let (backlogs, copies, recalled, jobs) = Default::default();
        QueueState {
            index,
            term,
            backlogs,
            copies,
            recalled,
            jobs,
            announced: None,
            has_missed_entries: false,
        }
    }
}

impl QueueState {
    /// A partition without queues, as of this entry.
    pub fn empty_as_of(index: Index, term: Term) -> QueueState {
        QueueState { index, term, ..QueueState::default() }
    }

    /// Whether the state has seen all entries. Complete states are equal if they cover the same entries.
    pub fn is_complete(&self) -> bool {
        !self.has_missed_entries
    }

    /// The last entry that the state covers.
    pub fn index(&self) -> Index {
        self.index
    }

    /// The term of the last entry that the state covers.
    pub fn term(&self) -> Term {
        self.term
    }

    /// The offset at which a record is read.
    pub(crate) fn location(&self, offset: Offset) -> Offset {
        offset + self.copies.get(&offset).copied().unwrap_or(0)
    }

    /// The first later record whose location is not as far ahead of its offset as that of this record.
    pub(crate) fn consecutive_until(&self, offset: Offset) -> Offset {
        let next = self.copies.overlapping(offset..END).next();
        next.map_or(END, |(run, _)| if run.contains(&offset) { run.end } else { run.start })
    }

    /// The lowest location of a record that this queue has not settled.
    pub(crate) fn oldest_location(&self, backlog: &QueueBacklog) -> Offset {
        let original = backlog.within(ALL).find_map(|(run, _)| self.copies.gaps(&run).next());
        let copies = self.copies.iter().filter_map(|(run, distance)| {
            backlog.within(run.clone()).next().map(|(needed, _)| needed.start + *distance)
        });
        copies.chain(original.map(|run| run.start)).min().unwrap_or(END)
    }

    /// Whether there are no queues, and no recalls or jobs for later ones.
    pub fn is_empty(&self) -> bool {
        self.backlogs.is_empty() && self.recalled.is_empty() && self.jobs.is_empty()
    }

    /// About how much memory the names and outcomes of jobs take.
    pub fn jobs_bytes(&self) -> u64 {
        self.jobs.size_bytes()
    }

    /// About how much memory the backlogs take.
    pub fn size_bytes(&self) -> u64 {
        self.backlogs.values().map(QueueBacklog::size_bytes).sum()
    }

    /// The part of [`QueueState::size_bytes`] that the runs take.
    pub(crate) fn runs_bytes(&self) -> u64 {
        self.backlogs.values().map(QueueBacklog::runs_bytes).sum()
    }

    /// The part of [`QueueState::size_bytes`] that the lists of discards take.
    pub(crate) fn discards_bytes(&self) -> u64 {
        self.backlogs.values().map(|backlog| backlog.discards.size_bytes()).sum()
    }

    /// Whether the state has this entry already.
    pub fn covers(&self, meta: &EntryMeta) -> bool {
        // The terms do not fit if an operator has given up entries that the state covers and the log had not reached.
        (meta.index < self.index && meta.term <= self.term)
            || (meta.index, meta.term) == (self.index, self.term)
    }

    /// Replaces all queues by those of [`QueueState::renumbered`].
    pub fn load(&mut self, saved: &[u8]) {
        let QueueState { backlogs, copies, recalled, jobs, .. } =
            QueueState::decode(saved, self.index, self.term).unwrap_or_default();
        (self.backlogs, self.copies, self.recalled, self.jobs) = (backlogs, copies, recalled, jobs);
    }

    /// The queues of a backup under new ids, without those that get none; `None`: the bytes are no queues. Any record
    /// below `end` may have been delivered since they were saved.
    pub fn renumbered(saved: &[u8], new_ids: &BTreeMap<u64, u64>, end: Offset) -> Option<QueueState> {
        let mut state = QueueState::decode(saved, Index(0), Term(0))?;
        let renumber = |(id, mut backlog): (u64, QueueBacklog)| {
            backlog.delivery_bound = backlog.delivery_bound.max(end);
            backlog.kept_locks.clear();
            Some((*new_ids.get(&id)?, backlog))
        };
        state.backlogs = state.backlogs.into_iter().filter_map(renumber).collect();

        let renumber_job = |mut job: StoredJob| {
            let renumber = |queue: &mut u64| {
                new_ids.get(queue).inspect(|new_id| *queue = **new_id).is_some() || *queue == NO_QUEUE
            };
            job.outcomes.retain_mut(|outcome| renumber(&mut outcome.queue));
            job.replaced.retain_mut(|replaced| renumber(&mut replaced.queue));
            job
        };
        state.jobs = state.jobs.stored(Offset(0)..end).map(renumber_job).collect();
        if !state.backlogs.is_empty() {
            state.sweep_jobs();
        }
        Some(state)
    }

    /// Keeps the queues that end with their consumers until they have had a new one.
    pub fn forget_subscribers(&mut self) {
        self.backlogs.values_mut().for_each(|backlog| backlog.had_subscriber = false);
    }

    /// Goes on to an entry. Returns `None` if the state covers it already, and otherwise what the entry has changed so
    /// far. Its commands or its log start are to be applied next.
    pub fn advance(&mut self, meta: &EntryMeta) -> Option<Transitions> {
        let is_covered = self.covers(meta);
        if is_covered && !mq_types::planted!("queue_state_ahead_applied_twice") {
            return None;
        }
        let continues = meta.index == self.index.next();
        if meta.index <= self.index && !is_covered {
            self.backlogs.clear(); // they have settled offsets that new records will get
            self.copies.clear();
            self.recalled.clear();
            self.jobs = JobTable::default();
        }
        self.has_missed_entries |= !continues && !is_covered;
        let announced = self.announced.take().filter(|_| continues && meta.term == self.term);
        (self.index, self.term) = (meta.index, meta.term);
        let mut transitions = Transitions::new();
        if let Some(command) = announced.filter(|_| meta.kind == EntryKind::Data) {
            let batch = meta.base_offset..meta.end_offset();
            if let Some(Change::Name(new)) = &command.change {
                self.add_jobs(
                    new,
                    batch,
                    &mut Applying { at_ms: meta.appended_at_ms, transitions: &mut transitions },
                );
            } else {
                self.apply_copies(&command, batch, &mut transitions);
            }
        }
        Some(transitions)
    }

    /// The state of a snapshot, for a log that begins here. Without queues, a trim takes no snapshot for entries that
    /// have no records: they have changed nothing, and are not missed.
    pub fn trimmed_to(mut self, start: TrimPoint) -> QueueState {
        if self.is_empty() && self.index < start.prev_index {
            (self.index, self.term, self.announced) = (start.prev_index, start.prev_term, None);
        }
        self
    }

    /// Goes on to an entry that cannot be read, unless the state covers it.
    pub fn reach(&mut self, index: Index, term: Term) {
        if self.index < index {
            (self.index, self.term, self.announced, self.has_missed_entries) = (index, term, None, true);
        }
    }

    /// The bytes to append to those of the producer table, which covers the same entries. Both are Protobuf messages
    /// with different fields, so each decoder skips the other's. A partition without queues adds nothing.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (queue, backlog) in &self.backlogs {
            prost::encoding::bytes::encode(BACKLOGS_TAG, &encode_backlog(*queue, backlog), &mut bytes);
        }

        let copies = self.copies.iter().map(|(run, distance)| RunWire { distance: *distance, ..run_of(run) });
        let recalled = self.recalled.iter().filter(|_| !mq_types::planted!("snapshot_without_recalls"));
        let wire = StateWire {
            recalled: recalled.map(run_of).collect(),
            backlogs: Vec::new(),
            jobs: Vec::new(),
            copies: copies.collect(),
            announced: self.announced.clone(),
            has_missed_entries: self.has_missed_entries,
        };
        bytes.extend(wire.encode_to_vec());
        if !mq_types::planted!("snapshot_without_jobs") {
            self.encode_jobs(Offset(0), &mut bytes);
        }
        bytes
    }

    /// Appends the jobs from this offset on to an encoded state.
    pub fn encode_jobs(&self, from: Offset, bytes: &mut Vec<u8>) {
        self.jobs.stored(from..END).for_each(|job| prost::encoding::message::encode(JOBS_TAG, &job, bytes));
    }

    /// Decodes a snapshot as of this entry; `None` if this version cannot have written it.
    pub fn decode(bytes: &[u8], index: Index, term: Term) -> Option<QueueState> {
        let StateWire { backlogs, copies, announced, has_missed_entries, recalled, jobs } =
            StateWire::decode(bytes).ok()?;
        let mut state = QueueState { index, term, announced, has_missed_entries, ..QueueState::default() };
        for BacklogWire {
            queue,
            runs,
            delivery_bound,
            trimmed_count,
            had_subscriber,
            ttls,
            discards,
            kept_locks,
            key_rests,
        } in backlogs
        {
            let (mut backlog, mut end) = (QueueBacklog::default(), Offset(0));
            backlog.delivery_bound = Offset(delivery_bound);
            backlog.trimmed_count = trimmed_count.min(END.0);
            backlog.had_subscriber = had_subscriber;
            backlog.ttls = TtlHistory::decode(ttls)?;
            backlog.discards = DiscardLog::decode(discards)?;
            backlog.resting_keys.extend(&key_rests);
            for run in runs {
                let offsets = offsets_of(&run).filter(|offsets| offsets.start >= end)?;
                end = offsets.end;
                backlog.insert(offsets, run.status?);
            }
            kept_locks.into_iter().for_each(|lock| backlog.keep_lock(lock));
            state.backlogs.insert(queue, backlog);
        }
        for run in copies {
            state.copies.insert(offsets_of(&run).filter(|it| run.distance <= END - it.end)?, run.distance);
        }
        state.recalled = recalled.iter().map(offsets_of).collect::<Option<_>>()?;
        state.jobs =
            jobs.into_iter().map(|job| (job.offset < END.0).then_some(job)).collect::<Option<_>>()?;
        Some(state)
    }

    /// The queues that are open.
    pub fn queue_ids(&self) -> impl Iterator<Item = u64> {
        self.backlogs.keys().copied()
    }

    /// How many queues are open.
    pub fn queues_count(&self) -> usize {
        self.backlogs.len()
    }

    /// Whether the queue with this id is open.
    pub fn is_open(&self, queue: u64) -> bool {
        self.backlogs.contains_key(&queue)
    }

    /// True if this queue is open and has yet to process the record. A record that was appended again keeps its first offset.
    pub fn is_unfinished(&self, queue: u64, offset: Offset) -> bool {
        let status = self.backlogs.get(&queue).and_then(|backlog| backlog.status(offset));
        status.is_some_and(|status| status.death.is_none())
    }

    /// Whether the log has records that a queue has discarded at its delivery limit, and that a redrive brings back.
    pub fn has_exhausted_discards(&self) -> bool {
        self.backlogs.values().any(|backlog| backlog.discards.has_restorable(DiscardCause::Exhausted))
    }

    /// How many runs of recalled records there are.
    pub fn recalled_runs_count(&self) -> usize {
        self.recalled.len()
    }

    /// The most records below `end` that one queue has not settled.
    pub fn longest_backlog_count(&self, end: Offset) -> u64 {
        self.backlogs.values().map(|backlog| backlog.count_below(end)).max().unwrap_or(0)
    }

    /// How many of a queue's unsettled records are read below this location. Counting ends soon after `enough_count`.
    pub fn needed_count_below(&self, queue: u64, below: Offset, enough_count: u64) -> u64 {
        let Some(backlog) = self.backlogs.get(&queue) else { return 0 };
        let unsettled = |offsets| backlog.within(offsets).map(|(run, _)| run);
        let originals = self.copies.gaps(&ALL).take_while(|run| run.start < below);
        let originals = originals.map(|run| run.start..run.end.min(below));
        let copied = self
            .copies
            .iter()
            .map(|(run, distance)| run.start..run.end.min(Offset(below.0.saturating_sub(*distance))));

        let mut count = 0;
        for run in originals.chain(copied).flat_map(unsettled) {
            count += run.end - run.start;
            if count > enough_count {
                break;
            }
        }
        count
    }

    /// The locations of the newest copies whose originals lie below this offset.
    pub(crate) fn copies_of_records_below(&self, below: Offset) -> impl Iterator<Item = Range<Offset>> {
        let runs = self.copies.iter().take_while(move |(run, _)| run.start < below);
        runs.map(move |(run, distance)| run.start + *distance..run.end.min(below) + *distance)
    }

    /// Each queue, with the lowest offset that it still needs of the log.
    pub fn oldest_locations(&self) -> impl Iterator<Item = (u64, Offset)> {
        self.backlogs.iter().map(|(queue, backlog)| (*queue, self.oldest_location(backlog)))
    }

    /// Asserts that the counts which the backlogs keep are those of what they count.
    pub fn recount(&self) {
        self.backlogs.values().for_each(|backlog| backlog.assert_counts(Check::Recount));
    }
}

/// Concatenated Protobuf messages decode as one. So the runs are copied and encoded a few at a time, and not all at once, which
/// would take more memory than the backlog itself.
fn encode_backlog(queue: u64, backlog: &QueueBacklog) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(backlog.size_bytes() as usize);
    bytes.extend(BacklogWire { queue, ..BacklogWire::default() }.encode_to_vec());

    let mut runs = backlog
        .within(ALL)
        .filter(|(_, status)| status.due_ms.is_none() || !mq_types::planted!("snapshot_without_parked"))
        .map(|(run, status)| RunWire { status: Some(status.clone()), ..run_of(&run) })
        .peekable();
    let mut part = BacklogWire::default();
    while runs.peek().is_some() {
        part.runs.clear();
        part.runs.extend(runs.by_ref().take(ENCODED_RUNS_COUNT));
        part.encode_raw(&mut bytes);
    }

    let rest = BacklogWire {
        delivery_bound: backlog.delivery_bound.0,
        had_subscriber: backlog.had_subscriber,
        trimmed_count: backlog.trimmed_count,
        ttls: backlog.ttls.encode(),
        discards: backlog.discards.encode(usize::MAX),
        kept_locks: backlog.kept_locks.values().copied().collect(),
        key_rests: backlog.resting_keys.iter().collect(),
        ..BacklogWire::default()
    };
    bytes.extend(rest.encode_to_vec());
    bytes
}

fn run_of(run: &Range<Offset>) -> RunWire {
    RunWire { start: run.start.0, count: run.end - run.start, status: None, distance: 0 }
}

fn offsets_of(run: &RunWire) -> Option<Range<Offset>> {
    let end = run.start.checked_add(run.count).filter(|end| run.count > 0 && *end <= END.0)?;
    Some(Offset(run.start)..Offset(end))
}
