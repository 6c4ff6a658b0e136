//! SipHash-2-4, for hashes that need a secret key or must be the same in every version.

use siphasher::sip::SipHasher24;
use std::hash::Hasher;

/// The hash of the concatenated `parts`. Must never change, because brokers of different versions compare its results.
pub fn sip_hash(key: u128, parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut hasher = SipHasher24::new_with_keys(key as u64, (key >> 64) as u64);
    parts.into_iter().for_each(|part| hasher.write(part.as_ref()));
    hasher.finish()
}
