//! Follows the bounds of partitions that other brokers lead, for readers that wait here.
//!
//! All readers of a partition share one long poll at its leader. So a reader that waits for a thousand partitions, and
//! is woken by one of them, costs no calls for the others.

use super::calls::GetBounds;
use super::{Caller, Router};
use crate::partition::{Bounds, ResolvedPartition};
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// For how long a partition is still followed when no reader waits. Readers come back after each response.
const LINGER: Duration = Duration::from_secs(2);

/// The partitions that are followed.
#[derive(Default)]
pub(crate) struct Watches(Mutex<HashMap<QuorumId, Watch>>);

struct Watch {
    /// `None` until the leader's first answer.
    bounds: watch::Sender<Option<Bounds>>,
    wanted_at: Instant,
}

impl Watches {
    /// The leader's latest answer, if the partition is followed.
    pub(crate) fn bounds(&self, quorum: QuorumId) -> Option<Bounds> {
        self.0.lock().get(&quorum).and_then(|watch| *watch.bounds.borrow())
    }

    /// Tells the readers of the leader's answer. Returns false, and ends the watch, if there is none or nobody needs it.
    fn publish(&self, quorum: QuorumId, bounds: Option<Bounds>) -> bool {
        let mut watches = self.0.lock();
        let watch = &watches[&quorum];
        let goes_on =
            bounds.is_some() && (watch.bounds.receiver_count() > 0 || watch.wanted_at.elapsed() < LINGER);
        if goes_on {
            watch.bounds.send_replace(bounds);
        } else {
            watches.remove(&quorum);
        }
        goes_on
    }
}

impl Router {
    /// A channel with the bounds at the partition's leader. It closes when that broker no longer leads or answers.
    pub(crate) fn watch_leader(
        self: &Arc<Self>,
        caller: &Caller,
        partition: &ResolvedPartition,
    ) -> watch::Receiver<Option<Bounds>> {
        let now = Instant::now();
        let mut watches = self.forwarding.watches.0.lock();
        let watch = watches.entry(partition.quorum).or_insert_with(|| {
            tokio::spawn(Arc::clone(self).poll_leader(caller.without_waiting(), partition.clone()));
            Watch { bounds: watch::Sender::new(None), wanted_at: now }
        });
        watch.wanted_at = now;
        watch.bounds.subscribe()
    }

    async fn poll_leader(self: Arc<Self>, caller: Caller, partition: ResolvedPartition) {
        let mut known = None;
        loop {
            let polled = self.call_leader(&caller, GetBounds { partition: partition.clone(), known });
            known = self.local.replicas.stopping.run_until_cancelled(polled).await.and_then(Result::ok);
            if !self.forwarding.watches.publish(partition.quorum, known) {
                return;
            }
        }
    }
}
