//! The hashes in lock tokens and worker sessions, which brokers of different versions compare.

use mq_types::sip_hash::sip_hash;
use std::hash::Hasher;

const KEY: u128 = 0x0f0e_0d0c_0b0a_0908_0706_0504_0302_0100;

#[test]
fn the_hash_is_that_of_the_siphash_paper() {
    assert_eq!(sip_hash(KEY, [Vec::from_iter(0..15_u8)]), 0xa129_ca61_49be_45e5);
}

#[test]
#[expect(deprecated, reason = "the hasher of the standard library is a second opinion")]
fn parts_of_any_length_are_hashed_as_their_concatenation() {
    for length in 0..80_u8 {
        let bytes = Vec::from_iter(0..length);
        let mut expected = std::hash::SipHasher::new_with_keys(KEY as u64, (KEY >> 64) as u64);
        expected.write(&bytes);
        for part_bytes in 1..=17 {
            assert_eq!(
                sip_hash(KEY, bytes.chunks(part_bytes)),
                expected.finish(),
                "{length} by {part_bytes}"
            );
        }
    }
}
