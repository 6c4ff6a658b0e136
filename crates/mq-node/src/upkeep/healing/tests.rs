//! The pace of a healing pass.

use super::*;

#[test]
fn a_pass_takes_a_quarter_of_the_time_unless_its_segment_would_take_too_long() {
    let seconds = |segment_mib: u64, mib_per_second: u64| {
        let took = Duration::from_secs(1) / mib_per_second as u32;
        ((took + rest_after(took, 1 << 20, segment_mib << 20)) * segment_mib as u32).as_secs_f64().round()
    };
    assert_eq!([seconds(1_024, 1_024), seconds(1_024, 256), seconds(1_024, 64)], [4.0, 7.0, 16.0]);
}
