//! Judges the brokers' publishers, and their passing on of dead letters.
//!
//! | rule | |
//! |---|---|
//! | P1 | No record is stored twice, and a confirmed one is stored. |
//! | P2 | Confirmed records are in the order in which their process has published them. |
//! | P3 | A refused record is not stored, unless its outcome was called unknown. |
//! | P4 | A dead letter is settled only after its copies are confirmed. Where a full target may go without, that is counted. |
//! | P5 | While a dead letter stays, a process sends no second copy to a target that has confirmed one. |
//! | P6 | A pass begins no step after its leadership has ended. So a new leader repeats at most the step under way. |

use super::Route;
use crate::event_queue::{BrokerIndex, Incarnation};
use mq_model::api::Error;
use mq_model::queues::Item;
use mq_queues::client::dead_letters::Settlement;
use mq_types::{ErrorReason, Offset, Term};
use std::collections::{BTreeMap, BTreeSet};

/// The number of a published record in its run.
pub(super) type Serial = usize;
type ProcessId = (BrokerIndex, Incarnation);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LetterId {
    pub(super) offset: u64,
    pub(super) died_at_ms: i64,
}

#[derive(Debug)]
struct Published {
    process: ProcessId,
    partition: usize,
    letter: Option<LetterId>,
    answer: Option<Result<(), Error>>,
}

#[derive(Default)]
pub(super) struct Judge {
    records: Vec<Published>,
    /// The latest copy that a process has published of a dead letter, by the letter's offset and the target.
    copies: BTreeMap<(ProcessId, u64, usize), Serial>,
    /// The term in which each process has begun its latest pass.
    passes: BTreeMap<ProcessId, Term>,
    pub(super) violation: Option<String>,
}

impl Judge {
    pub(super) fn published(
        &mut self,
        process: ProcessId,
        partition: usize,
        letter: Option<LetterId>,
    ) -> Serial {
        let serial = self.records.len();
        self.records.push(Published { process, partition, letter, answer: None });
        let earlier =
            letter.and_then(|letter| self.copies.insert((process, letter.offset, partition), serial));
        if let Some(earlier) = earlier.map(|serial| &self.records[serial])
            && earlier.letter == letter
            && earlier.answer == Some(Ok(()))
        {
            self.violation.get_or_insert(format!("P5: a second copy follows {earlier:?}"));
        }
        serial
    }

    /// `led_in`: the term in which the process leads the source of the dead letters, if it does.
    pub(super) fn began_pass(&mut self, process: ProcessId, led_in: Option<Term>) {
        self.passes.insert(process, led_in.expect("only a leader begins a pass"));
    }

    pub(super) fn began_step(&mut self, process: ProcessId, led_in: Option<Term>) {
        let began_in = self.passes[&process];
        if led_in != Some(began_in) {
            self.violation.get_or_insert(format!(
                "P6: process {process:?} copies dead letters, although its leadership of {began_in:?} has ended"
            ));
        }
    }

    pub(super) fn answered(&mut self, serial: Serial, answer: Result<(), Error>) {
        self.records[serial].answer = Some(answer);
    }

    pub(super) fn answer(&self, serial: Serial) -> Option<&Result<(), Error>> {
        self.records[serial].answer.as_ref()
    }

    /// Forgets the dead letters that a peek has passed over. Another broker has settled them.
    pub(super) fn listed(&mut self, process: ProcessId, from: u64, items: &[Item]) {
        let offsets = from..items.last().map_or(from, |item| item.offset);
        let is_gone =
            |offset: &u64| offsets.contains(offset) && items.iter().all(|item| item.offset != *offset);
        self.copies.retain(|(of, offset, _), _| *of != process || !is_gone(offset));
    }

    pub(super) fn settled(&mut self, process: ProcessId, settlement: &Settlement, route: Route) {
        let mut incomplete_count = 0;
        for &Offset(offset) in &settlement.offsets {
            let copies =
                route.targets(offset).iter().map(|target| self.copies.remove(&(process, offset, *target)));
            let answers = Vec::from_iter(copies.map(|serial| self.records[serial?].answer.clone()));
            let stored_count = answers.iter().filter(|answer| **answer == Some(Ok(()))).count();
            let is_refused = |answer: &Option<Result<(), Error>>| matches!(answer, Some(Err(error)) if !error.reason().is_transient());
            let may_go_without = route == Route::Fanout && stored_count > 0 && answers.iter().any(is_refused);
            if stored_count < answers.len() {
                incomplete_count += 1;
                if !may_go_without {
                    self.violation
                        .get_or_insert(format!("P4: dead letter {offset} is settled after {answers:?}"));
                }
            }
        }
        if incomplete_count != settlement.discards.len() {
            self.violation
                .get_or_insert(format!("P4: {incomplete_count} dead letters lack a copy in {settlement:?}"));
        }
    }

    /// Takes the serial numbers of all records in a partition, by offset.
    pub(super) fn check_log(&self, partition: usize, log: &[Serial]) -> Result<(), String> {
        let (mut stored, mut last_confirmed) = (BTreeSet::new(), BTreeMap::new());
        for &serial in log {
            let record = &self.records[serial];
            if !stored.insert(serial) {
                return Err(format!("P1: record {serial} is stored twice: {record:?}"));
            }
            match &record.answer {
                Some(Ok(())) => {
                    if let Some(later) =
                        last_confirmed.insert(record.process, serial).filter(|it| *it > serial)
                    {
                        return Err(format!(
                            "P2: record {serial} is stored behind record {later}: {record:?}"
                        ));
                    }
                }
                Some(Err(error)) if error.reason() != ErrorReason::OutcomeUnknown => {
                    return Err(format!("P3: record {serial} is stored although it was refused: {record:?}"));
                }
                _ => {}
            }
        }
        let is_lost = |(serial, record): &(Serial, &Published)| {
            record.partition == partition && record.answer == Some(Ok(())) && !stored.contains(serial)
        };
        match self.records.iter().enumerate().find(is_lost) {
            Some((serial, record)) => {
                Err(format!("P1: record {serial} is confirmed, but not stored: {record:?}"))
            }
            None => Ok(()),
        }
    }
}
