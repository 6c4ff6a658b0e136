//! For how long each leader of one coordinator has run. Time without a leader, and pauses of a leader, do not count.

use mq_types::Term;
use std::collections::BTreeMap;

/// How much a leader may count of the time between two ticks, before its first and after its last, in microseconds.
const GAP_US_MAX: u64 = 400_000;

/// The ticks of each leader.
#[derive(Debug, Default)]
pub(super) struct RunningTime(BTreeMap<Term, Vec<Tick>>);

#[derive(Debug)]
struct Tick {
    event: u32,
    at_us: u64,
    /// For how long the leader has run since its previous tick.
    ran_us: u64,
}

impl RunningTime {
    pub(super) fn tick(&mut self, term: Term, event: u32, at_us: u64) {
        let ticks = self.0.entry(term).or_default();
        let ran_us = ticks.last().map_or(GAP_US_MAX, |last| GAP_US_MAX.min(at_us - last.at_us));
        ticks.push(Tick { event, at_us, ran_us });
    }

    /// The most that any one leader can have counted since this event.
    pub(super) fn longest_since_us(&self, event: u32) -> u64 {
        let since = |ticks: &Vec<Tick>| {
            ticks.iter().rev().take_while(|tick| tick.event > event).map(|tick| tick.ran_us).sum::<u64>()
        };
        self.0.values().map(since).max().unwrap_or(0) + GAP_US_MAX
    }
}
