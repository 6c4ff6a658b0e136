//! The rate against models of a shared bottleneck. Capacities are multiples of the configured rate.

use super::*;
use std::ops::Range;

fn batches(batch_count: u64, latency_us: u64) -> Produced {
    Produced { batch_count, size_bytes: batch_count << 10, latency_sum_us: batch_count * latency_us }
}

/// Producers with a fixed rate, whose latency rises once catch-up exceeds the idle capacity.
fn paced(idle: f64) -> impl Fn(f64) -> Produced {
    move |used| batches(100, if used > idle { 30_000 } else { 2_000 })
}

/// Runs brokers that share one bottleneck for these seconds. Returns the mean of their total rate.
fn run(brokers: &mut [CatchUpRate], seconds: Range<i64>, producers: impl Fn(f64) -> Produced) -> f64 {
    let mut sum = 0.0;
    for second in seconds.clone() {
        let used = brokers.iter().map(CatchUpRate::factor).sum();
        for broker in brokers.iter_mut() {
            broker.observe(producers(used), true, (second + 1) * STEP_MS);
        }
        sum += used;
    }
    sum / seconds.count() as f64
}

#[test]
fn the_rate_follows_the_idle_capacity_up_and_down() {
    let mut brokers = vec![CatchUpRate::new(0)];
    run(&mut brokers, 0..47, paced(30.0));
    brokers.push(CatchUpRate::new(47 * STEP_MS));

    for (start, idle) in [(47, 30.0), (247, 6.0), (447, 100.0)] {
        run(&mut brokers, start..start + 40, paced(idle));
        let used = run(&mut brokers, start + 40..start + 200, paced(idle));
        assert!(0.7 * idle < used && used < idle, "{used} of {idle}");
    }
}

#[test]
fn producers_that_await_each_acknowledgement_keep_their_throughput() {
    let saturating = |used: f64| {
        let latency_us = (1_000.0 + 100.0 * used) as u64;
        batches(1_000_000 / latency_us, latency_us)
    };
    let used = run(&mut [CatchUpRate::new(0)], 0..200, saturating);
    assert!(saturating(used).batch_count * 10 >= saturating(1.0).batch_count * 9, "{used}");
}

#[test]
fn the_rate_never_falls_below_the_configured_one_and_recovers_with_a_new_baseline() {
    let mut brokers = [CatchUpRate::new(0)];
    run(&mut brokers, 0..2, |_| batches(100, 2_000));
    assert_eq!(run(&mut brokers, 2..20, |_| batches(100, 50_000)), 1.0);
    assert!(run(&mut brokers, 20..40, |_| batches(100, 50_000)) > 2.0);
}

#[test]
fn a_stall_lowers_the_rate_but_a_gap_between_rare_batches_does_not() {
    for (batch_count, is_lowered) in [(100, true), (1, false)] {
        let mut brokers = [CatchUpRate::new(0)];
        run(&mut brokers, 0..10, |_| batches(batch_count, 2_000));
        let before = run(&mut brokers, 10..11, |_| Produced::default());
        assert_eq!(brokers[0].factor() < before, is_lowered);
    }
}

#[test]
fn an_unused_rate_does_not_grow() {
    let mut rate = CatchUpRate::new(0);
    for second in 1..50 {
        rate.observe(batches(100, 2_000), false, second * STEP_MS);
    }
    assert_eq!(rate.factor(), 1.0);
}

#[test]
fn a_long_pause_or_a_clock_jump_resets_the_rate() {
    for second in [10, 110] {
        let mut brokers = [CatchUpRate::new(0)];
        assert!(run(&mut brokers, 0..50, paced(30.0)) > 2.0);
        brokers[0].observe(batches(100, 2_000), true, second * STEP_MS);
        assert_eq!(brokers[0].factor(), 1.0);
    }
}
