//! Tests of the exact sizes and ages at which segments are sealed and deleted.

use super::{needs_present_time, new_log_start, segment_bytes_max, should_roll};
use crate::segments::Segments;
use mq_model::config::TopicConfig;
use mq_types::persist::{SegmentInfo, TrimPoint};
use mq_types::{Index, Offset, SegmentNumber};

/// A segment of 100 bytes for each of these append times, each with this many records.
fn segments(times_ms: &[i64], records: u64) -> Segments {
    let segment = |(at, time_ms): (u64, &i64)| SegmentInfo {
        number: SegmentNumber(at + 1),
        first_index: Index(at + 2),
        base_offset: Offset(at * records),
        end_offset: Offset((at + 1) * records),
        size_bytes: 100,
        first_appended_at_ms: Some(*time_ms),
        last_appended_at_ms: Some(*time_ms),
    };
    Segments::new(TrimPoint::INITIAL, (0..).zip(times_ms).map(segment).collect())
}

fn log_start(config: &TopicConfig, wall_ms: i64) -> Option<u64> {
    let segments = segments(&[1_000, 2_000, 3_000], 10);
    new_log_start(&segments, Offset(0), Offset(30), config, Some(wall_ms)).map(|offset| offset.0)
}

fn keeps_bytes(bytes: u64) -> TopicConfig {
    TopicConfig { retention_bytes: Some(bytes), ..TopicConfig::default() }
}

#[test]
fn size_retention_keeps_at_least_the_configured_bytes_and_the_active_segment() {
    let starts = [201, 200, 100, 0].map(|bytes| log_start(&keeps_bytes(bytes), 3_000));
    assert_eq!(starts, [None, Some(10), Some(20), Some(20)]);
}

#[test]
fn time_retention_deletes_only_what_is_older_than_the_configured_age() {
    let config = TopicConfig { retention_ms: Some(5_000), ..TopicConfig::default() };
    let starts = [6_000, 6_001, 8_000, 8_001].map(|wall_ms| log_start(&config, wall_ms));
    assert_eq!(starts, [None, Some(10), Some(20), Some(30)]);
}

#[test]
fn a_segment_with_records_is_sealed_after_an_eighth_of_the_retention_within_bounds() {
    for (retention_ms, age_ms_max) in
        [(None, 50_000), (Some(800_000), 50_000), (Some(160_000), 20_000), (Some(8), 10_000)]
    {
        let config = TopicConfig { retention_ms, segment_ms: 50_000, ..TopicConfig::default() };
        let rolls = |records, age_ms: i64| should_roll(&segments(&[1_000], records), &config, 1_000 + age_ms);
        let found = [rolls(1, age_ms_max), rolls(1, age_ms_max + 1), rolls(0, age_ms_max + 1)];
        assert_eq!(found, [false, true, false], "{retention_ms:?}");
    }
}

#[test]
fn a_segment_is_full_at_an_eighth_of_the_retention_within_bounds() {
    let sizes = [8, 800_000, 8_000_000].map(|bytes| segment_bytes_max(&keeps_bytes(bytes), 500_000));
    assert_eq!(sizes, [65_536, 100_000, 500_000]);
}

#[test]
fn the_end_of_a_log_has_a_wrong_time_if_it_is_in_the_future_or_before_older_entries() {
    let is_wrong = |last_ms| needs_present_time(&segments(&[500_000, last_ms], 1), 1_000_000);
    assert_eq!([1_000, 500_000, 1_060_000, 1_060_001].map(is_wrong), [true, false, false, true]);
}

#[test]
fn a_wrong_end_waits_until_the_present_time_is_plausible() {
    for last_ms in [500_000, 9_000_000] {
        let is_needed = |wall_ms| needs_present_time(&segments(&[1_000_000, last_ms], 1), wall_ms);
        assert_eq!([940_000, 999_999, 1_000_000].map(is_needed), [false, false, true], "{last_ms}");
    }
}
