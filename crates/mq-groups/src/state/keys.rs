//! The idempotency keys of a coordinator, each with its call. Only facts change them.

use mq_model::groups::facts::{Fact, KeyClock};
use mq_model::groups::keys::{KeyId, KeyedCall, Plan};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The memory that a key is charged with, besides its user and its plan.
const KEY_BYTES: usize = 128;
const ROUTE_BYTES: usize = 32;
const BATCH_BYTES: usize = 16;

#[derive(Clone, Default)]
pub(crate) struct Keys {
    /// The calls are kept encoded, which takes a third of the memory.
    calls: BTreeMap<KeyId, Box<[u8]>>,
    /// By [`KeyedCall::claimed_at_ms`].
    by_age: BTreeSet<(u64, KeyId)>,
    /// The memory that each user holds. No entry is 0.
    by_user: BTreeMap<String, usize>,
    pub(crate) size_bytes: usize,
    /// The latest time that any fact has.
    pub(crate) clock_ms: u64,
}

impl Keys {
    pub(crate) fn get(&self, key: KeyId) -> Option<KeyedCall> {
        self.calls.get(&key).map(|encoded| decode(encoded))
    }

    /// When the oldest key was claimed.
    pub(crate) fn oldest_ms(&self) -> Option<u64> {
        self.by_age.first().map(|(at_ms, _)| *at_ms)
    }

    pub(crate) fn held_by(&self, user: &str) -> usize {
        self.by_user.get(user).copied().unwrap_or(0)
    }

    pub(crate) fn by_user(&self) -> impl Iterator<Item = (&str, usize)> {
        self.by_user.iter().map(|(user, bytes)| (user.as_str(), *bytes))
    }

    /// Stores a fact. Returns false if the fact is not about keys.
    pub(crate) fn apply(&mut self, fact: &Fact) -> bool {
        match fact {
            Fact::KeyedCall(call) => self.insert(call),
            Fact::KeyForgotten(key) => self.remove(*key),
            Fact::KeyClock(clock) => self.advance(*clock),
            _ => return false,
        }
        assert_eq!(self.calls.len(), self.by_age.len(), "each key expires once");
        assert_eq!(self.calls.is_empty(), self.size_bytes == 0, "a key frees what it was charged");
        true
    }

    /// The facts that build this state from nothing. A coordinator that has never had a key has none, so that its snapshot
    /// stays readable below level 11.
    pub(crate) fn facts(&self) -> impl Iterator<Item = Fact> {
        let clock = KeyClock { now_ms: self.clock_ms, expired_before_ms: 0 };
        let clock = (self.clock_ms > 0).then_some(Fact::KeyClock(clock));
        let calls = self.calls.values().map(|encoded| Fact::KeyedCall(Box::new(decode(encoded))));
        let calls = calls.filter(|_| !mq_types::planted!("snapshot_without_keys"));
        clock.into_iter().chain(calls)
    }

    fn insert(&mut self, call: &KeyedCall) {
        self.remove(call.key);

        let bytes = key_bytes(&call.user, &call.plan);
        self.size_bytes += bytes;
        *self.by_user.entry(call.user.clone()).or_default() += bytes;

        self.clock_ms = self.clock_ms.max(call.claimed_at_ms);
        self.by_age.insert((call.claimed_at_ms, call.key));
        self.calls.insert(call.key, call.encode_to_vec().into());
    }

    fn remove(&mut self, key: KeyId) {
        let Some(encoded) = self.calls.remove(&key) else { return };
        let call = decode(&encoded);
        self.by_age.remove(&(call.claimed_at_ms, key));

        let bytes = key_bytes(&call.user, &call.plan);
        self.size_bytes -= bytes;
        let held = self.by_user.get_mut(&call.user).expect("each key counts for its user");
        *held -= bytes;
        if *held == 0 {
            self.by_user.remove(&call.user);
        }
    }

    fn advance(&mut self, clock: KeyClock) {
        self.clock_ms = self.clock_ms.max(clock.now_ms);
        while let Some(&(at_ms, key)) = self.by_age.first()
            && at_ms < clock.expired_before_ms
        {
            self.remove(key);
        }
    }
}

/// The memory that a key is charged with. It does not change when batches get their offsets.
pub(crate) fn key_bytes(user: &str, plan: &Plan) -> usize {
    KEY_BYTES + user.len() + plan.routes.len() * ROUTE_BYTES + plan.batches.len() * BATCH_BYTES
}

fn decode(encoded: &[u8]) -> KeyedCall {
    KeyedCall::decode(encoded).expect("this process has encoded the call")
}
