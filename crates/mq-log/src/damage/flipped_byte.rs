//! Locates one flipped byte in the part of a frame that its CRC-32 covers.
//!
//! No two changes of one byte give such a short frame the same checksum, so the result is exact if only one byte has
//! changed. Heavier damage passes for one byte with a chance of 255 × the size / 2³², which is one in 130,000 for the
//! headers of a batch. So callers check the result against other evidence, and never take an entry's payload from it.

use crate::format::frame::{self, ChecksumSeed, FrameHeader, HEADER_BYTES, KIND_AT, LEN_AT, read_u32};

/// The most bytes in which a flipped one is searched, frame header included.
pub(crate) const SEARCHED_BYTES_MAX: usize = 4 << 10;

const CHECKSUM_BYTES: usize = 4;
/// The polynomial of CRC-32, reflected.
const POLYNOMIAL: u32 = 0xEDB8_8320;

/// The beginning of a frame as it was written.
pub(crate) struct Restored {
    pub(crate) header: FrameHeader,
    /// The frame header, and the part of the payload that its checksum covers.
    pub(crate) bytes: Vec<u8>,
}

/// Restores the frame with which `stored` begins; `None` if more than one byte would have to change.
pub(crate) fn restore(stored: &[u8], seed: &ChecksumSeed) -> Option<Restored> {
    let covered = stored.get(..HEADER_BYTES + frame::stored_covered_bytes(stored.first_chunk()?));
    let located = covered.and_then(|covered| verify(&flip_back(covered, seed)?, seed));
    located.or_else(|| restore_extent(stored, seed))
}

/// Restores a frame whose length or kind has changed. These fields say what the checksum covers, so every value is
/// tried.
pub(crate) fn restore_extent(stored: &[u8], seed: &ChecksumSeed) -> Option<Restored> {
    let mut tried = stored.to_vec();
    for at in (LEN_AT..LEN_AT + size_of::<u32>()).chain([KIND_AT]) {
        let found = *stored.get(at)?;
        for flipped_bits in 1..=u8::MAX {
            tried[at] = found ^ flipped_bits;
            if let Some(restored) = verify(&tried, seed) {
                return Some(restored);
            }
        }
        tried[at] = found;
    }
    None
}

fn verify(bytes: &[u8], seed: &ChecksumSeed) -> Option<Restored> {
    let header_bytes = bytes.first_chunk()?;
    let header = FrameHeader::decode(header_bytes)?;
    let bytes = bytes.get(..HEADER_BYTES + header.covered_bytes())?;
    FrameHeader::verifies(header_bytes, seed, &bytes[HEADER_BYTES..])
        .then(|| Restored { header, bytes: bytes.to_vec() })
}

/// Changes at most one byte so that the checksum matches.
///
/// A CRC is linear: the difference between the stored and the computed checksum is the checksum of the flipped bits
/// alone. Run backwards, the CRC's register holds just these bits when it reaches their byte.
fn flip_back(covered: &[u8], seed: &ChecksumSeed) -> Option<Vec<u8>> {
    let computed = seed.checksum(&[&covered[CHECKSUM_BYTES..]]);
    let mut difference = computed ^ read_u32(covered, 0);
    let mut bytes = covered.to_vec();
    if difference.to_le_bytes().iter().filter(|byte| **byte != 0).count() <= 1 {
        bytes[..CHECKSUM_BYTES].copy_from_slice(&computed.to_le_bytes());
        return Some(bytes);
    }
    for at in (CHECKSUM_BYTES..covered.len()).rev() {
        for _ in 0..u8::BITS {
            let was_divided = difference >> 31 == 1;
            difference = if was_divided { ((difference ^ POLYNOMIAL) << 1) | 1 } else { difference << 1 };
        }
        if let Ok(flipped_bits) = u8::try_from(difference) {
            bytes[at] ^= flipped_bits;
            return Some(bytes);
        }
    }
    None
}
