//! Delays the deletion of a queue until its dead letters have reached their target.

use super::maintenance::may_have_dead_letters;
use super::{Queues, ResolvedQueue};
use crate::api::Error;
use futures::future::join_all;
use mq_model::queues::{Operation, Summary};
use mq_node::forward::Caller;
use mq_types::Backoff;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait. It is below the request timeouts of common clients, of which RabbitMQ's for .NET has 20 s.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// How long dead letters may stand still. This outlasts an election at their target, and bounds the wait for a full one.
const STALL_MAX: Duration = Duration::from_secs(6);
/// The pause between two looks at a partition.
const BACKOFF: Backoff = Backoff { first_ms: 5, max_ms: 200 };

/// Why a partition may still have dead letters when the wait ends.
#[derive(Debug, thiserror::Error)]
enum Unfinished {
    #[error("{dead_count} dead letters have not moved for {STALL_MAX:?}")]
    Stalled { dead_count: u64 },
    #[error("the partition has not finished within {WAIT_MAX:?}")]
    TimedOut,
    #[error(transparent)]
    Failed(Error),
}

impl ResolvedQueue {
    /// Waits while a queue that is about to end passes its dead letters on. Returns whether it has none left.
    pub(crate) async fn wait_for_dead_letters(&self, queues: &Queues, caller: &Caller) -> bool {
        if self.dead_letter_target(&queues.node.images.current()).is_none() {
            return true;
        }

        let waits = self.partitions().map(async |of| {
            let describe = || async { queues.call_queue(caller, &of, Operation::DESCRIBE).await?.try_into() };
            wait_for_partition(describe).await.err()
        });
        let unfinished = Vec::from_iter(join_all(Vec::from_iter(waits)).await.into_iter().flatten());
        if let Some(reason) = unfinished.first() {
            tracing::warn!(
                topic = self.topic.name,
                group = self.group,
                partitions_count = unfinished.len(),
                %reason,
                "a queue that is to be deleted may not have passed all of its dead letters on"
            );
        }
        unfinished.is_empty()
    }
}

/// Describes one partition of a queue until it has no dead letters.
async fn wait_for_partition<F>(describe: impl Fn() -> F) -> Result<(), Unfinished>
where
    F: Future<Output = Result<Box<Summary>, Error>>,
{
    let polling = async {
        let mut last_count = None;
        let mut pause_ms = 0;
        // Only pauses count, since a call itself waits while the partition has no leader.
        let mut stalled_for = Duration::ZERO;
        loop {
            let count = match describe().await {
                Ok(summary) if may_have_dead_letters(&summary) => Some(summary.dead_count),
                Ok(_) => return Ok(()),
                Err(error) if error.reason().is_gone() => return Ok(()),
                Err(error) if error.reason().is_transient() => None,
                Err(error) => return Err(Unfinished::Failed(error)),
            };
            if count != last_count {
                last_count = count;
                stalled_for = Duration::ZERO;
            }
            if let Some(dead_count) = count
                && stalled_for >= STALL_MAX
            {
                return Err(Unfinished::Stalled { dead_count });
            }

            pause_ms = BACKOFF.next_ms(pause_ms);
            let pause = Duration::from_millis(pause_ms);
            sleep(pause).await;
            stalled_for += pause;
        }
    };
    timeout(WAIT_MAX, polling).await.unwrap_or(Err(Unfinished::TimedOut))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    const NO_LEADER: Error = Error::NoLeader { retry_after_ms: 1 };

    /// Waits for a partition that has this many dead letters in each second. Returns the seconds waited and the outcome.
    async fn wait(dead_count_at: fn(u64) -> Result<u64, Error>) -> (u64, Result<(), Unfinished>) {
        let began = Instant::now();
        let describe = || async {
            let dead_count = dead_count_at(began.elapsed().as_secs())?;
            Ok(Box::new(Summary { dead_count, ..Summary::default() }))
        };
        let outcome = wait_for_partition(describe).await;
        (began.elapsed().as_secs(), outcome)
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_outlasts_elections_and_slow_progress() {
        let own_election = |second| match second {
            1..10 => Err(NO_LEADER),
            0 | 10..12 => Ok(7),
            _ => Ok(0),
        };
        assert!(matches!(wait(own_election).await, (12, Ok(()))));
        assert!(matches!(wait(|second| Ok(if second < 5 { 7 } else { 0 })).await, (5, Ok(()))));
        assert!(matches!(wait(|second| Ok(3 - second / 4)).await, (12, Ok(()))));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_is_bounded_and_says_why_it_has_ended() {
        assert!(matches!(wait(|_| Ok(7)).await, (6, Err(Unfinished::Stalled { dead_count: 7 }))));
        assert!(matches!(wait(|second| Ok(100 - second)).await, (15, Err(Unfinished::TimedOut))));
        assert!(matches!(wait(|_| Err(NO_LEADER)).await, (15, Err(Unfinished::TimedOut))));
        assert!(matches!(wait_for_partition(std::future::pending).await, Err(Unfinished::TimedOut)));
    }

    #[tokio::test(start_paused = true)]
    async fn of_all_errors_only_a_deleted_queue_means_that_nothing_is_left() {
        assert!(matches!(wait(|_| Err(Error::UnknownTopic { topic: "t".to_owned() })).await, (0, Ok(()))));
        let refused = |_| Err(mq_model::api::invalid("queue", "refused"));
        assert!(matches!(wait(refused).await, (0, Err(Unfinished::Failed(_)))));
    }
}
