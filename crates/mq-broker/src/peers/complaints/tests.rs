//! How often problems are logged.

use super::*;
use crate::tests::logged;

#[test]
fn a_line_comes_once_a_minute_and_a_flood_is_cut_off() {
    let (mut complaints, start) = (Complaints::default(), Instant::now());
    let mut log = |line: &str, seconds| complaints.log(line.to_owned(), start + Duration::from_secs(seconds));
    let lines =
        logged(|| [("a", 0), ("b", 1), ("a", 59), ("a", 60), ("b", 60)].map(|(line, at)| log(line, at)));
    assert_eq!(lines, "WARN a\nWARN b\nWARN a");
    assert_eq!(logged(|| (0..1_000).for_each(|number| log(&number.to_string(), 200))).lines().count(), 64);
}
