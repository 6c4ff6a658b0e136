//! The tests of `mq-cron`.

mod cronsim;
mod daylight_saving;
mod syntax;

use jiff::Timestamp;
use mq_cron::Cron;

/// Checks that `ticks` are the first ticks after `start_ms`, whichever instant and direction a search has.
#[track_caller]
fn assert_ticks_ms(expression: &str, zone: &str, start_ms: i64, ticks: &[i64]) {
    let case = format!("{expression:?} in {zone:?} after {start_ms}");
    let cron = Cron::parse(expression, zone).unwrap_or_else(|error| panic!("{case}: {error}"));

    let mut previous = cron.latest_until(start_ms).expect("every expression has ticked since 1970");
    assert!(previous <= start_ms, "{case}: the latest tick is {previous}");

    for &tick in ticks {
        for ms in [previous, previous + 1, previous.midpoint(tick), tick - 1000, tick - 1] {
            assert_eq!(cron.next_after(ms), Some(tick), "{case}: next_after({ms})");
            assert_eq!(cron.latest_until(ms), Some(previous), "{case}: latest_until({ms})");
        }
        previous = tick;
    }
}

/// Like [`assert_ticks_ms`], with times such as `2026-03-29T03:00+02`. The first of them is the start.
#[track_caller]
fn assert_ticks(expression: &str, zone: &str, times: &[&str]) {
    let times: Vec<i64> = times.iter().map(|time| ms(time)).collect();
    assert_ticks_ms(expression, zone, times[0], &times[1..]);
}

fn ms(time: &str) -> i64 {
    time.parse::<Timestamp>().expect("a time with an offset").as_millisecond()
}
