//! Producers that decide on half messages, often twice and both ways; an operator who purges them; and the broker that
//! copies the committed ones.
//!
//! - D1: of a commit and a rollback, at most one holds.
//! - D2: a message is copied only if a commit was asked for, and no rollback has held.
//! - D3: a message whose commit has held is copied.

use super::{COMPANION, DecisionCall, TOPIC, Turn, record};
use crate::client_api::ClientRequest;
use crate::sometimes;
use mq_model::api::{self, Outcome};
use mq_model::image::UNRESOLVED_GROUP;
use mq_model::queues::{Offsets, Operation, Peek, ProvisionalRollback, Reply, Resolve, Selection};
use mq_queues::client::credit::Credit;
use mq_queues::client::half;
use mq_types::Offset;
use std::collections::BTreeMap;

#[derive(Debug)]
pub(in crate::clients) enum Call {
    Prepare,
    Resolve(Resolve),
    Peek(Selection),
    Copy(Offset),
}

#[derive(Debug, Default)]
struct Half {
    was_commit_asked: bool,
    is_committed: bool,
    is_rolled_back: bool,
    is_listed: bool,
    is_copied: bool,
}

#[derive(Default)]
pub(super) struct Halves(BTreeMap<u64, Half>);

fn ask(turn: &mut Turn, operation: Operation, call: Option<Call>) {
    turn.ask(
        COMPANION,
        Some(UNRESOLVED_GROUP),
        operation,
        call.map_or(DecisionCall::Ignored, DecisionCall::Half),
    );
}

fn peek(turn: &mut Turn, selection: Selection) {
    ask(
        turn,
        Operation::Peek(Peek { from: 0, items_max: 8, selection: selection.into() }),
        Some(Call::Peek(selection)),
    );
}

impl Halves {
    pub(super) fn act(&mut self, turn: &mut Turn) {
        if turn.random.one_in(6) {
            peek(turn, Selection::Committed);
        }
        match turn.random.below(40) {
            _ if turn.is_draining => {}
            0..10 => {
                let half = half::wrap(record([]), turn.now_ms + turn.random.below(800) as i64, None);
                turn.produce(COMPANION, &[half], DecisionCall::Half(Call::Prepare));
            }
            10..22 => self.decide(turn),
            22..28 => ask(turn, Operation::Pull(Credit { records: 2, bytes: 1_000 }.pull(0, 100)), None),
            28 => {
                ask(turn, Operation::Purge(false), None);
                self.decide(turn);
            }
            29 => peek(turn, Selection::Pinning),
            _ => {}
        }
    }

    fn decide(&mut self, turn: &mut Turn) {
        let Some((&offset, half)) = self.0.iter_mut().nth_back(turn.random.scaled(1..=8) as usize - 1) else {
            return;
        };
        // A short period lets the end of a provisional rollback race with a commit.
        if turn.random.one_in(4) {
            let rollback = ProvisionalRollback { offset, keep_ms: turn.random.below(100) as u32 };
            ask(turn, Operation::RollBackProvisionally(rollback), None);
        }
        for _ in 0..turn.random.between(1..=2) {
            let decision = Resolve { offset, is_commit: turn.random.one_in(2) };
            half.was_commit_asked |= decision.is_commit;
            ask(turn, Operation::Resolve(decision), Some(Call::Resolve(decision)));
        }
    }

    pub(super) fn answered(&mut self, call: Call, outcome: Outcome, turn: &mut Turn) -> Result<(), String> {
        match (call, outcome) {
            (Call::Prepare, Ok(api::Reply::Produced(produced))) => {
                self.0.extend(produced.base_offset.map(|offset| (offset.0, Half::default())));
            }
            (Call::Resolve(Resolve { offset, is_commit }), Ok(api::Reply::Queue(Reply::Changed(1)))) => {
                if !is_commit {
                    sometimes!("decisions: a half message was rolled back");
                }
                self.note(offset, |half| {
                    *if is_commit { &mut half.is_committed } else { &mut half.is_rolled_back } = true;
                })?;
            }
            (Call::Peek(Selection::Committed), Ok(api::Reply::Queue(Reply::Peeked(peeked)))) => {
                for item in peeked.items {
                    self.note(item.offset, |half| half.is_listed = true)?;
                    turn.produce(TOPIC, &[record([])], DecisionCall::Half(Call::Copy(Offset(item.offset))));
                }
            }
            (Call::Peek(_), Ok(api::Reply::Queue(Reply::Peeked(peeked)))) => {
                let (quorum, records) = (
                    turn.quorum(COMPANION),
                    peeked.items.iter().map(|it| (it.offset, it.location)).collect(),
                );
                turn.outbox.push((quorum, DecisionCall::Ignored, ClientRequest::Copy { quorum, records }));
            }
            (Call::Copy(offset), outcome) => {
                if outcome.is_ok() {
                    sometimes!("decisions: a half message was copied");
                }
                self.note(offset.0, |half| half.is_copied |= outcome.is_ok())?;
                ask(
                    turn,
                    Operation::Settle(Offsets::from_iter(half::to_settle(&[(offset, outcome.map(drop))]))),
                    None,
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn note(&mut self, offset: u64, change: impl FnOnce(&mut Half)) -> Result<(), String> {
        let half = self.0.entry(offset).or_default();
        change(half);
        if half.is_committed && half.is_rolled_back {
            return Err(format!("D1: both decisions on half message {offset} have held"));
        }
        match half.is_listed && (half.is_rolled_back || !half.was_commit_asked) {
            true => Err(format!("D2: half message {offset} is copied without a commit: {half:?}")),
            false => Ok(()),
        }
    }

    pub(super) fn are_copied(&self) -> Result<(), String> {
        let missing = self.0.iter().find(|(_, half)| half.is_committed && !half.is_copied);
        missing.map_or(Ok(()), |(offset, _)| {
            Err(format!("D3: half message {offset} is committed, and not copied"))
        })
    }
}
