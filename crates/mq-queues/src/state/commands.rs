//! What the commands of a leader, and a new log start, do to the queues of a partition.

use super::jobs::{Applying, ending_of};
use super::{QueueState, Transitions};
use crate::backlog::{ALL, END, QueueBacklog};
use mq_model::queues::{Change, Ending, JobState, QueueCommand, QueueCommands};
use mq_types::{EntryMeta, Offset};
use std::ops::Range;

impl QueueState {
    pub(super) fn apply_copies(
        &mut self,
        announced: &QueueCommand,
        batch: Range<Offset>,
        transitions: &mut Transitions,
    ) {
        let mut location = batch.start;
        for run in announced.runs().filter(|run| !run.is_empty() && run.end <= batch.start) {
            let count = (run.end - run.start).min(batch.end - location);
            if count > 0 {
                self.copies.insert(run.start..run.start + count, location - run.start);
                let is_recalled = |at: &u64| self.recalled.contains(&(run.start + *at));
                for at in Vec::from_iter((0..count).filter(is_recalled)) {
                    self.recalled.insert((location + at).alone());
                }
                location = location + count;
            }
        }
        for (queue, backlog) in &mut self.backlogs {
            backlog.apply(&Change::Settle(()), batch.start..location, transitions.entry(*queue).or_default());
        }
    }

    /// Applies the commands of an entry. They touch no record that comes after it.
    pub fn apply(&mut self, commands: &QueueCommands, meta: &EntryMeta, transitions: &mut Transitions) {
        let (end, entry) = (meta.base_offset, &mut Applying { at_ms: meta.appended_at_ms, transitions });
        for command in &commands.commands {
            let Some(change) = &command.change else { continue };
            let runs_below = |end: Offset| command.runs().map(move |run| run.start..run.end.min(end));
            match (change, self.backlogs.get_mut(&command.queue)) {
                (Change::Copy(()) | Change::Name(_), _) => self.announced = Some(command.clone()),
                (Change::Recall(()), _) => {
                    runs_below(end).flat_map(Offset::each).for_each(|offset| self.recall(offset, entry));
                }
                (Change::Track(()), _) => runs_below(end).for_each(|run| self.track(run)),
                (Change::Reschedule(due_ms), _) => {
                    runs_below(end)
                        .flat_map(Offset::each)
                        .for_each(|offset| self.jobs.set_due_ms(offset, *due_ms));
                }
                (Change::ForgetOutcomes(until_ms), Some(_)) => self.forget_outcomes(command.queue, *until_ms),
                (Change::Open(from), None) | (Change::Restart(from), Some(_)) => {
                    self.open(command.queue, end.min(Offset(*from)), entry.at_ms);
                }
                (Change::SetTtl(change), Some(backlog)) => backlog.ttls.apply(*change, end),
                (Change::KeepLocks(kept), Some(backlog)) => {
                    command.runs().for_each(|run| backlog.end_locks(run));
                    kept.locks.iter().for_each(|lock| backlog.keep_lock(*lock));
                }
                (Change::RestKeys(rests), Some(backlog)) => backlog.resting_keys.apply(rests),
                (Change::CountDiscards(it), Some(backlog)) => backlog.discards.count(it.cause(), it.count),
                (Change::Close(()), Some(_)) => {
                    self.backlogs.remove(&command.queue);
                    self.forget_outcomes(command.queue, i64::MAX);
                    self.sweep_jobs();
                }
                (Change::Subscribe(()), Some(backlog)) => backlog.had_subscriber = true,
                (Change::RaiseDeliveryBound(delivery_bound), Some(backlog)) => {
                    backlog.delivery_bound = backlog.delivery_bound.max(Offset(*delivery_bound));
                }
                (Change::Wake(i64::MAX), Some(_)) => {
                    for offset in runs_below(end).flat_map(Offset::each) {
                        self.wake_rescheduled(command.queue, offset, entry);
                    }
                }
                (_, Some(_)) => {
                    let end = if mq_types::planted!("purge_takes_later_records") { END } else { end };
                    let ending = if self.jobs.is_empty() { None } else { ending_of(change) };
                    let change =
                        if matches!(change, Change::Finish(_)) { &Change::Settle(()) } else { change };
                    runs_below(end)
                        .for_each(|run| self.change((command.queue, run), change, ending.as_ref(), entry));
                }
                (_, None) => {}
            }
        }
    }

    /// A new due time does not end the wait for the running job that this one has replaced.
    fn wake_rescheduled(&mut self, queue: u64, offset: Offset, entry: &mut Applying<'_>) {
        if !self.is_blocked(queue, offset) {
            self.change((queue, offset.alone()), &Change::Wake(i64::MAX), None, entry);
        }
    }

    /// A copy may have been appended since the leader has allowed the recall.
    fn recall(&mut self, offset: Offset, entry: &mut Applying<'_>) {
        let cancelled = Ending::of(JobState::Cancelled);
        for location in [offset, self.location(offset)] {
            self.recalled.insert(location.alone());
            for queue in Vec::from_iter(self.queue_ids()) {
                self.change((queue, location.alone()), &Change::Settle(()), Some(&cancelled), entry);
            }
        }
        if self.backlogs.is_empty() {
            self.end_without_queue(offset, Some(cancelled), entry);
        }
    }

    fn open(&mut self, queue: u64, from: Offset, at_ms: i64) {
        if self.is_open(queue) && !self.jobs.is_empty() {
            // The leader begins again with the new backlog, and needs no transitions.
            let entry = &mut Applying { at_ms, transitions: &mut Transitions::new() };
            self.change(
                (queue, Offset(0)..from),
                &Change::Settle(()),
                Some(&Ending::of(JobState::Purged)),
                entry,
            );
        }

        let mut backlog = QueueBacklog::starting_at(from);
        if let Some(before) = self.backlogs.remove(&queue) {
            backlog.delivery_bound = before.delivery_bound;
            backlog.ttls = before.ttls;
            backlog.resting_keys = before.resting_keys;
            backlog.discards = before.discards;
            backlog.discards.forget(&ALL);
        }
        for (run, distance) in self.copies.overlapping(from..END) {
            let copies = run.start.max(from) + *distance..run.end + *distance;
            backlog.apply(&Change::Settle(()), copies, &mut Vec::new());
        }
        for run in
            self.recalled.overlapping(from..END).filter(|_| !mq_types::planted!("later_queue_ignores_recall"))
        {
            backlog.apply(&Change::Settle(()), run.clone(), &mut Vec::new());
        }
        self.backlogs.insert(queue, backlog);
        self.adopt_outcomes(queue);
        self.sweep_jobs();
    }

    /// Settles the records that are deleted by a new log start, whose entry was appended at `at_ms`.
    pub fn trim(&mut self, log_start: Offset, at_ms: i64, transitions: &mut Transitions) {
        if log_start > Offset(0) {
            self.recalled.remove(Offset(0)..log_start);
        }
        let kept_from = |distance: u64| Offset(log_start.0.saturating_sub(distance));
        let deleted = self.copies.iter().map(|(run, distance)| run.start..run.end.min(kept_from(*distance)));
        for run in Vec::from_iter(deleted.filter(|run| !run.is_empty())) {
            self.copies.remove(run);
        }

        let entry = &mut Applying { at_ms, transitions };
        let ending = Ending::of(JobState::Deleted);
        for queue in Vec::from_iter(self.queue_ids()) {
            let below = self.backlogs[&queue].first().min(log_start)..log_start;
            for run in Vec::from_iter(self.copies.gaps(&below)) {
                self.change((queue, run), &Change::Settle(()), Some(&ending), entry);
            }

            let backlog = self.backlogs.get_mut(&queue).expect("the queue is open");
            self.copies.gaps(&(Offset(0)..log_start)).for_each(|run| backlog.discards.trim(&run));
            let settled = entry.transitions.entry(queue).or_default().iter().filter(|it| it.to.is_none());
            backlog.trimmed_count += settled.map(|it| it.offsets.end - it.offsets.start).sum::<u64>();
        }
        if self.backlogs.is_empty() {
            for offset in Vec::from_iter(self.jobs.within(Offset(0)..log_start)) {
                self.end_without_queue(offset, None, entry);
            }
        }
    }
}
