//! Converts a data directory of format 1 to format 2.
//!
//! The formats differ in four things:
//!
//! * The checksum of a data frame covered 21 bytes of the batch, and now covers 61.
//! * The version in a segment's header is 2.
//! * A partition has a snapshot of its producers and queues. Format 1 had neither.
//! * Files that wait to be deleted were in `trash/`, and are now in `deleting/`. (Deleted topics that can be restored
//!   are in neither: their replicas stay in `quorums/`.)
//!
//! No frame moves, so state logs and indexes stay valid. Each segment is copied with new checksums, synced, and renamed
//! over the old one. A crash leaves every segment whole in one of the two formats, and the file `converting` makes the
//! next start do the rest. The programs of format 1 refuse a directory in which a log has a converted segment.

use crate::format::frame::{ChecksumSeed, FrameHeader, FrameKind, HEADER_BYTES, MAGIC, MAGIC_AT, read_u32};
use crate::format::paths::{self, ReplicaFile};
use crate::format::segment_header::{BadSegmentHeader, SegmentHeader};
use crate::format::snapshot;
use crate::recovery::replica_recovery;
use crate::recovery::state_recovery::{self, FoundState, Purpose};
use crate::recovery::{self, io_failed, sync};
use crate::{Disk, DiskFile, OpenError, OpenedShard, Options, deletion};
use mq_types::persist::{ReplicaHealth, Snapshot};
use mq_types::{EntryKind, batch};
use prost::Message;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The name of the file that is in the data directory from before the first converted segment until all is done.
pub const MARKER: &str = "converting";
/// A file that every broker of format 2 writes before it serves, and no broker of format 1. Where it exists, partitions
/// may have producers and queues, even if a segment of format 1 was put back from a backup.
const CLOCK: &str = "clock";
const TRASH: &str = "trash";
/// The ending of a copy until it replaces its segment.
const COPY_ENDING: &str = ".new";
/// How many bytes are converted at once.
const CHUNK_BYTES: usize = 1 << 20;
/// The free space that is needed besides the copies, for state logs and the file system's own records.
const SPARE_BYTES: u64 = 1 << 20;
/// The beginning of a data frame that its checksum covers in format 2.
const COVERED_BYTES: usize = HEADER_BYTES + batch::HEADER_BYTES;

/// Fields in the payload of a segment header.
const VERSION: Range<usize> = 0..2;
const SALT: Range<usize> = 32..48;
/// Fields in the header of a batch.
const TRANSACTION_BITS_AT: usize = 22;
const TRANSACTION_BITS: u8 = 0b11_0000;
const PRODUCER_ID: Range<usize> = 43..51;
const RECORD_COUNT: Range<usize> = 57..61;

/// How far a conversion has come. What an earlier start has converted is not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The bytes that are converted.
    pub done_bytes: u64,
    /// The size of all segments to convert.
    pub total_bytes: u64,
}

/// Why a data directory was not opened. No record was lost.
#[derive(Debug, thiserror::Error)]
pub enum ConvertError {
    /// The copies of segments would not fit. No segment was changed.
    #[error("the conversion needs {needed_bytes} bytes of free space, and there are {available_bytes}")]
    NoRoom {
        /// The size of the largest segment and of all that a backup has hard-linked, and a little more.
        needed_bytes: u64,
        /// The free space.
        available_bytes: u64,
    },
    /// The disk has failed during the conversion, or the directory cannot be opened after it.
    #[error(transparent)]
    Open(#[from] OpenError),
}

/// A segment of format 1.
struct OldSegment {
    path: PathBuf,
    len_bytes: u64,
    is_hard_linked: bool,
}

/// Opens a data directory like [`crate::open`], and converts it first if it has format 1. Only then is `on_progress`
/// called: once before the first segment, and after each MiB.
pub fn open<D: Disk>(
    disk: &D,
    options: Options,
    on_progress: &mut dyn FnMut(Progress),
) -> Result<Vec<OpenedShard<D>>, ConvertError> {
    if !exists(disk, MARKER)? {
        match crate::open(disk.clone(), options.clone()) {
            // Corrupt state logs are found before any segment is read, and their repair needs converted segments.
            Err(OpenError::OlderFormat { .. } | OpenError::StateUnknown { .. }) => {}
            opened => return Ok(opened?),
        }
    }
    empty_trash(disk)?;
    let segments = old_segments(disk)?;
    if !exists(disk, MARKER)? {
        if segments.is_empty() {
            return Ok(crate::open(disk.clone(), options)?);
        }
        check_room(disk, &segments)?;
        disk.create(Path::new(MARKER)).map_err(io_failed("create", Path::new(MARKER)))?;
    }
    sync(disk, Path::new(""))?;
    convert_segments(disk, &segments, on_progress)?;
    let present = recovery::prepare(disk)?;
    let mut state = state_recovery::read(disk, present.len(), Purpose::Recovery)?;
    if !exists(disk, CLOCK)? {
        add_snapshots(disk, &mut state, &options)?;
    }
    let shards = recovery::open_state(disk.clone(), options, &present, state, &BTreeMap::new())?;
    disk.unlink(Path::new(MARKER)).map_err(io_failed("remove", Path::new(MARKER)))?;
    sync(disk, Path::new(""))?;
    Ok(shards)
}

fn exists<D: Disk>(disk: &D, name: &str) -> Result<bool, OpenError> {
    match disk.open(Path::new(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        opened => opened.map(|_| true).map_err(io_failed("open", Path::new(name))),
    }
}

fn convert_segments<D: Disk>(
    disk: &D,
    segments: &[OldSegment],
    on_progress: &mut dyn FnMut(Progress),
) -> Result<(), OpenError> {
    let total_bytes = segments.iter().map(|segment| segment.len_bytes).sum();
    let mut progress = Progress { done_bytes: 0, total_bytes };
    on_progress(progress);
    for segment in segments {
        replace(disk, &segment.path, &mut |bytes| {
            progress.done_bytes += bytes;
            on_progress(progress);
        })?;
    }
    Ok(())
}

/// Deletes the replicas that the old broker had not finished deleting.
fn empty_trash<D: Disk>(disk: &D) -> Result<(), OpenError> {
    let trash = Path::new(TRASH);
    for directory in replica_directories(disk, trash)? {
        deletion::delete_directory(disk, &directory).map_err(io_failed("remove", &directory))?;
    }
    match disk.remove_dir(trash) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty) => {
            Ok(())
        }
        removed => removed.map_err(io_failed("remove", trash)),
    }
}

/// The replicas' directories in `parent`, ordered by name.
fn replica_directories<D: Disk>(disk: &D, parent: &Path) -> Result<Vec<PathBuf>, OpenError> {
    let mut entries = match disk.list(parent) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(io_failed("list", parent))?,
    };
    entries.retain(|entry| paths::parse_replica_name(&entry.name).is_some());
    Ok(entries.into_iter().map(|entry| parent.join(entry.name)).collect())
}

/// Finds the segments of format 1, and removes the copies that a crash has left. Those in the quarantine count too, so
/// that they can still be examined.
fn old_segments<D: Disk>(disk: &D) -> Result<Vec<OldSegment>, OpenError> {
    let is_segment = |name: &str| matches!(ReplicaFile::parse(name), Some(ReplicaFile::Segment { .. }));
    let mut directories = replica_directories(disk, Path::new(paths::QUORUMS))?;
    directories.extend(replica_directories(disk, Path::new(paths::QUARANTINE))?);
    let mut segments = Vec::new();
    for directory in &directories {
        for entry in disk.list(directory).map_err(io_failed("list", directory))? {
            let path = directory.join(&entry.name);
            if entry.name.strip_suffix(COPY_ENDING).is_some_and(is_segment) {
                disk.unlink(&path).map_err(io_failed("remove", &path))?;
            } else if is_segment(&entry.name) {
                segments.extend(old_segment(disk, &path).map_err(io_failed("read", &path))?);
            }
        }
        // A killed process may have renamed a segment here without a sync.
        sync(disk, directory)?;
    }
    Ok(segments)
}

/// `None`: the segment is converted, or its header is corrupt. No frame can be read without the header in either format.
fn old_segment<D: Disk>(disk: &D, path: &Path) -> io::Result<Option<OldSegment>> {
    let file = disk.open(path)?;
    if SegmentHeader::read(&file)? != Err(BadSegmentHeader::Older(1)) {
        return Ok(None);
    }
    let (len_bytes, is_hard_linked) = (file.len_bytes()?, file.is_hard_linked()?);
    Ok(Some(OldSegment { path: path.to_owned(), len_bytes, is_hard_linked }))
}

/// Refuses a conversion that could not finish. Until the first segment is converted, the old programs can still delete
/// records to make room.
fn check_room<D: Disk>(disk: &D, segments: &[OldSegment]) -> Result<(), ConvertError> {
    let sizes = |is_hard_linked| {
        let some = segments.iter().filter(move |segment| segment.is_hard_linked == is_hard_linked);
        some.map(|segment| segment.len_bytes)
    };
    // Replacing a segment frees no space while a backup has a link to it.
    let needed_bytes = sizes(true).sum::<u64>() + sizes(false).max().unwrap_or(0) + SPARE_BYTES;
    let available_bytes = disk.capacity().map_err(io_failed("measure", Path::new(".")))?.available_bytes;
    if available_bytes < needed_bytes {
        return Err(ConvertError::NoRoom { needed_bytes, available_bytes });
    }
    Ok(())
}

/// Replaces a segment by its converted copy, durably.
fn replace<D: Disk>(disk: &D, path: &Path, on_copied: &mut dyn FnMut(u64)) -> Result<(), OpenError> {
    let copy_path = PathBuf::from(format!("{}{COPY_ENDING}", path.display()));
    let old = disk.open_for_scan(path).map_err(io_failed("open", path))?;
    let copy = disk.create(&copy_path).map_err(io_failed("create", &copy_path))?;
    let copied = copy_converted(&old, &copy, on_copied).and_then(|()| copy.sync_data());
    if copied.is_err() {
        // The copy must not keep a disk full. If this fails too, the next start removes it.
        let _ = disk.unlink(&copy_path);
    }
    copied.map_err(io_failed("convert", path))?;
    copy.drop_cached(0..u64::MAX).map_err(io_failed("drop the cache of", &copy_path))?;
    disk.rename(&copy_path, path).map_err(io_failed("replace", path))?;
    sync(disk, path.parent().expect("a segment is in a replica's directory"))
}

/// Copies a whole segment, corrupt and torn bytes included, so that recovery judges them as before.
fn copy_converted<F: DiskFile>(old: &F, copy: &F, on_copied: &mut dyn FnMut(u64)) -> io::Result<()> {
    let (header, seed) = converted_header(old)?;
    let mut write = |position: u64, bytes: &[u8]| {
        copy.write_at(position, &mut [IoSlice::new(bytes)])?;
        on_copied(bytes.len() as u64);
        io::Result::Ok(position + bytes.len() as u64)
    };
    let mut position = write(0, &header)?;
    // Where the next data frame may begin, counted from `position`.
    let mut at = 0;
    loop {
        // The chunks overlap, so that a frame header that lies across two of them is found.
        let mut chunk = old.read_at(position, CHUNK_BYTES + COVERED_BYTES)?;
        if chunk.is_empty() {
            return Ok(());
        }
        // Other frames need no change. They are searched through like corrupt bytes, after which valid frames may follow.
        while at < chunk.len().min(CHUNK_BYTES) {
            at += chunk[at..].first_chunk_mut().and_then(|frame| convert_frame(frame, &seed)).unwrap_or(1);
        }
        let done_bytes = at.min(chunk.len());
        position = write(position, &chunk[..done_bytes])?;
        at -= done_bytes;
    }
}

/// The segment header in format 2, and the seed of the segment's other checksums.
fn converted_header<F: DiskFile>(old: &F) -> io::Result<(Vec<u8>, ChecksumSeed)> {
    let changed =
        || io::Error::new(io::ErrorKind::InvalidData, "its header has changed since it was checked");
    let begin = old.read_at(0, HEADER_BYTES)?;
    let frame = begin.first_chunk().and_then(FrameHeader::decode).ok_or_else(changed)?;
    let mut bytes = old.read_at(0, frame.frame_bytes() as usize)?;
    let (header, payload) = bytes.split_first_chunk_mut().ok_or_else(changed)?;
    let salt = payload.get(SALT).and_then(<[u8]>::first_chunk).ok_or_else(changed)?;
    let seed = ChecksumSeed::of_salt(salt);
    if !FrameHeader::verifies(header, &ChecksumSeed::without_salt(), payload) {
        return Err(changed());
    }
    payload[VERSION].copy_from_slice(&2_u16.to_le_bytes());
    let checksum = ChecksumSeed::without_salt().checksum(&[&header[4..], payload]);
    header[..4].copy_from_slice(&checksum.to_le_bytes());
    Ok((bytes, seed))
}

/// If these bytes begin a data frame that is valid in format 1, gives it the checksum of format 2 and returns its size.
/// The batch keeps its own checksum, so corrupt records stay corrupt.
fn convert_frame(frame: &mut [u8; COVERED_BYTES], seed: &ChecksumSeed) -> Option<usize> {
    if frame[MAGIC_AT..MAGIC_AT + MAGIC.len()] != MAGIC {
        return None;
    }
    let header = FrameHeader::decode(frame.first_chunk()?)?;
    let is_valid = header.kind == FrameKind::Entry(EntryKind::Data)
        && seed.checksum(&[&frame[4..HEADER_BYTES + batch::PREFIX_BYTES]]) == read_u32(frame, 0);
    let batch_header = &mut frame[HEADER_BYTES..];
    // No batch was empty, so zeros here are a sector that was never written. Recovery knows a torn write by such zeros,
    // and they must stay.
    if !is_valid || batch_header[RECORD_COUNT] == [0; 4] {
        return None;
    }
    // Recovery will believe these fields on the strength of the new checksum, and rot must not invent a producer or a
    // transaction. Format 1 had neither, so this changes no sound batch.
    batch_header[PRODUCER_ID].copy_from_slice(&(-1_i64).to_be_bytes());
    batch_header[TRANSACTION_BITS_AT] &= !TRANSACTION_BITS;
    let checksum = seed.checksum(&[&frame[4..]]);
    frame[..4].copy_from_slice(&checksum.to_le_bytes());
    Some(header.frame_bytes() as usize)
}

/// The snapshot of a partition without producers and queues, as the engine of format 2 encodes it.
#[derive(Message)]
struct EmptyPartition {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
    #[prost(uint64, tag = "4")]
    end_offset: u64,
}

/// Gives each partition a snapshot at its commit index, which counts once `state` is written. Without one, the engine
/// would take a trimmed or a long log for one that has lost its producers and queues to corruption.
fn add_snapshots<D: Disk>(disk: &D, state: &mut FoundState, options: &Options) -> Result<(), OpenError> {
    for ids in Vec::from_iter(state.replicas.keys().copied().filter(|(quorum, _)| quorum.is_partition())) {
        let record = &state.replicas[&ids];
        if record.snapshot_index.is_some() || record.health == ReplicaHealth::Deleted {
            continue;
        }
        let recorded = state.recorded_of(record);
        let found = replica_recovery::examine(disk, record.clone(), recorded, options, Purpose::Recovery)?;
        let Some((index, term, end_offset)) = found.committed() else { continue };
        let empty = EmptyPartition { version: 1, index: index.0, term: term.0, end_offset: end_offset.0 };
        let snapshot = Snapshot { index, data: empty.encode_to_vec().into() };
        let directory = paths::replica_dir(ids.0, ids.1);
        let path = directory.join(ReplicaFile::Snapshot { index }.name());
        // An interrupted attempt has left the same bytes, or a part of them.
        let file = match disk.create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => disk.open(&path),
            created => created,
        };
        file.and_then(|file| snapshot::write(&file, ids.0, ids.1, &snapshot).and_then(|()| file.sync_data()))
            .map_err(io_failed("write", &path))?;
        sync(disk, &directory)?;
        let record = state.replicas.get_mut(&ids).expect("it was found just now");
        record.snapshot_index = Some(index);
        record.version += 1;
    }
    Ok(())
}
