//! Locks that are written to the log.
//!
//! An ordinary lock ends with its consumer, and reaches a new leader only if the consumer names it in time. A rolling restart
//! ends every consumer and moves every leader, so jobs in progress would run twice. A *kept* lock is logged whenever it
//! changes, and a new leader restores it before it delivers anything.

use super::consumers::Consumers;
use super::context::TurnContext;
use super::taken::{Owner, TakenRecord, TakenRecords};
use mq_model::queues::{Change, KeptLock, KeptLocks, Token};
use mq_types::Offset;
use std::collections::BTreeSet;

/// How many locks of a queue one entry has at most. The others follow in the next turn.
const LOCKS_PER_TURN_MAX_COUNT: usize = 8_192;

#[derive(Default)]
pub(super) struct LockKeeper {
    /// The records whose kept locks have begun, changed or ended since they were last logged.
    pub(super) changed: BTreeSet<Offset>,
    /// Locks that have outlasted their consumer or their leader. Some may have ended or been claimed since.
    pub(super) orphans: Vec<Token>,
}

impl LockKeeper {
    /// Proposes the changes of this turn.
    pub(super) fn log(
        &mut self,
        queue: u64,
        taken: &TakenRecords,
        consumers: &Consumers,
        context: &mut TurnContext<'_>,
    ) {
        let mut locks = Vec::new();
        for offset in std::iter::from_fn(|| self.changed.pop_first()).take(LOCKS_PER_TURN_MAX_COUNT) {
            let Some(lock) = taken.get(offset).and_then(TakenRecord::lock).filter(|lock| lock.is_kept) else {
                context.commands.add(queue, Change::KeepLocks(KeptLocks::default()), offset.alone());
                continue;
            };

            let left_ms = u32::try_from(lock.expires_ms.saturating_sub(context.now_ms())).unwrap_or(u32::MAX);
            let consumer = consumers.owner(lock.owner);
            let session = consumer.and_then(|consumer| consumer.session);
            locks.push(KeptLock {
                token: lock.token,
                expires_at_ms: context.now.wall_ms.saturating_add(left_ms.into()),
                left_ms,
                has_consumer: consumer.is_some(),
                session,
            });
        }
        if !locks.is_empty() {
            context.commands.add_for_queue(queue, Change::KeepLocks(KeptLocks { locks }));
        }
    }

    /// Drops orphans up to the newest one that is still locked, so the list is empty exactly if none is.
    pub(super) fn prune_orphans(&mut self, taken: &TakenRecords) {
        let has_ended = |token: &mut Token| {
            let lock = taken.get(Offset(token.offset)).and_then(TakenRecord::lock);
            lock.is_none_or(|lock| lock.token != *token || matches!(lock.owner, Owner::Consumer(_)))
        };
        while self.orphans.pop_if(has_ended).is_some() {}
    }
}

/// How much longer a logged lock lasts.
pub(super) fn time_left_ms(lock: &KeptLock, wall_ms: i64) -> u64 {
    lock.expires_at_ms.saturating_sub(wall_ms).clamp(0, lock.left_ms.into()).cast_unsigned()
}
