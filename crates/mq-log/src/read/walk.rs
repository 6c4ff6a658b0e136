//! Walks over the frames of a segment, and checks that each is valid and follows the one before. The caller decides
//! what a corrupt frame means.

use crate::DiskFile;
use crate::damage::bad_blocks;
use crate::format::frame::{
    ChecksumSeed, DATA_COVERED_BYTES, FrameHeader, FrameKind, HEADER_BYTES, MAGIC, MAGIC_AT, decode_body,
};
use crate::format::gap::Gap;
use crate::journal::Unwritten;
use bytes::Bytes;
use mq_types::batch::{ProducerIdentity, TransactionPart};
use mq_types::{Body, EntryKind, EntryMeta, Offset};
use std::io;
use std::sync::Arc;

/// How many bytes are searched at once after a corrupt frame.
const SCAN_CHUNK_BYTES: u64 = 64 << 10;
/// After a corrupt frame, entries without records are searched for only up to this size. Bytes that look like a larger
/// one may come from a client, and are not worth a long read.
pub(crate) const SCAN_PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// How much of a frame is read and checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// The bytes that the frame's checksum covers: everything but the records of a data entry.
    Headers,
    /// The whole frame, records included.
    Whole,
}

/// A frame whose checksums match.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) header: FrameHeader,
    pub(crate) position: u64,
    /// The payload; `None` for a gap, and for a data entry of which only the headers were read.
    pub(crate) body: Option<Body>,
    /// The entries of a gap.
    pub(crate) gap: Option<Gap>,
    producer: Option<ProducerIdentity>,
    transaction: Option<TransactionPart>,
}

impl Frame {
    /// The entry's metadata. A gap counts as one entry, with its last index.
    pub(crate) fn meta(&self) -> EntryMeta {
        let FrameHeader { kind, index, term, span, base_offset, appended_at_ms, .. } = self.header;
        let kind = match kind {
            FrameKind::Entry(kind) => kind,
            FrameKind::Gap => EntryKind::Data,
            FrameKind::SegmentHeader => unreachable!("a walk gives entries"),
        };
        EntryMeta {
            kind,
            index,
            term,
            span,
            base_offset,
            appended_at_ms,
            producer: self.producer,
            transaction: self.transaction,
        }
    }

    /// Whether compaction has removed the identities of this frame's producers.
    pub(crate) fn hides_producers(&self) -> bool {
        self.header.is_emptied() && !matches!(&self.body, Some(Body::Data(batch)) if batch.is_padding())
    }

    pub(crate) fn without_records(self) -> Frame {
        Frame { body: None, ..self }
    }

    pub(crate) fn end_position(&self) -> u64 {
        self.position + self.header.frame_bytes()
    }
}

/// The result of one step of a walk.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Frame(Frame),
    /// The walk has reached its end.
    End,
    /// The next bytes are no valid frame, or the frame does not follow the one before.
    Bad,
}

/// A walk over frames.
#[derive(Debug)]
pub(crate) struct Walker<F> {
    file: F,
    unwritten: Option<Arc<Unwritten<F>>>,
    seed: ChecksumSeed,
    position: u64,
    until: u64,
    previous: Option<FrameHeader>,
    /// The offset of the next frame, as far as it is known.
    offset: Offset,
    depth: Depth,
    read_ahead_bytes: usize,
    chunk: Bytes,
    chunk_at: u64,
    reads_past_bad_blocks: bool,
}

impl<F: DiskFile> Walker<F> {
    /// Begins a walk from `position` to `until`. The first frame must follow `previous`. Without `previous`, any
    /// valid frame may be the first one.
    pub(crate) fn new(
        file: F,
        seed: ChecksumSeed,
        position: u64,
        until: u64,
        previous: Option<FrameHeader>,
    ) -> Walker<F> {
        Walker {
            file,
            unwritten: None,
            seed,
            position,
            until,
            previous,
            offset: previous.map_or(Offset(0), |previous| previous.end_offset()),
            depth: Depth::Headers,
            read_ahead_bytes: 32 << 10,
            chunk: Bytes::new(),
            chunk_at: 0,
            reads_past_bad_blocks: false,
        }
    }

    /// Lets the walk go on in the frames that the file lacks.
    pub(crate) fn with_unwritten(mut self, unwritten: Option<Arc<Unwritten<F>>>) -> Walker<F> {
        self.unwritten = unwritten;
        self
    }

    /// Lets blocks that the disk cannot read count as corrupt bytes (see `bad_blocks`).
    pub(crate) fn past_bad_blocks(mut self) -> Walker<F> {
        self.reads_past_bad_blocks = true;
        self
    }

    /// Sets the offset of the first frame, so that [`Walker::offset`] is right even if that frame is corrupt.
    pub(crate) fn with_offset(mut self, offset: Offset) -> Walker<F> {
        self.offset = offset;
        self
    }

    /// The offset of the next frame, as far as it is known.
    pub(crate) fn offset(&self) -> Offset {
        self.offset
    }

    /// Sets how much of each frame is checked from now on, and how many bytes are read at once.
    pub(crate) fn with_depth(mut self, depth: Depth, read_ahead_bytes: usize) -> Walker<F> {
        self.set_depth(depth, read_ahead_bytes);
        self
    }

    pub(crate) fn set_depth(&mut self, depth: Depth, read_ahead_bytes: usize) {
        self.depth = depth;
        self.read_ahead_bytes = read_ahead_bytes;
    }

    pub(crate) fn file(&self) -> &F {
        &self.file
    }

    /// The position of the next frame.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The header of the frame before; `None` if the walk has not seen it.
    pub(crate) fn previous(&self) -> Option<FrameHeader> {
        self.previous
    }

    /// Goes back to the frame that the last step returned.
    pub(crate) fn rewind_to(&mut self, frame: &Frame) {
        assert!(frame.position < self.position, "only backwards");
        self.position = frame.position;
        self.offset = frame.header.base_offset;
        self.previous = None;
    }

    /// Where the search for the next frame begins while the walker stands at a corrupt one. If only the frame's
    /// records are corrupt, its end is known. Otherwise the search begins at the next byte.
    pub(crate) fn after_bad_frame(&self) -> io::Result<u64> {
        match self.probe(self.position).step()? {
            Step::Frame(frame) => Ok(frame.end_position()),
            Step::End | Step::Bad => Ok(self.position + 1),
        }
    }

    /// The next valid frame after the corrupt one at which the walker stands, if it begins before `scan_until`.
    pub(crate) fn next_valid_frame(&self, scan_until: u64) -> io::Result<Option<Frame>> {
        self.scan(self.after_bad_frame()?, scan_until)
    }

    /// The first valid frame that begins in `from..scan_until`. The salt in its checksum proves that the frame belongs
    /// to this segment and not to a client's record. Indexes, offsets and times only grow within a segment, so the
    /// frame comes after every entry before the corrupt bytes.
    pub(crate) fn scan(&self, from: u64, scan_until: u64) -> io::Result<Option<Frame>> {
        let mut position = from;
        while position < scan_until.min(self.until) {
            let starts = SCAN_CHUNK_BYTES.min(scan_until - position);
            // The chunks overlap, so that a header that lies across two of them is found.
            let chunk = self.read_at(position, starts as usize + HEADER_BYTES - 1)?;
            for (at, bytes) in chunk.windows(HEADER_BYTES).enumerate() {
                if bytes[MAGIC_AT..MAGIC_AT + MAGIC.len()] != MAGIC {
                    continue;
                }
                let header = FrameHeader::decode(bytes.try_into().expect("a header's bytes"));
                let Some(header) = header else { continue };
                if header.covered_bytes() > SCAN_PAYLOAD_BYTES_MAX {
                    continue;
                }
                if let Step::Frame(frame) = self.probe(position + at as u64).step()? {
                    return Ok(Some(frame));
                }
            }
            position += starts;
        }
        Ok(None)
    }

    /// Skips corrupt bytes. The position is that of a valid frame, or where the search for one continues.
    pub(crate) fn skip_to(&mut self, position: u64) {
        assert!(position >= self.position, "only forward");
        self.position = position;
        self.previous = None;
    }

    /// A walker for one frame at this position. It reads no more than the frame's checksum covers.
    fn probe(&self, position: u64) -> Walker<F> {
        let mut walker = Walker::new(self.file.clone(), self.seed.clone(), position, self.until, None);
        walker.reads_past_bad_blocks = self.reads_past_bad_blocks;
        walker
            .with_unwritten(self.unwritten.clone())
            .with_depth(Depth::Headers, HEADER_BYTES + DATA_COVERED_BYTES)
    }

    /// Reads and checks the next frame, and moves past it. At the end and at a corrupt frame the walker stays where
    /// it is.
    pub(crate) fn step(&mut self) -> io::Result<Step> {
        if self.position >= self.until {
            return Ok(Step::End);
        }
        let Some(frame) = self.frame()? else { return Ok(Step::Bad) };
        if self.previous.is_some_and(|previous| !frame.header.follows(&previous)) {
            return Ok(Step::Bad);
        }
        self.position = frame.end_position();
        self.offset = frame.header.end_offset();
        self.previous = Some(frame.header);
        Ok(Step::Frame(frame))
    }

    /// The header of the next frame, whose checksum is not verified yet; `None`: there is none.
    pub(crate) fn next_header(&mut self) -> io::Result<Option<FrameHeader>> {
        let Some(bytes) = self.bytes(HEADER_BYTES)? else { return Ok(None) };
        Ok(FrameHeader::decode(bytes[..].try_into().expect("it has the header's size")))
    }

    fn frame(&mut self) -> io::Result<Option<Frame>> {
        let Some(header) = self.next_header()? else { return Ok(None) };
        if header.kind == FrameKind::SegmentHeader || self.position + header.frame_bytes() > self.until {
            return Ok(None);
        }
        let is_data = header.kind == FrameKind::Entry(EntryKind::Data);
        let whole = self.depth == Depth::Whole || !is_data || header.is_emptied();
        let payload_bytes = if whole { header.len as usize } else { header.covered_bytes() };
        let Some(bytes) = self.bytes(HEADER_BYTES + payload_bytes)? else { return Ok(None) };
        let header_bytes = bytes[..HEADER_BYTES].try_into().expect("it has the header's size");
        let payload = bytes.slice(HEADER_BYTES..);
        if !FrameHeader::verifies(header_bytes, &self.seed, &payload[..header.covered_bytes()]) {
            return Ok(None);
        }
        let batch_header = payload.first_chunk().filter(|_| is_data);
        let producer = batch_header.and_then(ProducerIdentity::of_header);
        let transaction = batch_header.and_then(TransactionPart::of_header);
        if header.kind == FrameKind::Gap {
            let frame = |gap| Frame {
                header,
                position: self.position,
                body: None,
                gap: Some(gap),
                producer,
                transaction,
            };
            return Ok(Gap::decode(&header, &payload).map(frame));
        }
        let body = if whole { decode_body(&header, payload) } else { None };
        if whole && body.is_none() {
            return Ok(None);
        }
        Ok(Some(Frame { header, position: self.position, body, gap: None, producer, transaction }))
    }

    fn read_at(&self, position: u64, len_max: usize) -> io::Result<Vec<u8>> {
        let read_file = |position, len_max| match self.reads_past_bad_blocks {
            true => bad_blocks::read_past(&self.file, position, len_max),
            false => self.file.read_at(position, len_max),
        };
        match self.unwritten.as_ref().filter(|_| !mq_types::planted!("read_misses_journaled_frames")) {
            Some(unwritten) => unwritten.read_at(position, len_max, read_file),
            None => read_file(position, len_max),
        }
    }

    /// The next `count` bytes; `None` if the walk or the file ends before.
    fn bytes(&mut self, count: usize) -> io::Result<Option<Bytes>> {
        let until = self.position + count as u64;
        if until > self.until {
            return Ok(None);
        }
        if self.position < self.chunk_at || until > self.chunk_at + self.chunk.len() as u64 {
            let rest = usize::try_from(self.until - self.position).unwrap_or(usize::MAX);
            let wanted = self.read_ahead_bytes.max(count).min(rest);
            self.chunk = Bytes::from(self.read_at(self.position, wanted)?);
            self.chunk_at = self.position;
        }
        let at = (self.position - self.chunk_at) as usize;
        Ok((self.chunk.len() >= at + count).then(|| self.chunk.slice(at..at + count)))
    }
}

#[cfg(test)]
mod tests;
