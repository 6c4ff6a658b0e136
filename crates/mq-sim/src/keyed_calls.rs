//! The end of a run that has calls with idempotency keys: new calls succeed, none stays open, and the logs are judged.

use crate::liveness::{views, wait};
use crate::world::World;

/// How long each condition may take to become true, in microseconds. A full table of keys has room after a window.
const WAIT_US_MAX: u64 = 40_000_000;

/// Waits for the answer to a call that has begun after the faults.
pub(crate) fn wait_for_answer(world: &mut World, healed_at_us: u64) -> Result<(), String> {
    let until_us = world.context.now_us() + WAIT_US_MAX;
    wait(world, until_us, "calls with keys are not answered", |world| {
        let newest_us = world.clients.transactions.callers.judge.newest_answered_us;
        (newest_us >= healed_at_us).then_some(()).ok_or(format!("the newest began at {newest_us}"))
    })
}

/// Judges all calls, once their clients have stopped.
pub(crate) fn judge(world: &mut World) -> Result<(), String> {
    let topic = world.clients.calls_topic().expect("a call has been answered");

    let until_us = world.context.now_us() + WAIT_US_MAX;
    wait(world, until_us, "atomic calls hang", |world| {
        let is_open = |quorum| {
            let views = views(world, quorum);
            let leader =
                views.iter().map(|(_, view)| view).filter(|view| view.serving).max_by_key(|view| view.term);
            leader.is_none_or(|view| view.last_stable < view.high_watermark)
        };
        let open =
            Vec::from_iter(topic.partitions.iter().map(|it| it.quorum).filter(|quorum| is_open(*quorum)));
        let has_ended = open.is_empty() && world.clients.transactions.callers.are_idle();
        has_ended.then_some(()).ok_or(format!("{open:?}"))
    })?;

    world.clients.transactions.callers.judge.read_offsets();
    let until_us = world.context.now_us() + WAIT_US_MAX;
    wait(world, until_us, "the offsets of atomic calls stay staged", |world| {
        let count = world.clients.transactions.callers.judge.unread_count();
        (count == 0).then_some(()).ok_or(format!("{count} of them"))
    })?;

    world.clients.transactions.callers.judge.check_logs(&topic, world.context.history.batches())
}
