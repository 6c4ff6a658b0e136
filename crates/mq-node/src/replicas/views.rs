//! The published view of each quorum on this broker, and the reader of its log.
//!
//! Engines publish views, and writers add the readers of new logs.

use crate::partition::Bounds;
use crate::replicas::waiting_readers::WaitingReaders;
use foldhash::HashMap;
use mq_engine::PartitionView;
use mq_log::{OsDisk, ReadBatches, Reader};
use mq_types::{Offset, QuorumId, ReplicaId, Term};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, watch};

/// The views and readers of all shards.
#[derive(Default)]
pub struct Views {
    views: RwLock<HashMap<QuorumId, Box<Watched>>>,
    /// Boxed, because the nodes of a tree stay half empty.
    readers: RwLock<BTreeMap<QuorumId, Box<Reader<OsDisk>>>>,
    /// Changes when the first view of a quorum is published, and when a quorum's replica is deleted.
    quorum_changes: watch::Sender<u64>,
    /// The queues that this broker leads.
    pub queues: crate::replicas::led_queues::LedQueues,
    /// The partitions whose cleanup waits for the offsets of groups.
    pub cleanups: crate::replicas::waiting_cleanups::WaitingCleanups,
    /// The shared limits that are near.
    pub near_limits: crate::replicas::near_limits::NearLimits,
    /// Where the replicas have which of their producers' timestamps.
    pub timestamps: crate::reads::timestamp_index::TimestampIndexes,
}

/// The view of one quorum, and who waits for it to change. The other fields are changed and made under the lock of `view`,
/// so they always agree with it.
struct Watched {
    view: RwLock<PartitionView>,
    /// Made when somebody first waits, since a channel is three times as large as the view.
    changes: OnceLock<watch::Sender<PartitionView>>,
    /// A channel of its own, or each append would wake every consumer that only waits for a new leader.
    leadership: OnceLock<watch::Sender<Leadership>>,
    waiting: Mutex<WaitingReaders>,
}

impl Watched {
    /// Returns the readers for which the view has news.
    fn replace(&self, view: PartitionView) -> WaitingReaders {
        let mut published = self.view.write();
        let has_news = Bounds::of(&published) != Bounds::of(&view) || !view.serving;
        if let Some(changes) = self.changes.get() {
            changes.send_replace(view.clone());
        }
        if let Some(channel) = self.leadership.get() {
            let new = leadership(&view);
            channel.send_if_modified(|old| std::mem::replace(old, new) != new);
        }
        *published = view;
        if has_news { std::mem::take(&mut self.waiting.lock()) } else { WaitingReaders::default() }
    }
}

/// The leader, its term, and whether this broker's replica serves.
type Leadership = (Option<ReplicaId>, Term, bool);

fn leadership(view: &PartitionView) -> Leadership {
    (view.leader, view.term, view.serving)
}

impl Views {
    /// Replaces a quorum's view and wakes everybody who watches it. Returns the readers for which it has news.
    pub(crate) fn publish(&self, quorum: QuorumId, view: PartitionView) -> WaitingReaders {
        if let Some(watched) = self.views.read().get(&quorum) {
            return watched.replace(view);
        }
        let (changes, leadership, waiting) = Default::default();
        let watched = Watched { view: RwLock::new(view), changes, leadership, waiting };
        self.views.write().insert(quorum, Box::new(watched));
        self.quorum_changes.send_modify(|changes| *changes += 1);
        WaitingReaders::default()
    }

    /// Has `signal` notified when the bounds of one of these quorums change, or this broker stops serving it. False: it does not
    /// serve one now, or `has_news` says of one that there is no need to wait.
    pub(crate) fn wait_for_bounds<T>(
        &self,
        quorums: impl IntoIterator<Item = (QuorumId, T)>,
        signal: &Arc<Notify>,
        has_news: impl Fn(T, Bounds) -> bool,
    ) -> bool {
        let views = self.views.read();
        quorums.into_iter().all(|(quorum, position)| {
            let Some(watched) = views.get(&quorum) else { return false };
            let view = watched.view.read();
            let waits = view.serving && !has_news(position, Bounds::of(&view));
            if waits {
                watched.waiting.lock().add(signal);
            }
            waits
        })
    }

    /// For each of these quorums, its bounds if this broker serves it.
    pub(crate) fn served_bounds(&self, quorums: impl IntoIterator<Item = QuorumId>) -> Vec<Option<Bounds>> {
        let views = self.views.read();
        let bounds = |quorum| {
            let view = views.get(&quorum)?.view.read();
            view.serving.then(|| Bounds::of(&view))
        };
        quorums.into_iter().map(bounds).collect()
    }

    /// Sets the reader of a quorum's log.
    pub(crate) fn set_reader(&self, quorum: QuorumId, reader: Reader<OsDisk>) {
        self.readers.write().insert(quorum, Box::new(reader));
    }

    /// Removes the view and the reader of a quorum whose replica was deleted. Ends the channels of those who watch the
    /// view.
    pub(crate) fn remove(&self, quorum: QuorumId) {
        self.views.write().remove(&quorum);
        self.readers.write().remove(&quorum);
        self.near_limits.set(quorum, Vec::new());
        self.quorum_changes.send_modify(|changes| *changes += 1);
    }

    /// Removes all quorums, after the shards have ended.
    pub(crate) fn clear(&self) {
        self.views.write().clear();
        self.readers.write().clear();
    }

    /// The newest view of a quorum.
    pub fn view(&self, quorum: QuorumId) -> Option<PartitionView> {
        self.with_view(quorum, PartitionView::clone)
    }

    /// Reads a part of the newest view, which is cheaper than a copy. Its shard cannot publish meanwhile.
    pub fn with_view<T>(&self, quorum: QuorumId, read: impl FnOnce(&PartitionView) -> T) -> Option<T> {
        self.views.read().get(&quorum).map(|watched| read(&watched.view.read()))
    }

    /// A channel with the newest view of a quorum.
    pub fn watch(&self, quorum: QuorumId) -> Option<watch::Receiver<PartitionView>> {
        let views = self.views.read();
        let watched = views.get(&quorum)?;
        let view = watched.view.read();
        Some(watched.changes.get_or_init(|| watch::Sender::new(view.clone())).subscribe())
    }

    /// The reader of a quorum's log.
    pub(crate) fn reader(&self, quorum: QuorumId) -> Option<Reader<OsDisk>> {
        self.readers.read().get(&quorum).map(|reader| Reader::clone(reader))
    }

    /// See [`Reader::read_tail`].
    pub(crate) fn read_tail(
        &self,
        quorum: QuorumId,
        offsets: &Range<Offset>,
        bytes_max: usize,
    ) -> Option<ReadBatches> {
        self.readers.read().get(&quorum)?.read_tail(offsets.start, offsets.end, bytes_max)
    }

    /// The reader of this replica's log; `None`: the replica is deleted.
    pub(crate) fn reader_of(&self, quorum: QuorumId, replica: ReplicaId) -> Option<Reader<OsDisk>> {
        self.reader(quorum).filter(|reader| reader.replica() == replica)
    }

    /// The number of logs on this broker.
    pub(crate) fn log_count(&self) -> usize {
        self.readers.read().len()
    }

    /// The lowest quorum above `before` that has a log here; without `before`, the lowest of all.
    pub(crate) fn log_after(&self, before: Option<QuorumId>) -> Option<QuorumId> {
        let after = (before.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.readers.read().range(after).next().map(|(quorum, _)| *quorum)
    }

    /// Waits until a quorum has a leader: this broker's replica, once it serves, or another one that it knows of.
    pub(crate) async fn wait_for_leader(&self, quorum: QuorumId) {
        let has_leader = |view: &PartitionView| view.serving || has_other_leader(view);
        let mut quorum_changes = self.quorum_changes.subscribe();
        while self.with_view(quorum, has_leader) != Some(true) {
            if let Some(mut watched) = self.watch(quorum)
                && watched.wait_for(has_leader).await.is_ok()
            {
                return;
            }
            if quorum_changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Completes when the quorum's leadership is no longer as at the time of this call. Never, without a replica here.
    pub fn leader_changed(&self, quorum: QuorumId) -> impl Future<Output = ()> + use<> {
        let views = self.views.read();
        let watched = views.get(&quorum).map(|watched| {
            let view = watched.view.read();
            let now = leadership(&view);
            (watched.leadership.get_or_init(|| watch::Sender::new(now)).subscribe(), now)
        });
        async move {
            match watched {
                // Boxed, because every call carries this future, and few poll it.
                Some((mut watched, before)) => drop(Box::pin(watched.wait_for(|now| *now != before)).await),
                None => std::future::pending().await,
            }
        }
    }

    /// Runs `submit`, unless this broker's replica has gone past `term`. No view is published meanwhile. A replica
    /// publishes a new term some turns before it leads in it, so what is submitted is not appended in a later term.
    pub(crate) fn until_term<T>(
        &self,
        quorum: QuorumId,
        term: Term,
        submit: impl FnOnce() -> T,
    ) -> Option<T> {
        let views = self.views.read();
        let view = views.get(&quorum)?.view.read();
        (view.term <= term).then(submit)
    }

    /// The newest views of all quorums, in no order.
    pub fn all(&self) -> Vec<(QuorumId, PartitionView)> {
        self.select(|_, _| true)
    }

    /// Those of [`Views::all`] that are wanted. The others are not copied.
    pub fn select(
        &self,
        is_wanted: impl Fn(QuorumId, &PartitionView) -> bool,
    ) -> Vec<(QuorumId, PartitionView)> {
        let views = self.views.read();
        let all = views.iter().map(|(quorum, watched)| (*quorum, watched.view.read()));
        all.filter(|(quorum, view)| is_wanted(*quorum, view))
            .map(|(quorum, view)| (quorum, view.clone()))
            .collect()
    }
}

fn has_other_leader(view: &PartitionView) -> bool {
    view.leader.is_some_and(|leader| leader != view.replica)
}

#[cfg(test)]
mod tests;
