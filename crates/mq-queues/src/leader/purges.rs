//! Purges that wait. A record expires or overflows only once a scan has read it, and a purge that overtook the scan would
//! take records that belong among the dead letters.

use super::context::{Output, PREPARATION_MS_MAX, TurnContext};
use super::queue::Queue;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, RequestId};
use mq_model::queues::Reply;
use mq_types::Offset;

/// The waiting purges of all queues of a partition.
#[derive(Default)]
pub(super) struct WaitingPurges(Vec<WaitingPurge>);

struct WaitingPurge {
    id: RequestId,
    queue: u64,
    /// The end of the partition when the purge arrived.
    end: Offset,
    deadline_ms: u64,
}

impl WaitingPurges {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Purges the queue, or returns `None` if that has to wait.
    pub(super) fn begin(
        &mut self,
        id: RequestId,
        queue: &mut Queue,
        only_dead: bool,
        context: &mut TurnContext<'_>,
    ) -> Option<Reply> {
        let end = context.offsets.end;
        if !only_dead && queue.may_drop_below(end, context) {
            let deadline_ms = context.now_ms() + PREPARATION_MS_MAX;
            self.0.push(WaitingPurge { id, queue: queue.id, end, deadline_ms });
            return None;
        }
        Some(Reply::Changed(queue.purge(end, only_dead, context)))
    }

    /// Carries out the next purge of this queue that need not wait any longer.
    pub(super) fn finish_next(
        &mut self,
        queue: &mut Queue,
        context: &mut TurnContext<'_>,
    ) -> Option<(RequestId, Reply)> {
        if context.image.catalog.hand_over.is_some() {
            // The last backup could miss the purge. A repeated request is refused because of the hand-over.
            self.refuse(queue.id, &Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }, context.outputs);
        }

        let is_due = |purge: &WaitingPurge| {
            purge.deadline_ms <= context.now_ms() || !queue.may_drop_below(purge.end, context)
        };
        let index = self.0.iter().position(|purge| purge.queue == queue.id && is_due(purge))?;
        let purge = self.0.remove(index);
        Some((purge.id, Reply::Changed(queue.purge(purge.end, false, context))))
    }

    /// Refuses the purges of this queue.
    pub(super) fn refuse(&mut self, queue: u64, refusal: &Error, outputs: &mut Vec<Output>) {
        let refused = self.0.extract_if(.., |purge| purge.queue == queue);
        outputs.extend(refused.map(|purge| Output::Reply(purge.id, Err(refusal.clone()))));
    }
}
