//! The producer table: the latest committed batches of each idempotent producer of a partition.
//!
//! The table follows from the log alone, so all replicas have the same one. The exception is a replica that has missed
//! batches, because a frame or its snapshot is corrupt, or an operator has cut its log. It may be wrong about any
//! producer, so it forgets all of them, and is *incomplete* until it gets another replica's.

mod wire;

use super::transactions::Transactions;
use mq_model::api::{Error, ProducerState};
use mq_types::batch::{ProducerIdentity, REMEMBERED_BATCHES_COUNT, TransactionPart};
use mq_types::persist::TrimPoint;
use mq_types::{EntryMeta, Index, Offset, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// For how long a producer is remembered after its last batch while the table has room, in ms. Later, a retry of its
/// first batch would be appended again.
pub(crate) const REMEMBERED_MS_MIN: u64 = 15 * 60 * 1_000;
/// The latest producers are remembered longer: this many, for this long in ms.
const LATEST_PRODUCERS_COUNT: usize = 1_024;
const REMEMBERED_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1_000;
/// How many producers a table may have. A new one then evicts the one that has been idle longest.
const PRODUCERS_COUNT_MAX: usize = 16_384;
/// How far the table's clock advances from one batch to the next, in ms. Otherwise one leader with a wrong wall clock
/// would make the table forget producers that still retry.
const CLOCK_STEP_MS_MAX: u64 = 60 * 1_000;
/// Sequence numbers wrap around, so half of them count as before a given one, and half as after it.
const SEQUENCES_BEHIND_MAX: u32 = 1 << 30;
/// How soon a producer should try again that the table cannot admit yet, in ms.
const ADMISSION_RETRY_MS: u32 = 500;
/// The memory of a producer with one batch, in two trees whose nodes are about half full.
pub(super) const PRODUCER_BYTES: usize = 200;
/// The memory of each further batch, in a list that grows by doubling.
const BATCH_BYTES: usize = 48;

/// A batch of an idempotent producer in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppendedBatch {
    pub(crate) identity: ProducerIdentity,
    pub(crate) record_count: u32,
    pub(crate) base_offset: Offset,
}

impl AppendedBatch {
    /// The identity of the batch that follows this one.
    pub(super) fn next(&self) -> ProducerIdentity {
        self.identity.after(self.record_count)
    }

    /// Whether another batch is a retry of this one. Its bytes may differ: a broker may have built it anew.
    pub(super) fn is_repeated_by(&self, identity: ProducerIdentity, record_count: u32) -> bool {
        (self.identity, self.record_count) == (identity, record_count)
    }
}

/// What a partition knows of one producer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Producer {
    /// The latest batches, oldest first. Never empty.
    pub(super) batches: VecDeque<AppendedBatch>,
    /// Whether the sequence numbers of the present epoch have wrapped around.
    has_wrapped: bool,
    /// The table's clock at the last batch.
    seen_at_ms: u64,
    /// The append time of the last batch.
    appended_at_ms: i64,
    /// From this sequence number on, the table has seen all batches of the present epoch.
    first_sequence: i32,
}

/// How far a sequence number lies before another one.
fn distance(from: i32, to: i32) -> u32 {
    (to.wrapping_sub(from) & i32::MAX).cast_unsigned()
}

impl Producer {
    pub(super) fn last(&self) -> &AppendedBatch {
        self.batches.back().expect("a producer is known by a batch")
    }

    /// Whether all of these records precede the producer's next sequence number, and so are committed.
    pub(super) fn has_passed(&self, identity: ProducerIdentity, record_count: u32) -> bool {
        let next = self.last().next();
        let behind = distance(identity.base_sequence, next.base_sequence);
        identity.epoch == next.epoch
            && (record_count..=SEQUENCES_BEHIND_MAX).contains(&behind)
            && (identity.base_sequence < next.base_sequence || self.has_wrapped)
    }

    /// Whether the table has seen a batch that the producer has passed. If not, the producer may have resumed after it.
    pub(super) fn has_seen(&self, identity: ProducerIdentity) -> bool {
        let next = self.last().next().base_sequence;
        distance(identity.base_sequence, next) <= distance(self.first_sequence, next)
    }
}

/// The producers of which a table may have missed batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Missed {
    None,
    /// Any producer, until a leader finds out which ids were given out.
    Any,
    IdsBelow(i64),
}

/// The producer table of a partition, as of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerTable {
    /// Index, term and end offset of the last entry that the table covers. After an install snapshot, the log may not
    /// have reached that entry yet.
    index: Index,
    term: Term,
    end_offset: Offset,
    producers: BTreeMap<i64, Producer>,
    /// The ids of `producers`, by the offset of their last batch.
    by_age: BTreeSet<(Offset, i64)>,
    /// How many batches all producers have.
    batches_count: usize,
    /// A clock that follows the append times of the producers' batches, and the last of these times.
    clock_ms: u64,
    appended_at_ms: i64,
    highest_expired_id: Option<i64>,
    /// Until the table's clock shows this time, an evicted producer may still retry its first batch. So unknown ids up
    /// to the highest evicted one are refused.
    evicted_until_ms: u64,
    highest_evicted_id: i64,
    missed: Missed,
    pub(super) transactions: Transactions,
}

impl Default for ProducerTable {
    /// The table of a new partition.
    fn default() -> ProducerTable {
        ProducerTable {
            index: TrimPoint::INITIAL.prev_index,
            term: TrimPoint::INITIAL.prev_term,
            end_offset: TrimPoint::INITIAL.base_offset,
            producers: BTreeMap::new(),
            by_age: BTreeSet::new(),
            batches_count: 0,
            clock_ms: 0,
            appended_at_ms: 0,
            highest_expired_id: None,
            evicted_until_ms: 0,
            highest_evicted_id: 0,
            missed: Missed::None,
            transactions: Transactions::default(),
        }
    }
}

impl ProducerTable {
    /// Whether the table has seen all batches. Complete tables are equal if they cover the same entries.
    pub fn is_complete(&self) -> bool {
        self.missed == Missed::None
    }

    /// Whether a leader has served with this table since it missed batches. Only such a leader learns which ids to trust.
    pub(crate) fn was_served_incomplete(&self) -> bool {
        matches!(self.missed, Missed::IdsBelow(_))
    }

    /// The last entry that the table covers.
    pub(crate) fn index(&self) -> Index {
        self.index
    }

    /// The term of the last entry that the table covers.
    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// The offset after the last record that the table covers.
    pub(crate) fn end_offset(&self) -> Offset {
        self.end_offset
    }

    pub(super) fn producers_count(&self) -> usize {
        self.producers.len()
    }

    /// The estimated memory of the producers and their last markers.
    pub(super) fn size_bytes(&self) -> usize {
        let further_batches_count = self.batches_count - self.producers.len();
        self.producers.len() * PRODUCER_BYTES
            + further_batches_count * BATCH_BYTES
            + self.transactions.size_bytes()
    }

    /// By the table's clock, no batch below this offset can still be retried.
    pub(super) fn idle_end(&self) -> Offset {
        let is_idle = |(_, id): &&(Offset, i64)| {
            self.clock_ms >= self.producers[id].seen_at_ms.saturating_add(REMEMBERED_MS_MIN)
        };
        self.by_age.iter().take_while(is_idle).last().map_or(Offset(0), |(offset, _)| Offset(offset.0 + 1))
    }

    /// Whether [`ProducerTable::forget_below`] would forget anything.
    pub(super) fn remembers_any_below(&self, end: Offset) -> bool {
        self.by_age.first().is_some_and(|(offset, _)| *offset < end)
            || self.transactions.ended.values().any(|ended| ended.offset < end)
    }

    /// Forgets the producers whose last batch begins below `end`, as if they had expired, and the markers below it.
    pub(super) fn forget_below(&mut self, end: Offset) {
        while self.by_age.first().is_some_and(|(offset, _)| *offset < end) {
            self.forget_oldest();
        }
        self.transactions.forget_markers_below(end);
    }

    fn forget_oldest(&mut self) {
        let (_, id) = self.by_age.pop_first().expect("the table has a producer");
        self.batches_count -= self.producers.remove(&id).expect("both trees have the same ids").batches.len();
        self.highest_expired_id = self.highest_expired_id.max(Some(id));
    }

    pub(super) fn get(&self, id: i64) -> Option<&Producer> {
        self.producers.get(&id)
    }

    /// Whether the producer had used this sequence number before its current transaction. The table can tell until that
    /// transaction has [`REMEMBERED_BATCHES_COUNT`] batches here, which is more than a Kafka client has in flight.
    pub(super) fn precedes_open_transaction(&self, identity: ProducerIdentity) -> bool {
        let Some(producer) = self.get(identity.id) else { return false };
        let open_from =
            self.transactions.open().get(&identity.id).map_or(self.end_offset, |begin| begin.offset);
        let last_ended = producer.batches.iter().rfind(|batch| batch.base_offset < open_from);
        last_ended.map(AppendedBatch::next).is_some_and(|first| {
            first.epoch == identity.epoch && !identity.is_at_or_after(first.base_sequence)
        })
    }

    /// All producers. One with an open transaction is listed even if its batches are forgotten.
    pub fn states(&self) -> Vec<ProducerState> {
        let open = self.transactions.open();
        let ids = BTreeSet::from_iter(self.producers.keys().chain(open.keys()));
        Vec::from_iter(ids.into_iter().map(|&id| {
            let known = self.get(id);
            let last = known.map(|it| it.last().identity.after(it.last().record_count.saturating_sub(1)));
            ProducerState {
                id,
                epoch: last.map_or(0, |last| last.epoch),
                last_sequence: last.map(|last| last.base_sequence),
                appended_at_ms: known.map_or(self.appended_at_ms, |it| it.appended_at_ms),
                open_from: open.get(&id).map(|begin| begin.offset),
            }
        }))
    }

    /// Applies a committed entry. Returns whether it continues what the table had seen; if not, the table has forgotten
    /// all producers.
    pub(super) fn apply(&mut self, meta: &EntryMeta) -> bool {
        // The terms do not fit if an operator has given up entries that the table covers and the log had not reached.
        if (meta.index < self.index && meta.term <= self.term)
            || (meta.index, meta.term) == (self.index, self.term)
        {
            return true;
        }
        // A restored or recovered log begins in a later term than a new table, and may have no committed entry yet.
        if meta.index == self.index && meta.index == TrimPoint::INITIAL.prev_index {
            return true;
        }
        let continues = meta.index > self.index && meta.base_offset == self.end_offset;
        if !continues {
            let mut transactions = std::mem::take(&mut self.transactions);
            transactions.jump(self.end_offset, meta.base_offset);
            *self = ProducerTable { missed: Missed::Any, transactions, ..ProducerTable::default() };
        }
        (self.index, self.term, self.end_offset) = (meta.index, meta.term, meta.end_offset());
        if let Some((part, identity)) = meta.transaction.zip(meta.producer) {
            self.transactions.apply(meta, part, identity);
        }
        let has_records = matches!(meta.transaction, None | Some(TransactionPart::Records));
        // An adopted producer never retries here, and the expiry of its high id would count for all lower ones.
        let is_adopted = meta.transaction.and(meta.producer).is_some_and(ProducerIdentity::is_adopted);
        if let Some(identity) = meta.producer.filter(|_| has_records && !is_adopted) {
            (self.clock_ms, self.appended_at_ms) = (self.clock_at(meta.appended_at_ms), meta.appended_at_ms);
            self.add(AppendedBatch { identity, record_count: meta.span, base_offset: meta.base_offset });
            self.expire();
        }
        continues
    }

    /// A wall clock that was set back advances the table's clock too, or no producer would expire meanwhile.
    fn clock_at(&self, appended_at_ms: i64) -> u64 {
        self.clock_ms.saturating_add(appended_at_ms.abs_diff(self.appended_at_ms).min(CLOCK_STEP_MS_MAX))
    }

    fn add(&mut self, batch: AppendedBatch) {
        let ProducerIdentity { id, epoch, base_sequence } = batch.identity;
        // Short-lived producers, which fill the tables, often send only one batch to a partition.
        let new = || Producer { batches: VecDeque::with_capacity(1), ..Producer::default() };
        let producer = self.producers.entry(id).or_insert_with(new);
        if producer.batches.back().map(AppendedBatch::next) != Some(batch.identity) {
            producer.first_sequence = base_sequence;
        }
        if let Some(last) = producer.batches.back() {
            self.by_age.remove(&(last.base_offset, id));
            producer.has_wrapped &= last.identity.epoch == epoch;
        }
        if producer.batches.len() == REMEMBERED_BATCHES_COUNT {
            producer.batches.pop_front();
        } else {
            self.batches_count += 1;
        }
        producer.batches.push_back(batch);
        producer.has_wrapped |= batch.next().base_sequence <= base_sequence;
        producer.seen_at_ms = self.clock_ms;
        producer.appended_at_ms = self.appended_at_ms;
        self.by_age.insert((batch.base_offset, id));
    }

    fn expire(&mut self) {
        while let Some(&(_, id)) = self.by_age.first() {
            let is_among_latest = self.producers.len() <= LATEST_PRODUCERS_COUNT;
            let remembered_ms = if is_among_latest { REMEMBERED_MS_MAX } else { REMEMBERED_MS_MIN };
            let expires_at_ms = self.producers[&id].seen_at_ms.saturating_add(remembered_ms);
            if self.clock_ms < expires_at_ms {
                if self.producers.len() <= PRODUCERS_COUNT_MAX {
                    return;
                }
                let others_may_retry = self.clock_ms < self.evicted_until_ms;
                self.highest_evicted_id = if others_may_retry { self.highest_evicted_id.max(id) } else { id };
                self.evicted_until_ms = expires_at_ms;
            }
            self.forget_oldest();
        }
    }

    /// Refuses the batch of a producer that is not in the table, if the table may have forgotten the producer.
    pub(super) fn check_not_forgotten(
        &self,
        identity: ProducerIdentity,
        appended_at_ms: i64,
    ) -> Result<(), Error> {
        let may_be_evicted =
            identity.id <= self.highest_evicted_id && self.clock_at(appended_at_ms) < self.evicted_until_ms;
        let unknown = Err(Error::UnknownProducer { producer_id: identity.id });
        match self.missed {
            Missed::Any => {
                let problem =
                    "the partition has lost its producer table, and waits for the controller".to_owned();
                Err(Error::Overloaded { problem, retry_after_ms: ADMISSION_RETRY_MS })
            }
            Missed::IdsBelow(end) if identity.id < end => unknown,
            _ if may_be_evicted => unknown,
            _ if identity.base_sequence > 0 && Some(identity.id) <= self.highest_expired_id => unknown,
            _ => Ok(()),
        }
    }

    /// Whether new producers are refused until [`ProducerTable::trust_ids_from`] is called.
    pub(super) fn distrusts_all_ids(&self) -> bool {
        self.missed == Missed::Any
    }

    /// The ids from this one on were given out after all batches that the table has missed.
    pub(super) fn trust_ids_from(&mut self, id: i64) {
        self.missed = Missed::IdsBelow(id);
    }
}
