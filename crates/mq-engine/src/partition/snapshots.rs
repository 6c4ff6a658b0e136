//! The snapshots of a partition: its producer table and its queues, as of the same entry.
//!
//! After a restart both are rebuilt from the snapshot, and from the headers and control entries after it. So entries may
//! leave the log only together with a snapshot that covers them. All other snapshots only shorten recovery.

use super::{Control, Partition, ProducerTable, ReplicaStatus};
use crate::queues::QueueState;
use crate::writes::Writes;
use bytes::Bytes;
use mq_types::persist::{RecoveredReplica, Snapshot};
use mq_types::{Body, EntryKind, EntryMeta, Message, Offset};

/// How many bytes of the queues' orders take as long to recover as one entry, and of their state to store.
const ORDER_BYTES_PER_ENTRY: usize = 64;
const STATE_BYTES_PER_ENTRY: usize = 1_024;

impl Partition {
    /// Applies a committed entry to the queues. Returns its content if it is a control entry.
    pub(super) fn apply_to_queues(&mut self, meta: &EntryMeta, body: Option<&Body>) -> Option<Control> {
        let control = match body {
            // `check_payload` has refused entries that do not decode. Skipping one would let replicas diverge.
            Some(Body::Control(bytes)) => Some((
                Control::decode(bytes).expect("every control entry in the log was checked"),
                bytes.len(),
            )),
            _ => None,
        };
        self.queues.apply(meta, control.as_ref().map(|(control, size_bytes)| (control, *size_bytes)));
        control.map(|(control, _)| control)
    }

    /// Begins with the queues of a snapshot. Without a readable one, the next entry shows whether entries were missed.
    pub(super) fn restore_queues(&mut self, snapshot: Option<&[u8]>) {
        self.queues.restore(snapshot.and_then(decode_queues).unwrap_or_default());
    }

    /// Rebuilds the queues up to the commit index of a recovered replica.
    pub(super) fn recover_queues(&mut self, found: &RecoveredReplica) {
        let stored = found.snapshot.as_ref().and_then(|snapshot| decode_queues(&snapshot.data));
        // Without a snapshot, trimmed records show that there was one, and that it is lost.
        let stored = stored.or_else(|| (found.start.base_offset == Offset(0)).then(QueueState::default));
        self.queues.restore(stored.map(|state| state.trimmed_to(found.start)).unwrap_or_default());
        let mut controls = found.producer_replay.controls.iter().map(|bytes| Body::Control(bytes.clone()));
        for meta in &found.producer_replay.entries {
            let body = (meta.kind == EntryKind::Control).then(|| controls.next()).flatten();
            self.apply_to_queues(meta, body.as_ref());
        }
        // The last committed entries may be missing too.
        self.queues.reach(found.commit, found.term_history.term(found.commit).unwrap_or_default());
    }

    /// How many entries a snapshot would spare recovery; `None`: too few.
    pub(crate) fn snapshot_backlog(&self) -> Option<usize> {
        let (unsaved_bytes, size_bytes) = self.queues.unsaved_and_size_bytes();
        self.producers
            .snapshot_backlog(unsaved_bytes / ORDER_BYTES_PER_ENTRY, size_bytes / STATE_BYTES_PER_ENTRY)
    }

    /// Adds a snapshot to the next write, unless the log is being replaced or given up.
    pub(crate) fn take_snapshot(&mut self, status: &ReplicaStatus, writes: &mut Writes) {
        if !status.is_installing && !writes.is_marking_lost() {
            let data = joined(&self.producers.save(), &self.queues.save());
            writes.next_write().snapshot = Some(Snapshot { index: status.applied, data });
        }
    }

    /// Makes sure that the next write, or any later one, may remove the committed records below `end`, and the other
    /// entries that are applied.
    pub(crate) fn ensure_snapshot(&mut self, end: Offset, status: &ReplicaStatus, writes: &mut Writes) {
        let lacks_records =
            !self.producers.is_saved_until(end) && !mq_types::planted!("records_removed_without_snapshot");
        let lacks_entries = self.queues.needs_saving() && !mq_types::planted!("trim_above_the_snapshot");
        if lacks_records || lacks_entries {
            self.take_snapshot(status, writes);
        }
    }

    /// Adds a snapshot to the message if that is an install snapshot.
    pub(crate) fn attach_snapshot(&self, message: &mut Message) {
        if let Some(offered) = &mut message.snapshot
            && !mq_types::planted!("install_snapshot_without_producers")
        {
            offered.image = Some(joined(&self.producers.table().encode(), &self.queues.encode()));
        }
    }
}

fn joined(table: &[u8], queues: &[u8]) -> Bytes {
    [table, queues].concat().into()
}

fn decode_queues(snapshot: &[u8]) -> Option<QueueState> {
    let table = ProducerTable::decode(snapshot)?;
    QueueState::decode(snapshot, table.index(), table.term())
}

/// Refuses a peer's install snapshot if it cannot be used.
pub(super) fn check_payload(message: &Message) -> Result<(), String> {
    let Some(data) = message.snapshot.as_ref().and_then(|offered| offered.image.as_ref()) else {
        return Ok(());
    };
    match ProducerTable::decode(data).filter(|table| table.term() <= message.term) {
        Some(table) if QueueState::decode(data, table.index(), table.term()).is_some() => Ok(()),
        Some(_) => Err("the install snapshot has no valid queues".to_owned()),
        None => Err("the install snapshot has no valid producer table".to_owned()),
    }
}
