//! Writes a compacted or healed segment and its sparse index. The files count once a state record lists them; until
//! then, the next start removes them.

use crate::format::frame::{ChecksumSeed, FrameHeader, FrameKind};
use crate::format::gap::Gap;
use crate::format::segment_header::SegmentHeader;
use crate::format::sparse_index::{self, Point};
use crate::log::segment::{self, REBUILD_INTERVAL_BYTES, Segment};
use crate::{Disk, DiskFile};
use mq_types::compaction::{CompactionOrder, SegmentSwap};
use mq_types::{Body, Entry};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Frames are written and synced in parts of this size. A sync of a whole segment would hold up those of producers.
const BUFFER_BYTES_MAX: usize = 2 << 20;

/// The disk is full, or has failed.
pub(crate) struct WriteError {
    pub(crate) file: PathBuf,
    pub(crate) source: io::Error,
}

/// A new file, and the bytes that are to be appended to it.
struct BufferedFile<F> {
    path: PathBuf,
    /// `None` until the first bytes are written.
    file: Option<F>,
    written_bytes: u64,
    buffer: Vec<u8>,
}

impl<F: DiskFile> BufferedFile<F> {
    fn new(path: PathBuf, header: Vec<u8>) -> BufferedFile<F> {
        BufferedFile { path, file: None, written_bytes: 0, buffer: header }
    }

    fn size_bytes(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    fn flush(&mut self, disk: &impl Disk<File = F>, free_bytes_min: u64) -> Result<(), WriteError> {
        self.try_flush(disk, free_bytes_min).map_err(|source| WriteError { file: self.path.clone(), source })
    }

    fn try_flush(&mut self, disk: &impl Disk<File = F>, free_bytes_min: u64) -> io::Result<()> {
        check_room(disk, free_bytes_min + self.buffer.len() as u64)?;
        let end = self.size_bytes();
        let file = match &self.file {
            Some(file) => file,
            None => {
                let _ = disk.unlink(&self.path); // a failed pass may have left the file behind
                self.file.insert(disk.create(&self.path)?)
            }
        };
        file.allocate(end)?;
        file.write_at(self.written_bytes, &mut [IoSlice::new(&self.buffer)])?;
        if !mq_types::planted!("compacted_segment_not_synced") {
            file.sync_data()?;
        }
        // After an error the pages stay in the cache a little longer, which does no harm.
        let _ = file.drop_cached(0..end);
        self.written_bytes = end;
        self.buffer.clear();
        Ok(())
    }
}

fn check_room(disk: &impl Disk, bytes: u64) -> io::Result<()> {
    let capacity = disk.capacity()?;
    // Some file systems report no size at all.
    if capacity.total_bytes > 0 && capacity.available_bytes < bytes {
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// A new segment while it is written.
pub(crate) struct Output<F: DiskFile> {
    /// The segments that this one replaces, oldest first.
    pub(crate) sources: Vec<Arc<Segment<F>>>,
    frames: BufferedFile<F>,
    points: BufferedFile<F>,
    header_bytes: u64,
    salt: [u8; 16],
    seed: ChecksumSeed,
    last: FrameHeader,
    next_point_at: u64,
    /// The gap after `last`, which the next entries may extend.
    gap: Option<(FrameHeader, Gap)>,
}

impl<F: DiskFile> Output<F> {
    /// Begins a segment in place of the one with this header.
    pub(crate) fn new(dir: &Path, old: SegmentHeader, salt: [u8; 16]) -> Output<F> {
        let header = SegmentHeader { number: old.number.rewritten(), salt, ..old };
        let (first_index, number) = (header.prev_index.next(), header.number);
        Output {
            sources: Vec::new(),
            frames: BufferedFile::new(segment::segment_path(dir, first_index, number), header.encode()),
            points: BufferedFile::new(
                segment::index_path(dir, first_index, number),
                sparse_index::encode_header(&salt).to_vec(),
            ),
            header_bytes: header.frame_header().frame_bytes(),
            salt,
            seed: ChecksumSeed::of_salt(&salt),
            last: header.frame_header(),
            next_point_at: 0,
            gap: None,
        }
    }

    /// Whether the next segment of the log may be merged into this one. Append times must not fall within a segment.
    pub(crate) fn can_merge(&self, next: &Segment<F>, order: &CompactionOrder) -> bool {
        let Some(last) = self.sources.last() else { return true };
        let first_ms = self.sources.iter().find_map(|source| source.end.first_appended_at_ms);
        let times = first_ms.zip(next.end.last_appended_at_ms);
        next.before_first.index == last.end.last_index
            && next.end.first_appended_at_ms >= last.end.last_appended_at_ms
            && times.is_none_or(|(first, last)| last.saturating_sub(first) <= order.merged_ms_max)
            && self.frames.size_bytes() + next.end.position <= order.merged_bytes_max
    }

    /// Adds the entry of an old frame, with what remains of its body.
    pub(crate) fn push_entry(&mut self, old: &FrameHeader, body: Body) {
        self.end_gap();
        let FrameHeader { index, term, base_offset, appended_at_ms, .. } = *old;
        let entry = Entry { index, term, base_offset, appended_at_ms, body };
        let header = FrameHeader::of_entry(&entry, index.previous(), index.previous());
        match &entry.body {
            Body::Data(batch) => self.push_frame(header, &batch.to_bytes()),
            Body::NoOp => self.push_frame(header, &[]),
            Body::Membership(bytes) | Body::Control(bytes) | Body::Command(bytes) => {
                self.push_frame(header, bytes);
            }
        }
    }

    /// Adds the entries of an old frame, of which no records remain.
    pub(crate) fn push_gap(&mut self, old: &FrameHeader, next: Gap) {
        if let Some((header, gap)) = &mut self.gap
            && header.term == old.term
            && gap.try_extend(&next)
        {
            header.index = old.index;
            header.appended_at_ms = old.appended_at_ms;
            header.span += old.span;
            return;
        }
        self.end_gap();
        let before = self.last.index;
        self.gap = Some((FrameHeader { kind: FrameKind::Gap, commit: before, synced: before, ..*old }, next));
    }

    fn end_gap(&mut self) {
        if let Some((header, gap)) = self.gap.take() {
            let payload = gap.encode();
            self.push_frame(FrameHeader { len: payload.len() as u32, ..header }, &payload);
        }
    }

    fn push_frame(&mut self, mut header: FrameHeader, payload: &[u8]) {
        if self.last.kind != FrameKind::SegmentHeader {
            // A merged segment may begin with entries whose time is not known (0).
            header.appended_at_ms = header.appended_at_ms.max(self.last.appended_at_ms);
        }
        assert!(header.follows(&self.last), "{header:?} does not follow {:?}", self.last);
        let position = self.frames.size_bytes();
        if position >= self.next_point_at {
            self.points.buffer.extend_from_slice(&Point::of(&header, position).encode(&self.seed));
            self.next_point_at = position + REBUILD_INTERVAL_BYTES;
        }
        self.frames.buffer.extend_from_slice(&header.encode(&self.seed, &payload[..header.covered_bytes()]));
        self.frames.buffer.extend_from_slice(payload);
        self.last = header;
    }

    /// Fails unless the disk has this much room.
    pub(crate) fn check_room(&self, disk: &impl Disk, bytes: u64) -> Result<(), WriteError> {
        check_room(disk, bytes).map_err(|source| WriteError { file: self.frames.path.clone(), source })
    }

    /// Writes the buffers that are full.
    pub(crate) fn flush(
        &mut self,
        disk: &impl Disk<File = F>,
        free_bytes_min: u64,
    ) -> Result<(), WriteError> {
        let files = [&mut self.frames, &mut self.points].into_iter();
        files
            .filter(|file| file.buffer.len() >= BUFFER_BYTES_MAX)
            .try_for_each(|file| file.flush(disk, free_bytes_min))
    }

    /// Makes the contents of both files durable.
    pub(crate) fn finish(
        &mut self,
        disk: &impl Disk<File = F>,
        free_bytes_min: u64,
    ) -> Result<SegmentSwap, WriteError> {
        self.end_gap();
        let end = self.sources.last().map(|source| (source.end.last_index, source.end.end_offset));
        assert_eq!(
            end,
            Some((self.last.index, self.last.end_offset())),
            "a rewritten segment has all entries"
        );
        self.frames.flush(disk, free_bytes_min)?;
        self.points.flush(disk, free_bytes_min)?;
        let replaced = self.sources.iter().map(|source| source.number).collect();
        let size_bytes = self.frames.size_bytes();
        Ok(SegmentSwap { replaced, salt: self.salt, header_bytes: self.header_bytes, size_bytes })
    }

    /// How much smaller this segment is than those that it replaces, in bytes.
    pub(crate) fn freed_bytes(&self) -> u64 {
        let old_bytes: u64 = self.sources.iter().map(|source| source.end.position).sum();
        old_bytes.saturating_sub(self.frames.size_bytes())
    }

    /// Removes the files, which no state record may list, now or later. If that fails, the next start removes them.
    pub(crate) fn discard(self, disk: &impl Disk) {
        for file in [self.frames, self.points] {
            let _ = disk.unlink(&file.path);
        }
    }
}
