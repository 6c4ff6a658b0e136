//! A producer that schedules records and takes some of them back, and the broker that copies those that are due.
//!
//! - S1: no record is copied before it is due, while clocks are right.
//! - S2: no record is copied that was taken back.
//! - S3: every other record is copied. A wrong clock may put that off for longer than a run takes.

use super::{DecisionCall, SCHEDULED, TOPIC, Turn, record};
use crate::client_api::ClientRequest;
use crate::sometimes;
use mq_model::api::{self, Outcome};
use mq_model::image::Companion;
use mq_model::queues::{Offsets, Operation, Peek, Reply, Resolve, Selection};
use mq_queues::client::half;
use mq_types::Offset;
use std::collections::BTreeMap;

#[derive(Debug)]
pub(in crate::clients) enum Call {
    Schedule { count: u64, due_ms: i64 },
    TakeBack(u64),
    Peek(Selection),
    Copy(Vec<Offset>),
}

#[derive(Debug, Default)]
struct Fate {
    /// `None`: the producer has got no reply.
    due_ms: Option<i64>,
    may_be_taken_back: bool,
    is_taken_back: bool,
    listed_at_ms: Option<i64>,
    is_copied: bool,
}

#[derive(Default)]
pub(super) struct Scheduled(BTreeMap<u64, Fate>);

fn ask(turn: &mut Turn, operation: Operation, call: DecisionCall) {
    turn.ask(SCHEDULED, Some(Companion::Scheduled.group()), operation, call);
}

fn peek(turn: &mut Turn, selection: Selection) {
    let peek = Peek { from: 0, items_max: 32, selection: selection.into() };
    ask(turn, Operation::Peek(peek), DecisionCall::Scheduled(Call::Peek(selection)));
}

impl Scheduled {
    pub(super) fn act(&mut self, turn: &mut Turn) {
        match turn.random.below(40) {
            0..6 => peek(turn, Selection::Committed),
            _ if turn.is_draining => {}
            6..10 => {
                let count = turn.random.between(1..=3);
                let due_ms = turn.now_ms + turn.random.below(1_500) as i64;
                let records = vec![half::wrap(record([]), due_ms, Some(0)); count as usize];
                turn.produce(SCHEDULED, &records, DecisionCall::Scheduled(Call::Schedule { count, due_ms }));
            }
            10..13 => self.take_back(turn),
            13 => peek(turn, Selection::Pinning),
            _ => {}
        }
    }

    fn take_back(&mut self, turn: &mut Turn) {
        let Some((&offset, fate)) = self.0.iter_mut().nth_back(turn.random.below(4) as usize) else { return };
        fate.may_be_taken_back = true;
        ask(
            turn,
            Operation::Resolve(Resolve { offset, is_commit: false }),
            DecisionCall::Scheduled(Call::TakeBack(offset)),
        );
    }

    pub(super) fn answered(&mut self, call: Call, outcome: Outcome, turn: &mut Turn) -> Result<(), String> {
        match (call, outcome) {
            (Call::Schedule { count, due_ms }, Ok(api::Reply::Produced(produced))) => {
                let first = produced.base_offset.expect("a majority has it").0;
                for offset in first..first + count {
                    self.note(offset, turn, |fate| fate.due_ms = Some(due_ms))?;
                }
            }
            (Call::TakeBack(offset), Ok(api::Reply::Queue(Reply::Changed(1)))) => {
                sometimes!("decisions: a scheduled record was taken back");
                self.note(offset, turn, |fate| fate.is_taken_back = true)?;
            }
            (Call::Peek(_), Ok(api::Reply::Queue(Reply::Peeked(peeked)))) if peeked.items.is_empty() => {}
            (Call::Peek(Selection::Committed), Ok(api::Reply::Queue(Reply::Peeked(peeked)))) => {
                let offsets = Vec::from_iter(peeked.items.iter().map(|item| Offset(item.offset)));
                for offset in &offsets {
                    self.note(offset.0, turn, |fate| _ = fate.listed_at_ms.get_or_insert(turn.now_ms))?;
                }
                turn.produce(
                    TOPIC,
                    &vec![record([]); offsets.len()],
                    DecisionCall::Scheduled(Call::Copy(offsets)),
                );
            }
            (Call::Peek(_), Ok(api::Reply::Queue(Reply::Peeked(peeked)))) => {
                let quorum = turn.quorum(SCHEDULED);
                let records = peeked.items.iter().map(|item| (item.offset, item.location)).collect();
                turn.outbox.push((quorum, DecisionCall::Ignored, ClientRequest::Copy { quorum, records }));
            }
            (Call::Copy(offsets), Ok(_)) => {
                sometimes!("decisions: a scheduled record was copied");
                for offset in &offsets {
                    self.note(offset.0, turn, |fate| fate.is_copied = true)?;
                }
                ask(turn, Operation::Settle(Offsets::from_iter(offsets)), DecisionCall::Ignored);
            }
            _ => {}
        }
        Ok(())
    }

    fn note(&mut self, offset: u64, turn: &Turn, change: impl FnOnce(&mut Fate)) -> Result<(), String> {
        let fate = self.0.entry(offset).or_default();
        change(fate);
        let Some(listed_at_ms) = fate.listed_at_ms else { return Ok(()) };
        if fate.due_ms.is_some_and(|due_ms| listed_at_ms < due_ms) && !turn.has_wrong_clocks {
            return Err(format!("S1: scheduled record {offset} is copied early: {fate:?}"));
        }
        if fate.is_taken_back {
            return Err(format!("S2: scheduled record {offset} is taken back, and copied: {fate:?}"));
        }
        Ok(())
    }

    pub(super) fn are_copied(&self, turn: &Turn) -> Result<(), String> {
        match self.0.iter().find(|(_, fate)| !fate.is_copied && !fate.may_be_taken_back) {
            Some((offset, fate)) if !turn.has_wrong_clocks => {
                Err(format!("S3: scheduled record {offset} is not copied: {fate:?}"))
            }
            _ => Ok(()),
        }
    }
}
