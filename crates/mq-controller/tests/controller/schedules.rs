//! Recurring schedules in the metadata.

use crate::acting_users::at_level;
use crate::images::AT_MS;
use crate::operator::Operator;
use mq_controller::{ClusterCommand, Command};
use mq_model::access::Change;
use mq_model::controller::{Reply, Request};
use mq_model::image::ActingUser;
use mq_model::schedules::{ScheduleAction, ScheduleChange, ScheduleDefinition, StoredSchedule};
use mq_types::Level;

const LATER_MS: i64 = AT_MS + 3_600_000;

fn every_minute() -> ScheduleDefinition {
    ScheduleDefinition { name: "s".to_owned(), topic: "a".to_owned(), every_ms: 60_000, ..Default::default() }
}

fn set_by(name: &str) -> ScheduleAction {
    ScheduleAction::Set(ActingUser { name: name.to_owned(), ..ActingUser::default() })
}

fn request(definition: ScheduleDefinition, action: ScheduleAction) -> Request {
    Request::ChangeSchedule {
        change: ScheduleChange { definition, action: Some(action) }.into(),
        validate_only: false,
    }
}

fn with_schedule() -> Operator {
    let mut operator = at_level(Level::SIXTEENTH);
    operator.ask(request(every_minute(), set_by("ada"))).unwrap();
    operator
}

fn stored(operator: &Operator) -> StoredSchedule {
    (*operator.image().schedules["s"]).clone()
}

fn change_later(
    operator: &mut Operator,
    definition: ScheduleDefinition,
    action: ScheduleAction,
) -> StoredSchedule {
    let change = ScheduleChange { definition, action: Some(action) };
    operator.log.apply(&Command::Cluster(ClusterCommand::ChangeSchedule(change.into())), 1, LATER_MS);
    stored(operator)
}

#[test]
fn an_identical_schedule_is_not_logged_and_stays_paused() {
    let mut operator = with_schedule();
    operator.ask(request(every_minute(), ScheduleAction::Pause(true))).unwrap();
    let before = operator.image();
    assert_eq!(operator.ask(request(every_minute(), set_by("ada"))), Ok(Reply::Done));
    assert_eq!(operator.image(), before);
    assert_eq!(change_later(&mut operator, every_minute(), set_by("ada")), *before.schedules["s"]);
}

#[test]
fn only_a_new_timing_or_a_resumption_gives_up_the_ticks_that_are_due() {
    let mut operator = with_schedule();
    let first = stored(&operator);
    let times = |schedule: StoredSchedule| (schedule.since_ms, schedule.anchor_ms);
    let with_value = ScheduleDefinition { value: Some(vec![1]), ..every_minute() };
    assert_eq!(times(change_later(&mut operator, with_value, set_by("eve"))), (AT_MS, first.anchor_ms));
    assert_eq!(change_later(&mut operator, every_minute(), ScheduleAction::Pause(false)).since_ms, AT_MS);

    operator.ask(request(every_minute(), ScheduleAction::Pause(true))).unwrap();
    let resumed = change_later(&mut operator, every_minute(), ScheduleAction::Pause(false));
    assert_eq!(times(resumed), (LATER_MS, first.anchor_ms));

    let slower = ScheduleDefinition { every_ms: 120_000, ..every_minute() };
    let retimed = change_later(&mut with_schedule(), slower, set_by("ada"));
    assert_eq!(times(retimed), (LATER_MS, first.anchor_ms + LATER_MS - AT_MS));
}

#[test]
fn a_schedule_stays_in_its_partition_until_its_key_changes() {
    let mut operator = with_schedule();
    let name = "a".to_owned();
    operator
        .ask(Request::AddPartitions { name, topic_id: None, partition_count: 50, validate_only: false })
        .unwrap();
    assert_eq!(change_later(&mut operator, every_minute(), set_by("ada")).partition, 0);

    let keyed = ScheduleDefinition { key: Some(b"k".into()), ..every_minute() };
    let moved = change_later(&mut operator, keyed, set_by("ada"));
    assert_eq!(
        (moved.partition, moved.since_ms),
        (mq_types::partitioner::partition_for_key(b"k", 50).0, LATER_MS)
    );
}

#[test]
fn a_change_that_names_another_topic_leaves_the_schedule_alone() {
    let mut operator = with_schedule();
    operator.apply(&crate::images::create(2, "b", &[&[1]]));
    let before = stored(&operator);
    let other = || ScheduleDefinition { topic: "b".to_owned(), ..every_minute() };
    assert!(operator.ask(request(other(), set_by("eve"))).unwrap_err().contains("another topic"));
    assert!(operator.ask(request(other(), ScheduleAction::Pause(true))).unwrap_err().contains("no schedule"));
    operator.ask(request(other(), ScheduleAction::Delete(()))).unwrap();
    assert_eq!(stored(&operator), before);
}

#[test]
fn the_schedules_of_a_deleted_user_are_marked() {
    let mut operator = with_schedule();
    for (name, is_deleted) in [("eve", false), ("ada", true)] {
        operator
            .ask(Request::ChangeAccess { change: Change::DeleteUser(name.to_owned()), validate_only: false })
            .unwrap();
        assert_eq!(stored(&operator).acting_user.unwrap().is_deleted, is_deleted);
    }
}

#[test]
fn schedules_need_level_16() {
    let refusal = at_level(Level::FIFTEENTH).ask(request(every_minute(), set_by("ada"))).unwrap_err();
    assert!(refusal.contains("needs level 16"), "{refusal}");
}

#[test]
fn twenty_thousand_small_schedules_fit_and_one_user_cannot_take_all_the_room() {
    let small = ScheduleDefinition { name: "n".repeat(40), value: Some(vec![0; 100]), ..every_minute() };
    assert!(20_000 * small.counted_bytes() <= mq_controller::Options::default().schedules_bytes_max);

    let mut operator = at_level(Level::SIXTEENTH);
    let mut refusal_of = |user: &str, first: usize| {
        let mut ask = |number: usize| {
            let large = ScheduleDefinition {
                name: format!("s{number}"),
                value: Some(vec![0; 65_000]),
                ..every_minute()
            };
            let request = request(large, set_by(user));
            let request = if user == "admin" {
                request
            } else {
                Request::Charged { user: user.to_owned(), request: request.into() }
            };
            let plan = operator
                .log
                .controller
                .plan(&mq_controller::LeaderView::default(), AT_MS, request)
                .map_err(|error| error.to_string())?;
            let mq_controller::Plan::Propose(command) = plan else { panic!("the schedule is new") };
            operator.apply(&command);
            Ok::<(), String>(())
        };
        (first..200).find_map(|number| Some((number, ask(number).err()?))).unwrap()
    };
    let (count, refusal) = refusal_of("ada", 0);
    assert!(count == 115 && refusal.contains("reserved for other users"), "{count}: {refusal}");
    let (count, refusal) = refusal_of("admin", count);
    assert!(count == 128 && refusal.contains("128 schedules take"), "{count}: {refusal}");
}

#[test]
fn a_creation_may_be_repeated_but_replaces_no_schedule() {
    let create = |every_ms| {
        let user = ActingUser { name: "ada".to_owned(), ..ActingUser::default() };
        request(ScheduleDefinition { every_ms, ..every_minute() }, ScheduleAction::Create(user))
    };
    let mut operator = at_level(Level::SIXTEENTH);
    operator.ask(create(60_000)).unwrap();
    operator.ask(create(60_000)).unwrap();
    assert!(operator.ask(create(1_000)).unwrap_err().contains("the schedule \"s\" already exists"));

    // Planned before the first creation was applied.
    let overtaken = ScheduleDefinition { every_ms: 1_000, ..every_minute() };
    let kept = change_later(&mut operator, overtaken, ScheduleAction::Create(ActingUser::default()));
    assert_eq!(kept.definition, every_minute());
}
