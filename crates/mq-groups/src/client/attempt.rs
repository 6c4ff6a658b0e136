//! One attempt of a call whose key a coordinator keeps, which from level 16 is an atomic one: claims the key, writes what is
//! missing, and settles the call.
//!
//! The shell carries out one [`Step`] at a time, and reports its outcome. It may stop anywhere: the next attempt, at any
//! broker, goes on from what the coordinator and the partitions have. `leader/keys` has the coordinator's side.

use mq_model::api::{Error, NO_LEADER_RETRY_MS, RETRY_SOON_MS};
use mq_model::groups::keys::{Claim, KeyId, KeyStatus, KeyedCall, Plan, Settle, Settlement};
use mq_model::groups::{Action, Commit, Ending, Participants, Producer, Reply, Request, StageOffsets};
use mq_types::batch::ProducerIdentity;
use mq_types::{ErrorReason, Offset, planted};

/// How often an attempt claims its key. It may need a producer id, a ticket, and the end of an earlier transaction.
const CLAIMS_MAX_COUNT: usize = 6;

/// A call, as its client has sent it.
#[derive(Clone, Debug)]
pub struct Call {
    /// The idempotency key.
    pub key: KeyId,
    /// See [`Claim::digest`].
    pub digest: u64,
    /// See [`Claim::former_digest`].
    pub former_digest: Option<u64>,
    /// Where the records would go now, or why they cannot. Neither counts if an earlier attempt has stored its plan.
    pub plan: Result<Plan, Error>,
    /// Whether the call is all or nothing.
    pub is_atomic: bool,
    /// The offsets that an atomic call commits.
    pub commit: Option<Commit>,
    /// See [`Claim::members`].
    pub members: Vec<KeyedCall>,
}

/// What the shell does next.
#[derive(Debug)]
pub enum Step {
    /// Get an id that was never given out, for [`Attempt::producer_id_given`].
    NewProducerId,
    /// Send this to the key's coordinator, for [`Attempt::coordinator_replied`].
    Ask(Box<Request>),
    /// Carry out all of this at once, for [`Attempt::written`].
    Write(Box<Writes>),
    /// Run a [`Finisher`](super::finisher::Finisher), for [`Attempt::finished`].
    Finish(Ending),
    /// Answer the client. Then send [`Attempt::last_request`].
    Respond(Result<Stored, Error>),
}

/// The writes of an attempt.
#[derive(Debug)]
pub struct Writes {
    /// The plan that holds for all attempts.
    pub plan: Plan,
    /// The number of the transaction; `None`: the call is not atomic.
    pub transaction: Option<i32>,
    /// The batches for each partition. Each is sent when the one before it is acknowledged.
    pub partitions: Vec<Vec<Append>>,
    /// A request for the coordinator of the call's group.
    pub stage: Option<Request>,
}

/// A batch to append.
#[derive(Clone, Copy, Debug)]
pub struct Append {
    /// An index in [`Plan::batches`].
    pub batch: usize,
    /// The fields of its header.
    pub identity: ProducerIdentity,
}

/// The outcome of [`Writes`].
#[derive(Debug, Default)]
pub struct Written {
    /// By [`Append::batch`], without the batches that were not sent.
    pub batches: Vec<(usize, Result<Offset, Error>)>,
    /// The reply to [`Writes::stage`].
    pub staged: Option<Result<Reply, Error>>,
}

impl Written {
    /// The outcome of writes of which none was sent.
    pub fn refused(writes: &Writes, error: &Error) -> Written {
        let first_batches = writes.partitions.iter().map(|appends| (appends[0].batch, Err(error.clone())));
        Written {
            batches: first_batches.collect(),
            staged: writes.stage.as_ref().map(|_| Err(error.clone())),
        }
    }
}

/// The answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The plan, in which each batch has its offset.
    pub plan: Plan,
    /// Whether the coordinator knew the key when this attempt began.
    pub is_repeat: bool,
}

/// What the request to the coordinator is about.
#[derive(Debug)]
enum Asked {
    Claim,
    Commit,
    /// The attempt gives up its producer after this error.
    Failure(Error),
    /// The attempt gives up its producer, and goes on with a new one.
    Renewal,
}

/// One attempt of a call.
#[derive(Debug)]
pub struct Attempt {
    call: Call,
    claims_count: usize,
    asked: Asked,
    /// The call as it was last claimed, with the offsets that have been acknowledged since.
    claimed: Option<KeyedCall>,
    is_repeat: Option<bool>,
    ticket: i64,
    /// What follows the [`Step::Finish`] that is under way; `None`: another claim, if the transaction has ended.
    after_finish: Option<Step>,
    last_request: Option<Request>,
}

impl Attempt {
    /// An attempt with its first step.
    pub fn begin(call: Call) -> (Attempt, Step) {
        let mut attempt = Attempt {
            call,
            claims_count: 0,
            asked: Asked::Claim,
            claimed: None,
            is_repeat: None,
            ticket: 0,
            after_finish: None,
            last_request: None,
        };
        let step = attempt.claim(None);
        (attempt, step)
    }

    /// What to send to the key's coordinator when the attempt is over, or is dropped because its client has gone. Nothing
    /// but time and memory is lost without it. If the reply has an ending, finish that.
    pub fn last_request(&mut self) -> Option<Request> {
        self.last_request.take()
    }

    /// Takes the outcome of [`Step::NewProducerId`].
    pub fn producer_id_given(&mut self, id: Result<i64, Error>) -> Step {
        match id {
            Ok(id) => self.claim(Some(id)),
            Err(error) => Step::Respond(Err(error)),
        }
    }

    fn claim(&mut self, producer_id: Option<i64>) -> Step {
        self.claims_count += 1;
        if self.claims_count > CLAIMS_MAX_COUNT {
            return try_again(
                "the call is blocked by other attempts with this key, or by partitions that reject its producers",
            );
        }

        let Call { key, digest, former_digest, .. } = self.call;
        let plan = self.call.plan.as_ref().ok().cloned();
        let participants = plan.as_ref().filter(|_| self.call.is_atomic).map(|plan| self.participants(plan));
        let members = self.call.members.clone();
        let claim = Claim {
            key,
            digest,
            plan,
            participants,
            producer_id,
            former_digest,
            closes_table: false,
            members,
        };

        self.asked = Asked::Claim;
        Step::Ask(Box::new(Action::Claim(Box::new(claim)).on(&key.name())))
    }

    fn participants(&self, plan: &Plan) -> Participants {
        let mut partitions = Vec::from_iter(plan.batches.iter().map(|batch| plan.partition_of(batch)));
        partitions.dedup();
        let groups = self.call.commit.iter().map(|commit| commit.group.clone()).collect();
        Participants { partitions, groups }
    }

    /// Takes the outcome of [`Step::Ask`].
    pub fn coordinator_replied(&mut self, reply: Result<Reply, Error>) -> Step {
        let asked = std::mem::replace(&mut self.asked, Asked::Claim);
        let KeyStatus { call, ending, .. } = match (reply, &asked) {
            (Ok(Reply::Key(status)), _) => *status,
            (Ok(_), _) => return Step::Respond(Err(Error::WRONG_REPLY)),
            (Err(_), Asked::Failure(error)) => return self.fail(error.clone()),
            (Err(error), Asked::Claim) if self.claimed.is_none() => {
                return Step::Respond(Err(without_effect(error)));
            }
            (Err(error), _) => return self.fail(error),
        };

        // After an abort, the key may be that of other records by now.
        let is_own = |digest| digest == self.call.digest || Some(digest) == self.call.former_digest;
        let call = call.filter(|call| matches!(asked, Asked::Claim) || is_own(call.digest));
        if let Some(call) = &call {
            let is_known = call.is_complete || call.is_repeated || call.plan.stored_count() > 0;
            self.is_repeat.get_or_insert(is_known);
        }

        let step = match (call, asked) {
            (Some(call), _) if call.is_complete => self.respond(call.plan),
            (_, Asked::Claim) if ending.is_some() => return self.finish(ending, None),
            (call, Asked::Claim) => return self.follow_claim(call),
            (_, Asked::Commit) if planted!("refused_commit_is_acknowledged") => {
                self.respond(self.claimed().plan.clone())
            }
            (_, Asked::Commit) => try_again("the call's transaction was aborted, so nothing is stored"),
            (_, Asked::Failure(error)) if self.call.is_atomic => Step::Respond(Err(without_effect(error))),
            (_, Asked::Failure(error)) => self.fail(error),
            (Some(call), Asked::Renewal)
                if !self.call.is_atomic && call.producer == self.claimed().producer =>
            {
                Step::Respond(Err(Error::AttemptForgotten))
            }
            (_, Asked::Renewal) => Step::NewProducerId,
        };
        self.finish(ending, Some(step))
    }

    fn follow_claim(&mut self, call: Option<KeyedCall>) -> Step {
        match (call, &self.call.plan) {
            (None, Err(error)) => Step::Respond(Err(error.clone())),
            (Some(call @ KeyedCall { producer: Some(producer), .. }), _) => {
                let writes = self.writes(&call.plan, producer);
                self.claimed = Some(call);
                // An open transaction would hold readers back until its timeout.
                self.last_request = self.call.is_atomic.then(|| self.settlement(Settlement::Abort));
                Step::Write(Box::new(writes))
            }
            _ => Step::NewProducerId,
        }
    }

    /// The batches that are not known to be stored. Under each producer, those of a partition begin at sequence 0.
    fn writes(&self, plan: &Plan, producer: Producer) -> Writes {
        let first = ProducerIdentity { id: producer.id, epoch: producer.epoch as i16, base_sequence: 0 };
        let mut partitions = Vec::<Vec<Append>>::new();
        let mut previous = None;
        let mut identity = first;
        for (index, batch) in plan.batches.iter().enumerate().filter(|(_, batch)| batch.base_offset.is_none())
        {
            let partition = (batch.route, batch.partition);
            if previous.replace(partition) != Some(partition) {
                partitions.push(Vec::new());
                identity = first;
            }
            partitions.last_mut().expect("the partition has a list").push(Append { batch: index, identity });
            identity = identity.after(batch.record_count);
        }

        let number = producer.number_of_call();
        let stage = self.call.commit.as_ref().map(|commit| {
            let ticket = Some(self.ticket);
            let stage = StageOffsets { commit: commit.clone(), producer_id: producer.id, number, ticket };
            Action::StageOffsets(stage).on(&commit.group)
        });
        Writes { plan: plan.clone(), transaction: self.call.is_atomic.then_some(number), partitions, stage }
    }

    /// Takes the outcome of [`Step::Write`].
    pub fn written(&mut self, Written { batches, staged }: Written) -> Step {
        let plan = &mut self.claimed.as_mut().expect("writes follow a claim").plan;
        let mut errors = Vec::new();
        for (index, outcome) in batches {
            match outcome {
                Ok(offset) => plan.batches[index].base_offset = Some(offset.0),
                Err(error) => errors.push(error),
            }
        }
        assert!(
            !errors.is_empty() || plan.stored_count() == plan.batches.len(),
            "only a failure ends the writes"
        );

        if self.call.is_atomic { self.decide(errors, staged) } else { self.conclude(errors) }
    }

    /// Commits or aborts the transaction of an atomic call.
    fn decide(&mut self, errors: Vec<Error>, staged: Option<Result<Reply, Error>>) -> Step {
        match (staged, worst(errors)) {
            (Some(Err(error)), _) if error.reason() == ErrorReason::TransactionNotOpen => {
                self.settle(Settlement::Abort, Asked::Renewal)
            }
            (Some(Err(error)), _) if !planted!("fenced_member_commits_its_records") => {
                self.settle(Settlement::Abort, Asked::Failure(self.as_fenced(error)))
            }
            (_, Some(error)) if is_about_producer(&error) => self.settle(Settlement::Abort, Asked::Renewal),
            (_, Some(error)) => self.settle(Settlement::Abort, Asked::Failure(error)),
            // The next claim confirms that the transaction is still open.
            (Some(Ok(Reply::Ticket(ticket))), None) => {
                self.ticket = ticket;
                self.claim(None)
            }
            (_, None) => self.settle(Settlement::Commit, Asked::Commit),
        }
    }

    /// A member that its group has removed is fenced like one that has lost a partition. By its gRPC code, UNKNOWN_MEMBER
    /// would look like a mistyped topic, at which a client gives up.
    fn as_fenced(&self, error: Error) -> Error {
        match &self.call.commit {
            Some(commit) if error.reason() == ErrorReason::UnknownMember => Error::FencedMember {
                member: commit.member.clone(),
                current_epoch: commit.epoch,
                problem: "is no longer in its group; nothing is stored".to_owned(),
            },
            _ => error,
        }
    }

    /// Ends the writes of a call that is not atomic.
    fn conclude(&mut self, errors: Vec<Error>) -> Step {
        let unknown = errors.iter().find(|error| error.reason() == ErrorReason::OutcomeUnknown);
        if let Some(error) = unknown.filter(|_| !planted!("unknown_outcome_frees_the_key")) {
            return Step::Respond(Err(error.clone()));
        }

        match worst(errors) {
            Some(error) if is_about_producer(&error) => {
                self.settle(Settlement::ProducerRefused, Asked::Renewal)
            }
            Some(error) => self.settle(Settlement::Refused, Asked::Failure(error)),
            // The answer need not wait for the coordinator: until then, the partitions give a repeat the same offsets.
            None => {
                self.last_request = Some(self.settlement(Settlement::Stored));
                self.respond(self.claimed().plan.clone())
            }
        }
    }

    fn settle(&mut self, settlement: Settlement, asked: Asked) -> Step {
        let request = self.settlement(settlement);
        self.asked = asked;
        self.last_request = self.call.is_atomic.then(|| request.clone());
        Step::Ask(Box::new(request))
    }

    fn settlement(&self, settlement: Settlement) -> Request {
        let KeyedCall { key, producer, plan, .. } = self.claimed();
        let producer = producer.expect("only a call with a producer is written");
        let settle =
            Settle { key: *key, producer, settlement: settlement.into(), batches: plan.batches.clone() };
        Action::Settle(settle).on(&key.name())
    }

    fn finish(&mut self, ending: Option<Ending>, then: Option<Step>) -> Step {
        self.after_finish = then;
        match ending {
            Some(ending) => Step::Finish(ending),
            None => self.finished(Ok(())),
        }
    }

    /// Whether the call is committed, so that the [`Step::Finish`] under way is followed by its offsets, whatever its outcome.
    pub fn is_stored(&self) -> bool {
        matches!(self.after_finish, Some(Step::Respond(Ok(_))))
    }

    /// Takes the outcome of [`Step::Finish`]. A decision holds even if markers are missing.
    pub fn finished(&mut self, outcome: Result<(), Error>) -> Step {
        self.last_request = None;
        match (self.after_finish.take(), outcome) {
            (Some(step), _) => step,
            (None, Ok(())) => self.claim(None),
            (None, Err(error)) => {
                try_again(&format!("an earlier attempt with this key is still ending ({error})"))
            }
        }
    }

    fn claimed(&self) -> &KeyedCall {
        self.claimed.as_ref().expect("the key is claimed")
    }

    fn respond(&self, plan: Plan) -> Step {
        Step::Respond(Ok(Stored { plan, is_repeat: self.is_repeat == Some(true) }))
    }

    /// Ends the attempt with an error that is true of what it has written.
    fn fail(&mut self, error: Error) -> Step {
        let plan = &self.claimed().plan;
        let stored_count = plan.stored_count();
        if !self.call.is_atomic && stored_count > 0 {
            let batch_count = plan.batches.len();
            return Step::Respond(Err(Error::PartlyStored {
                stored_count,
                batch_count,
                cause: Box::new(error),
            }));
        }

        // A client that is told of a refusal must not find the call committed by the same attempt.
        if self.call.is_atomic && error.reason() != ErrorReason::OutcomeUnknown {
            self.last_request = Some(self.settlement(Settlement::Abort));
        }
        Step::Respond(Err(error))
    }
}

/// Whether a partition refuses a batch only because of its producer, so that another one may succeed.
fn is_about_producer(error: &Error) -> bool {
    use ErrorReason::{
        DuplicateSequence, FencedEpoch, OutOfOrderSequence, TransactionNotOpen, UnknownProducer,
    };
    matches!(
        error.reason(),
        UnknownProducer | FencedEpoch | OutOfOrderSequence | DuplicateSequence | TransactionNotOpen
    )
}

/// An error that will not pass, if there is one: the client need not try again then.
fn worst(errors: Vec<Error>) -> Option<Error> {
    errors.into_iter().min_by_key(|error| error.reason().is_transient() || is_about_producer(error))
}

/// The error for an attempt that has certainly stored no record.
fn without_effect(error: Error) -> Error {
    if error.reason() == ErrorReason::OutcomeUnknown {
        return Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS };
    }
    error
}

fn try_again(problem: &str) -> Step {
    Step::Respond(Err(Error::Overloaded { problem: problem.to_owned(), retry_after_ms: RETRY_SOON_MS }))
}

#[cfg(test)]
mod tests;
