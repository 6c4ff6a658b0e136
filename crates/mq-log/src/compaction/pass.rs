//! One pass of compaction over one log, while the shard may trim, replace or delete that log.

use super::key_map::KeyMap;
use super::output::Output;
use super::{CompactionError, CompactionStep, CompactorOptions};
use crate::format::gap::Gap;
use crate::format::salts::Salts;
use crate::format::segment_header::SegmentHeader;
use crate::log::segment::Segment;
use crate::read::reader::Cursor;
use crate::read::walk::{Depth, Frame, Walker};
use crate::{CorruptRange, Disk, DiskFile, ReadError, Reader};
use mq_types::batch::RecordRef;
use mq_types::compaction::{CleanPart, CompactionOrder, CompactionReport};
use mq_types::healing::Place;
use mq_types::{Batch, BatchError, Body, Index, Position};
use std::sync::{Arc, PoisonError};

/// How long a pass waits for a swap, in ms. All other logs wait with it.
pub const SWAP_WAIT_MS_MAX: u64 = 30_000;

enum Phase<F: DiskFile> {
    /// The keys of the dirty part are read.
    Mapping,
    /// Segments are copied.
    Copying,
    /// The engine was told of this segment. A round may list it at any moment, so its files must stay.
    Swapping { output: Box<Output<F>>, since_ms: u64 },
}

/// A segment that is being read.
struct Source<F: DiskFile> {
    segment: Arc<Segment<F>>,
    /// `None`: the file is not open yet.
    cursor: Option<Cursor<F>>,
}

pub(super) struct Pass<D: Disk> {
    pub(super) order: CompactionOrder,
    reader: Reader<D>,
    options: CompactorOptions,
    phase: Phase<D::File>,
    keys: KeyMap,
    /// The part that will be clean after the pass. The map has the keys up to its end.
    clean: CleanPart,
    /// The last index of the segments that this phase has read.
    read_through: Index,
    source: Option<Source<D::File>>,
    output: Option<Output<D::File>>,
    /// The work of this step: the size of its frames, or of their records if these were compressed.
    step_bytes: usize,
}

impl<D: Disk> Pass<D> {
    pub(super) fn new(
        reader: Reader<D>,
        order: CompactionOrder,
        options: CompactorOptions,
        salts: &mut Salts,
    ) -> Pass<D> {
        let log = reader.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        let end_offset = log.segments.last().map_or(0, |segment| segment.base_offset().0);
        drop(log);
        let keys_count = end_offset.saturating_sub(order.dirty_from.0);
        Pass {
            reader,
            options,
            phase: Phase::Mapping,
            keys: KeyMap::new(keys_count, options.key_map_bytes_max, [salts.draw(), salts.draw()]),
            clean: CleanPart { end_offset: order.dirty_from, first_tombstone: None },
            read_through: Index(0),
            source: None,
            output: None,
            step_bytes: 0,
            order,
        }
    }

    pub(super) fn step(
        &mut self,
        now_ms: u64,
        salts: &mut Salts,
        step: &mut CompactionStep,
    ) -> Result<(), CompactionError> {
        self.step_bytes = 0;
        while self.step_bytes < self.options.step_bytes_max && step.report.is_none() && !step.is_waiting {
            let result = match (&self.phase, &self.source) {
                (Phase::Swapping { .. }, _) => self.check_swap(now_ms, step),
                (_, None) => self.begin_segment(now_ms, salts, step),
                (_, Some(_)) => self.read_frame(step),
            };
            let Err(error) = result else { continue };
            let source = self.source.take().map(|source| source.segment);
            let first = self.output.as_ref().and_then(|output| output.sources.first().cloned());
            self.discard_unreported();
            // A segment that has left the log is being deleted, which explains any error.
            if source.iter().chain(&first).all(|segment| self.reader.lists(segment)) {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Gives up the segment that is being written, if there is one.
    pub(super) fn discard_unreported(&mut self) {
        if let Some(output) = self.output.take() {
            self.discard(output);
        }
    }

    /// Gives up a new segment. Those of its sources that are still in the log have to be copied again.
    fn discard(&mut self, output: Output<D::File>) {
        self.read_through = output.sources[0].before_first.index;
        output.discard(&self.reader.disk);
    }

    /// The next segment for this phase to read.
    fn next_segment(&self) -> Option<Arc<Segment<D::File>>> {
        let log = self.reader.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        let (_active, sealed) = log.segments.split_last().filter(|_| !log.is_deleted)?;
        let unread = &sealed[sealed.partition_point(|segment| segment.end.last_index <= self.read_through)..];
        let mut allowed = unread.iter().take_while(|segment| segment.end.last_index <= self.order.through);
        match self.phase {
            Phase::Mapping => allowed.find(|segment| segment.end.end_offset > self.order.dirty_from).cloned(),
            _ => allowed.next().filter(|segment| segment.base_offset() < self.clean.end_offset).cloned(),
        }
    }

    /// Opens the next segment, unless the new segment or the phase ends here.
    fn begin_segment(
        &mut self,
        now_ms: u64,
        salts: &mut Salts,
        step: &mut CompactionStep,
    ) -> Result<(), CompactionError> {
        let next = self.next_segment();
        if let Some(output) = &mut self.output
            && !next.as_ref().is_some_and(|next| output.can_merge(next, &self.order))
        {
            let swap = output.finish(&self.reader.disk, self.options.free_bytes_min)?;
            step.report = Some(CompactionReport::Rewritten(swap));
            let output = Box::new(self.output.take().expect("it was just finished"));
            self.phase = Phase::Swapping { output, since_ms: now_ms };
            return Ok(());
        }
        let Some(segment) = next else {
            match self.phase {
                Phase::Mapping => self.begin_copying(),
                _ => step.report = Some(CompactionReport::Finished(self.clean)),
            }
            return Ok(());
        };
        let source = self.source.insert(Source { segment: Arc::clone(&segment), cursor: None });
        let (header, cursor) = open(&self.reader, &segment, self.options.step_bytes_max)?;
        source.cursor = Some(cursor);
        if matches!(self.phase, Phase::Copying) {
            let output =
                self.output.get_or_insert_with(|| Output::new(&self.reader.dir, header, salts.draw()));
            output.sources.push(segment);
        }
        Ok(())
    }

    fn begin_copying(&mut self) {
        (self.phase, self.source, self.read_through) = (Phase::Copying, None, Index(0));
    }

    fn read_frame(&mut self, step: &mut CompactionStep) -> Result<(), CompactionError> {
        let cursor =
            self.source.as_mut().and_then(|source| source.cursor.as_mut()).expect("a segment is open");
        let Some(frame) = cursor.next()? else {
            self.read_through = cursor.end.last_index;
            self.source = None;
            return Ok(());
        };
        let (offset, frame_bytes) = (frame.header.base_offset, frame.header.frame_bytes());
        let before_bytes = self.step_bytes;
        let is_aborted = match &frame.body {
            Some(Body::Data(_)) if mq_types::planted!("compaction_keeps_aborted_keys") => false,
            Some(Body::Data(batch)) => {
                self.order.outcomes.is_aborted(batch).ok_or(CompactionError::UnknownOutcome { offset })?
            }
            _ => false,
        };
        let frame = if is_aborted { frame.without_records() } else { frame };
        match self.phase {
            Phase::Mapping => self.map_frame(&frame),
            _ => self.copy_frame(frame),
        }
        .map_err(|source| CompactionError::Batch { offset, source })?;
        step.read_bytes += frame_bytes;
        self.step_bytes = self.step_bytes.max(before_bytes + frame_bytes as usize);
        if let Some(output) = &mut self.output {
            output.flush(&self.reader.disk, self.options.free_bytes_min)?;
        }
        Ok(())
    }

    fn map_frame(&mut self, frame: &Frame) -> Result<(), BatchError> {
        if frame.header.end_offset() <= self.order.dirty_from {
            return Ok(());
        }
        self.clean.end_offset = frame.header.end_offset();
        let Some(Body::Data(batch)) = &frame.body else { return Ok(()) };
        // A copy is older than the records before it, and must not replace them.
        if !batch.attributes().is_for_readers() {
            return Ok(());
        }
        let mut records = batch.records(self.options.decompressed_bytes_max)?;
        self.step_bytes += records.data_bytes();
        while let Some(RecordRef { key, offset, .. }) = records.next_ref().transpose()? {
            let has_room =
                offset < self.order.dirty_from || key.is_none_or(|key| self.keys.insert(key, offset));
            if !has_room && !mq_types::planted!("full_key_map_ignored") {
                self.clean.end_offset = offset;
                self.begin_copying();
                break;
            }
        }
        Ok(())
    }

    fn copy_frame(&mut self, frame: Frame) -> Result<(), BatchError> {
        let body = match frame.body {
            Some(Body::Data(batch)) => self.retain(&batch)?.map(Body::Data),
            other => other,
        };
        let output = self.output.as_mut().expect("a segment is copied into a new one");
        match body {
            Some(body) => output.push_entry(&frame.header, body),
            None => {
                output.push_gap(&frame.header, frame.gap.unwrap_or_else(|| Gap::of_entry(frame.header.span)));
            }
        }
        Ok(())
    }

    /// What remains of a batch.
    fn retain(&mut self, batch: &Batch) -> Result<Option<Batch>, BatchError> {
        // Nothing replaces a marker, so it expires like a tombstone.
        if batch.attributes().is_control() {
            let offset = batch.base_offset();
            if (self.order.tombstones_below..self.clean.end_offset).contains(&offset) {
                self.clean.first_tombstone.get_or_insert(offset);
            }
            return Ok((offset >= self.order.tombstones_below).then(|| batch.clone()));
        }
        batch.retain(self.options.decompressed_bytes_max, |RecordRef { key, value, offset, .. }| {
            self.step_bytes += key.unwrap_or_default().len() + value.unwrap_or_default().len();
            // A record without a key was written before the topic became a compacted one. Nothing replaces it.
            let Some(key) = key.filter(|_| offset < self.clean.end_offset) else { return true };
            if self.keys.has_newer(key, offset) || (value.is_none() && offset < self.order.tombstones_below) {
                return false;
            }
            if value.is_none() {
                self.clean.first_tombstone.get_or_insert(offset);
            }
            true
        })
    }

    /// Goes on copying once the first old segment has left the log: by the swap, or by a trim, an install snapshot or
    /// the deletion of the replica. In the latter cases the store ignores the swap.
    fn check_swap(&mut self, now_ms: u64, step: &mut CompactionStep) -> Result<(), CompactionError> {
        let Phase::Swapping { output, since_ms } = std::mem::replace(&mut self.phase, Phase::Copying) else {
            unreachable!("the caller has looked at the phase")
        };
        if self.reader.lists(&output.sources[0]) {
            self.phase = Phase::Swapping { output, since_ms };
            step.is_waiting = true;
            return if now_ms < since_ms + SWAP_WAIT_MS_MAX {
                Ok(())
            } else {
                Err(CompactionError::NotSwapped)
            };
        }
        match self.reader.lists_number(output.sources[0].number.rewritten()) {
            true => step.freed_bytes += output.freed_bytes(),
            false => self.discard(*output),
        }
        Ok(())
    }
}

/// Opens a segment for one scan, which leaves nothing in the page cache.
fn open<D: Disk>(
    reader: &Reader<D>,
    segment: &Segment<D::File>,
    read_ahead_bytes: usize,
) -> Result<(SegmentHeader, Cursor<D::File>), ReadError> {
    let path = segment.path(&reader.dir);
    let failed = |source| ReadError::Io { file: path.clone(), source };
    let file = reader.disk.open_for_scan(&path).map_err(failed)?;
    let Some(header) = segment.read_header(&file).map_err(failed)? else {
        let (offset, end_offset) = (segment.base_offset(), segment.end.end_offset);
        return Err(ReadError::Corrupt(CorruptRange {
            place: Place::Segment(segment.number),
            file: path,
            position: Position(0),
            offset,
            end_offset,
        }));
    };
    let walker = Walker::new(
        file,
        segment.seed.clone(),
        segment.frames_at,
        segment.end.position,
        Some(segment.before_first),
    );
    Ok((
        header,
        Cursor {
            walker: walker.with_depth(Depth::Whole, read_ahead_bytes),
            segment: segment.number,
            file: path,
            end: segment.end,
        },
    ))
}
