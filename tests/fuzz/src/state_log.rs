//! Damaged state logs above undamaged logs.
//!
//! The first byte of an input chooses between two checks. In one, either copy is randomly damaged. The result must be
//! the state before, an older state that no later block contradicts, or a refusal. In the other, state logs are built
//! from payloads in the input, with valid headers and checksums. They may say anything, and must cause no panic.

use crate::damage::damage;
use crate::input::Input;
use crate::recovered::open_again;
use crate::written::{Writer, bytes_of, open, write};
use mq_log::disk::Crash;
use mq_log::{Disk, DiskFile, MemDisk, OpenError};
use mq_types::persist::{Membership, NewReplica, RecoveredReplica, ReplicaWrite, TrimPoint};
use mq_types::{BrokerId, Index, QuorumId, ReplicaId};
use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::OnceLock;

/// Steps of damage to the files.
const STEPS_MAX: usize = 24;
/// Blocks in a state log that is built from an input.
const BATCHES_MAX: usize = 12;
/// The size of a block's header, in bytes. The layout is drawn in the documentation of `mq_log`'s state log.
const HEADER_BYTES: usize = 24;
const GENERATION: u64 = 1;

/// A data directory with two replicas, whose state was written in many blocks.
struct Directory {
    disk: MemDisk,
    copies: [PathBuf; 2],
    /// The content of both copies.
    bytes: Vec<u8>,
    /// The end of each block, and up to where it says that the file was durable.
    blocks: Vec<(usize, u64)>,
}

fn directory() -> &'static Directory {
    static DIRECTORY: OnceLock<Directory> = OnceLock::new();
    DIRECTORY.get_or_init(|| {
        let mut writer = Writer::new();
        let other = ReplicaWrite {
            create: Some(NewReplica {
                start: TrimPoint::INITIAL,
                membership: Membership { conf_index: Index(1), ..Membership::default() },
                accepted: false,
                snapshot: None,
            }),
            ..ReplicaWrite::new(QuorumId(1025), ReplicaId::new(BrokerId(1), 2))
        };
        writer.persist(other);
        for round in 0..4 {
            writer.vote(2 + round);
            writer.append(2 + 3 * round, 2 + round, &[1, 0, 2]);
        }
        writer.persist(ReplicaWrite { roll: true, commit: Index(9), ..write() });
        let Writer { disk, store, .. } = writer;
        drop(store);
        let disk = disk.crash(Crash::Process);
        let copies = ["a", "b"].map(|copy| PathBuf::from(format!("state/0/{GENERATION}.{copy}")));
        let bytes = bytes_of(&disk, &copies[0]);
        assert_eq!(bytes, bytes_of(&disk, &copies[1]), "two copies");
        let mut blocks = Vec::new();
        let mut at = 0;
        while at < bytes.len() {
            let durable = u64::from_le_bytes(bytes[at + 16..at + 24].try_into().expect("8 bytes"));
            let len = u32::from_le_bytes(bytes[at + 8..at + 12].try_into().expect("4 bytes"));
            at += HEADER_BYTES + len as usize;
            blocks.push((at, durable));
        }
        Directory { disk, copies, bytes, blocks }
    })
}

impl Directory {
    /// The payloads of all blocks.
    fn payloads(&self) -> impl Iterator<Item = &[u8]> {
        let begins = std::iter::once(0).chain(self.blocks.iter().map(|(end, _)| *end));
        begins.zip(&self.blocks).map(|(begin, (end, _))| &self.bytes[begin + HEADER_BYTES..*end])
    }

    /// Which blocks are undamaged in this copy.
    fn good(&self, copy: &[u8]) -> Vec<bool> {
        let begins = std::iter::once(0).chain(self.blocks.iter().map(|(end, _)| *end));
        let ranges = begins.zip(&self.blocks).map(|(begin, (end, _))| begin..*end);
        ranges.map(|range| copy.get(range.clone()) == Some(&self.bytes[range])).collect()
    }
}

/// Checks what holds for any content of the state logs.
pub fn check(data: &[u8]) {
    let mut input = Input::new(data);
    match input.u8() % 2 {
        0 => check_damage(input, data.len() as u64),
        _ => check_claims(input, data.len() as u64),
    }
}

/// The first inputs: each kind of damage to one copy and to both, and the blocks as they were written.
pub fn seeds() -> Vec<Vec<u8>> {
    let directory = directory();
    let mut seeds = vec![vec![0]];
    for (end, _) in &directory.blocks {
        let at = (*end as u16 - 12).to_le_bytes();
        for kind in 0..5 {
            let both = [&[0, kind][..], &at, &[9], &[1, kind], &at, &[9]].concat();
            seeds.push([&[0], &both[..5]].concat());
            seeds.push([&[0], &both[..]].concat());
        }
    }
    let mut all = vec![1, 0];
    for payload in directory.payloads() {
        let block = [&[0][..], &(payload.len() as u16).to_le_bytes(), payload].concat();
        all.extend_from_slice(&block);
        seeds.push([&[1, 0][..], &block].concat());
    }
    seeds.push(all);
    seeds
}

/// Checks the consequences of random damage.
fn check_damage(mut input: Input<'_>, seed: u64) {
    let directory = directory();
    let disk = directory.disk.fork();
    for _ in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        let path = input.one_of(&directory.copies);
        disk.damage(path, |bytes| damage(&mut input, bytes)).expect("it exists");
    }
    let [a, b] = directory.copies.each_ref().map(|path| bytes_of(&disk, path));
    let good: Vec<bool> = directory.good(&a).iter().zip(directory.good(&b)).map(|(a, b)| *a || b).collect();
    // A block may also be read if each of its bytes is right in one of the copies.
    let is_right = |(at, byte): (usize, &u8)| a.get(at) == Some(byte) || b.get(at) == Some(byte);
    let right_bytes = directory.bytes.iter().enumerate().take_while(|byte| is_right(*byte)).count();
    let kept_min = good.iter().take_while(|good| **good).count();
    let kept_max = directory.blocks.iter().take_while(|(end, _)| *end <= right_bytes).count();
    let end_of = |kept: usize| kept.checked_sub(1).map_or(0, |last| directory.blocks[last].0);
    let mut ends = (kept_min..=kept_max).map(end_of);
    let is_contradicted = |end: usize| {
        good.iter().zip(&directory.blocks).any(|(good, (_, durable))| *good && *durable > end as u64)
    };
    let has_bytes = |end: usize| [&a, &b].iter().all(|copy| copy.iter().skip(end).any(|byte| *byte != 0));
    match open_again(&disk, 1, seed, true) {
        Ok(found) => assert!(
            ends.any(|end| end > 0 && !is_contradicted(end) && found == state_after(directory, end)),
            "the state up to the last good block, unless a later block says that more was durable"
        ),
        Err(OpenError::StateUnknown { position, .. }) => {
            let end = position as usize;
            assert!(ends.any(|possible| possible == end), "the block at {position} can be read");
            assert!(
                is_contradicted(end) || (end > 0 && has_bytes(end)),
                "nothing says that this is not an end"
            );
        }
        Err(OpenError::StateMissing { .. }) => assert!(kept_min == 0 && !is_contradicted(0)),
        Err(error) => panic!("{error}"),
    }
}

/// The replicas that are found if both copies end here.
fn state_after(directory: &Directory, end: usize) -> Vec<RecoveredReplica> {
    let disk = directory.disk.fork();
    for path in &directory.copies {
        disk.damage(path, |bytes| bytes.truncate(end)).expect("it exists");
    }
    let opened = open(&disk, 1, 41).expect("the state is sound");
    opened.into_iter().flat_map(|shard| shard.recovered).collect()
}

/// Checks state logs with any content and valid checksums.
fn check_claims(mut input: Input<'_>, seed: u64) {
    let disk = directory().disk.fork();
    let more_shards = input.u8() % 4 == 3;
    directory().copies.iter().for_each(|path| disk.unlink(path).expect("it exists"));
    let mut copies: [Vec<u8>; 2] = Default::default();
    for _ in 0..BATCHES_MAX {
        if input.is_empty() {
            break;
        }
        let kind = input.u8();
        let count = usize::from(input.u16());
        let payload = input.bytes(count);
        // The input chooses the copies that have this block, and whether it says that all before it was durable.
        for (number, copy) in copies.iter_mut().enumerate() {
            if kind & (1 << number) == 0 {
                let durable = if kind & 4 == 0 { copy.len() as u64 } else { u64::from(kind) };
                let block = encode(durable, kind, payload);
                copy.extend_from_slice(&block);
            } else {
                copy.resize(copy.len() + HEADER_BYTES + payload.len(), 0);
            }
        }
    }
    for (path, bytes) in directory().copies.iter().zip(&copies) {
        let file = disk.create(path).expect("it was removed");
        file.write_at(0, &mut [IoSlice::new(bytes)]).expect("there is room");
    }
    let disk = disk.crash(Crash::Process);
    let _ = open_again(&disk, if more_shards { 3 } else { 1 }, seed, true);
}

/// Encodes a block with a valid checksum.
fn encode(durable: u64, kind: u8, payload: &[u8]) -> Vec<u8> {
    let mut block = vec![0; HEADER_BYTES];
    block[..4].copy_from_slice(b"mqst");
    block[4..6].copy_from_slice(&(1 + u16::from(kind == u8::MAX)).to_le_bytes());
    block[8..12].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    block[16..24].copy_from_slice(&durable.to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&0_u16.to_le_bytes());
    hasher.update(&GENERATION.to_le_bytes());
    hasher.update(&block[..12]);
    hasher.update(&block[16..]);
    hasher.update(payload);
    block[12..16].copy_from_slice(&hasher.finalize().to_le_bytes());
    block.extend_from_slice(payload);
    block
}
