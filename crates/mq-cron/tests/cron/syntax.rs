//! The accepted syntax, the refusals and the range of times.

use jiff::Timestamp;
use mq_cron::{Cron, CronError};

use crate::{assert_ticks, ms};

#[test]
fn each_form_has_its_next_tick() {
    let thursday = "2026-01-01T00:00Z";
    for (expression, tick) in [
        ("* * * * * *", "2026-01-01T00:00:01Z"),
        (" 5/15\t* * * *\n", "2026-01-01T00:05Z"),
        ("*/90 * * * *", "2026-01-01T01:00Z"),
        ("@hourly", "2026-01-01T01:00Z"),
        ("@Daily", "2026-01-02T00:00Z"),
        ("@midnight", "2026-01-02T00:00Z"),
        ("@weekly", "2026-01-04T00:00Z"),
        ("@monthly", "2026-02-01T00:00Z"),
        ("@yearly", "2027-01-01T00:00Z"),
        ("@annually", "2027-01-01T00:00Z"),
        ("0 0 * * 7", "2026-01-04T00:00Z"),
        ("0 0 * * sat-sun", "2026-01-03T00:00Z"),
        ("0 0 ? * MON", "2026-01-05T00:00Z"),
        ("0 0 L feb *", "2026-02-28T00:00Z"),
        ("0 0 LW * *", "2026-01-30T00:00Z"),
        ("0 0 17W * *", "2026-01-16T00:00Z"),
        ("0 0 * * 5L", "2026-01-30T00:00Z"),
        ("0 0 * * FRI#L", "2026-01-30T00:00Z"),
        ("0 0 * * MON#2", "2026-01-12T00:00Z"),
        ("0 0 13 * FRI", "2026-01-02T00:00Z"),
        ("0 0 13 * +FRI", "2026-02-13T00:00Z"),
        ("0 0 */2 * FRI", "2026-01-09T00:00Z"),
        ("0 0 30 2 MON", "2026-02-02T00:00Z"),
        ("0 0 * 2 SUN#5", "2032-02-29T00:00Z"),
    ] {
        assert_ticks(expression, "", &[thursday, tick]);
    }
}

#[test]
fn a_bad_expression_is_refused_with_the_reason() {
    let overlong = format!("{}0 * * * *", "0,".repeat(1000));
    for (expression, reason) in [
        ("", "this one has 0"),
        ("* * * *", "this one has 4"),
        ("0 0 0 1 1 * 2030", "this one has 7"),
        ("@reboot", r#"nickname "@reboot" is not supported"#),
        (&overlong, "2009 bytes; the limit is 1024"),
        ("60 * * * * *", r#"second field "60" is invalid: use 0-59"#),
        ("*/0 * * * *", "minute field"),
        ("1,,2 * * * *", "minute field"),
        ("0 22-2 * * *", "hour field"),
        ("0 0 0 * *", "day-of-month field"),
        ("0 0 * März *", "month field"),
        ("0 0 * * MON#6", "day-of-week field"),
        ("0 0 * * MON\u{a0}*", "day-of-week field"),
        ("/5 * * * *", "minute field is ambiguous"),
        ("0 0 * * MON/2", "day-of-week field is ambiguous"),
        ("0 0 * * 0-sun", "day-of-week field is ambiguous"),
        ("0 0 30 2 *", "never matches"),
        ("* * 31 4,6 *", "never matches"),
        ("0 0 */31 * MON#2", "never matches"),
        ("* 2 * 3 0L", "never matches"),
    ] {
        let result = Cron::parse(expression, "Europe/Berlin");
        let has_reason = matches!(&result, Err(CronError::Expression(text)) if text.contains(reason));
        assert!(has_reason, "{expression:?}: {result:?}");
    }
}

#[test]
fn an_unknown_zone_is_refused_with_a_short_reason() {
    for zone in ["Berlin", "+02:00", "Etc/Unknown", "localtime", &"x".repeat(10_000)] {
        let result = Cron::parse("@daily", zone);
        let has_reason = matches!(&result, Err(CronError::Zone(text)) if text.len() < 200);
        assert!(has_reason, "{zone:?}: {result:?}");
    }
}

#[test]
fn ticks_lie_in_the_years_1970_to_4998() {
    let last_ms = ms("4998-12-31T23:59:59Z");
    for expression in ["* * * * * *", "* 0-59 0-23 * * *"] {
        for zone in ["", "Pacific/Kiritimati", "america/new_york"] {
            let cron = Cron::parse(expression, zone).unwrap();

            for early_ms in [i64::MIN, Timestamp::MIN.as_millisecond(), ms("0000-06-01T00:00Z"), -1] {
                assert_eq!(cron.next_after(early_ms), Some(0));
                assert_eq!(cron.latest_until(early_ms), None);
            }
            for late_ms in [last_ms, ms("5000-06-01T00:00Z"), Timestamp::MAX.as_millisecond(), i64::MAX] {
                assert_eq!(cron.next_after(late_ms), None);
                assert_eq!(cron.latest_until(late_ms), Some(last_ms));
            }
        }
    }
}
