//! What a broker reads from its log for queues: scans, and records that it appends again.

use crate::broker::{Broker, ExitReason, Process};
use crate::client_api::ClientResponse;
use crate::context::{Outgoing, SimContext};
use crate::event_queue::{CallId, Event};
use crate::fetch::ReplyTo;
use crate::random::Random;
use crate::{payload, sometimes};
use mq_engine::Input;
use mq_log::{MemDisk, ReadError, Reader};
use mq_model::api::{Error, Isolation};
use mq_queues::client::copies::CopyBatch;
use mq_queues::{Scan, Scanned};
use mq_types::batch::Record;
use mq_types::{Offset, QuorumId};

/// How many bytes a scan reads. It is little, so that many scans stop early.
const SCAN_BYTES: usize = 4_000;
/// The longest that a scan waits for a free thread, in microseconds. Much can happen to its leader meanwhile.
const SCAN_WAIT_US_MAX: u64 = 800_000;
/// For how long scans stay slow after the other faults, so that they also meet the jobs that were put off until then. The
/// time in which a queue must drain could not cover them for ever.
const SLOW_AFTER_FAULTS_US: u64 = 20_000_000;

/// The record at this location, and when it was appended there; `None`: there is none.
pub(crate) fn read_record(
    reader: &Reader<MemDisk>,
    location: u64,
) -> Result<Option<(Record, i64)>, ReadError> {
    let read = reader.read(Offset(location), Offset(u64::MAX), 1)?;
    Ok(read.batches.iter().zip(read.appended_at_ms).find_map(|(batch, appended_at_ms)| {
        let record = payload::decoded(batch).find(|record| record.offset.0 == location)?;
        Some((record, appended_at_ms))
    }))
}

impl Broker {
    pub(crate) fn schedule_scan(&mut self, shard: usize, scan: Scan, context: &mut SimContext) {
        let mut random = Random::new(context.now_us() ^ scan.queue, "scans");
        let is_slow = self.config.jobs.is_some_and(|options| random.one_in(options.slow_scans_one_in))
            || (scan.filter.is_some() && random.one_in(3));
        let may_be_slow = context.now_us() < self.config.safety_us + SLOW_AFTER_FAULTS_US;
        let wait_us = if is_slow && may_be_slow { random.below(SCAN_WAIT_US_MAX) } else { 0 };
        let event =
            Event::Scan { broker: self.index, incarnation: self.incarnation, shard, scan: Box::new(scan) };
        context.schedule_after(self.disk.read_us() + wait_us, event);
    }

    pub(crate) fn scan(
        &mut self,
        shard: usize,
        scan: Scan,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        let Some(process @ Process { views, readers, .. }) = &self.process else { return Ok(()) };
        let from = scan.locations.start;
        let replica = views.get(&scan.quorum).zip(readers.get(&scan.quorum));
        let outcome = match replica.map(|(view, reader)| {
            (
                view,
                reader,
                process.read_either_tier(
                    scan.quorum,
                    from..view.last_stable,
                    SCAN_BYTES,
                    Isolation::Committed,
                ),
            )
        }) {
            None => Err("the replica is gone".to_owned()),
            Some((view, _, Ok(read))) => {
                if scan.filter.is_some() && from < view.archive.evicted_below {
                    sometimes!("archive and decisions: a filter scanned records in the store");
                }
                let mut records = Vec::new();
                let mut batches = read.batches.into_iter().zip(read.appended_at_ms);
                let filtered: Result<(), Error> = batches.try_for_each(|(batch, appended_at_ms)| {
                    let kept = mq_engine::fetch::visible_batches(Isolation::Committed, view, vec![batch])?;
                    let found = kept
                        .iter()
                        .filter(|batch| !batch.attributes().is_control())
                        .flat_map(payload::decoded);
                    let wanted = found.filter(|record| scan.locations.contains(&record.offset));
                    records.extend(wanted.map(|record| scan.describe(&record, appended_at_ms)));
                    Ok(())
                });
                filtered
                    .map(|()| Scanned { records, until: read.next_offset })
                    .map_err(|error| error.to_string())
            }
            Some((_, reader, Err(error))) => {
                sometimes!("a scan failed");
                if let ReadError::Corrupt(place) = &error {
                    self.report_corruption((reader.quorum(), reader.replica()), place, context)?;
                }
                Err(error.to_string())
            }
        };
        self.deliver(shard, Input::Scanned { scan, outcome }, context);
        Ok(())
    }

    /// Appends those of these records again that can be read. Each is given as its offset and its location.
    pub(crate) fn copy(
        &mut self,
        call: CallId,
        quorum: QuorumId,
        records: &[(u64, u64)],
        context: &mut SimContext,
    ) {
        let replica = self.process.as_ref().and_then(|it| it.views.get(&quorum).zip(it.readers.get(&quorum)));
        let mut copies = CopyBatch::default();
        for &(offset, location) in records {
            if let Some((_, reader)) = replica.filter(|(view, _)| location < view.high_watermark.0)
                && let Ok(Some((record, appended_at_ms))) = read_record(reader, location)
            {
                copies.push(Offset(offset), &record, appended_at_ms);
            }
        }
        let Some((request, _)) = copies.finish(quorum).expect("copies are valid") else {
            let refusal = ClientResponse::Engine(Err(Error::Internal { what: "nothing could be read" }));
            return context.outgoing.push(Outgoing::ClientResponse(call, Box::new(refusal)));
        };
        self.request_engine(quorum, request, (call, ReplyTo::Client), context);
    }
}
