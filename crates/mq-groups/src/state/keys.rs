//! The idempotency keys of a coordinator, each with its call. Only facts change them.
//!
//! Most calls have one batch, and move to the much smaller `packed` table when they are complete.

mod packed;
mod shapes;

use mq_model::groups::facts::{Fact, KeyClock, KeyStored};
use mq_model::groups::keys::{KeyId, KeyedCall};
use packed::PackedTable;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The memory that a key is charged with until it is packed, besides its user and its plan.
const KEY_BYTES: usize = 128;
const ROUTE_BYTES: usize = 32;
const BATCH_BYTES: usize = 16;
/// For each other key that a call names.
const LINK_BYTES: usize = 20;

#[derive(Clone, Default)]
pub(crate) struct Keys {
    /// The calls that are not packed. They are kept encoded, which takes a third of the memory.
    calls: BTreeMap<KeyId, Box<[u8]>>,
    /// The keys of `calls`, by [`KeyedCall::claimed_at_ms`].
    by_age: BTreeSet<(u64, KeyId)>,
    packed: PackedTable,
    held: Held,
    /// The latest time that any fact has.
    pub(crate) clock_ms: u64,
    /// See [`KeyClock::closed_at_ms`].
    pub(crate) closed_at_ms: u64,
}

/// The memory of all keys.
#[derive(Clone, Default)]
struct Held {
    /// No entry is 0.
    by_user: BTreeMap<String, usize>,
    size_bytes: usize,
}

impl Held {
    fn charge(&mut self, user: &str, bytes: usize) {
        self.size_bytes += bytes;
        match self.by_user.get_mut(user) {
            Some(held) => *held += bytes,
            None => _ = self.by_user.insert(user.to_owned(), bytes),
        }
    }

    fn free(&mut self, user: &str, bytes: usize) {
        self.size_bytes -= bytes;
        let held = self.by_user.get_mut(user).expect("each key counts for its user");
        *held -= bytes;
        if *held == 0 {
            self.by_user.remove(user);
        }
    }
}

impl Keys {
    pub(crate) fn get(&self, key: KeyId) -> Option<KeyedCall> {
        self.calls.get(&key).map(|encoded| decode(encoded)).or_else(|| self.packed.get(key))
    }

    /// When the window of the oldest key began.
    pub(crate) fn oldest_ms(&self) -> Option<u64> {
        self.by_age.first().map(|(at_ms, _)| *at_ms).into_iter().chain(self.packed.oldest_ms()).min()
    }

    /// See [`mq_model::groups::keys::KeyStatus::is_drained`].
    pub(crate) fn is_drained(&self) -> bool {
        let has_earlier_call = self.by_age.first().is_some_and(|(at_ms, _)| *at_ms <= self.closed_at_ms);
        self.closed_at_ms > 0 && !has_earlier_call && self.packed.len() == 0
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.held.size_bytes
    }

    /// The memory that a call would take once it is packed; `None`: it cannot be.
    pub(crate) fn packed_bytes(&self, call: &KeyedCall) -> Option<usize> {
        self.packed.growth_bytes(call)
    }

    pub(crate) fn held_by(&self, user: &str) -> usize {
        self.held.by_user.get(user).copied().unwrap_or(0)
    }

    pub(crate) fn by_user(&self) -> impl Iterator<Item = (&str, usize)> {
        self.held.by_user.iter().map(|(user, bytes)| (user.as_str(), *bytes))
    }

    /// Stores a fact. Returns false if the fact is not about keys.
    pub(crate) fn apply(&mut self, fact: &Fact) -> bool {
        match fact {
            Fact::KeyedCall(call) => self.insert(call),
            Fact::KeyForgotten(key) => drop(self.remove(*key)),
            Fact::KeyClock(clock) => self.advance(*clock),
            Fact::KeyStored(stored) => self.complete(*stored),
            Fact::PackedKeys(saved) => self.packed.load(saved, |user, bytes| self.held.charge(user, bytes)),
            _ => return false,
        }
        assert_eq!(self.calls.len(), self.by_age.len(), "each key expires once");
        let is_empty = self.calls.is_empty() && self.packed.len() == 0;
        assert_eq!(is_empty, self.size_bytes() == 0, "a key frees what it was charged");
        true
    }

    /// The facts that build this state from nothing. A snapshot has only the kinds of facts that the log has had, so it stays
    /// readable at the cluster's level.
    pub(crate) fn facts(&self) -> impl Iterator<Item = Fact> {
        let clock = KeyClock { now_ms: self.clock_ms, expired_before_ms: 0, closed_at_ms: self.closed_at_ms };
        let clock = (self.clock_ms > 0).then_some(Fact::KeyClock(clock));
        let calls = self.calls.values().map(|encoded| Fact::KeyedCall(Box::new(decode(encoded))));
        let calls = calls.filter(|_| !mq_types::planted!("snapshot_without_keys"));
        let packed = self.packed.save().filter(|_| !mq_types::planted!("snapshot_without_packed_keys"));
        clock.into_iter().chain(calls).chain(packed.map(|saved| Fact::PackedKeys(Box::new(saved))))
    }

    fn insert(&mut self, call: &KeyedCall) {
        self.remove(call.key);
        self.held.charge(&call.user, key_bytes(call));
        self.clock_ms = self.clock_ms.max(call.claimed_at_ms);
        self.by_age.insert((call.claimed_at_ms, call.key));
        self.calls.insert(call.key, call.encode_to_vec().into());
    }

    fn remove(&mut self, key: KeyId) -> Option<KeyedCall> {
        let call = decode(&self.calls.remove(&key)?);
        self.by_age.remove(&(call.claimed_at_ms, key));
        self.held.free(&call.user, key_bytes(&call));
        Some(call)
    }

    fn complete(&mut self, KeyStored { key, base_offset }: KeyStored) {
        let Some(mut call) = self.remove(key) else { return };
        if let Some(bytes) = self.packed.add(&call, base_offset, self.clock_ms) {
            return self.held.charge(&call.user, bytes);
        }

        if let Some(batch) = call.plan.batches.first_mut() {
            batch.base_offset = Some(base_offset);
        }
        self.insert(&KeyedCall { producer: None, is_complete: true, ..call });
    }

    fn advance(&mut self, clock: KeyClock) {
        self.clock_ms = self.clock_ms.max(clock.now_ms);
        self.closed_at_ms = self.closed_at_ms.max(clock.closed_at_ms);
        while let Some(&(at_ms, key)) = self.by_age.first()
            && at_ms < clock.expired_before_ms
        {
            self.remove(key);
        }
        self.packed.expire(clock.expired_before_ms, |user, bytes| self.held.free(user, bytes));
    }
}

/// The memory that a key is charged with until it is packed. It does not change when batches get their offsets.
pub(crate) fn key_bytes(KeyedCall { user, plan, shared_in, members, .. }: &KeyedCall) -> usize {
    let plan_bytes = plan.routes.len() * ROUTE_BYTES + plan.batches.len() * BATCH_BYTES;
    KEY_BYTES + user.len() + plan_bytes + (usize::from(shared_in.is_some()) + members.len()) * LINK_BYTES
}

fn decode(encoded: &[u8]) -> KeyedCall {
    KeyedCall::decode(encoded).expect("this process has encoded the call")
}
