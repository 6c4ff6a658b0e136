//! The window against a client in virtual time, with a backlog that never ends.

use super::*;
use std::collections::VecDeque;

const RECORD_BYTES: i64 = 100;

/// Returns the most work that the client has had before it, in each phase. A phase is the time per record.
fn work_ahead<const N: usize>(phases: [Duration; N]) -> [Duration; N] {
    let mut window = Window::new(false);
    let mut credit_bytes = Window::FIRST_BYTES;
    let mut sent = VecDeque::new();
    let mut now = Instant::now();

    phases.map(|per_record| {
        let mut most_count = 0;
        for response in 0..200 {
            while credit_bytes > 0 {
                let record_count = (window.read_bytes_max() as i64 / RECORD_BYTES).max(1);
                credit_bytes -= record_count * RECORD_BYTES;
                window.sent(now);
                sent.push_back(record_count);
            }
            // What was sent in the phase before cannot be taken back.
            if response >= 20 {
                most_count = most_count.max(sent.iter().sum());
            }

            let record_count = sent.pop_front().expect("the client always has a response");
            now += per_record * record_count as u32;
            credit_bytes += window.processed(record_count * RECORD_BYTES, now);
        }
        per_record * most_count as u32
    })
}

#[test]
fn a_client_has_about_a_second_of_work_before_it_whatever_its_speed() {
    let phases = [2_000, 100, 50_000, 1_000].map(Duration::from_micros);
    for ahead in work_ahead(phases) {
        assert!((0.9..1.5).contains(&ahead.as_secs_f64()), "{ahead:?}");
    }
}

#[test]
fn a_slow_client_gets_one_record_at_a_time() {
    let per_record = Duration::from_secs(10);
    assert_eq!(work_ahead([per_record]), [per_record]);
}

#[test]
fn the_window_of_a_fast_client_is_bounded() {
    let [ahead] = work_ahead([Duration::from_nanos(1)]);
    let ahead_bytes = ahead.as_nanos() as i64 * RECORD_BYTES;
    assert!((BYTES_MAX..2 * BYTES_MAX).contains(&ahead_bytes), "{ahead_bytes}");
}
