//! The idempotency keys of a partition on one replica: keeps their table in step with the log, and decides as its leader.
//!
//! A leader refuses a batch if it knows any of its keys, and the caller's broker then looks the keys up. `mq-model/keys/placing`
//! has that side. Only control entries make keys expire, so all replicas have the same table.
//!
//! The table has its own clock, which a jump of the wall clock cannot advance. Each leader continues it from the last entry,
//! by the time that has passed since it applied that entry. So the clock is never ahead of real time.

mod table;

pub(super) use table::KeyTable;

use super::Control;
use crate::replica::{EntryBuilder, ReplicaStatus};
use crate::turn::Turn;
use mq_model::Alarm;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, Reply, RequestId};
use mq_model::keys::{FindKeys, FoundKeys, Pace};
use mq_model::pressure::StateKind;
use mq_model::store::partition::KeyChange;
use mq_types::batch::{CallKey, CallKeys, KeyHash};
use mq_types::{Batch, Body, EntryMeta, Index, Offset, QuorumId, Term, planted};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use table::KEY_BYTES;

/// One partition may have the broker's memory for keys divided by this, and at most [`TABLE_BYTES_MAX`], because its table is
/// copied for each snapshot.
const TABLE_DIVISOR: usize = 4;
const TABLE_BYTES_MAX: usize = 256 << 20;
/// A smaller table takes keys under any pressure, so that the producers of one topic do not lock out those of others.
const RESERVED_BYTES: usize = 64 << 10;
/// An idle partition removes expired keys when the oldest has outlasted its window by the window divided by this.
const EXPIRY_DIVISOR: u64 = 16;
/// How often the clock is stored while there are keys, in ms. A restart loses the time since.
const CLOCK_INTERVAL_MS: u64 = 10 * 60 * 1_000;
/// How soon a client should try again while the table is full, in ms.
const FULL_RETRY_MS: u32 = 100;
/// How many keys take as long to store or recover as one entry.
const KEYS_PER_ENTRY: usize = 16;

/// The idempotency keys of a partition.
#[derive(Default)]
pub(crate) struct Keys {
    pub(super) table: KeyTable,
    /// When the table last changed, on the shard's running clock; `None`: before this replica was started.
    changed_at_ms: Option<u64>,
    /// How many keys the table has gained since the last snapshot; `None`: it has not changed at all.
    unsaved_count: Option<usize>,
    leader: Option<Box<Leader>>,
    /// The lookups that wait for a fence or a batch to be committed.
    lookups: Vec<(RequestId, FindKeys)>,
}

/// What a leader keeps about keys, for its term only.
struct Leader {
    term: Term,
    window_ms: u64,
    /// The table's clock, and the running clock at the same moment.
    began_at_ms: (u64, u64),
    /// The changes that are not applied yet, each with the index of its last entry.
    in_flight: VecDeque<InFlight>,
    in_flight_hashes: BTreeSet<KeyHash>,
    /// The first index that the keys could use in the latest proposal.
    built_from: Index,
    /// Whether a change is to be proposed although no batch brings one.
    needs_change: bool,
    pace: Pace,
}

struct InFlight {
    index: Index,
    keys: Option<Arc<CallKeys>>,
    fence: u32,
}

impl Leader {
    fn clock_ms(&self, turn: &Turn) -> u64 {
        if planted!("partition_keys_expire_by_wall_clock") {
            return turn.now.wall_ms.unsigned_abs();
        }
        self.began_at_ms.0 + turn.running.monotonic_ms.saturating_sub(self.began_at_ms.1)
    }

    fn change(&self, turn: &Turn) -> KeyChange {
        let now_ms = self.clock_ms(turn);
        KeyChange { now_ms, expired_before_ms: now_ms.saturating_sub(self.window_ms), ..KeyChange::default() }
    }

    fn fence(&self, table: &KeyTable) -> u32 {
        self.in_flight.iter().map(|change| change.fence).fold(table.fence, u32::max)
    }

    /// When the table needs a change that no batch has brought.
    fn alarm(&self, table: &KeyTable) -> Alarm {
        let Some(oldest_ms) = table.oldest_ms().filter(|_| self.in_flight.is_empty()) else {
            return Alarm::NEVER;
        };
        let expiry_ms = oldest_ms + self.window_ms + self.window_ms / EXPIRY_DIVISOR;
        let due_ms = expiry_ms.min(table.clock_ms + CLOCK_INTERVAL_MS);
        Alarm { monotonic_ms: self.began_at_ms.1 + due_ms.saturating_sub(self.began_at_ms.0), ..Alarm::NEVER }
    }

    fn forget(&mut self, change: &InFlight) {
        for key in change.keys.iter().flat_map(|keys| &keys.keys) {
            self.in_flight_hashes.remove(&key.hash);
        }
    }
}

/// The replicated state.
impl Keys {
    /// Begins with the table of a snapshot. Without a readable one, the queues' state shows that entries were missed.
    pub(super) fn restore(&mut self, snapshot: Option<&[u8]>) {
        self.replace(snapshot.and_then(KeyTable::decode).unwrap_or_default());
    }

    pub(super) fn replace(&mut self, table: KeyTable) {
        (self.table, self.changed_at_ms) = (table, None);
        if let Some(leader) = &mut self.leader {
            leader.began_at_ms.0 = leader.began_at_ms.0.max(self.table.clock_ms);
        }
    }

    /// Applies the next committed entry.
    pub(super) fn apply(&mut self, meta: &EntryMeta, control: Option<&Control>) {
        let change = if let Some(Control::Keys(change)) = control { Some(change) } else { None };
        if self.table.apply(meta, change) {
            self.note_change(change.map_or(0, |change| change.announced.len() / CallKey::BYTES));
        }
        if let Some(leader) = &mut self.leader {
            while let Some(applied) = leader.in_flight.pop_front_if(|oldest| oldest.index <= meta.index) {
                leader.forget(&applied);
            }
        }
    }

    /// See [`KeyTable::load`].
    pub(super) fn load(&mut self, saved: &[u8]) {
        if !saved.is_empty() {
            self.table.load(saved);
            self.note_change(saved.len() / KEY_BYTES);
        }
    }

    /// See [`KeyTable::jump`].
    pub(super) fn jump(&mut self, next_offset: Offset) {
        if !self.table.is_unused() {
            self.table.jump(next_offset);
            self.note_change(0);
        }
    }

    pub(super) fn note_change(&mut self, added_count: usize) {
        self.changed_at_ms = None;
        *self.unsaved_count.get_or_insert(0) += added_count;
    }

    /// The table for a snapshot, which is durable before any later write.
    pub(super) fn save(&mut self) -> Vec<u8> {
        self.unsaved_count = None;
        self.table.encode()
    }

    /// Whether recovery needs entries after the last snapshot.
    pub(super) fn needs_saving(&self) -> bool {
        self.unsaved_count.is_some()
    }

    /// For how many entries the keys count that a snapshot would spare recovery, and those that it would store.
    pub(super) fn spared_and_cost_counts(&self) -> (usize, usize) {
        (self.unsaved_count.unwrap_or(0) / KEYS_PER_ENTRY, self.table.len() / KEYS_PER_ENTRY)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.table.len() * KEY_BYTES
    }

    /// Whether this is as in a new partition.
    pub(super) fn is_unused(&self) -> bool {
        self.table.is_unused() && self.leader.is_none() && self.lookups.is_empty()
    }
}

/// The leader's part.
impl Keys {
    /// Begins or ends leading. `window_ms`: the topic's window if this replica serves it. `term`: 0 unless it leads.
    pub(super) fn follow(&mut self, window_ms: Option<u64>, term: Term, is_needed: bool, turn: &Turn) {
        let now_ms = turn.running.monotonic_ms;
        let changed_at_ms = *self.changed_at_ms.get_or_insert(now_ms);
        self.leader
            .take_if(|leader| leader.term != term || (window_ms.is_none() && leader.in_flight.is_empty()));
        let Some(window_ms) = window_ms else { return };

        if let Some(leader) = &mut self.leader {
            leader.window_ms = window_ms;
            leader.needs_change |= leader.alarm(&self.table).is_due(turn.running);
        } else if is_needed || self.table.len() > 0 {
            self.leader = Some(Box::new(Leader {
                term,
                window_ms,
                began_at_ms: (self.table.clock_ms + 1 + now_ms.saturating_sub(changed_at_ms), now_ms),
                in_flight: VecDeque::new(),
                in_flight_hashes: BTreeSet::new(),
                built_from: Index(0),
                needs_change: false,
                pace: Pace::default(),
            }));
        }
    }

    /// When [`Keys::follow`] must be called next.
    pub(super) fn alarm(&self) -> Alarm {
        self.leader.as_ref().map_or(Alarm::NEVER, |leader| leader.alarm(&self.table))
    }

    /// Refuses a batch with a key that is committed or in flight, or that it has twice, and a batch below the fence.
    pub(super) fn check_new(&self, call_keys: &CallKeys, batch: &Batch) -> Result<(), Error> {
        if call_keys.record_count() != u64::from(batch.span()) {
            return Err(Error::Internal { what: "the idempotency keys of a batch do not match its records" });
        }
        let leader = self.leader.as_deref().ok_or(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS })?;
        let is_in_flight =
            |hash: &KeyHash| leader.in_flight_hashes.contains(hash) && !planted!("keys_in_flight_ignored");
        let mut hashes = Vec::from_iter(call_keys.keys.iter().map(|key| key.hash));
        hashes.sort_unstable();
        if hashes.array_windows().any(|[one, next]| one == next)
            || hashes.iter().any(|hash| is_in_flight(hash) || self.table.find(*hash).is_some())
        {
            return Err(Error::KeyKnown);
        }

        let fence = leader.fence(&self.table);
        if (1..fence).contains(&call_keys.partition_count) && !planted!("key_fence_ignored") {
            return Err(Error::PartitionsAdded { fence });
        }
        Ok(())
    }

    /// Checks that the table may grow now.
    pub(super) fn check_room(&mut self, quorum: QuorumId, turn: &Turn) -> Result<(), Error> {
        let leader = self.leader.as_deref_mut().expect("a leader that serves has followed its term");
        let used_bytes = (self.table.len() + leader.in_flight_hashes.len()) * KEY_BYTES;
        let limit_bytes =
            (turn.options.state_limits.bytes[StateKind::Keys] / TABLE_DIVISOR).min(TABLE_BYTES_MAX);
        let now_ms = leader.clock_ms(turn);
        let ceiling_bytes = leader.pace.ceiling_bytes(used_bytes, limit_bytes, leader.window_ms, now_ms);
        if used_bytes < RESERVED_BYTES {
            return Ok(());
        }

        let room = turn.check_may_grow(quorum, StateKind::Keys).and_then(|()| {
            if used_bytes < ceiling_bytes {
                return Ok(());
            }
            let problem = format!(
                "calls are throttled, because their idempotency keys take {used_bytes} of the partition's {limit_bytes} \
                 bytes, each for {} s; add partitions, {}",
                leader.window_ms / 1_000,
                StateKind::Keys.advice()
            );
            Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS })
        });
        let has_expired_keys = self.table.oldest_ms().is_some_and(|at_ms| at_ms + leader.window_ms < now_ms);
        leader.needs_change |= room.is_err() && has_expired_keys && leader.in_flight.is_empty();
        room
    }

    /// Adds the entry that announces the keys of the batch which the caller adds next.
    pub(super) fn announce(&mut self, keys: Arc<CallKeys>, builder: &mut EntryBuilder, turn: &Turn) {
        let leader = self.leader.as_deref_mut().expect("a leader that serves has followed its term");
        let change = KeyChange { announced: CallKey::encode_all(&keys.keys), ..leader.change(turn) };
        let index = builder.push(Body::Control(Control::Keys(change).encode())).next();
        leader.in_flight_hashes.extend(keys.keys.iter().map(|key| key.hash));
        leader.in_flight.push_back(InFlight { index, keys: Some(keys), fence: 0 });
        leader.needs_change = false;
    }

    /// Takes a lookup for a leader that serves.
    pub(super) fn look_up(&mut self, id: RequestId, request: FindKeys) {
        let leader = self.leader.as_deref_mut().expect("a leader that serves has followed its term");
        leader.needs_change |= request.fence > leader.fence(&self.table);
        self.lookups.push((id, request));
    }

    pub(super) fn has_proposal(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.needs_change)
    }

    /// Adds the entry that removes expired keys or raises the fence, if one is needed.
    pub(super) fn build_change(&mut self, builder: Option<&mut EntryBuilder>, turn: &Turn) {
        let Some(leader) = self.leader.as_deref_mut() else { return };
        let fence = self.lookups.iter().map(|(_, lookup)| lookup.fence).max().unwrap_or(0);
        let is_needed = std::mem::take(&mut leader.needs_change) || fence > leader.fence(&self.table);
        if let Some(builder) = builder.filter(|builder| is_needed && builder.term() == leader.term) {
            let index = builder
                .push(Body::Control(Control::Keys(KeyChange { fence, ..leader.change(turn) }).encode()));
            leader.in_flight.push_back(InFlight { index, keys: None, fence });
        }
    }

    /// Notes where the entries of this turn begin.
    pub(super) fn begin_building(&mut self, builder: &EntryBuilder) {
        if let Some(leader) = &mut self.leader {
            leader.built_from = builder.next_index();
        }
    }

    /// Raft has refused the entries of this turn.
    pub(super) fn withdraw(&mut self, turn: &mut Turn) {
        if let Some(leader) = &mut self.leader {
            let first = leader.built_from;
            while let Some(refused) = leader.in_flight.pop_back_if(|newest| newest.index >= first) {
                leader.forget(&refused);
            }
        }
        self.refuse_lookups(&Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }, turn);
    }

    /// Answers the lookups whose fence and keys are not in flight.
    pub(super) fn answer_lookups(&mut self, status: &ReplicaStatus, turn: &mut Turn) {
        if self.lookups.is_empty() {
            return;
        }
        let Some(leader) = self.leader.as_deref().filter(|_| status.serving) else {
            return self.refuse_lookups(&turn.not_leader(status.leadership), turn);
        };

        let is_ready = |(_, lookup): &mut (RequestId, FindKeys)| {
            planted!("lookup_answered_before_commit")
                || (lookup.fence <= self.table.fence
                    && !lookup.keys.iter().any(|key| leader.in_flight_hashes.contains(&key.hash)))
        };
        for (id, lookup) in self.lookups.extract_if(.., is_ready) {
            let keys = lookup.keys.iter().map(|key| self.table.find(key.hash)).collect();
            let lowest_partition_count = self.table.lowest_partition_count();
            turn.reply(id, Ok(Reply::FoundKeys(FoundKeys { keys, lowest_partition_count })));
        }
    }

    pub(super) fn refuse_lookups(&mut self, refusal: &Error, turn: &mut Turn) {
        self.lookups.drain(..).for_each(|(id, _)| turn.reply(id, Err(refusal.clone())));
    }

    pub(super) fn has_lookups(&self) -> bool {
        !self.lookups.is_empty()
    }
}
