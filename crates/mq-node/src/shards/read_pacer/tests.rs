//! When a read for a follower may begin.

use super::*;

#[test]
fn a_read_is_paid_for_by_time_and_by_records_and_is_free_while_nobody_produces() {
    let start = Instant::now();
    let at = |ms| start + Duration::from_millis(ms);
    let mut credit =
        Credit { bytes_per_second: 1e3, adaptive: None, bytes: -1e3, updated_at: start, busy_until: start };
    assert!(!credit.update(490, at(500)));
    assert!(credit.update(0, at(520)));
    credit.bytes = -1e6;
    assert!(!credit.update(0, at(1_499)));
    assert!(credit.update(0, at(1_500)));
    assert!(credit.update(1 << 40, at(1_501)));
    assert_eq!(credit.bytes, 33_554_432.0);
}
