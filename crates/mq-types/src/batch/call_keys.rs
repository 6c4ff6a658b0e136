//! The idempotency keys of the calls that share a batch.
//!
//! Brokers send and store a key as 20 bytes, little endian:
//!
//! ```text
//! 0 hash u64 · 8 hash u32 · 12 digest u32 · 16 record count u32
//! ```

use bytes::{Buf, BufMut};

/// Stands for a user's idempotency key, and for the place in its call at which some records begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed(4))]
pub struct KeyHash {
    /// The first 64 bits.
    pub high: u64,
    /// The other 32 bits.
    pub low: u32,
}

/// Consecutive records of one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallKey {
    /// Finds the records again.
    pub hash: KeyHash,
    /// A hash of the whole call, which tells a repeat from a reused key.
    pub digest: u32,
    /// The number of records.
    pub record_count: u32,
}

impl CallKey {
    /// The size of an encoded key.
    pub const BYTES: usize = 20;

    /// Appends the encoded key.
    pub fn put(self, buffer: &mut impl BufMut) {
        buffer.put_u64_le(self.hash.high);
        buffer.put_u32_le(self.hash.low);
        buffer.put_u32_le(self.digest);
        buffer.put_u32_le(self.record_count);
    }

    /// Takes an encoded key from the buffer, which must have one.
    pub fn get(buffer: &mut impl Buf) -> CallKey {
        let hash = KeyHash { high: buffer.get_u64_le(), low: buffer.get_u32_le() };
        CallKey { hash, digest: buffer.get_u32_le(), record_count: buffer.get_u32_le() }
    }

    /// Encodes keys one after another.
    pub fn encode_all(keys: &[CallKey]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(keys.len() * CallKey::BYTES);
        keys.iter().for_each(|key| key.put(&mut bytes));
        bytes
    }

    /// Decodes the result of [`CallKey::encode_all`]; `None`: the last key is incomplete.
    pub fn decode_all(bytes: &[u8]) -> Option<impl Iterator<Item = CallKey> + Clone> {
        let (keys, rest) = bytes.as_chunks::<{ CallKey::BYTES }>();
        rest.is_empty().then(|| keys.iter().map(|key| CallKey::get(&mut key.as_slice())))
    }
}

/// The keys of all records of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallKeys {
    /// In the order of their records.
    pub keys: Vec<CallKey>,
    /// The number of partitions by which the records were routed; 0: their callers have named the partition.
    pub partition_count: u32,
    /// Not empty: the records are jobs with names, and have no `keys`. The bytes are those of the message `NewJobs`.
    pub jobs: Vec<u8>,
}

impl CallKeys {
    /// How many records the keys stand for.
    pub fn record_count(&self) -> u64 {
        self.keys.iter().map(|key| u64::from(key.record_count)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_stored_bytes() {
        let key = CallKey { hash: KeyHash { high: 1, low: 2 }, digest: 3, record_count: 4 };
        let bytes = CallKey::encode_all(&[key]);
        assert_eq!(bytes, [1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0]);
        assert_eq!(Vec::from_iter(CallKey::decode_all(&bytes).unwrap()), [key]);
        assert!(CallKey::decode_all(&bytes[1..]).is_none());
    }
}
