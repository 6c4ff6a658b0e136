//! What an operator is told during a catch-up.

use super::*;
use mq_testkit::unit::view;
use mq_types::Offset;

#[test]
fn the_estimate_survives_silent_leaders_and_new_replicas() {
    let mut backlog = CopyBacklog::default();
    let mut now = Instant::now();
    let mut after = |missing_mib: &[(u64, Option<u64>)]| {
        now += Duration::from_secs(10);
        let behind = missing_mib.iter().map(|(quorum, mib)| (QuorumId(*quorum), mib.map(|mib| mib << 20)));
        backlog.update(behind.collect(), now);
        backlog.describe().unwrap_or_default()
    };

    assert_eq!(after(&[(1, Some(200)), (2, Some(200))]), "");
    assert_eq!(
        after(&[(1, Some(100)), (2, None)]),
        "25% done, with 300.0 MiB to copy for 2 of its replicas; about 30s left at 10.0 MiB/s"
    );
    assert_eq!(
        after(&[(2, Some(200)), (3, Some(1_848))]),
        "8% done, with 2.0 GiB to copy for 2 of its replicas; about 4m left at 10.0 MiB/s"
    );
    assert_eq!(after(&[]), "");

    assert_eq!(after(&[(4, Some(10))]), "");
    let growing = after(&[(4, Some(20))]);
    assert!(growing.starts_with("0% done") && growing.contains("not shrinking"), "{growing}");
}

#[test]
fn neither_retention_nor_uneven_records_distort_the_backlog() {
    let log = |start, end, size_bytes| PartitionView {
        log_start: Offset(start),
        high_watermark: Offset(end),
        size_bytes,
        ..view(None, false)
    };
    assert_eq!(missing_bytes(&log(0, 0, 0), &log(500, 600, 1_000)), 1_000);
    assert_eq!(missing_bytes(&log(0, 100, 1_000), &log(40, 140, 1_000)), 400);
    assert_eq!(missing_bytes(&log(0, 930, 300), &log(0, 1_000, 1_000)), 700);
    assert_eq!(missing_bytes(&log(0, 10, 900), &log(0, 1_000, 1_000)), 100);
    assert_eq!(missing_bytes(&log(0, 9, 90), &log(0, 0, 0)), 0);
}
