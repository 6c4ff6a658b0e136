//! Two queues with flow control on a topic of two partitions, their workers, and the brokers' tasks that carry permits.
//!
//! - F1: in no span of time has the queue with a rate delivered more than its burst and its rate allow, also across leaders.
//! - F2: the same holds for each key of the other queue, while wall clocks are right.
//! - F3: no key of the first queue has more locks under one leader than its limit.
//! - F4: every job is accepted in both queues.
//!
//! A worker knows only that a delivery was between its pull and the reply, so the rules count those that were certainly in a span.

use super::{DecisionCall, METERED, Turn, record};
use crate::client_api::ClientRequest;
use crate::payload;
use crate::time::US_PER_MS_MIN;
use bytes::Bytes;
use mq_model::api::{self, Acks, Outcome, Produce};
use mq_model::controller::{Configure, QueueAction, Request};
use mq_model::queues::{Ack, Acknowledge, Loan, LoanId, Operation, Pull, Pulled, Reply, Token, Verdict};
use mq_queues::Borrowing;
use mq_types::batch::Record;
use mq_types::{QuorumId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

const TOPIC_ID: TopicId = TopicId([24; 16]);
const PARTITIONS_COUNT: usize = 2;
const KEYS_COUNT: u64 = 6;
/// The producer pauses while the queues together have so many jobs to do.
const BACKLOG_MAX_COUNT: usize = 40;
const LOCK_MS: u32 = 4_000;
const KEY_LOCKS_MAX_COUNT: usize = 2;

const RATE: Limit = Limit { count: 60, period_ms: 20_000, burst_count: 12 };
const KEY_RATE: Limit = Limit { count: 3, period_ms: 6_000, burst_count: 1 };
const QUEUES: [(&str, &[(&str, &str)]); 2] = [
    ("rated", &[("rate.max", "60/20s"), ("rate.burst", "12"), ("key.locks.max", "2"), ("key.fair", "true")]),
    ("keyed", &[("key.rate.max", "3/6s")]),
];

#[derive(Clone, Copy)]
struct Limit {
    count: i64,
    period_ms: i64,
    burst_count: i64,
}

/// A queue and a partition, by their numbers.
type Place = (usize, usize);

#[derive(Debug)]
pub(in crate::clients) enum Call {
    Produce { partition: usize, key: u64, count: u64 },
    Pull { place: Place, sent_ms: i64 },
    Accept { place: Place, token: Token },
    Borrow(Borrowing),
}

#[derive(Debug)]
struct Delivery {
    place: Place,
    token: Token,
    within_ms: RangeInclusive<i64>,
    /// When the worker answers, which it may repeat.
    answers_at_ms: i64,
}

#[derive(Default)]
pub(super) struct Flow {
    /// The keys of the acknowledged jobs, by partition and offset.
    keys: BTreeMap<(usize, u64), u64>,
    undone: BTreeSet<(Place, u64)>,
    done: BTreeSet<(Place, u64)>,
    pulling: BTreeSet<Place>,
    deliveries: Vec<Delivery>,
    /// The answers to send, each with its time.
    running: Vec<(i64, Place, Token, Verdict)>,
    /// The loans without permits whose time has not come.
    deferred: Vec<(i64, u64, LoanId)>,
}

fn quorum_of(turn: &Turn, partition: usize) -> QuorumId {
    turn.image.topic(METERED).expect("nobody acts before the topic exists").partitions[partition].quorum
}

fn ask(turn: &mut Turn, (queue, partition): Place, operation: Operation, call: DecisionCall) {
    let id =
        turn.image.topic(METERED).expect("nobody acts before the topic exists").queues[QUEUES[queue].0].id;
    send(turn, quorum_of(turn, partition), operation.on(id), call);
}

fn send(turn: &mut Turn, quorum: QuorumId, request: mq_model::queues::Request, call: DecisionCall) {
    turn.outbox.push((quorum, call, ClientRequest::Queue { quorum, request }));
}

fn lend(turn: &mut Turn, queue: u64, loan: Loan) {
    send(turn, QuorumId(loan.id.quorum), Operation::Lend(loan).on(queue), DecisionCall::Ignored);
}

/// The next request that the topic and its queues need; `None`: they exist.
fn next_creation(turn: &Turn) -> Option<Request> {
    let Some(topic) = turn.image.topic(METERED) else {
        return Some(Request::CreateTopic {
            name: METERED.to_owned(),
            topic_id: TOPIC_ID,
            partition_count: Some(PARTITIONS_COUNT as u32),
            replication_factor: Some(3),
            configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
            validate_only: false,
        });
    };
    let (group, configs) = QUEUES.iter().find(|(group, _)| !topic.queues.contains_key(*group))?;
    let always = [("attempts.max", "-1"), ("backoff.ms", "0")];
    let set = configs.iter().chain(&always).map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    let configure = Configure { topic_id: Bytes::from_static(&TOPIC_ID.0), set, ..Configure::default() };
    Some(super::queue_change(group, QueueAction::Configure(configure)))
}

impl Flow {
    pub(super) fn is_drained(&self) -> Result<(), String> {
        self.undone.first().map_or(Ok(()), |job| Err(format!("F4: {job:?} is not accepted")))
    }

    pub(super) fn act(&mut self, turn: &mut Turn) {
        if let Some(request) = next_creation(turn) {
            if turn.random.one_in(4) && !turn.is_draining {
                turn.changes.push(request);
            }
            return;
        }
        for borrowing in std::mem::take(&mut turn.borrowings) {
            let request = Operation::Borrow(borrowing.request).on(borrowing.queue);
            send(turn, quorum_of(turn, 0), request, DecisionCall::Flow(Call::Borrow(borrowing)));
        }
        let now_ms = turn.now_ms;
        for (_, queue, id) in self.deferred.extract_if(.., |(at_ms, ..)| *at_ms <= now_ms) {
            lend(turn, queue, Loan { id, ..Loan::default() });
        }

        if !turn.is_draining && self.undone.len() < BACKLOG_MAX_COUNT && turn.random.one_in(4) {
            produce(turn);
        }
        for (_, place, token, verdict) in self.running.extract_if(.., |(at_ms, ..)| *at_ms <= now_ms) {
            let ack = Ack::new(verdict, vec![token]);
            let accept = DecisionCall::Flow(Call::Accept { place, token });
            let call = if verdict == Verdict::Accept { accept } else { DecisionCall::Ignored };
            ask(turn, place, Operation::Acknowledge(Acknowledge { acks: vec![ack] }), call);
        }
        self.pull(turn);
    }

    fn pull(&mut self, turn: &mut Turn) {
        let place = (turn.random.below(2) as usize, turn.random.below(PARTITIONS_COUNT as u64) as usize);
        let is_over = turn.is_draining && self.undone.is_empty();
        if !is_over && self.pulling.insert(place) {
            let pull = Pull {
                records_max: 8,
                bytes_max: u64::MAX,
                wait_ms: 400,
                lock_ms: LOCK_MS,
                ..Pull::default()
            };
            ask(
                turn,
                place,
                Operation::Pull(pull),
                DecisionCall::Flow(Call::Pull { place, sent_ms: turn.now_ms }),
            );
        }
    }

    pub(super) fn answered(&mut self, call: Call, outcome: Outcome, turn: &mut Turn) -> Result<(), String> {
        if let Call::Pull { place, .. } = call {
            self.pulling.remove(&place);
        }
        match (call, outcome) {
            (Call::Produce { partition, key, count }, Ok(api::Reply::Produced(produced))) => {
                let first = produced.base_offset.expect("a majority has it").0;
                for offset in first..first + count {
                    self.keys.insert((partition, offset), key);
                    let jobs = (0..QUEUES.len()).map(|queue| ((queue, partition), offset));
                    self.undone.extend(jobs.filter(|job| !self.done.contains(job)));
                }
            }
            (Call::Pull { place, sent_ms }, Ok(api::Reply::Queue(Reply::Pulled(pulled)))) => {
                return self.pulled(place, sent_ms, &pulled, turn);
            }
            (Call::Accept { place, token }, Ok(api::Reply::Queue(Reply::Acknowledged(lost)))) => {
                if lost.tokens.is_empty() {
                    self.undone.remove(&(place, token.offset));
                    self.done.insert((place, token.offset));
                }
            }
            (Call::Accept { place, token }, _) => {
                self.running.push((turn.now_ms + 500, place, token, Verdict::Accept));
            }
            (Call::Borrow(Borrowing { queue, request }), outcome) => {
                let loan = match outcome {
                    Ok(api::Reply::Queue(Reply::Lent(loan))) => loan,
                    _ => Loan { id: request.id, count: 0, wait_ms: 100 },
                };
                lend(turn, queue, loan);
                self.deferred.extend(
                    (loan.wait_ms > 0).then(|| (turn.now_ms + i64::from(loan.wait_ms), queue, loan.id)),
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn pulled(&mut self, place: Place, sent_ms: i64, pulled: &Pulled, turn: &mut Turn) -> Result<(), String> {
        for token in pulled.deliveries.iter().map(|delivery| delivery.token) {
            let answers_at_ms = turn.now_ms + turn.random.below(700) as i64;
            let is_retried = turn.random.one_in(3) && !turn.is_draining;
            let verdict = if is_retried { Verdict::Release } else { Verdict::Accept };
            self.running.push((answers_at_ms, place, token, verdict));
            self.deliveries.push(Delivery { place, token, within_ms: sent_ms..=turn.now_ms, answers_at_ms });

            let key = self.keys.get(&(place.1, token.offset));
            let of_key = self.deliveries.iter().filter(|it| {
                it.place == place && key.is_some() && self.keys.get(&(place.1, it.token.offset)) == key
            });
            if place.0 == 0 {
                RATE.check("F1", self.deliveries.iter().filter(|it| it.place.0 == 0), turn)?;
                check_locks(token, of_key, turn.now_ms)?;
            } else if !turn.has_wrong_clocks {
                KEY_RATE.check("F2", of_key, turn)?;
            }
        }
        Ok(())
    }
}

fn produce(turn: &mut Turn) {
    let key = turn.random.below(KEYS_COUNT);
    let partition = key as usize % PARTITIONS_COUNT;
    let count = turn.random.between(1..=3);
    let records = vec![Record { key: Some(Bytes::from(vec![0, key as u8])), ..record([]) }; count as usize];

    let quorum = quorum_of(turn, partition);
    let produce = Produce {
        quorum,
        batch: payload::of_records(&records),
        acks: Acks::Majority,
        expected_next_offset: None,
    };
    turn.outbox.push((
        quorum,
        DecisionCall::Flow(Call::Produce { partition, key, count }),
        ClientRequest::Produce(produce),
    ));
}

/// Counts the locks of a key that certainly last now: they are of this leader, unanswered, and cannot have expired.
fn check_locks<'a>(
    newest: Token,
    of_key: impl Iterator<Item = &'a Delivery>,
    now_ms: i64,
) -> Result<(), String> {
    let lock_ms = (u64::from(LOCK_MS) * US_PER_MS_MIN / 1_000) as i64;
    let is_held = |it: &&Delivery| {
        it.token.term == newest.term && now_ms < it.answers_at_ms.min(it.within_ms.start() + lock_ms)
    };
    let held = Vec::from_iter(of_key.filter(is_held));
    if held.len() > KEY_LOCKS_MAX_COUNT { Err(format!("F3: one key has the locks {held:?}")) } else { Ok(()) }
}

impl Limit {
    /// Checks the spans that end now. The manual allows the burst, less one, beyond the rate of a whole period. In a shorter span,
    /// the deliveries may also catch up on a tenth of the period.
    fn check<'a>(
        self,
        rule: &str,
        deliveries: impl DoubleEndedIterator<Item = &'a Delivery>,
        turn: &Turn,
    ) -> Result<(), String> {
        let us_per_ms = if turn.has_wrong_clocks { US_PER_MS_MIN as i64 } else { 1_000 };
        let mut began_ms = turn.now_ms;
        for (count, delivery) in (1..).zip(deliveries.rev()) {
            began_ms = began_ms.min(*delivery.within_ms.start());
            let span_ms = (turn.now_ms - began_ms) * 1_000 / us_per_ms;
            let counted_ms = if span_ms < self.period_ms {
                (span_ms + self.period_ms / 10).min(self.period_ms - 1)
            } else {
                span_ms
            };
            if count > self.burst_count + counted_ms * self.count / self.period_ms {
                return Err(format!("{rule}: {count} deliveries within {span_ms} ms, from {delivery:?} on"));
            }
        }
        Ok(())
    }
}
