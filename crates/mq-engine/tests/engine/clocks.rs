//! Wall clocks that are wrong, at the start of a broker or while it runs: records are not deleted too early, and not
//! kept for ever.

use crate::disk::Disk;
use crate::shell::{Broker, DAY_MS, options};
use mq_engine::{Event, Input};
use mq_model::api::{Acks, Reply, Request};
use mq_model::controller;
use mq_types::{Offset, QuorumId};

const HOUR_MS: i64 = 60 * 60 * 1_000;

/// A broker whose wall clock begins with this time, and a partition that keeps its records for a week.
fn started_at(wall_ms: i64) -> (Broker, QuorumId) {
    let mut broker = Broker::start(options(1, 1), vec![Disk::default()]);
    broker.now.wall_ms = wall_ms;
    broker.settle();
    let configs = [("segment.bytes", "65536"), ("retention.ms", "604800000")];
    let quorum = broker.create_topic("a", 1, &configs)[0];
    (broker, quorum)
}

/// Appends this many batches of 100 records of 100 bytes. Six of them fill a segment.
fn append(broker: &mut Broker, quorum: QuorumId, batches: u32) {
    for _ in 0..batches {
        broker.produce(quorum, 100, Acks::Majority);
        broker.settle();
    }
}

/// Restarts the broker. Its wall clock has moved by this much while it was down.
fn restart(broker: Broker, moved_ms: i64) -> Broker {
    let mut broker = broker.crash();
    broker.now.wall_ms += moved_ms;
    broker.settle();
    broker.pass(1_100);
    broker
}

/// Lets time pass, an hour at a time.
fn live(broker: &mut Broker, ms: i64) {
    for _ in 0..ms / HOUR_MS {
        broker.now.wall_ms += HOUR_MS;
        broker.now.monotonic_ms += HOUR_MS as u64;
        broker.pass(1_100);
    }
}

fn log_start(broker: &Broker, quorum: QuorumId) -> Offset {
    broker.views[&quorum].log_start
}

/// All reported jumps of the wall clock: how far it was ahead, in whole days.
fn jumps(broker: &Broker) -> Vec<i64> {
    let jump = |event: &Event| match event {
        Event::ClockJumped { ahead_ms, .. } => Some((ahead_ms + HOUR_MS).div_euclid(DAY_MS)),
        _ => None,
    };
    broker.events.iter().filter_map(jump).collect()
}

#[test]
fn a_restart_with_a_clock_that_is_ahead_deletes_nothing() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    let mut broker = restart(broker, 8 * DAY_MS);
    assert_eq!((log_start(&broker, quorum), jumps(&broker)), (Offset(0), vec![8]));
    // The clock is corrected, and believed at once.
    broker.now.wall_ms -= 8 * DAY_MS;
    live(&mut broker, 6 * DAY_MS);
    assert_eq!((log_start(&broker, quorum), jumps(&broker)), (Offset(0), vec![8]));
    live(&mut broker, 2 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(100));
}

#[test]
fn a_broker_that_was_down_for_long_deletes_old_records_after_the_clock_pause() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    broker.options.clock_pause_ms = 4 * HOUR_MS as u64;
    let mut broker = restart(broker, 20 * DAY_MS);
    live(&mut broker, 2 * HOUR_MS);
    assert_eq!((log_start(&broker, quorum), jumps(&broker)), (Offset(0), vec![20]));
    // The pause continues after a restart, and does not begin again.
    let mut broker = restart(broker, HOUR_MS);
    live(&mut broker, HOUR_MS);
    assert_eq!((log_start(&broker, quorum), jumps(&broker)), (Offset(0), vec![]));
    live(&mut broker, 2 * HOUR_MS);
    assert_eq!(log_start(&broker, quorum), Offset(100));

    append(&mut broker, quorum, 1);
    broker.options.clock_pause_ms = 0;
    let broker = restart(broker, 20 * DAY_MS);
    assert_eq!((log_start(&broker, quorum), jumps(&broker)), (Offset(200), vec![]), "there is no pause");
}

#[test]
fn records_appended_after_a_clock_that_was_ahead_is_corrected_have_right_times() {
    let (mut broker, quorum) = started_at(800 * DAY_MS);
    append(&mut broker, quorum, 1);
    let mut broker = restart(broker, -400 * DAY_MS);
    assert_eq!(jumps(&broker), [-400]);
    append(&mut broker, quorum, 1);
    let last = broker.stored(quorum).entries.last().unwrap();
    assert_eq!(last.appended_at_ms, broker.now.wall_ms, "append times are right as soon as the clock is");
    live(&mut broker, 6 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(0));
    live(&mut broker, 2 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(200));
}

#[test]
fn records_with_future_times_are_deleted_even_if_no_records_follow() {
    let (mut broker, quorum) = started_at(800 * DAY_MS);
    append(&mut broker, quorum, 1);
    let mut broker = restart(broker, -400 * DAY_MS);
    live(&mut broker, 6 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(0));
    let entries = broker.stored(quorum).entries.len();
    live(&mut broker, HOUR_MS);
    assert_eq!(
        broker.stored(quorum).entries.len(),
        entries,
        "the entry with the right time is appended once"
    );
    live(&mut broker, 2 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(100));
}

/// A minute before the wrong time has come, that time becomes plausible, and the right times after it implausible.
#[test]
fn an_idle_partition_gets_one_entry_when_the_time_of_a_clock_that_was_ahead_has_come() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    let ahead_ms = broker.stored(quorum).entries.last().unwrap().appended_at_ms;
    broker.now.wall_ms -= 70_000;
    broker.pass(5_000);
    assert_eq!(broker.stored(quorum).controls().len(), 1, "the right time follows the wrong one");
    broker.pass(60_000);
    assert_eq!(broker.stored(quorum).controls().len(), 1, "another entry would be implausible too");
    broker.pass(10_000);
    assert_eq!(broker.stored(quorum).controls().len(), 2);
    assert!(broker.stored(quorum).entries.last().unwrap().appended_at_ms >= ahead_ms);
}

/// The clock of a machine without a battery starts in 1970, until NTP corrects it.
#[test]
fn records_appended_by_a_clock_that_was_behind_are_kept_as_long_as_others() {
    for before in [0, 1] {
        let (mut broker, quorum) = started_at(400 * DAY_MS);
        append(&mut broker, quorum, before);
        let mut broker = restart(broker, -399 * DAY_MS);
        assert_eq!(jumps(&broker), [-399]);
        append(&mut broker, quorum, 20);
        assert!(broker.stored(quorum).segments.len() > 3);
        broker.now.wall_ms += 399 * DAY_MS;
        broker.pass(1_100);
        append(&mut broker, quorum, 1);
        live(&mut broker, 3 * DAY_MS);
        let mut broker = restart(broker, HOUR_MS);
        live(&mut broker, 3 * DAY_MS);
        assert_eq!(log_start(&broker, quorum), Offset(0));
        live(&mut broker, 2 * DAY_MS);
        assert_eq!(log_start(&broker, quorum), broker.views[&quorum].high_watermark);
    }
}

#[test]
fn a_clock_that_is_a_little_behind_does_not_delete_records_appended_by_a_clock_far_behind() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    let mut broker = restart(broker, -30 * DAY_MS);
    append(&mut broker, quorum, 20);
    let mut broker = restart(broker, 30 * DAY_MS - 20 * HOUR_MS);
    assert_eq!(jumps(&broker), [], "20 hours are no jump");
    append(&mut broker, quorum, 1);
    live(&mut broker, 2 * HOUR_MS);
    assert_eq!(log_start(&broker, quorum), Offset(0));
}

/// The entries that prove that later times are wrong may be deleted before the clock is corrected.
#[test]
fn a_deletion_does_not_make_records_appended_by_a_clock_that_was_behind_look_old() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    let mut broker = restart(broker, -30 * DAY_MS);
    append(&mut broker, quorum, 20);
    let before = Some(Offset(1_500));
    let reply = broker.call(Request::DeleteRecords { quorum, before, validate_only: false });
    assert!(matches!(reply, Ok(Reply::Deleted { log_start: Offset(1_500) })), "{reply:?}");
    broker.now.wall_ms += 30 * DAY_MS;
    live(&mut broker, 2 * HOUR_MS);
    assert_eq!(log_start(&broker, quorum), Offset(1_500));
}

/// The clock of a machine without a battery may also start with the time at which the machine was switched off. No jump
/// is noticed until NTP corrects the clock.
#[test]
fn records_appended_before_a_jump_forward_are_kept_as_if_appended_at_the_jump() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    broker.now.wall_ms += 30 * DAY_MS;
    broker.pass(1_100);
    assert_eq!(jumps(&broker), [30]);
    live(&mut broker, 6 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(0));
    live(&mut broker, 2 * DAY_MS);
    assert_eq!(log_start(&broker, quorum), Offset(100));
}

#[test]
fn a_clock_that_jumps_back_is_reported_and_pauses_retention() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    live(&mut broker, 8 * DAY_MS - HOUR_MS);
    let kept = log_start(&broker, quorum);
    broker.now.wall_ms -= 2 * DAY_MS;
    broker.pass(1_100);
    assert_eq!(jumps(&broker), [-2]);
    assert_eq!(log_start(&broker, quorum), kept);
    // The clock jumps forward again, to the right time. Nothing more is reported.
    broker.now.wall_ms += 2 * DAY_MS;
    live(&mut broker, 2 * HOUR_MS);
    assert_eq!(jumps(&broker), [-2]);
    assert_eq!(log_start(&broker, quorum), Offset(100));
}

#[test]
fn a_deleted_topic_keeps_its_grace_period_even_if_the_clock_was_wrong_at_its_deletion() {
    let delete = || controller::Request::DeleteTopic {
        name: "a".to_owned(),
        topic_id: None,
        purge: false,
        validate_only: false,
    };
    let begin = |moved_ms| {
        let (broker, _) = started_at(800 * DAY_MS);
        let mut broker = restart(broker, moved_ms);
        broker.options.controller.trash_grace_ms = 10 * HOUR_MS as u64;
        broker = restart(broker, 0);
        broker.control(delete()).unwrap();
        broker
    };
    // The clock was ahead or behind, and is corrected. Below, it was behind without being noticed.
    for moved_ms in [400 * DAY_MS, -400 * DAY_MS] {
        let mut broker = begin(moved_ms);
        broker.now.wall_ms -= moved_ms;
        live(&mut broker, 9 * HOUR_MS);
        assert_eq!(broker.image.topics.len(), 1, "moved by {moved_ms}");
        live(&mut broker, 3 * HOUR_MS);
        assert_eq!(broker.image.topics.len(), 0, "moved by {moved_ms}");
    }
    let mut broker = begin(0);
    broker.now.wall_ms += 30 * DAY_MS;
    live(&mut broker, 9 * HOUR_MS);
    assert_eq!(broker.image.topics.len(), 1);
    live(&mut broker, 3 * HOUR_MS);
    assert_eq!(broker.image.topics.len(), 0);
}

#[test]
fn requests_are_served_while_the_clock_is_not_believed() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    append(&mut broker, quorum, 1);
    let mut broker = restart(broker, -30 * DAY_MS);
    let before = Some(Offset(50));
    let deleted = broker.call(Request::DeleteRecords { quorum, before, validate_only: false });
    assert!(matches!(deleted, Ok(Reply::Deleted { log_start: Offset(50) })));
    broker.shards[0].inputs.push(Input::Tick);
    append(&mut broker, quorum, 1);
    assert_eq!(broker.views[&quorum].high_watermark, Offset(200));
}

#[test]
fn the_right_time_is_appended_once_before_the_records_of_a_clock_that_was_set_back() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    let before = broker.stored(quorum).entries.len();
    for day in [370, 370, 400, 380] {
        broker.now.wall_ms = day * DAY_MS;
        broker.produce(quorum, 1, Acks::Majority);
        broker.settle();
    }
    let entries = broker.stored(quorum).entries[before..].iter();
    let days_and_records: Vec<_> =
        entries.map(|entry| (entry.appended_at_ms / DAY_MS, entry.body.span())).collect();
    assert_eq!(days_and_records, [(400, 0), (370, 1), (370, 1), (400, 1), (400, 0), (380, 1)]);
}

#[test]
fn a_jump_forward_appends_nothing_to_an_empty_partition() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    broker.now.wall_ms += 30 * DAY_MS;
    broker.settle();
    assert_eq!(broker.stored(quorum).controls().len(), 0);
}

#[test]
fn a_write_tells_the_log_that_times_more_than_two_days_after_the_expected_one_are_wrong() {
    let (mut broker, quorum) = started_at(400 * DAY_MS);
    broker.now.wall_ms += 30 * DAY_MS;
    broker.produce(quorum, 1, Acks::Majority);
    broker.turn();
    assert_eq!(broker.shards[0].writes[0].1.plausible_time_ms_max, 402 * DAY_MS);
}

#[test]
fn nothing_is_deleted_by_age_while_the_clock_differs_from_those_of_the_other_brokers() {
    let (mut broker, quorum) = started_at(100 * DAY_MS);
    append(&mut broker, quorum, 1);
    for (is_skewed, ms, start) in [(true, 8 * DAY_MS, 0), (false, HOUR_MS, 100)] {
        broker.shards[0].inputs.push(Input::ClockSkew { is_skewed });
        live(&mut broker, ms);
        assert_eq!(log_start(&broker, quorum), Offset(start));
    }
}
