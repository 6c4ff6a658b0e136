//! Kept locks that wait for the partition's next entry.
//!
//! No reply waits for the log of a delivery, so a turn that only logs locks causes no write of its own. The replica takes
//! them at its next tick at the latest, and before it gives up its leadership or stops.

use mq_model::queues::{Change, QueueCommand, QueueCommands};

/// How many locks may wait. More are worth a write.
const LOCKS_MAX_COUNT: usize = 1_024;

#[derive(Default)]
pub(super) struct DeferredLocks {
    commands: Vec<QueueCommand>,
    locks_count: usize,
}

impl DeferredLocks {
    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Takes the commands of a turn, and returns those to propose now. `is_awaited`: a reply waits for them.
    pub(super) fn pass(&mut self, new: Option<QueueCommands>, is_awaited: bool) -> Option<QueueCommands> {
        let mut may_wait = !is_awaited;
        let Some(QueueCommands { commands }) = new else { return is_awaited.then(|| self.take()).flatten() };
        for command in commands {
            match &command.change {
                Some(Change::KeepLocks(kept)) => self.locks_count += kept.locks.len() + command.runs.len(),
                _ => may_wait = false,
            }
            self.commands.push(command);
        }
        if may_wait && self.locks_count <= LOCKS_MAX_COUNT { None } else { self.take() }
    }

    pub(super) fn take(&mut self) -> Option<QueueCommands> {
        let DeferredLocks { commands, .. } = std::mem::take(self);
        (!commands.is_empty()).then_some(QueueCommands { commands })
    }
}
