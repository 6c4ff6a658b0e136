//! What the simulator seldom reaches: partitions that have forgotten a producer, and tickets.

use super::*;
use mq_model::groups::keys::{PlannedBatch, Route};

const FORGOTTEN: Error = Error::UnknownProducer { producer_id: 7 };

/// A call with one batch, which has the producer 7.
fn known(is_repeated: bool) -> KeyedCall {
    let batch = PlannedBatch { record_count: 1, ..PlannedBatch::default() };
    let plan = Plan { routes: vec![Route::default()], batches: vec![batch] };
    KeyedCall { plan, producer: Some(Producer { id: 7, epoch: 0 }), is_repeated, ..KeyedCall::default() }
}

fn status(call: Option<KeyedCall>) -> Result<Reply, Error> {
    Ok(Reply::Key(Box::new(KeyStatus { call, ending: None, is_drained: false })))
}

/// An attempt that has claimed its key, and is to write.
fn writing(call: KeyedCall, commit: Option<Commit>) -> Attempt {
    let plan = Ok(call.plan.clone());
    let (mut attempt, _) = Attempt::begin(Call {
        key: call.key,
        digest: 0,
        former_digest: None,
        plan,
        is_atomic: commit.is_some(),
        commit,
        members: Vec::new(),
    });
    assert!(matches!(attempt.coordinator_replied(status(Some(call))), Step::Write(_)));
    attempt
}

fn action(request: Request) -> Action {
    let Request::Transaction(asked) = request else { panic!("{request:?}") };
    asked.action.expect("it has one")
}

fn asked(step: Step) -> Action {
    let Step::Ask(request) = step else { panic!("{step:?}") };
    action(*request)
}

#[test]
fn the_only_attempt_goes_on_with_a_new_producer_if_a_partition_refuses_its_own() {
    let mut attempt = writing(known(false), None);
    let step = attempt.written(Written { batches: vec![(0, Err(FORGOTTEN))], staged: None });
    assert!(matches!(asked(step), Action::Settle(it) if it.settlement() == Settlement::ProducerRefused));

    assert!(matches!(attempt.coordinator_replied(status(None)), Step::NewProducerId));
    assert!(
        matches!(asked(attempt.producer_id_given(Ok(8))), Action::Claim(it) if it.producer_id == Some(8))
    );
}

#[test]
fn a_repeat_does_not_guess_what_a_partition_has_forgotten() {
    let mut attempt = writing(known(true), None);
    attempt.written(Written { batches: vec![(0, Err(FORGOTTEN))], staged: None });

    let step = attempt.coordinator_replied(status(Some(known(true))));
    assert!(matches!(step, Step::Respond(Err(Error::AttemptForgotten))), "{step:?}");
}

#[test]
fn offsets_are_staged_with_a_ticket_only_after_another_claim() {
    let mut attempt = writing(known(false), Some(Commit::default()));
    let step =
        attempt.written(Written { batches: vec![(0, Ok(Offset(3)))], staged: Some(Ok(Reply::Ticket(42))) });
    assert!(matches!(asked(step), Action::Claim(_)));

    let Step::Write(writes) = attempt.coordinator_replied(status(Some(known(true)))) else {
        panic!("it writes")
    };
    let stage = action(writes.stage.expect("the call has offsets"));
    assert!(matches!(stage, Action::StageOffsets(it) if it.ticket == Some(42)));
}

#[test]
fn an_atomic_attempt_that_is_dropped_aborts_unless_it_has_asked_to_commit() {
    let last = |attempt: &mut Attempt| match attempt.last_request().map(action) {
        Some(Action::Settle(settle)) => settle.settlement(),
        other => panic!("{other:?}"),
    };

    let mut attempt = writing(known(false), Some(Commit::default()));
    assert_eq!(last(&mut attempt), Settlement::Abort);
    attempt.written(Written { batches: vec![(0, Ok(Offset(3)))], staged: Some(Ok(Reply::Done(()))) });
    assert_eq!(last(&mut attempt), Settlement::Commit);
}
