//! Ticks at the transitions of time zones. In 2026, Berlin skips 02:00 to 03:00 on 29 March and repeats it on 25 October.

use crate::assert_ticks;

const BERLIN: &str = "Europe/Berlin";

#[test]
fn a_fixed_time_in_a_gap_ticks_once_at_its_end() {
    for expression in ["0 2 * * *", "30 2 * * *", "15 30 2 * * *", "*/10 30 2 * * *", "0-59/20 2,3 * * *"] {
        assert_ticks(expression, BERLIN, &["2026-03-29T00:00+01", "2026-03-29T03:00+02"]);
    }
    assert_ticks("0,30 2,3 * * *", BERLIN, &["2026-03-29T03:00+02", "2026-03-29T03:30+02"]);
    assert_ticks("15 30 2 * * *", BERLIN, &["2026-03-29T03:00+02", "2026-03-30T02:30:15+02"]);
}

#[test]
fn a_fixed_time_in_a_repeated_hour_ticks_only_the_first_time() {
    let five_fields = ["2026-10-25T00:00+02", "2026-10-25T02:30+02", "2026-10-26T02:30+01"];
    assert_ticks("30 2 * * *", BERLIN, &five_fields);

    let six_fields = ["2026-10-25T00:00+02", "2026-10-25T02:30:15+02", "2026-10-26T02:30:15+01"];
    assert_ticks("15 30 2 * * *", BERLIN, &six_fields);

    assert_ticks("30 0-4/2 * * *", BERLIN, &["2026-10-25T02:10:00.5+01", "2026-10-25T04:30+01"]);
}

#[test]
fn wildcards_continue_in_real_time() {
    let spring = ["2026-03-29T01:00+01", "2026-03-29T01:30+01", "2026-03-29T03:30+02"];
    assert_ticks("30 * * * *", BERLIN, &spring);
    assert_ticks("*/30 2 * * *", BERLIN, &["2026-03-29T00:00+01", "2026-03-30T02:00+02"]);

    let autumn = ["2026-10-25T01:00+02", "2026-10-25T02:00+02", "2026-10-25T02:00+01", "2026-10-25T03:00+01"];
    assert_ticks("@hourly", BERLIN, &autumn);
}

#[test]
fn a_yearly_wildcard_ticks_in_both_repeated_hours() {
    let times = ["2026-01-01T00:00+01", "2026-10-25T02:00+02", "2026-10-25T02:00+01", "2027-10-25T02:00+02"];
    assert_ticks("*/60 2 25 10 *", BERLIN, &times);
}

#[test]
fn a_skipped_midnight_ticks_at_the_start_of_the_day() {
    let times = ["2026-09-05T12:00-04", "2026-09-06T01:00-03", "2026-09-07T00:00-03"];
    assert_ticks("@daily", "America/Santiago", &times);
}

#[test]
fn a_skipped_last_hour_ticks_on_the_next_day() {
    assert_ticks("30 23 * * SAT", "America/Nuuk", &["2026-03-28T12:00-02", "2026-03-29T00:00-01"]);
}

#[test]
fn transitions_need_not_be_one_hour() {
    assert_ticks("15 2 * * *", "Australia/Lord_Howe", &["2026-10-04T00:00+10:30", "2026-10-04T02:30+11"]);
    assert_ticks("30 1 * * *", "Antarctica/Troll", &["2026-03-29T00:00+00", "2026-03-29T03:00+02"]);

    // Samoa skipped 30 December 2011.
    let samoa = ["2011-12-29T13:00-10", "2011-12-31T00:00+14", "2011-12-31T12:00+14"];
    assert_ticks("0 12 * * *", "Pacific/Apia", &samoa);
}

#[test]
fn a_run_on_or_after_the_day_of_a_transition_keeps_its_local_time() {
    let weekly = ["2013-10-21T12:00+02", "2013-10-28T12:00+01", "2013-11-04T12:00+01"];
    assert_ticks("0 12 * * MON", "Europe/Amsterdam", &weekly);

    let daily = ["2025-03-08T16:04-05", "2025-03-09T16:04-04", "2025-03-10T16:04-04"];
    assert_ticks("4 16 * * *", "America/New_York", &daily);

    let hourly = ["2026-11-01T01:00-07", "2026-11-01T01:00-08", "2026-11-01T02:00-08"];
    assert_ticks("0 * * * *", "US/Pacific", &hourly);
}
