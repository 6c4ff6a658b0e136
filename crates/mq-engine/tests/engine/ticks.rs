//! The ticks of recurring schedules in a partition on a real log: each is appended once, whatever happens meanwhile.

use crate::brokers::Cluster;
use crate::producers::{QUORUM, call, delete_all};
use crate::shell::batch;
use mq_model::api::{Acks, Outcome, Produce, Reply, Request};
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_model::image::ActingUser;
use mq_model::schedules::{
    DueTick, LastTick, OfferTick, Run, ScheduleAction, ScheduleChange, ScheduleDefinition,
};
use mq_types::message::MessageKind;
use mq_types::{ErrorReason, Offset};
use std::sync::Arc;

fn change(cluster: &mut Cluster, name: &str, action: ScheduleAction) {
    let definition = ScheduleDefinition {
        name: name.to_owned(),
        topic: "a".to_owned(),
        every_ms: 1_000,
        skips_if_unfinished: true,
        ..ScheduleDefinition::default()
    };
    let change = ScheduleChange { definition, action: Some(action) }.into();
    cluster
        .control(&controller::Request::ChangeSchedule { change, validate_only: false })
        .expect("it is valid");
    cluster.pass(300);
}

fn set(cluster: &mut Cluster, name: &str) {
    change(cluster, name, ScheduleAction::Set(ActingUser::default()));
}

fn offer(cluster: &Cluster, name: &str, last_ms: Option<i64>, at_ms: i64) -> Request {
    let tick = DueTick { schedule: Arc::clone(&cluster.image().schedules[name]), at_ms, last_ms };
    let produce =
        Produce { quorum: QUORUM, batch: batch(1), acks: Acks::Majority, expected_next_offset: None };
    Request::OfferTick(Box::new(OfferTick { tick, produce }))
}

fn fire(cluster: &mut Cluster, name: &str, last_ms: Option<i64>, at_ms: i64) -> Outcome {
    let request = offer(cluster, name, last_ms, at_ms);
    call(cluster, request)
}

fn last(cluster: &mut Cluster, name: &str) -> Option<(i64, Option<Run>)> {
    let reply = call(cluster, Request::LastTicks { quorum: QUORUM, schedules: vec![name.to_owned()] });
    let mut found =
        Vec::<LastTick>::try_from(reply.expect("the leader serves")).expect("it is the reply to a lookup");
    found.pop().map(|last| (last.at_ms, last.run))
}

fn end(cluster: &Cluster) -> Offset {
    cluster.end_of(cluster.leader(QUORUM), QUORUM)
}

/// Three brokers, and a partition whose first record is from the tick 1 of the schedule "s".
fn with_first_tick(replicas: u32) -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.create_topic(replicas);
    set(&mut cluster, "s");
    assert!(matches!(fire(&mut cluster, "s", None, 1), Ok(Reply::Ticked)));
    cluster
}

#[test]
fn a_tick_is_appended_only_after_the_one_that_its_offer_names() {
    let mut cluster = with_first_tick(3);
    for (last_ms, at_ms) in [(None, 1), (None, 2), (Some(2), 3)] {
        assert!(matches!(fire(&mut cluster, "s", last_ms, at_ms), Ok(Reply::OtherLastTick(Some(1)))));
    }
    assert!(matches!(fire(&mut cluster, "s", Some(1), 2), Ok(Reply::Ticked)));
    assert_eq!(last(&mut cluster, "s"), Some((2, Some(Run { at_ms: 2, offset: 1 }))));
    assert_eq!(end(&cluster), Offset(2));
}

#[test]
fn a_tick_in_flight_is_not_appended_again() {
    let mut cluster = with_first_tick(3);
    let leader = cluster.leader(QUORUM);
    cluster.lost = Some(MessageKind::Append);
    let ids = [(); 2].map(|()| {
        let request = offer(&cluster, "s", Some(1), 2);
        let id = cluster.brokers[leader].ask(request);
        cluster.settle();
        id
    });
    let refusals =
        ids.map(|id| cluster.brokers[leader].replies.remove(&id).map(|it| it.unwrap_err().reason()));
    assert_eq!(refusals, [None, Some(ErrorReason::Overloaded)]);

    cluster.lost = None;
    cluster.pass(500);
    assert_eq!(end(&cluster), Offset(2));
}

#[test]
fn an_offer_from_before_a_pause_is_refused() {
    let mut cluster = with_first_tick(3);
    let late = offer(&cluster, "s", Some(1), 2);
    change(&mut cluster, "s", ScheduleAction::Pause(true));
    assert_eq!(call(&mut cluster, late).unwrap_err().reason(), ErrorReason::Overloaded);
    assert_eq!(end(&cluster), Offset(1));
}

#[test]
fn the_last_tick_outlasts_sleep_restarts_the_deletion_of_its_record_and_a_move_to_another_broker() {
    let mut cluster = with_first_tick(1);
    let holder = cluster.leader(QUORUM);
    let first = Some((1, Some(Run { at_ms: 1, offset: 0 })));
    cluster.pass(60_000);
    assert_eq!(last(&mut cluster, "s"), first);
    for step in [|_: &mut Cluster| {}, delete_all] {
        step(&mut cluster);
        cluster.restart(holder, |_| {});
        cluster.pass(5_000);
        assert_eq!(last(&mut cluster, "s"), first);
    }

    cluster.reassign(&[(holder as u32 + 1) % 3 + 1]);
    cluster.pass(10_000);
    assert_ne!(cluster.leader(QUORUM), holder);
    assert_eq!(last(&mut cluster, "s"), first);
}

#[test]
fn a_tick_is_skipped_for_good_while_a_queue_has_the_previous_job() {
    let mut cluster = with_first_tick(3);
    let topic_id = cluster.image().topic("a").unwrap().id.0.to_vec().into();
    let action = Some(QueueAction::Configure(Configure { topic_id, ..Configure::default() }));
    let change = QueueChange { name: "g".to_owned(), action, ..QueueChange::default() };
    cluster.control(&controller::Request::ChangeQueues(change)).unwrap();
    cluster.pass(1_000);
    assert!(matches!(fire(&mut cluster, "s", Some(1), 2), Ok(Reply::Ticked)));
    assert_eq!(last(&mut cluster, "s"), Some((2, Some(Run { at_ms: 1, offset: 0 }))));

    let action = Some(QueueAction::Delete(cluster.image().topic("a").unwrap().queues["g"].id));
    let change = QueueChange { name: "g".to_owned(), action, ..QueueChange::default() };
    cluster.control(&controller::Request::ChangeQueues(change)).unwrap();
    cluster.pass(1_000);
    assert!(matches!(fire(&mut cluster, "s", Some(1), 2), Ok(Reply::OtherLastTick(Some(2)))));
    fire(&mut cluster, "s", Some(2), 3).unwrap();
    assert_eq!(last(&mut cluster, "s"), Some((3, Some(Run { at_ms: 3, offset: 1 }))));
}

#[test]
fn deleted_schedules_are_forgotten_and_paused_ones_are_not() {
    let mut cluster = with_first_tick(3);
    change(&mut cluster, "s", ScheduleAction::Pause(true));
    let names = Vec::from_iter((0..40).map(|number| format!("short-lived-{number}")));
    for name in &names {
        set(&mut cluster, name);
        fire(&mut cluster, name, None, 1).unwrap();
        change(&mut cluster, name, ScheduleAction::Delete(()));
    }
    assert!(names.iter().filter_map(|name| last(&mut cluster, name)).count() <= 16);
    assert!(last(&mut cluster, "s").is_some());
}
