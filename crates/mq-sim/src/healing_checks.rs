//! What healing promises.
//!
//! | rule | |
//! |---|---|
//! | H1 | Only committed entries are healed, each with the entry that was written. |
//! | H2 | A pass fetches at most twice the corrupt entries. |
//! | H3 | Healing brings back no record that compaction has removed from the clean part of a log. |
//! | H4 | A replica with incomplete state is not sound. It does not serve, store or send the state, unless an operator has removed a broker that may have had a complete one. |
//! | H5 | A replica becomes sound only when all segments that were reported to it have left its log. |
//! | H6 | After the faults, every replica becomes sound and complete, and has no flipped bit. |

use crate::bit_flips::BitFlips;
use crate::broker::{Broker, broker_index};
use crate::context::SimContext;
use crate::liveness::Awaited;
use crate::stored_files::{self, Frame};
use crate::world::World;
use crate::{payload, redundancy};
use mq_engine::{Effect, Engine, Event, PeerMessage};
use mq_log::{MemDisk, ReadError};
use mq_model::image::{Image, ReportedHealth};
use mq_types::healing::HealOrder;
use mq_types::persist::ReplicaHealth;
use mq_types::{Entry, Offset, QuorumId};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// More than any batch has.
const READ_BYTES: usize = 1 << 20;

/// Judges the entries that one pass is given.
pub(crate) struct PassAudit {
    /// The damaged segment; empty if it has left the log.
    file: PathBuf,
    supplied_count: u64,
}

impl PassAudit {
    pub(crate) fn new(disk: &MemDisk, order: HealOrder) -> PassAudit {
        let mut segments = stored_files::segments(disk, (order.quorum, order.replica)).into_iter();
        let damaged = segments.find(|segment| segment.number == order.segment);
        PassAudit { file: damaged.map(|segment| segment.path).unwrap_or_default(), supplied_count: 0 }
    }

    /// Checks H1 and H2.
    pub(crate) fn supplied(&mut self, entries: &[Entry], flips: &BitFlips) -> Result<(), String> {
        let file = self.file.display();
        let corrupt = flips.corrupt_frames(&self.file).filter(|frame| !frame.is_segment_header());
        let corrupt: BTreeMap<u64, &Frame> = corrupt.map(|frame| (frame.bytes.start, frame)).collect();
        for entry in entries {
            let written = corrupt.values().find(|frame| frame.indexes.contains(&entry.index.0));
            if let Some(written) = written.filter(|frame| frame.term != entry.term.0) {
                return Err(format!(
                    "H1: {file} is healed with {:?} in the place of {written:?}",
                    entry.meta()
                ));
            }
        }
        self.supplied_count += entries.len() as u64;
        let corrupt_count: u64 = corrupt.values().map(|frame| frame.indexes.clone().count() as u64).sum();
        match self.supplied_count {
            count if count <= 2 * corrupt_count => Ok(()),
            count => {
                Err(format!("H2: {count} entries were fetched for {corrupt_count} corrupt ones of {file}"))
            }
        }
    }
}

fn is_complete(engine: &Engine, quorum: QuorumId) -> bool {
    !engine.lacks_state(quorum)
        && engine.producer_table(quorum).is_none_or(|table| table.is_complete())
        && engine.queue_state(quorum).is_none_or(|state| state.is_complete())
}

/// Checks H4 for an effect of the engine's latest turn.
fn check_effect(engine: &Engine, image: &Image, effect: &Effect) -> Result<(), String> {
    let (quorum, what) = match effect {
        Effect::Publish { quorum, view } if view.health == ReplicaHealth::Sound => {
            return match is_complete(engine, *quorum) {
                true => Ok(()),
                false => Err(format!("H4: the replica of quorum {quorum} is sound with incomplete state")),
            };
        }
        Effect::Event(Event::StateRefilled { quorum, .. }) if !is_complete(engine, *quorum) => {
            return Err(format!("H4: the replica of quorum {quorum} was refilled with incomplete state"));
        }
        Effect::Publish { quorum, view } if view.serving => (*quorum, "serves"),
        Effect::Send { message: PeerMessage::Raft(message), .. } if message.snapshot.is_some() => {
            (message.quorum, "sends")
        }
        // Entries leave a log only with a snapshot that covers them, complete or not.
        Effect::Persist { write, .. }
            if write.snapshot.is_some() && write.trim.is_none() && write.install.is_none() =>
        {
            (write.quorum, "stores")
        }
        _ => return Ok(()),
    };
    let has_removals = !image.leaving.is_empty() || !image.removed_directories.is_empty();
    match engine.withholds_state(quorum) || (engine.lacks_state(quorum) && !has_removals) {
        true => Err(format!("H4: the replica of quorum {quorum} {what} its incomplete state")),
        false => Ok(()),
    }
}

impl Broker {
    /// Checks H1, H4 and H5 for the effects of a shard's latest turn, before they are carried out.
    pub(crate) fn check_healing_effects(&self, shard: usize, effects: &[Effect]) -> Result<(), String> {
        let Some(process) = &self.process else { return Ok(()) };
        for effect in effects {
            check_effect(&process.shards[shard].engine, &process.image, effect)?;
            if let Effect::Event(Event::Healed { quorum, replica }) = *effect {
                let mut segments = stored_files::segments(self.disk.mem(), (quorum, replica)).into_iter();
                if let Some(left) =
                    segments.find(|it| process.healing.reported.contains(&(quorum, replica, it.number)))
                {
                    return Err(format!("H5: a replica is sound again with {}", left.path.display()));
                }
            }
            let Effect::Heal(order) = effect else { continue };
            let published = effects.iter().rev().find_map(|effect| match effect {
                Effect::Publish { quorum, view } if *quorum == order.quorum => Some(view),
                _ => None,
            });
            let Some(view) = published.or_else(|| process.views.get(&order.quorum)) else { continue };
            let (disk, of) = (self.disk.mem(), (order.quorum, order.replica));
            let mut segments = stored_files::segments(disk, of).into_iter();
            let next = segments.find(|segment| segment.number.sequence() > order.segment.sequence());
            let header = next.and_then(|next| self.disk.bit_flips.frames(disk, &next).into_iter().next());
            if let Some(end) =
                header.map(|header| header.offsets.start).filter(|end| *end > view.high_watermark.0)
            {
                return Err(format!(
                    "H1: {order:?} ends at offset {end}, above the high watermark: {view:?}"
                ));
            }
        }
        Ok(())
    }

    /// Whether the process knows all of a quorum's state, as far as it has applied the log.
    pub(crate) fn has_complete_state(&self, quorum: QuorumId) -> bool {
        let mut shards = self.process.iter().flat_map(|process| &process.shards);
        shards.all(|shard| is_complete(&shard.engine, quorum))
    }

    /// Checks H3 after a segment was swapped in, and shows the log to the checker.
    pub(crate) fn check_healed_log(&self, quorum: QuorumId, context: &mut SimContext) -> Result<(), String> {
        let Some(process) = self.process.as_ref().filter(|_| self.config.compaction.is_some()) else {
            return Ok(());
        };
        self.record_compacted_log(quorum, context);
        let Some((reader, &clean_end)) =
            process.readers.get(&quorum).zip(process.healing.clean_ends.get(&quorum))
        else {
            return Ok(());
        };
        let (log_start, mut offsets) = (reader.log_start(), BTreeMap::<_, Offset>::new());
        let mut next = log_start;
        while next < clean_end {
            let read = match reader.read(next, clean_end, READ_BYTES) {
                Ok(read) if read.next_offset > next => read,
                Err(ReadError::Corrupt(place)) if place.end_offset > next => {
                    next = place.end_offset;
                    continue;
                }
                _ => break,
            };
            let batches = read.batches.iter().filter(|batch| !batch.attributes().is_control());
            for record in batches.flat_map(payload::decoded).filter(|record| record.offset >= log_start) {
                if let Some(earlier) = record.key.and_then(|key| offsets.insert(key, record.offset)) {
                    return Err(format!(
                        "H3: quorum {quorum} is compacted up to offset {clean_end}, but has one key at the offsets \
                         {earlier} and {}",
                        record.offset
                    ));
                }
            }
            next = read.next_offset;
        }
        Ok(())
    }
}

impl World {
    /// Scrubs the logs that have flipped bits, once in each process. The background scrub is slow, and half of the runs
    /// have none.
    pub(crate) fn scrub_corrupt_logs(&mut self) {
        for broker in &mut self.brokers {
            let Some(process) = broker.process.as_mut().filter(|it| !it.healing.is_last_scrub_begun) else {
                continue;
            };
            process.healing.is_last_scrub_begun = true;
            let mut replicas = Vec::from_iter(process.readers.values().map(|it| (it.quorum(), it.replica())));
            replicas.retain(|of| !broker.disk.bit_flips.corruption(broker.disk.mem(), *of).is_none());
            replicas.into_iter().for_each(|of| broker.begin_scrub(of, false, &mut self.context));
        }
    }

    /// The quorums that do not meet H6 yet.
    pub(crate) fn unsound_quorums(&self) -> Awaited {
        let processes = self.brokers.iter().filter_map(|broker| broker.process.as_ref());
        let Some(newest) = processes.max_by_key(|process| process.image.revision) else {
            return Awaited::from([(QuorumId::CONTROLLER, "all brokers are down".to_owned())]);
        };
        let mut unsound = Awaited::new();
        for (quorum, assignment, _) in redundancy::quorums(&newest.image) {
            for info in &assignment.replicas {
                let (replica, reported) = (info.replica, info.health);
                let broker = &self.brokers[broker_index(replica.broker())];
                let view = broker.process.as_ref().and_then(|process| process.views.get(&quorum));
                let health = view.filter(|view| view.replica == replica).map(|view| view.health);
                let corruption = broker.disk.bit_flips.corruption(broker.disk.mem(), (quorum, replica));
                let is_complete = broker.has_complete_state(quorum);
                let is_sound = health == Some(ReplicaHealth::Sound) && reported == ReportedHealth::Sound;
                if !(is_sound && is_complete && corruption.is_none()) {
                    let why = format!(
                        "replica {replica} on broker {} is {health:?} and listed as {reported:?}; \
                         complete state: {is_complete}; {corruption:?}",
                        replica.broker()
                    );
                    unsound.insert(quorum, why);
                }
            }
        }
        unsound
    }
}
