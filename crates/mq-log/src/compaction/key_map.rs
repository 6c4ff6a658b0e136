//! The newest offset of each key in the dirty part of a log, in a fixed amount of memory.
//!
//! A key is stored as a hash of 128 bits. If two keys had the same hash, the records of one would delete those of the
//! other. So the hash is SipHash with secrets that are drawn for each pass: a client cannot search for collisions.

use mq_types::Offset;
use mq_types::sip_hash::sip_hash;

/// The two halves of a hash, and the offset plus one. All zeros: the slot is free.
type Slot = [u64; 3];

/// A hash table with linear probing, filled to at most three quarters.
pub(super) struct KeyMap {
    secrets: [[u8; 16]; 2],
    slots: Vec<Slot>,
    /// How many more keys fit in.
    free_count: usize,
}

impl KeyMap {
    /// A map for `keys_count` keys, or for as many as fit into `bytes_max`, but at least one.
    pub(super) fn new(keys_count: u64, bytes_max: usize, secrets: [[u8; 16]; 2]) -> KeyMap {
        let slots_count =
            keys_count.saturating_mul(2).min((bytes_max / size_of::<Slot>()) as u64).max(2) as usize;
        KeyMap { secrets, slots: vec![[0; 3]; slots_count], free_count: slots_count * 3 / 4 }
    }

    /// Sets the newest offset of a key. Returns false if the key is new and the map is full.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        let (at, [high, low]) = self.find(key);
        if self.slots[at][2] == 0 {
            let Some(free_count) = self.free_count.checked_sub(1) else { return false };
            self.free_count = free_count;
        }
        self.slots[at] = [high, low, offset.0 + 1];
        true
    }

    /// Whether the key has a record after this offset.
    pub(super) fn has_newer(&self, key: &[u8], offset: Offset) -> bool {
        self.slots[self.find(key).0][2] > offset.0 + 1
    }

    /// The slot that the key has or would get, and the key's hash.
    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let key = if mq_types::planted!("keys_collide") { &key[key.len().min(1)..] } else { key };
        let hash = self.secrets.map(|secret| sip_hash(u128::from_le_bytes(secret), [key]));
        let mut at = (hash[0] % self.slots.len() as u64) as usize;
        while self.slots[at][2] != 0 && self.slots[at][..2] != hash {
            at = (at + 1) % self.slots.len();
        }
        (at, hash)
    }
}
