//! Judges a queue, or the readers of transactions, by what their clients have seen. These clients are told no offsets,
//! so a message is known by its batch.
//!
//! A *batch* is a message with its confirm, or a transaction. Its sender never sends it again under the same name.

use crate::violation::{Check, Findings, Violation};
use std::collections::BTreeMap;
use std::fmt;

/// What the cluster promises for committed batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// A queue: each message comes until it is acknowledged, and is marked whenever it has come before.
    AtLeastOnce,
    /// Transactions of one producer, whose message *n* goes to partition *n*: each is read once, in order, and whole.
    ExactlyOnce,
}

/// One message of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The batches of a sender have rising numbers.
    pub batch: u64,
    /// From 0.
    pub index: usize,
}

/// What a client has seen. A request is recorded before it is sent, and an answer after it has arrived.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum Fact {
    /// The messages of a batch are sent. It is aborted unless [`Fact::Committing`] follows.
    Sending { batch: u64, message_count: usize },
    /// The batch is to be stored. Its outcome is unknown unless [`Fact::Committed`] follows.
    Committing { batch: u64 },
    /// The batch is confirmed, or its commit has succeeded.
    Committed { batch: u64 },
    /// The consumer opens a new connection, and reads its earlier ones no more.
    Connecting,
    /// The consumer gets a message.
    Delivered { message: Message, is_redelivered: bool },
    /// The consumer is done with a message, and says so if it reads a queue. The ack may be lost.
    Acknowledging(Message),
    /// The ack was in a transaction, whose commit has succeeded.
    Settled(Message),
}

/// What has become of a batch if no more is heard of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Aborted,
    Unknown,
    Committed,
}

#[derive(Debug)]
struct Batch {
    outcome: Outcome,
    messages: Vec<Seen>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    is_delivered: bool,
    is_acknowledged: bool,
    /// The connection on which the message was settled. A delivery may have been on its way there at the time.
    settled_on: Option<u64>,
}

/// How much a history has had to judge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Batches that are committed.
    pub committed: usize,
    /// Batches whose commit was never asked for.
    pub aborted: usize,
    /// Batches whose commit has had no answer, or an error.
    pub unknown: usize,
    /// Deliveries of messages that had come before.
    pub repeated: usize,
}

/// The judge of one queue, or of the transactions of one producer. There is one consumer.
#[derive(Debug)]
pub struct Judge {
    promise: Promise,
    batches: BTreeMap<u64, Batch>,
    /// The latest batch that was read in each partition.
    latest: BTreeMap<usize, u64>,
    connection: u64,
    repeated_count: usize,
    findings: Findings,
}

impl Judge {
    /// A judge of an empty history.
    pub fn new(promise: Promise) -> Judge {
        Judge {
            promise,
            batches: BTreeMap::new(),
            latest: BTreeMap::new(),
            connection: 0,
            repeated_count: 0,
            findings: Findings::default(),
        }
    }

    /// Reads the next event, which has happened `at_us` after the history began.
    pub fn observe(&mut self, at_us: u64, fact: Fact) {
        self.findings.at_us = at_us;
        let connection = self.connection;
        let is_known = match fact {
            Fact::Sending { batch, message_count } => {
                let new = Batch { outcome: Outcome::Aborted, messages: vec![Seen::default(); message_count] };
                self.batches.insert(batch, new).is_none()
            }
            Fact::Committing { batch } => self.advance(batch, Outcome::Aborted, Outcome::Unknown),
            Fact::Committed { batch } => self.advance(batch, Outcome::Unknown, Outcome::Committed),
            Fact::Connecting => {
                self.connection += 1;
                true
            }
            Fact::Delivered { message, is_redelivered } => {
                self.deliver(message, is_redelivered);
                true
            }
            Fact::Acknowledging(message) => self.change(message, |seen| seen.is_acknowledged = true),
            Fact::Settled(message) => {
                self.change(message, |seen| _ = seen.settled_on.get_or_insert(connection))
            }
        };
        if !is_known {
            self.findings.add(Check::History, format!("{fact:?} does not follow from the earlier events"));
        }
        self.findings.event += 1;
    }

    fn advance(&mut self, batch: u64, from: Outcome, to: Outcome) -> bool {
        self.batches
            .get_mut(&batch)
            .filter(|batch| batch.outcome == from)
            .map(|batch| batch.outcome = to)
            .is_some()
    }

    fn change(&mut self, message: Message, change: impl FnOnce(&mut Seen)) -> bool {
        let seen =
            self.batches.get_mut(&message.batch).and_then(|batch| batch.messages.get_mut(message.index));
        seen.filter(|seen| seen.is_delivered).map(change).is_some()
    }

    fn deliver(&mut self, message: Message, is_redelivered: bool) {
        let batch = self.batches.get_mut(&message.batch);
        let Some((outcome, seen)) =
            batch.and_then(|it| Some((it.outcome, it.messages.get_mut(message.index)?)))
        else {
            return self.findings.add(Check::C4, format!("{message} was delivered, and never sent"));
        };
        let is_repeated = std::mem::replace(&mut seen.is_delivered, true);
        self.repeated_count += usize::from(is_repeated);
        let is_exactly_once = self.promise == Promise::ExactlyOnce;
        let latest = self.latest.insert(message.index, message.batch);
        let (check, problem) = if outcome == Outcome::Aborted {
            (Check::C4, "although its commit was never asked for")
        } else if is_repeated && is_exactly_once {
            (Check::C2, "twice")
        } else if is_repeated && !is_redelivered {
            (Check::C2, "again, and not marked as redelivered")
        } else if seen.settled_on.is_some_and(|settled_on| settled_on < self.connection) {
            (Check::C2, "after its ack was committed")
        } else if is_exactly_once && latest > Some(message.batch) {
            (Check::C5, "after a later transaction")
        } else {
            return;
        };
        self.findings.add(check, format!("{message} was delivered {problem}"));
    }

    /// The first violations so far.
    pub fn violations(&self) -> &[Violation] {
        &self.findings.kept
    }

    /// The violations that there would be if the history ended here: the consumer still lacks these messages.
    pub fn missing(&self) -> Vec<Violation> {
        let mut findings =
            Findings { event: self.findings.event, at_us: self.findings.at_us, ..Findings::default() };
        for (&batch, Batch { outcome, messages }) in &self.batches {
            let Some(index) = messages.iter().position(|seen| !seen.is_acknowledged) else { continue };
            let message = Message { batch, index };
            if *outcome == Outcome::Committed {
                findings.add(Check::C3, format!("{message} is committed, and the consumer lacks it"));
            } else if self.promise == Promise::ExactlyOnce && messages.iter().any(|seen| seen.is_delivered) {
                findings
                    .add(Check::C5, format!("{message} is missing, and others of its transaction were read"));
            }
        }
        findings.kept
    }

    /// How much has been judged.
    pub fn counts(&self) -> Counts {
        let count = |outcome| self.batches.values().filter(|batch| batch.outcome == outcome).count();
        Counts {
            committed: count(Outcome::Committed),
            aborted: count(Outcome::Aborted),
            unknown: count(Outcome::Unknown),
            repeated: self.repeated_count,
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "message {} of batch {}", self.index, self.batch)
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { committed, aborted, unknown, repeated } = self;
        write!(f, "{committed} committed, {aborted} aborted, {unknown} unknown, {repeated} delivered again")
    }
}
