//! Log reads that no client asks for: entries for peers, and the background scrub. `mq-node` has the same. Only
//! reads, scrubs and recovery can detect flipped bits.

use crate::broker::{Broker, ExitReason};
use crate::context::SimContext;
use crate::event_queue::LogRead;
use crate::sometimes;
use mq_engine::Input;
use mq_log::{CorruptRange, MemDisk, OpenedShard, ReadError, ScrubReport, ScrubStep};
use mq_types::persist::{LostReason, RecoveredReplica, ReplicaHealth};
use mq_types::{QuorumId, ReplicaId};
use std::ops::Bound;

impl Broker {
    /// Gives an engine the log entries that it reads for a peer.
    pub(crate) fn read_for_peer(
        &mut self,
        shard: usize,
        log_read: &LogRead,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        let LogRead { quorum, replica, read, from, until, size_bytes_max } = *log_read;
        let Some(process) = &self.process else { return Ok(()) };
        let reader = process.readers.get(&quorum).filter(|reader| reader.replica() == replica);
        let entries = match reader.map(|reader| reader.entries(from, until, size_bytes_max)) {
            Some(Err(ReadError::Corrupt(place))) => {
                sometimes!("a flipped bit was found by a read");
                self.report_corruption((quorum, replica), &place, context)?;
                None
            }
            Some(found) => found.ok(),
            None => None,
        };
        match entries {
            Some(_) => sometimes!("a peer was sent entries read from the log"),
            None => sometimes!("a log read for a peer was refused"),
        }
        self.deliver(shard, Input::LogRead { quorum, replica, read, entries }, context);
        Ok(())
    }

    /// Tells the engine that a read or a scrub has found corruption. Without flipped bits there, the corruption is a
    /// bug.
    pub(crate) fn report_corruption(
        &mut self,
        (quorum, replica): (QuorumId, ReplicaId),
        place: &CorruptRange,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        if !self.disk.bit_flips.explains(place) {
            let what =
                format!("replica {replica} of quorum {quorum} is corrupt where no bit has flipped: {place}");
            return Err(ExitReason::Violation(what));
        }
        let shard = self.shard_of(quorum);
        self.deliver(shard, Input::Damaged { quorum, replica, place: place.place }, context);
        Ok(())
    }

    /// Checks that injected faults explain every loss that a recovery reports.
    pub(crate) fn check_recovery(&mut self, opened: &[OpenedShard<MemDisk>]) -> Result<(), String> {
        let recovered = || opened.iter().flat_map(|shard| &shard.recovered);
        if let Some(damage) = opened[0].damaged_journals.first()
            && !self.disk.journal_damage.is_pending()
        {
            return Err(format!("recovery reports without a cause that {damage}"));
        }
        let mem = self.disk.mem().clone();
        self.disk.journal_damage.assess(&mem, recovered(), &mut self.disk.bit_flips)?;

        for found in recovered() {
            let RecoveredReplica { quorum, replica, .. } = *found;
            let reason = match (found.health, found.lost_tail_term) {
                (ReplicaHealth::Lost(reason), _) => reason,
                (_, Some(term)) if found.vote.term <= term => {
                    return Err(format!(
                        "replica {replica} of quorum {quorum} stays in term {term}, whose leader counts on its lost tail"
                    ));
                }
                (_, Some(term)) => {
                    sometimes!("a replica started with an uncertain tail");
                    self.disk.bit_flips.lost_tails.insert((quorum, replica), term);
                    LostReason::CorruptEnd
                }
                (_, None) => continue,
            };
            if !self.may_be_lost(found, reason) {
                return Err(format!(
                    "recovery marks replica {replica} of quorum {quorum} as lost: {reason:?}"
                ));
            }
        }
        Ok(())
    }

    /// Whether an injected fault explains that recovery found a replica lost.
    fn may_be_lost(&self, replica: &RecoveredReplica, reason: LostReason) -> bool {
        match reason {
            // A broker whose disk was lost refuses replicas that old metadata assign to the old disk.
            LostReason::AcceptedElsewhere => self.has_lost_disk,
            LostReason::CorruptEnd | LostReason::MissingSegment | LostReason::BadSnapshot => {
                sometimes!("a flipped bit was found by recovery");
                self.disk.bit_flips.explains_loss(replica.quorum, replica.replica)
            }
            _ => false,
        }
    }

    /// Scrubs the next part of a log, if one is due.
    pub(crate) fn scrub(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        let now_ms = self.clock.read(context.now_us()).monotonic_ms;
        let Some(process) = self.process.as_mut().filter(|_| self.disk.hang_faults == 0) else {
            return Ok(());
        };
        let Some(scrubber) = &mut process.scrubber else { return Ok(()) };
        let readers = &process.readers;
        let log_after = |before: Option<QuorumId>| {
            let behind = before.map_or(Bound::Unbounded, Bound::Excluded);
            readers.range((behind, Bound::Unbounded)).next().map(|(quorum, _)| *quorum)
        };
        let ScrubStep::Read { quorum, from, bytes_max } = scrubber.next(now_ms, log_after) else {
            return Ok(());
        };
        let reader = readers.get(&quorum);
        // A failed read ends the scrub of this log until the next pass.
        let scrubbed = reader.and_then(|reader| reader.scrub(from, bytes_max).ok());
        let nothing = ScrubReport { next: None, read_bytes: 0, bad: Vec::new() };
        let ScrubReport { next, read_bytes, bad } = scrubbed.unwrap_or(nothing);
        scrubber.finish_read(now_ms, read_bytes, next);
        let of = reader.map(|reader| (reader.quorum(), reader.replica()));
        for (place, of) in bad.iter().filter_map(|place| Some((place, of?))) {
            sometimes!("a flipped bit was found by a scrub");
            self.report_corruption(of, place, context)?;
        }
        Ok(())
    }
}
