//! Which ticks an agenda offers under outages and jumps of the clock, and which definitions are refused.

use super::*;
use std::sync::Arc;

const SECOND: i64 = 1_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// A midnight in UTC.
const START: i64 = 20_000 * DAY;

fn definition(cron: &str, every_ms: i64) -> ScheduleDefinition {
    ScheduleDefinition {
        name: "s".to_owned(),
        topic: "t".to_owned(),
        cron: cron.to_owned(),
        every_ms: every_ms as u64,
        ..Default::default()
    }
}

/// An agenda with a partition that takes each offer which names its last tick.
struct Leader {
    schedule: Arc<StoredSchedule>,
    agenda: Agenda,
    last_ms: Option<i64>,
}

impl Leader {
    fn of(definition: ScheduleDefinition) -> Leader {
        let schedule = StoredSchedule { definition, since_ms: START, anchor_ms: START, ..Default::default() };
        let mut leader = Leader { schedule: Arc::new(schedule), agenda: Agenda::default(), last_ms: None };
        leader.fail_over(0);
        leader
    }

    fn fail_over(&mut self, at: i64) {
        self.agenda = Agenda::default();
        self.agenda.follow(std::slice::from_ref(&self.schedule), START + at);
    }

    /// The ticks that fire while the clock shows these times. All times count from [`START`].
    fn fired(&mut self, times: impl IntoIterator<Item = i64>) -> Vec<i64> {
        let mut fired = Vec::new();
        for now_ms in times.into_iter().map(|at| START + at) {
            while let Some(tick) = self.agenda.due(now_ms).pop() {
                if tick.last_ms == self.last_ms {
                    self.last_ms = Some(tick.at_ms);
                    fired.push(tick.at_ms - START);
                }
                self.agenda.answered("s", self.last_ms, now_ms);
            }
        }
        fired
    }
}

#[test]
fn an_interval_does_not_drift_when_its_ticks_fire_late() {
    let mut leader = Leader::of(definition("", 10 * SECOND));
    assert_eq!(leader.fired([9_999, 13_700, 19_999, 24_100, 30_000]), [10_000, 20_000, 30_000]);
}

#[test]
fn a_failover_neither_repeats_nor_loses_a_tick() {
    let mut leader = Leader::of(definition("", SECOND));
    assert_eq!(leader.fired([HOUR]), [HOUR]);
    leader.fail_over(HOUR);
    assert_eq!(leader.fired([HOUR]), []);

    leader.fail_over(HOUR + 3 * SECOND);
    assert_eq!(leader.fired([HOUR + 3 * SECOND]), [1, 2, 3].map(|count| HOUR + count * SECOND));
}

#[test]
fn after_an_outage_only_the_last_missed_tick_fires_unless_it_is_to_be_skipped() {
    for (skips_missed, expected) in [(false, vec![5 * HOUR, 6 * HOUR]), (true, vec![6 * HOUR])] {
        let mut leader = Leader::of(ScheduleDefinition { skips_missed, ..definition("@hourly", 0) });
        assert_eq!(leader.fired([HOUR + MINUTE]), [HOUR]);
        assert_eq!(leader.fired([5 * HOUR + 2 * MINUTE, 6 * HOUR]), expected);
    }
}

#[test]
fn a_clock_that_jumps_a_year_ahead_and_back_neither_floods_nor_silences() {
    let mut leader = Leader::of(definition("* * * * *", 0));
    assert_eq!(leader.fired([MINUTE, 365 * DAY]), [MINUTE, 365 * DAY]);
    assert_eq!(leader.fired([90 * SECOND, 2 * MINUTE, 3 * MINUTE]), [2 * MINUTE, 3 * MINUTE]);
}

#[test]
fn a_schedule_that_was_set_by_a_clock_far_ahead_fires() {
    let mut leader = Leader::of(definition("", MINUTE));
    assert_eq!(leader.fired([-DAY, MINUTE - DAY]), [MINUTE - DAY]);
    assert_eq!(leader.fired([HOUR - DAY]), [HOUR - DAY]);
}

#[test]
fn a_clock_that_is_set_back_a_little_repeats_no_tick() {
    let mut leader = Leader::of(definition("", MINUTE));
    assert_eq!(leader.fired([HOUR]), [HOUR]);
    assert_eq!(leader.fired((55..=61).map(|count| count * MINUTE)), [61 * MINUTE]);
}

#[test]
fn a_clock_that_is_set_back_by_hours_does_not_double_a_daily_run() {
    let mut leader = Leader::of(definition("0 9 * * *", 0));
    assert_eq!(leader.fired([9 * HOUR]), [9 * HOUR]);
    assert_eq!(leader.fired((1..=33).map(|count| count * HOUR)), [33 * HOUR]);
}

#[test]
fn a_held_schedule_waits_unless_the_clock_is_set_back() {
    let mut leader = Leader::of(definition("", SECOND));
    leader.agenda.hold("s", DAY as u64, START);
    assert_eq!(leader.fired([2 * SECOND]), []);
    assert_eq!(leader.fired([SECOND]), [SECOND]);
}

#[test]
fn an_offer_that_fails_while_the_clock_is_far_ahead_is_repeated_once_it_is_corrected() {
    let mut leader = Leader::of(definition("", SECOND));
    leader.agenda.failed("s", START + DAY);
    assert_eq!(leader.fired([SECOND]), [SECOND]);
}

#[test]
fn the_pause_after_a_failed_offer_grows_to_its_limit() {
    let mut leader = Leader::of(definition("", SECOND));
    let mut offered_at = Vec::new();
    for at in (0..30 * SECOND).step_by(100) {
        if !leader.agenda.due(START + at).is_empty() {
            leader.agenda.failed("s", START + at);
            offered_at.push(at);
        }
    }
    assert_eq!(offered_at, [1_000, 1_500, 2_500, 4_500, 8_500, 16_500, 24_500]);
}

#[test]
fn a_definition_that_cannot_be_honoured_is_refused_with_its_field() {
    let hourly = || definition("@hourly", 0);
    let with_header = |key: &str, value: &str| ScheduleDefinition {
        headers: vec![ScheduleHeader { key: key.to_owned(), value: Some(value.into()) }],
        ..hourly()
    };
    for (field, definition) in [
        ("cron", definition("", 0)),
        ("cron", definition("@hourly", SECOND)),
        ("cron", definition("0 0 30 2 *", 0)),
        ("every_ms", definition("", 999)),
        ("every_ms", definition("", i64::MAX)),
        ("zone", ScheduleDefinition { zone: "Europe/Berlim".to_owned(), ..hourly() }),
        ("zone", ScheduleDefinition { zone: "UTC".to_owned(), ..definition("", SECOND) }),
        ("name", ScheduleDefinition { name: String::new(), ..hourly() }),
        ("value", ScheduleDefinition { value: Some(vec![0; RECORD_BYTES_MAX + 1]), ..hourly() }),
        ("headers", with_header(TIME_HEADER, "1")),
        ("headers", with_header("mq-deliver-at", "1")),
        ("headers", with_header("mq-priority", "high")),
    ] {
        assert_eq!(check_definition(&definition).unwrap_err().invalid_field().as_deref(), Some(field));
    }
    check_definition(&ScheduleDefinition { value: Some(vec![0; RECORD_BYTES_MAX]), ..hourly() }).unwrap();
}
