//! Tests of when the wall clock is believed, and when a note on it is stored.

use super::{ClockGuard, ClockJump, ClockNote};
use mq_model::Now;

const DAY_MS: i64 = 86_400_000;
const START_MS: i64 = 100 * DAY_MS;

/// The time this long after the start, with a wall clock that is this far ahead.
fn at(monotonic_ms: u64, ahead_ms: i64) -> Now {
    Now { monotonic_ms, wall_ms: START_MS + monotonic_ms as i64 + ahead_ms }
}

/// The guard of a restarted broker, with a pause of a second.
fn restarted() -> ClockGuard {
    ClockGuard::new(1_000, Some(ClockNote::believed(START_MS)))
}

#[test]
fn a_clock_that_moves_by_more_than_a_day_is_not_believed() {
    let jump = |ahead_ms, went_forward| Some(ClockJump { ahead_ms, went_forward });
    for (ahead_ms, jumped, believed_ms, expected_wall_ms) in [
        (DAY_MS, None, Some(101 * DAY_MS), None),
        (-DAY_MS, None, Some(99 * DAY_MS), None),
        (DAY_MS + 1, jump(DAY_MS + 1, true), None, None),
        (-DAY_MS - 1, jump(-DAY_MS - 1, false), None, Some(START_MS)),
    ] {
        let mut guard = restarted();
        assert_eq!(guard.observe(at(0, 0)), None);
        assert_eq!(guard.observe(at(0, ahead_ms)), jumped);
        assert_eq!((guard.believed_ms(), guard.expected_wall_ms()), (believed_ms, expected_wall_ms));
        assert_eq!(guard.observe(at(1, ahead_ms)), None, "a jump is reported once");
    }
}

#[test]
fn a_long_downtime_does_not_mean_that_the_clock_was_behind() {
    let jump = ClockJump { ahead_ms: 2 * DAY_MS, went_forward: false };
    assert_eq!(restarted().observe(at(0, 2 * DAY_MS)), Some(jump));
}

#[test]
fn a_note_is_due_every_minute_at_each_jump_and_when_the_clock_is_believed_again() {
    let mut guard = restarted();
    for (monotonic_ms, ahead_days, noted_as_believed) in [
        (0, 0, Some(true)),
        (59_999, 0, None),
        (60_000, 0, Some(true)),
        (60_100, 2, Some(false)),
        (61_000, 4, Some(false)), // the pause begins again
        (61_999, 4, None),
        (62_000, 4, Some(true)),
    ] {
        let now = at(monotonic_ms, ahead_days * DAY_MS);
        guard.observe(now);
        assert_eq!(guard.take_due_note(now).map(|note| note.is_believed()), noted_as_believed, "{now:?}");
    }
}
