//! The pacer against models of disks, in simulated time.

use super::*;

const ROUND: Duration = Duration::from_micros(200);
const PERIOD: Duration = Duration::from_millis(100);

/// A shard that always has a round to write.
#[derive(Default)]
struct Busy {
    pacer: RoundPacer,
    now: Duration,
}

/// The share of the time that went to stalls and to the pacer, and the rounds per second.
struct Outcome {
    stalled: f64,
    paced: f64,
    rate: f64,
}

impl Busy {
    /// `disk` says when a round that begins at a given time ends.
    fn run(&mut self, seconds: u64, size_bytes: u64, mut disk: impl FnMut(Duration) -> Duration) -> Outcome {
        let length = Duration::from_secs(seconds);
        let (end, mut stalled, mut paced, mut rounds) =
            (self.now + length, Duration::ZERO, Duration::ZERO, 0);
        while self.now < end {
            let delay = self.pacer.delay(self.now);
            let began = self.now + delay;
            self.now = disk(began);
            self.pacer.observe(began, self.now, size_bytes);
            (stalled, paced, rounds) = (stalled + (self.now - began - ROUND), paced + delay, rounds + 1);
        }
        Outcome {
            stalled: stalled.div_duration_f64(length),
            paced: paced.div_duration_f64(length),
            rate: f64::from(rounds) / seconds as f64,
        }
    }
}

fn healthy(began: Duration) -> Duration {
    began + ROUND
}

/// A disk that takes 1,500 rounds a second, as 150 in each period.
fn throttled() -> impl FnMut(Duration) -> Duration {
    let (mut period_end, mut left_count) = (Duration::ZERO, 0);
    move |began| {
        let admitted = if left_count == 0 { began.max(period_end) } else { began };
        if admitted >= period_end {
            (period_end, left_count) = (admitted + PERIOD, 150);
        }
        left_count -= 1;
        admitted + ROUND
    }
}

#[test]
fn a_throttled_disk_hardly_stalls_and_keeps_most_of_its_rounds() {
    let (mut shard, mut disk) = (Busy::default(), throttled());
    shard.run(2, 4_096, &mut disk);

    let outcome = shard.run(120, 4_096, &mut disk);
    assert!(outcome.stalled < 0.02, "{}", outcome.stalled);
    assert!(outcome.rate > 1_200.0, "{}", outcome.rate);
}

#[test]
fn a_healthy_disk_is_not_paced() {
    assert!(Busy::default().run(10, 4_096, healthy).paced == 0.0);
}

#[test]
fn a_single_stall_begins_no_pacing() {
    let stall = Duration::from_secs(1)..Duration::from_millis(1_100);
    let disk = |began| healthy(if stall.contains(&began) { stall.end } else { began });
    assert!(Busy::default().run(10, 4_096, disk).paced == 0.0);
}

#[test]
fn large_rounds_are_not_taken_for_stalls() {
    assert!(Busy::default().run(10, SMALL_BYTES_MAX + 1, throttled()).paced == 0.0);
}

#[test]
fn a_disk_that_is_always_slow_is_not_paced() {
    let mut shard = Busy::default();
    shard.run(10, 4_096, |began| began + 2 * STALL);
    assert!(shard.run(1, 4_096, healthy).paced == 0.0);
}

#[test]
fn the_pacing_ends_after_the_throttling() {
    let mut shard = Busy::default();
    assert!(shard.run(5, 4_096, throttled()).paced > 0.3);

    shard.run(30, 4_096, healthy);
    assert_eq!(shard.pacer.interval, Duration::ZERO);
}

#[test]
fn the_rounds_of_a_single_call_do_not_wait() {
    let mut shard = Busy::default();
    shard.run(5, 4_096, throttled());
    assert!(shard.pacer.interval > 2 * ROUND);

    let mut now = shard.now + PERIOD;
    for _ in 0..BURST_COUNT {
        assert_eq!(shard.pacer.delay(now), Duration::ZERO);
        shard.pacer.observe(now, now + ROUND, 4_096);
        now += ROUND;
    }
}
