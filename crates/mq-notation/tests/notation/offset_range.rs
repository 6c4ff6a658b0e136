//! Parsing of offsets and ranges (`consume -o`).

use std::time::{Duration, SystemTime};

use mq_notation::offset_range::{OffsetBound, OffsetError, OffsetRange};

fn range(text: &str) -> OffsetRange {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn follows(from: OffsetBound) -> OffsetRange {
    OffsetRange { from, to: None }
}

fn ends(from: OffsetBound, to: OffsetBound) -> OffsetRange {
    OffsetRange { from, to: Some(to) }
}

#[test]
fn a_single_offset_is_followed() {
    assert_eq!(range("start"), follows(OffsetBound::Start));
    assert_eq!(range("end"), follows(OffsetBound::End));
    assert_eq!(range("42"), follows(OffsetBound::Offset(42)));
    assert_eq!(range("-10"), follows(OffsetBound::Last(10)));
}

#[test]
fn a_range_has_an_end() {
    assert_eq!(range("start:end"), ends(OffsetBound::Start, OffsetBound::End));
    assert_eq!(range("5:9"), ends(OffsetBound::Offset(5), OffsetBound::Offset(9)));
    assert_eq!(range("-3:end"), ends(OffsetBound::Last(3), OffsetBound::End));
}

#[test]
fn times_are_dates_numbers_or_before_now() {
    assert_eq!(range("@1700000000"), follows(OffsetBound::Time(1_700_000_000_000)));
    assert_eq!(range("@1700000000123"), follows(OffsetBound::Time(1_700_000_000_123)));
    assert_eq!(range("@2023-11-14T22:13:20Z"), follows(OffsetBound::Time(1_700_000_000_000)));
    assert_eq!(range("@2023-11-14T23:13:20.5+01:00"), follows(OffsetBound::Time(1_700_000_000_500)));
    assert_eq!(range("@-1h"), follows(OffsetBound::Ago(Duration::from_secs(3600))));
}

#[test]
fn the_colons_of_a_time_do_not_cut_a_range() {
    let (from, to) = (OffsetBound::Time(1_700_000_000_000), OffsetBound::Time(1_700_000_060_000));
    assert_eq!(range("@2023-11-14T22:13:20Z:@2023-11-14T22:14:20Z"), ends(from, to));
    assert_eq!(range("@2023-11-14T23:13:20+01:00:end"), ends(from, OffsetBound::End));
    assert_eq!(range("start:@2023-11-14T22:13:20Z"), ends(OffsetBound::Start, from));
    // Without a zone the time depends on the machine, so only the difference is checked.
    let OffsetRange { from: OffsetBound::Time(from), to: Some(OffsetBound::Time(to)) } =
        range("@2023-11-14T22:13:@2023-11-14T22:14")
    else {
        panic!("two times")
    };
    assert_eq!(to - from, 60_000);
    assert!(matches!(range("@2023-11-14 22:13:20"), OffsetRange { from: OffsetBound::Time(_), to: None }));
    assert!(matches!(
        range("@2023-11-14:5"),
        OffsetRange { from: OffsetBound::Time(_), to: Some(OffsetBound::Offset(5)) }
    ));
}

#[test]
fn a_duration_counts_back_from_now_and_not_beyond_the_epoch() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(7200);
    let seconds = |point: OffsetBound| point.timestamp(now).map(|at| at.seconds);
    assert_eq!(seconds(OffsetBound::Ago(Duration::from_secs(3600))), Some(3600));
    assert_eq!(seconds(OffsetBound::Ago(Duration::from_secs(9000))), Some(0));
    assert_eq!(seconds(OffsetBound::Time(-1)), Some(-1));
    assert_eq!(seconds(OffsetBound::Start), None);
}

#[test]
fn an_invalid_offset_is_refused() {
    for text in
        ["", ":", "x", "5:", ":5", "--5", "+5", "@", "@tomorrow", "@2023-11", "1:2:3", "99999999999999999999"]
    {
        let error = text.parse::<OffsetRange>().expect_err(text);
        assert!(matches!(error, OffsetError::InvalidRange { .. }), "{text}: {error:?}");
    }
}

#[test]
fn a_range_that_ends_before_it_begins_is_refused_and_an_empty_one_is_not() {
    assert_eq!("9:5".parse::<OffsetRange>(), Err(OffsetError::Backwards { from: 9, to: 5 }));
    assert_eq!(range("5:5"), ends(OffsetBound::Offset(5), OffsetBound::Offset(5)));
}

#[test]
fn a_time_keeps_its_milliseconds() {
    let at = OffsetBound::Time(5_123).timestamp(SystemTime::UNIX_EPOCH);
    assert_eq!(at, Some(prost_types::Timestamp { seconds: 5, nanos: 123_000_000 }));
}
