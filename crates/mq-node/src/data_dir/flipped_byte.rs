//! Corrects one flipped byte in a small file that has a CRC-32.
//!
//! `broker.meta`, `roster` and `clock` say what only this broker knows, so no peer can refill them. Their checksums are
//! enough to find the byte: within 145,212 bytes, no two changes of one byte give the same CRC-32. So of all files that
//! differ from the damaged one in one byte, only the original verifies. A second copy would do less, since an older
//! build leaves it stale, and a stale `roster` or `broker.meta` must never be believed.
//!
//! Heavier damage passes for one byte with a chance of 255 × the file's size / 2³²: one in 80,000 for a `roster` of
//! 200 bytes. Otherwise the file stays damaged.

use std::path::Path;

/// The largest file that is corrected, since each try reads all of it. The `roster` of 100 brokers is smaller.
const FILE_BYTES_MAX: usize = 16 << 10;

/// The checksum of `broker.meta` and of `clock`: of all bytes but its own four.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..12]);
    hasher.update(&bytes[16..]);
    hasher.finalize()
}

/// Finds the change of one byte after which `decode` accepts the damaged `bytes` of `file`, and returns what `decode`
/// makes of them. `decode` must verify a CRC-32 of all bytes. The caller writes the file again.
pub(crate) fn correct<T>(file: &Path, bytes: &[u8], decode: impl Fn(&[u8]) -> Option<T>) -> Option<T> {
    if bytes.len() > FILE_BYTES_MAX {
        return None;
    }
    let mut tried = bytes.to_vec();
    for (position, found) in bytes.iter().enumerate() {
        for flipped_bits in 1..=u8::MAX {
            tried[position] = found ^ flipped_bits;
            if let Some(decoded) = decode(&tried) {
                tracing::warn!(file = %file.display(), position, "corrected a flipped byte; check the disk");
                return Some(decoded);
            }
        }
        tried[position] = *found;
    }
    None
}
