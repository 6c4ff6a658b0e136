//! The snapshots of a partition: its producer table, its keys, its ticks, its queues and its object list, as of the same entry.
//!
//! After a restart all are rebuilt from the snapshot, and from the headers and control entries after it. So entries may
//! leave the log only together with a snapshot that covers them. All other snapshots only shorten recovery.

use super::archive::ObjectList;
use super::keys::KeyTable;
use super::producers::Producers;
use super::ticks::Ticks;
use super::{Control, Partition, ProducerTable};
use crate::replica::ReplicaStatus;
use crate::state_machine::AppliedEntry;
use crate::writes::Writes;
use bytes::Bytes;
use mq_model::archive::Change;
use mq_queues::QueueState;
use mq_types::persist::{RecoveredReplica, Snapshot};
use mq_types::{Body, EntryKind, EntryMeta, Index, Message, Offset, Term};

/// How many bytes of the queues' orders take as long to recover as one entry, and of the object list to store.
const ORDER_BYTES_PER_ENTRY: usize = 64;
const LIST_BYTES_PER_ENTRY: usize = 1_024;
/// How many last ticks take as long to store as one entry takes to recover.
const TICKS_PER_ENTRY: usize = 4;

impl Partition {
    /// Applies a committed entry to the producer table and the queues. Returns its content if it is a control entry.
    pub(crate) fn apply_to_state(&mut self, meta: &EntryMeta, body: Option<&Body>) -> Option<Control> {
        let is_new = meta.index > self.producers.table().index();
        self.producers.apply(meta);
        let control = self.apply_to_queues(meta, body);
        if is_new && let Some(Control::ForgetProducers { offset }) = control {
            self.producers.forget_below(offset);
        }
        control
    }

    fn apply_to_queues(&mut self, meta: &EntryMeta, body: Option<&Body>) -> Option<Control> {
        let control = match body {
            // `check_payload` has refused entries that do not decode. Skipping one would let replicas diverge.
            Some(Body::Control(bytes)) => Some((
                Control::decode(bytes).expect("every control entry in the log was checked"),
                bytes.len(),
            )),
            _ => None,
        };
        self.apply_to_tables(meta, control.as_ref().map(|(control, _)| control));
        self.queues.apply(meta, control.as_ref().map(|(control, size_bytes)| (control, *size_bytes)));
        control.map(|(control, _)| control)
    }

    /// Begins with the queues of a snapshot. Without a readable one, the next entry shows whether entries were missed.
    pub(super) fn restore_queues(&mut self, snapshot: Option<&[u8]>) {
        self.queues.restore(snapshot.and_then(decode_queues).unwrap_or_default());
    }

    pub(super) fn restore_tables(&mut self, snapshot: Option<&[u8]>) {
        self.keys.restore(snapshot);
        self.ticks = snapshot.and_then(Ticks::decode).unwrap_or_default();
        self.archive.list = snapshot.and_then(ObjectList::decode).unwrap_or_default();
    }

    /// Rebuilds the producer table, the queues and the object list up to the commit index of a recovered replica.
    pub(super) fn recover_state(&mut self, found: &RecoveredReplica) {
        let snapshot = found.snapshot.as_ref().map(|snapshot| &*snapshot.data);
        self.producers = Producers::from_snapshot(snapshot);
        self.queues.restore(stored_queues(found).unwrap_or_default());
        self.restore_tables(snapshot);
        let mut controls = found.producer_replay.controls.iter().map(|bytes| Body::Control(bytes.clone()));
        for meta in &found.producer_replay.entries {
            let body = (meta.kind == EntryKind::Control).then(|| controls.next()).flatten();
            let producer = if mq_types::planted!("producers_not_replayed") { None } else { meta.producer };
            self.apply_to_state(&EntryMeta { producer, ..*meta }, body.as_ref());
        }
        // The last committed entries may be missing too.
        self.producers.reach_commit(found);
        if self.state_index() < found.commit {
            self.archive.list.jump(found.high_watermark);
            self.keys.jump(found.high_watermark);
            self.ticks.jump();
        }
        self.queues.reach(found.commit, found.term_history.term(found.commit).unwrap_or_default());
    }

    /// How many entries a snapshot would spare recovery; `None`: too few.
    pub(crate) fn snapshot_backlog(&self) -> Option<usize> {
        let (unsaved_bytes, tolerated_bytes) = self.queues.unsaved_and_tolerated_bytes();
        let (spared_by_keys, cost_of_keys) = self.keys.spared_and_cost_counts();
        let list_bytes = size_of_val(self.archive.list.finals.as_slice());
        self.producers.snapshot_backlog(
            unsaved_bytes / ORDER_BYTES_PER_ENTRY + spared_by_keys,
            tolerated_bytes / ORDER_BYTES_PER_ENTRY
                + list_bytes / LIST_BYTES_PER_ENTRY
                + cost_of_keys
                + self.ticks.len() / TICKS_PER_ENTRY,
        )
    }

    /// Adds a snapshot to the next write, unless the log is being replaced or given up.
    pub(crate) fn take_snapshot(&mut self, status: &ReplicaStatus, writes: &mut Writes) {
        if !status.is_installing && !writes.is_marking_lost() {
            let data = [
                &*self.producers.save(),
                &self.queues.save(),
                &self.archive.list.encode(),
                &self.keys.save(),
                &self.ticks.encode(),
            ]
            .concat()
            .into();
            self.archive.list.is_unsaved = false;
            self.ticks.is_unsaved = false;
            writes.next_write().snapshot = Some(Snapshot { index: status.applied, data });
        }
    }

    /// Makes sure that the next write, or any later one, may remove the committed records below `end`, and the other
    /// entries that are applied.
    pub(crate) fn ensure_snapshot(&mut self, end: Offset, status: &ReplicaStatus, writes: &mut Writes) {
        let lacks_records =
            !self.producers.is_saved_until(end) && !mq_types::planted!("records_removed_without_snapshot");
        let lacks_entries = self.queues.needs_saving() && !mq_types::planted!("trim_above_the_snapshot");
        let lacks_tables = self.archive.list.is_unsaved || self.keys.needs_saving() || self.ticks.is_unsaved;
        if lacks_records || lacks_entries || lacks_tables {
            self.take_snapshot(status, writes);
        }
    }

    /// Adds a snapshot to the message if that is an install snapshot.
    pub(crate) fn attach_snapshot(&self, message: &mut Message) {
        if let Some(offered) = &mut message.snapshot
            && !mq_types::planted!("install_snapshot_without_producers")
        {
            offered.image = Some(self.encode());
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let list = if mq_types::planted!("install_snapshot_without_objects") {
            Vec::new()
        } else {
            self.archive.list.encode()
        };
        [
            &*self.producers.table().encode(),
            &self.queues.encode(),
            &list,
            &self.keys.table.encode(),
            &self.ticks.encode(),
        ]
        .concat()
        .into()
    }
}

/// Complete and incomplete states.
impl Partition {
    /// Whether the producer table and the queues have seen all entries.
    pub(crate) fn has_complete_state(&self) -> bool {
        self.producers.table().is_complete() && self.queues.state().is_complete()
    }

    /// Whether a leader has served this state although it was incomplete.
    pub(crate) fn was_served_incomplete(&self) -> bool {
        self.producers.table().was_served_incomplete()
    }

    /// The last entry that the state covers. After an install snapshot, the log may not have reached it yet.
    pub(crate) fn state_index(&self) -> Index {
        self.queues.state().index()
    }

    /// The term of the last entry that the state covers.
    pub(crate) fn state_term(&self) -> Term {
        self.queues.state().term()
    }

    pub(super) fn is_state_as_of(&self, index: Index) -> bool {
        self.producers.table().index() == index && self.state_index() == index
    }

    /// A partition that has only the state with which recovery has begun; `None`: that is lost or incomplete.
    pub(crate) fn as_of_snapshot(found: &RecoveredReplica) -> Option<Partition> {
        let data = found.snapshot.as_ref().map(|snapshot| &*snapshot.data);
        Some(Partition::with_state(data, stored_queues(found)?)).filter(Partition::has_complete_state)
    }

    /// A partition that has only the state of this snapshot and the `later` entries; `None`: that is no complete state as
    /// of `applied`.
    pub(super) fn caught_up(snapshot: &[u8], later: &[AppliedEntry], applied: Index) -> Option<Partition> {
        let mut partition = Partition::with_state(Some(snapshot), decode_queues(snapshot)?);
        for (meta, body) in later {
            partition.apply_to_state(meta, body.as_ref());
        }
        let is_complete = partition.has_complete_state() || mq_types::planted!("incomplete_state_offered");
        (is_complete && partition.is_state_as_of(applied)).then_some(partition)
    }

    fn with_state(snapshot: Option<&[u8]>, queues: QueueState) -> Partition {
        let mut partition = Partition::new(Offset(0), Offset(0));
        partition.producers = Producers::from_snapshot(snapshot);
        partition.queues.restore(queues);
        partition.restore_tables(snapshot);
        partition
    }

    /// Applies a committed entry to the list, the keys and the ticks. The queues must not have it yet: their state tells which
    /// entries all of them cover.
    fn apply_to_tables(&mut self, meta: &EntryMeta, control: Option<&Control>) {
        let (state, list) = (self.queues.state(), &mut self.archive.list);
        if state.covers(meta) {
            return;
        }
        if meta.index != state.index().next() {
            list.jump(meta.base_offset);
            self.keys.jump(meta.base_offset);
            self.ticks.jump();
        }
        self.keys.apply(meta, control);
        self.ticks.apply(meta, if let Some(Control::Tick(tick)) = control { Some(tick) } else { None });
        match control {
            Some(Control::SetLogStart { offset }) => list.trim(*offset),
            Some(Control::Objects(entry)) => {
                let change = entry.change.as_ref().expect("unknown changes do not decode");
                if matches!(change, Change::Replace(_)) && !state.is_complete() && !list.was_replaced {
                    list.expired_below = meta.base_offset; // the entries that were missed may have raised it
                }
                if let Change::Seal(seal) = change
                    && list.accepts(seal)
                {
                    self.queues.load(seal);
                    self.keys.load(&seal.keys);
                    self.ticks.load(&seal.ticks);
                }
                list.apply(change, meta.term);
            }
            Some(
                Control::Queues(_) | Control::Keys(_) | Control::Tick(_) | Control::ForgetProducers { .. },
            )
            | None => {}
        }
    }
}

/// The queues with which recovery begins; `None`: they are lost.
fn stored_queues(found: &RecoveredReplica) -> Option<QueueState> {
    let stored = found.snapshot.as_ref().and_then(|snapshot| decode_queues(&snapshot.data));
    // Without a snapshot, trimmed records show that there was one, and that it is lost.
    let had_none = found.start.base_offset == Offset(0) && !found.producer_replay.has_lost_snapshot;
    let stored = stored.or_else(|| had_none.then(QueueState::default));
    stored.map(|state| state.trimmed_to(found.start))
}

fn decode_queues(snapshot: &[u8]) -> Option<QueueState> {
    ObjectList::decode(snapshot).filter(|_| KeyTable::can_decode(snapshot))?;
    Ticks::decode(snapshot)?;
    let table = ProducerTable::decode(snapshot)?;
    QueueState::decode(snapshot, table.index(), table.term())
}

/// Refuses a peer's install snapshot if it cannot be used.
pub(super) fn check_payload(message: &Message) -> Result<(), String> {
    let Some(data) = message.snapshot.as_ref().and_then(|offered| offered.image.as_ref()) else {
        return Ok(());
    };
    match ProducerTable::decode(data).filter(|table| table.term() <= message.term) {
        Some(_) if decode_queues(data).is_some() => Ok(()),
        Some(_) => Err("the install snapshot has no valid queues".to_owned()),
        None => Err("the install snapshot has no valid producer table".to_owned()),
    }
}
