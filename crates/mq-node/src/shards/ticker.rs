//! Tells every shard at regular intervals that time has passed, and ends the broker if a shard hangs while clients wait for it.

use crate::options::{FatalError, FatalHook};
use crate::shards::inbox::{Inbox, Inboxes};
use mq_peer::Condition;
use mq_types::ShardId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

/// The time between two ticks. Election and heartbeat timeouts are counted in ticks.
const TICK: Duration = Duration::from_millis(100);
/// After how many ticks a shard hangs that has not returned from its round. Ticks are counted, not the time, so that a
/// pause of the whole process is not taken for a hung disk. Writes that wait for room on a full disk do return.
const HUNG_AFTER_TICKS: u32 = 200;

#[derive(Debug, thiserror::Error)]
#[error("its disk has not finished a write for {} s", (TICK * HUNG_AFTER_TICKS).as_secs())]
struct Hung;

/// Runs until `ended`. Missed ticks are not made up for, because every turn gives the engine the present time.
pub(crate) async fn run(
    inboxes: Inboxes,
    if_hung: Option<FatalHook>,
    condition: watch::Receiver<Condition>,
    ended: CancellationToken,
) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while ended.run_until_cancelled(ticks.tick()).await.is_some() {
        // A process cannot end while a thread waits for the disk: its sockets stay open, and nobody answers on them. One
        // that has withdrawn does better to go on sending clients away.
        let is_withdrawn = condition.borrow().is_withdrawn;
        tick(&inboxes, if_hung.as_ref().filter(|_| !is_withdrawn));
    }
}

/// For how long the slowest shard has not taken its inputs.
pub(crate) fn longest_delay_ms(inboxes: &Inboxes) -> u32 {
    let ticks = inboxes.iter().map(|inbox| inbox.waiting_ticks()).max().unwrap_or(0);
    ticks.saturating_mul(TICK.subsec_millis())
}

fn tick(inboxes: &[Arc<Inbox>], if_hung: Option<&FatalHook>) {
    for (shard, inbox) in (0..).map(ShardId).zip(inboxes) {
        if inbox.tick() == HUNG_AFTER_TICKS
            && let Some(fatal) = if_hung
        {
            fatal(FatalError { shard, error: &Hung });
        }
    }
}

#[cfg(test)]
mod tests;
