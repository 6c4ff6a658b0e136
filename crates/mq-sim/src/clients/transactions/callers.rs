//! Clients that make calls with idempotency keys, and the brokers that carry their [`Attempt`]s out.
//!
//! Clients repeat a call after a failure, while an attempt still runs, and long after its answer. Brokers lose replies, are
//! refused, stall and die. Each attempt sees its own number of partitions, as if some had been added.
//!
//! This file has the attempts whose key a coordinator keeps, `shared` lets some of them share a transaction, and
//! `in_partitions` has the others.

mod in_partitions;
mod judge;
mod shared;

use super::CallKind;
use crate::client_api::ClientRequest;
use crate::clients::{ClientIo, Clients};
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::{payload, sometimes};
use in_partitions::{Cluster, Walk};
pub(crate) use judge::Judge;
use judge::{Content, Place, Serial};
use mq_groups::client::attempt::{Append, Attempt, Call, Step, Writes, Written};
use mq_model::api::{self, Acks, Error, Outcome, Produce};
use mq_model::controller;
use mq_model::groups::keys::{Claim, KeyRequests, Settle, Settlement};
use mq_model::groups::{Action, Commit, FetchOffsets, PartitionOffset, Reply, Request, TransactionRequest};
use mq_model::image::Topic;
use mq_types::{ErrorReason, QuorumId};
use std::collections::{BTreeMap, VecDeque};

/// The topic of the calls. The other clients do not write to it or read it.
pub(crate) const CALLS: &str = "calls";
pub(super) const PARTITIONS_COUNT: u32 = 3;
/// For how long the coordinators of a run remember a key, in ms.
pub(crate) const KEY_WINDOW_MS: u64 = 20_000;
/// When after its first attempt a client gives a call up, in microseconds. A fast clock shortens the window by a fifth.
const PATIENCE_US: u64 = 15_000_000;
/// How many calls without an answer may be under way.
const OPEN_COUNT_MAX: usize = 3;
const STALL_US_MAX: u64 = 3_000_000;
/// While there are faults, one of so many requests is refused, or its reply is lost.
const MISHAP_ONE_IN: u64 = 16;

pub(crate) struct Callers {
    random: Random,
    /// By the number of each attempt.
    running: BTreeMap<u64, Running>,
    attempts_count: u64,
    /// The calls that are repeated, and when.
    repeats: Vec<(u64, Serial)>,
    /// What the next turn sends.
    outbox: Vec<Sent>,
    /// The settlements that ride on the next claim for their coordinator.
    unsent_settles: BTreeMap<QuorumId, Vec<Settle>>,
    cluster: Cluster,
    pub(crate) judge: Judge,
}

/// An attempt at a broker.
struct Running {
    /// The call, or the first of `members`.
    serial: Serial,
    /// Empty unless the attempt is that of a shared call.
    members: Vec<shared::Member>,
    attempt: Attempt,
    /// The next step, and when it is taken; `None`: requests are on their way.
    next: Option<(u64, Next)>,
    writing: Option<Writing>,
    /// Takes the place of `attempt`, unless the coordinator turns out to have the key.
    walk: Option<Walk>,
}

enum Next {
    Step(Step),
    Finished,
    /// The next round of [`Running::walk`].
    Round,
}

/// A [`Step::Write`] that is under way.
struct Writing {
    writes: Writes,
    /// The batches of each partition that have no outcome yet.
    waiting: Vec<VecDeque<Append>>,
    written: Written,
}

/// A request, with what it is for.
#[derive(Clone, Debug)]
pub(super) enum Sent {
    ProducerId {
        attempt: u64,
    },
    Ask {
        attempt: u64,
        request: Box<Request>,
    },
    /// The claim of this [`Sent::Ask`], as a part of [`KeyRequests`].
    Joined {
        attempt: u64,
        claim: Box<Request>,
    },
    Stage {
        attempt: u64,
        request: Box<Request>,
    },
    /// The first waiting batch of the partition with this index in [`Writing::waiting`].
    Batch {
        attempt: u64,
        list: usize,
    },
    /// A request of [`Running::walk`].
    OfWalk {
        attempt: u64,
        request: in_partitions::Request,
    },
    Last(Box<Request>),
    ReadOffset(Serial),
}

impl Callers {
    pub(super) fn new(config: &RunConfig) -> Callers {
        Callers {
            random: Random::new(config.seed, "callers"),
            running: BTreeMap::new(),
            attempts_count: 0,
            repeats: Vec::new(),
            outbox: Vec::new(),
            unsent_settles: BTreeMap::new(),
            cluster: Cluster::new(config),
            judge: Judge::default(),
        }
    }

    /// Whether all attempts have ended.
    pub(crate) fn are_idle(&self) -> bool {
        self.running.is_empty() && self.repeats.is_empty()
    }

    fn begin_call(&mut self, now_us: u64) {
        let content = Content {
            records_count: self.random.between(1..=4) as u32,
            is_atomic: self.random.one_in(2),
            has_offset: self.random.one_in(2),
            is_fenced: self.random.one_in(8),
        };
        let count = if content.may_share() { self.random.between(1..=shared::MEMBERS_COUNT_MAX) } else { 1 };
        for _ in 0..count {
            let serial = self.judge.add(content, None, now_us);
            self.repeats.push((now_us, serial));
        }
    }

    fn begin_attempt(&mut self, serial: Serial, topic: &Topic, now_us: u64) {
        let call = self.judge.begin_attempt(serial);
        let partition_count = self.random.between(1..=PARTITIONS_COUNT.into()) as u32;
        let offsets = vec![PartitionOffset {
            partition: super::writer::key_of(topic, 0),
            offset: 1,
            ..Default::default()
        }];
        let member = if call.content.is_fenced { "gone" } else { "" }.to_owned();
        let commit = Commit { group: judge::group(serial), member, offsets, ..Commit::default() };

        let key = self.judge.key(serial);
        let uses_partitions = !call.content.is_atomic && self.cluster.seems_raised();
        let plan = call.content.plan(topic, partition_count);
        let (attempt, step) = Attempt::begin(Call {
            key,
            digest: serial as u64,
            former_digest: None,
            plan: if uses_partitions { Err(overloaded()) } else { Ok(plan) },
            is_atomic: call.content.is_atomic,
            commit: call.content.commits().then_some(commit),
            members: Vec::new(),
        });
        self.attempts_count += 1;
        let (next, walk) = if uses_partitions {
            (Next::Round, Some(Walk::new(key, serial, call.content, step, &mut self.cluster)))
        } else {
            (Next::Step(step), None)
        };
        let next = Some((now_us, next));
        self.running.insert(
            self.attempts_count,
            Running { serial, members: Vec::new(), attempt, next, writing: None, walk },
        );
    }

    /// A broker that dies sends nothing more. One whose client has gone sends the last request.
    fn end_attempt(&mut self, number: u64) -> Running {
        let mut running = self.running.remove(&number).expect("the attempt runs");
        if let Some(request) = running.attempt.last_request().filter(|_| !self.random.one_in(4)) {
            self.outbox.push(Sent::Last(Box::new(request)));
        }
        running
    }

    /// Lets clients lose their patience and brokers die.
    fn upset(&mut self, now_us: u64) {
        for number in Vec::from_iter(self.running.keys().copied()) {
            let repeats = self.running[&number].serials().into_iter().map(|serial| (now_us, serial));
            match self.random.below(100) {
                0 => self.repeats.extend(repeats.take(1)),
                1 => {
                    self.end_attempt(number);
                    self.repeats.extend(repeats);
                }
                _ => {}
            }
        }
    }

    /// Ends the attempts whose key may have expired, and begins those that are due.
    fn begin_due(&mut self, topic: &Topic, now_us: u64) {
        let is_over = |judge: &Judge, serial| now_us >= judge.key_used_at_us(serial) + PATIENCE_US;
        self.running.retain(|_, running| !running.serials().into_iter().any(|it| is_over(&self.judge, it)));

        let due = Vec::from_iter(self.repeats.extract_if(.., |(at_us, _)| *at_us <= now_us));
        let mut sharing = Vec::new();
        for (_, serial) in due {
            let running_count = self.running.values().filter(|it| it.serials().contains(&serial)).count();
            if is_over(&self.judge, serial) || running_count >= 2 {
                continue;
            }
            if self.judge.content(serial).may_share() && self.cluster.seems_raised() {
                sharing.push(serial);
            } else {
                self.begin_attempt(serial, topic, now_us);
            }
        }
        self.begin_sharing(sharing, topic, now_us);
    }

    fn open_count(&self) -> usize {
        let all =
            self.running.values().map(|running| running.serial).chain(self.repeats.iter().map(|it| it.1));
        all.filter(|serial| !self.judge.is_answered(*serial)).count()
    }

    /// Takes a step of an attempt, except for the end of a transaction.
    fn take_step(&mut self, number: u64, step: Step, now_us: u64) {
        match step {
            Step::NewProducerId => self.outbox.push(Sent::ProducerId { attempt: number }),
            Step::Ask(claim) if joinable_claim(&claim).is_some() => {
                self.outbox.push(Sent::Joined { attempt: number, claim });
            }
            Step::Ask(request) => self.outbox.push(Sent::Ask { attempt: number, request }),
            Step::Write(writes) => {
                let stage = writes
                    .stage
                    .clone()
                    .map(|request| Sent::Stage { attempt: number, request: Box::new(request) });
                let batches = (0..writes.partitions.len()).map(|list| Sent::Batch { attempt: number, list });
                self.outbox.extend(batches.chain(stage));

                let waiting = writes.partitions.iter().cloned().map(VecDeque::from).collect();
                let writing = Writing { writes: *writes, waiting, written: Written::default() };
                self.running.get_mut(&number).expect("the attempt runs").writing = Some(writing);
            }
            Step::Finish(_) => unreachable!("the caller ends transactions"),
            Step::Respond(answer) if !self.running[&number].members.is_empty() => {
                self.respond_to_members(number, &answer, now_us);
            }
            Step::Respond(answer) => {
                let content = self.judge.content(self.running[&number].serial);
                self.respond(number, answer.map(|stored| content.places_in(&stored.plan)), now_us);
            }
        }
    }

    fn respond(&mut self, number: u64, answer: Result<BTreeMap<u32, Place>, Error>, now_us: u64) {
        let serial = self.end_attempt(number).serial;
        self.follow_answer(serial, answer.as_ref().err(), now_us);
        self.judge.answered(serial, answer);
    }

    fn begin_round(&mut self, number: u64, now_us: u64) {
        let running = self.running.get_mut(&number).expect("the attempt runs");
        let requests = running.walk.as_mut().expect("only a walk has rounds").next_round(&mut self.cluster);
        if requests.is_empty() {
            let answer = running.walk.take().expect("it has just ended").finish();
            return self.respond(number, answer, now_us);
        }
        self.outbox.extend(requests.into_iter().map(|request| Sent::OfWalk { attempt: number, request }));
    }

    fn follow_answer(&mut self, serial: Serial, error: Option<&Error>, now_us: u64) {
        let later_us = now_us + self.random.scaled(10_000..=PATIENCE_US);
        match error.map(Error::reason) {
            Some(reason) if reason.is_transient() && !self.random.one_in(10) => {
                self.repeats.push((now_us, serial));
            }
            Some(_) => {}
            None if self.random.one_in(4) => self.repeats.push((later_us, serial)),
            None if self.random.one_in(16) => {
                let other = self.judge.add(self.judge.content(serial), Some(serial), now_us);
                self.repeats.push((later_us, other));
            }
            None => {}
        }
    }

    /// Takes the outcome of a request. The broker's router sends it on if it has met no leader.
    pub(super) fn answered(&mut self, sent: Sent, mut outcome: Outcome, has_faults: bool, now_us: u64) {
        if let Sent::Joined { attempt, claim } = sent {
            let alone = Sent::Ask { attempt, request: claim };
            return match outcome.ok().and_then(joined_status) {
                Some(status) => self.answered(alone, Ok(api::Reply::Group(status)), has_faults, now_us),
                None => self.outbox.push(alone),
            };
        }

        let reason = outcome.as_ref().err().map(Error::reason);
        let has_met_no_leader = matches!(reason, Some(ErrorReason::NotLeader | ErrorReason::NoLeader));
        if has_met_no_leader && !self.random.one_in(4) {
            self.outbox.push(sent);
            return;
        }
        if has_faults && self.random.one_in(MISHAP_ONE_IN) {
            outcome = Err(Error::OutcomeUnknown { why: "the reply was lost" });
        }

        let number = match sent {
            Sent::Last(_) => return,
            Sent::ReadOffset(serial) => return self.judge.offset_read(serial, outcome),
            Sent::ProducerId { attempt }
            | Sent::Ask { attempt, .. }
            | Sent::Joined { attempt, .. }
            | Sent::Stage { attempt, .. }
            | Sent::OfWalk { attempt, .. }
            | Sent::Batch { attempt, .. } => attempt,
        };
        let Some(running) = self.running.get_mut(&number) else { return };
        let next = match sent {
            Sent::ProducerId { .. } => {
                Some(Next::Step(running.attempt.producer_id_given(outcome.map(last_id))))
            }
            Sent::Ask { .. } => {
                Some(Next::Step(running.attempt.coordinator_replied(outcome.map(group_reply))))
            }
            Sent::OfWalk { request, .. } => {
                let walk = running.walk.as_mut().expect("the walk waits for its requests");
                walk.answered(&request, outcome, &mut self.cluster)
            }
            _ => running.note_write(sent, outcome, &mut self.outbox).map(Next::Step),
        };

        let stall_us = if has_faults && self.random.one_in(50) { self.random.below(STALL_US_MAX) } else { 0 };
        running.next = next.map(|next| (now_us + stall_us, next));
    }
}

impl Running {
    fn serials(&self) -> Vec<Serial> {
        std::iter::once(self.serial).chain(self.members.iter().skip(1).map(|member| member.serial)).collect()
    }

    /// Returns the next step when all writes have their outcome.
    fn note_write(&mut self, sent: Sent, outcome: Outcome, outbox: &mut Vec<Sent>) -> Option<Step> {
        let writing = self.writing.as_mut().expect("the attempt writes");
        if let Sent::Batch { list, .. } = sent {
            let waiting = &mut writing.waiting[list];
            let append = waiting.pop_front().expect("the batch was sent");
            if outcome.is_err() {
                waiting.clear();
            } else if !waiting.is_empty() {
                outbox.push(sent);
            }
            writing.written.batches.push((append.batch, outcome.map(|reply| base_offset(&reply))));
        } else {
            writing.written.staged = Some(outcome.map(group_reply));
        }

        let is_staging = writing.writes.stage.is_some() && writing.written.staged.is_none();
        if is_staging || writing.waiting.iter().any(|waiting| !waiting.is_empty()) {
            return None;
        }
        Some(self.attempt.written(self.writing.take()?.written))
    }
}

impl Clients {
    pub(super) fn run_callers(&mut self, topic: &Topic, io: &mut ClientIo<'_>) {
        let now_us = io.context.now_us();
        let has_faults = self.healed_at_us.is_none();
        let has_stopped = self.transactions.has_stopped;

        let callers = &mut self.transactions.callers;
        if !has_stopped && callers.open_count() < OPEN_COUNT_MAX && callers.random.one_in(3) {
            callers.begin_call(now_us);
        }
        callers.cluster.advance(&io.context.newest_image, has_faults, now_us);
        if has_faults {
            callers.upset(now_us);
        }
        if has_stopped {
            callers.repeats.clear();
        }
        callers.begin_due(topic, now_us);
        callers.outbox.extend(callers.judge.offsets_to_read().into_iter().map(Sent::ReadOffset));

        self.take_callers_steps(now_us);
        for sent in std::mem::take(&mut self.transactions.callers.outbox) {
            let callers = &mut self.transactions.callers;
            if has_faults && callers.random.one_in(MISHAP_ONE_IN) {
                callers.answered(sent, Err(overloaded()), false, now_us);
            } else if let Some(request) = self.request_of_caller(&sent, topic) {
                self.call_for_transaction(CallKind::Caller(sent), request, io);
            }
        }
    }

    fn take_callers_steps(&mut self, now_us: u64) {
        let all = &mut self.transactions;
        for number in Vec::from_iter(all.callers.running.keys().copied()) {
            let running = all.callers.running.get_mut(&number).expect("an attempt ends only by its own step");
            let step = match running.next.take_if(|(at_us, _)| *at_us <= now_us) {
                Some((_, Next::Step(step))) => step,
                Some((_, Next::Finished)) => running.attempt.finished(Ok(())),
                Some((_, Next::Round)) => {
                    all.callers.begin_round(number, now_us);
                    continue;
                }
                None => continue,
            };

            if let Step::Finish(ending) = step {
                running.next = Some((now_us + 3 * super::TURN_US, Next::Finished));
                all.take_ending(&ending, now_us);
            } else {
                all.callers.take_step(number, step, now_us);
            }
        }
    }

    /// `None`: the attempt has ended meanwhile, or the request waits for another.
    fn request_of_caller(&mut self, sent: &Sent, topic: &Topic) -> Option<(QuorumId, ClientRequest)> {
        let request = match sent {
            Sent::ProducerId { .. } => {
                let request = Box::new(controller::Request::AllocateProducerIds);
                return Some((QuorumId::CONTROLLER, ClientRequest::Controller(request)));
            }
            Sent::Batch { attempt, list } => return self.batch_of_caller(*attempt, *list, topic),
            Sent::OfWalk { attempt, request } => {
                let walk = self.transactions.callers.running.get(attempt)?.walk.as_ref()?;
                match request {
                    in_partitions::Request::Close => walk.closing_claim(),
                    in_partitions::Request::OfPart(request) => {
                        return Some(walk.to_partition(request, topic));
                    }
                }
            }
            Sent::Joined { claim, .. } => return Some(self.joined_request(claim)),
            Sent::Last(request) if self.keep_settle(request) => return None,
            Sent::ReadOffset(serial) => Request::FetchOffsets(FetchOffsets {
                group: judge::group(*serial),
                ..FetchOffsets::default()
            }),
            Sent::Ask { request, .. } | Sent::Stage { request, .. } | Sent::Last(request) => {
                Request::clone(request)
            }
        };

        if let Request::Transaction(asked) = &request
            && let Some(Action::Settle(settle)) = &asked.action
        {
            match settle.settlement() {
                Settlement::Commit => {
                    self.transactions
                        .books
                        .commit_asked(vec![(settle.producer.id, settle.producer.number_of_call())]);
                }
                Settlement::Refused => sometimes!("a call with a key gave up its producer"),
                _ => {}
            }
        }
        Some(self.to_coordinator(request))
    }

    /// Returns whether the request is a settlement that rides on the next claim. The others have waited in vain.
    fn keep_settle(&mut self, request: &Request) -> bool {
        let Request::Transaction(TransactionRequest { action: Some(Action::Settle(settle)), .. }) = request
        else {
            return false;
        };
        let (quorum, _) = self.to_coordinator(request.clone());
        let callers = &mut self.transactions.callers;
        let is_kept = settle.can_be_joined() && callers.random.one_in(2);
        if is_kept {
            callers.unsent_settles.entry(quorum).or_default().push(settle.clone());
        }
        is_kept
    }

    fn joined_request(&mut self, claim: &Request) -> (QuorumId, ClientRequest) {
        let (quorum, _) = self.to_coordinator(claim.clone());
        let settles = self.transactions.callers.unsent_settles.remove(&quorum).unwrap_or_default();
        let claims = Vec::from_iter(joinable_claim(claim).cloned());
        let request = Box::new(Action::Keys(KeyRequests { settles, claims }).on(""));
        (quorum, ClientRequest::Group { quorum, request })
    }

    fn batch_of_caller(&self, attempt: u64, list: usize, topic: &Topic) -> Option<(QuorumId, ClientRequest)> {
        let callers = &self.transactions.callers;
        let running = callers.running.get(&attempt)?;
        let Writing { writes, waiting, .. } = running.writing.as_ref()?;
        let append = waiting[list].front()?;

        let partition = writes.plan.batches[append.batch].partition;
        let values = if running.members.is_empty() {
            let record = callers.judge.content(running.serial).records_in(&writes.plan)[append.batch];
            vec![judge::value(running.serial, record)]
        } else {
            running.members.iter().flat_map(|member| member.values_for(partition, &callers.judge)).collect()
        };
        let batch = payload::of_call(Some(append.identity), writes.transaction, &values);
        let quorum = topic.partitions[partition as usize].quorum;
        Some((
            quorum,
            ClientRequest::Produce(Produce {
                quorum,
                batch,
                acks: Acks::Majority,
                expected_next_offset: None,
            }),
        ))
    }
}

fn overloaded() -> Error {
    Error::Overloaded { problem: "the broker is full".to_owned(), retry_after_ms: 0 }
}

fn joinable_claim(request: &Request) -> Option<&Claim> {
    let Request::Transaction(TransactionRequest { action: Some(Action::Claim(claim)), .. }) = request else {
        return None;
    };
    claim.can_be_joined().then_some(claim)
}

/// The reply to the only claim of [`KeyRequests`]; `None`: it was refused.
fn joined_status(reply: api::Reply) -> Option<Reply> {
    let Reply::Keys(mut statuses) = group_reply(reply) else { panic!("the reply is not about keys") };
    assert_eq!(statuses.outcomes.len(), 1, "each claim has one outcome");
    statuses.outcomes.remove(0).status.map(|status| Reply::Key(Box::new(status)))
}

fn last_id(reply: api::Reply) -> i64 {
    let api::Reply::Controller(controller::Reply::ProducerIds(ids)) = reply else {
        panic!("{reply:?} has no ids")
    };
    ids.end - 1
}

fn group_reply(reply: api::Reply) -> Reply {
    let api::Reply::Group(reply) = reply else { panic!("{reply:?} is not from a coordinator") };
    reply
}

fn base_offset(reply: &api::Reply) -> mq_types::Offset {
    let api::Reply::Produced(produced) = reply else { panic!("{reply:?} is no reply to a batch") };
    produced.base_offset.expect("a majority has acknowledged")
}
