//! A snapshot file: a state machine as of an index, as opaque bytes. Little endian:
//!
//! ```text
//!  0 magic "mqsn" · 4 version u16 = 1 · 6 zero u16 · 8 crc32 u32 of 0..8, 12..48 and the data · 12 zero u32
//! 16 quorum u64 · 24 replica u64 · 32 index u64 · 40 length u64 · 48 data
//! ```
//!
//! The file is written under its final name, and counts once a state record names it. The record is written only
//! after the file and its directory are durable. The next open removes a snapshot that no record names.

use crate::damage::bad_blocks;
use crate::format::frame::read_u64;
use crate::{Disk, DiskFile};
use bytes::Bytes;
use mq_types::persist::Snapshot;
use mq_types::{Index, QuorumId, ReplicaId};
use std::io::{self, IoSlice};
use std::path::Path;

const HEADER_BYTES: usize = 48;
const MAGIC: &[u8; 4] = b"mqsn";
const VERSION: u16 = 1;

/// The size of a snapshot's file in bytes.
pub(crate) fn file_bytes(snapshot: &Snapshot) -> u64 {
    (HEADER_BYTES + snapshot.data.len()) as u64
}

pub(crate) fn write<F: DiskFile>(
    file: &F,
    quorum: QuorumId,
    replica: ReplicaId,
    snapshot: &Snapshot,
) -> io::Result<()> {
    let header = encode_header(quorum, replica, snapshot);
    file.write_at(0, &mut [IoSlice::new(&header), IoSlice::new(&snapshot.data)])
}

/// Reads a snapshot; `None` if the file is corrupt or holds another snapshot.
pub(crate) fn read<F: DiskFile>(
    file: &F,
    quorum: QuorumId,
    replica: ReplicaId,
    index: Index,
) -> io::Result<Option<Snapshot>> {
    Ok(decode(&Bytes::from(file.read_at(0, usize::MAX)?), quorum, replica, index))
}

/// Whether this snapshot's file exists and is not corrupt.
pub(crate) fn verify<D: Disk>(
    disk: &D,
    path: &Path,
    quorum: QuorumId,
    replica: ReplicaId,
    index: Index,
) -> io::Result<bool> {
    match disk.open_for_scan(path).and_then(|file| bad_blocks::read_past(&file, 0, usize::MAX)) {
        Ok(bytes) => Ok(decode(&Bytes::from(bytes), quorum, replica, index).is_some()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn decode(bytes: &Bytes, quorum: QuorumId, replica: ReplicaId, index: Index) -> Option<Snapshot> {
    if bytes.len() < HEADER_BYTES {
        return None;
    }
    let data = bytes.slice(HEADER_BYTES..);
    let snapshot = Snapshot { index: Index(read_u64(bytes, 32)), data };
    let same =
        snapshot.index == index && bytes[..HEADER_BYTES] == encode_header(quorum, replica, &snapshot)[..];
    same.then_some(snapshot)
}

fn encode_header(quorum: QuorumId, replica: ReplicaId, snapshot: &Snapshot) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..6].copy_from_slice(&VERSION.to_le_bytes());
    bytes[16..24].copy_from_slice(&quorum.0.to_le_bytes());
    bytes[24..32].copy_from_slice(&replica.0.to_le_bytes());
    bytes[32..40].copy_from_slice(&snapshot.index.0.to_le_bytes());
    bytes[40..48].copy_from_slice(&(snapshot.data.len() as u64).to_le_bytes());
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..8]);
    hasher.update(&bytes[12..]);
    hasher.update(&snapshot.data);
    bytes[8..12].copy_from_slice(&hasher.finalize().to_le_bytes());
    bytes
}
