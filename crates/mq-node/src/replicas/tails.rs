//! What lies after some offsets of the partitions that this broker leads, for the lag of groups.

use crate::clock;
use crate::partition::Bounds;
use crate::reads::logs::Logs;
use mq_types::{Offset, QuorumId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For how long one request may read logs. The remaining append times are unknown until a later request reads them.
const READING_TIME_MAX: Duration = Duration::from_secs(1);
/// How many append times are cached. A full cache is emptied: most of its offsets have long been passed.
const CACHED_TIMES_MAX_COUNT: usize = 1 << 16;

/// An offset in a partition.
pub type Position = (QuorumId, Offset);

/// What a partition's leader says about the records from a [`Position`] on.
#[derive(Clone, Copy, Debug)]
pub struct Tail {
    /// The partition's bounds.
    pub bounds: Bounds,
    /// The age of the first of them by the leader's clock, in ms: 0 if there is none, `None` if it was not read.
    pub age_ms: Option<i64>,
}

/// Measures tails.
pub struct Tails {
    pub(crate) logs: Arc<Logs>,
    /// When records were appended, in ms since the Unix epoch.
    pub(crate) append_times: Mutex<HashMap<Position, i64>>,
}

impl Tails {
    /// The tails at those positions whose partitions this broker leads.
    pub async fn at(self: &Arc<Self>, positions: BTreeSet<Position>) -> BTreeMap<Position, Tail> {
        let (tails, reads_until) = (Arc::clone(self), Instant::now() + READING_TIME_MAX);
        let tail = move |position| Some((position, tails.tail(position, Instant::now() < reads_until)?));
        self.logs
            .with_permit(move |_| positions.into_iter().filter_map(tail).collect())
            .await
            .unwrap_or_default()
    }

    fn tail(&self, (quorum, offset): Position, may_read: bool) -> Option<Tail> {
        let bounds = self.logs.views.with_view(quorum, |view| view.serving.then(|| Bounds::of(view)))??;
        let first = offset.max(bounds.log_start);
        let age_ms = match first < bounds.high_watermark {
            true => self
                .appended_at_ms((quorum, first), may_read)
                .map(|appended_at_ms| clock::wall_ms().saturating_sub(appended_at_ms).max(0)),
            false => Some(0),
        };
        Some(Tail { bounds, age_ms })
    }

    fn appended_at_ms(&self, (quorum, offset): Position, may_read: bool) -> Option<i64> {
        // No download is worth a lag, so an evicted record counts as old as the first one of its object.
        let evicted_ms = self.logs.views.with_view(quorum, |view| {
            let object =
                view.archive.finals_from(offset).first().filter(|_| offset < view.archive.evicted_below);
            // An object that covers only a gap has no time.
            object.map(|object| object.first_appended_at_ms).filter(|at_ms| *at_ms != 0)
        })?;
        let cached = self.append_times.lock().get(&(quorum, offset)).copied().or(evicted_ms);
        if cached.is_some() || !may_read {
            return cached;
        }
        let appended_at_ms =
            self.logs.read_blocking(quorum, |reader| reader.meta_at(offset))?.ok()??.appended_at_ms;
        let mut times = self.append_times.lock();
        if times.len() >= CACHED_TIMES_MAX_COUNT {
            times.clear();
        }
        times.insert((quorum, offset), appended_at_ms);
        Some(appended_at_ms)
    }
}
