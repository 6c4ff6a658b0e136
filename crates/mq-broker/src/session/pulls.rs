//! A pull from several partitions, which waits without locking anything.

use super::QueueCalls;
use super::queues::FAILURE_PAUSE;
use crate::api::Error;
use crate::queueing::{Credit, Locked, QueuePartition, holder_label};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mq_model::config::QueueConfig;
use mq_model::queues::{PULL_WAIT_MS_MAX, Prefetch, Pull};
use mq_node::jittered;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a pull waits for the rate in one partition before it tries the others again. That partition may have run empty.
const THROTTLED_WAIT_MAX: Duration = Duration::from_millis(250);
/// At higher rates, the permits of this time are saved up, so a client need not come round faster.
const ROUND_MS_MIN: u64 = 20;

/// The result of one pass over the partitions.
struct PassOutcome<'a> {
    locked: Vec<Locked>,
    /// For each queue whose records wait for its rate, the partition that is in line for a permit.
    throttled: Vec<&'a QueuePartition>,
}

impl<'call> QueueCalls<'call> {
    /// Gives the client's name, which operators see with the locks of [`QueueCalls::pull`].
    #[must_use]
    pub fn named(self, client_name: &'call str) -> Self {
        QueueCalls { client_name, ..self }
    }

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
        let order = &self.client.parts.queues.pull_order;
        let mut candidates = order.of(from);
        loop {
            let PassOutcome { locked, throttled } =
                self.take(&candidates, credit, lock_ms, candidates.len() == from.len()).await?;
            if !locked.is_empty() || Instant::now() >= deadline || credit.is_empty() {
                return Ok(locked);
            }

            // A request that waits on after its caller has gone would take a permit too, so one partition waits for its queue.
            let is_watched = |of: &&QueuePartition| {
                throttled.iter().all(|first| first.queue.id != of.queue.id || first.partition == of.partition)
            };
            let until = if throttled.is_empty() {
                deadline
            } else {
                deadline.min(Instant::now() + THROTTLED_WAIT_MAX)
            };
            let watched = Vec::from_iter(from.iter().filter(is_watched));
            let ready = self.until_ready(&watched, credit, until).await?;

            candidates = Vec::from_iter(ready);
            if !throttled.is_empty() || ready.is_some_and(|of| of.queue.has_rate()) {
                candidates.extend(
                    order
                        .of(from)
                        .into_iter()
                        .filter(|of| ready.is_none_or(|ready| !std::ptr::eq(ready, *of))),
                );
            }
        }
    }

    /// The longest that a client should wait at these partitions, if it asks the brokers one after the other; `None`: as it likes.
    ///
    /// A rate hands out few records at a time. If they are all in other partitions, such a client would get only those few for each
    /// round of full waits.
    pub async fn wait_beside_throttled(self, from: &[QueuePartition]) -> Option<Duration> {
        let client = self.client.waiting_for_leaders(FAILURE_PAUSE);
        let brokers_count = client.node().images.current().brokers.len() as u32;
        let mut waits = Vec::new();
        for own in from.chunk_by(|one, next| one.queue.id == next.queue.id) {
            let queue = &own[0].queue;
            if !queue.has_rate() || own.len() == queue.topic.partitions.len() {
                continue;
            }

            let is_other = |other: &QueuePartition| own.iter().all(|of| of.partition != other.partition);
            let others = Vec::from_iter(queue.partitions().filter(is_other));
            if let Some(rate) = QueueConfig::of(queue.configs()).throttle.rate
                && !client.queues().has_throttled(own).await
                && client.queues().has_throttled(&others).await
            {
                let round_ms = ROUND_MS_MIN.max(rate.period_ms / u64::from(rate.count));
                waits.push(Duration::from_millis(round_ms) / (brokers_count + 1));
            }
        }
        waits.into_iter().min()
    }

    /// Whether any of these partitions has records that wait for its queue's rate. Asking puts none in line for a permit.
    async fn has_throttled(self, partitions: &[QueuePartition]) -> bool {
        let asking = partitions.iter().map(|of| self.pull_for(of, Credit::NONE.pull(0, 0)));
        let mut replies = FuturesUnordered::from_iter(Vec::from_iter(asking));
        while let Some(reply) = replies.next().await {
            if reply.is_ok_and(|pulled| pulled.is_throttled) {
                return true;
            }
        }
        false
    }

    /// Waits for a partition that has records, for some seconds at most.
    pub(crate) async fn until_ready<'a>(
        self,
        from: &[&'a QueuePartition],
        credit: Credit,
        deadline: Instant,
    ) -> Result<Option<&'a QueuePartition>, Error> {
        let left = deadline.saturating_duration_since(Instant::now());
        let wait_ms = left.as_millis().clamp(1, PULL_WAIT_MS_MAX.into()) as u32;
        let prefetch = Prefetch { records: credit.records, bytes: credit.bytes, ..Prefetch::default() };
        let ask = Pull { prefetch: Some(prefetch), ..Credit::NONE.pull(wait_ms, 0) };
        let asking = from.iter().map(|&of| {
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
    /// Of a queue with a rate, no partition is asked after the first that has records.
    async fn take<'a>(
        self,
        from: &[&'a QueuePartition],
        mut credit: Credit,
        lock_ms: u32,
        are_all: bool,
    ) -> Result<PassOutcome<'a>, Error> {
        let mut all = Vec::new();
        let mut throttled = Vec::new();
        let mut failures = Vec::new();
        let mut passed_queues = Vec::new();
        let label = holder_label(self.client_name, self.client.session());
        let client =
            if from.len() > 1 { &self.client.waiting_for_leaders(FAILURE_PAUSE) } else { self.client };
        for &of in from {
            if credit.is_empty() {
                break;
            }
            if passed_queues.contains(&of.queue.id) {
                continue;
            }

            let is_whole_batch = from.len() == 1 || (all.is_empty() && credit.records == 1);
            let pull = Pull {
                label: label.clone(),
                is_whole_batch,
                keeps_locks: self.keeps_locks,
                ..credit.pull(0, lock_ms)
            };
            match client.queues().pull_for(of, pull).await {
                Ok(pulled) if pulled.deliveries.first().is_some_and(|first| first.is_isolated) => {
                    if all.is_empty() {
                        return Ok(PassOutcome {
                            locked: Vec::from_iter(Locked::new(of, pulled)),
                            throttled,
                        });
                    }
                    // The leader cannot know of the other records. This one is delivered when its partition comes first.
                    client
                        .queues()
                        .give_back(of, pulled.deliveries.iter().map(|it| it.token).collect())
                        .await;
                }
                Ok(pulled) if pulled.is_throttled => {
                    passed_queues.push(of.queue.id);
                    throttled.push(of);
                }
                Ok(pulled) => {
                    let locked = Locked::new(of, pulled);
                    if locked.is_some() && of.queue.has_rate() {
                        passed_queues.push(of.queue.id);
                        self.client.parts.queues.pull_order.count_pull(of.queue.id);
                    }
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
        failures.pop().filter(|_| have_all_failed).map_or(Ok(PassOutcome { locked: all, throttled }), Err)
    }
}
