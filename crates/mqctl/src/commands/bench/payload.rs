//! The values of a bench's records. Each value begins with a stamp that identifies the record, and the rest follows
//! from the stamp. So a reader finds damaged, repeated and missing records without knowing what was sent.
//!
//! ```text
//! "mqb1"    connection u16    payload u8    0    run u32    partition u32    sequence u64    due_us u64    check u64
//! body: blocks of 256 bytes; each is a fixed pattern, XORed with a word of splitmix64 seeded with the check
//! ```
//! Little-endian. The check covers the bytes before it and the length of the value.

use bytes::{BufMut, Bytes, BytesMut};

use crate::cli::bench::Payload;
pub use crate::cli::bench::RECORD_BYTES_MIN;

const MAGIC: [u8; 4] = *b"mqb1";
/// The size of the head without the check, in bytes.
const CHECKED_BYTES: usize = RECORD_BYTES_MIN - 8;
const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;
/// The size of a block of the body, in bytes.
const BLOCK_BYTES: usize = 256;
/// Makes the words of one block differ from each other.
static PATTERN: [u64; BLOCK_BYTES / 8] = {
    let (mut words, mut at) = ([0; _], 0);
    while at < words.len() {
        words[at] = splitmix(0, at);
        at += 1;
    }
    words
};

/// Identifies a record of a bench.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// A random number of the bench that sent the record.
    pub run: u32,
    /// The number of the connection, from 0.
    pub connection: u16,
    /// The partition that the record was sent to.
    pub partition: u32,
    /// The record's number among those of this connection and partition, from 0.
    pub sequence: u64,
    /// When the record was due to be sent, in µs since the bench began.
    pub due_us: u64,
    /// The kind of bytes in the body.
    pub payload: Payload,
}

/// The value begins like that of a bench's record, but was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DamagedRecord {
    /// The head does not match its check.
    #[error("its first {RECORD_BYTES_MIN} bytes are not as they were sent")]
    Head,
    /// The body does not match the head.
    #[error("byte {position} of its value is not as it was sent")]
    Body {
        /// The position of the first wrong word in the value, in bytes.
        position: usize,
    },
}

impl Stamp {
    /// Makes the value of this record, with at least [`RECORD_BYTES_MIN`] bytes.
    pub fn value(&self, size_bytes: usize) -> Bytes {
        let mut value = BytesMut::zeroed(size_bytes);
        self.write(&mut value);
        value.freeze()
    }

    /// Fills `value` with the value of this record. It must have at least [`RECORD_BYTES_MIN`] bytes.
    pub fn write(&self, value: &mut [u8]) {
        let size_bytes = value.len();
        assert!(size_bytes >= RECORD_BYTES_MIN, "{size_bytes} bytes, the head alone has {RECORD_BYTES_MIN}");
        let (mut head, body) = value.split_at_mut(RECORD_BYTES_MIN);
        let checked = &mut head[..CHECKED_BYTES];
        let mut fields = &mut *checked;
        fields.put_slice(&MAGIC);
        fields.put_u16_le(self.connection);
        fields.put_u8(match self.payload {
            Payload::Random => 0,
            Payload::Text => 1,
        });
        fields.put_u8(0);
        fields.put_u32_le(self.run);
        fields.put_u32_le(self.partition);
        fields.put_u64_le(self.sequence);
        fields.put_u64_le(self.due_us);
        let check = check(checked, size_bytes);
        head = &mut head[CHECKED_BYTES..];
        head.put_u64_le(check);
        for (number, block) in body.chunks_mut(BLOCK_BYTES).enumerate() {
            Block::new(check, number, self.payload).write(block);
        }
    }

    /// Reads and verifies a value; `None` if no bench has sent it.
    #[inline]
    pub fn read(value: &[u8]) -> Option<Result<Stamp, DamagedRecord>> {
        let (head, body) = value.split_at_checked(RECORD_BYTES_MIN)?;
        head.starts_with(&MAGIC).then(|| Stamp::read_checked(head, body))
    }

    #[inline]
    fn read_checked(head: &[u8], body: &[u8]) -> Result<Stamp, DamagedRecord> {
        let (checked, found) = head.split_at(CHECKED_BYTES);
        let check = check(checked, head.len() + body.len());
        let payload = match head[6] {
            0 => Payload::Random,
            1 => Payload::Text,
            _ => return Err(DamagedRecord::Head),
        };
        if *found != check.to_le_bytes() {
            return Err(DamagedRecord::Head);
        }
        for (number, found) in body.chunks(BLOCK_BYTES).enumerate() {
            let block = Block::new(check, number, payload);
            if !block.matches(found) {
                let position = RECORD_BYTES_MIN + number * BLOCK_BYTES + block.first_damaged_word(found) * 8;
                return Err(DamagedRecord::Body { position });
            }
        }
        Ok(Stamp {
            connection: u16::from_le_bytes([head[4], head[5]]),
            run: word(head, 8) as u32, // the lower half
            partition: (word(head, 8) >> 32) as u32,
            sequence: word(head, 16),
            due_us: word(head, 24),
            payload,
        })
    }
}

/// The eight bytes at a position, as a number.
fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("the range has eight bytes"))
}

fn check(head: &[u8], size_bytes: usize) -> u64 {
    assert_eq!(head.len(), CHECKED_BYTES, "the head without its check");
    let words = head.as_chunks::<8>().0.iter().map(|bytes| word(bytes, 0));
    // No term depends on another, so the processor computes them side by side.
    words.enumerate().fold(size_bytes as u64, |sum, (at, word)| sum.wrapping_add(splitmix(word, at)))
}

/// One block of a body. Drawing a random word for each block, not for each eight bytes, keeps the bench from measuring
/// its own generator. No codec can compress the result any better for it.
struct Block {
    random: u64,
    /// The bits that are random.
    mask: u64,
    /// Added to the random bits.
    base: u64,
}

impl Block {
    fn new(seed: u64, number: usize, payload: Payload) -> Block {
        let (mask, base) = match payload {
            Payload::Random => (u64::MAX, 0),
            // Each byte becomes one of the letters a to p.
            Payload::Text => (0x0f0f_0f0f_0f0f_0f0f, 0x6161_6161_6161_6161),
        };
        Block { random: splitmix(seed, number), mask, base }
    }

    fn word(&self, pattern: u64) -> u64 {
        ((pattern ^ self.random) & self.mask) + self.base
    }

    fn write(&self, bytes: &mut [u8]) {
        let (whole, rest) = bytes.as_chunks_mut::<8>();
        for (bytes, pattern) in whole.iter_mut().zip(&PATTERN) {
            *bytes = self.word(*pattern).to_le_bytes();
        }
        if !rest.is_empty() {
            rest.copy_from_slice(&self.word(PATTERN[whole.len()]).to_le_bytes()[..rest.len()]);
        }
    }

    /// Whether the bytes are as they were sent. The loop does not stop at a difference, so the processor can compare
    /// several words at once.
    fn matches(&self, bytes: &[u8]) -> bool {
        let (whole, rest) = bytes.as_chunks::<8>();
        let mut difference = 0;
        for (found, pattern) in whole.iter().zip(&PATTERN) {
            difference |= u64::from_le_bytes(*found) ^ self.word(*pattern);
        }
        difference == 0 && (rest.is_empty() || self.word_begins_with(whole.len(), rest))
    }

    /// The number of the first wrong word. The bytes must have one.
    fn first_damaged_word(&self, bytes: &[u8]) -> usize {
        let damaged = bytes.chunks(8).enumerate().position(|(at, found)| !self.word_begins_with(at, found));
        damaged.expect("the block does not match")
    }

    fn word_begins_with(&self, at: usize, found: &[u8]) -> bool {
        found.iter().zip(self.word(PATTERN[at]).to_le_bytes()).all(|(found, sent)| *found == sent)
    }
}

/// The word with this number, from 0, of the generator splitmix64.
const fn splitmix(seed: u64, number: usize) -> u64 {
    mix(seed.wrapping_add(GOLDEN_GAMMA.wrapping_mul(number as u64 + 1)))
}

/// The output function of splitmix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators").
const fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}
