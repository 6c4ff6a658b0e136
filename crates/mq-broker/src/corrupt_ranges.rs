//! The corrupt ranges that reads and scrubs have found in this broker's logs. Each is reported once, to the engine and
//! in the broker's log.
//!
//! The engine decides what a corrupt range means for its replica, and makes the decision durable. The ranges themselves
//! are kept in memory only, and are found again after a restart. Nothing here repairs anything.

use crate::events;
use crate::inbox::Inbox;
use crate::metrics::Metrics;
use crate::routing::Images;
use crate::views::Views;
use mq_engine::Input;
use mq_log::{CorruptRange, OsDisk, Reader};
use mq_types::{Offset, Position, QuorumId, ReplicaId};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Corrupt ranges remembered of one replica. An operator needs no more to know what to do.
const RANGES_PER_REPLICA_MAX: usize = 16;

/// The corrupt ranges in this broker's logs.
pub(crate) struct CorruptRanges {
    pub(crate) data_dir: PathBuf,
    pub(crate) inboxes: Arc<[Arc<Inbox>]>,
    pub(crate) views: Arc<Views>,
    pub(crate) images: Arc<Images>,
    pub(crate) metrics: Arc<Metrics>,
    /// At most one entry for each replica of this broker.
    pub(crate) by_quorum: Mutex<BTreeMap<QuorumId, ReplicaRanges>>,
}

/// The corrupt ranges in the log of one replica.
pub(crate) struct ReplicaRanges {
    replica: ReplicaId,
    ranges: BTreeMap<(PathBuf, Position), CorruptRange>,
    /// More ranges were found than are remembered.
    has_more: bool,
}

/// The corrupt ranges of one replica, for the health check.
pub(crate) struct CorruptionReport {
    /// In the order of the log.
    pub(crate) ranges: Vec<CorruptRange>,
    /// More ranges were found than are listed.
    pub(crate) has_more: bool,
}

impl CorruptRanges {
    /// Remembers a corrupt range that a read or a scrub has found, and reports it if it is new.
    pub(crate) fn record(&self, reader: &Reader<OsDisk>, range: &CorruptRange) {
        let (quorum, replica) = (reader.quorum(), reader.replica());
        if !self.is_here(quorum, replica) {
            return; // the replica was deleted after the read began
        }
        if !self.remember(quorum, replica, range) {
            return;
        }
        self.metrics.count_corrupt_frame();
        let partition = events::partition_name(&self.images.current(), quorum);
        tracing::error!(partition, %quorum, %replica, "{range}; `mqctl cluster health` says what to do");
        let shards = u16::try_from(self.inboxes.len()).expect("options allow no more shards");
        let inbox = &self.inboxes[usize::from(quorum.shard(shards).0)];
        inbox.push([Input::Damaged { quorum, replica, place: range.place }]);
    }

    /// The corrupt ranges of the replica that is here now; `None` if this process has found none. Ranges below
    /// `log_start` are left out: their records are deleted.
    pub(crate) fn report(&self, quorum: QuorumId, log_start: Offset) -> Option<CorruptionReport> {
        let here = self.views.reader(quorum)?.replica();
        let known = self.lock();
        let known = known.get(&quorum).filter(|known| known.replica == here)?;
        let is_kept = |range: &&CorruptRange| range.end_offset > log_start || range.offset >= log_start;
        let ranges = known.ranges.values().filter(is_kept).cloned().collect();
        Some(CorruptionReport { ranges, has_more: known.has_more })
    }

    /// The data directory, for messages to the operator.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Whether the range is new and there was room to remember it.
    fn remember(&self, quorum: QuorumId, replica: ReplicaId, range: &CorruptRange) -> bool {
        let mut all = self.lock();
        if all.get(&quorum).is_none_or(|known| known.replica != replica) {
            all.retain(|quorum, known| self.is_here(*quorum, known.replica));
            all.insert(quorum, ReplicaRanges { replica, ranges: BTreeMap::new(), has_more: false });
        }
        let known = all.get_mut(&quorum).expect("it was there, or was just made");
        let key = (range.file.clone(), range.position);
        if known.ranges.contains_key(&key) {
            return false;
        }
        if known.ranges.len() >= RANGES_PER_REPLICA_MAX {
            known.has_more = true;
            return false;
        }
        known.ranges.insert(key, range.clone());
        true
    }

    /// Whether the log that is read here belongs to this replica.
    fn is_here(&self, quorum: QuorumId, replica: ReplicaId) -> bool {
        self.views.reader(quorum).is_some_and(|reader| reader.replica() == replica)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<QuorumId, ReplicaRanges>> {
        // Each statement leaves the map complete, so it can still be used after a panic under the lock.
        self.by_quorum.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
