//! Deletes the files that a broker's logs no longer need, as `mq-node` does on another thread.

use crate::broker::{Broker, ExitReason};
use crate::context::SimContext;
use crate::event_queue::Event;

impl Broker {
    pub(crate) fn schedule_delete_files(&self, context: &mut SimContext) {
        let event = Event::DeleteFiles { broker: self.index, incarnation: self.incarnation };
        context.schedule_after(1_000, event);
    }

    /// Deletes the files that wait to be deleted.
    pub(crate) fn delete_files(&mut self) -> Result<(), ExitReason> {
        let disk = self.disk.mem();
        let deleted = mq_log::deletion::list(disk).and_then(|list| {
            list.into_iter().try_for_each(|item| {
                while !mq_log::deletion::delete_step(disk, item)?.is_done {}
                Ok(())
            })
        });
        match deleted {
            Err(_) if self.disk.has_stopped() => Err(ExitReason::Stopped),
            // The next deletion or the next start tries again.
            _ => Ok(()),
        }
    }
}
