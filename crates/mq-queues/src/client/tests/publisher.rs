//! The publisher and the passing on of dead letters, fed with outcomes.

use crate::client::dead_letters::{DeadLetters, Settlement};
use crate::client::publisher::{
    APPEND_MS_MAX, Append, Batches, FailureContext, Oversize, PartialFailure, Step,
};
use mq_model::api::Error;
use mq_model::queues::{Cause, Death, DiscardCause, Item};
use mq_types::batch::{NewRecord, Record};
use mq_types::{Offset, QuorumId, TopicId};

const UNKNOWN: Error = Error::OutcomeUnknown { why: "the leader has gone" };
pub(crate) const NO_LEADER: Error = Error::NoLeader { retry_after_ms: 1 };
const FORGOTTEN: Error = Error::UnknownProducer { producer_id: 7 };
const TARGETS: [QuorumId; 2] = [QuorumId(100), QuorumId(101)];

fn full(room: u64) -> Error {
    Error::QueueFull { group: "q".to_owned(), room }
}

fn at(now_ms: u64) -> FailureContext {
    FailureContext { now_ms, ..FailureContext::default() }
}

/// Three records whose first attempt, as producer 7, is on its way.
fn sent() -> Append {
    let mut batches = Batches::<()>::default();
    let record = NewRecord { timestamp_ms: 0, key: None, value: Some(b"x"), headers: &[] };
    let starts =
        [0; 3].map(|_| batches.push(&record, 1_000, Oversize::Refuse).expect("it is small").starts_sending);
    assert_eq!(starts, [true, false, false]);
    let (mut append, ()) = batches.pop(None).expect("a batch waits").into_append(TopicId([1; 16]), 0);
    assert!(matches!(append.attempt(), Step::GetProducerId));
    assert!(matches!(append.got_producer_id(7), Step::Produce(batch) if batch.record_count() == 3));
    append
}

fn partial_failure(step: Step) -> PartialFailure {
    let Step::Answer(Err(partial_failure)) = step else { panic!("{step:?}") };
    partial_failure
}

#[test]
fn a_batch_that_may_be_stored_is_not_called_refused() {
    assert_eq!(partial_failure(sent().failed(NO_LEADER, at(APPEND_MS_MAX))).error, NO_LEADER);
    let mut append = sent();
    assert!(matches!(append.failed(UNKNOWN, at(1)), Step::Pause(_)));
    assert_eq!(partial_failure(append.failed(NO_LEADER, at(APPEND_MS_MAX))).error, UNKNOWN);
}

#[test]
fn a_forgotten_producer_sends_a_batch_again_only_if_it_cannot_be_stored() {
    let mut append = sent();
    assert!(matches!(append.failed(FORGOTTEN, at(1)), Step::Pause(_)));
    assert!(matches!(append.attempt(), Step::GetProducerId));
    let mut append = sent();
    assert!(matches!(append.failed(UNKNOWN, at(1)), Step::Pause(_)));
    assert_eq!(partial_failure(append.failed(FORGOTTEN, at(2))).error, UNKNOWN);
}

#[test]
fn a_full_queue_gets_the_records_that_it_has_room_for() {
    let mut append = sent();
    assert!(matches!(append.failed(full(2), at(1)), Step::Produce(batch) if batch.record_count() == 2));
    assert_eq!(partial_failure(append.stored()), PartialFailure { stored_count: 2, error: full(2) });
    assert_eq!(append.whole_batch().record_count(), 3);
}

#[test]
fn memory_that_is_allocated_ahead_of_the_records_is_counted() {
    let mut batches = Batches::<()>::default();
    let push = |batches: &mut Batches<()>, value: &[u8]| {
        let record = NewRecord { timestamp_ms: 0, key: None, value: Some(value), headers: &[] };
        batches.push(&record, 100_000, Oversize::Refuse).expect("it is small").added_bytes
    };
    let large_bytes = push(&mut batches, &[0; 8_000]);
    assert_eq!(batches.pop(None).expect("a batch waits").memory_bytes(), large_bytes);

    let added_bytes = [b"x"; 2].map(|value| push(&mut batches, value));
    assert_eq!(added_bytes, [large_bytes * 5 / 4, 0]);
    assert_eq!(batches.pop(None).expect("a batch waits").memory_bytes(), added_bytes[0]);
}

#[test]
fn a_full_disk_is_waited_for_without_a_limit() {
    let mut append = sent();
    assert!(matches!(append.failed(Error::DiskFull, at(2 * APPEND_MS_MAX)), Step::WaitForRoom(_)));
    assert!(matches!(append.failed(NO_LEADER, at(3 * APPEND_MS_MAX)), Step::Pause(_)));
    let stopping = FailureContext { is_stopping: true, ..at(3 * APPEND_MS_MAX) };
    assert_eq!(partial_failure(append.failed(Error::DiskFull, stopping)).error, Error::DiskFull);
}

fn rejected(offset: u64, at_ms: i64) -> (Item, Option<Record>) {
    let death = Death { cause: Cause::Rejected.into(), reason: String::new(), at_ms };
    let record =
        Record { offset: Offset(offset), timestamp_ms: 0, key: None, value: None, headers: Vec::new() };
    (Item { offset, death: Some(death), ..Item::default() }, Some(record))
}

#[test]
fn dead_letters_go_in_the_order_of_their_deaths() {
    let mut dead = DeadLetters::default();
    let letters = dead.read(vec![rejected(3, 20), rejected(5, 10)], false);
    assert_eq!(Vec::from_iter(letters.iter().map(|letter| letter.offset)), [Offset(5), Offset(3)]);
    assert_eq!(dead.next_read(0, 0), Some(Offset(6)));
}

#[test]
fn a_target_that_has_its_copy_gets_no_second_one_until_the_record_dies_again() {
    let mut dead = DeadLetters::default();
    dead.read(vec![rejected(3, 10)], true);
    assert_eq!(dead.copied(Ok(vec![(TARGETS[0], Ok(())), (TARGETS[1], Err(full(0)))])), Some(full(0)));
    assert_eq!(dead.settle(), Settlement::default());
    dead.begin_pass();
    assert_eq!(dead.read(vec![rejected(3, 10)], true)[0].stored_in, TARGETS[..1]);
    dead.copied(Ok(vec![(TARGETS[1], Err(full(0)))]));
    dead.begin_pass();
    assert_eq!(dead.read(vec![rejected(3, 11)], true)[0].stored_in, []);
}

#[test]
fn a_target_goes_without_only_if_it_has_refused_and_another_has_a_copy() {
    let mut dead = DeadLetters::default();
    dead.read(vec![rejected(1, 0), rejected(2, 0), rejected(3, 0)], false);
    for outcomes in [[Ok(()), Err(full(0))], [Ok(()), Err(UNKNOWN)], [Err(full(0)), Err(full(0))]] {
        dead.copied(Ok(TARGETS.into_iter().zip(outcomes).collect()));
    }
    let Settlement { offsets, discards, .. } = dead.settle();
    assert_eq!((offsets, discards), (vec![Offset(1)], vec![(Offset(1), DiscardCause::TargetRefused)]));
}

#[test]
fn dead_letters_wait_only_for_the_debt_that_they_have_found_first() {
    let mut dead = DeadLetters::default();
    assert_eq!(dead.next_read(500, 0), None);
    assert_eq!(dead.next_read(900, 499), None);
    assert_eq!(dead.next_read(900, 500), Some(Offset(0)));
}

#[test]
fn dead_letters_that_stay_hold_up_no_others_for_good() {
    const STAYING_COUNT: u64 = 20_000;
    let mut dead = DeadLetters::default();
    let mut tried_below = 0;
    for _ in 0..4 {
        dead.begin_pass();
        let mut read_count = 0;
        while let Some(Offset(from)) = dead.next_read(0, 0).filter(|from| from.0 < STAYING_COUNT) {
            assert!(from <= tried_below, "none is passed over");
            for _ in dead.read((from..from + 128).map(|offset| rejected(offset, 0)).collect(), true) {
                dead.copied(Err(DiscardCause::NoRoute));
            }
            dead.settle();
            tried_below = tried_below.max(from + 128);
            read_count += 128;
        }
        assert!(read_count <= 8_192, "no pass is long");
    }
    assert!(tried_below >= STAYING_COUNT);
}
