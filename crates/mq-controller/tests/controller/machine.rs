//! The controller as a state machine: committed entries go in, answers and snapshots come out.

use crate::images::{self, delete, restore, topic_id};
use crate::log::{Log, meta};
use bytes::Bytes;
use mq_controller::{Command, Controller, Options, RecoverError};
use mq_model::api::{self, Error, Outcome, Reply as ApiReply, RequestId};
use mq_model::controller::Reply;
use mq_model::image::Image;
use mq_model::wire::DecodeError;
use mq_types::persist::Snapshot;
use mq_types::{BrokerId, EntryKind, Index};

const HOUR_MS: i64 = 3_600_000;

fn options() -> Options {
    Options { snapshot_interval_entries: 5, trash_grace_ms: HOUR_MS as u64, ..Options::default() }
}

fn create(n: u8) -> Command {
    images::create(n, &format!("topic-{n}"), &[&[1]])
}

fn purge_since(n: u8, deleted_at_ms: i64) -> Command {
    Command::PurgeTopic { topic_id: topic_id(n), in_trash_since_ms: Some(deleted_at_ms) }
}

fn purge(n: u8) -> Command {
    purge_since(n, 0)
}

#[track_caller]
fn failed(answer: Option<(RequestId, Outcome)>) -> (u64, Error) {
    match answer {
        Some((RequestId(id), Err(error))) => (id, error),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_request_is_answered_when_its_command_is_applied() {
    let mut log = Log::new(options());
    log.add_pending(7, 1, 1);
    log.add_pending(8, 2, 1);
    let Some((RequestId(7), Ok(ApiReply::Controller(Reply::Topic(topic))))) = log.apply(&create(1), 1, 0)
    else {
        panic!("request 7 created a topic")
    };
    assert_eq!(log.controller.image().topic("topic-1"), Some(&topic));
    let answer = log.apply(&delete(1), 1, 0);
    assert!(matches!(answer, Some((RequestId(8), Ok(ApiReply::Controller(Reply::Deleted))))), "{answer:?}");
    assert!(log.apply(&create(2), 1, 0).is_none(), "no request waits for that command");
}

#[test]
fn a_refused_command_is_answered_with_the_reason() {
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.add_pending(7, 1, 1);
    let Command::CreateTopic { name, configs, placement, .. } = create(1) else { unreachable!() };
    let same_name =
        Command::CreateTopic { topic_id: topic_id(2), name, configs, replication_factor: 1, placement };
    let error = Error::TopicExists { topic: "topic-1".to_owned(), topic_id: topic_id(1) };
    assert_eq!(failed(log.apply(&same_name, 1, 0)), (7, error));
}

#[test]
fn when_two_requests_add_partitions_the_second_succeeds_is_retried_or_asks_for_too_few() {
    let add = |count: usize| Command::AddPartitions {
        topic_id: topic_id(1),
        first_partition: 1,
        placement: vec![vec![BrokerId(1)]; count],
    };
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.apply(&add(2), 1, 0);
    log.add_pending(7, 1, 1);
    let (id, error) = failed(log.apply(&add(3), 1, 0));
    assert_eq!(id, 7);
    assert!(error.reason().retriable(), "3 partitions are not yet the 4 that it wanted: {error}");
    log.add_pending(8, 1, 1);
    assert!(matches!(failed(log.apply(&add(1), 1, 0)), (8, Error::InvalidRequest { .. })));
    log.add_pending(9, 1, 1);
    let answer = log.apply(&add(2), 1, 0);
    assert!(
        matches!(answer, Some((RequestId(9), Ok(_)))),
        "the topic has as many partitions as it asked for: {answer:?}"
    );
}

#[test]
fn an_entry_of_another_term_at_the_index_of_a_command_means_that_it_was_not_appended() {
    for entry in [EntryKind::Command, EntryKind::NoOp] {
        let mut log = Log::new(options());
        log.add_pending(7, 1, 1);
        let answer = if entry == EntryKind::Command { log.apply(&create(1), 2, 0) } else { log.no_op(2) };
        let (id, error) = failed(answer);
        assert_eq!(id, 7);
        assert!(error.reason().retriable(), "{error}");
        assert_ne!(error.reason(), mq_types::error_reason::ErrorReason::OutcomeUnknown);
    }
}

#[test]
fn pending_requests_have_an_unknown_outcome_when_leadership_is_lost() {
    let mut log = Log::new(options());
    log.add_pending(7, 1, 1);
    log.add_pending(8, 2, 1);
    let lost = log.controller.leadership_lost();
    let ids: Vec<u64> = lost.iter().map(|(id, _)| id.0).collect();
    assert_eq!(ids, [7, 8]);
    assert!(lost.iter().all(|(_, outcome)| matches!(outcome, Err(Error::OutcomeUnknown { .. }))));
    assert!(log.controller.leadership_lost().is_empty());
    assert!(log.apply(&create(1), 1, 0).is_none(), "the command was committed after all");
    assert!(log.controller.image().topic("topic-1").is_some());
}

#[test]
fn a_topic_is_purged_when_its_grace_period_is_over_and_not_earlier() {
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.apply(&create(2), 1, 0);
    assert!(log.controller.tick(i64::MAX).is_empty(), "the trash is empty");
    log.apply(&delete(1), 1, 1_000);
    assert!(log.controller.tick(1_000 + HOUR_MS - 1).is_empty());
    assert_eq!(log.controller.tick(1_000 + HOUR_MS), [purge_since(1, 1_000)]);
}

#[test]
fn the_grace_period_of_a_topic_deleted_in_the_future_restarts_now() {
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.apply(&delete(1), 1, 100 * HOUR_MS);
    let restart =
        |since_ms| Command::RestartTrashGrace { topic_id: topic_id(1), in_trash_since_ms: since_ms };
    assert_eq!(log.controller.tick(HOUR_MS), [restart(100 * HOUR_MS)]);
    assert!(log.controller.tick(HOUR_MS + 9_999).is_empty(), "the command is in flight");
    assert_eq!(
        log.controller.tick(0),
        [restart(100 * HOUR_MS)],
        "a clock that is set back does not delay the command"
    );
    log.apply(&restart(7), 1, HOUR_MS);
    assert_eq!(log.controller.restart_trash_graces(), [restart(100 * HOUR_MS)], "it was another deletion");
    log.apply(&restart(100 * HOUR_MS), 1, HOUR_MS);
    assert!(log.controller.tick(2 * HOUR_MS - 1).is_empty());
    assert_eq!(log.controller.tick(2 * HOUR_MS), [purge_since(1, HOUR_MS)]);
    log.apply(&restore(1), 1, 2 * HOUR_MS);
    log.apply(&restart(HOUR_MS), 1, 2 * HOUR_MS);
    assert!(log.controller.image().topic("topic-1").is_some(), "a restored topic is kept");
}

#[test]
fn a_purge_in_flight_is_not_proposed_again_at_once() {
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.apply(&delete(1), 1, 0);
    assert_eq!(log.controller.tick(HOUR_MS), [purge(1)]);
    assert!(log.controller.tick(HOUR_MS + 9_999).is_empty());
    assert_eq!(log.controller.tick(HOUR_MS + 10_000), [purge(1)], "it may never have been appended");
    log.controller.leadership_lost();
    assert_eq!(log.controller.tick(HOUR_MS + 10_001), [purge(1)], "a new leadership begins anew");
    log.apply(&purge(1), 1, 0);
    assert!(log.controller.tick(2 * HOUR_MS).is_empty(), "the topic is deleted");
}

#[test]
fn a_topic_that_is_restored_before_its_purge_is_applied_is_kept() {
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.apply(&delete(1), 1, 0);
    let purges = log.controller.tick(HOUR_MS);
    log.apply(&restore(1), 1, HOUR_MS);
    log.apply(&purges[0], 1, HOUR_MS);
    assert!(log.controller.image().topic("topic-1").is_some());

    log.apply(&delete(1), 1, HOUR_MS);
    log.add_pending(7, 2, 1);
    log.apply(&restore(1), 1, HOUR_MS);
    let (id, error) = failed(log.apply(&purge_since(1, HOUR_MS), 1, HOUR_MS));
    assert_eq!(id, 7);
    let message = error.to_string();
    assert!(message.contains("not in the trash") && message.contains("topic-1"), "{message}");
}

#[test]
fn a_large_trash_is_emptied_in_portions() {
    let mut log = Log::new(options());
    for n in 0..40 {
        log.apply(&create(n), 1, 0);
        log.apply(&delete(n), 1, 0);
    }
    let portions: Vec<usize> = (0..4).map(|_| log.controller.tick(HOUR_MS).len()).collect();
    assert_eq!(portions, [16, 16, 8, 0]);
}

#[test]
fn a_snapshot_is_due_after_a_number_of_entries_of_any_kind() {
    let mut log = Log::new(options());
    let mut taken = Vec::new();
    for n in 0..10 {
        if n % 2 == 0 {
            log.apply(&create(n), 1, 0);
        } else {
            log.no_op(1);
        }
        let applied = Index(log.last);
        if let Some(snapshot) = log.controller.take_snapshot_if_due(applied) {
            assert_eq!(snapshot.index, applied);
            assert_eq!(Image::decode(&snapshot.data).as_ref(), Ok(&**log.controller.image()));
            taken.push(applied.0);
        }
    }
    assert_eq!(taken, [6, 11], "five entries after index 1, and again");
}

#[test]
fn a_controller_restarts_from_its_snapshot() {
    let mut log = Log::new(options());
    for n in 0..4 {
        log.apply(&create(n), 1, 0);
    }
    let snapshot = log.controller.take_snapshot_if_due(Index(log.last)).unwrap();
    let mut again = Log { controller: Controller::recover(&snapshot, options()).unwrap(), last: log.last };
    assert_eq!(again.controller.image(), log.controller.image());
    for log in [&mut log, &mut again] {
        log.apply(&delete(1), 2, 5);
        log.apply(&create(9), 2, 6);
    }
    assert_eq!(again.controller.image(), log.controller.image());
    assert!(again.controller.take_snapshot_if_due(Index(again.last)).is_none(), "the interval begins anew");
}

#[test]
fn a_snapshot_that_is_not_an_image_is_refused() {
    let garbage = Snapshot { index: Index(5), data: Bytes::new() };
    let error = Controller::recover(&garbage, options()).unwrap_err();
    let version = DecodeError::Version { found: 0 };
    assert_eq!(error, RecoverError::Decode { index: Index(5), error: version });

    let image = Image { revision: Index(6), ..Image::default() };
    let early = Snapshot { index: Index(5), data: image.encode() };
    let error = Controller::recover(&early, options()).unwrap_err();
    assert_eq!(error, RecoverError::RevisionAfterIndex { index: Index(5), revision: Index(6) });
}

#[test]
fn an_image_that_was_handed_out_does_not_change() {
    let mut log = Log::new(options());
    let held = log.controller.image().clone();
    log.apply(&create(1), 1, 0);
    assert!(held.topics.is_empty());
    assert_eq!(log.controller.image().topics.len(), 1);
}

#[test]
#[should_panic(expected = "the committed command at index 3 cannot be read")]
fn a_committed_command_that_cannot_be_decoded_stops_the_broker() {
    let mut log = Log::new(options());
    let _: Option<(RequestId, api::Outcome)> =
        log.controller.apply(&meta(EntryKind::Command, 3, 1, 0), &Bytes::from_static(b"\xff"));
}

#[test]
#[should_panic(expected = "no entry was left out before 4")]
fn skipping_the_entry_of_a_pending_request_panics() {
    let mut log = Log::new(options());
    log.add_pending(7, 1, 1);
    log.last += 1;
    log.apply(&create(1), 1, 0);
}

#[test]
fn a_time_of_deletion_may_lie_a_minute_ahead_of_the_leaders_clock() {
    let mut log = Log::new(options());
    log.apply(&create(1), 1, 0);
    log.apply(&delete(1), 1, 70_000);
    assert_eq!(log.controller.tick(10_000), []);
    let restart = Command::RestartTrashGrace { topic_id: topic_id(1), in_trash_since_ms: 70_000 };
    assert_eq!(log.controller.tick(9_999), [restart]);
}
