//! Parsing of times.

use jiff::tz::TimeZone;
use mq_notation::time::{parse_duration, parse_ms_in};

/// Parses with a zone one hour ahead of UTC, two in summer. A POSIX zone needs no time zone database.
fn parse(text: &str) -> Option<i64> {
    parse_ms_in(text, &TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a POSIX zone"))
}

#[test]
fn a_number_is_in_the_unit_that_its_size_suggests() {
    assert_eq!(parse("1700000000"), Some(1_700_000_000_000), "date +%s");
    assert_eq!(parse("1700000000123"), Some(1_700_000_000_123), "date +%s%3N");
    assert_eq!(parse("1700000000123456"), Some(1_700_000_000_123), "date +%s%6N");
    assert_eq!(parse("1700000000123456789"), Some(1_700_000_000_123), "date +%s%N");
    assert_eq!(parse("0"), Some(0));
    assert_eq!(parse("99999999999"), Some(99_999_999_999_000));
    assert_eq!(parse("100000000000"), Some(100_000_000_000));
}

#[test]
fn a_time_without_a_zone_is_local() {
    assert_eq!(parse("2023-11-14"), Some(1_699_916_400_000), "midnight in winter, an hour ahead of UTC");
    assert_eq!(parse("2023-07-14"), Some(1_689_285_600_000), "midnight in summer, two hours ahead");
    for text in ["2023-11-14T23:13:20", "2023-11-14 23:13:20"] {
        assert_eq!(parse(text), Some(1_700_000_000_000), "{text}");
    }
    assert_eq!(parse("2023-11-14T23:13"), Some(1_699_999_980_000));
}

#[test]
fn a_time_with_a_zone_is_in_that_zone() {
    for text in ["2023-11-14T22:13:20Z", "2023-11-14T17:13:20-05:00", "2023-11-14 22:13:20+00"] {
        assert_eq!(parse(text), Some(1_700_000_000_000), "{text}");
    }
}

#[test]
fn ambiguous_text_is_not_a_time() {
    for text in ["", "+5", "-5", "1_000", "tomorrow", "14.11.2023", "2023-11-31", "2023-11-14T22", "22:13"] {
        assert_eq!(parse(text), None, "{text}");
    }
    assert_eq!(parse("2023-11-14T22:13[America/New_York]"), None, "a zone that would be passed over");
}

#[test]
fn the_terms_of_a_duration_are_added_and_an_overflow_is_an_error() {
    for (text, ms) in [
        ("0", 0),
        ("1h 30m1s 2000µs", 5_401_002),
        ("1.5s", 1_500),
        ("90 minutes", 5_400_000),
        ("1w 1day", 691_200_000),
        ("1month", 2_678_400_000),
        ("1y", 31_622_400_000),
        ("36500d", 3_153_600_000_000),
    ] {
        assert_eq!(parse_duration(text).map(|sum| sum.as_millis()), Ok(ms), "{text}");
    }
    let overflows = ["18446744073709551615s 1000000000ns", "18446744073709551615.5s0.5s"];
    for text in overflows.into_iter().chain(["", "5", "1h 5", "-1s", "1s ago", "1M"]) {
        assert!(parse_duration(text).is_err(), "{text}");
    }
}
