//! Fillers: empty entries in the place of corrupt ones that nobody has a copy of, and nobody needs.
//!
//! Each replica has its own segment boundaries, and trims whole segments. So a replica may keep a corrupt entry below
//! the log start that all others have trimmed, and would stay damaged until its whole segment is deleted.
//!
//! Fillers never stand for a record that can be read. The caller must know that all members have the effects of
//! the real entries. A member that is added later gets these effects with its install snapshot.

use mq_types::healing::Hole;
use mq_types::{Batch, Body, Entry, Index, Offset, TermHistory};

/// How many fillers are made at once. A corrupt gap frame may stand for millions of entries.
const FILLERS_MAX: usize = 16_384;
/// The largest span of a batch.
const SPAN_OFFSETS_MAX: u64 = 1 << 31;

/// The first entry of another member's log, or where that will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogBegin {
    pub(super) first_index: Index,
    pub(super) base_offset: Offset,
}

/// Fillers for the first entries of a hole; `None`: these may have records at or above `log_start`. They end before
/// `trimmed`, from where on a member may have the real entries.
pub(super) fn fillers(
    hole: &Hole,
    trimmed: Option<LogBegin>,
    log_start: Offset,
    terms: &TermHistory,
) -> Option<Vec<Entry>> {
    let term = terms.term(hole.from)?;
    // The term history tells readers at which offset each term begins, so the fillers have to agree with it.
    let next_term = terms.runs().iter().find(|run| run.first_index > hole.from);
    let next_term = next_term.map(|run| (run.first_index, run.base_offset));
    let trimmed = trimmed.map(|begin| (begin.first_index, begin.base_offset));
    let inside = next_term.into_iter().chain(trimmed).filter(|(index, _)| *index < hole.until);
    let (until, end_offset) = inside.min().unwrap_or((hole.until, hole.end_offset));
    let is_possible = until > hole.from && (hole.base_offset..=hole.end_offset).contains(&end_offset);
    if !is_possible || end_offset > log_start.max(hole.base_offset) {
        return None;
    }
    let mut offset = hole.base_offset;
    let filler = |index: u64| {
        let (base_offset, span) = (offset, (end_offset.0 - offset.0).min(SPAN_OFFSETS_MAX) as u32);
        offset = offset.plus(span);
        let body = if span == 0 { Body::NoOp } else { Body::Data(Batch::emptied(base_offset, span, term)) };
        Entry { index: Index(index), term, base_offset, appended_at_ms: 0, body }
    };
    Some((hole.from.0..until.0).take(FILLERS_MAX).map(filler).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_types::Term;

    /// Term 3 begins at index 20 and offset 200.
    fn filled(hole: Hole, trimmed: Option<(u64, u64)>, log_start: u64) -> Option<Vec<(u64, u64, u32)>> {
        let mut terms = TermHistory::starting_at(Index(1), Term(2), Offset(0));
        terms.append(Index(20), Term(3), Offset(200));
        let begin = |(index, offset)| LogBegin { first_index: Index(index), base_offset: Offset(offset) };
        let entries = fillers(&hole, trimmed.map(begin), Offset(log_start), &terms)?;
        Some(entries.iter().map(|entry| (entry.index.0, entry.base_offset.0, entry.body.span())).collect())
    }

    fn hole(from: u64, until: u64, base: u64, end: u64) -> Hole {
        Hole { from: Index(from), until: Index(until), base_offset: Offset(base), end_offset: Offset(end) }
    }

    #[test]
    fn fillers_stand_for_no_record_that_can_be_read() {
        assert_eq!(filled(hole(5, 7, 50, 70), None, 70), Some(vec![(5, 50, 20), (6, 70, 0)]));
        assert_eq!(filled(hole(5, 7, 50, 70), None, 69), None);
        assert_eq!(filled(hole(5, 7, 50, 70), Some((9, 90)), 69), None);
        assert_eq!(filled(hole(5, 6, 50, 50), None, 0), Some(vec![(5, 50, 0)]));
    }

    #[test]
    fn fillers_end_where_another_log_or_term_begins() {
        assert_eq!(filled(hole(5, 8, 50, 80), Some((6, 60)), 65), Some(vec![(5, 50, 10)]));
        assert_eq!(filled(hole(19, 22, 190, 220), None, 300), Some(vec![(19, 190, 10)]));
        assert_eq!(filled(hole(5, 8, 50, 80), Some((6, 40)), 65), None, "that log is another one");
    }
}
