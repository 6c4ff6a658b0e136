//! Plans for logs in which segment n has the indexes and offsets from 10 n on, and was written in second n + 1.

use super::*;
use mq_types::SegmentNumber;
use mq_types::persist::TrimPoint;

const CONFIG: CompactionConfig = CompactionConfig {
    delete_retention_ms: 500,
    lag_ms_min: 0,
    lag_ms_max: 1_000_000,
    dirty_millionths_min: 500_000,
};
/// The first segment is clean.
const PLANNER: Planner = Planner {
    config: CONFIG,
    clean: CleanPart { end_offset: Offset(10), first_tombstone: Some(Offset(4)) },
    awaited_end: Offset(0),
    index_max: Index(99),
    tombstones_below: Offset(4),
    wall_ms: Some(5_000),
};

fn log(sizes: &[u64]) -> Segments {
    let segment = |(at, size_bytes): (u64, &u64)| SegmentInfo {
        number: SegmentNumber(at + 1),
        first_index: Index(10 * at),
        base_offset: Offset(10 * at),
        end_offset: Offset(10 * at + 10),
        size_bytes: *size_bytes,
        first_appended_at_ms: Some(1_000 * (at as i64 + 1)),
        last_appended_at_ms: Some(1_000 * (at as i64 + 1)),
    };
    Segments::new(TrimPoint::INITIAL, (0..).zip(sizes).map(segment).collect())
}

fn pass(through: u64) -> Plan {
    Plan::Pass { through: Index(through), end_offset: Offset(through + 1) }
}

#[test]
fn a_pass_is_due_by_dirty_ratio_by_age_or_by_an_expired_tombstone() {
    assert_eq!(PLANNER.plan(&log(&[100, 100, 1])), pass(19));
    let mostly_clean = log(&[100, 98, 1]);
    assert_eq!(PLANNER.plan(&mostly_clean), Plan::Wait);
    assert_eq!(Planner { wall_ms: Some(1_002_000), ..PLANNER }.plan(&mostly_clean), pass(19));
    assert_eq!(Planner { tombstones_below: Offset(5), ..PLANNER }.plan(&mostly_clean), pass(19));
}

#[test]
fn a_pass_leaves_out_young_records_and_those_that_a_member_lacks() {
    let log = log(&[100; 4]);
    assert_eq!(Planner { index_max: Index(29), ..PLANNER }.plan(&log), pass(29));
    assert_eq!(Planner { index_max: Index(28), ..PLANNER }.plan(&log), pass(19));
    let lagging = |lag_ms_min| Planner { config: CompactionConfig { lag_ms_min, ..CONFIG }, ..PLANNER };
    assert_eq!(lagging(2_000).plan(&log), pass(29));
    assert_eq!(lagging(2_001).plan(&log), pass(19));
    assert_eq!(Planner { wall_ms: None, ..lagging(1) }.plan(&log), Plan::Wait);
}

#[test]
fn a_log_catches_up_as_far_as_a_damaged_replica_awaits() {
    let mostly_clean = log(&[100, 10, 1]);
    let awaited = |end| Planner { awaited_end: Offset(end), ..PLANNER };
    assert_eq!(awaited(10).plan(&mostly_clean), Plan::Wait);
    assert_eq!(awaited(20).plan(&mostly_clean), pass(19));
    assert_eq!(awaited(21).plan(&mostly_clean), Plan::Roll);
    assert_eq!(Planner { index_max: Index(18), ..awaited(20) }.plan(&mostly_clean), Plan::Wait);
}

#[test]
fn a_quiet_partition_is_rolled_once() {
    assert_eq!(Planner { wall_ms: Some(11_999), ..PLANNER }.plan(&log(&[100, 100])), Plan::Wait);
    assert_eq!(Planner { wall_ms: Some(12_000), ..PLANNER }.plan(&log(&[100, 100])), Plan::Roll);
    let member_is_down = Planner { wall_ms: Some(60_000), index_max: Index(9), ..PLANNER };
    assert_eq!(member_is_down.plan(&log(&[100, 100, 100])), Plan::Wait);
}

#[test]
fn tombstones_expire_by_the_time_since_their_pass() {
    let mut state = expire(CompactionState { clean: PLANNER.clean, ..Default::default() }, &CONFIG, 1_000);
    state.clean.end_offset = Offset(20);
    let expired = [1_499, 1_500, 1_600, 2_099, 2_100].map(|wall_ms| {
        state = expire(state, &CONFIG, wall_ms);
        state.expired_below.0
    });
    assert_eq!(expired, [0, 10, 10, 10, 20]);
}
