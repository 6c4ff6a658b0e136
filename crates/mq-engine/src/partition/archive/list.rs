//! The *object list* of a partition: replicated state that control entries change, and that is a part of its snapshots.

use bytes::Bytes;
use mq_model::archive::{Change, Listed, Object, Objects, Seal};
use mq_model::store::archive::ObjectList as ListWire;
use mq_types::{Offset, Term, planted};
use prost::Message;
use std::sync::Arc;

/// Both kinds of objects ascend. They leave a hole only after the list was lost.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ObjectList {
    pub(crate) finals: Arc<Vec<Object>>,
    /// All end above the final objects, and the first may begin inside them.
    pub(crate) partials: Vec<Object>,
    /// The aborted transactions below this offset may be forgotten, so only final objects can tell them. Differs between
    /// replicas, and goes wherever the producer table goes.
    pub(crate) evicted_below: Offset,
    /// The latest append time in the last final object that was trimmed.
    pub(crate) dropped_at_ms: i64,
    pub(crate) is_sealed: bool,
    /// Whether the list was replaced since the replica has last missed entries, and so is whole again.
    pub(crate) was_replaced: bool,
    /// Whether a leader has found the topic tiered and all objects good. Brokers learn of configs at different times, so only
    /// this tells a replica that no leader is going to empty the list, and that it may evict.
    pub(crate) is_pinned: bool,
    /// While the cluster has an archive, no replica removes a tombstone or a marker from this offset on.
    pub(crate) expired_below: Offset,
    /// A leader whose metadata has a lower revision may not know of a hand-over, and accepts no writes.
    pub(crate) fenced_revision: u64,
    /// The last step of a standby that has sealed the partition; `u64::MAX` after the promotion.
    pub(crate) sealed_step: u64,
    /// See [`Seal::group_offsets`].
    pub(crate) group_offsets: Bytes,
    /// Whether the list has changed since the last snapshot.
    pub(crate) is_unsaved: bool,
}

impl ObjectList {
    pub(crate) fn is_empty(&self) -> bool {
        self.finals.is_empty() && self.partials.is_empty()
    }

    pub(crate) fn final_end(&self) -> Offset {
        Offset(self.finals.last().map_or(0, |last| last.end_offset))
    }

    pub(crate) fn end(&self) -> Offset {
        self.partials.last().map_or(self.final_end(), |last| Offset(last.end_offset))
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &Object> {
        self.finals.iter().chain(&self.partials)
    }

    /// The final objects that end above this offset.
    pub(crate) fn finals_from(&self, offset: Offset) -> &[Object] {
        &self.finals[self.finals.partition_point(|object| object.end_offset <= offset.0)..]
    }

    /// How far final objects cover all offsets from this one on.
    pub(crate) fn covered_from(&self, offset: Offset) -> Offset {
        let later = self.finals_from(offset);
        let extend = |end, next: &Object| if next.base_offset <= end { next.end_offset } else { end };
        Offset(later.iter().fold(offset.0, extend))
    }

    /// The final objects of a list that has lost some, given those that were `found` in the store.
    ///
    /// For what the log still has, the store may have objects from before an operator's cut. So there the objects count that
    /// the log has added. They must stay, since another replica may have evicted more than this one.
    pub(crate) fn completed_by(&self, mut found: Vec<Object>, evicted_below: Offset) -> Vec<Object> {
        let local = self.finals_from(evicted_below);
        let known = local.chunk_by(|object, next| object.end_offset == next.base_offset).next_back();
        let known = known.unwrap_or_default();
        Object::truncate(&mut found, known.first().map_or(evicted_below, |first| Offset(first.base_offset)));
        found.extend(known);
        found
    }

    /// Applies an entry of this term.
    pub(crate) fn apply(&mut self, change: &Change, term: Term) {
        self.is_unsaved = true;
        match change {
            // The collector relies on this: no object of an earlier term is ever added.
            Change::Add(Listed { object, .. }) if object.name.term != term.0 => {}
            Change::Add(Listed { object, log_start }) => {
                self.add(*object);
                self.trim(Offset(*log_start));
            }
            Change::Replace(Objects { objects }) => self.replace(objects),
            Change::Seal(seal) if !self.accepts(seal) => {}
            Change::Seal(seal) if seal.step > 0 => {
                self.sealed_step = seal.step;
                // A copy, because the entry may share its buffer with batches.
                self.group_offsets = Bytes::copy_from_slice(&seal.group_offsets);
            }
            Change::Seal(seal) => {
                self.replace(&seal.finals);
                self.is_sealed = true;
            }
            Change::Pin(()) => self.is_pinned = true,
            Change::Expire(offset) => self.expired_below = self.expired_below.max(Offset(*offset)),
            Change::Fence(revision) => self.fenced_revision = self.fenced_revision.max(*revision),
            Change::Promote(()) => self.sealed_step = u64::MAX,
        }
    }

    /// Whether a seal counts. A late one would replace newer queues.
    pub(crate) fn accepts(&self, seal: &Seal) -> bool {
        if seal.step == 0 { !self.is_sealed } else { seal.step > self.sealed_step }
    }

    fn add(&mut self, object: Object) {
        let list = if object.is_final { Arc::make_mut(&mut self.finals) } else { &mut self.partials };
        if list.last().is_none_or(|last| last.end_offset <= object.base_offset) {
            list.push(object);
        } else if let Some(same) = list.iter_mut().find(|old| old.offsets() == object.offsets()) {
            *same = object;
        }
        let final_end = self.final_end();
        self.partials.retain(|partial| partial.end_offset > final_end.0);
    }

    fn replace(&mut self, finals: &[Object]) {
        self.finals = Arc::new(finals.to_vec());
        self.partials.clear();
        self.was_replaced = true;
        self.is_pinned = false; // a replica that has lost its list may have missed the pin, so all wait for a new one
    }

    /// Drops the objects that have no offset from the log start on.
    pub(crate) fn trim(&mut self, log_start: Offset) {
        let is_gone = |object: &Object| object.end_offset <= log_start.0;
        let (finals_count, partials_count) =
            (self.finals.partition_point(is_gone), self.partials.partition_point(is_gone));
        if finals_count > 0 {
            self.dropped_at_ms = self.finals[finals_count - 1].latest_appended_at_ms;
            Arc::make_mut(&mut self.finals).drain(..finals_count);
        }
        self.partials.drain(..partials_count);
        self.is_unsaved |= finals_count + partials_count > 0;
    }

    /// The log goes on at this offset, after entries that corruption has hidden or that an operator has cut off.
    pub(crate) fn jump(&mut self, next_offset: Offset) {
        self.is_unsaved |= self.was_replaced || !self.is_empty();
        self.was_replaced = false;
        self.evicted_below = self.evicted_below.min(next_offset);
        self.expired_below = self.expired_below.min(next_offset);
        Object::truncate(Arc::make_mut(&mut self.finals), next_offset);
        Object::truncate(&mut self.partials, next_offset);
    }

    /// The bytes to append to a snapshot. A partition that has never had objects adds none.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let finals = if planted!("snapshot_without_objects") { Vec::new() } else { self.finals.to_vec() };
        let wire = ListWire {
            finals,
            partials: self.partials.clone(),
            evicted_below: self.evicted_below.0,
            dropped_at_ms: self.dropped_at_ms,
            is_sealed: self.is_sealed,
            was_replaced: self.was_replaced,
            is_pinned: self.is_pinned,
            expired_below: self.expired_below.0,
            fenced_revision: self.fenced_revision,
            sealed_step: self.sealed_step,
            group_offsets: self.group_offsets.clone(),
        };
        wire.encode_to_vec()
    }

    /// The list in a snapshot; `None` if this version cannot have written it.
    pub(crate) fn decode(snapshot: &[u8]) -> Option<ObjectList> {
        let wire = ListWire::decode(snapshot).ok()?;
        Some(ObjectList {
            finals: Arc::new(wire.finals),
            partials: wire.partials,
            evicted_below: Offset(wire.evicted_below),
            dropped_at_ms: wire.dropped_at_ms,
            is_sealed: wire.is_sealed,
            was_replaced: wire.was_replaced,
            is_pinned: wire.is_pinned,
            expired_below: Offset(wire.expired_below),
            fenced_revision: wire.fenced_revision,
            sealed_step: wire.sealed_step,
            group_offsets: wire.group_offsets,
            is_unsaved: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objects(ranges: &[(u64, u64)]) -> Vec<Object> {
        let object = |&(base_offset, end_offset)| Object { base_offset, end_offset, ..Object::default() };
        ranges.iter().map(object).collect()
    }

    #[test]
    fn a_rebuilt_list_keeps_what_only_other_replicas_have_evicted() {
        let found = objects(&[(0, 10), (10, 20), (20, 30), (30, 40), (40, 50)]);
        for (known, expected) in [
            (&[][..], &[(0, 10), (10, 15)][..]),
            (&[(0, 10)], &[(0, 10), (10, 15)]),
            (&[(10, 20), (20, 25)], &[(0, 10), (10, 20), (20, 25)]),
            (&[(10, 20), (30, 40)], &[(0, 10), (10, 20), (20, 30), (30, 40)]),
        ] {
            let list = ObjectList { finals: objects(known).into(), ..ObjectList::default() };
            assert_eq!(list.completed_by(found.clone(), Offset(15)), objects(expected), "{known:?}");
        }
    }
}
