//! The promises that one partition has made to clients and readers, and a check that its log keeps them after a
//! recovery.
//!
//! The check uses only what clients and readers have seen, and no knowledge of how the log works.

use bytes::Bytes;
use mq_engine::PartitionView;
use mq_log::{MemDisk, Reader};
use mq_types::persist::ReplicaHealth;
use mq_types::{Batch, Offset, QuorumId};
use std::collections::BTreeMap;

/// How many bytes one read returns.
const READ_BYTES: usize = 16 << 10;

/// A batch that the log must hold.
struct Kept {
    end: Offset,
    /// All bytes except those that the leader sets (base offset and term).
    rest: Bytes,
    /// The reason: the batch was acknowledged, or an earlier recovery found it.
    why: &'static str,
}

/// The promises of one partition.
pub(crate) struct Promises {
    quorum: QuorumId,
    /// The batches that the log must hold, by base offset.
    kept: BTreeMap<Offset, Kept>,
    /// Batches sent since the last recovery, in this order. The log may hold each of them once.
    sent: BTreeMap<u64, Batch>,
    /// The end of the log after the last recovery.
    recovered_end: Offset,
    /// The highest high watermark that readers have seen.
    high_watermark: Offset,
    /// The highest log start that readers or clients have seen.
    log_start: Offset,
    /// The highest offset up to which deletion was requested.
    delete_before: Offset,
}

impl Promises {
    pub(crate) fn new(quorum: QuorumId) -> Promises {
        let zero = Offset(0);
        Promises {
            quorum,
            kept: BTreeMap::new(),
            sent: BTreeMap::new(),
            recovered_end: zero,
            high_watermark: zero,
            log_start: zero,
            delete_before: zero,
        }
    }

    pub(crate) fn send(&mut self, sequence: u64, batch: &Batch) {
        self.sent.insert(sequence, batch.clone());
    }

    pub(crate) fn acknowledge(&mut self, sequence: u64, base_offset: Offset) {
        let batch = &self.sent[&sequence];
        let end = base_offset.plus(batch.span());
        let kept = Kept { end, rest: batch.rest().clone(), why: "acknowledged" };
        let before = self.kept.insert(base_offset, kept);
        assert!(before.is_none(), "quorum {}: two batches were acknowledged at {base_offset}", self.quorum);
    }

    /// The batch was certainly not appended.
    pub(crate) fn refuse(&mut self, sequence: u64) {
        self.sent.remove(&sequence);
    }

    pub(crate) fn delete_before(&mut self, before: Offset) {
        self.delete_before = self.delete_before.max(before);
    }

    pub(crate) fn deleted(&mut self, log_start: Offset) {
        self.log_start = self.log_start.max(log_start);
    }

    pub(crate) fn publish(&mut self, view: &PartitionView) {
        self.high_watermark = self.high_watermark.max(view.high_watermark);
        self.log_start = self.log_start.max(view.log_start);
    }

    /// Checks that the log of an idle broker keeps all promises. From now on, all batches in the log are promised too,
    /// since readers may have seen them. Batches that are missing must never appear later.
    pub(crate) fn check(&mut self, view: &PartitionView, reader: &Reader<MemDisk>) -> Result<(), String> {
        let found = self.read(view, reader)?;
        self.check_kept(view, &found)?;
        self.check_new(&found)?;
        self.check_view(view)?;
        self.kept = found
            .into_iter()
            .map(|(base_offset, batch)| {
                let why = "found by an earlier recovery";
                (base_offset, Kept { end: batch.end_offset(), rest: batch.rest().clone(), why })
            })
            .collect();
        self.sent.clear();
        self.recovered_end = view.high_watermark;
        Ok(())
    }

    /// Reads all batches from log start to high watermark. Checks that there is no gap and that terms never fall.
    fn read(
        &self,
        view: &PartitionView,
        reader: &Reader<MemDisk>,
    ) -> Result<BTreeMap<Offset, Batch>, String> {
        let mut found = BTreeMap::new();
        let (mut next, mut term) = (view.log_start, 0);
        while next < view.high_watermark {
            let read = reader.read(next, view.high_watermark, READ_BYTES);
            let read = read.map_err(|error| self.at(next, &format!("cannot be read: {error}")))?;
            if read.batches.is_empty() {
                return Err(self.at(next, &format!("nothing lies, below the end {}", view.high_watermark)));
            }
            for batch in read.batches {
                let base_offset = batch.base_offset();
                let joins = base_offset == next || (found.is_empty() && base_offset < next);
                if !joins || batch.end_offset() <= next || batch.leader_epoch() < term {
                    let epoch = batch.leader_epoch();
                    let what = format!("follows a batch at {base_offset} of term {epoch}, after term {term}");
                    return Err(self.at(next, &what));
                }
                (next, term) = (batch.end_offset(), batch.leader_epoch());
                found.insert(base_offset, batch);
            }
        }
        Ok(found)
    }

    fn check_kept(&self, view: &PartitionView, found: &BTreeMap<Offset, Batch>) -> Result<(), String> {
        for (base_offset, kept) in self.kept.iter().filter(|(_, kept)| kept.end > view.log_start) {
            match found.get(base_offset) {
                Some(batch) if *batch.rest() == kept.rest => {}
                Some(_) => {
                    return Err(self.at(*base_offset, &format!("the batch {} has other bytes", kept.why)));
                }
                None => return Err(self.at(*base_offset, &format!("the batch {} is lost", kept.why))),
            }
        }
        Ok(())
    }

    /// Checks that all new batches were sent since the last recovery, and are in the order in which they were sent.
    fn check_new(&self, found: &BTreeMap<Offset, Batch>) -> Result<(), String> {
        let mut sent = self.sent.values();
        for (base_offset, batch) in found.range(self.recovered_end..) {
            if !sent.any(|sent| sent.rest() == batch.rest()) {
                return Err(self.at(*base_offset, "lies a batch that was not sent, or not in this order"));
            }
        }
        Ok(())
    }

    fn check_view(&self, view: &PartitionView) -> Result<(), String> {
        let Promises { quorum, high_watermark, log_start, delete_before, .. } = self;
        if view.health != ReplicaHealth::Sound || !view.serving {
            return Err(format!("quorum {quorum} does not serve, its health is {:?}", view.health));
        }
        if view.high_watermark < *high_watermark {
            let now = view.high_watermark;
            return Err(format!("quorum {quorum}: readers saw {high_watermark}, it ends at {now} now"));
        }
        if view.log_start < *log_start || view.log_start > *delete_before {
            let now = view.log_start;
            return Err(format!(
                "quorum {quorum} starts at {now}: it had started at {log_start}, and {delete_before} was asked for"
            ));
        }
        Ok(())
    }

    fn at(&self, offset: Offset, what: &str) -> String {
        format!("quorum {} offset {offset}: {what}", self.quorum)
    }
}
