//! The difference between two states of a partition's queues.
//!
//! A standby logs the primary's queues with every backup. A queue with many delayed records has a large state of which
//! little changes, so logging all of it would fill the disk.

use super::QueueState;
use crate::backlog::ALL;
use mq_types::{Index, Offset, Term};
use rangemap::RangeMap;

/// Turns one state into another. Both parts are encoded states, so they need no format of their own.
#[derive(Clone, Debug)]
pub struct QueuePatch {
    /// The runs that only the old state has.
    pub removed: Vec<u8>,
    /// The new state, without the runs that the old one has too.
    pub added: Vec<u8>,
}

impl QueueState {
    /// The patch that has the same effect on this state as [`QueueState::load`] with these bytes.
    pub fn patch_to(&self, saved: &[u8]) -> QueuePatch {
        let new = decoded(saved);
        QueuePatch { removed: self.without(&new).encode(), added: new.without(self).encode() }
    }

    /// Applies the parts of a [`QueuePatch`], in a time that depends only on their size.
    pub fn patch(&mut self, removed: &[u8], added: &[u8]) {
        let (removed, added) = (decoded(removed), decoded(added));
        let mut old_backlogs = std::mem::take(&mut self.backlogs);
        for (queue, additions) in added.backlogs {
            let mut backlog = old_backlogs.remove(&queue).unwrap_or_default();
            backlog.patch(removed.backlogs.get(&queue), additions);
            self.backlogs.insert(queue, backlog);
        }

        removed.copies.into_iter().for_each(|(run, _)| self.copies.remove(run));
        self.copies.extend(added.copies);
        removed.recalled.into_iter().for_each(|run| self.recalled.remove(run));
        self.recalled.extend(added.recalled);
        removed.jobs.within(ALL).for_each(|offset| self.jobs.remove(offset));
        added.jobs.stored(ALL).for_each(|job| self.jobs.insert(job));
    }

    /// These queues with only the runs that `other` does not have in exactly the same form.
    fn without(&self, other: &QueueState) -> QueueState {
        let backlogs =
            self.backlogs.iter().map(|(queue, it)| (*queue, it.without(other.backlogs.get(queue))));
        let recalled = self.recalled.iter().filter(|run| other.recalled.get(&run.start) != Some(*run));
        let jobs = self
            .jobs
            .stored(ALL)
            .filter(|job| other.jobs.stored(Offset(job.offset).alone()).next().as_ref() != Some(job));
        QueueState {
            jobs: jobs.collect(),
            backlogs: backlogs.collect(),
            copies: distinct_runs(&self.copies, &other.copies),
            recalled: recalled.cloned().collect(),
            ..QueueState::default()
        }
    }
}

fn distinct_runs(own: &RangeMap<Offset, u64>, other: &RangeMap<Offset, u64>) -> RangeMap<Offset, u64> {
    let distinct = own.iter().filter(|entry| other.get_key_value(&entry.0.start) != Some(*entry));
    distinct.map(|(run, distance)| (run.clone(), *distance)).collect()
}

/// Like [`QueueState::load`], takes bytes that are no state for an empty one.
fn decoded(bytes: &[u8]) -> QueueState {
    QueueState::decode(bytes, Index(0), Term(0)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backlog::QueueBacklog;
    use mq_model::queues::{Status, StoredJob};

    fn parked(due_ms: i64) -> Status {
        Status { due_ms: Some(due_ms), ..Status::default() }
    }

    /// Each digit of the number in base 3 chooses what one offset is in queues, copies, recalls and jobs.
    fn state(number: u64) -> QueueState {
        let mut state = QueueState::default();
        for at in 0..4 {
            let (digit, offset) = (number / 3_u64.pow(at) % 3, Offset(at.into()));
            if digit > 0 {
                let backlog = state.backlogs.entry(number % 2).or_default();
                backlog.insert(offset.alone(), parked(digit.cast_signed()));
                backlog.delivery_bound = Offset(number);
                state.copies.insert(offset.alone(), digit);
                state.recalled.insert(offset.alone());
                state.jobs.insert(StoredJob { offset: offset.0, call: digit, ..StoredJob::default() });
            }
        }
        state
    }

    #[test]
    fn a_patch_turns_any_state_into_any_other() {
        for (from, to) in (0..81).flat_map(|from| (0..81).map(move |to| (from, to))) {
            let mut patched = state(from);
            let QueuePatch { removed, added } = patched.patch_to(&state(to).encode());
            patched.patch(&removed, &added);
            assert_eq!(patched, state(to), "from {from} to {to}");
        }
    }

    #[test]
    fn a_patch_does_not_repeat_the_delayed_records_that_stay() {
        let with_delayed = |count: u64| {
            let mut backlog = QueueBacklog::starting_at(Offset(count));
            (0..count).for_each(|at| backlog.insert(Offset(at).alone(), parked(at.cast_signed())));
            QueueState { backlogs: [(1, backlog)].into(), ..QueueState::default() }
        };
        let QueuePatch { removed, added } = with_delayed(5_000).patch_to(&with_delayed(5_001).encode());
        assert!(removed.len() + added.len() < 100, "{} and {} bytes", removed.len(), added.len());
    }
}
