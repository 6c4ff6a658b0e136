//! A pull from several partitions, which waits without locking anything.

use super::QueueCalls;
use super::queues::FAILURE_PAUSE;
use crate::api::Error;
use crate::queueing::{Credit, Locked, QueuePartition};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mq_model::queues::{PULL_WAIT_MS_MAX, Prefetch, Pull};
use mq_node::jittered;
use std::time::Duration;
use tokio::time::{Instant, sleep};

impl QueueCalls<'_> {
    /// Chooses whether the locks of [`QueueCalls::pull`] outlast their leader.
    #[must_use]
    pub fn keeping_locks(self, keeps_locks: bool) -> Self {
        QueueCalls { keeps_locks, ..self }
    }

    /// Locks records in any of these partitions, and waits for the first one if none is ready. The locks belong to nobody:
    /// they last for `lock_ms`, or with 0 as their queue says. No record is locked while the call waits, so it may be dropped.
    ///
    /// # Errors
    /// Nothing was locked, and a queue is gone or no partition has a leader.
    pub async fn pull(
        self,
        from: &[QueuePartition],
        credit: Credit,
        wait: Duration,
        lock_ms: u32,
    ) -> Result<Vec<Locked>, Error> {
        let deadline = Instant::now() + wait;
        let mut candidates = Vec::from_iter(from);
        // Partitions take turns in coming first.
        candidates.rotate_left(rand::random_range(0..from.len().max(1)));
        loop {
            let locked = self.take(&candidates, credit, lock_ms, candidates.len() == from.len()).await?;
            if !locked.is_empty() || Instant::now() >= deadline || credit.is_empty() {
                return Ok(locked);
            }
            candidates = Vec::from_iter(self.until_ready(from, credit, deadline).await?);
        }
    }

    /// Waits for a partition that has records, for some seconds at most.
    pub(crate) async fn until_ready(
        self,
        from: &[QueuePartition],
        credit: Credit,
        deadline: Instant,
    ) -> Result<Option<&QueuePartition>, Error> {
        let left = deadline.saturating_duration_since(Instant::now());
        let wait_ms = left.as_millis().clamp(1, PULL_WAIT_MS_MAX.into()) as u32;
        let prefetch = Prefetch { records: credit.records, bytes: credit.bytes, ..Prefetch::default() };
        let ask = Pull { prefetch: Some(prefetch), ..Credit::NONE.pull(wait_ms, 0) };
        let asking = from.iter().map(|of| {
            let asked = self.pull_for(of, ask.clone());
            async move { (of, asked.await) }
        });
        let mut asking = FuturesUnordered::from_iter(Vec::from_iter(asking));
        while let Ok(Some((of, asked))) = tokio::time::timeout_at(deadline, asking.next()).await {
            match asked {
                Ok(pulled) if pulled.has_more => return Ok(Some(of)),
                // A leader with too many pulls answers the oldest early. Asking again at once would push out the next.
                Ok(_) if asking.is_empty() => {
                    sleep(jittered(FAILURE_PAUSE).min(deadline - Instant::now()) / 4).await;
                }
                Ok(_) => {}
                Err(error) if error.reason().is_transient() && self.client.node().check_running().is_ok() => {
                    sleep(jittered(FAILURE_PAUSE)).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Locks what is ready in these partitions. One without a leader is passed over, unless `are_all` and none has one.
    async fn take(
        self,
        from: &[&QueuePartition],
        mut credit: Credit,
        lock_ms: u32,
        are_all: bool,
    ) -> Result<Vec<Locked>, Error> {
        let (mut all, mut failures) = (Vec::new(), Vec::new());
        let client =
            if from.len() > 1 { &self.client.waiting_for_leaders(FAILURE_PAUSE) } else { self.client };
        for of in from {
            if credit.is_empty() {
                break;
            }

            let is_whole_batch = from.len() == 1 || (all.is_empty() && credit.records == 1);
            let pull = Pull { is_whole_batch, keeps_locks: self.keeps_locks, ..credit.pull(0, lock_ms) };
            match client.queues().pull_for(of, pull).await {
                Ok(pulled) if pulled.deliveries.first().is_some_and(|first| first.is_isolated) => {
                    if all.is_empty() {
                        return Ok(Vec::from_iter(Locked::new(of, pulled)));
                    }
                    // The leader cannot know of the other records. This one is delivered when its partition comes first.
                    client
                        .queues()
                        .give_back(of, pulled.deliveries.iter().map(|it| it.token).collect())
                        .await;
                }
                Ok(pulled) => {
                    let locked = Locked::new(of, pulled);
                    credit = locked.as_ref().map_or(credit, |it| {
                        credit.less(Credit {
                            records: it.deliveries.len() as u64,
                            bytes: it.size_bytes() as u64,
                        })
                    });
                    all.extend(locked);
                }
                Err(error) if error.reason().is_transient() || !all.is_empty() => failures.push(error),
                Err(error) => return Err(error),
            }
        }
        let have_all_failed = are_all && failures.len() == from.len();
        failures.pop().filter(|_| have_all_failed).map_or(Ok(all), Err)
    }
}
