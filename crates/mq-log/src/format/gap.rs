//! A gap: successive data entries of one term, of which compaction has removed all records, stored as one frame.
//!
//! Raft still needs each entry's index, term and offsets, to send the log to a new replica. In the frame header,
//! `index` and `appended_at` are those of the last entry, `synced` is the index before the first one, and `span` is
//! the sum of all spans. The payload has the single spans, as pairs of varints: a span, and how many entries in a row
//! have it. So any number of batches of one record take a few bytes.

use crate::format::frame::FrameHeader;
use mq_types::{Batch, Body, Entry, Index};
use prost::encoding::{decode_varint, encode_varint};

/// The most runs in a gap. A larger payload would not be found after a corrupt frame (see `walk`).
const RUNS_MAX: usize = 4_096;
/// The most offsets in a gap, which is the largest span of a batch.
const OFFSETS_MAX: u64 = 1 << 31;

/// Entries in a row that have the same span.
#[derive(Clone, Copy, Debug)]
struct Run {
    span: u32,
    count: u32,
}

/// The spans of a gap's entries.
#[derive(Clone, Debug)]
pub(crate) struct Gap {
    runs: Vec<Run>,
    offsets_count: u64,
}

impl Gap {
    /// A gap of one entry.
    pub(crate) fn of_entry(span: u32) -> Gap {
        Gap { runs: vec![Run { span, count: 1 }], offsets_count: span.into() }
    }

    /// Adds the entries of the next gap. Returns false, and changes nothing, if they do not fit into one frame.
    pub(crate) fn try_extend(&mut self, next: &Gap) -> bool {
        if self.runs.len() + next.runs.len() > RUNS_MAX
            || self.offsets_count + next.offsets_count > OFFSETS_MAX
        {
            return false;
        }
        self.offsets_count += next.offsets_count;
        for run in &next.runs {
            match self.runs.last_mut() {
                Some(last) if last.span == run.span => last.count += run.count,
                _ => self.runs.push(*run),
            }
        }
        true
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        for run in &self.runs {
            encode_varint(run.span.into(), &mut payload);
            encode_varint(run.count.into(), &mut payload);
        }
        payload
    }

    /// Decodes a payload; `None` unless it has exactly the entries and offsets that the header says.
    pub(crate) fn decode(header: &FrameHeader, mut payload: &[u8]) -> Option<Gap> {
        let mut gap = Gap { runs: Vec::new(), offsets_count: 0 };
        let mut index = header.synced.0;
        while !payload.is_empty() {
            let mut number =
                || u32::try_from(decode_varint(&mut payload).ok()?).ok().filter(|number| *number > 0);
            let run = Run { span: number()?, count: number()? };
            gap.offsets_count += u64::from(run.span) * u64::from(run.count);
            if gap.runs.len() == RUNS_MAX || gap.offsets_count > OFFSETS_MAX {
                return None;
            }
            index = index.checked_add(run.count.into())?;
            gap.runs.push(run);
        }
        (header.span > 0 && (index, gap.offsets_count) == (header.index.0, header.span.into())).then_some(gap)
    }

    /// The entries from the index `from` on, each with an empty batch. `header` is that of the gap's frame.
    pub(crate) fn entries(&self, header: &FrameHeader, from: Index) -> impl Iterator<Item = Entry> {
        let FrameHeader { term, appended_at_ms, .. } = *header;
        let mut next = (header.first_index().0, header.base_offset);
        self.runs.iter().flat_map(move |&Run { span, count }| {
            let (first_index, first_offset) = next;
            next = (first_index + u64::from(count), first_offset.plus(span * count));
            (first_index.max(from.0)..next.0).map(move |index| {
                let base_offset = first_offset.plus(span * (index - first_index) as u32);
                let body = Body::Data(Batch::emptied(base_offset, span, term));
                Entry { index: Index(index), term, base_offset, appended_at_ms, body }
            })
        })
    }
}
