//! Parts of the health check that a single broker with a steady clock does not reach.

use super::*;
use mq_testkit::unit::view;

#[test]
fn a_quorum_is_leaderless_only_if_it_is_not_served_here_and_no_leader_is_known() {
    assert!(has_leader(Some(&view(Some(2), false))), "a follower");
    assert!(has_leader(Some(&view(None, true))), "a lost replica that is still read");
    assert!(!has_leader(Some(&view(None, false))));
    assert!(!has_leader(None));
}

#[test]
fn a_clock_jump_is_told_with_its_direction_and_in_a_fitting_unit() {
    for (ahead_minutes, words) in [
        (119, "119 min ahead"),
        (120, "2 hours ahead"),
        (-2_879, "48 hours behind"),
        (-2_880, "2 days behind"),
    ] {
        let message = clock_jump_message(ahead_minutes * 60_000, 0);
        assert!(message.starts_with(&format!("the wall clock is {words}")), "{message}");
    }
}

#[test]
fn a_skewed_clock_is_told_with_its_direction() {
    for (ahead_ms, words) in [(300_000, "is 5 min ahead of those"), (-300_000, "is 5 min behind those")] {
        let message = clock_skew_finding(BrokerId(2), ahead_ms).message;
        assert!(message.contains(words), "{message}");
    }
}
