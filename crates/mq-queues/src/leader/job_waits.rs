//! Queries that wait for jobs to end.
//!
//! A query is answered from the applied state, when it arrives and again whenever an entry has ended one of its jobs. So it misses
//! no ending, and the next leader can take it over without knowing of it.

use super::context::{Output, TurnContext};
use super::job_status::job_status;
use super::queue::OpenQueues;
use crate::Listing;
use crate::job_table::NO_QUEUE;
use crate::state::Transitions;
use mq_model::api::{Error, RequestId};
use mq_model::queues::{Change, JobQuery, JobStatus, JobStatuses, PULL_WAIT_MS_MAX, QueueCommands, Reply};
use mq_types::{Offset, planted};
use std::collections::{BTreeMap, BTreeSet};

/// The most bytes of results and other texts in a reply.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The same for a query that waits, besides a part for each job. Its broker may have many, whose replies all come at once.
const WAIT_TEXT_BYTES_MAX: usize = 2 << 10;
const JOB_TEXT_BYTES: usize = 256;

struct Wait {
    queue: u64,
    /// Each of its jobs has an offset.
    query: JobQuery,
    deadline_ms: u64,
}

impl Wait {
    fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.query.jobs.iter().filter_map(|job| job.offset).map(Offset)
    }
}

#[derive(Default)]
pub(super) struct JobWaits {
    waits: BTreeMap<RequestId, Wait>,
    by_offset: BTreeSet<(Offset, RequestId)>,
    by_deadline: BTreeSet<(u64, RequestId)>,
    /// The waits whose jobs may have ended.
    woken: BTreeSet<RequestId>,
}

impl JobWaits {
    pub(super) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    pub(super) fn next_deadline_ms(&self) -> Option<u64> {
        self.by_deadline.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    fn add(&mut self, id: RequestId, wait: Wait) {
        self.by_offset.extend(wait.offsets().map(|offset| (offset, id)));
        self.by_deadline.insert((wait.deadline_ms, id));
        self.waits.insert(id, wait);
    }

    fn take_due(&mut self, now_ms: u64) -> Vec<(RequestId, Wait)> {
        let mut due = std::mem::take(&mut self.woken);
        due.extend(self.by_deadline.iter().take_while(|(at_ms, _)| *at_ms <= now_ms).map(|(_, id)| *id));
        Vec::from_iter(due.into_iter().map(|id| {
            let wait = self.waits.remove(&id).expect("only a wait that is open is due");
            for offset in wait.offsets() {
                self.by_offset.remove(&(offset, id));
            }
            self.by_deadline.remove(&(wait.deadline_ms, id));
            (id, wait)
        }))
    }

    /// Wakes the waits whose jobs an entry may have ended.
    pub(super) fn applied(&mut self, commands: &QueueCommands, transitions: &Transitions) {
        if self.waits.is_empty() {
            return;
        }
        let mut changes = commands.commands.iter().filter_map(|command| command.change.as_ref());
        if changes.any(|change| matches!(change, Change::Open(_) | Change::Restart(_) | Change::Close(()))) {
            return self.woken.extend(self.waits.keys());
        }

        for transition in transitions.values().flatten() {
            let is_dead = transition.to.as_ref().is_some_and(|to| to.death.is_some());
            if transition.to.is_none() || (is_dead && !planted!("death_wakes_no_waiter")) {
                let (start, end) = (transition.offsets.start, transition.offsets.end);
                let waiting = self.by_offset.range((start, RequestId(0))..(end, RequestId(0)));
                self.woken.extend(waiting.map(|(_, id)| *id));
            }
        }
    }

    pub(super) fn refuse(self, refusal: &Error, outputs: &mut Vec<Output>) {
        outputs.extend(self.waits.into_keys().map(|id| Output::Reply(id, Err(refusal.clone()))));
    }

    /// Takes a query about a queue that is open, or about [`NO_QUEUE`].
    pub(super) fn query(
        &mut self,
        id: RequestId,
        queue: u64,
        query: JobQuery,
        queues: &OpenQueues,
        context: &mut TurnContext<'_>,
    ) {
        let deadline_ms = context.now_ms() + u64::from(query.wait_ms.min(PULL_WAIT_MS_MAX));
        self.answer_or_wait(id, Wait { queue, query, deadline_ms }, queues, context);
    }

    /// Answers the waits that have ended.
    pub(super) fn review(&mut self, topic: Listing<'_>, queues: &OpenQueues, context: &mut TurnContext<'_>) {
        for (id, wait) in self.take_due(context.now_ms()) {
            if wait.queue == NO_QUEUE || context.state.is_open(wait.queue) {
                self.answer_or_wait(id, wait, queues, context);
            } else {
                let error = context.unlisted(wait.queue, topic);
                context.outputs.push(Output::Reply(id, Err(error)));
            }
        }
    }

    fn answer_or_wait(
        &mut self,
        id: RequestId,
        mut wait: Wait,
        queues: &OpenQueues,
        context: &mut TurnContext<'_>,
    ) {
        let JobQuery { ref jobs, wait_ms, owner } = wait.query;
        let mut room_bytes =
            if wait_ms > 0 { WAIT_TEXT_BYTES_MAX + jobs.len() * JOB_TEXT_BYTES } else { TEXT_BYTES_MAX };
        let (mut statuses, mut offsets) = (Vec::new(), Vec::new());
        for (job, index) in jobs.iter().zip(0..) {
            let status = JobStatus { index, ..job_status(queues, wait.queue, job, owner, context) };
            offsets.extend(status.offset.filter(|_| status.state().is_unfinished()).map(Offset));
            let size_bytes =
                status.result.as_ref().map_or(0, Vec::len) + status.error.len() + status.progress.len();
            if size_bytes <= room_bytes {
                room_bytes -= size_bytes;
                statuses.push(status);
            }
        }

        let state = context.state;
        let untracked = offsets.iter().filter(|offset| state.jobs.get(**offset).is_none());
        for offset in untracked.filter(|_| wait_ms > 0) {
            if let Err(refusal) = context.limits.check_room_for_jobs(context.state) {
                return context.outputs.push(Output::Reply(id, Err(refusal)));
            }
            context.track(*offset);
        }

        if offsets.len() < wait.query.jobs.len() || context.now_ms() >= wait.deadline_ms {
            return context.reply(id, Reply::Jobs(JobStatuses { statuses }));
        }
        for (job, offset) in wait.query.jobs.iter_mut().zip(offsets) {
            job.offset = Some(offset.0);
        }
        self.add(id, wait);
    }
}
