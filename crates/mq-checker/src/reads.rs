//! C6, and the parts of C7, C8 and C10 that are about a single answer: the next offset of each reader in each
//! partition.
//!
//! Only leaders answer readers. A leader of an earlier term may answer with what was true then. A leader of the same
//! or a later term knows at least what the reader was told before, and what any producer was told in that term.

use crate::history::{CallId, FetchAnswer, PlacedRecord, SessionId};
use crate::log_start::Deletion;
use crate::partition::Acknowledged;
use crate::violation::{Check, Findings};
use mq_types::{Offset, QuorumId, ReplicaId, Term};
use std::collections::BTreeMap;
use std::fmt;

/// One reader in one partition.
#[derive(Clone, Copy, Debug, Default)]
struct Reader {
    /// The offset of the next fetch; `None` if the reader may begin anywhere.
    next_offset: Option<Offset>,
    last_answer: LastAnswer,
}

/// The answer with the highest term and high watermark that a reader has received.
#[derive(Clone, Copy, Debug, Default)]
struct LastAnswer {
    term: Term,
    high_watermark: Offset,
    log_start: Offset,
    event: u32,
}

/// A fetch that was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetch {
    pub(crate) session: SessionId,
    pub(crate) quorum: QuorumId,
    replica: ReplicaId,
    next_offset: Offset,
    asked_event: u32,
    /// What the reader had been told when it sent the fetch.
    last_answer: LastAnswer,
    /// What was acknowledged as stored and as deleted when the fetch was sent.
    acknowledged: Acknowledged,
    deleted: Deletion,
}

/// What an answer says besides records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) high_watermark: Offset,
    pub(crate) log_start: Offset,
    term: Term,
}

impl Bounds {
    /// The bounds in this answer; `None` if the fetch was refused.
    pub(crate) fn of(answer: &FetchAnswer) -> Option<Bounds> {
        match *answer {
            FetchAnswer::Records { high_watermark, log_start, term, .. }
            | FetchAnswer::OutOfRange { high_watermark, log_start, term } => {
                Some(Bounds { high_watermark, log_start, term })
            }
            FetchAnswer::Refused => None,
        }
    }
}

/// All readers.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    readers: BTreeMap<(SessionId, QuorumId), Reader>,
}

impl Readers {
    /// Records that a reader sends a fetch, and checks its offset.
    pub(crate) fn ask(
        &mut self,
        session: SessionId,
        quorum: QuorumId,
        (replica, next_offset): (ReplicaId, Offset),
        (acknowledged, deleted): (Acknowledged, Deletion),
        findings: &mut Findings,
    ) -> Fetch {
        let reader = self.readers.entry((session, quorum)).or_default();
        if let Some(expected) = reader.next_offset.filter(|expected| *expected != next_offset) {
            let how = if next_offset < expected { "steps back" } else { "skips records" };
            let text = format!(
                "reader {} {how} without a seek: it asks for offset {next_offset}, and was at \
                 {expected}",
                session.0
            );
            findings.add(Check::C6, text);
        }
        reader.next_offset = Some(next_offset);
        let (asked_event, last_answer) = (findings.event, reader.last_answer);
        Fetch { session, quorum, replica, next_offset, asked_event, last_answer, acknowledged, deleted }
    }

    /// Moves a reader to another offset.
    pub(crate) fn seek(&mut self, session: SessionId, quorum: QuorumId, next_offset: Offset) {
        self.readers.entry((session, quorum)).or_default().next_offset = Some(next_offset);
    }

    /// Checks an answer. Returns the reader's next offset if it has reached the high watermark of the answer.
    pub(crate) fn answer(
        &mut self,
        call: CallId,
        fetch: &Fetch,
        answer: &FetchAnswer,
        has_gaps: bool,
        findings: &mut Findings,
    ) -> Option<Offset> {
        let bounds = Bounds::of(answer)?;
        let name = FetchName { call, fetch };
        fetch.check_bounds(name, bounds, findings);
        let reader = self.readers.get_mut(&(fetch.session, fetch.quorum)).expect("it asked");
        if (bounds.term, bounds.high_watermark)
            >= (reader.last_answer.term, reader.last_answer.high_watermark)
        {
            reader.last_answer = LastAnswer {
                term: bounds.term,
                high_watermark: bounds.high_watermark,
                log_start: bounds.log_start.max(reader.last_answer.log_start),
                event: findings.event,
            };
        }
        let FetchAnswer::Records { records, .. } = answer else {
            fetch.check_refusal(name, bounds, findings);
            return None;
        };
        fetch.check_records(name, bounds, records, has_gaps, findings);
        // An answer that arrives after the reader has moved elsewhere does not change its next offset.
        if reader.next_offset == Some(fetch.next_offset) {
            if let Some(last) = records.last() {
                reader.next_offset = Some(last.offset.plus(1));
            }
            return reader.next_offset.filter(|next_offset| *next_offset >= bounds.high_watermark);
        }
        None
    }
}

/// An answered fetch, as violations name it.
#[derive(Clone, Copy, Debug)]
struct FetchName<'a> {
    call: CallId,
    fetch: &'a Fetch,
}

impl fmt::Display for FetchName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fetch { asked_event, replica, .. } = self.fetch;
        write!(f, "fetch {} (event {asked_event}, replica {replica})", self.call.0)
    }
}

impl Fetch {
    fn check_bounds(&self, name: FetchName<'_>, bounds: Bounds, findings: &mut Findings) {
        let Bounds { high_watermark, log_start, term } = bounds;
        let LastAnswer { term: told_term, high_watermark: told_high, log_start: told_start, event } =
            self.last_answer;
        if term >= told_term && high_watermark < told_high {
            let text = format!(
                "{name}: the high watermark is {high_watermark} in term {term}, and was {told_high} in term \
                 {told_term} (event {event})"
            );
            findings.add(Check::C8, text);
        }
        if term >= told_term && log_start < told_start {
            let text =
                format!("{name}: the log starts at {log_start}, and before at {told_start} (event {event})");
            findings.add(Check::C10, text);
        }
        let Acknowledged { end, term: acknowledged_term, event } = self.acknowledged;
        if term >= acknowledged_term && high_watermark < end {
            let text = format!(
                "{name}: the high watermark is {high_watermark} in term {term}; everything below {end} was acknowledged \
                 in term {acknowledged_term} (event {event}) before it was asked"
            );
            findings.add(Check::C7, text);
        }
        let Deletion { log_start: deleted, term: deleted_term, event } = self.deleted;
        if term >= deleted_term && log_start < deleted {
            let text = format!(
                "{name}: the log starts at {log_start} in term {term}; what is below {deleted} was deleted in term \
                 {deleted_term} (event {event})"
            );
            findings.add(Check::C10, text);
        }
    }

    fn check_refusal(&self, name: FetchName<'_>, bounds: Bounds, findings: &mut Findings) {
        let Bounds { high_watermark, log_start, .. } = bounds;
        let next_offset = self.next_offset;
        if (log_start..=high_watermark).contains(&next_offset) {
            let text = format!(
                "{name}: offset {next_offset} is out of range, but {log_start} to {high_watermark} is not"
            );
            findings.add(Check::C10, text);
        }
    }

    fn check_records(
        &self,
        name: FetchName<'_>,
        bounds: Bounds,
        records: &[PlacedRecord],
        has_gaps: bool,
        findings: &mut Findings,
    ) {
        let Bounds { high_watermark, log_start, .. } = bounds;
        if self.next_offset < log_start {
            let (next_offset, count) = (self.next_offset, records.len());
            let text = format!(
                "{name}: offset {next_offset} is below the log start {log_start}, but is answered with {count} \
                 records instead of OFFSET_OUT_OF_RANGE"
            );
            findings.add(Check::C10, text);
        }
        let mut expected = self.next_offset;
        for placed in records {
            if placed.offset < expected || (placed.offset > expected && !has_gaps) {
                let text = format!("{name}: offset {expected} was due, {} came", placed.offset);
                findings.add(Check::C6, text);
            }
            expected = placed.offset.plus(1);
        }
        if let Some(last) = records.last().filter(|last| last.offset >= high_watermark) {
            let text =
                format!("{name}: offset {} was read, the high watermark is {high_watermark}", last.offset);
            findings.add(Check::C8, text);
        }
    }
}
