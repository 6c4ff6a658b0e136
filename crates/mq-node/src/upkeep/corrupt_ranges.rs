//! The corrupt ranges that reads and scrubs have found in this broker's logs, and what keeps them from healing. The
//! engine hears of every find, the broker's log of each range once.
//!
//! The engine decides what a corrupt range means for its replica, and makes the decision durable. The ranges themselves
//! are kept in memory only, for the health check, until their file has left the log.

use crate::replicas::Replicas;
use crate::shards::events;
use mq_engine::{Event, Input};
use mq_log::{CorruptRange, OsDisk, Reader};
use mq_types::healing::{Hole, Place};
use mq_types::{Offset, Position, QuorumId, ReplicaId, SegmentNumber};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Corrupt ranges remembered of one replica. An operator needs no more to know what to do.
const RANGES_PER_REPLICA_MAX: usize = 16;

/// The corrupt ranges in this broker's logs.
pub(crate) struct CorruptRanges {
    pub(crate) data_dir: PathBuf,
    replicas: Arc<Replicas>,
    /// At most one entry for each replica of this broker.
    by_quorum: Mutex<BTreeMap<QuorumId, ReplicaRanges>>,
}

/// The corrupt ranges in the log of one replica.
struct ReplicaRanges {
    replica: ReplicaId,
    ranges: BTreeMap<(PathBuf, Position), CorruptRange>,
    /// More ranges were found than are remembered.
    has_more: bool,
    /// At most one for each segment of the log.
    obstacles: BTreeMap<SegmentNumber, HealingObstacle>,
}

/// Why a segment has not healed.
#[derive(Clone)]
pub(crate) enum HealingObstacle {
    /// All other replicas have answered that they cannot read the first entry of this hole.
    NoGoodCopy(Hole),
    /// A pass has ended with this error.
    Failure(String),
}

/// The corrupt ranges of one replica, for the health check.
#[derive(Default)]
pub(crate) struct CorruptionReport {
    /// In the order of the log.
    pub(crate) ranges: Vec<CorruptRange>,
    /// More ranges were found than are listed.
    pub(crate) has_more: bool,
    pub(crate) obstacles: Vec<HealingObstacle>,
}

impl CorruptRanges {
    pub(crate) fn new(replicas: Arc<Replicas>, data_dir: &Path) -> CorruptRanges {
        CorruptRanges { data_dir: data_dir.to_owned(), replicas, by_quorum: Mutex::default() }
    }

    /// Tells the engine of a corrupt range that a read or a scrub has found, and logs the range if it is new.
    pub(crate) fn record(&self, reader: &Reader<OsDisk>, range: &CorruptRange) {
        let (quorum, replica, image) = (reader.quorum(), reader.replica(), self.replicas.images.current());
        if self.replicas.views.reader_of(quorum, replica).is_none() || !reader.has_file_of(range) {
            return; // the replica or the file was deleted after the read began
        }
        if self.change(quorum, replica, |known| known.remember(reader, range)) {
            self.replicas.metrics.log_corrupt_frames.inc();
            let partition = events::partition_name(&image, quorum);
            tracing::error!(partition, %quorum, %replica, "{range}; `mqctl cluster health` says whether it heals");
        }
        self.replicas.inboxes.of(quorum).push([Input::Damaged { quorum, replica, place: range.place }]);
    }

    /// Notes what an engine's event says of healing.
    pub(crate) fn follow(&self, event: &Event) {
        match *event {
            Event::NoGoodCopy { quorum, replica, segment, hole } => {
                self.set_obstacle(quorum, replica, segment, HealingObstacle::NoGoodCopy(hole));
            }
            Event::SegmentHealed { quorum, replica, segment } => self.change(quorum, replica, |known| {
                known.ranges.retain(|_, range| range.place != Place::Segment(segment));
                known.obstacles.remove(&segment);
            }),
            Event::Healed { quorum, .. } => drop(self.by_quorum.lock().remove(&quorum)),
            _ => {}
        }
    }

    pub(crate) fn set_obstacle(
        &self,
        quorum: QuorumId,
        replica: ReplicaId,
        segment: SegmentNumber,
        obstacle: HealingObstacle,
    ) {
        self.change(quorum, replica, |known| {
            // The engine reports a missing copy only once, so a passing error must not hide it.
            let is_kept = matches!(known.obstacles.get(&segment), Some(HealingObstacle::NoGoodCopy(_)));
            if !is_kept || matches!(obstacle, HealingObstacle::NoGoodCopy(_)) {
                known.obstacles.insert(segment, obstacle);
            }
        });
    }

    /// What is corrupt in the replica that is here now, as far as this process knows. What lies below `log_start` is
    /// left out: these records are deleted.
    pub(crate) fn report(&self, quorum: QuorumId, log_start: Offset) -> CorruptionReport {
        let Some(reader) = self.replicas.views.reader(quorum) else { return CorruptionReport::default() };
        let all = self.by_quorum.lock();
        let Some(known) = all.get(&quorum).filter(|known| known.replica == reader.replica()) else {
            return CorruptionReport::default();
        };
        let is_deleted = |range: &CorruptRange| range.has_records() && range.end_offset <= log_start;
        let ranges = known.ranges.values().filter(|range| reader.has_file_of(range) && !is_deleted(range));
        let obstacles = known.obstacles.values().filter(|obstacle| match obstacle {
            HealingObstacle::NoGoodCopy(hole) => hole.end_offset > log_start,
            HealingObstacle::Failure(_) => true,
        });
        CorruptionReport {
            ranges: ranges.cloned().collect(),
            has_more: known.has_more,
            obstacles: obstacles.cloned().collect(),
        }
    }

    /// Changes what is known of a replica, and forgets the replicas that have been deleted.
    fn change<T>(
        &self,
        quorum: QuorumId,
        replica: ReplicaId,
        change: impl FnOnce(&mut ReplicaRanges) -> T,
    ) -> T {
        let mut all = self.by_quorum.lock();
        if all.get(&quorum).is_none_or(|known| known.replica != replica) {
            all.retain(|quorum, known| self.replicas.views.reader_of(*quorum, known.replica).is_some());
            let (ranges, obstacles) = Default::default();
            all.insert(quorum, ReplicaRanges { replica, ranges, has_more: false, obstacles });
        }
        change(all.get_mut(&quorum).expect("it was there, or was just made"))
    }
}

impl ReplicaRanges {
    /// Whether the range is new and there was room to remember it.
    fn remember(&mut self, reader: &Reader<OsDisk>, range: &CorruptRange) -> bool {
        let key = (range.file.clone(), range.position);
        if self.ranges.contains_key(&key) {
            return false;
        }
        self.ranges.retain(|_, known| reader.has_file_of(known));
        if self.ranges.len() >= RANGES_PER_REPLICA_MAX {
            self.has_more = true;
            return false;
        }
        self.ranges.insert(key, range.clone());
        true
    }
}
