//! A producer that recalls some of its records, and the consumers of three queues: a plain one, one that is created at the
//! end, and one whose filter keeps changing and whose consumer is often away.
//!
//! - D4: no queue delivers a record whose recall has succeeded, while clocks are right.
//! - D5: the first delivery of a record matches the filter that its consumer knows.
//! - D6: a record is settled only if it was accepted, may be recalled, or did not match while it was due and a consumer asked.
//! - D7: no filter settles a record of which an attempt has failed.
//! - D8: no filter settles a record that a consumer is known to wait for.

use super::{DecisionCall, NO_REPLY, TOPIC, TOPIC_ID, Turn, record};
use crate::sometimes;
use bytes::Bytes;
use mq_model::api::{self, Error, Outcome};
use mq_model::config::QueueConfig;
use mq_model::controller::{Configure, QueueAction};
use mq_model::queues::{
    self, Ack, Acknowledge, DELIVER_AT_HEADER, Delivery, Item, Operation, Peek, Pull, Recall, Reply, Verdict,
};
use mq_queues::client::credit::Credit;
use std::collections::BTreeMap;
use std::ops::Range;

const QUEUES: [&str; 3] = ["plain", "late", "filtered"];
const LATE: usize = 1;
const FILTERED: usize = 2;
/// Each record is of one of so many kinds, and each filter refuses one.
const KINDS_COUNT: u64 = 3;
/// For how long a pull without a reply may still reach a leader, in ms.
const LOST_PULL_MS: i64 = 60_000;
/// For how long a wish holds at any leader, in ms, with a margin for clocks that drift.
const WISH_KEPT_MS: i64 = 1_800;
/// How many of the newest records a peek covers.
const PEEKED_COUNT: u32 = 16;

#[derive(Clone, Copy, Debug)]
pub(in crate::clients) enum Call {
    Produce(Sent),
    Recall(u64),
    Pull(usize, Option<Filter>),
    Describe(usize),
    /// A peek at these offsets of the filtered queue, all of which were committed before.
    Peek {
        from: u64,
        until: u64,
    },
    /// A consumer that never gets its filter has asked for this kind, at this time.
    Wish(usize, i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::clients) struct Filter {
    refused_kind: usize,
    hash: u32,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::clients) struct Sent {
    kind: usize,
    at_ms: i64,
    due_ms: Option<i64>,
}

#[derive(Debug, Default)]
struct Fate {
    /// `None`: the producer has got no reply.
    sent: Option<Sent>,
    /// How many recalls were not refused as invalid.
    recalls_count: u32,
    is_recalled: bool,
    is_delivered: bool,
    has_failed_in_filtered: bool,
    is_accepted: [bool; QUEUES.len()],
}

impl Fate {
    /// The record, if nothing but a filter can have settled it in this queue.
    fn left_to_filter(&self, queue: usize) -> Option<Sent> {
        self.sent.filter(|_| !self.is_accepted[queue] && self.recalls_count == 0)
    }
}

#[derive(Default)]
pub(super) struct Selection {
    records: BTreeMap<u64, Fate>,
    /// Each queue has settled all records below its offset.
    judged_until: [u64; QUEUES.len()],
    has_nothing_ready: [bool; QUEUES.len()],
    is_away: bool,
    /// The pulls from the filtered queue that are on their way, and until when a lost one may be.
    pulls: Vec<Filter>,
    lost_until_ms: i64,
    /// Until when a leader may have filtered out each kind.
    refused_until_ms: [i64; KINDS_COUNT as usize],
    /// For each kind, a time in which the leader has known of a consumer that waits for it.
    wished_ms: [Range<i64>; KINDS_COUNT as usize],
}

fn present_filter(turn: &Turn) -> Option<Filter> {
    let info = turn.image.topic(TOPIC)?.queues.get(QUEUES[FILTERED])?;
    Some(Filter {
        refused_kind: info.configs[QueueConfig::FILTER][..1].parse().ok()?,
        hash: info.filter_hash(),
    })
}

fn configure(queue: usize, turn: &mut Turn) {
    // No two filters have the same text.
    let filter = (queue == FILTERED).then(|| {
        (QueueConfig::FILTER, format!("{} <> kind AND {} > 0", turn.random.below(KINDS_COUNT), turn.now_ms))
    });
    let set =
        [("attempts.max", "-1".to_owned()), ("backoff.max.ms", "400".to_owned())].into_iter().chain(filter);
    let set = set.map(|(key, value)| (key.to_owned(), value)).collect();
    let configure = Configure { topic_id: Bytes::from_static(&TOPIC_ID.0), set, ..Configure::default() };
    turn.change_queues(QUEUES[queue], QueueAction::Configure(configure));
}

impl Selection {
    /// A pull that waits while the filter changes is served by the new one.
    pub(super) fn excuse(&mut self, turn: &Turn) {
        if turn.now_ms <= self.lost_until_ms {
            self.refused_until_ms.fill(turn.now_ms);
        }
        for filter in
            self.pulls.iter().copied().chain(present_filter(turn).filter(|_| !self.pulls.is_empty()))
        {
            self.refused_until_ms[filter.refused_kind] = turn.now_ms;
        }
    }

    pub(super) fn act(&mut self, turn: &mut Turn) {
        self.is_away = !turn.is_draining && self.is_away != turn.random.one_in(20);
        for (queue, name) in QUEUES.into_iter().enumerate() {
            let exists = turn.image.topic(TOPIC).is_some_and(|topic| topic.queues.contains_key(name));
            match turn.random.below(8) {
                0 if !exists && (queue != LATE || turn.is_draining) => configure(queue, turn),
                1 => turn.ask(
                    TOPIC,
                    Some(name),
                    Operation::DESCRIBE,
                    DecisionCall::Selection(Call::Describe(queue)),
                ),
                2..5 if exists && !(queue == FILTERED && self.is_away) => self.pull(queue, turn),
                _ if exists && turn.is_draining => self.pull(queue, turn),
                _ => {}
            }
        }
        match turn.random.below(24) {
            _ if turn.is_draining => {}
            0 => configure(FILTERED, turn),
            1..10 => {
                let due_ms = turn.random.one_in(3).then(|| turn.now_ms + turn.random.below(1_200) as i64);
                let sent = Sent { kind: turn.random.below(KINDS_COUNT) as usize, at_ms: turn.now_ms, due_ms };
                let headers =
                    [("kind", sent.kind as i64)].into_iter().chain(due_ms.map(|ms| (DELIVER_AT_HEADER, ms)));
                turn.produce(TOPIC, &[record(headers)], DecisionCall::Selection(Call::Produce(sent)));
            }
            10..13 => self.recall(turn),
            // In two seconds of ten, so that wishes also end.
            13..17 if turn.now_ms % 10_000 < 2_000 => {
                let kind = (turn.now_ms / 10_000) as usize % KINDS_COUNT as usize;
                let call = DecisionCall::Selection(Call::Wish(kind, turn.now_ms));
                turn.ask(
                    TOPIC,
                    Some(QUEUES[FILTERED]),
                    Operation::WantFilter(format!("kind = {kind}")),
                    call,
                );
            }
            17.. => self.peek(turn),
            _ => {}
        }
    }

    /// A description shows a record as settled only after all earlier ones. By then it is usually due, and no longer wished.
    fn peek(&self, turn: &mut Turn) {
        let until = self.end();
        let from = until.saturating_sub(PEEKED_COUNT.into());
        let peek = Peek { from, items_max: PEEKED_COUNT, selection: queues::Selection::All.into() };
        let call = DecisionCall::Selection(Call::Peek { from, until });
        turn.ask(TOPIC, Some(QUEUES[FILTERED]), Operation::Peek(peek), call);
    }

    /// The offset after the last record that is known to be committed.
    fn end(&self) -> u64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    fn pull(&mut self, queue: usize, turn: &mut Turn) {
        let filter = present_filter(turn).filter(|_| queue == FILTERED);
        let credit = Credit {
            records: if turn.is_draining { 200 } else { turn.random.scaled(1..=16) },
            bytes: u64::MAX,
        };
        let pull = Pull { filter_hash: filter.map_or(0, |filter| filter.hash), ..credit.pull(0, 600) };
        self.pulls.extend(filter);
        turn.ask(
            TOPIC,
            Some(QUEUES[queue]),
            Operation::Pull(pull),
            DecisionCall::Selection(Call::Pull(queue, filter)),
        );
    }

    fn recall(&mut self, turn: &mut Turn) {
        let mut delayed =
            self.records.iter_mut().filter_map(|(offset, fate)| Some((*offset, fate.sent?.due_ms?, fate)));
        if let Some((offset, due_ms, fate)) = delayed.next_back() {
            fate.recalls_count += 1;
            turn.ask(
                TOPIC,
                None,
                Operation::Recall(Recall { offset, due_ms }),
                DecisionCall::Selection(Call::Recall(offset)),
            );
        }
    }

    pub(super) fn answered(&mut self, call: Call, outcome: Outcome, turn: &mut Turn) -> Result<(), String> {
        if let Call::Pull(_, Some(filter)) = call {
            self.pulls.remove(self.pulls.iter().position(|it| *it == filter).expect("it was on its way"));
            if outcome.as_ref().is_err_and(|error| *error == NO_REPLY) {
                self.lost_until_ms = turn.now_ms + LOST_PULL_MS;
            }
        }
        match (call, outcome) {
            (Call::Produce(sent), Ok(api::Reply::Produced(produced))) => {
                self.note(produced.base_offset.expect("a majority has it").0, turn, |fate| {
                    fate.sent = Some(sent);
                })
            }
            (Call::Recall(offset), Ok(_)) => {
                sometimes!("decisions: a record was recalled");
                self.note(offset, turn, |fate| fate.is_recalled = true)
            }
            (Call::Recall(offset), Err(Error::InvalidRequest { .. })) => {
                self.note(offset, turn, |fate| fate.recalls_count -= 1)
            }
            (Call::Pull(queue, filter), Ok(api::Reply::Queue(Reply::Pulled(pulled)))) => {
                let acks = pulled
                    .deliveries
                    .iter()
                    .map(|it| self.delivered(queue, filter, it, turn))
                    .collect::<Result<Vec<_>, _>>()?;
                if !acks.is_empty() {
                    turn.ask(
                        TOPIC,
                        Some(QUEUES[queue]),
                        Operation::Acknowledge(Acknowledge { acks }),
                        DecisionCall::Ignored,
                    );
                }
                Ok(())
            }
            (Call::Describe(queue), Ok(api::Reply::Queue(Reply::Described(summary)))) => {
                self.has_nothing_ready[queue] =
                    turn.is_draining && summary.ready_count + summary.locked_count == 0;
                self.judge_settled(queue, summary.oldest_offset, turn)
            }
            (Call::Peek { from, until }, Ok(api::Reply::Queue(Reply::Peeked(peeked)))) => {
                self.judge_unlisted(from..until, &peeked.items, turn)
            }
            (Call::Wish(kind, asked_at_ms), Ok(_)) => {
                let known = &self.wished_ms[kind];
                let start_ms = if known.contains(&turn.now_ms) { known.start } else { turn.now_ms };
                self.wished_ms[kind] = start_ms..known.end.max(asked_at_ms + WISH_KEPT_MS);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn note(&mut self, offset: u64, turn: &Turn, change: impl FnOnce(&mut Fate)) -> Result<(), String> {
        let fate = self.records.entry(offset).or_default();
        change(fate);
        match fate.is_recalled && fate.is_delivered && !turn.has_wrong_clocks {
            true => Err(format!("D4: record {offset} is recalled, and delivered: {fate:?}")),
            false => Ok(()),
        }
    }

    fn delivered(
        &mut self,
        queue: usize,
        filter: Option<Filter>,
        delivery: &Delivery,
        turn: &mut Turn,
    ) -> Result<Ack, String> {
        let (token, accepts) = (delivery.token, turn.is_draining || !turn.random.one_in(3));
        self.note(token.offset, turn, |fate| {
            fate.is_delivered = true;
            fate.is_accepted[queue] |= accepts;
            fate.has_failed_in_filtered |= queue == FILTERED && token.attempts > 0;
        })?;
        let is_refused = filter
            .zip(self.records[&token.offset].sent)
            .is_some_and(|(it, sent)| it.refused_kind == sent.kind);
        if is_refused && !delivery.is_redelivered && filter == present_filter(turn) {
            return Err(format!("D5: record {} is delivered against {filter:?}", token.offset));
        }
        Ok(Ack::new(if accepts { Verdict::Accept } else { Verdict::Release }, vec![token]))
    }

    fn judge_settled(&mut self, queue: usize, until: u64, turn: &Turn) -> Result<(), String> {
        let from = self.judged_until[queue];
        self.judged_until[queue] = until.max(from);
        for (offset, fate) in self.records.range(from..until.max(from)) {
            let Some(sent) = fate.left_to_filter(queue) else { continue };
            let due_ms = sent.due_ms.filter(|_| !turn.has_wrong_clocks).unwrap_or(sent.at_ms);
            if queue != FILTERED || self.refused_until_ms[sent.kind] < due_ms {
                return Err(format!(
                    "D6: queue {} has settled record {offset} for no reason: {fate:?}",
                    QUEUES[queue]
                ));
            }
            if fate.has_failed_in_filtered {
                return Err(format!("D7: a filter has settled record {offset} after an attempt: {fate:?}"));
            }
            self.check_not_early(*offset, sent, turn)?;
            sometimes!("decisions: a filter settled a record");
        }
        Ok(())
    }

    fn judge_unlisted(&self, offsets: Range<u64>, listed: &[Item], turn: &Turn) -> Result<(), String> {
        for (&offset, fate) in self.records.range(offsets) {
            if let Some(sent) = fate.left_to_filter(FILTERED)
                && listed.iter().all(|item| item.offset != offset)
            {
                self.check_not_early(offset, sent, turn)?;
            }
        }
        Ok(())
    }

    /// Checks that a record which a filter has settled is due, and has not been wished ever since it was sent.
    fn check_not_early(&self, offset: u64, sent: Sent, turn: &Turn) -> Result<(), String> {
        if turn.has_wrong_clocks {
            return Ok(());
        }
        if sent.due_ms.is_some_and(|due_ms| turn.now_ms < due_ms) {
            return Err(format!("D6: a filter has settled record {offset}, which is not due: {sent:?}"));
        }
        let wished_ms = &self.wished_ms[sent.kind];
        if wished_ms.start < sent.at_ms && turn.now_ms < wished_ms.end {
            return Err(format!("D8: a filter has settled record {offset}, which is wished: {sent:?}"));
        }
        Ok(())
    }

    /// A wrong clock may have parked records for longer than a run takes.
    pub(super) fn is_drained(&self, turn: &Turn) -> Result<(), String> {
        let end = self.end();
        let is_drained = |queue: usize| {
            self.has_nothing_ready[queue] && (turn.has_wrong_clocks || self.judged_until[queue] >= end)
        };
        match (0..QUEUES.len()).all(is_drained) {
            true => Ok(()),
            false => Err(format!("the queues have settled {:?} of {end} records", self.judged_until)),
        }
    }
}
