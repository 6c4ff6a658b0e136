//! One partition as its clients see it: what was sent, acknowledged, read and deleted, and what is left at the end.

use crate::compaction::Keys;
use crate::final_logs::FinalLogs;
use crate::found_records::{FoundRecords, RecordSource};
use crate::history::{FinalContent, FinalLog, PlacedRecord, ProduceOutcome, ProduceSent, StreamId};
use crate::log_start::LogStart;
use crate::order::{self, Streams};
use crate::retries::{Progress, Retries};
use crate::sent::{Batch, Sent};
use crate::violation::{Check, Findings};
use mq_types::{Offset, QuorumId, Term};

/// One partition.
#[derive(Debug, Default)]
pub(crate) struct Partition {
    sent: Sent,
    found_records: FoundRecords,
    streams: Streams,
    retries: Retries,
    pub(crate) log_start: LogStart,
    finals: FinalLogs,
    pub(crate) keys: Keys,
    pub(crate) acknowledged: Acknowledged,
    /// Whether the deletion of the topic was requested. Its records may then be gone.
    is_deleted: bool,
}

/// How far records are acknowledged by a majority.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Acknowledged {
    /// The first offset after the acknowledged records.
    pub(crate) end: Offset,
    /// The term of the leader that acknowledged the last of them. This leader and later ones know of all of them.
    pub(crate) term: Term,
    /// The event that acknowledged the last of them.
    pub(crate) event: u32,
}

/// A produce that was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Produce {
    pub(crate) quorum: QuorumId,
    pub(crate) sent_event: u32,
    batch: Batch,
    stream: Option<StreamId>,
    idempotent: bool,
    /// What was acknowledged when the produce was sent.
    floor: Acknowledged,
    progress: Option<Progress>,
}

/// A request for the end offset (LATEST).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Latest {
    pub(crate) quorum: QuorumId,
    /// What was acknowledged when the request was sent.
    floor: Acknowledged,
}

impl Partition {
    /// The first offset after the acknowledged records.
    pub(crate) fn acknowledged_end(&self) -> Offset {
        self.acknowledged.end
    }

    pub(crate) fn delete(&mut self) {
        self.is_deleted = true;
    }

    /// Records that a client sends a batch.
    pub(crate) fn send(&mut self, sent: &ProduceSent, findings: &mut Findings) -> Option<Produce> {
        let batch = self.sent.begin(sent, self.acknowledged.end, findings)?;
        if sent.attempt == 0 || sent.attempt > 1 && self.sent.record(batch.first).attempts < 2 {
            let text = format!("call {} is called attempt {}", sent.call.0, sent.attempt);
            findings.add(Check::History, text);
        }
        Some(Produce {
            quorum: sent.quorum,
            sent_event: findings.event,
            batch,
            stream: sent.stream,
            idempotent: sent.idempotent,
            floor: self.acknowledged,
            progress: self.retries.progress(batch),
        })
    }

    /// Records that a batch is acknowledged.
    pub(crate) fn end(
        &mut self,
        produce: &Produce,
        (base_offset, term): (Offset, Term),
        findings: &mut Findings,
    ) {
        let Produce { batch, sent_event, stream, idempotent, floor, .. } = *produce;
        let Acknowledged { end: floor, event: floor_event, .. } = floor;
        let offsets = (base_offset.0..).map(Offset).zip(batch.ids());
        for (offset, id) in offsets {
            self.found_records.put(offset, id, RecordSource::Acknowledged, &mut self.sent, findings);
        }
        // With idempotence, an earlier attempt may be the one that was appended.
        if !idempotent && base_offset < floor {
            let text = format!(
                "what was sent at event {sent_event} is acknowledged at offset {base_offset}, but everything below \
                 {floor} was already acknowledged then (event {floor_event})"
            );
            findings.add(Check::C7, text);
        }
        if let Some(stream) = stream.filter(|_| !idempotent) {
            self.streams.acknowledge(stream, sent_event, base_offset, findings);
        }
        if idempotent {
            self.retries.acknowledge(batch, term);
        }
        let end = base_offset.plus(batch.count);
        if end > self.acknowledged.end {
            self.acknowledged = Acknowledged { end, term, event: findings.event };
        }
    }

    /// Records that a produce has certainly appended nothing.
    pub(crate) fn fail(&mut self, produce: &Produce, outcome: &ProduceOutcome, findings: &mut Findings) {
        self.retries.refuse(produce.batch.first, produce.progress, outcome, &self.sent, findings);
        self.sent.fail(produce.batch, findings);
    }

    /// Records the offsets at which records were read, or found in a final log.
    pub(crate) fn find(&mut self, records: &[PlacedRecord], source: RecordSource, findings: &mut Findings) {
        for placed in records {
            let PlacedRecord { offset, identity } = placed;
            match self.sent.find(identity) {
                Some(id) => self.found_records.put(*offset, id, source, &mut self.sent, findings),
                None => findings
                    .add(Check::C4, format!("offset {offset} holds {identity}, which nobody sent here")),
            }
        }
    }

    pub(crate) fn ask_latest(&self, quorum: QuorumId) -> Latest {
        Latest { quorum, floor: self.acknowledged }
    }

    /// Checks the end offset that a client was told.
    pub(crate) fn answer_latest(latest: Latest, answer: Offset, findings: &mut Findings) {
        let Acknowledged { end: floor, event, .. } = latest.floor;
        if answer < floor {
            let text = format!(
                "LATEST answers {answer}, but everything below {floor} was acknowledged (event {event}) before it \
                 was asked"
            );
            findings.add(Check::C7, text);
        }
    }

    /// Adds the final log of a replica.
    pub(crate) fn add_final(&mut self, log: &FinalLog, findings: &mut Findings) {
        if self.is_deleted {
            return;
        }
        self.log_start.check(log.log_start, "a final log", findings);
        self.finals.has_gaps = self.keys.is_compacted();
        self.finals.add(log, findings);
        if let FinalContent::Records(records) = &log.content {
            self.find(records, RecordSource::OnDisk, findings);
        }
    }

    /// Checks the partition at the end of the history.
    pub(crate) fn finish(&self, findings: &mut Findings) {
        order::check(&self.sent, &self.found_records, findings);
        if !self.is_deleted {
            self.retries.finish(&self.sent, &self.found_records, self.finals.end(), findings);
            self.finals.check(&self.found_records, &self.log_start, findings);
        }
    }
}

/// Offset and term of an acknowledged produce; `None` if no majority has it.
pub(crate) fn acknowledged(outcome: &ProduceOutcome) -> Option<(Offset, Term)> {
    match *outcome {
        ProduceOutcome::Ok { base_offset, term, durability: crate::history::Durability::Majority } => {
            Some((base_offset, term))
        }
        _ => None,
    }
}
