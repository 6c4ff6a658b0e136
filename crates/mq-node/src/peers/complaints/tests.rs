//! How often problems are logged.

use super::*;

#[test]
fn a_line_comes_once_a_minute_and_a_flood_is_cut_off() {
    let (mut complaints, start) = (Complaints::default(), Instant::now());
    let mut is_due = |line: &str, seconds| complaints.is_due(line, start + Duration::from_secs(seconds));
    let due = [("a", 0), ("b", 1), ("a", 59), ("a", 60), ("b", 60)].map(|(line, at)| is_due(line, at));
    assert_eq!(due, [true, true, false, true, false]);
    assert_eq!((0..1_000).filter(|number| is_due(&number.to_string(), 200)).count(), 64);
}
