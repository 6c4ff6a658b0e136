//! Decides when a broker that has started is ready: when its replicas have caught up with their leaders.
//!
//! A rolling restart waits for that before it stops the next broker. If it went on earlier, partitions would have only
//! one replica that is up to date, and could not take records.

use crate::broker::Inner;
use mq_engine::PartitionView;
use mq_types::persist::ReplicaHealth;
use std::sync::{Arc, Weak};
use std::time::Duration;

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// After how many looks the log says again how far the broker is.
const LOOKS_PER_LOG_LINE: u64 = 50;

/// Marks the broker as caught up: now if it is, otherwise later.
pub(crate) fn watch(inner: &Arc<Inner>) {
    match behind_count(inner) {
        0 => inner.caught_up.cancel(),
        _ => drop(tokio::spawn(wait(Arc::downgrade(inner)))),
    }
}

async fn wait(inner: Weak<Inner>) {
    for look in 1_u64.. {
        tokio::time::sleep(LOOK_AGAIN_AFTER).await;
        let Some(inner) = inner.upgrade().filter(|inner| !inner.stopping.is_cancelled()) else { return };
        match behind_count(&inner) {
            0 => return inner.caught_up.cancel(),
            replicas if look.is_multiple_of(LOOKS_PER_LOG_LINE) => {
                tracing::info!(replicas, "still catching up");
            }
            _ => {}
        }
    }
}

fn behind_count(inner: &Inner) -> usize {
    inner.views.all().iter().filter(|(_, view)| is_behind(view)).count()
}

/// A replica without a leader does not count, or one broken partition would keep clients from all others.
fn is_behind(view: &PartitionView) -> bool {
    let follows = view.leader.is_some_and(|leader| leader != view.replica);
    follows && !view.caught_up && !matches!(view.health, ReplicaHealth::Lost(_))
}
